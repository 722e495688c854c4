//! Addresses of records. A key has one record, and one more for each element of a collection.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use super::entry::Key;
use super::value::CollectionType;
use crate::causality::{Hlc, WallMs};

/// The address of an element within its key: a byte for the type, then the element's name. Cheap to clone.
///
/// The [clearings](super::Value::Clearing) of a type have the next byte, so that a walk meets them after its elements.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Arc<[u8]>);

fn tag(kind: CollectionType) -> u8 {
    2 * kind as u8
}

impl Name {
    /// A longer name is cut to this length in its address, and followed by its hash.
    pub const SHORT_BYTES: usize = 256;

    pub fn new(kind: CollectionType, name: &[u8]) -> Self {
        let (short, rest) = name.split_at(name.len().min(Name::SHORT_BYTES));
        let hash = if rest.is_empty() { &[][..] } else { &xxh3_128(name).to_be_bytes() };
        Self([tag(kind)].into_iter().chain(short.iter().copied()).chain(hash.iter().copied()).collect())
    }

    /// Each clearing has a record of its own, so that the cleanup after one can't end another.
    pub(super) fn of_clearing(kind: CollectionType, through: WallMs, op: Hlc) -> Self {
        Self([&[tag(kind) + 1][..], &through.0.to_be_bytes(), &op.0.to_be_bytes()].concat().into())
    }

    /// Returns `None` unless the bytes are [those of a name](Self::as_bytes).
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (tag, name) = bytes.split_first()?;
        let has_valid_length = name.len() <= Name::SHORT_BYTES || name.len() == Name::SHORT_BYTES + size_of::<u128>();
        CollectionType::of_number(tag / 2).filter(|_| has_valid_length).map(|_| Self(bytes.into()))
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub fn kind(&self) -> CollectionType {
        CollectionType::of_number(self.0[0] / 2).expect("a name has a valid type")
    }

    pub fn is_clearing(&self) -> bool {
        self.0[0] % 2 == 1
    }

    /// Returns the element's name, unless it is too long for the address.
    pub fn short(&self) -> Option<&[u8]> {
        Some(&self.0[1..]).filter(|name| name.len() <= Name::SHORT_BYTES)
    }
}

/// Consecutive elements of a key, and the direction in which to read them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameRange {
    pub start: Bound<Name>,
    pub end: Bound<Name>,
    /// Whether the read begins at the end.
    pub is_reverse: bool,
}

impl NameRange {
    /// All records of a key's elements, of any type.
    pub const ALL: Self = Self { start: Bound::Unbounded, end: Bound::Unbounded, is_reverse: false };

    pub fn of(kind: CollectionType) -> Self {
        Self::with_prefix(kind, b"")
    }

    /// Returns the elements whose names begin with `prefix`. Of a long prefix, only the start counts.
    pub fn with_prefix(kind: CollectionType, prefix: &[u8]) -> Self {
        let start = Name::new(kind, &prefix[..prefix.len().min(Name::SHORT_BYTES)]);
        // The first byte is never the greatest.
        let mut end = start.0[..=start.0.iter().rposition(|byte| *byte < u8::MAX).unwrap_or(0)].to_vec();
        end.last_mut().into_iter().for_each(|last| *last += 1);
        Self { start: Bound::Included(start), end: Bound::Excluded(Name(end.into())), is_reverse: false }
    }

    pub fn reversed(self) -> Self {
        Self { is_reverse: !self.is_reverse, ..self }
    }

    /// Returns the rest of the range for a read that has passed `name`, which must be in the range.
    pub fn after(self, name: Name) -> Self {
        match self.is_reverse {
            false => Self { start: Bound::Excluded(name), ..self },
            true => Self { end: Bound::Excluded(name), ..self },
        }
    }

    pub fn contains(&self, name: &Name) -> bool {
        (self.start.as_ref(), self.end.as_ref()).contains(name)
    }

    /// Iterates over the entries of a map that are in the range, in its direction.
    pub fn select<'a, V>(&self, map: &'a BTreeMap<Name, V>) -> impl Iterator<Item = (&'a Name, &'a V)> + use<'a, V> {
        let is_empty = match (&self.start, &self.end) {
            (Bound::Included(start), Bound::Included(end)) => start > end,
            (Bound::Included(start) | Bound::Excluded(start), Bound::Included(end) | Bound::Excluded(end)) => {
                start >= end
            }
            _ => false,
        };
        let mut found = if is_empty { Default::default() } else { map.range((self.start.as_ref(), self.end.as_ref())) };
        let is_reverse = self.is_reverse;
        std::iter::from_fn(move || if is_reverse { found.next_back() } else { found.next() })
    }
}

/// The address of any record. In their order, each key is followed by its elements.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    pub key: Key,
    /// `None` for the key's own record.
    pub element: Option<Name>,
}

impl From<Key> for Address {
    fn from(key: Key) -> Self {
        Self { key, element: None }
    }
}

impl From<&str> for Address {
    fn from(key: &str) -> Self {
        Key::from(key).into()
    }
}
