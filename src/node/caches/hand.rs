//! The *hand* chooses the keys to evict. Like the hand of the CLOCK algorithm, it is a cursor that cycles through all keys of the
//! caches in key order. One full cycle is a *lap*, and a *victim* is a key that it chooses.
//!
//! A key's *last use* is its last write at any node, or its last read at this node. The last use is a position in this node's log,
//! so a wrong clock can't change it. During each lap, the hand takes a random sample of the last uses of the keys that it does not
//! evict. In the next lap, it evicts each key whose last use falls into the oldest third of that sample, or is older. So a key's
//! age decides its eviction, and its name does not.
//!
//! The hand always picks expired keys. While expired keys take up much of the caches, the hand picks no live keys.

use causeway_protocol::causality::{Dot, WallMs};
use causeway_protocol::replica::DatabaseSet;
use causeway_protocol::types::key_name::{DATABASES, database_of};
use causeway_protocol::types::{Key, Siblings, Unreadable};
use causeway_storage::Snapshot;

use super::recent_reads::RecentReads;
use super::size::estimated_bytes;

const SAMPLE_SIZE: usize = 1_024;
/// The limits of one call of [`Hand::round`]. They are low, because other writes wait while the owner deletes the chosen keys.
const MAX_VISITS: usize = 4_096;
const MAX_RECORDS: u64 = 256;
const MAX_KEY_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(crate) struct Hand {
    database: usize,
    /// The last key that the scan has visited in `database`.
    after: Option<Key>,
    /// A key is evicted if its last read or write is at or before this log position. The first pass over the keys has no threshold
    /// yet, and evicts only expired keys.
    threshold: u64,
    sample: Vec<u64>,
    spared: usize,
    /// How many passes over all keys have ended since the hand last chose a key to evict.
    pub(crate) idle_laps: u32,
}

pub(crate) struct Victim {
    pub(crate) key: Key,
    /// The dots of the key's siblings at the time when it was chosen. If the key is written afterwards, it is not evicted.
    pub(crate) dots: Vec<Dot>,
    pub(crate) has_expired: bool,
}

/// The inputs of [`Hand::round`].
pub(crate) struct CacheKeys<'a> {
    pub(crate) snapshot: &'a dyn Snapshot,
    pub(crate) databases: DatabaseSet,
    pub(crate) reads: &'a RecentReads,
    pub(crate) now: WallMs,
    pub(crate) spares_live_keys: bool,
}

impl CacheKeys<'_> {
    fn last_use(&self, key: &str, siblings: &Siblings) -> u64 {
        siblings.iter().map(|sibling| sibling.arrival).chain(self.reads.last(key)).max().unwrap_or(0)
    }
}

impl Hand {
    /// Continues the scan, and returns the keys to evict. Stops when these keys add up to `wanted_bytes`, at a limit such as
    /// [`MAX_VISITS`], or at the end of the current database.
    pub(crate) fn round(&mut self, keys: &CacheKeys<'_>, wanted_bytes: u64) -> Result<Vec<Victim>, Unreadable> {
        let mut victims = Vec::new();
        let mut bytes = 0;
        let mut records = 0;
        let mut key_bytes = 0;
        if !keys.databases.has(self.database) {
            self.next_database(keys.databases);
            return Ok(victims);
        }
        let after = self.after.clone();
        for (visit, found) in keys.snapshot.walk(DATABASES[self.database], after.as_deref()).enumerate() {
            if visit == MAX_VISITS || bytes >= wanted_bytes || records >= MAX_RECORDS || key_bytes >= MAX_KEY_BYTES {
                return Ok(victims);
            }
            // On an error, skips to the next database, so that the next round does not read the damaged record again.
            let (key, siblings) = found.inspect_err(|_| self.next_database(keys.databases))?;
            self.after = Some(key.clone());
            if database_of(&key) != self.database || siblings.value_count() == 0 {
                continue;
            }
            let last_use = keys.last_use(&key, &siblings);
            let has_expired = siblings.last_expiry().is_some_and(|expiry| expiry.at <= keys.now);
            if !has_expired && (keys.spares_live_keys || last_use > self.threshold) {
                self.record_spared(last_use);
                continue;
            }
            bytes += estimated_bytes(&key, &siblings, keys.snapshot.records())?.cast_unsigned();
            records += 1 + siblings.element_counts.records();
            key_bytes += key.len();
            victims.push(Victim { dots: siblings.dots().collect(), key, has_expired });
            self.idle_laps = 0;
        }
        self.next_database(keys.databases);
        Ok(victims)
    }

    /// Samples the log position of the last read or write of a key that is not evicted. The sample determines `threshold` for the
    /// next pass over the keys. This is reservoir sampling: each such key has the same chance to be in the sample.
    fn record_spared(&mut self, last_use: u64) {
        self.spared += 1;
        if self.sample.len() < SAMPLE_SIZE {
            self.sample.push(last_use);
        } else if let Some(replaced) = self.sample.get_mut(fastrand::usize(..self.spared)) {
            *replaced = last_use;
        }
    }

    fn next_database(&mut self, databases: DatabaseSet) {
        if let Some(database) = databases.numbers().find(|database| *database > self.database) {
            (self.database, self.after) = (database, None);
            return;
        }
        self.sample.sort_unstable();
        let threshold = self.sample.get(self.sample.len() / 3).copied().unwrap_or_default();
        let database = databases.numbers().next().unwrap_or(0);
        *self = Self { database, threshold, idle_laps: self.idle_laps.saturating_add(1), ..Self::default() };
    }
}
