//! Legacy maps, or *old maps*: a whole hash in one sibling, as release 0.2.0 stored it.
//!
//! Concurrent writes leave siblings, which readers merge field by field: the newer timestamp wins, then the greater bytes. A
//! deleted field leaves a tombstone, its *mark*, so that the delete wins against older copies in other siblings.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::causality::Hlc;
use crate::types::record::address::{Name, NameRange};
use crate::types::record::data_type::CollectionType;
use crate::types::record::string::write_msgpack;

/// The overhead of a field besides its name and value. `FIELD_BYTES` is the overhead in a stored record, and `FIELD_MEMORY_BYTES`
/// is the additional overhead in memory.
const FIELD_BYTES: usize = 16;
const FIELD_MEMORY_BYTES: usize = 96;
/// The memory that the root node of the `BTreeMap` takes.
const ROOT_MEMORY_BYTES: usize = 512;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Map {
    fields: BTreeMap<Arc<[u8]>, Field>,
    marks: usize,
    bytes: usize,
}

/// One version of a field. The greater of two versions wins, so `stamp` must stay first for the derived `Ord`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Field {
    pub(crate) stamp: Hlc,
    /// `None` for a *mark*, the tombstone of a deleted field.
    pub(crate) value: Option<Arc<[u8]>>,
}

impl Map {
    /// Returns the number of fields, not counting the tombstones of deleted fields.
    pub(crate) fn len(&self) -> usize {
        self.fields.len() - self.marks
    }

    /// Whether all fields of the map are deleted. Clients then see no value.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn field(&self, name: &[u8]) -> Option<&Field> {
        self.fields.get(name)
    }

    /// Returns the addresses and names of the fields in a range, including deleted fields, in the direction of the range.
    pub(crate) fn names_in(&self, range: &NameRange) -> Vec<(Name, Arc<[u8]>)> {
        let all = self.fields.keys().map(|name| (Name::new(CollectionType::Hash, name), name.clone()));
        let mut found: Vec<_> = all.filter(|(address, _)| range.contains(address)).collect();
        found.sort();
        if range.is_reverse {
            found.reverse();
        }
        found
    }

    /// Iterates over names and values, in the order of the names.
    fn iter(&self) -> impl Iterator<Item = (&Arc<[u8]>, &Arc<[u8]>)> {
        self.fields.iter().filter_map(|(name, field)| Some((name, field.value.as_ref()?)))
    }

    /// Iterates over all fields, including the tombstones of deleted ones, in the order of the names.
    pub(crate) fn stored(&self) -> impl ExactSizeIterator<Item = (&Arc<[u8]>, &Field)> {
        self.fields.iter()
    }

    /// Returns about how many bytes the fields take in a record, including the tombstones of deleted ones.
    pub(crate) fn stored_bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        ROOT_MEMORY_BYTES + self.bytes + self.fields.len() * FIELD_MEMORY_BYTES
    }

    /// Writes a field, or marks it as deleted. The write wins against the current version, even if that version's writer had a
    /// clock that was ahead.
    pub fn set(&mut self, name: &[u8], value: Option<&[u8]>, clock: Hlc) {
        let stamp = self.fields.get(name).map_or(clock, |old| clock.max(Hlc(old.stamp.0.saturating_add(1))));
        self.insert(name.into(), Field { stamp, value: value.map(Into::into) });
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        for (name, field) in &other.fields {
            if self.fields.get(name).is_none_or(|own| own < field) {
                self.insert(name.clone(), field.clone());
            }
        }
    }

    pub(crate) fn insert(&mut self, name: Arc<[u8]>, field: Field) {
        let name_bytes = name.len();
        let bytes = |field: &Field| FIELD_BYTES + name_bytes + field.value.as_ref().map_or(0, |value| value.len());
        self.bytes += bytes(&field);
        self.marks += usize::from(field.value.is_none());
        if let Some(old) = self.fields.insert(name, field) {
            self.bytes -= bytes(&old);
            self.marks -= usize::from(old.value.is_none());
        }
    }

    /// Encodes the fields as a MessagePack map.
    pub(crate) fn to_msgpack(&self) -> Vec<u8> {
        let mut to = rmp::encode::ByteBuf::with_capacity(self.bytes);
        let Ok(_) = rmp::encode::write_map_len(&mut to, self.len() as u32);
        self.iter().flat_map(|(name, value)| [name, value]).for_each(|bytes| write_msgpack(&mut to, bytes));
        to.into_vec()
    }
}
