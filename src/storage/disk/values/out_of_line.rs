//! Out-of-line values: values that a key's record does not contain. A write that keeps such a value neither reads nor rewrites it. A
//! value is out of line if it is in a [value file](super::value_files), or if it has a record of its own in the engine. A large value
//! outside of a value file gets such a record. So do the values of at least `MIN_BYTES` in a key with several values.

use causeway_protocol::causality::Dot;
use causeway_protocol::format::op::MAX_KEY_BYTES;
use causeway_protocol::format::siblings::{KeyRecord, ValuePointer};
use causeway_protocol::types::{Sibling, Siblings, StringDigest, Value};

use super::value_files::NewPointers;
use crate::StorageError;
use crate::disk::engine::read_versions::ReadVersion;
use crate::disk::engine::{Engine, EngineWrite, SeqNo};
use crate::disk::record::RecordKey;
use crate::read_speed::KEYS_READ_AT_ONCE;

/// In a key with several values, a value below this size stays in the key's record: another lookup would cost more than rewriting it.
const MIN_BYTES: usize = 512;

/// The value of a dummy record that fills a whole block of a table. It keeps the small records before it from sharing a block with a
/// large value.
const PADDING: [u8; 4 << 10] = [0; _];

fn wants_own_record(key: &str, sibling: &Sibling, min_bytes: usize) -> bool {
    // A value can get an engine record of its own only under two conditions. The engine key of that record contains the client's key,
    // so it must stay within the engine's limit for keys. The record stores no data type, so the value must be a string.
    key.len() + RecordKey::VALUE_BYTES <= MAX_KEY_BYTES
        && sibling.value.string().is_some_and(|string| string.as_bytes().len() >= min_bytes)
}

fn put_value(write: &EngineWrite, key: &str, dot: Dot, bytes: &[u8]) {
    let padding = RecordKey::Padding.encode();
    if bytes.len() >= Value::LARGE_BYTES && write.before.buffers[0].get(&padding, SeqNo::MAX).is_none() {
        write.put(&padding, Some(&PADDING));
    }
    write.put(&RecordKey::Value(dot, key).encode(), Some(bytes));
}

/// Iterates over the siblings whose values have records of their own.
fn with_own_records(key: &KeyRecord) -> impl Iterator<Item = Dot> {
    let missing = key.siblings.iter().filter(|sibling| !sibling.value.is_loaded()).map(|sibling| sibling.dot);
    missing.filter(|dot| key.pointer(*dot).is_none())
}

impl Engine {
    /// Writes the keys that had out-of-line values (values outside the key's record) before this write, or may have them afterwards.
    pub(crate) fn put_out_of_line(
        &self,
        write: &EngineWrite,
        states: &[(&str, &Siblings)],
        new: &NewPointers,
    ) -> Result<(), StorageError> {
        for states in states.chunks(KEYS_READ_AT_ONCE) {
            let stored = self.directory.read_speed.read_all(states, |(key, _)| self.key_record(&write.before, key));
            for (&(key, siblings), before) in states.iter().zip(stored) {
                let before = match before {
                    // Overwrites a damaged record. Its out-of-line values stay in the store, unused.
                    Err(StorageError::Damaged { .. }) => KeyRecord::default(),
                    other => other?,
                };
                let pointers = siblings.dots().filter_map(|dot| new.get(&(dot, key)).copied().or(before.pointer(dot)));
                self.replace_record(write, key, &before, siblings, pointers.collect());
            }
        }
        Ok(())
    }

    /// Replaces the key's pointer to the value that the op `dot` wrote by a copy of `value` in the engine. Does nothing if the key no
    /// longer has that pointer.
    pub(crate) fn replace_pointer(&self, key: &str, dot: Dot, value: &Value) -> Result<(), StorageError> {
        let write = self.begin_write();
        let before = self.key_record(&write.before, key)?;
        if before.pointer(dot).is_some() {
            let mut siblings: Vec<_> = before.siblings.iter().cloned().collect();
            siblings.iter_mut().filter(|sibling| sibling.dot == dot).for_each(|sibling| sibling.value = value.clone());
            let pointers = before.pointers.iter().filter(|pointer| pointer.dot != dot).copied();
            self.replace_record(&write, key, &before, &before.siblings.with(siblings), pointers.collect());
        }
        Ok(())
    }

    /// Writes a key's record. Also adds and removes the separate records of the values that are stored outside of it.
    fn replace_record(
        &self,
        write: &EngineWrite,
        key: &str,
        before: &KeyRecord,
        siblings: &Siblings,
        pointers: Vec<ValuePointer>,
    ) {
        let mut unused: Vec<_> = with_own_records(before).collect();
        let mut digests = Vec::new();
        let is_conflict = siblings.value_count() > 1;
        let min_bytes = if is_conflict { MIN_BYTES } else { Value::LARGE_BYTES };
        let stored = siblings.iter().map(|sibling| {
            let dot = sibling.dot;
            // If the sibling's value is not loaded, use the stored sibling. The value was stored outside of the key's record when the
            // replica read the sibling, but may have moved into that record since.
            let source = before.siblings.get(dot).filter(|_| !sibling.value.is_loaded()).unwrap_or(sibling);
            let in_line = if pointers.iter().any(|pointer| pointer.dot == dot) {
                None
            } else if unused.contains(&dot) {
                let digest = before.digest(dot);
                let stays = is_conflict || digest.is_some_and(|digest| digest.length as usize >= min_bytes);
                let last = (!stays).then(|| self.value(&write.before, key, before, dot).ok()).flatten();
                unused.retain(|other| *other != dot || last.is_some());
                digests.extend(digest.filter(|_| last.is_none()).map(|digest| (dot, digest)));
                last
            } else if wants_own_record(key, source, min_bytes) {
                put_value(write, key, dot, &source.value.bytes());
                digests.push((dot, StringDigest::of(&source.value.bytes())));
                None
            } else {
                Some(source.value.clone())
            };
            sibling.with(in_line.unwrap_or(Value::NotLoaded), sibling.expiry)
        });
        let after = KeyRecord { siblings: siblings.with(stored.collect()), pointers, digests };
        for dot in unused {
            write.put(&RecordKey::Value(dot, key).encode(), None);
        }
        self.files.count(&before.pointers, &after.pointers, write.seqno);
        write.put(&RecordKey::Siblings(key).encode(), (!siblings.is_empty()).then(|| after.encode()).as_deref());
    }

    /// Reads an out-of-line value.
    fn value(&self, version: &ReadVersion, key: &str, stored: &KeyRecord, dot: Dot) -> Result<Value, StorageError> {
        if let Some(pointer) = stored.pointer(dot) {
            version.count_read(pointer.length as usize)?;
            return Ok(Value::from_bytes(&self.files.read(key, pointer)?));
        }
        version.check_limit(stored.digest(dot).map_or(0, |digest| digest.length as usize))?;
        let bytes = self.get(version, &RecordKey::Value(dot, key).encode())?;
        let bytes = bytes.ok_or_else(|| damaged(key, format!("the value of {dot} is missing")))?;
        Ok(Value::from_bytes(&bytes))
    }

    /// Decodes a key's record, and loads the values that are stored outside of it.
    pub(crate) fn decode(&self, version: &ReadVersion, key: &str, record: &[u8]) -> Result<Siblings, StorageError> {
        self.with_values(version, key, decode(key, record)?)
    }

    /// The siblings of a key, with all their values.
    pub(crate) fn siblings(&self, version: &ReadVersion, key: &str) -> Result<Siblings, StorageError> {
        let stored = self.key_record(version, key)?;
        self.track_damage(self.with_values(version, key, stored))
    }

    fn with_values(&self, version: &ReadVersion, key: &str, stored: KeyRecord) -> Result<Siblings, StorageError> {
        if stored.siblings.is_loaded() {
            return Ok(stored.siblings);
        }
        let whole = stored.siblings.iter().map(|sibling| match sibling.value.is_loaded() {
            true => Ok(sibling.clone()),
            false => Ok(Sibling { value: self.value(version, key, &stored, sibling.dot)?, ..sibling.clone() }),
        });
        whole.collect::<Result<Vec<_>, _>>().map(|whole| stored.siblings.with(whole))
    }

    /// The siblings of a key, without loading the values that are stored outside of the key's record.
    pub(crate) fn siblings_in_line(&self, version: &ReadVersion, key: &str) -> Result<Siblings, StorageError> {
        Ok(self.key_record(version, key)?.siblings)
    }

    pub(crate) fn key_record(&self, version: &ReadVersion, key: &str) -> Result<KeyRecord, StorageError> {
        if key.len() > MAX_KEY_BYTES {
            return Ok(KeyRecord::default());
        }
        match self.get(version, &RecordKey::Siblings(key).encode())? {
            Some(record) => self.track_damage(decode(key, &record)),
            None => Ok(KeyRecord::default()),
        }
    }
}

pub(crate) fn decode(key: &str, record: &[u8]) -> Result<KeyRecord, StorageError> {
    KeyRecord::decode(record).map_err(|error| damaged(key, error))
}

fn damaged(key: &str, problem: impl std::fmt::Display) -> StorageError {
    StorageError::damaged_key(key, "a key", problem)
}
