//! The dot cache: for written keys with one short value that never expires, the op that wrote it. A write that replaces the
//! value need not know more.
//!
//! Only commits change the cache, and only the replica reads it, which always wants the newest state. So entries need no
//! versions. A shard that is full starts again empty.
//!
//! Keys are identified by 96 bits of hashes with random seeds. A lookup in a full shard meets another key's entry with a
//! probability below 10⁻²⁵.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};

use hashbrown::HashTable;

use crate::causality::{Dot, Incarnation, NodeId, Origin};
use crate::replica::{KeySummary, SiblingDots, Siblings};

/// The memory of a shard at its full size. Each slot has a control byte.
const SHARD_BYTES: usize = 4_096 * (size_of::<CachedDot>() + 1);
/// The summary of all cached keys.
const PLAIN: KeySummary = KeySummary { values: 1, removal: None, has_large_value: false };

pub(super) struct OnlyDotCache {
    shards: Vec<Mutex<HashTable<CachedDot>>>,
    seeds: [RandomState; 2],
}

/// The dot is split up to avoid padding.
struct CachedDot {
    key: KeyHash,
    node: NodeId,
    incarnation: Incarnation,
    counter: u64,
}

#[derive(Clone, Copy, PartialEq)]
struct KeyHash([u32; 3]);

impl KeyHash {
    fn for_table(self) -> u64 {
        u64::from(self.0[0]) << 32 | u64::from(self.0[1])
    }
}

impl OnlyDotCache {
    pub(super) fn new(bytes: u64) -> Self {
        let shards = (0..bytes / SHARD_BYTES as u64).map(|_| Mutex::default()).collect();
        Self { shards, seeds: Default::default() }
    }

    pub(super) fn get(&self, key: &str) -> Option<SiblingDots> {
        let (shard, key) = self.shard(key)?;
        let CachedDot { node, incarnation, counter, .. } = *shard.find(key.for_table(), |entry| entry.key == key)?;
        Some(SiblingDots { dots: vec![Origin::new(node, incarnation).dot(counter)], summary: PLAIN })
    }

    /// Notes the siblings that a commit gives a key.
    pub(super) fn replace(&self, key: &str, siblings: &Siblings) {
        let Some((mut shard, key)) = self.shard(key) else { return };
        let only = siblings.latest().filter(|_| siblings.len() == 1 && siblings.summary() == PLAIN);
        let new = only.map(|only| {
            let Dot { origin: Origin { node, incarnation }, counter } = only.dot;
            CachedDot { key, node, incarnation, counter }
        });
        match (shard.find_entry(key.for_table(), |entry| entry.key == key), new) {
            (Ok(mut entry), Some(new)) => *entry.get_mut() = new,
            (Ok(entry), None) => drop(entry.remove()),
            (Err(_), Some(new)) => {
                if shard.len() == shard.capacity() && shard.allocation_size() >= SHARD_BYTES {
                    shard.clear();
                }
                shard.insert_unique(key.for_table(), new, |entry| entry.key.for_table());
            }
            (Err(_), None) => {}
        }
    }

    /// Returns `None` if the cache has no memory.
    fn shard(&self, key: &str) -> Option<(MutexGuard<'_, HashTable<CachedDot>>, KeyHash)> {
        let [high, low] = self.seeds.each_ref().map(|seed| seed.hash_one(key));
        let shard = &self.shards[(low as u32).checked_rem(self.shards.len() as u32)? as usize];
        let hash = KeyHash([high >> 32, high, low >> 32].map(|bits| bits as u32));
        // No commit follows one that panicked.
        Some((shard.lock().unwrap_or_else(PoisonError::into_inner), hash))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::Hlc;
    use crate::replica::Sibling;

    fn siblings(counters: &[u64]) -> Siblings {
        let origin = Origin::new(NodeId(3), Incarnation(7));
        Siblings::new(counters.iter().map(|at| Sibling::new(origin.dot(*at), Hlc(1), *at, "v".into())).collect())
    }

    #[test]
    fn a_key_is_cached_while_it_has_one_value() {
        let cache = OnlyDotCache::new(1 << 20);
        for state in [&[1][..], &[2], &[2, 3], &[4], &[]].map(siblings) {
            cache.replace("k", &state);
            assert_eq!(cache.get("k"), (state.len() == 1).then(|| (&state).into()));
            assert_eq!(cache.get("other"), None);
        }
    }

    #[test]
    fn memory_is_bounded() {
        let cache = OnlyDotCache::new(1 << 20);
        for key in 0..100_000 {
            cache.replace(&key.to_string(), &siblings(&[1]));
            cache.replace(&(key / 3).to_string(), &siblings(&[]));
        }
        assert!(cache.get("99999").is_some());
        let bytes: usize = cache.shards.iter().map(|shard| shard.lock().expect("it is free").allocation_size()).sum();
        assert!(bytes <= 1 << 20, "{bytes}");
    }
}
