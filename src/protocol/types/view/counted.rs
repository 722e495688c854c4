//! Which records a store may skip for a reader, and which its [`BlockCounts`] count. It counts the elements of all lives, until a reader
//! needs those of the last.

use super::collection::{Collection, is_of_life};
use super::{heads, scores};
use crate::causality::WallMs;
use crate::types::record::{
    BlockCounts, CollectionType, ElementCounts, MixedMembers, Name, NameRange, Sibling, Siblings,
};

/// Whether a record is an element for a reader of the life that began at `since`.
fn is_element(address: &Name, record: &Siblings, since: WallMs) -> bool {
    let is_shown = |sibling: &Sibling| is_of_life(sibling.meta().since, since);
    match address.score_and_member() {
        Some((score, _)) => scores::score(record, is_shown) == Some(score),
        None => record.values().any(is_shown),
    }
}

impl NameRange {
    /// Whether the reader has a [life](Self::life) in which this record is no element.
    pub fn hides(&self, address: &Name, record: &Siblings) -> bool {
        self.life.is_some_and(|since| !is_element(address, record, since))
    }
}

#[derive(Clone, Copy, PartialEq)]
enum CountedAs {
    Nothing,
    Element,
    /// One of the [`MixedMembers`], with the beginning of its first life.
    MixedMember(WallMs),
}

impl CountedAs {
    fn of(address: &Name, record: &Siblings, since: WallMs) -> Self {
        let mut lives = record.values().map(|sibling| sibling.meta().since);
        let Some(first) = lives.clone().filter(|life| is_of_life(*life, since)).min() else { return Self::Nothing };
        if !address.is_by_score() || lives.all(|life| life == first) {
            Self::Element
        } else if is_element(address, record, since) {
            Self::MixedMember(first)
        } else {
            Self::Nothing
        }
    }
}

impl BlockCounts {
    /// Returns the type whose counts a record belongs to.
    pub fn kind_of(address: &Name) -> Option<CollectionType> {
        address.element_type().filter(|kind| address.is_by_score() || *kind != CollectionType::SortedSet)
    }

    /// Notes the change of any record of the key.
    pub fn change(&mut self, address: &Name, before: &Siblings, after: &Siblings) {
        if Self::kind_of(address) != Some(self.kind()) {
            return;
        }
        let before = CountedAs::of(address, before, self.since);
        let after = CountedAs::of(address, after, self.since);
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
    pub fn record_walked(&mut self, block: usize, address: &Name, record: &Siblings) -> bool {
        let counted = CountedAs::of(address, record, self.since);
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

    /// Returns the beginning of the life that a store must count, if these counts are of no use to the readers of their key.
    pub fn needed_life(&self, key: &Siblings) -> Option<WallMs> {
        let value = heads::collection(key, self.kind())?;
        let collection = value.collection()?;
        (collection.count.is_some() && !self.hold_for(collection, &key.element_counts)).then_some(collection.since)
    }

    /// Whether these counts of a store are those of the elements that a collection shows. `element_counts` is that of its key.
    pub(crate) fn hold_for(&self, collection: &Collection, element_counts: &ElementCounts) -> bool {
        self.since <= collection.since
            && collection.count == Some(element_counts.values_since(collection.kind, self.since))
            && self.mixed.is_none_or(|mixed| mixed.since >= collection.since)
    }
}
