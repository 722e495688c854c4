//! Entries: what an op does to one key.

use std::ops::RangeInclusive;
use std::sync::Arc;

use super::address::{Address, End, Key, Name};
use super::creation_dots::CreationDotChange;
use super::data_type::CollectionType;
use super::expiry::Expiry;
use super::meta::Meta;
use super::value::Value;
use crate::causality::{Dot, SeenOps};

/// This constant and the following ones are upper bounds for the encoded size of each part of an op, without that part's content.
const ENTRY_BYTES: usize = 64;
const ELEMENT_BYTES: usize = 16;
const META_BYTES: usize = 40;
const ORDINAL_BYTES: usize = 9;
const RESET_BYTES: usize = 72;
const SHARD_BYTES: usize = 88;
const DOT_BYTES: usize = 24;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub key: Key,
    /// The value of the new sibling, if there is one.
    pub value: Option<Value>,
    /// The siblings that the entry replaces. Their dots are enough: the op depends on all ops that its writer had, so each node has
    /// applied the ops of these siblings before it applies this entry.
    pub replaces: Vec<Dot>,
    /// The expiry of the new value, and of the siblings in `touches`.
    pub expiry: Expiry,
    /// The existing siblings whose expiry becomes `expiry`. A sibling that is gone, or already has a greater [`Expiry`], is not
    /// changed.
    pub touches: Vec<Dot>,
    pub meta: Option<Arc<Meta>>,
    /// The changes of elements. No element appears twice.
    pub elements: Vec<ElementEntry>,
    /// At most one bulk delete for each type of collection.
    pub bulk_deletes: Vec<BulkDelete>,
    pub cause: Option<KeyCause>,
    pub invalidation: Option<Invalidation>,
    pub creation_dots: Option<Box<CreationDotChange>>,
}

/// Marks a client's delete in a cache. The entry is applied like any other. In addition, each node that applies it deletes the
/// values that it holds and that the client's node had not seen. Ops store the discriminants, so they must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Invalidation {
    /// The nodes delete the concurrent values of the entry's key.
    Key = 0,
    /// The nodes delete the concurrent values of all keys in the database of the entry's key.
    Database = 1,
}

impl Invalidation {
    pub(crate) fn of_number(number: u8) -> Option<Self> {
        [Self::Key, Self::Database].into_iter().find(|scope| *scope as u8 == number)
    }
}

/// [Deletes](super::bulk_delete) all element values of one collection type that the writer had seen, without listing them.
/// Tombstones are not affected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BulkDelete {
    pub kind: CollectionType,
    /// The ops that the writer had seen. The op with this delete depends on all of them.
    pub seen: SeenOps,
    /// The range of a list or a stream that the delete keeps, as for `LTRIM` or `XTRIM`.
    pub spared: Option<RangeInclusive<Name>>,
    /// Whether the delete removed the whole collection on the writer's node: no element record of this type was left, except the
    /// tombstones that the entry itself writes. Another node can then skip the search for surviving elements if it has no
    /// concurrent write of the key, that is, if `seen` covers all siblings in its record of the key.
    pub is_total: bool,
}

/// What an op does to the record of one element.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElementEntry {
    pub name: Name,
    pub value: Option<Value>,
    pub replaces: Vec<Dot>,
    pub meta: Option<Arc<Meta>>,
    pub cause: Option<Cause>,
}

/// The kind of command that changed an element, if the change itself does not reveal that. A node uses the cause to name keyspace
/// notifications, and to detect that two consumers got the same element. Applying an entry does not depend on the cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Push(End),
    Pop(End),
    Trim,
}

/// The command that changed a key, if the entry's effect does not reveal that. A node uses the cause to name keyspace
/// notifications, and to detect lost updates. Applying an entry does not depend on the cause. Ops store the discriminants, so they
/// must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyCause {
    /// A `SET` whose entry does not look like one. Either it wrote the bytes that were already stored, so that the entry changes
    /// only the expiry, or it wrote a HyperLogLog. On a delete, this cause means [`Self::TOMBSTONES`].
    Set = 0,
    /// A delete of a collection's last elements, as opposed to a delete of the key itself.
    LastElement = 1,
    Append = 2,
    SetRange = 3,
    IncrByFloat = 4,
    HIncrByFloat = 5,
    SPop = 6,
    SInterStore = 7,
    SUnionStore = 8,
    SDiffStore = 9,
    ZInterStore = 10,
    ZUnionStore = 11,
    ZDiffStore = 12,
    ZRangeStore = 13,
    ZRemRangeByRank = 14,
    ZRemRangeByScore = 15,
    ZRemRangeByLex = 16,
    Rename = 17,
    Move = 18,
    Copy = 19,
    Flush = 20,
    SetBit = 21,
    SortStore = 22,
    /// A `PFMERGE`, or a `PFADD` that has changed its key.
    PfAdd = 23,
    XSetId = 24,
    XGroupSetId = 25,
    /// A node has evicted the key from a full cache.
    Evict = 26,
}

impl KeyCause {
    /// The cause of a delete that removes only tombstones. It reuses the discriminant of `Set`, which is unambiguous because no
    /// other delete has the cause `Set`. Stored ops have this encoding, so it must not change.
    pub(crate) const TOMBSTONES: Self = Self::Set;

    /// The cause of the deletes with which an HTTP request empties a database. Unlike [`Self::Flush`], it leads to the keyspace
    /// events of a plain delete. It reuses the discriminant of `Copy`, which is unambiguous because a copy never deletes. Stored
    /// ops have this encoding, so it must not change.
    pub const DATABASE_DELETE: Self = Self::Copy;

    /// Whether the command gives its target a whole new value.
    pub fn is_replacement(self) -> bool {
        use KeyCause::*;
        let is_store = matches!(
            self,
            SInterStore | SUnionStore | SDiffStore | ZInterStore | ZUnionStore | ZDiffStore | ZRangeStore | SortStore
        );
        is_store || matches!(self, Rename | Move | Copy)
    }

    pub fn of_number(number: u8) -> Option<Self> {
        use KeyCause::*;
        #[rustfmt::skip]
        let all = [
            Set, LastElement, Append, SetRange, IncrByFloat, HIncrByFloat, SPop, SInterStore, SUnionStore, SDiffStore,
            ZInterStore, ZUnionStore, ZDiffStore, ZRangeStore, ZRemRangeByRank, ZRemRangeByScore, ZRemRangeByLex,
            Rename, Move, Copy, Flush, SetBit, SortStore, PfAdd, XSetId, XGroupSetId, Evict,
        ];
        all.into_iter().find(|cause| *cause as u8 == number)
    }
}

impl ElementEntry {
    /// Whether the entry writes no value.
    pub(crate) fn is_delete(&self) -> bool {
        self.name.element_type().is_none() || self.value.as_ref().is_none_or(Value::is_tombstone)
    }

    /// Returns the size in bytes of the element's name and value, plus that of this struct. Memory limits use this size.
    fn size(&self) -> usize {
        let long_name = self.meta.as_ref().and_then(|meta| meta.name.as_deref()).unwrap_or_default();
        size_of_val(self) + self.name.as_bytes().len() + long_name.len() + self.value.as_ref().map_or(0, Value::size)
    }

    /// Returns an upper bound for the length of the entry's encoding.
    pub(crate) fn max_encoded_bytes(&self) -> usize {
        let sibling = sibling_bytes(self.value.as_ref(), self.meta.as_deref());
        ELEMENT_BYTES + self.name.as_bytes().len() + self.replaces.len() * DOT_BYTES + sibling
    }

    pub fn is_pop(&self) -> bool {
        matches!(self.cause, Some(Cause::Pop(_)))
    }
}

impl Entry {
    /// Iterates over the records that the entry names: its key's, and those of its elements.
    pub fn addresses(&self) -> impl Iterator<Item = Address> {
        let names = self.elements.iter().map(|element| Some(element.name.clone()));
        std::iter::once(None).chain(names).map(|element| Address { key: self.key.clone(), element })
    }

    /// Returns a write without an expiry, or a delete.
    pub fn new(key: Key, value: Option<Value>, replaces: Vec<Dot>) -> Self {
        Self {
            key,
            value,
            replaces,
            expiry: Expiry::UNSET,
            touches: Vec::new(),
            meta: None,
            elements: Vec::new(),
            bulk_deletes: Vec::new(),
            cause: None,
            invalidation: None,
            creation_dots: None,
        }
    }

    /// Whether the entry changes only expiries.
    pub fn is_touch(&self) -> bool {
        self.value.as_ref().is_none_or(Value::is_renewal) && self.expiry.is_set()
    }

    pub fn is_add(&self) -> bool {
        self.value.as_ref().is_some_and(Value::is_shard)
    }

    /// Whether the entry's value builds on values that the entry replaces or keeps, as after `APPEND` or `INCR`, but not after `SET`.
    pub(crate) fn continues_value(&self) -> bool {
        use KeyCause::{Append, IncrByFloat, PfAdd, SetBit, SetRange};
        let is_edit = matches!(self.cause, Some(Append | SetRange | SetBit | IncrByFloat | PfAdd));
        self.value.as_ref().is_some_and(|value| !value.is_tombstone() && (is_edit || !value.is_string()))
    }

    /// Whether the entry only deletes: it writes no value other than a tombstone, and sets no expiry.
    pub fn is_delete(&self) -> bool {
        self.value.as_ref().is_none_or(Value::is_tombstone) && !self.expiry.is_set()
    }

    /// Whether the entry is a delete that replaces at least one sibling of the key, and does not just reap tombstones.
    pub fn deletes_key(&self) -> bool {
        self.is_delete() && !self.replaces.is_empty() && !self.removes_only_tombstones()
    }

    /// Whether the entry deletes a session that existed on the writer's node.
    pub fn ends_creation_dots(&self) -> bool {
        self.creation_dots.as_ref().is_some_and(|change| !change.ended.is_empty())
    }

    /// Whether the entry deletes a key because a client empties its database.
    pub fn is_of_flush(&self) -> bool {
        matches!(self.cause, Some(KeyCause::Flush | KeyCause::DATABASE_DELETE)) && self.deletes_key()
    }

    /// Whether the entry removes only tombstones. Clients see no change then, and need no notification.
    pub fn removes_only_tombstones(&self) -> bool {
        self.cause == Some(KeyCause::TOMBSTONES) && self.is_delete()
    }

    /// Returns the type of the collection that the entry writes or renews.
    pub fn collection_type(&self) -> Option<CollectionType> {
        self.value.as_ref()?.collection_type()
    }

    /// Whether the entry writes or deletes elements.
    pub fn changes_elements(&self) -> bool {
        !self.elements.is_empty() || !self.bulk_deletes.is_empty()
    }

    pub fn adds_elements(&self) -> bool {
        !self.elements.iter().all(ElementEntry::is_delete)
    }

    pub fn delete_of(&self, kind: CollectionType) -> Option<&BulkDelete> {
        self.bulk_deletes.iter().find(|delete| delete.kind == kind)
    }

    /// Returns an upper bound for the length of the entry's encoding.
    pub fn max_encoded_bytes(&self) -> usize {
        let mut dots = self.replaces.len() + self.touches.len();
        if let Some(change) = &self.creation_dots {
            dots += 1 + change.ended.as_slice().len() + change.named.as_slice().len();
        }
        let mut bytes = ENTRY_BYTES + self.key.len() + sibling_bytes(self.value.as_ref(), self.meta.as_deref());
        for delete in &self.bulk_deletes {
            dots += delete.seen.vector.len() + delete.seen.dots.len();
            bytes += ENTRY_BYTES + if delete.spared.is_some() { 2 * Name::SHORT_BYTES } else { 0 };
        }
        bytes + dots * DOT_BYTES + self.elements.iter().map(ElementEntry::max_encoded_bytes).sum::<usize>()
    }

    /// Whether the entry may change the sum of a counter.
    pub fn may_change_sum(&self) -> bool {
        self.is_add() || self.is_delete() || (!self.is_touch() && !self.replaces.is_empty())
    }

    /// Estimates the memory that the entry takes. For a short key and value, that is many times its [size](Self::size).
    pub(crate) fn memory_bytes(&self) -> usize {
        let besides =
            |replaces: &[Dot], meta: Option<&Meta>| size_of_val(replaces) + meta.map_or(0, Meta::memory_bytes);
        let of_elements: usize =
            self.elements.iter().map(|element| besides(&element.replaces, element.meta.as_deref())).sum();
        size_of_val(self) + self.size() + besides(&self.replaces, self.meta.as_deref()) + of_elements
    }

    /// Returns the total size in bytes of the entry's key, its value and its element entries. Memory limits use this size.
    pub fn size(&self) -> usize {
        let elements: usize = self.elements.iter().map(ElementEntry::size).sum();
        self.key.len() + self.value.as_ref().map_or(0, Value::size) + elements
    }
}

fn sibling_bytes(value: Option<&Value>, meta: Option<&Meta>) -> usize {
    let of_meta = |meta: &Meta| {
        let ordinal = if meta.ordinal > 0 { ORDINAL_BYTES } else { 0 };
        META_BYTES + ordinal + meta.resets.len() * RESET_BYTES + meta.name.as_deref().unwrap_or_default().len()
    };
    let of_value =
        if let Some(Value::CounterShard(_)) = value { SHARD_BYTES } else { value.map_or(0, Value::stored_bytes) };
    of_value + meta.map_or(0, of_meta)
}
