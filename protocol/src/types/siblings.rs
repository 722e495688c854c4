//! Siblings: the values of one key whose writes did not know of each other. This is a dotted version vector set, as in
//! Preguiça, Baquero et al., "Dotted Version Vectors", 2010. Because delivery is causal, one version vector for the
//! whole node is enough, instead of one for each key.
//!
//! This file knows dots and expiries, and nothing of what a value means.

use std::slice;
use std::sync::Arc;

use super::entry::Entry;
use super::expiry::Expiry;
use super::meta::Meta;
use super::tally::{RecordClass, Tally};
use super::value::Value;
use crate::causality::{Dot, Hlc};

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
}

impl<V> Sibling<V> {
    /// Returns a sibling of the same op, with another value and expiry.
    pub fn with<W>(&self, value: W, expiry: Expiry) -> Sibling<W> {
        Sibling { dot: self.dot, hlc: self.hlc, arrival: self.arrival, value, expiry, meta: self.meta.clone() }
    }
}

/// All siblings of one record, in order of arrival, the latest last. Empty: the record does not exist. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Siblings<V = Value> {
    all: Option<Arc<[Sibling<V>]>>,
    /// The elements of a key. Like the order of arrival, it is not replicated.
    pub tally: Tally,
}

impl<V> Default for Siblings<V> {
    fn default() -> Self {
        Self { all: None, tally: Tally::default() }
    }
}

impl<V> From<Sibling<V>> for Siblings<V> {
    fn from(only: Sibling<V>) -> Self {
        Self { all: Some(Arc::new([only])), tally: Tally::default() }
    }
}

impl<V> Siblings<V> {
    /// Sorts the siblings by arrival.
    pub fn new(mut siblings: Vec<Sibling<V>>) -> Self {
        siblings.sort_by_key(|sibling| (sibling.arrival, sibling.dot));
        Self { all: (!siblings.is_empty()).then(|| siblings.into()), tally: Tally::default() }
    }

    /// Returns the same record with other forms of its siblings.
    pub fn with(&self, siblings: Vec<Sibling<V>>) -> Self {
        Self { tally: self.tally.clone(), ..Self::new(siblings) }
    }

    pub fn as_slice(&self) -> &[Sibling<V>] {
        self.all.as_deref().unwrap_or_default()
    }

    /// Iterates in order of arrival, the latest last.
    pub fn iter(&self) -> slice::Iter<'_, Sibling<V>> {
        self.as_slice().iter()
    }

    /// Iterates over the names of the ops that wrote the values.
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
        self.iter().max_by_key(|sibling| (sibling.hlc, sibling.dot))
    }
}

impl Siblings {
    /// Moves the sibling that the op `dot` wrote, if it is there, to this position in the order of arrival.
    pub fn arrived(&mut self, dot: Dot, arrival: u64) {
        let mut all = self.as_slice().to_vec();
        all.iter_mut().filter(|sibling| sibling.dot == dot).for_each(|sibling| sibling.arrival = arrival);
        *self = self.with(all);
    }

    /// Applies one entry of the op `dot` to the record of its key, and to those of its elements, which are in its order.
    pub fn apply_entry(&mut self, dot: Dot, hlc: Hlc, arrival: u64, entry: &Entry, elements: &mut [Self]) {
        for (element, record) in entry.elements.iter().zip(elements) {
            let (before, meta) = (RecordClass::of(&element.name, record), element.meta.clone());
            let added = element.value.clone().map(|value| Sibling { meta, ..Sibling::new(dot, hlc, arrival, value) });
            record.replace(&element.replaces, added, |_| {});
            self.tally.change(element.name.kind(), before, RecordClass::of(&element.name, record));
        }
        let (expiry, meta) = (entry.expiry, entry.meta.clone());
        let added = entry.value.clone().map(|value| Sibling { dot, hlc, arrival, value, expiry, meta });
        self.replace(&entry.replaces, added, |sibling| {
            if entry.touches.contains(&sibling.dot) {
                sibling.expiry = sibling.expiry.max(entry.expiry);
            }
        });
        if self.is_empty() {
            self.tally = Tally::default();
        }
    }

    fn replace(&mut self, replaces: &[Dot], added: Option<Sibling>, renew: impl Fn(&mut Sibling)) {
        let mut kept: Vec<_> = self.iter().filter(|sibling| !replaces.contains(&sibling.dot)).cloned().collect();
        kept.iter_mut().for_each(renew);
        self.all = match added {
            Some(added) => Some(kept.into_iter().chain([added]).collect()),
            None => (!kept.is_empty()).then(|| kept.into()),
        };
    }
}
