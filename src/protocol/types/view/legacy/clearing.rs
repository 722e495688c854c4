//! Clearings: how release 0.3.0 deletes a collection that is too large for one op. A clearing is a record with a time. It hides the
//! elements and the heads (the siblings that represent the collection in its key's record) that were written until that time,
//! whether or not its writer had seen them. Later ops reap these, and then the clearing.

use crate::causality::WallMs;
use crate::types::record::{CollectionType, ElementCounts, Name, RecordClass, RecordGroup, Sibling, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Clearing {
    pub(crate) kind: CollectionType,
    pub(crate) through: WallMs,
}

impl Clearing {
    fn of(group: &RecordGroup) -> Option<Self> {
        if let RecordClass::Legacy(through) = group.class { Some(Self { kind: group.kind, through }) } else { None }
    }

    pub(crate) fn all(element_counts: &ElementCounts) -> impl Iterator<Item = Self> {
        element_counts.groups().iter().filter_map(Self::of)
    }

    /// Returns the latest clearing of a collection type. It hides everything that the earlier ones hide.
    pub(super) fn latest(element_counts: &ElementCounts, kind: CollectionType) -> Option<Self> {
        Self::of(element_counts.groups_of(kind).last()?)
    }

    /// Whether the clearing hides `sibling`, which is a [head](crate::types::Value::Head) or an element's value of the clearing's
    /// collection type. It never hides a legacy map (a whole hash in one sibling).
    pub(crate) fn hides(self, sibling: &Sibling) -> bool {
        sibling.meta().written <= self.through && !matches!(sibling.value, Value::Legacy(_))
    }

    /// Whether a sibling in the record `name` is reaped together with this clearing (release 0.3.0's delete of a large collection).
    /// That is so if the sibling is the clearing itself, or a value that the clearing hides.
    pub(crate) fn takes_element(self, name: &Name, sibling: &Sibling) -> bool {
        match name.element_type() {
            _ if name.kind() != self.kind => false,
            None => sibling.meta().written == self.through,
            Some(_) => self.hides(sibling) && !sibling.value.is_tombstone(),
        }
    }

    /// Whether a sibling of the key is a [head](crate::types::Value::Head) (it represents the collection) that this clearing hides,
    /// and that may be reaped now. The op that reaps the clearing also reaps such heads. So `element_counts`, the counts after that
    /// op, must no longer include the clearing.
    pub(crate) fn takes_head(self, sibling: &Sibling, element_counts: &ElementCounts) -> bool {
        let has_gone = Self::latest(element_counts, self.kind).is_none_or(|latest| latest.through < self.through);
        sibling.value.collection_type() == Some(self.kind) && self.hides(sibling) && has_gone
    }
}

/// Whether any clearing hides `sibling`, which is a [head](crate::types::Value::Head) or an element's value of the type `kind`.
pub(crate) fn is_cleared(element_counts: &ElementCounts, kind: CollectionType, sibling: &Sibling) -> bool {
    Clearing::latest(element_counts, kind).is_some_and(|clearing| clearing.hides(sibling))
}

/// Returns the time up to which clearings hide the elements of a type.
pub(crate) fn cleared_through(element_counts: &ElementCounts, kind: CollectionType) -> Option<WallMs> {
    Some(Clearing::latest(element_counts, kind)?.through)
}
