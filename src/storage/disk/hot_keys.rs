//! A [versioned cache](super::versioned_cache) for the siblings of frequently read keys. Only reads add entries.

use std::hash::{BuildHasher, RandomState};

use quick_cache::Weighter;

use super::versioned_cache::{VersionedCache, VersionedEntry};
use crate::replica::{Key, Sibling, Siblings};

/// The memory that an entry takes besides its text: a slot of the cache, allocations, fields of siblings.
const ENTRY_BYTES: usize = 128;
const SIBLING_BYTES: usize = size_of::<Sibling>() + 16;

pub(super) struct HotKeyCache {
    cache: VersionedCache<Key, Siblings, StateWeighter>,
    hasher: RandomState,
}

#[derive(Clone)]
struct StateWeighter;

impl Weighter<Key, VersionedEntry<Siblings>> for StateWeighter {
    fn weight(&self, key: &Key, state: &VersionedEntry<Siblings>) -> u64 {
        let values = state.value.iter().map(|sibling| sibling.value.size() + SIBLING_BYTES);
        (ENTRY_BYTES + key.len() + values.sum::<usize>()) as u64
    }
}

impl HotKeyCache {
    pub(super) fn new(bytes: u64) -> Self {
        Self {
            cache: VersionedCache::new(bytes, bytes / (2 * ENTRY_BYTES as u64), &StateWeighter),
            hasher: RandomState::new(),
        }
    }

    /// The siblings of `key` in the state at `position`, if they are cached.
    pub(super) fn get(&self, key: &str, position: u64) -> Option<Siblings> {
        self.cache.shard(self.hasher.hash_one(key)).get(key, position)
    }

    /// Caches siblings that were read from the state at `position`.
    pub(super) fn keep(&self, key: &str, position: u64, siblings: &Siblings) {
        self.cache.shard(self.hasher.hash_one(key)).keep(key, position, siblings);
    }

    /// Updates the cache for a commit up to `position`, before that is visible. Siblings without all their values are
    /// not cached.
    pub(super) fn replace(&self, key: &str, position: u64, siblings: &Siblings) {
        let mut shard = self.cache.shard(self.hasher.hash_one(key));
        if siblings.iter().all(Sibling::has_value) {
            shard.replace(key, position, siblings);
        } else {
            shard.put(key.into(), position, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{Hlc, Incarnation, NodeId, Origin};

    fn written_at(position: u64) -> Siblings {
        let dot = Origin::new(NodeId(0), Incarnation(1)).dot(position);
        Siblings::new(vec![Sibling::new(dot, Hlc(position), position, "v".into())])
    }

    #[test]
    fn what_was_read_is_found_from_then_on() {
        let hot = HotKeyCache::new(1 << 20);
        hot.keep("k", 3, &written_at(2));
        assert_eq!(hot.get("k", 3), Some(written_at(2)));
        assert_eq!(hot.get("k", 9), Some(written_at(2)));
        assert_eq!(hot.get("k", 2), None, "nobody looked at what was there before");
        assert_eq!(hot.get("other", 3), None);
    }

    #[test]
    fn an_older_read_version_does_not_see_a_commit() {
        let hot = HotKeyCache::new(1 << 20);
        hot.keep("k", 3, &written_at(2));
        hot.replace("k", 4, &written_at(4));
        assert_eq!(hot.get("k", 3), None);
        assert_eq!(hot.get("k", 4), Some(written_at(4)));
    }

    #[test]
    fn what_was_read_before_a_commit_is_not_kept_after_it() {
        let hot = HotKeyCache::new(1 << 20);
        hot.replace("k", 4, &written_at(4));
        hot.keep("k", 3, &written_at(2));
        assert_eq!(hot.get("k", 4), None);
        hot.keep("k", 4, &written_at(4));
        assert_eq!(hot.get("k", 4), Some(written_at(4)));
    }

    #[test]
    fn a_key_that_is_not_there_is_a_state_too() {
        let hot = HotKeyCache::new(1 << 20);
        hot.keep("k", 3, &Siblings::default());
        assert_eq!(hot.get("k", 3), Some(Siblings::default()));
    }

    #[test]
    fn memory_is_bounded() {
        let hot = HotKeyCache::new(1 << 20);
        for key in 0..100_000 {
            hot.keep(&format!("key {key}"), 1, &written_at(1));
        }
        let (weight, _) = hot.cache.size();
        assert!(weight <= 1 << 20 && weight > 1 << 19, "{weight}");
    }
}
