//! A [versioned cache](super::versioned_cache) for sibling dots: for keys with one value that never expires, the op
//! that wrote it. A write that replaces the value need not know more. An entry takes a third of the memory of a hot
//! key, so every such key is cached that is written or looked up for a write.
//!
//! Keys are identified by 128 bits of hashes with random seeds: among a billion keys, two collide with a probability of
//! 10⁻²¹.

use std::hash::{BuildHasher, RandomState};

use quick_cache::UnitWeighter;

use super::versioned_cache::VersionedCache;
use crate::causality::Dot;
use crate::replica::Siblings;

/// The memory of an entry: hash, position, dot, and its slot in the cache.
const ENTRY_BYTES: u64 = 80;

/// The op that wrote the value of a key, if the key has exactly one and it never expires.
pub(super) fn only(siblings: &Siblings) -> Option<Dot> {
    siblings.latest().filter(|only| siblings.len() == 1 && only.expiry.end().is_none()).map(|sibling| sibling.dot)
}

pub(super) struct OnlyDotCache {
    cache: VersionedCache<u128, Dot, UnitWeighter>,
    seeds: [RandomState; 2],
}

impl OnlyDotCache {
    pub(super) fn new(bytes: u64) -> Self {
        let entries = bytes / ENTRY_BYTES;
        Self {
            cache: VersionedCache::new(entries, entries, &UnitWeighter),
            seeds: [RandomState::new(), RandomState::new()],
        }
    }

    /// The op that wrote the only value of `key` in the state at `position`, if it is cached.
    pub(super) fn get(&self, key: &str, position: u64) -> Option<Dot> {
        let (shard, hash) = self.hashes(key);
        self.cache.shard(shard).get(&hash, position)
    }

    /// Caches a dot that was read from the state at `position`.
    pub(super) fn keep(&self, key: &str, position: u64, dot: Dot) {
        let (shard, hash) = self.hashes(key);
        self.cache.shard(shard).keep(hash, position, &dot);
    }

    /// Updates the cache for a commit up to `position`, before that is visible. `None`: the key has no [`only`] dot.
    pub(super) fn replace(&self, key: &str, position: u64, dot: Option<Dot>) {
        let (shard, hash) = self.hashes(key);
        self.cache.shard(shard).put(hash, position, dot);
    }

    /// The hash that selects the shard, and the one that identifies the key.
    fn hashes(&self, key: &str) -> (u64, u128) {
        let [high, low] = self.seeds.each_ref().map(|seed| seed.hash_one(key));
        (low, u128::from(high) << 64 | u128::from(low))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{Incarnation, NodeId, Origin};

    fn dot(counter: u64) -> Dot {
        Origin::new(NodeId(0), Incarnation(1)).dot(counter)
    }

    #[test]
    fn what_was_read_or_committed_is_found_from_then_on() {
        let only_dots = OnlyDotCache::new(1 << 20);
        only_dots.keep("read", 3, dot(2));
        assert_eq!(only_dots.get("read", 3), Some(dot(2)));
        assert_eq!(only_dots.get("read", 2), None, "nobody looked at what was there before");
        only_dots.replace("read", 4, Some(dot(4)));
        assert_eq!(only_dots.get("read", 3), None);
        assert_eq!(only_dots.get("read", 4), Some(dot(4)));
        only_dots.replace("read", 5, None);
        assert_eq!(only_dots.get("read", 9), None);
    }

    #[test]
    fn what_was_read_before_a_commit_is_not_kept_after_it() {
        let only_dots = OnlyDotCache::new(1 << 20);
        only_dots.replace("k", 4, None);
        only_dots.keep("k", 3, dot(2));
        assert_eq!(only_dots.get("k", 4), None);
    }

    #[test]
    fn memory_is_bounded() {
        let only_dots = OnlyDotCache::new(1 << 20);
        for key in 0..100_000 {
            only_dots.keep(&format!("key {key}"), 1, dot(1));
        }
        let (_, cache) = only_dots.cache.size();
        assert!(cache as u64 <= (1 << 20) / ENTRY_BYTES && cache > 6_000, "{cache}");
    }
}
