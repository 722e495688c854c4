//! Old maps: a whole hash in one sibling.
//!
//! Concurrent writes leave siblings, which readers merge field by field: the newer stamp wins, then the greater bytes. A
//! deleted field leaves a *mark*, so that it wins against older copies in other siblings.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::causality::{Hlc, WallMs};
use crate::types::address::{Name, NameRange};
use crate::types::change::{Life, NextOp};
use crate::types::collection::draft::ElementChanges;
use crate::types::collection::write_msgpack;
use crate::types::entry::Key;
use crate::types::expiry::{Expiry, Ttl};
use crate::types::rewrite::{ChangeError, PreparedEntry};
use crate::types::siblings::{Sibling, Siblings};
use crate::types::value::{CollectionType, Value};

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

type NamedField = (Arc<[u8]>, Field);

impl Map {
    /// Returns the number of fields, without marks.
    pub fn len(&self) -> usize {
        self.fields.len() - self.marks
    }

    /// Whether the map has only marks. Clients then see no value.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(in crate::types) fn field(&self, name: &[u8]) -> Option<&Field> {
        self.fields.get(name)
    }

    /// Returns the fields and marks that have their addresses in a range, in its order, each with its name.
    pub(in crate::types) fn fields_in(&self, range: &NameRange) -> Vec<(Name, NamedField)> {
        let all = self.fields.iter().map(|(name, field)| (Name::new(CollectionType::Hash, name), name, field));
        let inside = all.filter(|(address, ..)| range.contains(address));
        let mut found: Vec<_> = inside.map(|(address, name, field)| (address, (name.clone(), field.clone()))).collect();
        found.sort_by(|(one, _), (other, _)| if range.is_reverse { other.cmp(one) } else { one.cmp(other) });
        found
    }

    /// Iterates over names and values, in the order of the names.
    fn iter(&self) -> impl Iterator<Item = (&Arc<[u8]>, &Arc<[u8]>)> {
        self.fields.iter().filter_map(|(name, field)| Some((name, field.value.as_ref()?)))
    }

    /// Iterates over fields and marks, in the order of the names.
    pub(crate) fn stored(&self) -> impl ExactSizeIterator<Item = (&Arc<[u8]>, &Field)> {
        self.fields.iter()
    }

    /// Returns about how many bytes the fields and marks take in a record.
    pub fn stored_bytes(&self) -> usize {
        self.bytes
    }

    pub(in crate::types) fn memory_bytes(&self) -> usize {
        ROOT_MEMORY_BYTES + self.bytes + self.fields.len() * FIELD_MEMORY_BYTES
    }

    /// Writes a field, or marks it as deleted. The write wins against the present version, even if the clock of that
    /// one's writer was ahead.
    pub fn set(&mut self, name: &[u8], value: Option<&[u8]>, clock: Hlc) {
        let stamp = self.fields.get(name).map_or(clock, |old| clock.max(Hlc(old.stamp.0.saturating_add(1))));
        self.insert(name.into(), Field { stamp, value: value.map(Into::into) });
    }

    /// Drops the marks that are older than [`MARK_TTL_MS`].
    pub(super) fn drop_old_marks(&mut self, now: WallMs) {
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

    /// Passes on what the fields' bytes don't show: the stamps and the marks.
    pub(super) fn fingerprint_stamps(&self, field: &mut impl FnMut(&[u8])) {
        for (name, stored) in &self.fields {
            field(name);
            field(&stored.stamp.0.to_be_bytes());
        }
    }

    /// Encodes the fields as a MessagePack map.
    pub(in crate::types) fn to_msgpack(&self) -> Vec<u8> {
        let mut to = rmp::encode::ByteBuf::with_capacity(self.bytes);
        let Ok(_) = rmp::encode::write_map_len(&mut to, self.len() as u32);
        self.iter().flat_map(|(name, value)| [name, value]).for_each(|bytes| write_msgpack(&mut to, bytes));
        to.into_vec()
    }
}

impl Value {
    pub(super) fn map(&self) -> Option<&Arc<Map>> {
        if let Self::OldMap(map) = self { Some(map) } else { None }
    }

    /// Whether the value is an old map without fields.
    pub fn has_only_marks(&self) -> bool {
        self.map().is_some_and(|map| map.is_empty())
    }
}

/// Returns the merge of the maps among some siblings.
pub(in crate::types) fn merged_map<'a>(siblings: impl Iterator<Item = &'a Sibling>) -> Option<Arc<Map>> {
    siblings.filter_map(|sibling| sibling.value.map().cloned()).reduce(|mut one, other| {
        Arc::make_mut(&mut one).merge(&other);
        one
    })
}

/// A map that has only marks lasts as long as the other maps of its key, or its deleted fields would come back.
pub(super) fn expiry_of(map: &Sibling, siblings: &Siblings) -> Expiry {
    if !map.value.has_only_marks() {
        return map.expiry;
    }
    let with_fields = siblings.iter().filter(|other| other.value.map().is_some_and(|map| !map.is_empty()));
    with_fields.map(|other| other.expiry).reduce(Expiry::last_to_end).unwrap_or(map.expiry)
}

/// Returns the entry that writes a whole map. `life` is `None` if no field is left.
pub(in crate::types) fn write_map(
    next: NextOp,
    key: Key,
    siblings: &Siblings,
    changes: ElementChanges,
    life: Option<Life>,
) -> Result<PreparedEntry, ChangeError> {
    let stored = merged_map(super::unexpired(siblings, next.now).map(|(sibling, _)| sibling));
    let mut shared = stored.filter(|map| changes.continued.is_some() || map.is_empty()).unwrap_or_default();
    let map = Arc::make_mut(&mut shared);
    map.drop_old_marks(next.now);
    // A merged map may be over the limit. It can still shrink.
    let allowed = map.stored_bytes().max(changes.max_value_bytes);
    // Stamps must not be behind cluster time, by which marks are dropped.
    let stamp = next.hlc.max(Hlc::at(next.now));
    changes.elements.values().for_each(|change| map.set(&change.name, change.value.as_deref(), stamp));
    if map.stored_bytes() > allowed {
        return Err(ChangeError::OldMapTooLarge(changes.max_value_bytes));
    }
    let life = life.unwrap_or(Life::For(Ttl::Millis(MARK_TTL_MS)));
    Ok(super::overwrite(next, key, siblings, Value::OldMap(shared), life))
}
