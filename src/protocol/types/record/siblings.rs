//! Siblings: the values of one key that were written concurrently. This is a dotted version vector set, as in Preguiça, Baquero et
//! al., "Dotted Version Vectors", 2010. Because delivery is causal, one version vector for the whole node is enough, instead of one
//! for each key.
//!
//! This file deals with dots and expiries. It does not interpret values.

use std::slice;
use std::sync::Arc;

use super::address::Name;
use super::counter_shard::Reset;
use super::creation_dots::CreationDots;
use super::data_type::CollectionType;
use super::element_counts::{ElementCounts, RecordClass};
use super::entry::Entry;
use super::expiry::Expiry;
use super::legacy;
use super::meta::{Meta, NO_META};
use super::value::Value;
use crate::causality::{Dot, Hlc, WallMs};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sibling<V = Value> {
    /// The op that wrote the value.
    pub dot: Dot,
    /// When that op was accepted.
    pub hlc: Hlc,
    /// The log position at which the op arrived on this node. It differs from node to node; all other fields are the
    /// same everywhere.
    pub arrival: u64,
    pub value: V,
    pub expiry: Expiry,
    pub meta: Option<Arc<Meta>>,
}

impl Sibling {
    /// Returns a sibling without an expiry.
    pub fn new(dot: Dot, hlc: Hlc, arrival: u64, value: Value) -> Self {
        Self { dot, hlc, arrival, value, expiry: Expiry::UNSET, meta: None }
    }

    /// Returns the size in bytes of the sibling's value and metadata, without the `Sibling` struct itself. Memory limits use this
    /// size.
    pub fn size(&self) -> usize {
        self.value.size() + self.meta.as_ref().map_or(0, |meta| meta.memory_bytes())
    }

    /// Whether the sibling is a string but not a HyperLogLog, so that readers never merge it with concurrent strings.
    pub(crate) fn is_plain_string(&self) -> bool {
        self.value.is_string() && !self.meta().is_hyperloglog
    }

    pub(crate) fn drop_name(&mut self) {
        if self.meta().name.is_some() {
            self.meta = Meta { name: None, ..self.meta().clone() }.shared();
        }
    }
}

impl<V> Sibling<V> {
    /// Returns a sort key that orders siblings from the oldest to the newest, in the same way on every node.
    pub(crate) fn age(&self) -> (Hlc, Dot) {
        (self.hlc, self.dot)
    }

    pub(crate) fn meta(&self) -> &Meta {
        self.meta.as_deref().unwrap_or(&NO_META)
    }

    /// Returns a sibling of the same op, with another value and expiry.
    pub fn with<W>(&self, value: W, expiry: Expiry) -> Sibling<W> {
        Sibling { dot: self.dot, hlc: self.hlc, arrival: self.arrival, value, expiry, meta: self.meta.clone() }
    }
}

/// All siblings of one record, in order of arrival, the latest last. Empty: the record does not exist. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Siblings<V = Value> {
    all: Option<Arc<[Sibling<V>]>>,
    /// The counts of a key's element records. Like the order of arrival, they are not replicated.
    pub element_counts: ElementCounts,
    /// The dots of the writes that began the key's session. Always empty if the record has no siblings.
    pub creation_dots: CreationDots,
}

impl<V> Default for Siblings<V> {
    fn default() -> Self {
        Self { all: None, element_counts: ElementCounts::default(), creation_dots: CreationDots::NONE }
    }
}

impl<V> From<Sibling<V>> for Siblings<V> {
    fn from(only: Sibling<V>) -> Self {
        Self {
            all: Some(Arc::new([only])),
            element_counts: ElementCounts::default(),
            creation_dots: CreationDots::NONE,
        }
    }
}

impl<V> Siblings<V> {
    /// Sorts the siblings by arrival.
    pub fn new(mut siblings: Vec<Sibling<V>>) -> Self {
        siblings.sort_by_key(|sibling| (sibling.arrival, sibling.dot));
        Self {
            all: (!siblings.is_empty()).then(|| siblings.into()),
            element_counts: ElementCounts::default(),
            creation_dots: CreationDots::NONE,
        }
    }

    /// Returns a record with these siblings and with the element counts and the creation dots of `self`.
    pub fn with(&self, siblings: Vec<Sibling<V>>) -> Self {
        Self {
            element_counts: self.element_counts.clone(),
            creation_dots: self.creation_dots.clone(),
            ..Self::new(siblings)
        }
    }

    pub fn as_slice(&self) -> &[Sibling<V>] {
        self.all.as_deref().unwrap_or_default()
    }

    /// Iterates in order of arrival, the latest last.
    pub fn iter(&self) -> slice::Iter<'_, Sibling<V>> {
        self.as_slice().iter()
    }

    /// Iterates over the dots of the siblings.
    pub fn dots(&self) -> impl Iterator<Item = Dot> {
        self.iter().map(|sibling| sibling.dot)
    }

    pub fn get(&self, dot: Dot) -> Option<&Sibling<V>> {
        self.iter().find(|sibling| sibling.dot == dot)
    }

    pub fn len(&self) -> usize {
        self.as_slice().len()
    }

    /// Whether the record does not exist.
    pub fn is_empty(&self) -> bool {
        self.all.is_none()
    }

    /// Returns the sibling that arrived last on this node. A plain read shows it.
    pub fn latest(&self) -> Option<&Sibling<V>> {
        self.as_slice().last()
    }

    /// Returns the sibling with the highest clock reading, then node, incarnation, counter. It is the same on every
    /// node.
    pub fn newest(&self) -> Option<&Sibling<V>> {
        self.iter().max_by_key(|sibling| sibling.age())
    }
}

impl Siblings {
    /// Iterates over the siblings that are not tombstones.
    pub(crate) fn values(&self) -> impl Iterator<Item = &Sibling> + Clone {
        self.iter().filter(|sibling| !sibling.value.is_tombstone())
    }

    /// Iterates over the dots of the values that a delete would remove. Leaves out tombstones, which a delete would only replace by
    /// another tombstone.
    pub fn deletable(&self) -> impl Iterator<Item = Dot> {
        self.values().map(|sibling| sibling.dot)
    }

    pub fn shards(&self) -> impl DoubleEndedIterator<Item = &Sibling> + Clone {
        self.iter().filter(|sibling| sibling.value.is_shard())
    }

    /// Iterates over the *heads* of a type: the siblings in a key's record that represent a collection of this type, or give it a
    /// new expiry.
    pub(crate) fn heads(&self, kind: CollectionType) -> impl Iterator<Item = &Sibling> + Clone {
        self.iter().filter(move |sibling| sibling.value.collection_type() == Some(kind))
    }

    pub(crate) fn resets(&self) -> impl Iterator<Item = &Reset> {
        self.iter().flat_map(|sibling| &sibling.meta().resets)
    }

    pub(crate) fn has_shard_of(&self, reset: &Reset) -> bool {
        self.iter()
            .any(|sibling| matches!(&sibling.value, Value::CounterShard(shard) if reset.concerns(sibling.dot, shard)))
    }

    /// Returns the sibling of a key that holds one string and nothing else, as most keys do.
    #[inline]
    pub(crate) fn only_string(&self) -> Option<&Sibling> {
        self.sole().filter(|only| only.value.is_string() && self.element_counts.is_empty())
    }

    /// Like [`only_string`](Self::only_string), but also for a counter that has a single shard.
    #[inline]
    pub(crate) fn only_value(&self) -> Option<&Sibling> {
        self.sole()
            .filter(|only| (only.value.is_string() || only.value.shard().is_some()) && self.element_counts.is_empty())
    }

    /// Classifies the record of the element `name`, for example as live or as only tombstones. Returns `None` if the record does not
    /// exist.
    pub(crate) fn class(&self, name: &Name) -> Option<RecordClass> {
        let written: WallMs = self.iter().map(|sibling| sibling.meta().written).max()?;
        if let Some(class) = legacy::class(name, written) {
            return Some(class);
        }
        match self.values().map(|sibling| sibling.meta().since).max() {
            Some(since) if name.is_note() => Some(RecordClass::Note(since)),
            Some(since) => Some(RecordClass::Live(since)),
            None => Some(RecordClass::dead(written)),
        }
    }

    /// Returns the expiry of the value that expires last. From that time on, neither HTTP nor the Redis port shows the key.
    pub fn last_expiry(&self) -> Option<Expiry> {
        self.values().map(|sibling| sibling.expiry).reduce(Expiry::last_to_end)
    }

    /// Whether the record has more than tombstones.
    pub fn has_value(&self) -> bool {
        self.values().next().is_some()
    }

    /// Returns the total size in bytes of the siblings' values and metadata. Memory limits use this size.
    pub fn size(&self) -> usize {
        self.iter().map(Sibling::size).sum()
    }

    /// Whether all values [are loaded](Value::NotLoaded).
    pub fn is_loaded(&self) -> bool {
        self.iter().all(|sibling| sibling.value.is_loaded())
    }

    /// Puts empty strings in place of the strings that are not loaded. The key still shows the same types and expiries as with the
    /// real strings. These depend on a string's content only if it is a number, and neither kind of string is one: an unloaded
    /// string is too long, and an empty string has no digits.
    pub fn blanked(self) -> Self {
        if self.is_loaded() {
            return self;
        }
        let mut all = self.as_slice().to_vec();
        for sibling in all.iter_mut().filter(|sibling| !sibling.value.is_loaded()) {
            sibling.value = "".into();
        }
        self.with(all)
    }

    /// Saves memory by dropping the long strings and long element names from the siblings that an op replaces. Nothing needs them, and
    /// they may be far larger than the op's change.
    pub(crate) fn outlined(self, is_replaced: impl Fn(Dot) -> bool) -> Self {
        if self.size() <= Name::SHORT_BYTES {
            return self;
        }
        let needs_names = self.is_packed() || self.has_several_names() || !self.dots().all(&is_replaced);
        let mut all = self.as_slice().to_vec();
        for sibling in all.iter_mut().filter(|sibling| is_replaced(sibling.dot)) {
            if sibling.value.is_string() {
                sibling.value = "".into();
            }
            if !needs_names {
                sibling.drop_name();
            }
        }
        self.with(all)
    }

    /// Returns the element's full name, if that name is too long to fit into the record's address. If nodes have concurrently
    /// written two names with the same hash, the record belongs to the newer name.
    pub(crate) fn long_name(&self) -> Option<&Arc<[u8]>> {
        // Either all values of a record carry a long name or none does. So return early if the first value has none.
        self.values().next()?.meta().name.as_ref()?;
        self.values().max_by_key(|sibling| (sibling.meta().since, sibling.age()))?.meta().name.as_ref()
    }

    fn has_several_names(&self) -> bool {
        self.len() > 1 && self.without_other_names().len() < self.len()
    }

    /// Returns the record without the values of other elements whose [long names](Self::long_name) hash to the same address.
    pub(crate) fn without_other_names(&self) -> Self {
        let name = self.long_name();
        let belongs = |sibling: &&Sibling| sibling.value.is_tombstone() || sibling.meta().name.as_ref() == name;
        Self::new(self.iter().filter(belongs).cloned().collect())
    }

    /// Moves the sibling that the op `dot` wrote, if it is there, to this position in the order of arrival.
    pub(crate) fn arrived(&mut self, dot: Dot, arrival: u64) {
        let mut all = self.as_slice().to_vec();
        for sibling in &mut all {
            if sibling.dot == dot {
                sibling.arrival = arrival;
            }
        }
        *self = self.with(all);
    }

    /// Applies one entry of the op `dot` to the record of its key, and to `elements`: one record for each of `entry.elements`. The
    /// caller has already applied the entry's bulk deletes to these records, and to the key's element counts.
    pub fn apply_entry(&mut self, dot: Dot, hlc: Hlc, arrival: u64, entry: &Entry, elements: &mut [Self]) {
        debug_assert_eq!(entry.elements.len(), elements.len());
        let sibling = |value: &Option<Value>, expiry, meta: &Option<Arc<Meta>>| {
            Some(Sibling { dot, hlc, arrival, value: value.clone()?, expiry, meta: meta.clone() })
        };
        for (element, record) in entry.elements.iter().zip(elements) {
            let before = record.class(&element.name);
            record.unpack_for(element.replaces.iter(), element.meta.as_deref());
            record.set(record.except(&element.replaces), sibling(&element.value, Expiry::UNSET, &element.meta));
            self.element_counts.change(element.name.kind(), before, record.class(&element.name));
        }
        self.unpack_for(entry.replaces.iter().chain(&entry.touches), entry.meta.as_deref());
        let mut kept = self.except(&entry.replaces);
        for sibling in &mut kept {
            if entry.touches.contains(&sibling.dot) {
                sibling.expiry = sibling.expiry.max(entry.expiry);
            }
        }
        if let Some(change) = &entry.creation_dots {
            self.set(kept, sibling(&entry.value, entry.expiry, &change.meta_of_sibling(dot, entry.meta.as_deref())));
            self.change_creation_dots(dot, arrival, change);
        } else {
            self.set(kept, sibling(&entry.value, entry.expiry, &entry.meta));
        }
        if self.is_empty() {
            self.creation_dots = CreationDots::NONE;
            self.element_counts = ElementCounts::default();
        }
    }

    pub(crate) fn except(&self, replaced: &[Dot]) -> Vec<Sibling> {
        self.iter().filter(|sibling| !replaced.contains(&sibling.dot)).cloned().collect()
    }

    fn set(&mut self, kept: Vec<Sibling>, added: Option<Sibling>) {
        self.all = match added {
            Some(added) if kept.is_empty() => Some(Arc::new([added])),
            Some(added) => Some(kept.into_iter().chain([added]).collect()),
            None if kept.is_empty() => None,
            None => Some(kept.into()),
        };
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordChange {
    pub name: Name,
    /// The earlier record, without the long strings and long element names that the op replaces. It may still have values that the
    /// op's bulk deletes of this key remove.
    pub before: Siblings,
    /// Empty: the record is deleted.
    pub after: Siblings,
}

/// Builds the change that creates a record: `before` is empty.
impl From<(Name, Siblings)> for RecordChange {
    fn from((name, after): (Name, Siblings)) -> Self {
        Self { name, before: Siblings::default(), after }
    }
}
