//! The block counts of one list or sorted set, as a store saves them.

use minicbor::bytes::ByteVec;

use super::value::collection_type;
use super::{FormatError, dto};
use crate::causality::WallMs;
use crate::types::{BlockCounts, BlockCut, MixedMembers, Name};

const WHAT: &str = "block counts";
const VERSION: u8 = 1;

/// The type of the collection, the element names that separate its blocks (*fences*), the count of each block, and the fields of
/// [`MixedMembers`].
type BlockCountsDto = (u8, Vec<ByteVec>, Vec<Option<u32>>, Option<(u64, u64)>);

pub fn encode(counts: &BlockCounts) -> Vec<u8> {
    let fences = counts.blocks().filter_map(|block| counts.fence_after(block));
    let dto: BlockCountsDto = (
        counts.kind() as u8,
        fences.map(|fence| fence.as_bytes().to_vec().into()).collect(),
        counts.blocks().map(|block| counts.count(block)?.try_into().ok()).collect(),
        counts.mixed.map(|mixed| (mixed.count, mixed.since.0)),
    );
    dto::seal(VERSION, &dto)
}

pub fn decode(bytes: &[u8], min_capacity: u64) -> Result<BlockCounts, FormatError> {
    let (kind, fences, numbers, mixed): BlockCountsDto = dto::open(WHAT, VERSION, bytes)?;
    let invalid = || FormatError::malformed(WHAT, "its type, fences and counts do not match");
    let kind = collection_type(kind).ok().filter(|kind| kind.is_ranked()).ok_or_else(invalid)?;
    if !fences.is_sorted() || numbers.len() != fences.len() + 1 {
        return Err(invalid());
    }
    let mut cuts = Vec::new();
    for fence in fences {
        let fence = Name::from_bytes(&fence).filter(|fence| BlockCounts::kind_of(fence) == Some(kind));
        cuts.push(BlockCut { before: 0, fence: fence.ok_or_else(invalid)? });
    }
    let mut counts = BlockCounts::new(kind, min_capacity);
    counts.split(0, &cuts);
    for (block, count) in numbers.into_iter().enumerate() {
        counts.set(block, count.map(u64::from));
    }
    counts.mixed = mixed.map(|(count, since)| MixedMembers { count, since: WallMs(since) });
    Ok(counts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::frame;
    use crate::types::CollectionType::List;

    #[test]
    fn block_counts_have_their_golden_bytes() {
        let mut counts = BlockCounts::new(List, 4);
        counts.split(0, &[BlockCut { before: 3, fence: Name::new(List, b"f") }]);
        counts.mixed = Some(MixedMembers { count: 1, since: WallMs(2) });
        let framed = |payload: &[u8]| frame::seal(1, |bytes| bytes.extend(payload));
        let golden = framed(b"\x84\x04\x81\x42\x08f\x82\x03\xf6\x82\x01\x02");
        assert_eq!(encode(&counts), golden);
        assert_eq!(decode(&golden, 4).ok(), Some(counts));
        assert!(decode(&framed(b"\x84\x04\x80\x82\x03\xf6\xf6"), 4).is_err(), "two blocks need a fence");
    }
}
