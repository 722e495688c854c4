//! Converts the *address* of an element (the name under which it is stored) to its rank and back, with [`BlockCounts`]. These ranks
//! follow the order of the addresses. The address of a long name is shortened by a hash, and may sort differently from the name;
//! [`span`](super::span) corrects the ranks for that.
//!
//! A transaction begins with the block counts of the store, or else with one block. It corrects the counts for its own changes,
//! and its walks split blocks by adding *fences*, the boundaries between blocks.

use std::cell::Cell;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use super::draft::Edit;
use super::keyspace::Keyspace;
use super::limits::Result;
use crate::types::record::{BlockCounts, BlockCut, CollectionType, End, Key, Name, NameRange};
use crate::types::view::{Collection, Element};

/// A walk through a block splits it, by adding *fences* (block boundaries) this many elements apart. The distance is greater in a
/// block that would get more than [`MAX_CUTS`] fences.
const CUT_DISTANCE: u64 = 32;
const MAX_CUTS: u64 = 1_024;
/// A search splits the block that it reads, unless the collection already has this many blocks.
const MAX_BLOCKS: usize = 32_768;

/// Caches the block counts of the last unchanged collection that was read by rank. A changed collection keeps its block counts in
/// its draft.
#[derive(Default)]
pub(super) struct LastCounts(Cell<Option<(Key, Arc<BlockCounts>)>>);

impl Keyspace<'_> {
    /// Returns the ranks of the elements in a range of a list, a stream or a score index.
    pub(super) fn ranks_in(&self, key: &str, kind: CollectionType, range: &NameRange) -> Result<Range<u64>> {
        let whole = NameRange::in_order(kind);
        let start = match &range.start {
            _ if range.start == whole.start => 0,
            Bound::Unbounded => 0,
            Bound::Included(first) => self.count_below(key, kind, first, Bound::Excluded)?,
            Bound::Excluded(before) => self.count_below(key, kind, before, Bound::Included)?,
        };
        let end = match &range.end {
            _ if range.end == whole.end => self.len(key, kind)?,
            Bound::Unbounded => self.len(key, kind)?,
            Bound::Included(last) => self.count_below(key, kind, last, Bound::Included)?,
            Bound::Excluded(after) => self.count_below(key, kind, after, Bound::Excluded)?,
        };
        Ok(start..end.max(start))
    }

    fn count_below(
        &self,
        key: &str,
        kind: CollectionType,
        bound: &Name,
        as_end: fn(Name) -> Bound<Name>,
    ) -> Result<u64> {
        let end = as_end(bound.clone());
        if let Some(count) = self.count_stored_below(key, kind, bound, &end)? {
            return Ok(count);
        }
        self.with_counts(key, kind, |counts| {
            let block = counts.block_of(bound);
            let first = counts.ranks(block).start;
            let found =
                self.search_block(key, counts, block, &[End::First, End::Last], |from, rank, element| {
                    match (from, (Bound::Unbounded, end.as_ref()).contains(&element.ranked_address())) {
                        (End::First, false) => Some(rank),
                        (End::Last, true) => Some(rank + 1),
                        _ => None,
                    }
                })?;
            Ok(found.unwrap_or(first))
        })
    }

    /// The fast path of `count_below`: the store counts the records in the block of `bound` without decoding them. Returns `None`
    /// if that is not possible, for example because the block may have records that readers don't see.
    fn count_stored_below(
        &self,
        key: &str,
        kind: CollectionType,
        bound: &Name,
        end: &Bound<Name>,
    ) -> Result<Option<u64>> {
        // A transaction tracks how much work it does, and a larger record counts as more. But `cursor.count()` below does not
        // report the sizes of the records. So use this path only for sorted sets, the one type whose records are all small.
        if kind != CollectionType::SortedSet || matches!(self.edit_of(key), Edit::Elements(_)) {
            return Ok(None);
        }
        let Some((collection, counts)) = self.stored_counts(key, kind)? else { return Ok(None) };
        let block = counts.block_of(bound);
        if counts.next_to_walk().is_some() || !counts.has_only_elements(block) {
            return Ok(None);
        }
        let below = NameRange { end: end.clone(), ..counts.range(block) };
        let Some(mut cursor) = collection.cursor(key, self.records, &below) else { return Ok(None) };
        let count = cursor.count()?;
        self.add_work(count)?;
        Ok(Some(counts.ranks(block).start + count))
    }

    /// Returns the stored collection and the store's block counts, if those counts cover exactly the elements that readers see.
    fn stored_counts(&self, key: &str, kind: CollectionType) -> Result<Option<(Collection, Arc<BlockCounts>)>> {
        let Some(collection) = self.continued(key, self.collection(key, kind)?.as_ref()) else { return Ok(None) };
        let Some(counts) = self.records.block_counts(key, kind)? else { return Ok(None) };
        Ok(counts.hold_for(&collection, &self.stored(key)?.element_counts).then_some((collection, counts)))
    }

    /// Returns the element with the rank `wanted`. Sets and hashes are ranked by *address*, the name under which an element is
    /// stored (a long name is shortened by a hash). So are the members of a sorted set that have long names and equal scores.
    pub fn element_at(&self, key: &str, kind: CollectionType, wanted: u64) -> Result<Option<Element>> {
        self.with_counts(key, kind, |counts| {
            let Some(block) = counts.block_at(wanted) else { return Ok(None) };
            let ranks = counts.ranks(block);
            let nearer = if wanted - ranks.start < ranks.end - wanted { End::First } else { End::Last };
            self.search_block(key, counts, block, &[nearer], |_, rank, element| (rank == wanted).then_some(element))
        })
    }

    /// Searches a block until `check` returns `Some` for an element and its rank. With two `ends`, reads one element from each end
    /// in turn. Splits the block along the way, by adding block boundaries (fences), so that later searches are shorter.
    fn search_block<T>(
        &self,
        key: &str,
        counts: &mut Arc<BlockCounts>,
        block: usize,
        ends: &[End],
        check: impl Fn(End, u64, Element) -> Option<T>,
    ) -> Result<Option<T>> {
        let ranks = counts.ranks(block);
        let count = ranks.end - ranks.start;
        let walk = |from: &End| self.elements(key, counts.kind(), &counts.range(block).read_from(*from));
        let mut walks = ends.iter().map(walk).collect::<Result<Vec<_>>>()?;
        let cut_distance = CUT_DISTANCE.max(count / MAX_CUTS);
        let mut cuts = Vec::new();
        for distance in 0..count {
            for (from, walk) in ends.iter().zip(&mut walks) {
                let Some(element) = walk.next().transpose()? else { return Ok(None) };
                let before = if *from == End::First { distance } else { count - 1 - distance };
                if distance > 0 && distance % cut_distance == 0 && counts.blocks().len() < MAX_BLOCKS {
                    cuts.push(BlockCut { before, fence: element.ranked_address() });
                }
                let Some(found) = check(*from, ranks.start + before, element) else { continue };
                if !cuts.is_empty() {
                    cuts.sort_unstable_by_key(|cut| cut.before);
                    Arc::make_mut(counts).split(block, &cuts);
                }
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Calls `read` with block counts of the elements that readers see, in which every block's count is known. Returns
    /// `T::default()` for an empty collection.
    fn with_counts<T: Default>(
        &self,
        key: &str,
        kind: CollectionType,
        read: impl FnOnce(&mut Arc<BlockCounts>) -> Result<T>,
    ) -> Result<T> {
        let length = self.len(key, kind)?;
        if length == 0 {
            return Ok(T::default());
        }
        let kept = match self.edit_of(key) {
            Edit::Elements(draft) => draft.counts.take(),
            _ => self.last_counts.0.take().filter(|(other, _)| **other == *key).map(|(_, counts)| counts),
        };
        let mut counts = kept.map_or_else(|| self.first_counts(key, kind, length), Ok)?;
        debug_assert_eq!(counts.total(), length);
        let result = read(&mut counts);
        match self.edit_of(key) {
            Edit::Elements(draft) => draft.counts.set(Some(counts)),
            _ => self.last_counts.0.set(Some((key.into(), counts))),
        }
        result
    }

    fn first_counts(&self, key: &str, kind: CollectionType, length: u64) -> Result<Arc<BlockCounts>> {
        let mut counts = Arc::new(BlockCounts::new(kind, BlockCounts::DEFAULT_CAPACITY));
        if let Some((_, stored)) = self.stored_counts(key, kind)? {
            counts = stored;
            if let Edit::Elements(draft) = self.edit_of(key) {
                draft.correct(Arc::make_mut(&mut counts));
            }
        }
        let unknown = Vec::from_iter(counts.blocks().filter(|block| counts.count(*block).is_none()));
        if let Some((last, others)) = unknown.split_last() {
            let counts = Arc::make_mut(&mut counts);
            for block in others {
                let elements = self.elements(key, kind, &counts.range(*block))?;
                counts.set(*block, Some(elements.map(|element| element.and(Ok(1))).sum::<Result<_>>()?));
            }
            counts.set(*last, Some(length.saturating_sub(counts.total())));
        }
        Ok(counts)
    }
}
