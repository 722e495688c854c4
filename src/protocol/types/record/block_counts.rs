//! Block counts, an index for access by rank. *Fences* (boundary addresses) divide a collection or a score index into blocks of a
//! few hundred elements, and each block has a count. So the rank of an element is a sum of counts, plus a walk inside one block.
//! Like the element counts of a key, block counts are local to each node.
//!
//! ```text
//! addresses   a b c | f g | k m n p      fences f, k
//! counts        3   |  2  |    4         the rank of m is 3 + 2 + 1
//! ```
//!
//! A fence stays when the element at its address is deleted. A bulk delete makes the counts of the affected blocks *unknown*, until
//! a walk counts these blocks again.

use std::ops::{Bound, Range};
use std::sync::Arc;

use super::address::{Name, NameRange};
use super::data_type::CollectionType;
use crate::causality::WallMs;

/// Marks a block whose count is unknown. The value is greater than any real count.
const UNKNOWN: u64 = u64::MAX;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockCounts {
    kind: CollectionType,
    /// The boundaries between the blocks: for each block but the first, the address (sort key) at which it begins.
    fences: Arc<Fences>,
    counts: Vec<u64>,
    /// The sum of the known counts.
    total: u64,
    min_capacity: u64,
    /// Only values from lives of the key that began at this time or later are counted. A *life* lasts from the key's first write
    /// until it expires; see `view/life.rs`.
    pub since: WallMs,
    pub(crate) mixed: Option<MixedMembers>,
}

/// The members of a sorted set whose records have values from several [lives](BlockCounts::since) of the key, that is, from both
/// before and after the key expired. The block counts include each such member once, at the score that results from all its values
/// together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MixedMembers {
    /// An upper bound for the number of these members.
    pub(crate) count: u64,
    /// No value of these members belongs to a [life](BlockCounts::since) of the key (the period from its creation to its expiry)
    /// that began before this time.
    pub(crate) since: WallMs,
}

/// A point at which to split a block: the address at which the new block begins (a *fence*), and how many elements of the old block
/// come before that address.
#[derive(Clone, Debug)]
pub struct BlockCut {
    pub before: u64,
    pub fence: Name,
}

/// The boundaries between blocks: ascending addresses of elements, in one contiguous buffer that is fast to copy and to search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Fences {
    bytes: Vec<u8>,
    places: Vec<Range<usize>>,
}

impl Fences {
    fn get(&self, index: usize) -> Option<Name> {
        let bytes = &self.bytes[self.places.get(index)?.clone()];
        Some(Name::from_bytes(bytes).expect("a fence is the address of a record"))
    }

    fn replace(&mut self, old: Range<usize>, new: &[BlockCut]) {
        let offset = |index| self.places.get(index).map_or(self.bytes.len(), |place: &Range<usize>| place.start);
        let replaced = offset(old.start)..offset(old.end);
        let names = Vec::from_iter(new.iter().map(|cut| cut.fence.as_bytes()));
        self.bytes.splice(replaced.clone(), names.concat());
        self.places.splice(old.clone(), names.iter().map(|name| 0..name.len()));
        let mut start = replaced.start;
        for place in &mut self.places[old.start..] {
            *place = start..start + place.len();
            start = place.end;
        }
    }
}

impl BlockCounts {
    pub const DEFAULT_CAPACITY: u64 = 256;

    /// Returns block counts that consist of a single block, whose count is unknown.
    pub fn new(kind: CollectionType, min_capacity: u64) -> Self {
        debug_assert!(min_capacity >= 2);
        Self {
            kind,
            fences: Arc::default(),
            counts: vec![UNKNOWN],
            total: 0,
            min_capacity,
            since: WallMs(0),
            mixed: None,
        }
    }

    pub fn kind(&self) -> CollectionType {
        self.kind
    }

    pub fn blocks(&self) -> Range<usize> {
        0..self.counts.len()
    }

    /// Returns the number of elements in a block, or `None` if that number is unknown.
    pub fn count(&self, block: usize) -> Option<u64> {
        Some(self.counts[block]).filter(|count| *count != UNKNOWN)
    }

    /// Returns the sum of the known counts.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns how many elements a block should have at most. The capacity grows with the collection, so that the number of blocks
    /// stays small.
    pub fn capacity(&self) -> u64 {
        self.min_capacity.max(self.total.isqrt() / 2)
    }

    /// Returns the first block that must be counted again: its count is unknown, or exceeds the capacity.
    pub fn next_to_walk(&self) -> Option<usize> {
        let capacity = self.capacity();
        self.counts.iter().position(|count| *count > capacity)
    }

    /// Returns [`since`](Self::since) if the counts leave out the elements that were written before the key last expired; `None` if
    /// they include all elements.
    pub fn life(&self) -> Option<WallMs> {
        Some(self.since).filter(|since| *since > WallMs(0))
    }

    /// Whether the block's count is known, and includes every record in the block. Returns `false` if the collection may still have
    /// records from before the key last expired, because the counts leave those out.
    pub fn has_only_elements(&self, block: usize) -> bool {
        self.life().is_none() && self.mixed.is_none() && self.count(block).is_some()
    }

    pub(crate) fn fence_after(&self, block: usize) -> Option<Name> {
        self.fences.get(block)
    }

    pub fn range(&self, block: usize) -> NameRange {
        let start = block.checked_sub(1).and_then(|earlier| self.fence_after(earlier));
        let end = self.fence_after(block).map_or(Bound::Unbounded, Bound::Excluded);
        NameRange::in_order(self.kind).clipped(start.map_or(Bound::Unbounded, Bound::Included), end)
    }

    pub(crate) fn block_of(&self, address: &Name) -> usize {
        let Fences { bytes, places } = &*self.fences;
        places.partition_point(|place| bytes[place.clone()] <= *address.as_bytes())
    }

    /// Returns the ranks of a block's elements. All counts must be known.
    pub(crate) fn ranks(&self, block: usize) -> Range<u64> {
        let first = self.counts[..block].iter().sum();
        first..first + self.counts[block]
    }

    /// Returns the block that contains the element with this rank. All counts must be known.
    pub(crate) fn block_at(&self, rank: u64) -> Option<usize> {
        let mut end = 0;
        self.counts.iter().position(|count| {
            end += count;
            rank < end
        })
    }

    /// Counts a new element. Returns `false` and does nothing if the count of its block is unknown.
    pub(crate) fn add(&mut self, address: &Name) -> bool {
        let block = self.block_of(address);
        let Some(count) = self.count(block) else { return false };
        self.set(block, Some(count + 1));
        true
    }

    /// The opposite of [`add`](Self::add).
    pub(crate) fn remove(&mut self, address: &Name) -> bool {
        let block = self.block_of(address);
        let Some(count) = self.count(block) else { return false };
        debug_assert!(count > 0, "{address:?} was counted");
        self.set(block, count.checked_sub(1));
        self.join_if_small(block);
        true
    }

    pub fn set(&mut self, block: usize, count: Option<u64>) {
        self.total = self.total - self.count(block).unwrap_or(0) + count.unwrap_or(0);
        self.counts[block] = count.unwrap_or(UNKNOWN);
    }

    /// Splits a block at the addresses in `cuts`, which must be in ascending order. If the block's count is unknown, the count of
    /// the last new block is unknown, too.
    pub fn split(&mut self, block: usize, cuts: &[BlockCut]) {
        let Some(last) = cuts.last() else { return };
        debug_assert!(cuts.is_sorted_by_key(|cut| &cut.fence) && self.block_of(&last.fence) == block);
        self.set(block, self.count(block).and_then(|count| count.checked_sub(last.before)));
        let mut earlier = 0;
        let counts = cuts.iter().map(|cut| cut.before - std::mem::replace(&mut earlier, cut.before));
        self.counts.splice(block..block, counts);
        self.total += last.before;
        Arc::make_mut(&mut self.fences).replace(block..block, cuts);
    }

    /// Joins a block with a neighbour if one of them is empty, or both have few elements.
    pub fn join_if_small(&mut self, block: usize) {
        for first in block.saturating_sub(1)..(block + 1).min(self.counts.len() - 1) {
            if let (Some(one), Some(other)) = (self.count(first), self.count(first + 1))
                && (one == 0 || other == 0 || one + other <= self.min_capacity / 4)
            {
                return self.join(first, first + 1, Some(one + other));
            }
        }
    }

    /// Merges all blocks that overlap `range` into one block with an unknown count. Does nothing if the range lies outside of the
    /// addresses that these block counts cover.
    pub fn forget(&mut self, range: &NameRange) {
        use Bound::{Excluded, Included};
        let range = NameRange::in_order(self.kind).clipped(range.start.clone(), range.end.clone());
        if let (Included(start) | Excluded(start), Included(end) | Excluded(end)) = (&range.start, &range.end)
            && start <= end
        {
            self.join(self.block_of(start), self.block_of(end), None);
            self.mixed = self.mixed.filter(|_| self.total > 0);
        }
    }

    fn join(&mut self, first: usize, last: usize, count: Option<u64>) {
        self.total -= self.counts.drain(first..last).filter(|count| *count != UNKNOWN).sum::<u64>();
        self.set(first, count);
        Arc::make_mut(&mut self.fences).replace(first..last, &[]);
    }
}
