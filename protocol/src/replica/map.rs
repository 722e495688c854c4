//! Maps: values with fields, which the Redis protocol calls hashes.
//!
//! A write stores the whole map. Concurrent writes leave siblings, which readers merge field by field: the newer stamp
//! wins, then the greater bytes. A deleted field leaves a *mark*, so that it wins against older copies in other siblings.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::causality::{Hlc, WallMs};

/// How long marks are kept.
pub const MARK_TTL_MS: u64 = 24 * 60 * 60 * 1_000;

/// What a field takes besides its name and value: in a record, and how much more in memory.
const FIELD_BYTES: usize = 16;
const FIELD_MEMORY_BYTES: usize = 96;
/// The memory of the first node of a tree.
const ROOT_MEMORY_BYTES: usize = 512;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Map {
    fields: BTreeMap<Arc<[u8]>, Field>,
    marks: usize,
    bytes: usize,
}

/// Of two versions of a field, the greater wins, so the order of the members matters.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Field {
    pub stamp: Hlc,
    /// `None` for a mark.
    pub value: Option<Arc<[u8]>>,
}

impl Map {
    /// Returns the number of fields, without marks.
    pub fn len(&self) -> usize {
        self.fields.len() - self.marks
    }

    /// Whether the map has only marks. Clients then see no value.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn get(&self, name: &[u8]) -> Option<&Arc<[u8]>> {
        self.fields.get(name)?.value.as_ref()
    }

    /// Iterates over names and values, in the order of the names.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<[u8]>, &Arc<[u8]>)> {
        self.fields.iter().filter_map(|(name, field)| Some((name, field.value.as_ref()?)))
    }

    /// Iterates over fields and marks, in the order of the names.
    pub fn stored(&self) -> impl ExactSizeIterator<Item = (&Arc<[u8]>, &Field)> {
        self.fields.iter()
    }

    /// Returns about how many bytes the fields and marks take in a record.
    pub fn stored_bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn memory_bytes(&self) -> usize {
        ROOT_MEMORY_BYTES + self.bytes + self.fields.len() * FIELD_MEMORY_BYTES
    }

    /// Writes a field, or marks it as deleted. The write wins against the present version, even if the clock of that
    /// one's writer was ahead.
    pub fn set(&mut self, name: &[u8], value: Option<&[u8]>, clock: Hlc) {
        let stamp = self.fields.get(name).map_or(clock, |old| clock.max(Hlc(old.stamp.0.saturating_add(1))));
        self.insert(name.into(), Field { stamp, value: value.map(Into::into) });
    }

    /// Drops the marks that are older than [`MARK_TTL_MS`].
    pub fn drop_old_marks(&mut self, now: WallMs) {
        let is_old = |field: &Field| field.value.is_none() && field.stamp.wall().0 + MARK_TTL_MS <= now.0;
        for (name, _) in self.fields.extract_if(.., |_, field| is_old(field)) {
            self.marks -= 1;
            self.bytes -= FIELD_BYTES + name.len();
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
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

    /// Encodes the fields as a MessagePack map. A name or value is a `str` if it is UTF-8, else a `bin`.
    pub(super) fn to_msgpack(&self) -> Vec<u8> {
        let mut to = rmp::encode::ByteBuf::with_capacity(self.bytes);
        let Ok(_) = rmp::encode::write_map_len(&mut to, self.len() as u32);
        for bytes in self.iter().flat_map(|(name, value)| [name, value]) {
            let Ok(()) = match std::str::from_utf8(bytes) {
                Ok(text) => rmp::encode::write_str(&mut to, text),
                Err(_) => rmp::encode::write_bin(&mut to, bytes),
            };
        }
        to.into_vec()
    }
}
