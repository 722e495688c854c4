//! The groups of keys that a write buffer sorts separately, so that a range scan does not pay for sorting the keys of another group.
//! For example, the node scans the index of expiring keys (the reap index) every second, and that must not sort the clients' keys. A
//! commit scans a score index to update its block counts, and that must not sort the set's members by name.

use std::hash::BuildHasher;

use lsm_tree::UserKey;

use crate::disk::record::{REAP_TAG, Section, element_prefix};

/// The bounds of a score index within its collection: after the collection's prefix, all its engine keys begin with `SCORES_START`,
/// and sort before `SCORES_END`.
const SCORES_START: &[u8] = &[0x80];
const SCORES_END: &[u8] = &[0x81];

#[derive(Clone, Copy)]
pub(super) enum KeyGroup {
    Section(Section),
    /// The records of all score indexes. They are in order within each collection, but the collections are ordered by a hash.
    Scores,
    /// All records of elements outside of score indexes. They, too, are in order within each collection, and the collections are
    /// ordered by a hash.
    Names,
    /// The [reap index](crate::disk::indexes), without the entries for collections and sessions.
    ReapIndex,
}

/// A key with a fixed-size sort prefix of two numbers, which are derived from the key. The numbers decide most comparisons, so these
/// need not follow the pointer to the key's bytes, which would miss the processor's cache.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupedKey {
    /// For an element, the hash of its collection's prefix. For any other key, its first eight bytes; in the reap index, the first
    /// eight after the tag that all its keys share.
    first: u64,
    /// For an element, the first eight bytes of its encoded name. For any other key, the eight bytes after those in `first`.
    second: u64,
    pub(super) key: UserKey,
}

/// Splits the engine key of an element into its collection's prefix and the element's encoded name (its address). Returns `None` for
/// any other key.
fn split(key: &[u8]) -> Option<(&[u8], &[u8])> {
    if Section::of(key) != Section::Elements {
        return None;
    }
    Some(key.split_at(element_prefix(key)?.len()))
}

impl KeyGroup {
    pub(super) const COUNT: usize = Section::ALL.len() + 3;

    /// Returns the smallest group that has all keys of a range.
    pub(super) fn of_range(start: &[u8], end: &[u8]) -> Self {
        let addresses = split(start).and_then(|(prefix, start)| Some((start, end.strip_prefix(prefix)?)));
        match addresses {
            Some((start, end)) if start >= SCORES_START && end <= SCORES_END => Self::Scores,
            Some((start, end)) if end <= SCORES_START || start >= SCORES_END => Self::Names,
            _ if start.starts_with(REAP_TAG) && end.starts_with(REAP_TAG) => Self::ReapIndex,
            _ => Self::Section(Section::of(start)),
        }
    }

    pub(super) fn index(self) -> usize {
        match self {
            Self::Scores => 0,
            Self::Names => 1,
            Self::ReapIndex => 2,
            Self::Section(section) => 3 + section as usize,
        }
    }

    pub(super) fn has(self, key: &[u8]) -> bool {
        match self {
            Self::Section(section) => Section::of(key) == section,
            Self::Scores => split(key).is_some_and(|(_, address)| address.starts_with(SCORES_START)),
            Self::Names => split(key).is_some_and(|(_, address)| !address.starts_with(SCORES_START)),
            Self::ReapIndex => key.starts_with(REAP_TAG),
        }
    }

    /// Returns the sort key of a key, or of a range bound, within this group.
    pub(super) fn place(self, key: UserKey, hasher: &impl BuildHasher) -> GroupedKey {
        let (first, rest) = match (self, split(&key)) {
            (Self::Scores | Self::Names, Some((prefix, address))) => (hasher.hash_one(prefix), address),
            (Self::ReapIndex, _) => split_number(&key[REAP_TAG.len()..]),
            _ => split_number(&key),
        };
        GroupedKey { first, second: split_number(rest).0, key }
    }
}

/// Splits off the first eight bytes, as a number that sorts in the same order as they do. Pads shorter input with zeros.
fn split_number(bytes: &[u8]) -> (u64, &[u8]) {
    let mut number = [0; 8];
    let (start, rest) = bytes.split_at(bytes.len().min(number.len()));
    number[..start.len()].copy_from_slice(start);
    (u64::from_be_bytes(number), rest)
}
