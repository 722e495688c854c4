//! The records of elements. They always contain their values.

use std::sync::Arc;

use super::engine::Engine;
use super::hot_keys::Cached;
use super::read_versions::ReadVersion;
use super::record::RecordKey;
use crate::format;
use crate::storage::StorageError;
use crate::types::{Name, Siblings};

/// A collection is cached whole if it has at most so many records, of so many bytes in all. Starting a read of a range takes
/// as long as reading dozens of records.
pub(super) const SMALL_RECORDS: u64 = 64;
const SMALL_BYTES: usize = 32 << 10;

/// All records of a key's elements, in order.
#[derive(Clone)]
pub(super) struct SmallCollection(pub(super) Arc<[(Name, Siblings)]>);

impl SmallCollection {
    /// Returns `None` if the records are too large.
    pub(super) fn read(
        records: impl Iterator<Item = Result<(Name, Siblings), StorageError>>,
    ) -> Result<Option<Self>, StorageError> {
        let (mut all, mut bytes) = (Vec::new(), 0);
        for record in records {
            let (name, siblings) = record?;
            bytes += siblings.memory_bytes();
            if bytes > SMALL_BYTES {
                return Ok(None);
            }
            all.push((name, siblings));
        }
        Ok(Some(Self(all.into())))
    }

    pub(super) fn get(&self, name: &Name) -> Siblings {
        self.0.binary_search_by(|(other, _)| other.cmp(name)).map(|at| self.0[at].1.clone()).unwrap_or_default()
    }
}

impl Cached for SmallCollection {
    fn memory_bytes(&self) -> usize {
        self.0.iter().map(|it| size_of_val(it) + 2 * it.0.as_bytes().len() + it.1.memory_bytes()).sum()
    }
}

pub(super) fn engine_key(key: &str, name: &Name) -> Vec<u8> {
    RecordKey::Element(key, name.as_bytes()).encode().into()
}

impl Engine {
    pub(super) fn element(&self, version: &ReadVersion, key: &str, name: &Name) -> Result<Siblings, StorageError> {
        match self.get(version, &engine_key(key, name))? {
            Some(record) => self.track_damage(decode(key, &record)),
            None => Ok(Siblings::default()),
        }
    }

    pub(super) fn decode_element(
        &self,
        key: &str,
        name: &[u8],
        record: &[u8],
    ) -> Result<(Name, Siblings), StorageError> {
        let name = Name::from_bytes(name).ok_or_else(|| damaged(key, "its address is invalid"));
        self.track_damage(name.and_then(|name| Ok((name, decode(key, record)?))))
    }
}

fn decode(key: &str, record: &[u8]) -> Result<Siblings, StorageError> {
    format::siblings::decode(record).map_err(|error| damaged(key, error))
}

fn damaged(key: &str, problem: impl std::fmt::Display) -> StorageError {
    StorageError::damaged(format!("an element of key '{key}'"), problem)
}
