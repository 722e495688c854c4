//! The keys of the engine's records, and ranges of them.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

use causeway_protocol::causality::{Dot, Incarnation, NodeId, Origin, WallMs};
use causeway_protocol::format;
use causeway_protocol::format::op::MAX_KEY_BYTES;
use causeway_protocol::types::{CollectionType, ReapKind, ReapTime};
use xxhash_rust::xxh3::xxh3_128;

use crate::StorageError;

/// Every kind of record, in the order of their keys. A key is a [tag](Self::tag), then the fields; numbers are big endian.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RecordKey<'a> {
    /// Holds the siblings of a client's key.
    Siblings(&'a str),
    /// A record for an [element](super::elements::layout) of a client's key. A long client's key is encoded as its hash.
    Element(&'a str, &'a [u8]),
    /// Marks a client's key that has more than one value. The record's value is empty.
    Conflict(&'a str),
    /// Holds the *parents* of an incarnation. These are the last ops of the same node's earlier incarnations that the node had when
    /// this incarnation wrote its first op.
    Ancestry(Origin),
    /// Names the commit whose state the tables hold.
    Checkpoint,
    /// Holds, for each [value file](super::values::value_files) (a log segment with large values), how many of its bytes records
    /// still point to.
    FileUsage,
    /// Marks that the [migration](super::migration::elements) of the element records from format 8 to the current layout has begun.
    /// The record's value is empty.
    Layout,
    /// Holds the log position at which the block counts were saved. If it differs from the checkpoint's position, the counts are out
    /// of date.
    CountsPosition,
    /// Holds the [block counts](super::elements::counts) of a collection. The bytes are the prefix that the engine keys of its
    /// elements share.
    Counts(CollectionType, &'a [u8]),
    /// A record of the [reap index](super::indexes), which orders keys by the time at which they may be reaped. The engine key has
    /// only a hash of the client's key, which may be too long for it. The record's value is the client's key.
    ReapTime(ReapTime, &'a str),
    /// Holds an unfinished [GC pass](super::elements::gc), by its id.
    GcPass(u64),
    /// A dummy record that sorts directly before the [`Value`](Self::Value) records, and is large enough to end a block of a table.
    /// Without it, the small records before it could share a block with a large value, and reading one of them would load that value,
    /// too.
    Padding,
    /// Holds the out-of-line value that an op wrote to a client's key.
    Value(Dot, &'a str),
}

/// An engine key that sorts after all clients' keys. Those are UTF-8, which never has the byte 0xfd or a higher one.
const AFTER_CLIENTS: &[u8] = &[0xfd];
/// Terminates the client's key within the engine key of an element. UTF-8 never has this byte.
const END_OF_KEY: u8 = 0xff;
const MAX_KEY_BYTES_OF_ELEMENTS: usize = 256;
const ANCESTRY_TAG: &[u8] = b"\xffancestry/";
const COUNTS_TAG: &[u8] = b"\xffranks/";
pub(super) const REAP_TAG: &[u8] = b"\xffremoval/";
const GC_PASS_TAG: &[u8] = b"\xffsweep/";
const VALUE_TAG: &[u8] = b"\xffvalue/";

impl<'a> RecordKey<'a> {
    /// The length of a [`Value`](Self::Value) key without the client's key.
    pub(super) const VALUE_BYTES: usize = VALUE_TAG.len() + 4 + 8 + 8;

    pub(super) fn tag(self) -> &'static [u8] {
        match self {
            Self::Siblings(_) => b"",
            Self::Element(..) => AFTER_CLIENTS,
            Self::Conflict(_) => b"\xfe",
            Self::Ancestry(_) => ANCESTRY_TAG,
            Self::Checkpoint => b"\xffcheckpoint",
            Self::FileUsage => b"\xfffiles",
            Self::ReapTime(ReapTime { kind: ReapKind::Values, .. }, _) => REAP_TAG,
            Self::ReapTime(ReapTime { kind: ReapKind::Collections, .. }, _) => b"\xffremoval-all/",
            Self::ReapTime(ReapTime { kind: ReapKind::Sessions, .. }, _) => b"\xffremoval-session/",
            Self::Layout => b"\xfflayout",
            Self::CountsPosition => b"\xffranks",
            Self::Counts(..) => COUNTS_TAG,
            Self::GcPass(_) => GC_PASS_TAG,
            Self::Padding => b"\xffvalue",
            Self::Value(..) => VALUE_TAG,
        }
    }

    /// Returns the engine key. Always inlined, so that a read or write of siblings uses the client's key directly, at no cost.
    #[inline(always)]
    pub(super) fn encode(self) -> Cow<'a, [u8]> {
        let tag = self.tag();
        match self {
            Self::Siblings(key) => key.as_bytes().into(),
            // Clients choose the keys, so the hash must be one for which they can't find collisions.
            Self::Element(key, name) if key.len() > MAX_KEY_BYTES_OF_ELEMENTS => {
                [tag, &[END_OF_KEY], blake3::hash(key.as_bytes()).as_bytes(), name].concat().into()
            }
            Self::Element(key, name) => [tag, key.as_bytes(), &[END_OF_KEY], name].concat().into(),
            Self::Conflict(key) => [tag, key.as_bytes()].concat().into(),
            Self::Ancestry(origin) => [tag, &pair(origin.node, origin.incarnation.0)].concat().into(),
            Self::Checkpoint | Self::FileUsage | Self::Layout | Self::CountsPosition | Self::Padding => tag.into(),
            Self::Counts(kind, prefix) => [tag, &[kind as u8], prefix].concat().into(),
            Self::GcPass(id) => [tag, &id.to_be_bytes()].concat().into(),
            Self::ReapTime(ReapTime { writer, at, .. }, key) => {
                [tag, &pair(writer, at.0), &xxh3_128(key.as_bytes()).to_be_bytes()].concat().into()
            }
            Self::Value(Dot { origin, counter }, key) => {
                [tag, &pair(origin.node, origin.incarnation.0), &counter.to_be_bytes(), key.as_bytes()].concat().into()
            }
        }
    }
}

pub(super) const PAIR_BYTES: usize = 12;

pub(super) fn pair(node: NodeId, number: u64) -> [u8; PAIR_BYTES] {
    let mut bytes = [0; PAIR_BYTES];
    bytes[..4].copy_from_slice(&node.0.to_be_bytes());
    bytes[4..].copy_from_slice(&number.to_be_bytes());
    bytes
}

/// One of three ranges of engine keys: clients' keys, elements, and all other records. No range scan crosses from one section into
/// another, and each section is sorted and flushed separately.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Section {
    Keys,
    Elements,
    Others,
}

impl Section {
    pub(super) const ALL: [Self; 3] = [Self::Keys, Self::Elements, Self::Others];

    pub(super) fn of(key: &[u8]) -> Self {
        match key.first().cmp(&AFTER_CLIENTS.first()) {
            Ordering::Less => Self::Keys,
            Ordering::Equal => Self::Elements,
            Ordering::Greater => Self::Others,
        }
    }
}

/// Returns the engine key and the value of the [`Ancestry`](RecordKey::Ancestry) record for an incarnation.
pub(super) fn ancestry(origin: Origin, parents: &[Dot]) -> (Vec<u8>, Option<Vec<u8>>) {
    (RecordKey::Ancestry(origin).encode().into(), Some(format::ancestry::encode(parents)))
}

/// Decodes a key of [`ancestry_range`].
pub(super) fn read_ancestry_key(key: &[u8]) -> Result<Origin, StorageError> {
    let origin = || {
        let (node, incarnation) = key.strip_prefix(ANCESTRY_TAG)?.split_first_chunk()?;
        let incarnation = Incarnation(u64::from_be_bytes(incarnation.try_into().ok()?));
        Some(Origin::new(NodeId(u32::from_be_bytes(*node)), incarnation))
    };
    origin().ok_or_else(|| StorageError::damaged("the ancestry", "a key in it is not an origin"))
}

/// Decodes a key of [`gc_passes_range`].
pub(super) fn read_gc_pass_key(key: &[u8]) -> Result<u64, StorageError> {
    let id = key.strip_prefix(GC_PASS_TAG).and_then(|id| id.try_into().ok());
    id.map(u64::from_be_bytes).ok_or_else(|| StorageError::damaged("a sweep", "its key is not a number"))
}

/// Returns the leading bytes of an [`Element`](RecordKey::Element) key that encode the client's key. All elements of that key share
/// them.
pub(super) fn element_prefix(key: &[u8]) -> Option<&[u8]> {
    let end = memchr::memchr(END_OF_KEY, key)?;
    let hash_bytes = if end == AFTER_CLIENTS.len() { blake3::OUT_LEN } else { 0 };
    key.get(..=end + hash_bytes)
}

pub(super) type RecordRange = Range<Vec<u8>>;

pub(super) fn ancestry_range() -> RecordRange {
    ANCESTRY_TAG.into()..RecordKey::Checkpoint.tag().into()
}

/// The records of all keys' elements.
pub(super) fn elements_range() -> RecordRange {
    AFTER_CLIENTS.into()..RecordKey::Conflict("").tag().into()
}

pub(super) fn counts_range() -> RecordRange {
    COUNTS_TAG.into()..[COUNTS_TAG, &[u8::MAX]].concat()
}

pub(super) fn gc_passes_range() -> RecordRange {
    GC_PASS_TAG.into()..RecordKey::GcPass(u64::MAX).encode().into()
}

/// Returns the range of the [reap index](super::indexes) with the keys that are due by the time `through.at`. It covers only one kind
/// of data (`through.kind`), written by one node (`through.writer`).
pub(super) fn reap_range(through: ReapTime) -> RecordRange {
    let bound = |at: WallMs| [RecordKey::ReapTime(through, "").tag(), &pair(through.writer, at.0)].concat();
    bound(WallMs(0))..bound(WallMs(through.at.0.saturating_add(1)))
}

/// Returns the range of the records of one `kind` for the clients' keys that begin with `prefix` and come after `after`. Returns
/// `None` if no key can match.
pub(super) fn prefix_range<'a>(
    kind: fn(&'a str) -> RecordKey<'a>,
    prefix: &str,
    after: Option<&str>,
) -> Option<RecordRange> {
    // Truncates long bounds, because the engine panics if a key is too long. No stored key is longer than the truncated bound, so
    // truncation does not change which stored keys come after the bound.
    let cut = |key: &str| [kind("").tag(), &key.as_bytes()[..key.len().min(MAX_KEY_BYTES)]].concat();
    let first = match after {
        Some(after) if after >= prefix => [cut(after), vec![0]].concat(),
        _ => cut(prefix),
    };
    // The range ends at the prefix with its last byte incremented. That can't overflow, because UTF-8 never has the byte 0xff.
    let mut end = cut(prefix);
    match end.last_mut() {
        Some(last) => *last += 1,
        None => end.extend(AFTER_CLIENTS),
    }
    (prefix.len() <= MAX_KEY_BYTES && first < end).then_some(first..end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_keys_have_their_released_bytes() {
        let origin = Origin::new(NodeId(1), Incarnation(2));
        let reap_key = [&b"\xffremoval/\0\0\0\x01\0\0\0\0\0\0\0\x02"[..], &xxh3_128(b"k").to_be_bytes()].concat();
        let due = |kind| ReapTime { kind, writer: NodeId(1), at: WallMs(2) };
        let for_all = [b"\xffremoval-all", &reap_key[b"\xffremoval".len()..]].concat();
        let of_session = [b"\xffremoval-session", &reap_key[b"\xffremoval".len()..]].concat();
        let long = "k".repeat(257);
        let hashed = [b"\xfd\xff", &blake3::hash(long.as_bytes()).as_bytes()[..], b"\x02f"].concat();
        let golden: [(RecordKey, &[u8]); 15] = [
            (RecordKey::Siblings("k"), b"k"),
            (RecordKey::Conflict("k"), b"\xfek"),
            (RecordKey::Ancestry(origin), b"\xffancestry/\0\0\0\x01\0\0\0\0\0\0\0\x02"),
            (RecordKey::Checkpoint, b"\xffcheckpoint"),
            (RecordKey::FileUsage, b"\xfffiles"),
            (RecordKey::ReapTime(due(ReapKind::Values), "k"), &reap_key),
            (RecordKey::Value(origin.dot(3), "k"), b"\xffvalue/\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03k"),
            (RecordKey::ReapTime(due(ReapKind::Collections), "k"), &for_all),
            (RecordKey::ReapTime(due(ReapKind::Sessions), "k"), &of_session),
            (RecordKey::Element("k", b"\x02f"), b"\xfdk\xff\x02f"),
            (RecordKey::Element(&long, b"\x02f"), &hashed),
            (RecordKey::CountsPosition, b"\xffranks"),
            (RecordKey::Counts(CollectionType::List, b"\xfdk\xff"), b"\xffranks/\x04\xfdk\xff"),
            (RecordKey::Layout, b"\xfflayout"),
            (RecordKey::GcPass(2), b"\xffsweep/\0\0\0\0\0\0\0\x02"),
        ];
        for (key, bytes) in golden {
            assert_eq!(key.encode(), bytes, "{key:?}");
        }
        assert_eq!(golden[6].1.len(), RecordKey::VALUE_BYTES + 1);
    }
}
