//! One entry while it is made.
//!
//! A key that has records of elements must have a sibling. So an entry that replaces siblings and leaves such records writes a
//! tombstone if it has no other value.

use std::sync::Arc;

use super::next_op::{NextOp, Replacement};
use crate::causality::Dot;
use crate::types::record::{
    ElementEntry, Entry, Expiry, Key, KeyStates, Meta, Name, Sibling, Siblings, Tally, Ttl, Unreadable, Value,
};
use crate::types::view::legacy::old_keys;
use crate::types::view::{KeyValue, Port, values};

/// About what the removal of an element takes in an op, besides its address.
const REMOVAL_BYTES: usize = 32;
/// Reading a value to remove it costs about as much as this fraction of its size in the op.
const READ_BYTES_PER_BYTE: usize = 8;

/// How much more one op may remove by dots. Other writes wait while it reads the elements.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RemovalBudget {
    pub(super) elements: u64,
    bytes: usize,
}

impl RemovalBudget {
    pub(crate) fn new(elements: u64) -> Self {
        Self { elements, bytes: 2 << 20 }
    }

    /// Counts a record, if it fits.
    pub(crate) fn takes(&mut self, name: &Name, record: &Siblings) -> bool {
        let read = record.size() / READ_BYTES_PER_BYTE;
        let bytes = name.as_bytes().len() + record.len() * REMOVAL_BYTES + read;
        let fits = self.elements > 0 && self.bytes > 0;
        self.elements = self.elements.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
        fits
    }
}

/// An entry of an op that is not staged yet.
pub(crate) struct PreparedEntry {
    pub(crate) entry: Entry,
    /// The present record of each of its elements.
    pub(crate) elements: Vec<Siblings>,
    /// The sum after an add, without a fraction. Only HTTP answers with it, and refuses adds to floats.
    pub(crate) sum: Option<i128>,
}

impl PreparedEntry {
    /// Gives the entry's expiry to those of the siblings that it keeps. Otherwise their old expiry would hold again if a
    /// concurrent write came after the new one.
    pub(super) fn touch<'a>(&mut self, siblings: impl IntoIterator<Item = &'a Sibling>) {
        for sibling in siblings {
            if !self.entry.replaces.contains(&sibling.dot) {
                self.entry.touches.push(sibling.dot);
            }
        }
    }
}

impl From<Entry> for PreparedEntry {
    fn from(entry: Entry) -> Self {
        Self { entry, elements: Vec::new(), sum: None }
    }
}

pub(super) struct EntryBuilder<'a> {
    pub(super) next: NextOp,
    pub(super) records: &'a dyn KeyStates,
    pub(super) is_seen: &'a dyn Fn(Dot) -> bool,
    pub(super) budget: &'a mut RemovalBudget,
    pub(super) key: Key,
    /// The present record of the key.
    pub(super) siblings: &'a Siblings,
    pub(super) elements: Vec<ElementEntry>,
    /// The present record of each of `elements`.
    pub(super) before: Vec<Siblings>,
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
        (self.is_seen)(sibling.dot)
    }

    /// Replaces the siblings of a record that the client has seen.
    pub(super) fn replace_seen(&self, record: &Siblings) -> Replacement {
        self.next.replace(record, |sibling| self.has_seen(sibling))
    }

    /// Returns the expiry of a head that gives a value another time to live, or else keeps its end.
    pub(super) fn expiry_after(&self, value: &KeyValue<'_>, ttl: Option<Ttl>) -> Expiry {
        match ttl {
            Some(ttl) => self.next.expiry(ttl, newest_expiry(self.siblings.iter())),
            None if self.siblings.has_new_forms() => value.life.expiry,
            None => old_keys::kept_expiry(value),
        }
    }

    /// Returns the times of a sibling that continues the life of a value.
    pub(super) fn times_after(&self, value: &KeyValue<'_>) -> Meta {
        Meta { since: value.life.since, written: self.next.now.max(value.life.written), ..Meta::default() }
    }

    /// Adds an element to the entry, unless it changes nothing.
    pub(crate) fn push(&mut self, element: ElementEntry, before: Siblings) {
        if element.value.is_some() || !element.replaces.is_empty() {
            self.elements.push(element);
            self.before.push(before);
        }
    }

    /// Removes siblings of an element, and leaves a tombstone if there are resets to keep.
    pub(super) fn push_removal(&mut self, name: Name, record: Siblings, Replacement { dots, resets }: Replacement) {
        let mut element = ElementEntry { name, value: None, replaces: dots, meta: None, cause: None };
        if !resets.is_empty() {
            element.value = Some(Value::Tombstone);
            element.meta = Meta { written: self.next.now, resets, ..Meta::default() }.shared();
        }
        self.push(element, record);
    }

    /// Returns the tally after an entry that only removes elements.
    pub(super) fn tally_after(&self) -> Tally {
        let mut tally = self.siblings.tally.clone();
        for (element, before) in self.elements.iter().zip(&self.before) {
            debug_assert!(element.is_removal());
            let mut after = before.except(&element.replaces);
            // The dot does not matter for the class of a record.
            if let (Some(value), Some(any)) = (&element.value, self.siblings.latest()) {
                after.push(Sibling { value: value.clone(), meta: element.meta.clone(), ..*any });
            }
            let name = &element.name;
            tally.change(name.kind(), before.class(name), Siblings::new(after).class(name));
        }
        tally
    }

    pub(super) fn finish(
        self,
        value: Value,
        expiry: Expiry,
        replaces: Vec<Dot>,
        meta: Option<Arc<Meta>>,
    ) -> PreparedEntry {
        let entry = Entry { expiry, meta, elements: self.elements, ..Entry::new(self.key, Some(value), replaces) };
        PreparedEntry { entry, elements: self.before, sum: None }
    }

    /// Finishes an entry without a value.
    pub(crate) fn finish_removal(self, Replacement { dots, resets }: Replacement) -> PreparedEntry {
        let adds_records = self.elements.iter().any(|element| element.value.is_some());
        if adds_records || !resets.is_empty() || (!dots.is_empty() && !self.tally_after().is_empty()) {
            let meta = Meta { written: self.next.now, resets, ..Meta::default() };
            return self.finish(Value::Tombstone, Expiry::UNSET, dots, meta.shared());
        }
        let entry = Entry { elements: self.elements, ..Entry::new(self.key, None, dots) };
        PreparedEntry { entry, elements: self.before, sum: None }
    }
}

pub(super) fn newest_expiry<'a>(siblings: impl Iterator<Item = &'a Sibling>) -> Expiry {
    siblings.map(|sibling| sibling.expiry).max().unwrap_or(Expiry::UNSET)
}
