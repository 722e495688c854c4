//! Bulk deletes: an *entry* (an op's change of one key) deletes many elements without listing them.
//!
//! The entry says which ops its writer had seen, and deletes each value that one of these ops wrote. Every node has these ops
//! before it applies the entry, so the result is the same as if the entry listed the values by their dots:
//!
//! ```text
//! op   command                     entry                        elements after all ops so far
//! a1   RPUSH q x y                 x, y                         a1: x   a1: y
//! b1   RPUSH q z                   z                            a1: x   a1: y   b1: z
//! a2   DEL q (unaware of b1)       bulk delete, seen {a: 1}                     b1: z
//! ```
//!
//! The entry leaves no replicated record. A node hides the values behind a [`DeleteMask`] until it has freed their space.

use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use super::address::{Name, NameRange};
use super::data_type::CollectionType;
use super::entry::BulkDelete;
use super::siblings::{Sibling, Siblings};
use crate::causality::Ancestry;

/// A filter that shows stored records as they are after a bulk delete. It never hides a later write, so it may be applied any
/// number of times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteMask {
    pub delete: BulkDelete,
    /// Says which earlier incarnations each incarnation continues. The delete also covers their ops, although its `seen` vector
    /// does not list them. The ancestry has at least the incarnations that the writer had seen.
    pub ancestry: Arc<Ancestry>,
}

impl DeleteMask {
    /// Returns the ranges of elements in which the delete removes values. For a sorted set, they include the score index.
    pub(crate) fn ranges(&self) -> Vec<NameRange> {
        let kind = self.delete.kind;
        match self.delete.spared.clone().map(RangeInclusive::into_inner) {
            Some((first, last)) => {
                vec![NameRange { end: Bound::Excluded(first), ..NameRange::of(kind) }, NameRange::of(kind).after(last)]
            }
            None if kind == CollectionType::SortedSet => vec![NameRange::of(kind), NameRange::in_order(kind)],
            None => vec![NameRange::of(kind)],
        }
    }

    pub(crate) fn has_seen(&self, sibling: &Sibling) -> bool {
        self.delete.seen.covers(sibling.dot, &self.ancestry)
    }

    /// Returns the siblings of a record that survive the delete.
    pub fn apply(&self, name: &Name, record: Siblings) -> Siblings {
        let is_spared = self.delete.spared.as_ref().is_some_and(|spared| spared.contains(name));
        if name.element_type() != Some(self.delete.kind) || is_spared {
            return record;
        }
        let stays = |sibling: &&Sibling| sibling.value.is_tombstone() || !self.has_seen(sibling);
        let unpacked = record.unpacked();
        let left = if unpacked.iter().all(|sibling| stays(&sibling)) {
            record
        } else {
            Siblings::new(unpacked.iter().filter(stays).cloned().collect())
        };
        // The score index lists only members that have a value, so an index record with only tombstones disappears.
        if name.is_by_score() && !left.has_value() { Siblings::default() } else { left }
    }
}
