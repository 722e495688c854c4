//! Estimates how many bytes of the caches belong to keys that have expired. Such keys stay in the store for a grace period.
//!
//! Keys are grouped by their *end*, the time of expiry. When a collection gets a new expiry, it moves to another group, but the
//! size of its elements is not known then. So a group counts element records, and the estimate multiplies that count by their
//! average size.

use std::collections::BTreeMap;
use std::ops::AddAssign;

use causeway_protocol::causality::WallMs;
use causeway_protocol::types::Siblings;

/// Expiry times are rounded up to a multiple of an interval, so that the keys fall into few groups. The interval is about the key's
/// time to live divided by this number.
const INTERVALS_PER_TTL: u64 = 32;
const MIN_INTERVAL_MS: u64 = 32;

#[derive(Clone, Copy, Default, PartialEq)]
struct KeySizes {
    /// The total size of the keys and their values, without the elements of collections.
    own_bytes: i64,
    records: i64,
}

impl AddAssign for KeySizes {
    fn add_assign(&mut self, other: Self) {
        self.own_bytes += other.own_bytes;
        self.records += other.records;
    }
}

#[derive(Default)]
pub(super) struct Endings {
    all: KeySizes,
    /// The total sizes of the keys that have an expiry, grouped by their rounded time of expiry.
    by_end: BTreeMap<WallMs, KeySizes>,
}

impl Endings {
    /// Adds a key (`sign` 1), or subtracts it (-1). `own_bytes` is its size without elements.
    pub(super) fn count(&mut self, siblings: &Siblings, own_bytes: i64, sign: i64) {
        // Skips a key without a value, because its size counts as 0.
        let Some(expiry) = siblings.last_expiry().filter(|_| own_bytes > 0) else { return };
        let key = KeySizes { own_bytes: sign * own_bytes, records: sign * siblings.element_counts.records() as i64 };
        self.all += key;
        if let Some(end) = expiry.end() {
            let interval_ms = (expiry.ttl_ms / INTERVALS_PER_TTL).max(MIN_INTERVAL_MS).next_power_of_two();
            self.add_group(WallMs(end.0.saturating_add(interval_ms - end.0 % interval_ms)), key);
        }
    }

    fn add_group(&mut self, end: WallMs, keys: KeySizes) {
        let group = self.by_end.entry(end).or_default();
        *group += keys;
        if *group == KeySizes::default() {
            self.by_end.remove(&end);
        }
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.all += other.all;
        for (end, keys) in &other.by_end {
            self.add_group(*end, *keys);
        }
    }

    /// Estimates how many bytes belong to expired keys. `bytes` is the total size of the caches. Also merges the totals of all past
    /// expiry times into one, which keeps the map `by_end` small.
    pub(super) fn expired_bytes(&mut self, now: WallMs, bytes: u64) -> u64 {
        let mut expired = KeySizes::default();
        while let Some(first) = self.by_end.first_entry().filter(|first| *first.key() <= now) {
            expired += first.remove();
        }
        self.add_group(WallMs(0), expired);
        let bytes_per_record = (bytes.cast_signed() - self.all.own_bytes) / self.all.records.max(1);
        (expired.own_bytes + expired.records * bytes_per_record).try_into().unwrap_or(0)
    }
}
