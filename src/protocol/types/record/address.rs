//! Addresses of records. A key has one record, and one more for each element of a collection.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use super::compact_bytes::CompactBytes;
use super::data_type::CollectionType;
use super::score::Score;
use crate::causality::WallMs;

/// The maximum length of a key; no higher limit can be configured. It is the storage engine's limit, less the byte that
/// other kinds of records put before a key.
pub const MAX_KEY_BYTES: usize = u16::MAX as usize - 1;

/// A key: 1 to [`MAX_KEY_BYTES`] bytes of UTF-8.
pub type Key = Arc<str>;

/// The address of an element within its key: a tag byte for the collection type, then the element's name. Cheap to clone.
///
/// The [legacy records](super::legacy) of a type use that type's tag plus one, so that they sort after its elements. The [score
/// index](crate::types::score_index_changes) sorts last.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(CompactBytes);

fn tag(kind: CollectionType) -> u8 {
    2 * kind as u8
}

/// The first byte of the addresses in the score index. [`NameRange::all`] excludes these addresses.
const BY_SCORE: u8 = 0x80;

impl Name {
    /// A longer name is cut to this length in its address, and followed by its hash.
    pub const SHORT_BYTES: usize = 256;

    pub fn new(kind: CollectionType, name: &[u8]) -> Self {
        if name.len() <= Name::SHORT_BYTES {
            return Self(CompactBytes::concat([&[tag(kind)], name]));
        }
        Self(CompactBytes::concat([&[tag(kind)], &name[..Name::SHORT_BYTES], &xxh3_128(name).to_be_bytes()]))
    }

    pub(super) fn legacy(kind: CollectionType, name: &[u8]) -> Self {
        Self(CompactBytes::concat([&[tag(kind) + 1], name]))
    }

    /// Returns the address that this member of a sorted set has in the score index.
    pub(crate) fn by_score(&self, score: Score) -> Self {
        Self(CompactBytes::concat([&[BY_SCORE], &score.to_bytes(), &self.0[1..]]))
    }

    /// Returns the score and the member of an address in the score index.
    pub(crate) fn score_and_member(&self) -> Option<(Score, Self)> {
        let (score, member) = Self::split(&self.0)?;
        let score = Score::from_bytes(score?)?;
        Some((score, Self(CompactBytes::concat([&[tag(CollectionType::SortedSet)], member]))))
    }

    /// Splits the [bytes](Self::as_bytes) of an address into its score and its name. Only an address in the score index has a score.
    #[inline]
    pub(crate) fn split(address: &[u8]) -> Option<(Option<&[u8]>, &[u8])> {
        match address.split_first()? {
            (&BY_SCORE, rest) => rest.split_at_checked(Score::BYTES).map(|(score, name)| (Some(score), name)),
            (_, name) => Some((None, name)),
        }
    }

    #[inline]
    pub fn is_by_score(&self) -> bool {
        self.0[0] == BY_SCORE
    }

    /// Parses the [bytes of an address](Self::as_bytes). Returns `None` if they are not a valid address.
    #[inline]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (score, name) = Self::split(bytes)?;
        let has_valid_start = match score {
            Some(score) => Score::from_bytes(score).is_some(),
            None => CollectionType::of_number(bytes[0] / 2).is_some(),
        };
        let has_valid_length = name.len() <= Name::SHORT_BYTES || name.len() == Name::SHORT_BYTES + size_of::<u128>();
        (has_valid_start && has_valid_length).then(|| Self(bytes.into()))
    }

    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    #[inline]
    pub fn kind(&self) -> CollectionType {
        let tag = if self.is_by_score() { tag(CollectionType::SortedSet) } else { self.0[0] };
        CollectionType::of_number(tag / 2).expect("a name has a valid type")
    }

    /// Like [`kind`](Self::kind), but `None` for a [legacy record](super::legacy), which is not an element.
    #[inline]
    pub fn element_type(&self) -> Option<CollectionType> {
        self.0[0].is_multiple_of(2).then(|| self.kind())
    }

    /// Whether this is the address of a [note](super::stream), a record with a stream's metadata. Clients don't see a note as an
    /// element.
    pub fn is_note(&self) -> bool {
        self.0[0] == tag(CollectionType::Stream) && self.0.get(1) != Some(&0)
    }

    /// Returns the element's name, unless it is too long for the address.
    #[inline]
    pub fn short(&self) -> Option<&[u8]> {
        Some(&self.0[1..]).filter(|name| name.len() <= Name::SHORT_BYTES)
    }
}

/// An end of a list, or of a sorted set. The first member has the lowest score.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    First,
    Last,
}

/// Consecutive elements of a key, and the direction in which to read them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameRange {
    pub start: Bound<Name>,
    pub end: Bound<Name>,
    /// Whether the read begins at the end.
    pub is_reverse: bool,
    /// Whether the reader needs the records that have only tombstones. If not, a store may skip them.
    pub has_tombstones: bool,
    /// When the key's current *life* began, that is, its first write since it last expired (see `view/life.rs`). Set only if the
    /// key still has elements of earlier lives. A store may then skip the records that the range [hides](Self::hides).
    pub life: Option<WallMs>,
}

impl NameRange {
    pub fn new(start: Bound<Name>, end: Bound<Name>) -> Self {
        Self { start, end, is_reverse: false, has_tombstones: false, life: None }
    }

    pub(crate) fn inclusive(first: Name, last: Name) -> Self {
        Self::new(Bound::Included(first), Bound::Included(last))
    }

    /// All records of a key's elements, of any type.
    pub fn all() -> Self {
        Self { has_tombstones: true, ..Self::new(Bound::Unbounded, Bound::Excluded(Name([BY_SCORE].into()))) }
    }

    /// The elements of a type, by name.
    pub fn of(kind: CollectionType) -> Self {
        Self::of_tag(tag(kind))
    }

    /// The elements of a type in the order that clients see: a sorted set by score, others by name.
    pub fn in_order(kind: CollectionType) -> Self {
        Self::of_tag(if kind == CollectionType::SortedSet { BY_SCORE } else { tag(kind) })
    }

    /// Like [`in_order`](Self::in_order), but without the [notes](Name::is_note) of a stream, the elements that hold its metadata.
    pub fn listed(kind: CollectionType) -> Self {
        if kind == CollectionType::Stream { Self::with_prefix(kind, &[0]) } else { Self::in_order(kind) }
    }

    fn of_tag(tag: u8) -> Self {
        let start = Name([tag].into());
        let end = Name([tag + 1].into());
        Self::new(Bound::Included(start), Bound::Excluded(end))
    }

    fn tag(&self) -> Option<u8> {
        if let Bound::Included(start) | Bound::Excluded(start) = &self.start { Some(start.0[0]) } else { None }
    }

    pub(crate) fn is_by_score(&self) -> bool {
        self.tag() == Some(BY_SCORE)
    }

    /// Whether the range lies within a list, a stream or a score index.
    pub fn is_ranked(&self) -> bool {
        self.is_by_score()
            || CollectionType::ALL.into_iter().any(|kind| kind.has_positions() && self.tag() == Some(tag(kind)))
    }

    /// Whether the range is a whole list, stream or score index, so that a read begins at one of its ends.
    pub(crate) fn is_from_an_end(&self) -> bool {
        let is_tag = |name: &Name| name.0.len() == 1;
        let bounds = (&self.start, &self.end);
        self.is_ranked() && matches!(bounds, (Bound::Included(from), Bound::Excluded(to)) if is_tag(from) && is_tag(to))
    }

    /// Narrows the range of a whole collection or score index to the names from `start` up to, but excluding, `end`. Also returns
    /// whether the new range is exact. It is not if a bound is too long for an address: the range then includes all names that
    /// share the shortened bound as their prefix.
    pub(crate) fn between(self, start: &[u8], end: Option<&[u8]>) -> (Self, bool) {
        let tag = self.tag().unwrap_or(0);
        let short = Name::SHORT_BYTES + usize::from(self.is_by_score()) * Score::BYTES;
        let name =
            |bytes: &[u8], more: &[u8]| Name(CompactBytes::concat([&[tag], &bytes[..bytes.len().min(short)], more]));
        let after_hashes = [u8::MAX; size_of::<u128>() + 1];
        let bound = |end: &[u8]| Bound::Excluded(name(end, if end.len() > short { &after_hashes } else { &[] }));
        let range = Self { start: Bound::Included(name(start, &[])), end: end.map_or(self.end, bound), ..self };
        (range, start.len().max(end.map_or(0, <[u8]>::len)) <= short)
    }

    /// Returns the same range, to be read from `end`: forwards from its first element, or backwards from its last.
    pub fn read_from(self, end: End) -> Self {
        Self { is_reverse: end == End::Last, ..self }
    }

    /// Whether `name` comes before `other` in the direction in which the range is read.
    pub(crate) fn is_before(&self, name: &Name, other: &Name) -> bool {
        if self.is_reverse { name > other } else { name < other }
    }

    /// Returns the elements whose names begin with `prefix`. Only the first [`Name::SHORT_BYTES`] bytes of the prefix count.
    pub fn with_prefix(kind: CollectionType, prefix: &[u8]) -> Self {
        let start = Name::new(kind, &prefix[..prefix.len().min(Name::SHORT_BYTES)]);
        // To get the end, drop the trailing 0xff bytes of the prefix and increment the last byte that is left. Some byte is always
        // left, because the type's tag is below 0xff.
        let last = start.0.iter().rposition(|byte| *byte < u8::MAX).unwrap_or(0);
        let mut end = start.0[..=last].to_vec();
        end[last] += 1;
        Self::new(Bound::Included(start), Bound::Excluded(Name(end.into())))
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

    /// Returns the intersection of the range with these bounds.
    pub(crate) fn clipped(mut self, start: Bound<Name>, end: Bound<Name>) -> Self {
        if let Bound::Included(name) | Bound::Excluded(name) = &start
            && (self.start.as_ref(), Bound::Unbounded).contains(name)
        {
            self.start = start;
        }
        if let Bound::Included(name) | Bound::Excluded(name) = &end
            && (Bound::Unbounded, self.end.as_ref()).contains(name)
        {
            self.end = end;
        }
        self
    }

    /// Returns the subranges below and above `other`. Leaves out a subrange that is empty.
    pub(crate) fn without(self, other: &Self) -> impl Iterator<Item = Self> + use<> {
        let outside = |bound: &Bound<Name>| match bound {
            Bound::Included(name) => Some(Bound::Excluded(name.clone())),
            Bound::Excluded(name) => Some(Bound::Included(name.clone())),
            Bound::Unbounded => None,
        };
        let below = outside(&other.start).map(|end| self.clone().clipped(Bound::Unbounded, end));
        let above = outside(&other.end).map(|start| self.clipped(start, Bound::Unbounded));
        below.into_iter().chain(above).filter(|range| !range.is_empty())
    }

    fn is_empty(&self) -> bool {
        match (&self.start, &self.end) {
            (Bound::Included(start), Bound::Included(end)) => start > end,
            (Bound::Included(start) | Bound::Excluded(start), Bound::Included(end) | Bound::Excluded(end)) => {
                start >= end
            }
            _ => false,
        }
    }

    pub fn contains(&self, name: &Name) -> bool {
        (self.start.as_ref(), self.end.as_ref()).contains(name)
    }

    /// Iterates over the entries of a map that are in the range, in its direction.
    pub fn select<'a, V>(&self, map: &'a BTreeMap<Name, V>) -> impl Iterator<Item = (&'a Name, &'a V)> + use<'a, V> {
        let mut found =
            if self.is_empty() { Default::default() } else { map.range((self.start.as_ref(), self.end.as_ref())) };
        let is_reverse = self.is_reverse;
        std::iter::from_fn(move || if is_reverse { found.next_back() } else { found.next() })
    }
}

/// The address of any record. Addresses sort so that each key is followed by its elements.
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
