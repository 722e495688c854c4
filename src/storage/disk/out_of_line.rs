//! Out-of-line values: if a key has several siblings, large values are stored in records of their own. A write that
//! adds a sibling then neither reads nor rewrites the others.

use std::collections::BTreeSet;

use super::engine::{Engine, EngineWrite};
use super::indexes::IndexChanges;
use super::read_versions::ReadVersion;
use super::record;
use crate::causality::Dot;
use crate::format;
use crate::format::op::MAX_KEY_BYTES;
use crate::replica::{Sibling, Siblings, Value};
use crate::storage::StorageError;

/// Smaller values stay in the key's record: another lookup would cost more than rewriting them.
const MIN_BYTES: usize = 512;

/// The siblings whose values belong out of line.
fn out_of_line(key: &str, siblings: &Siblings) -> BTreeSet<Dot> {
    // The key of a value's record contains the client's key, and the engine limits the length of keys.
    let is_possible = siblings.value_count() > 1 && key.len() + record::VALUE_BYTES <= MAX_KEY_BYTES;
    // Such a record does not name the kind of its value, and the summary of a key depends on its maps.
    let is_large = |value: &Value| value.map().is_none() && value.size() >= MIN_BYTES;
    let is_wanted = |sibling: &&Sibling| !sibling.has_value() || (is_possible && is_large(&sibling.value));
    siblings.iter().filter(is_wanted).map(|sibling| sibling.dot).collect()
}

impl Engine {
    /// The record of a key with these siblings, or `None` without any. Also writes the values that become out of line,
    /// and removes those that are no longer needed there.
    pub(super) fn record_of(
        &self,
        key: &str,
        siblings: &Siblings,
        indexes: &IndexChanges,
        write: &EngineWrite,
    ) -> Option<Vec<u8>> {
        // Only keys with a conflict have values out of line.
        if !indexes.has_conflict(key) {
            return (!siblings.is_empty()).then(|| format::siblings::encode(siblings));
        }
        let last = (siblings.value_count() == 1).then(|| self.whole(key, siblings, &write.before).ok()).flatten();
        let siblings = last.as_ref().unwrap_or(siblings);
        let (before, after) = (self.stored_out_of_line(key, &write.before), out_of_line(key, siblings));
        if !after.is_empty() && !self.directory.allow_out_of_line() {
            return Some(format::siblings::encode(siblings));
        }
        for Sibling { dot, value, .. } in siblings.iter().filter(|sibling| sibling.has_value()) {
            if after.contains(dot) && !before.contains(dot) {
                write.put(&record::value(*dot, key), Some(&value.bytes()));
            }
        }
        for dot in before.difference(&after) {
            write.put(&record::value(*dot, key), None);
        }
        (!siblings.is_empty()).then(|| format::siblings::encode_without(siblings, &after))
    }

    /// The siblings whose values are out of line before the write `seqno`. Empty if the key's record is damaged: its
    /// old values then stay in the store, unused.
    fn stored_out_of_line(&self, key: &str, version: &ReadVersion) -> BTreeSet<Dot> {
        let stored = self.get(version, key.as_bytes()).ok().flatten();
        let stored = stored.and_then(|bytes| format::siblings::decode_stored(&bytes).ok()).unwrap_or_default();
        stored.iter().filter(|sibling| !sibling.has_value()).map(|sibling| sibling.dot).collect()
    }

    /// The siblings with all their values, as they are before the write `seqno`.
    fn whole(&self, key: &str, siblings: &Siblings, version: &ReadVersion) -> Result<Siblings, StorageError> {
        let whole = siblings.iter().map(|sibling| match sibling.has_value() {
            true => Ok(sibling.clone()),
            false => Ok(Sibling { value: self.value(key, sibling.dot, version)?, ..sibling.clone() }),
        });
        whole.collect::<Result<Vec<_>, _>>().map(Siblings::new)
    }

    fn value(&self, key: &str, dot: Dot, version: &ReadVersion) -> Result<Value, StorageError> {
        let bytes = self.get(version, &record::value(dot, key))?;
        let bytes = bytes.ok_or_else(|| damaged(key, format!("the value of {dot} is missing")))?;
        Ok(Value::from_bytes(&bytes))
    }

    /// Decodes a key's record and loads its out-of-line values.
    pub(super) fn decode(&self, version: &ReadVersion, key: &str, record: &[u8]) -> Result<Siblings, StorageError> {
        self.with_values(version, key, decode(key, record)?)
    }

    /// The siblings of a key, with all their values.
    pub(super) fn siblings(&self, version: &ReadVersion, key: &str) -> Result<Siblings, StorageError> {
        let siblings = self.siblings_in_line(version, key)?;
        self.track_damage(self.with_values(version, key, siblings))
    }

    fn with_values(&self, version: &ReadVersion, key: &str, siblings: Siblings) -> Result<Siblings, StorageError> {
        if siblings.iter().all(Sibling::has_value) { Ok(siblings) } else { self.whole(key, &siblings, version) }
    }

    /// The siblings of a key, without their out-of-line values.
    pub(super) fn siblings_in_line(&self, version: &ReadVersion, key: &str) -> Result<Siblings, StorageError> {
        if key.len() > MAX_KEY_BYTES {
            return Ok(Siblings::default());
        }
        match self.get(version, key.as_bytes())? {
            Some(record) => self.track_damage(decode(key, &record)),
            None => Ok(Siblings::default()),
        }
    }
}

fn decode(key: &str, record: &[u8]) -> Result<Siblings, StorageError> {
    format::siblings::decode_stored(record).map_err(|error| damaged(key, error))
}

fn damaged(key: &str, problem: impl std::fmt::Display) -> StorageError {
    StorageError::damaged(format!("key '{key}'"), problem)
}
