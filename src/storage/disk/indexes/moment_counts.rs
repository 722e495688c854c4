//! A compact map from milliseconds (*moments*) to counts. Each count that is not 0 takes about three bytes.
//!
//! The moments lie in short blocks, in order. A block has two variable-length integers for each moment: its distance from the
//! previous one, or from the start of the block, and its count. The counts 2 at 1000 and -1 at 1300 take five bytes:
//!
//! ```text
//! start 1000 -> [0] [2] [300] [-1]
//! ```

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The allowed size of a block. Blocks are short, because a change decodes a block up to the changed entry. A longer block is split,
/// and a shorter one is merged with its predecessor.
const BLOCK_BYTES: RangeInclusive<usize> = 48..=192;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct MomentCount {
    pub(super) at: u64,
    pub(super) count: i64,
}

/// A map from times in milliseconds (*moments*) to counts. It consists of blocks, keyed by their start times. A block has the moments
/// from its start up to the start of the next block.
#[derive(Default)]
pub(super) struct MomentCounts(BTreeMap<u64, Vec<u8>>);

/// Reads the times and counts of a block.
struct BlockReader<'a> {
    previous: u64,
    rest: &'a [u8],
}

impl BlockReader<'_> {
    fn integer(&mut self) -> Option<u64> {
        let mut integer = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.rest.split_off_first()?;
            integer |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                break;
            }
        }
        Some(integer)
    }
}

impl Iterator for BlockReader<'_> {
    type Item = MomentCount;

    fn next(&mut self) -> Option<MomentCount> {
        self.previous += self.integer()?;
        let zigzag = self.integer()?;
        Some(MomentCount { at: self.previous, count: (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed() })
    }
}

/// Encodes counts with their times, which must follow the time `previous`. Leaves out the counts that are 0.
fn encode(mut previous: u64, moments: impl IntoIterator<Item = MomentCount>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for MomentCount { at, count } in moments.into_iter().filter(|moment| moment.count != 0) {
        let zigzag = ((count << 1) ^ (count >> 63)).cast_unsigned();
        for mut integer in [at - previous, zigzag] {
            while integer >= 0x80 {
                bytes.push(integer as u8 | 0x80);
                integer >>= 7;
            }
            bytes.push(integer as u8);
        }
        previous = at;
    }
    bytes
}

/// Adds `added` to a block, which has one entry with a count for each point in time. Rewrites only the entry for that time and the
/// next one, which stores its time as a distance from the entry before it.
fn add_in_block(start: u64, block: &mut Vec<u8>, mut added: MomentCount) {
    let mut reader = BlockReader { previous: start, rest: block };
    let mut previous = start;
    let mut bytes_left = block.len();
    let mut next = reader.next();
    while let Some(earlier) = next.filter(|next| next.at < added.at) {
        previous = earlier.at;
        bytes_left = reader.rest.len();
        next = reader.next();
    }
    if let Some(same) = next.filter(|next| next.at == added.at) {
        added.count += same.count;
        next = reader.next();
    }
    let replaced = block.len() - bytes_left..block.len() - reader.rest.len();
    *block =
        [&block[..replaced.start], &encode(previous, [added].into_iter().chain(next)), &block[replaced.end..]].concat();
}

impl MomentCounts {
    pub(super) fn add(&mut self, added: MomentCount) {
        let Some((&start, block)) = self.0.range_mut(..=added.at).next_back() else {
            self.0.insert(0, encode(0, [added]));
            return;
        };
        add_in_block(start, block, added);
        if block.len() > *BLOCK_BYTES.end() {
            self.rewrite(start..=start);
        } else if block.len() < *BLOCK_BYTES.start()
            && let Some((&predecessor, _)) = self.0.range(..start).next_back()
        {
            self.rewrite(predecessor..=start);
        }
    }

    /// Replaces some blocks by one, or by two if that one would be too long.
    fn rewrite(&mut self, starts: RangeInclusive<u64>) {
        let start = *starts.start();
        let mut moments = Vec::new();
        for (previous, block) in self.0.extract_if(starts, |_, _| true) {
            moments.extend(BlockReader { previous, rest: &block });
        }
        if encode(start, moments.iter().copied()).len() > *BLOCK_BYTES.end() {
            let later = moments.split_off(moments.len() / 2);
            self.insert(later[0].at, later);
        }
        self.insert(start, moments);
    }

    fn insert(&mut self, start: u64, moments: Vec<MomentCount>) {
        let mut block = encode(start, moments);
        block.shrink_to_fit();
        self.0.insert(start, block);
    }

    fn start_of_block_with(&self, at: u64) -> u64 {
        self.0.range(..=at).next_back().map_or(0, |(start, _)| *start)
    }

    /// Iterates over the counts whose times are later than `after`, up to and including `through`.
    pub(super) fn between(&self, after: u64, through: u64) -> impl Iterator<Item = MomentCount> {
        let blocks = self.0.range(self.start_of_block_with(after)..=through);
        let moments = blocks.flat_map(|(start, block)| BlockReader { previous: *start, rest: block });
        moments.filter(move |moment| after < moment.at && moment.at <= through)
    }

    /// Drops the blocks whose times are all before `at`.
    pub(super) fn forget_before(&mut self, at: u64) {
        let kept = self.start_of_block_with(at);
        self.0.extract_if(..kept, |_, _| true).for_each(drop);
    }

    #[cfg(test)]
    pub(super) fn memory_bytes(&self) -> usize {
        // Counts each entry of the map twice, because a node of a B-tree may be half empty.
        self.0.values().map(|block| block.capacity() + 2 * size_of::<(u64, Vec<u8>)>()).sum()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn counts_equal_those_of_a_map(
            added in prop::collection::vec((prop_oneof![9 => 1..400_u64, 1 => 1..u64::MAX], prop_oneof![9 => -1..2_i64, 1 => -(1_i64 << 40)..1 << 40]), 0..1_500),
            after in 0..400_u64,
            through in 400..u64::MAX,
        ) {
            let mut counts = MomentCounts::default();
            let mut expected = BTreeMap::<u64, i64>::new();
            for (at, count) in added {
                counts.add(MomentCount { at, count });
                *expected.entry(at).or_default() += count;
            }
            counts.forget_before(after);
            let expected = expected.range(after + 1..=through).map(|(&at, &count)| MomentCount { at, count });
            let expected: Vec<_> = expected.filter(|moment| moment.count != 0).collect();
            prop_assert_eq!(counts.between(after, through).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn memory_follows_the_moments_that_are_left() {
        let mut counts = MomentCounts::default();
        (0..100_000).for_each(|at| counts.add(MomentCount { at, count: 1 }));
        assert!(counts.memory_bytes() < 4 * 100_000, "{}", counts.memory_bytes());
        (0..100_000).filter(|at| at % 100 != 0).for_each(|at| counts.add(MomentCount { at, count: -1 }));
        assert!(counts.memory_bytes() < 5 * 1_000, "{}", counts.memory_bytes());
    }
}
