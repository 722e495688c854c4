//! Reading records, wherever they are kept.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use super::address::{Address, Name, NameRange};
use super::block_counts::BlockCounts;
use super::data_type::CollectionType;
use super::siblings::Siblings;
use super::string::StringDigest;
use crate::causality::{Dot, Origin, WallMs};

/// A stored record that could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unreadable(pub String);

/// The records of some elements, in order. A store reads them lazily.
pub type ElementRecords<'a> = Box<dyn Iterator<Item = Result<(Name, Siblings), Unreadable>> + 'a>;

/// What a reader needs of a record that has one sibling: a string, a member or a score. Nearly all elements have such a record.
#[derive(Clone, Copy)]
pub struct PlainRecord<'a> {
    pub since: WallMs,
    pub ordinal: u64,
    pub value: &'a [u8],
}

pub enum ElementRecord<'a> {
    /// A record with one sibling (a [`PlainRecord`]), and the [bytes](Name::as_bytes) of its address within the collection. These
    /// bytes contain the element's name in full, not shortened to a prefix and a hash.
    Plain(&'a [u8], PlainRecord<'a>),
    Whole(Name, Siblings),
}

/// Reads the records of a range in place: a record with one sibling (a [`PlainRecord`]) borrows its bytes from the store.
pub trait RecordCursor {
    fn next(&mut self) -> Result<Option<ElementRecord<'_>>, Unreadable>;

    /// Counts the remaining records, and decodes none.
    fn count(&mut self) -> Result<u64, Unreadable>;
}

/// Why a bulk delete must name an element explicitly in its op, and leave a tombstone with resets in the element's record.
#[derive(Clone, Copy, Debug)]
pub enum ResetNeed {
    /// The record holds a value, and also resets or tombstones from an earlier delete. The new tombstone replaces them, so it must
    /// include those resets.
    Carried,
    /// The record holds a counter shard of an origin other than `own`, the deleting origin. That shard needs a new reset.
    New { own: Option<Origin> },
}

impl ResetNeed {
    pub fn applies_to(self, record: &Siblings) -> bool {
        match self {
            Self::Carried => {
                record.has_value() && (record.resets().next().is_some() || record.values().count() < record.len())
            }
            Self::New { own } => record.is_packed() || record.shards().any(|shard| Some(shard.dot.origin) != own),
        }
    }
}

/// Consecutive bytes of a string.
#[derive(Default)]
pub struct StringChunk {
    pub offset: usize,
    pub bytes: Arc<[u8]>,
}

impl StringChunk {
    /// Reads the whole string of the sibling `dot`.
    pub fn whole(records: &(impl KeyStates + ?Sized), key: &str, dot: Dot) -> Result<Self, Unreadable> {
        let string = records.siblings(key)?.get(dot).and_then(|sibling| sibling.value.string().cloned());
        let string = string.ok_or_else(|| Unreadable(format!("key '{key}' lacks the string of {dot}")))?;
        Ok(Self { offset: 0, bytes: string.into_bytes() })
    }
}

/// Reads stored records. A missing record is returned as one without siblings, never as an error.
///
/// Only `preload` has a default implementation, so that no store lacks an optimization by accident. A store without any
/// optimizations implements [`PlainKeyStates`] instead.
pub trait KeyStates {
    /// Returns the siblings of a key. If the caller is the replica, a store may return [`NotLoaded`](super::Value::NotLoaded) in
    /// place of a long string. If the replica writes such a sibling back, the store keeps the stored string.
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable>;

    /// Like [`siblings`](Self::siblings), but may return `NotLoaded` in place of a long string for any caller, not only for the
    /// replica.
    fn siblings_in_line(&self, key: &str) -> Result<Siblings, Unreadable>;

    /// Returns the length and the checksum of a string that the store has not loaded, if the store has them.
    fn digest(&self, key: &str, dot: Dot) -> Result<Option<StringDigest>, Unreadable>;

    /// Reads a range of bytes from a string for which [`digest`](Self::digest) returns a checksum. The result may cover more than
    /// `range`, if the store had to read more.
    fn string_chunk(&self, key: &str, dot: Dot, range: Range<usize>) -> Result<StringChunk, Unreadable>;

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable>;

    /// Like [`element`](Self::element), but the store may return an empty record in place of one that holds only tombstones.
    fn element_with_value(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable>;

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_>;

    /// Returns a cursor over the records of [`elements`](Self::elements), if the store has one for this range. A cursor is faster,
    /// because it does not copy the records that have one sibling ([`PlainRecord`]).
    fn cursor(&self, key: &str, range: &NameRange) -> Option<Box<dyn RecordCursor + '_>>;

    /// Lets a store cache the first records of a range, because later commands are likely to need them.
    fn read_ahead(&self, key: &str, range: &NameRange, records: usize);

    /// Tells the store that these records will be read soon. A store whose reads are slow can then load several at once into its
    /// cache. It may load only the first few.
    fn preload(&self, _records: &mut dyn Iterator<Item = Address>) {}

    /// Returns the number of a key's delete masks: the bulk deletes that the store still has to apply to each record that it reads.
    fn mask_count(&self, key: &str) -> usize;

    /// Returns the block counts of a collection, if the store has them. Without them, a read by rank walks from an end.
    fn block_counts(&self, key: &str, kind: CollectionType) -> Result<Option<Arc<BlockCounts>>, Unreadable>;

    /// Iterates over the element records in which a bulk delete must leave resets for the reason `need`, in any order. It may also
    /// return other records, and may return a record more than once. A store with an index returns few other records.
    fn elements_with(&self, need: ResetNeed, key: &str, kind: CollectionType) -> ElementRecords<'_>;
}

/// A store without optimizations: it has no checksums of strings, cursors, caches, counts or indexes. Its methods are those of
/// [`KeyStates`].
pub trait PlainKeyStates {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable>;

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable>;

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_>;
}

impl<T: PlainKeyStates> KeyStates for T {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        PlainKeyStates::siblings(self, key)
    }

    fn siblings_in_line(&self, key: &str) -> Result<Siblings, Unreadable> {
        PlainKeyStates::siblings(self, key)
    }

    fn digest(&self, _: &str, _: Dot) -> Result<Option<StringDigest>, Unreadable> {
        Ok(None)
    }

    fn string_chunk(&self, key: &str, dot: Dot, _: Range<usize>) -> Result<StringChunk, Unreadable> {
        StringChunk::whole(self, key, dot)
    }

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        PlainKeyStates::element(self, key, name)
    }

    fn element_with_value(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        PlainKeyStates::element(self, key, name)
    }

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_> {
        PlainKeyStates::elements(self, key, range)
    }

    fn cursor(&self, _: &str, _: &NameRange) -> Option<Box<dyn RecordCursor + '_>> {
        None
    }

    fn read_ahead(&self, _: &str, _: &NameRange, _: usize) {}

    fn mask_count(&self, _: &str) -> usize {
        0
    }

    fn block_counts(&self, _: &str, _: CollectionType) -> Result<Option<Arc<BlockCounts>>, Unreadable> {
        Ok(None)
    }

    fn elements_with(&self, _: ResetNeed, key: &str, kind: CollectionType) -> ElementRecords<'_> {
        PlainKeyStates::elements(self, key, &NameRange::of(kind))
    }
}

/// An address, and the item that each of the two joined iterators has for that address.
pub(crate) type Joined<K, A, B> = (K, Option<A>, Option<B>);

/// A full outer merge join of two iterators that are sorted by address, in descending order if `is_reverse`.
pub(crate) fn join<K: Ord, A, B, E>(
    stored: impl Iterator<Item = Result<(K, A), E>>,
    others: impl Iterator<Item = (K, B)>,
    is_reverse: bool,
) -> impl Iterator<Item = Result<Joined<K, A, B>, E>> {
    let mut stored = stored.peekable();
    let mut others = others.peekable();
    std::iter::from_fn(move || {
        let order = match (stored.peek(), others.peek()) {
            (Some(Ok((one, _))), Some((other, _))) if is_reverse => other.cmp(one),
            (Some(Ok((one, _))), Some((other, _))) => one.cmp(other),
            (Some(_), _) => Ordering::Less,
            (None, _) => return others.next().map(|(name, other)| Ok((name, None, Some(other)))),
        };
        let other = if order.is_ge() { others.next() } else { None };
        if order.is_gt() {
            return other.map(|(name, other)| Ok((name, None, Some(other))));
        }
        Some(stored.next()?.map(|(name, one)| (name, Some(one), other.map(|(_, other)| other))))
    })
}
