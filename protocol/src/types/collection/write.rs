//! The elements of an entry: those that a transaction changed, and those that go with their collection.

use std::sync::Arc;

use super::draft::{ElementChange, ElementChanges, ElementEdit};
use super::sorted_set::{self, Score};
use super::{Collection, head};
use crate::causality::{Hlc, WallMs};
use crate::types::address::{Name, NameRange};
use crate::types::entry::ElementEntry;
use crate::types::meta::Meta;
use crate::types::records::Unreadable;
use crate::types::resets::Replacement;
use crate::types::rewrite::Rewrite;
use crate::types::siblings::{Sibling, Siblings};
use crate::types::tally::RecordClass;
use crate::types::value::{CollectionType, Value};

/// About what the removal of an element takes in an op, besides its address.
const REMOVAL_BYTES: usize = 32;
/// Reading a value to remove it costs about as much as this fraction of its size in the op.
const READ_BYTES_PER_BYTE: usize = 8;

/// How much more one op may remove by dots. Other writes wait while it reads the elements.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RemovalBudget {
    elements: u64,
    bytes: usize,
}

impl RemovalBudget {
    pub(crate) fn new(elements: u64) -> Self {
        Self { elements, bytes: 2 << 20 }
    }

    /// Counts a record, if it fits.
    pub(in crate::types) fn takes(&mut self, name: &Name, record: &Siblings) -> bool {
        let read = record.iter().map(Sibling::size).sum::<usize>() / READ_BYTES_PER_BYTE;
        let bytes = name.as_bytes().len() + record.len() * REMOVAL_BYTES + read;
        let fits = self.elements > 0 && self.bytes > 0;
        (self.elements, self.bytes) = (self.elements.saturating_sub(1), self.bytes.saturating_sub(bytes));
        fits
    }
}

/// Returns what a record stores of the [value of an element](super::Element::value).
fn stored_value(kind: CollectionType, bytes: &[u8]) -> Value {
    match kind {
        CollectionType::Hash | CollectionType::List => Value::from_bytes(bytes),
        CollectionType::Set => Value::Member,
        CollectionType::SortedSet => Value::Score(Score::from_bytes(bytes).unwrap_or(Score::ZERO)),
    }
}

impl Rewrite<'_> {
    /// Writes the elements that a transaction changed. `times` are those of the new head.
    pub(in crate::types) fn change_elements(&mut self, changes: ElementChanges, times: &Arc<Meta>) {
        let ElementChanges { kind, continued, elements, .. } = changes;
        for (address, ElementChange { name, value, edit, cause, stored }) in elements {
            let is_shown = |it: &Sibling| continued.as_ref().is_some_and(|collection| collection.has(it));
            let (value, replacement) = match edit {
                ElementEdit::Add(amount) if continued.is_some() => {
                    let own = stored.iter().find(|it| self.next.is_own_part(it) && is_shown(it));
                    let is_replaced =
                        |it: &Sibling| self.next.is_own_part(it) || (!is_shown(it) && it.value != Value::Tombstone);
                    let part = match own.and_then(|it| it.value.part()) {
                        Some(part) if kind == CollectionType::SortedSet => sorted_set::part_after(part, amount),
                        _ => self.next.part(own, amount, None),
                    };
                    (Some(part), self.next.replace(&stored, is_replaced))
                }
                _ => {
                    let value = match edit {
                        ElementEdit::Add(amount) => Some(self.next.part(None, amount, None)),
                        ElementEdit::Restart(restart) => Some(self.next.restarted_part(restart)),
                        ElementEdit::Write => value.map(|bytes| stored_value(kind, &bytes)),
                    };
                    (value, self.next.replace(&stored, |_| true))
                }
            };
            let over = self.over(continued.as_ref(), &name, edit, &stored);
            let name = Some(name).filter(|_| address.short().is_none() && value.is_some());
            let Replacement { dots: replaces, resets } = replacement;
            let is_plain = resets.is_empty() && name.is_none() && over == Hlc(0);
            let (value, meta) = match value {
                Some(value) if is_plain => (Some(value), Some(times.clone())),
                Some(value) => (Some(value), Meta { resets, name, over, ..Meta::clone(times) }.shared()),
                None if is_plain => (None, None),
                None => {
                    (Some(Value::Tombstone), Meta { written: self.next.now, resets, over, ..Meta::default() }.shared())
                }
            };
            self.push(ElementEntry { name: address, value, replaces, meta, cause }, stored);
        }
    }

    /// Returns the [stamp](Meta::over) up to which an edit replaces its field in old maps.
    fn over(&self, continued: Option<&Collection>, name: &[u8], edit: ElementEdit, stored: &Siblings) -> Hlc {
        let Some(collection) = continued.filter(|it| it.old.is_some()) else { return Hlc(0) };
        let carried = stored.iter().map(|it| it.meta().over).max().unwrap_or_default();
        match edit {
            ElementEdit::Add(_) => carried,
            _ => carried.max(self.next.hlc).max(collection.old_field(name).map_or(Hlc(0), |field| field.stamp)),
        }
    }

    /// Removes the elements of a type that the client has seen, but those in `changes`. Returns the time up to which
    /// clearings then hide elements.
    pub(in crate::types) fn remove_elements(
        &mut self,
        kind: CollectionType,
        changes: Option<&ElementChanges>,
    ) -> Result<Option<WallMs>, Unreadable> {
        let (siblings, changed) = (self.siblings, changes.filter(|it| it.kind == kind).map(|it| &it.elements));
        let (tally, cleared) = (&siblings.tally, siblings.tally.cleared(kind));
        let is_live = |name, record| matches!(RecordClass::of(name, record), Some(RecordClass::Live(_)));
        let named = changed.into_iter().flatten().filter(|(name, it)| is_live(name, &it.stored)).count() as u64;
        let heads = siblings.iter().filter(|it| it.meta.is_some() && head(siblings, kind, it).is_some());
        let is_all_hidden = heads.clone().next().is_none() && tally.live(kind, |since| Some(since) > cleared) == 0;
        let mut left = tally.live(kind, |_| true).saturating_sub(named);
        if left == 0 {
            return Ok(cleared);
        }
        if is_all_hidden {
            // A hidden head comes with elements that another node may lack when it ends the clearing. They must stay hidden.
            let is_head = |it: &Sibling| it.meta.is_some() && it.value.collection_type() == Some(kind);
            let repeats = siblings.iter().any(|it| is_head(it) && (self.is_seen)(it.dot));
            return Ok(cleared.map(|through| if repeats { self.clear(kind, through) } else { through }));
        }
        let seen = heads.clone().filter(|it| (self.is_seen)(it.dot)).map(|it| it.meta().written).max();
        let through = if heads.clone().all(|it| (self.is_seen)(it.dot)) { seen.max(Some(self.next.now)) } else { seen };
        if through.is_none() || tally.count(kind, |_| true) <= self.budget.elements {
            for record in self.records.elements(&self.key, &NameRange::of(kind)) {
                let (name, record) = record?;
                if changed.is_some_and(|changed| changed.contains_key(&name)) {
                    continue;
                }
                if !self.budget.takes(&name, &record) {
                    break;
                }
                if matches!(RecordClass::of(&name, &record), Some(RecordClass::Live(_))) {
                    let replacement = self.next.replace(&record, |it| (self.is_seen)(it.dot));
                    self.push_removal(name, record, replacement);
                    left -= 1;
                }
                if left == 0 {
                    return Ok(cleared);
                }
            }
        }
        Ok(through.map(|through| self.clear(kind, through)).max(cleared))
    }

    fn clear(&mut self, kind: CollectionType, through: WallMs) -> WallMs {
        let (name, meta) =
            (Name::of_clearing(kind, through, self.next.hlc), Meta { written: through, ..Meta::default() });
        self.push(
            ElementEntry { name, value: Some(Value::Clearing), replaces: Vec::new(), meta: meta.shared(), cause: None },
            Siblings::default(),
        );
        through
    }

    /// Removes siblings of an element, and leaves a tombstone if there are resets to keep.
    pub(in crate::types) fn push_removal(&mut self, name: Name, record: Siblings, replacement: Replacement) {
        let Replacement { dots: replaces, resets } = replacement;
        let meta = (!resets.is_empty()).then(|| Meta { written: self.next.now, resets, ..Meta::default() }.into());
        let value = meta.as_ref().map(|_| Value::Tombstone);
        self.push(ElementEntry { name, value, replaces, meta, cause: None }, record);
    }
}
