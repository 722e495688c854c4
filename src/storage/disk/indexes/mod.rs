//! Two indexes that avoid a scan of all keys. The conflict index has the keys with a conflict. The *reap index* has the keys with
//! an expiry, ordered by the time from which they may be reaped. A write never reads the indexes: the `KeySummary` from before the
//! write says which index records the key had.

pub(super) mod key_counts;
mod moment_counts;
mod timeline;

use causeway_protocol::types::{Key, KeySummary, ReapTime};
use foldhash::fast::RandomState;
use indexmap::IndexMap;

use super::record::RecordKey;

/// For each written key, its [`KeySummary`] before the first write and after the last write. Covers only the keys that are or were
/// in an index, or whose values may be stored outside the key's record (*out of line*).
#[derive(Default)]
pub(crate) struct IndexChanges(IndexMap<Key, (KeySummary, KeySummary), RandomState>);

impl IndexChanges {
    pub(super) fn record(&mut self, key: &Key, before: KeySummary, after: KeySummary) {
        if [before, after].iter().any(|summary| may_be_out_of_line(summary) || summary.reap_time.is_some()) {
            self.0.entry(key.clone()).or_insert((before, after)).1 = after;
        }
    }

    /// Whether a key may have values that are stored outside its record, before or after the writes.
    pub(super) fn may_be_out_of_line(&self, key: &str) -> bool {
        self.0.get(key).is_some_and(|(before, after)| may_be_out_of_line(before) || may_be_out_of_line(after))
    }

    /// Returns the index records that change, as engine keys with their values. A value of `None` deletes the record.
    pub(super) fn records(&self) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
        let mut records = Vec::new();
        for (key, (before, after)) in &self.0 {
            if is_conflict(before) != is_conflict(after) {
                records.push((RecordKey::Conflict(key).encode().into(), is_conflict(after).then(Vec::new)));
            }
            if before.reap_time != after.reap_time {
                records.extend(before.reap_time.map(|due| (reap_key(due, key), None)));
                records.extend(after.reap_time.map(|due| (reap_key(due, key), Some(key.as_bytes().to_vec()))));
            }
        }
        records
    }

    /// Returns the engine key of each written key's record in the [reap index](self), as of the last write. Skips keys without a reap
    /// time.
    pub(super) fn reap_keys(&self) -> impl Iterator<Item = Vec<u8>> {
        self.0.iter().filter_map(|(key, (_, after))| Some(reap_key(after.reap_time?, key)))
    }
}

pub(super) fn reap_key(due: ReapTime, key: &str) -> Vec<u8> {
    RecordKey::ReapTime(due, key).encode().into()
}

fn is_conflict(summary: &KeySummary) -> bool {
    summary.values > 1
}

fn may_be_out_of_line(summary: &KeySummary) -> bool {
    is_conflict(summary) || summary.has_large_value
}
