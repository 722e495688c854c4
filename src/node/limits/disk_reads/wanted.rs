//! The records that a request names, and how to load them into the store's in-memory caches.

use std::sync::Arc;

use causeway_protocol::replica::{Op, Write};
use causeway_protocol::types::{CollectionType, Entry, Key, Name, NameRange, Siblings, Unreadable};
use causeway_storage::{Snapshot, Storage};

use super::POOL_READ_BYTES;

/// How many of a collection's first or last elements the read pool loads into the store's in-memory caches.
const END_RECORDS: usize = 8;

pub struct WantedRecord {
    pub key: Key,
    pub part: KeyPart,
}

/// The part of a key to load, besides the key's own record.
#[derive(Clone)]
pub enum KeyPart {
    Nothing,
    /// The key's long string values, and the first elements of a collection.
    Value,
    Element(Name),
    /// The first and the last elements of a collection. For a small collection, this loads all elements, because they share one
    /// block of an LSM table.
    Ends,
}

impl WantedRecord {
    /// Iterates over the record of each key that the write changes. Use it for a write that names no elements of collections.
    pub(super) fn of_write(write: &Write) -> impl Iterator<Item = Self> {
        write.entries.iter().map(|(key, _)| Self { key: key.clone(), part: KeyPart::Nothing })
    }

    pub(super) fn of_ops(ops: &[Arc<Op>]) -> impl Iterator<Item = Self> {
        ops.iter().flat_map(|op| &op.entries).flat_map(Self::of_entry)
    }

    fn of_entry(entry: &Entry) -> impl Iterator<Item = Self> {
        let elements = entry.elements.iter().map(|element| KeyPart::Element(element.name.clone()));
        let parts = elements.chain(entry.elements.is_empty().then_some(KeyPart::Nothing));
        parts.map(|part| Self { key: entry.key.clone(), part })
    }

    pub(super) fn load(&self, storage: &dyn Storage) {
        // Reads twice, because the first read may not cache the record: the cache of keys rejects it if a commit has written to the
        // same shard of that cache during the read. The second read is quick, because the table's block is cached by then. So a
        // commit rarely interferes again.
        for _ in 0..2 {
            if let Ok(snapshot) = storage.snapshot() {
                self.read(&*snapshot.limited(POOL_READ_BYTES));
            }
        }
    }

    /// Reads the record into the store's in-memory caches. Ignores an error, because the request will meet and report the same one.
    pub(super) fn read(&self, snapshot: &dyn Snapshot) {
        let _ = self.try_read(snapshot);
    }

    fn try_read(&self, snapshot: &dyn Snapshot) -> Result<(), Unreadable> {
        let records = snapshot.records();
        let siblings = match self.part {
            KeyPart::Value => records.siblings(&self.key)?,
            _ => records.siblings_in_line(&self.key)?,
        };
        for kind in kinds_of(&siblings) {
            let elements = NameRange::in_order(kind);
            match &self.part {
                KeyPart::Element(name) if name.kind() == kind => drop(records.element(&self.key, name)?),
                KeyPart::Nothing | KeyPart::Element(_) => {}
                KeyPart::Value => records.read_ahead(&self.key, &elements, END_RECORDS),
                KeyPart::Ends => {
                    records.read_ahead(&self.key, &elements, END_RECORDS);
                    if kind.is_ranked() {
                        records.read_ahead(&self.key, &elements.reversed(), END_RECORDS);
                    }
                }
            }
        }
        Ok(())
    }
}

/// Iterates over the collection types for which the key has element records.
fn kinds_of(key: &Siblings) -> impl Iterator<Item = CollectionType> {
    CollectionType::ALL.into_iter().filter(|kind| key.element_counts.groups().iter().any(|group| group.kind == *kind))
}
