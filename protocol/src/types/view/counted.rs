//! Which records the [`BlockCounts`] of a store count. A store does not know the life of a key, so it counts the elements that
//! readers see if no life is hidden.

use super::collection::Collection;
use super::scores;
use crate::causality::WallMs;
use crate::types::record::{BlockCounts, CollectionType, MixedMembers, Name, Siblings, Tally};

#[derive(Clone, Copy, PartialEq)]
enum CountedAs {
    Nothing,
    Element,
    /// One of the [`MixedMembers`], with the beginning of its first life.
    MixedMember(WallMs),
}

impl CountedAs {
    fn of(address: &Name, record: &Siblings) -> Self {
        let mut lives = record.values().map(|sibling| sibling.meta().since);
        let Some(first) = lives.clone().min() else { return Self::Nothing };
        if !address.is_by_score() || lives.all(|life| life == first) {
            Self::Element
        } else if scores::score(record, |_| true) == address.score_and_member().map(|(score, _)| score) {
            Self::MixedMember(first)
        } else {
            Self::Nothing
        }
    }
}

impl BlockCounts {
    /// Returns the type whose counts a record belongs to.
    pub fn kind_of(address: &Name) -> Option<CollectionType> {
        let kind = address.kind();
        (address.is_by_score() || (kind.has_positions() && !address.is_legacy())).then_some(kind)
    }

    /// Notes the change of any record of the key.
    pub fn change(&mut self, address: &Name, before: &Siblings, after: &Siblings) {
        if Self::kind_of(address) != Some(self.kind()) {
            return;
        }
        let before = CountedAs::of(address, before);
        let after = CountedAs::of(address, after);
        if before == after {
            return;
        }
        if before != CountedAs::Nothing && self.remove(address) {
            self.remove_mixed(before);
        }
        if after != CountedAs::Nothing && self.add(address) {
            self.add_mixed(after);
        }
    }

    /// Notes a record that a walk has met in a block. Returns whether it counts.
    pub fn note_walked(&mut self, block: usize, address: &Name, record: &Siblings) -> bool {
        let counted = CountedAs::of(address, record);
        if self.count(block).is_none() {
            self.add_mixed(counted);
        }
        counted != CountedAs::Nothing
    }

    fn add_mixed(&mut self, counted: CountedAs) {
        if let CountedAs::MixedMember(since) = counted {
            let mixed = self.mixed.get_or_insert(MixedMembers { count: 0, since });
            mixed.count += 1;
            mixed.since = mixed.since.min(since);
        }
    }

    fn remove_mixed(&mut self, counted: CountedAs) {
        if let (CountedAs::MixedMember(_), Some(MixedMembers { count, since })) = (counted, self.mixed) {
            self.mixed = (count > 1).then(|| MixedMembers { count: count - 1, since });
        }
    }

    /// Whether these counts of a store are those of the elements that a collection shows. `tally` is that of its key.
    pub(crate) fn hold_for(&self, collection: &Collection, tally: &Tally) -> bool {
        collection.count == Some(tally.values(collection.kind))
            && self.mixed.is_none_or(|mixed| mixed.since >= collection.since)
    }
}
