//! Builds one entry of an op.
//!
//! A key that has records of elements must have a sibling. So an entry that replaces siblings and leaves such records writes a
//! tombstone if it has no other value.

use std::ops::RangeInclusive;
use std::sync::Arc;

use super::delete::DeleteBudgets;
use super::legacy;
use super::next_op::{NextOp, Replacement};
use super::seen::ClientKnowledge;
use super::session::{self, SessionWrite};
use crate::causality::Dot;
use crate::types::record::{
    BulkDelete, ElementCounts, ElementEntry, Entry, Expiry, Key, KeyStates, Meta, Name, Sibling, Siblings, Ttl,
    Unreadable, Value,
};
use crate::types::view::{KeyValue, Port, values};

/// Facts about the bulk deletes in one key that only the writing node knows. They are not part of the op.
#[derive(Default)]
pub(crate) struct DeleteNotes {
    /// The lower and the upper bound for the number of stored elements that the trim of a list or a stream keeps.
    pub(crate) spared: Option<RangeInclusive<u64>>,
    /// Whether a bulk delete has left out some resets, because the op could not list all elements that have counter shards.
    pub(crate) lacks_resets: bool,
}

/// An op's change to one key (an `Entry`), before the op is staged.
pub(crate) struct PreparedEntry {
    pub(crate) entry: Entry,
    /// The current record of each element that `entry` changes by name.
    pub(crate) elements: Vec<Siblings>,
    pub(crate) notes: DeleteNotes,
    /// The counter's value after an increment, without its fraction. Only HTTP responses use it, and HTTP rejects increments of
    /// floats.
    pub(crate) sum: Option<i128>,
}

impl PreparedEntry {
    /// Gives this write's expiry to each of `siblings` that it does not replace. Otherwise those siblings would keep their old
    /// expiry, which would take effect again if a later concurrent write won against this one.
    pub(super) fn touch<'a>(&mut self, siblings: impl IntoIterator<Item = &'a Sibling>) {
        for sibling in siblings {
            if !self.entry.replaces.contains(&sibling.dot) {
                self.entry.touches.extend(sibling.unpacked().iter().map(|touched| touched.dot));
            }
        }
    }
}

impl From<Entry> for PreparedEntry {
    fn from(entry: Entry) -> Self {
        Self { entry, elements: Vec::new(), notes: DeleteNotes::default(), sum: None }
    }
}

pub(super) struct EntryBuilder<'a> {
    pub(super) next: NextOp,
    pub(super) records: &'a dyn KeyStates,
    pub(super) seen: ClientKnowledge<'a>,
    pub(super) budgets: &'a mut DeleteBudgets,
    pub(super) session: SessionWrite,
    pub(super) key: Key,
    /// The current record of the key.
    pub(super) siblings: &'a Siblings,
    pub(super) elements: Vec<ElementEntry>,
    /// The current record of each of `elements`.
    pub(super) before: Vec<Siblings>,
    pub(super) bulk_deletes: Vec<BulkDelete>,
    pub(super) notes: DeleteNotes,
}

impl<'a> EntryBuilder<'a> {
    pub(super) fn value_on_redis(&self) -> Result<Option<KeyValue<'a>>, Unreadable> {
        values::on_redis(self.siblings, self.next.now, &self.key, self.records)
    }

    pub(super) fn values_on_http(&self) -> Result<Vec<KeyValue<'a>>, Unreadable> {
        let mut values = values::present(self.siblings, Port::Http, self.next.now, &self.key, self.records)?;
        values.retain(|value| value.is_live(self.next.now));
        Ok(values)
    }

    pub(super) fn has_seen(&self, sibling: &Sibling) -> bool {
        self.seen.covers(sibling.dot)
    }

    /// Returns what a write replaces in `record`: those siblings that the writing client has seen.
    pub(super) fn replace_seen(&self, record: &Siblings) -> Replacement {
        self.next.replace(&record.unpacked(), |sibling| self.has_seen(sibling))
    }

    /// Returns the expiry for the sibling that a write to `value` adds to the key's record: one with the time to live `ttl`, or the
    /// value's current expiry if `ttl` is `None`.
    pub(super) fn expiry_after(&self, value: &KeyValue<'_>, ttl: Option<Ttl>) -> Expiry {
        match ttl {
            Some(ttl) => self.next.expiry(ttl, newest_expiry(self.siblings.iter())),
            None => legacy::kept_expiry(self.siblings, value).unwrap_or(value.life.expiry),
        }
    }

    /// Returns the metadata for a new sibling that continues `value`: the same start time `since`, and a time `written` that is not
    /// before the value's last write.
    pub(super) fn times_after(&self, value: &KeyValue<'_>) -> Meta {
        Meta { since: value.life.since, written: self.next.now.max(value.life.written), ..Meta::default() }
    }

    /// Adds the change of one element to this write, unless it has no effect. `before` is the element's current record.
    pub(crate) fn push(&mut self, element: ElementEntry, before: Siblings) {
        if element.value.is_some() || !element.replaces.is_empty() {
            self.before.push(before.outlined(|dot| element.replaces.contains(&dot)));
            self.elements.push(element);
        }
    }

    /// Returns the change that removes siblings of an element. It leaves a tombstone if there are resets to keep.
    pub(super) fn delete_of(&self, name: Name, Replacement { dots, resets }: Replacement) -> ElementEntry {
        let mut element = ElementEntry { name, value: None, replaces: dots, meta: None, cause: None };
        if !resets.is_empty() {
            element.value = Some(Value::Tombstone);
            element.meta = Meta { written: self.next.now, resets, ..Meta::default() }.shared();
        }
        element
    }

    /// Returns the key's element counts after this write, which must only delete elements. The result still includes the elements
    /// that a bulk delete removes, unless that delete is [total](BulkDelete::is_total).
    pub(super) fn element_counts_after(&self) -> ElementCounts {
        let mut element_counts = self.siblings.element_counts.clone();
        for (element, before) in self.elements.iter().zip(&self.before) {
            debug_assert!(element.is_delete());
            let mut after = before.except(&element.replaces);
            // This sibling serves only to compute the record's `RecordClass` (what kind of data it holds), which does not depend on
            // dots. So borrow the dot of any sibling.
            if let (Some(value), Some(any)) = (&element.value, self.siblings.latest()) {
                after.push(Sibling { value: value.clone(), meta: element.meta.clone(), ..*any });
            }
            let name = &element.name;
            element_counts.change(name.kind(), before.class(name), Siblings::new(after).class(name));
        }
        for delete in self.bulk_deletes.iter().filter(|delete| delete.is_total) {
            for group in element_counts.value_groups(delete.kind) {
                element_counts.subtract(group);
            }
        }
        element_counts
    }

    pub(super) fn finish(
        self,
        value: Value,
        expiry: Expiry,
        replaces: Vec<Dot>,
        meta: Option<Arc<Meta>>,
    ) -> PreparedEntry {
        let entry = Entry {
            expiry,
            meta,
            elements: self.elements,
            bulk_deletes: self.bulk_deletes,
            creation_dots: self.session.of_value(self.siblings, &value),
            ..Entry::new(self.key, Some(value), replaces)
        };
        PreparedEntry { entry, elements: self.before, notes: self.notes, sum: None }
    }

    /// Finishes an op's change to one key (an `Entry`) that makes the key disappear.
    pub(super) fn finish_delete(self, replacement: Replacement) -> PreparedEntry {
        let creation_dots = session::of_delete(self.siblings);
        let mut prepared = self.finish_without_value(replacement);
        prepared.entry.creation_dots = creation_dots;
        prepared
    }

    /// Finishes an op's change to one key (an `Entry`) without writing a value.
    pub(crate) fn finish_without_value(self, Replacement { dots, resets }: Replacement) -> PreparedEntry {
        let adds_records = self.elements.iter().any(|element| element.value.is_some());
        if adds_records || !resets.is_empty() || (!dots.is_empty() && !self.element_counts_after().is_empty()) {
            let meta = Meta { written: self.next.now, resets, ..Meta::default() };
            return self.finish(Value::Tombstone, Expiry::UNSET, dots, meta.shared());
        }
        let entry =
            Entry { elements: self.elements, bulk_deletes: self.bulk_deletes, ..Entry::new(self.key, None, dots) };
        PreparedEntry { entry, elements: self.before, notes: self.notes, sum: None }
    }
}

pub(super) fn newest_expiry<'a>(siblings: impl Iterator<Item = &'a Sibling>) -> Expiry {
    siblings.map(|sibling| sibling.expiry).max().unwrap_or(Expiry::UNSET)
}
