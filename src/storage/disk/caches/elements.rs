//! A versioned cache for elements. It keeps the [ranges](CachedRange) that scans have read, and each write updates these ranges.
//!
//! ```text
//! the list            a b c d e f g h
//! LRANGE 0 2         [a b c]
//! LRANGE -2 -1       [a b c]     [g h]
//! RPUSH i            [a b c]     [g h i]
//! LRANGE 0 4         [a b c d e] [g h i]     reads only d and e from the engine
//! ```
//!
//! Promises: readers find what the engine holds at their read version, by the same rules as for [hot keys](super::hot_keys); memory
//! is bounded. GC passes don't update the cache, so it must not be used for a key that has masks, or during a migration.
//!
//! Eviction uses the CLOCK algorithm: a *hand* goes from shard to shard, and drops the ranges that were not used since
//! its last visit.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use foldhash::quality::RandomState;
use parking_lot::Mutex;

use super::cached_range::{Addresses, CachedRange};
use crate::disk::elements::layout::ElementPrefix;
use crate::disk::engine::SeqNo;

/// The cache has one shard for each this many bytes of its capacity. Shards are small on average, so that evicting from one is quick.
/// This size does not limit a shard: one key may fill the whole cache.
const SHARD_BYTES: usize = 128 << 10;
/// The maximum number of cached ranges for one key. The ranges lie in a sorted vector, so this limit bounds the time of an insert.
const MAX_CACHED_RANGES: usize = 4_096;
/// The memory that a cached range takes in the maps of a cache shard, besides its key.
const ENTRY_BYTES: usize = 256;

pub(crate) struct ElementCache {
    shards: Vec<Mutex<ElementShard>>,
    hasher: RandomState,
    max_bytes: usize,
    bytes: AtomicUsize,
    hand: AtomicUsize,
}

#[derive(Default)]
struct ElementShard {
    /// The first read version that includes the last write to any key of this cache shard, whether that key is cached or not.
    changed: SeqNo,
    /// The cached ranges of each key. A key's ranges are sorted, and don't overlap.
    keys: HashMap<ElementPrefix, Vec<CachedRangeSlot>, RandomState>,
}

struct CachedRangeSlot {
    cached_range: Arc<CachedRange>,
    /// The cached range is valid from this read version on.
    since: SeqNo,
    is_used: bool,
}

impl CachedRangeSlot {
    fn weight(&self, prefix: &ElementPrefix) -> usize {
        ENTRY_BYTES + prefix.as_bytes().len() + self.cached_range.memory_bytes()
    }

    fn read_at(&mut self, version: SeqNo) -> Option<Arc<CachedRange>> {
        self.is_used = true;
        (self.since <= version).then(|| self.cached_range.clone())
    }
}

/// Returns `Ok` with the index of the cached range that contains `address`, or else `Err` with the index of the next range.
fn search(all: &[CachedRangeSlot], address: &[u8]) -> Result<usize, usize> {
    let index = all.partition_point(|cached| *cached.cached_range.addresses.end <= *address);
    if all.get(index).is_some_and(|cached| *cached.cached_range.addresses.start <= *address) {
        Ok(index)
    } else {
        Err(index)
    }
}

impl ElementCache {
    pub(crate) fn new(max_bytes: u64) -> Self {
        let max_bytes = usize::try_from(max_bytes).unwrap_or(usize::MAX);
        let shards = (0..=max_bytes / SHARD_BYTES).map(|_| Mutex::default()).collect();
        Self { shards, hasher: RandomState::default(), max_bytes, bytes: 0.into(), hand: 0.into() }
    }

    fn shard(&self, prefix: &ElementPrefix) -> &Mutex<ElementShard> {
        &self.shards[self.hasher.hash_one(prefix) as usize % self.shards.len()]
    }

    /// Whether the cache is at its limit, or an eviction has only just made some space.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes.load(Relaxed) >= self.max_bytes - self.max_bytes / 16
    }

    /// Returns the cached range that contains `address`, if that range is valid at the read version `version`.
    pub(crate) fn around(&self, prefix: &ElementPrefix, address: &[u8], version: SeqNo) -> Option<Arc<CachedRange>> {
        let mut shard = self.shard(prefix).lock();
        let all = shard.keys.get_mut(prefix)?;
        let index = search(all, address).ok()?;
        all[index].read_at(version)
    }

    /// Returns the first cached range that a scan of `range` would reach, if that cached range is valid at `version`.
    pub(crate) fn first_in(
        &self,
        prefix: &ElementPrefix,
        range: &Addresses,
        is_reverse: bool,
        version: SeqNo,
    ) -> Option<Arc<CachedRange>> {
        let mut shard = self.shard(prefix).lock();
        let all = shard.keys.get_mut(prefix)?;
        let index = match is_reverse {
            false => all.partition_point(|cached| cached.cached_range.addresses.end <= range.start),
            true => all.partition_point(|cached| cached.cached_range.addresses.start < range.end).checked_sub(1)?,
        };
        let cached = all.get_mut(index)?;
        let Addresses { start, end } = &cached.cached_range.addresses;
        if *start < range.end && range.start < *end { cached.read_at(version) } else { None }
    }

    /// Caches a range that was read at `version`. Does nothing if a later write has changed any key in the same cache shard, or if
    /// another scan has already cached an overlapping range.
    pub(crate) fn keep(&self, prefix: &ElementPrefix, cached_range: CachedRange, version: SeqNo) {
        let mut shard = self.shard(prefix).lock();
        if shard.changed > version || cached_range.addresses.is_empty() {
            return;
        }
        let all = shard.keys.entry(prefix.clone()).or_default();
        let Err(index) = search(all, &cached_range.addresses.start) else { return };
        let overlaps =
            all.get(index).is_some_and(|next| next.cached_range.addresses.start < cached_range.addresses.end);
        if overlaps {
            return;
        }
        let cached = CachedRangeSlot { cached_range: cached_range.into(), since: version, is_used: false };
        self.bytes.fetch_add(cached.weight(prefix), Relaxed);
        all.insert(index, cached);
        self.join_with_previous(prefix, all, index + 1);
        self.join_with_previous(prefix, all, index);
        if all.len() > MAX_CACHED_RANGES {
            self.release(prefix, &all.remove(fastrand::usize(..MAX_CACHED_RANGES)));
        }
        drop(shard);
        self.evict();
    }

    fn join_with_previous(&self, prefix: &ElementPrefix, all: &mut Vec<CachedRangeSlot>, index: usize) {
        if (1..all.len()).contains(&index) && all[index - 1].cached_range.can_append(&all[index].cached_range) {
            let next = all.remove(index);
            self.release(prefix, &next);
            all[index - 1].is_used |= next.is_used;
            self.change(&mut all[index - 1], next.since, |cached_range| cached_range.append(&next.cached_range));
        }
    }

    fn change(&self, cached: &mut CachedRangeSlot, since: SeqNo, change: impl FnOnce(&mut CachedRange)) {
        self.bytes.fetch_sub(cached.cached_range.memory_bytes(), Relaxed);
        change(Arc::make_mut(&mut cached.cached_range));
        self.bytes.fetch_add(cached.cached_range.memory_bytes(), Relaxed);
        cached.since = cached.since.max(since);
    }

    fn release(&self, prefix: &ElementPrefix, dropped: &CachedRangeSlot) {
        self.bytes.fetch_sub(dropped.weight(prefix), Relaxed);
    }

    /// Begins a write to a key that readers will see from `version` on. Returns whether the key has cached ranges. If so, the
    /// caller must [`put`](Self::put) each record that it writes.
    pub(crate) fn begin_write(&self, prefix: &ElementPrefix, version: SeqNo) -> bool {
        let mut shard = self.shard(prefix).lock();
        shard.changed = version;
        shard.keys.contains_key(prefix)
    }

    /// Like [`begin_write`](Self::begin_write), but drops all cached ranges of the key, so that the caller need not correct them.
    pub(crate) fn forget(&self, prefix: &ElementPrefix, version: SeqNo) {
        self.begin_write(prefix, version);
        let dropped = self.shard(prefix).lock().keys.remove(prefix);
        dropped.iter().flatten().for_each(|cached| self.release(prefix, cached));
    }

    /// Writes a record to the cached range that contains its address, or removes the record if `encoding` is `None`. Returns whether
    /// the key still has cached ranges.
    ///
    /// A range that becomes empty or too large is dropped. As a side effect, reads of a queue reach the engine now and then, which
    /// lets them find the tombstones of popped elements and record them as [empty ranges](super::empty_ranges).
    pub(crate) fn put(&self, prefix: &ElementPrefix, address: &[u8], encoding: Option<&[u8]>) -> bool {
        let mut shard = self.shard(prefix).lock();
        let version = shard.changed;
        let Some(all) = shard.keys.get_mut(prefix) else { return false };
        let Ok(index) = search(all, address) else { return true };
        let fits = encoding.unwrap_or_default().len() <= CachedRange::MAX_RECORD_BYTES
            && all[index].cached_range.used_bytes() < 2 * CachedRange::FULL_BYTES;
        if fits {
            self.change(&mut all[index], version, |cached_range| cached_range.put(address, encoding));
        }
        if !fits || all[index].cached_range.is_empty() {
            self.release(prefix, &all.remove(index));
            all.shrink_to(4 * all.len());
        }
        if all.is_empty() {
            shard.keys.remove(prefix);
            return false;
        }
        drop(shard);
        self.evict();
        true
    }

    fn evict(&self) {
        // CLOCK eviction. The hand visits all cache shards at most twice: the first pass clears `is_used`, and the second drops each
        // cached range that was not used since.
        for _ in (0..2 * self.shards.len()).take_while(|_| self.bytes.load(Relaxed) > self.max_bytes) {
            let keys = &mut self.shards[self.hand.fetch_add(1, Relaxed) % self.shards.len()].lock().keys;
            keys.retain(|prefix, all| {
                for unused in all.extract_if(.., |cached| !std::mem::take(&mut cached.is_used)) {
                    self.release(prefix, &unused);
                }
                all.shrink_to(4 * all.len());
                !all.is_empty()
            });
            keys.shrink_to(2 * keys.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cached_range(address: u8) -> CachedRange {
        let mut cached_range = CachedRange::default();
        cached_range.push(&[address], &[0; 1_000], false);
        cached_range.take(vec![address]..vec![address + 1])
    }

    #[test]
    fn memory_stays_bounded_and_a_used_cached_range_stays() {
        let cache = ElementCache::new(2 * SHARD_BYTES as u64);
        let used = ElementPrefix::new("used");
        cache.keep(&used, cached_range(0), 0);
        let mut random = fastrand::Rng::with_seed(1);
        for version in 1..3_000 {
            assert!(cache.around(&used, &[0], version).is_some());
            let prefix = ElementPrefix::new(&random.u8(..20).to_string());
            let address = random.u8(..40);
            match random.u8(..50) {
                0 => cache.forget(&prefix, version),
                1..15 if cache.begin_write(&prefix, version) => {
                    cache.put(&prefix, &[address], random.bool().then_some(&[0; 2_000]));
                }
                _ => cache.keep(&prefix, cached_range(address), version),
            }
            let mut bytes = 0;
            for shard in &cache.shards {
                for (prefix, all) in &shard.lock().keys {
                    bytes += all.iter().map(|cached| cached.weight(prefix)).sum::<usize>();
                }
            }
            assert_eq!(bytes, cache.bytes.load(Relaxed));
            assert!(bytes <= cache.max_bytes);
        }
        assert!(cache.hand.load(Relaxed) > cache.shards.len(), "the cache was full");
    }

    #[test]
    fn key_keeps_a_bounded_number_of_cached_ranges() {
        let cache = ElementCache::new(64 << 20);
        let prefix = ElementPrefix::new("k");
        let address = |number: usize| number.to_be_bytes().to_vec();
        for count in [MAX_CACHED_RANGES, MAX_CACHED_RANGES + 1] {
            let starts = (0..count).map(|index| 2 * index);
            for start in starts.clone() {
                cache.keep(&prefix, CachedRange::default().take(address(start)..address(start + 1)), 0);
            }
            assert_eq!(starts.filter_map(|start| cache.around(&prefix, &address(start), 0)).count(), MAX_CACHED_RANGES);
        }
        cache.forget(&prefix, 1);
        assert_eq!(cache.bytes.load(Relaxed), 0);
    }
}
