//! Corrects the reap index, which orders keys by the time at which they may be reaped. Earlier releases allowed a key's newest value
//! to be reaped before its older values, and this release does not. So an index that they wrote lists some keys with too early a
//! time. A scan of the index collects these stale records, and the next commit corrects them.

use std::collections::BTreeMap;

use causeway_protocol::types::Key;
use parking_lot::Mutex;

use crate::StorageError;
use crate::disk::directory::generation::KeyStore;
use crate::disk::engine::CommitChanges;
use crate::disk::indexes::reap_key;

const MAX_STALE_RECORDS: usize = 1_024;

/// The records of the reap index whose time is earlier than the actual reap time of their key.
#[derive(Default)]
pub(crate) struct StaleReapKeys(Mutex<BTreeMap<Vec<u8>, Key>>);

impl StaleReapKeys {
    pub(crate) fn record(&self, record: &[u8], key: Key) {
        let mut stale = self.0.lock();
        if stale.len() < MAX_STALE_RECORDS {
            stale.insert(record.to_vec(), key);
        }
    }
}

/// Corrects the reap index (the keys in the order in which they may be reaped) where scans have found a key listed too early. The
/// corrections become a part of the commit at `position`. Skips a key that can't be read.
pub(crate) fn correct(keys: &KeyStore, position: u64) -> Result<(), StorageError> {
    let engine = keys.engine();
    let mut records = Vec::new();
    for (stale, key) in std::mem::take(&mut *keys.stale_reap_keys.0.lock()) {
        let Ok(siblings) = engine.siblings_in_line(&engine.now(), &key) else { continue };
        let right = siblings.summary().reap_time.map(|due| reap_key(due, &key));
        if right.as_ref() != Some(&stale) {
            records.push((stale, None));
            records.extend(right.map(|right| (right, Some(key.as_bytes().to_vec()))));
        }
    }
    if records.is_empty() {
        return Ok(());
    }
    keys.empty_ranges.written(position, records.iter().filter(|(_, value)| value.is_some()).map(|(key, _)| key));
    engine.write(CommitChanges { records, ..CommitChanges::default() })
}
