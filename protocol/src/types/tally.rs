//! The tally of a key's elements, so that no reader has to count them. It is local: each node derives it from the records
//! that it stores, and keeps it in the key's record.

use std::sync::Arc;

use super::address::Name;
use super::expiry::DAY_MS;
use super::resets::RESET_TTL_MS;
use super::siblings::Siblings;
use super::value::{CollectionType, Value};
use crate::causality::WallMs;

/// What the record of an element holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordClass {
    /// A value; with the latest beginning of a life in which one was written.
    Live(WallMs),
    /// Only tombstones; with the day from which they may be removed.
    Dead(WallMs),
    /// A clearing; with the time up to which it hides elements.
    Clearing(WallMs),
}

impl RecordClass {
    pub(super) fn of(name: &Name, record: &Siblings) -> Option<Self> {
        let written = record.iter().map(|sibling| sibling.meta().written).max()?;
        let since = record.iter().filter(|it| it.value != Value::Tombstone).map(|it| it.meta().since).max();
        // Whole days keep the number of groups small.
        let due = (written.0.saturating_add(RESET_TTL_MS) / DAY_MS).saturating_add(1).saturating_mul(DAY_MS);
        Some(if name.is_clearing() {
            Self::Clearing(written)
        } else {
            since.map_or(Self::Dead(WallMs(due)), Self::Live)
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordGroup {
    pub kind: CollectionType,
    pub class: RecordClass,
    pub count: u64,
}

/// The groups that have records, in order. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally(Option<Arc<Vec<RecordGroup>>>);

impl From<Vec<RecordGroup>> for Tally {
    fn from(groups: Vec<RecordGroup>) -> Self {
        Self((!groups.is_empty()).then(|| groups.into()))
    }
}

impl Tally {
    pub fn groups(&self) -> &[RecordGroup] {
        self.0.as_deref().map_or(&[], |groups| groups)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the number of records, of all types.
    pub fn records(&self) -> u64 {
        self.groups().iter().map(|group| group.count).sum()
    }

    /// Notes that a record has changed its class; `None` if it does not exist.
    pub(super) fn change(&mut self, kind: CollectionType, before: Option<RecordClass>, after: Option<RecordClass>) {
        if before == after {
            return;
        }
        let groups = Arc::make_mut(self.0.get_or_insert_default());
        for (class, step) in [(after, 1), (before, -1)] {
            let Some(class) = class else { continue };
            match groups.binary_search_by_key(&(kind, class), |group| (group.kind, group.class)) {
                Ok(at) => groups[at].count = groups[at].count.saturating_add_signed(step),
                Err(at) => groups.insert(at, RecordGroup { kind, class, count: step.max(0).cast_unsigned() }),
            }
        }
        groups.retain(|group| group.count > 0);
        if groups.is_empty() {
            self.0 = None;
        }
    }

    /// Counts a record that was not counted yet.
    pub fn add(&mut self, name: &Name, record: &Siblings) {
        self.change(name.kind(), None, RecordClass::of(name, record));
    }

    pub(super) fn count(&self, kind: CollectionType, wanted: impl Fn(RecordClass) -> bool) -> u64 {
        self.groups().iter().filter(|group| group.kind == kind && wanted(group.class)).map(|group| group.count).sum()
    }

    /// Returns the number of records with a value from a life whose beginning is `wanted`.
    pub(super) fn live(&self, kind: CollectionType, wanted: impl Fn(WallMs) -> bool) -> u64 {
        self.count(kind, |class| matches!(class, RecordClass::Live(since) if wanted(since)))
    }

    /// Returns the time up to which clearings hide the elements of a type.
    pub(super) fn cleared(&self, kind: CollectionType) -> Option<WallMs> {
        self.groups().iter().rev().find_map(|group| match group.class {
            RecordClass::Clearing(through) if group.kind == kind => Some(through),
            _ => None,
        })
    }
}
