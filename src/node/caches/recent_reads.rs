//! Records when each key of a cache was last used at this node. The time of a use is the position that the node's log had then.
//!
//! The table has a fixed size. A key's hash selects a bucket of a few slots, and a new key replaces the least recently used slot.
//! The key that loses its slot counts as never read, until it is read again.

use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

type Bucket = [AtomicU64; 8];

/// The hash table of recently used keys has one bucket per this many bytes of the caches' size limit.
const BYTES_PER_BUCKET: u64 = 2_048;
/// Limits the table to 8 MiB.
const MAX_BUCKETS: u64 = 1 << 17;
/// Selects the low 48 bits of a slot, which hold the log position of the key's last use. The high bits come from the key's hash.
/// Installing a state transfer makes the log position jump by about 2^32, and 48 bits suffice for 40,000 of these jumps.
const POSITION_MASK: u64 = (1 << 48) - 1;

pub(crate) struct RecentReads {
    buckets: Box<[Bucket]>,
    hasher: RandomState,
}

impl RecentReads {
    pub(crate) fn new(cache_bytes: u64) -> Self {
        let buckets = (cache_bytes / BYTES_PER_BUCKET).clamp(1, MAX_BUCKETS);
        Self { buckets: (0..buckets).map(|_| Bucket::default()).collect(), hasher: RandomState::new() }
    }

    /// Returns the key's bucket, and the bits of its hash that identify the key in a slot.
    fn bucket(&self, key: &str) -> (&Bucket, u64) {
        let hash = self.hasher.hash_one(key);
        (&self.buckets[(hash & POSITION_MASK) as usize % self.buckets.len()], hash & !POSITION_MASK)
    }

    pub(crate) fn record(&self, key: &str, position: u64) {
        let (bucket, name) = self.bucket(key);
        let own_then_oldest = |slot: &&AtomicU64| {
            let read = slot.load(Relaxed);
            (read & !POSITION_MASK != name, read & POSITION_MASK)
        };
        let slot = bucket.iter().min_by_key(own_then_oldest).expect("a bucket has slots");
        slot.store(name | position & POSITION_MASK, Relaxed);
    }

    pub(crate) fn last(&self, key: &str) -> Option<u64> {
        let (bucket, name) = self.bucket(key);
        let read = bucket.iter().map(|slot| slot.load(Relaxed)).find(|read| read & !POSITION_MASK == name)?;
        Some(read & POSITION_MASK)
    }
}
