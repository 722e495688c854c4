//! The counts of a key's element records, so that no reader has to count them. They are not replicated: each node derives them from
//! the records that it stores, and keeps them in the key's record.

use std::sync::Arc;

use super::counter_shard::Reset;
use super::data_type::CollectionType;
use super::expiry::DAY_MS;
use crate::causality::WallMs;

/// What the record of an element holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordClass {
    /// The record has a value. A *life* of a key lasts from its first write until it expires (see `view/life.rs`). The time is the
    /// start of the latest life in which one of the record's values was written.
    Live(WallMs),
    /// The record has only tombstones. The time is the start of the day from which they may be reaped.
    Dead(WallMs),
    /// A [legacy record](super::legacy), with the time at which it was written.
    Legacy(WallMs),
    /// Like `Live`, for a [note](super::Name::is_note): an element that holds metadata of a stream.
    Note(WallMs),
}

impl RecordClass {
    /// Returns the start of the key's [life](Self::Live) (the time from its first write until it expires) in which the record's
    /// value was written; `None` if the record has no value.
    pub fn since(self) -> Option<WallMs> {
        if let Self::Live(since) | Self::Note(since) = self { Some(since) } else { None }
    }

    /// Returns the class of a record that has only tombstones, the last of which has the time `written`. The time from which they
    /// may be reaped is rounded up to a whole day, so that a key has few distinct classes to count.
    pub(super) fn dead(written: WallMs) -> Self {
        let day = written.plus(Reset::TTL_MS).0 / DAY_MS + 1;
        Self::Dead(WallMs(day.saturating_mul(DAY_MS)))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordGroup {
    pub kind: CollectionType,
    pub class: RecordClass,
    pub count: u64,
}

/// The number of a key's element records for each collection type and [`RecordClass`], sorted by both. Groups without records are
/// left out. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ElementCounts(Option<Arc<Vec<RecordGroup>>>);

impl From<Vec<RecordGroup>> for ElementCounts {
    fn from(groups: Vec<RecordGroup>) -> Self {
        Self((!groups.is_empty()).then(|| groups.into()))
    }
}

impl ElementCounts {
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

    pub(crate) fn groups_of(&self, kind: CollectionType) -> impl Iterator<Item = &RecordGroup> {
        self.groups().iter().filter(move |group| group.kind == kind)
    }

    /// Returns the number of records of a type, tombstones included.
    pub(crate) fn records_of(&self, kind: CollectionType) -> u64 {
        self.groups_of(kind).map(|group| group.count).sum()
    }

    /// Returns the number of records with a value, including those that were written before the key last expired.
    pub(crate) fn values(&self, kind: CollectionType) -> u64 {
        self.values_since(kind, WallMs(0))
    }

    /// Returns the number of records with a value that was written in a [life](RecordClass::Live) of the key that began at `time`
    /// or later. A life lasts from the key's first write until it expires.
    pub(crate) fn values_since(&self, kind: CollectionType, time: WallMs) -> u64 {
        let mut count = 0;
        for group in self.groups_of(kind) {
            if group.class.since() >= Some(time) {
                count += group.count;
            }
        }
        count
    }

    /// Like [`values_since`](Self::values_since), but counts only the elements that hold a stream's metadata (its
    /// [notes](super::Name::is_note)).
    pub(crate) fn notes_since(&self, kind: CollectionType, time: WallMs) -> u64 {
        let notes =
            self.groups_of(kind).filter(|group| matches!(group.class, RecordClass::Note(since) if since >= time));
        notes.map(|group| group.count).sum()
    }

    /// Returns the number of records whose values were all written in [lives](RecordClass::Live) of the key that began before
    /// `time`. A life lasts from the key's first write until it expires.
    pub(crate) fn values_before(&self, kind: CollectionType, time: WallMs) -> u64 {
        self.values(kind) - self.values_since(kind, time)
    }

    /// Returns the number of records in each [`RecordClass`], except for the classes of records without a value.
    pub(crate) fn value_groups(&self, kind: CollectionType) -> Vec<RecordGroup> {
        self.groups_of(kind).filter(|group| group.class.since().is_some()).copied().collect()
    }

    /// Updates the counts after one element record has changed its `RecordClass`, for example from a value to a tombstone. `None`
    /// means that the record does not exist.
    pub(crate) fn change(&mut self, kind: CollectionType, before: Option<RecordClass>, after: Option<RecordClass>) {
        if before == after {
            return;
        }
        if let Some(class) = after {
            self.add(RecordGroup { kind, class, count: 1 });
        }
        if let Some(class) = before {
            self.subtract(RecordGroup { kind, class, count: 1 });
        }
    }

    pub(crate) fn add(&mut self, added: RecordGroup) {
        let place = self.place_of(added);
        let groups = Arc::make_mut(self.0.get_or_insert_default());
        match place {
            Ok(at) => groups[at].count += added.count,
            Err(at) => groups.insert(at, added),
        }
    }

    pub(crate) fn subtract(&mut self, removed: RecordGroup) {
        let place = self.place_of(removed);
        debug_assert!(place.is_ok_and(|at| self.groups()[at].count >= removed.count), "{self:?} lacks {removed:?}");
        let Ok(at) = place else { return };
        let groups = Arc::make_mut(self.0.get_or_insert_default());
        groups[at].count = groups[at].count.saturating_sub(removed.count);
        if groups[at].count == 0 {
            groups.remove(at);
        }
        if groups.is_empty() {
            self.0 = None;
        }
    }

    fn place_of(&self, wanted: RecordGroup) -> Result<usize, usize> {
        self.groups().binary_search_by_key(&(wanted.kind, wanted.class), |group| (group.kind, group.class))
    }
}
