//! Snapshots: the state as of one commit.

use std::sync::Arc;

use bytes::Bytes;
use lsm_tree::{UserKey, UserValue};

use super::generation::KeyStore;
use super::read_versions::ReadVersion;
use super::record;
use crate::causality::{VersionVector, WallMs};
use crate::format;
use crate::format::op::MAX_KEY_BYTES;
use crate::replica::{Checkpoint, Key, Removal, Siblings};
use crate::storage::{BatchLimit, KeyChunk, Snapshot, StorageError};

pub(super) struct DiskSnapshot {
    version: ReadVersion,
    position: u64,
    vector: VersionVector,
    /// The number of full compactions before the snapshot.
    full_compactions: u64,
    keys: Arc<KeyStore>,
}

impl DiskSnapshot {
    /// Takes a snapshot of the engine's present state, which is as of this checkpoint.
    pub(super) fn take(keys: Arc<KeyStore>, checkpoint: &Checkpoint) -> Self {
        let Checkpoint { position, vector, .. } = checkpoint;
        let (full_compactions, version) = (keys.engine().compactor.full_compactions(), keys.engine().now());
        Self { version, position: *position, vector: vector.clone(), full_compactions, keys }
    }

    /// All keys after `after`, with their siblings.
    pub(super) fn keys_after(
        &self,
        after: Option<&str>,
    ) -> impl Iterator<Item = Result<(Key, Siblings), StorageError>> + use<> {
        let (keys, version) = (self.keys.clone(), self.version.clone());
        self.records(&[], "", after).map(move |record| {
            let (key, value) = record?;
            let (key, siblings) = decode(&keys, &version, &key, &value)?;
            Ok((key.into(), siblings))
        })
    }

    /// Whether some of the keys are known to be damaged.
    pub(super) fn is_damaged(&self) -> bool {
        self.keys.engine().is_damaged()
    }

    /// Whether readers skip tombstones that a newer snapshot does not have, or soon will not have.
    pub(super) fn has_many_tombstones(&self) -> bool {
        let engine = self.keys.engine();
        self.full_compactions != engine.compactor.full_compactions() || engine.has_many_tombstones()
    }

    /// Whether there are value files to free, with a log that starts after `log_start`.
    pub(super) fn has_sparse_files(&self, log_start: u64) -> bool {
        !self.keys.engine().files.sparse(log_start).is_empty()
    }

    /// The position of the last op that it includes.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// The siblings of a key, without the values that are stored out of line.
    pub(super) fn siblings_in_line(&self, key: &str) -> Result<Siblings, StorageError> {
        match self.keys.hot.get(key, self.position) {
            Some(siblings) => Ok(siblings),
            None => self.keys.engine().siblings_in_line(&self.version, key),
        }
    }

    /// The siblings of a key, without caching them.
    pub(super) fn siblings_uncached(&self, key: &str) -> Result<Siblings, StorageError> {
        match self.keys.hot.get(key, self.position) {
            Some(siblings) => Ok(siblings),
            None => self.keys.engine().siblings(&self.version, key),
        }
    }

    /// The records whose keys are `kind` and a client's key with the prefix, after `after`.
    fn records(
        &self,
        kind: &'static [u8],
        prefix: &str,
        after: Option<&str>,
    ) -> impl Iterator<Item = Result<(UserKey, UserValue), StorageError>> + use<> {
        let range = |RecordRange { first, end }| self.keys.engine().range(&self.version, &*first..&*end);
        RecordRange::of(kind, prefix, after).map(range).into_iter().flatten()
    }

    /// The records of a range. Skips parts that are known to hold only tombstones.
    fn listed(
        &self,
        wanted: Option<RecordRange>,
    ) -> impl Iterator<Item = Result<(UserKey, UserValue), StorageError>> + use<> {
        let range = |RecordRange { mut first, end }| {
            let scan = self.keys.empty_ranges.begin_scan(&mut first, self.position);
            let mut records = self.keys.engine().range(&self.version, &*first..&*end);
            let next = records.next();
            match &next {
                Some(Ok((key, _))) => scan.found(key),
                None => scan.found(&end),
                Some(Err(_)) => {}
            }
            next.into_iter().chain(records)
        };
        wanted.map(range).into_iter().flatten()
    }
}

struct RecordRange {
    first: Vec<u8>,
    /// The first key after the range.
    end: Vec<u8>,
}

impl RecordRange {
    /// The range of keys that are `kind` and a client's key with the prefix, after `after`. `None` if it must be empty.
    fn of(kind: &[u8], prefix: &str, after: Option<&str>) -> Option<Self> {
        // The engine panics if a key is too long. No stored key is, so a shortened bound has the same keys after it.
        let cut = |key: &str| [kind, &key.as_bytes()[..key.len().min(MAX_KEY_BYTES)]].concat();
        let first = match after {
            Some(after) if after >= prefix => [cut(after), vec![0]].concat(),
            _ => cut(prefix),
        };
        // UTF-8 never has the byte 0xff, so this can't overflow.
        let mut end = cut(prefix);
        match end.last_mut() {
            Some(last) => *last += 1,
            None => end.extend(record::CONFLICTS),
        }
        (prefix.len() <= MAX_KEY_BYTES && first < end).then_some(Self { first, end })
    }
}

impl Snapshot for DiskSnapshot {
    fn vector(&self) -> &VersionVector {
        &self.vector
    }

    fn siblings(&self, key: &str) -> Result<Siblings, StorageError> {
        if let Some(siblings) = self.keys.hot.get(key, self.position) {
            return Ok(siblings);
        }
        let siblings = self.keys.engine().siblings(&self.version, key)?;
        self.keys.hot.keep(key, self.position, &siblings);
        Ok(siblings)
    }

    fn keys(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<Vec<(String, Siblings)>, StorageError> {
        let mut keys = Vec::new();
        for record in self.listed(RecordRange::of(&[], prefix, after)).take(limit) {
            let (key, value) = record?;
            let (key, siblings) = decode(&self.keys, &self.version, &key, &value)?;
            keys.push((key.to_owned(), siblings));
        }
        Ok(keys)
    }

    fn chunk(&self, after: Option<&str>, limit: BatchLimit) -> Result<KeyChunk, StorageError> {
        let mut chunk = KeyChunk::default();
        let mut room = limit.room();
        for record in self.records(&[], "", after) {
            let (key, value) = record?;
            let (key, siblings) = decode(&self.keys, &self.version, &key, &value)?;
            let whole = match format::siblings::is_whole(&value) {
                true => Bytes::copy_from_slice(&value),
                false => format::siblings::encode(&siblings).into(),
            };
            if !room.takes(key.len() + whole.len()) {
                return Ok(chunk);
            }
            chunk.keys.push((key.to_owned(), whole));
        }
        chunk.is_last = true;
        Ok(chunk)
    }

    fn removals(&self, through: Removal, limit: usize) -> Result<Vec<Key>, StorageError> {
        let bound = |at_ms| record::removal_prefix(Removal { at: WallMs(at_ms), ..through });
        let due = RecordRange { first: bound(0), end: bound(through.at.0.saturating_add(1)) };
        let records = self.listed(Some(due)).take(limit);
        records.map(|record| self.keys.engine().track_damage(text(&record?.1).map(Key::from))).collect()
    }

    fn conflicts(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<(String, Siblings)>, StorageError> {
        let mut keys = Vec::new();
        for record in self.records(record::CONFLICTS, prefix, after).take(limit) {
            let (key, _) = record?;
            let key = self.keys.engine().track_damage(text(&key[record::CONFLICTS.len()..]))?.to_owned();
            let siblings = self.siblings_uncached(&key)?;
            keys.push((key, siblings));
        }
        Ok(keys)
    }
}

/// Decodes the record of a key.
fn decode<'k>(
    keys: &KeyStore,
    version: &ReadVersion,
    key: &'k [u8],
    value: &[u8],
) -> Result<(&'k str, Siblings), StorageError> {
    let engine = keys.engine();
    engine.track_damage(text(key).and_then(|key| Ok((key, engine.decode(version, key, value)?))))
}

fn text(key: &[u8]) -> Result<&str, StorageError> {
    std::str::from_utf8(key).map_err(|error| StorageError::damaged(format!("key {key:?}"), error))
}
