//! Decides which records a store may skip for a reader, and which records its [`BlockCounts`] count. A collection that expires and
//! is written again begins a new [life](super::life), and the elements of its earlier lives stay hidden in the store until they are
//! reaped. A store counts the elements of all lives of a key, until a reader needs counts for only the last life.

use super::collection::{Collection, is_of_life};
use super::{heads, scores};
use crate::causality::WallMs;
use crate::types::record::{
    BlockCounts, CollectionType, ElementCounts, MixedMembers, Name, NameRange, Sibling, Siblings,
};

/// Whether a record counts as an element for a reader that sees only the values of the [life](super::life) that began at `since`.
fn is_element(address: &Name, record: &Siblings, since: WallMs) -> bool {
    let is_shown = |sibling: &Sibling| is_of_life(sibling.meta().since, since);
    match address.score_and_member() {
        Some((score, _)) => scores::score(record, is_shown) == Some(score),
        None => record.values().any(is_shown),
    }
}

impl NameRange {
    /// Whether a reader of this range must skip the record. That is so if the reader asks for only one [life](Self::life) of the
    /// key (the time from its creation until it expires), and the record is not an element of that life.
    pub fn hides(&self, address: &Name, record: &Siblings) -> bool {
        self.life.is_some_and(|since| !is_element(address, record, since))
    }
}

#[derive(Clone, Copy, PartialEq)]
enum CountedAs {
    Nothing,
    Element,
    /// A member of a sorted set whose record has values from several *lives* of the key, that is, from before and after the key
    /// expired (see [`MixedMembers`]). Holds the start time of the earliest of these lives that the block counts include.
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
    /// Returns the type of the collection that counts the element record with this name; `None` if no block counts it. A sorted set
    /// has two records for each element, and counts only the one in its score index.
    pub fn kind_of(address: &Name) -> Option<CollectionType> {
        address.element_type().filter(|kind| address.is_by_score() || *kind != CollectionType::SortedSet)
    }

    /// Updates these block counts after the element record at `address` has changed. Ignores a record that they don't count.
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

    /// Called for each record that the store reads while it counts the elements of a block. Returns whether the record counts as an
    /// element. If the block's count is unknown, also updates `MixedMembers`: the number of sorted set members that have values
    /// from both before and after the key expired.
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

    /// Returns `Some` if these counts don't match the elements that readers of the key see. The store must then count again, and
    /// include only the elements of the key's current life (the time since the collection was last created). The result is the start
    /// time of that life.
    pub fn needed_life(&self, key: &Siblings) -> Option<WallMs> {
        let value = heads::collection(key, self.kind())?;
        let collection = value.collection()?;
        (collection.count.is_some() && !self.hold_for(collection, &key.element_counts)).then_some(collection.since)
    }

    /// Whether these stored block counts count exactly the elements that `collection` shows. `element_counts` must come from the
    /// collection's key.
    pub(crate) fn hold_for(&self, collection: &Collection, element_counts: &ElementCounts) -> bool {
        self.since <= collection.since
            && collection.count == Some(element_counts.values_since(collection.kind, self.since))
            && self.mixed.is_none_or(|mixed| mixed.since >= collection.since)
    }
}
