//! Entries: what an op does to one key.

use std::sync::Arc;

use super::address::{End, Key, Name};
use super::data_type::{CollectionType, MinProtocol};
use super::expiry::Expiry;
use super::meta::Meta;
use super::value::Value;
use crate::causality::Dot;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub key: Key,
    /// The value of the new sibling, if there is one.
    pub value: Option<Value>,
    /// The siblings that the entry replaces. Their dots are enough: the op depends on everything that its writer held,
    /// so every replaced op was delivered before.
    pub replaces: Vec<Dot>,
    /// The expiry of the new value, and of the siblings in `touches`.
    pub expiry: Expiry,
    /// The siblings that get `expiry`, unless they are gone or have a greater one.
    pub touches: Vec<Dot>,
    pub meta: Option<Arc<Meta>>,
    /// None twice.
    pub elements: Vec<ElementEntry>,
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

/// The kind of command that changed an element, where its effect does not tell. It names keyspace notifications, and lets
/// a node notice double pops. Applying an entry does not depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Push(End),
    Pop(End),
    Trim,
}

impl ElementEntry {
    /// Whether the entry writes no value.
    pub fn is_removal(&self) -> bool {
        self.name.is_legacy() || self.value.as_ref().is_none_or(Value::is_tombstone)
    }

    /// Returns the bytes of the entry's name and value, for limits of memory.
    fn size(&self) -> usize {
        let long_name = self.meta.as_ref().and_then(|meta| meta.name.as_deref()).unwrap_or_default();
        size_of_val(self) + self.name.as_bytes().len() + long_name.len() + self.value.as_ref().map_or(0, Value::size)
    }

    fn min_protocol(&self) -> MinProtocol {
        let of_value = self.value.as_ref().map_or(MinProtocol::V1, Value::min_protocol);
        let of_meta = self.meta.as_deref().map_or(MinProtocol::V1, Meta::min_protocol);
        of_value.max(of_meta).max(MinProtocol::V4)
    }

    pub fn is_pop(&self) -> bool {
        matches!(self.cause, Some(Cause::Pop(_)))
    }
}

impl Entry {
    /// Returns a write without an expiry, or a delete.
    pub fn new(key: Key, value: Option<Value>, replaces: Vec<Dot>) -> Self {
        Self { key, value, replaces, expiry: Expiry::UNSET, touches: Vec::new(), meta: None, elements: Vec::new() }
    }

    /// Whether the entry changes only expiries.
    pub fn is_touch(&self) -> bool {
        self.value.as_ref().is_none_or(Value::is_renewal) && self.expiry.is_set()
    }

    pub fn is_add(&self) -> bool {
        self.value.as_ref().is_some_and(Value::is_part)
    }

    /// Whether the entry only removes.
    pub fn is_delete(&self) -> bool {
        self.value.as_ref().is_none_or(Value::is_tombstone) && !self.expiry.is_set()
    }

    /// Returns the type of the collection that the entry writes or renews.
    pub fn collection_type(&self) -> Option<CollectionType> {
        self.value.as_ref()?.collection_type()
    }

    /// Whether the entry may change the sum of a counter.
    pub(crate) fn may_change_sum(&self) -> bool {
        self.is_add() || self.is_delete() || (!self.is_touch() && !self.replaces.is_empty())
    }

    pub fn min_protocol(&self) -> MinProtocol {
        let of_value = self.value.as_ref().map_or(MinProtocol::V1, Value::min_protocol);
        let of_meta = self.meta.as_deref().map_or(MinProtocol::V1, Meta::min_protocol);
        let of_key = of_value.max(of_meta).max(self.expiry.min_protocol());
        self.elements.iter().map(ElementEntry::min_protocol).fold(of_key, MinProtocol::max)
    }

    /// Returns the bytes of the entry's key, names and values, for limits of memory.
    pub fn size(&self) -> usize {
        let elements: usize = self.elements.iter().map(ElementEntry::size).sum();
        self.key.len() + self.value.as_ref().map_or(0, Value::size) + elements
    }
}
