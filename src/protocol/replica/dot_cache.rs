//! The dot cache maps a written key to the dot of its value, if the key has one short value that never expires. A write that
//! replaces the value needs only that dot, and so does not read the store. That doubles the throughput of writes that replace many
//! keys each.
//!
//! The cache reflects all staged ops. It consists of hash tables (*shards*), and a full shard is cleared. Keys are identified by 96
//! bits of a hash with a random seed: a lookup in a full shard meets another key's entry with a probability below 10⁻²⁵.

use std::hint::black_box;

use hashbrown::HashTable;
use siphasher::sip128::SipHasher13;

use super::Seed;
use super::staged_keys::SiblingDots;
use crate::causality::{Dot, Incarnation, NodeId, Origin};
use crate::types::{Expiry, Key, KeySummary, Siblings};

/// The memory of one hash table (shard) at its full size. The table needs one control byte for each slot, besides the entry.
const SHARD_BYTES: usize = 4_096 * (size_of::<CachedDot>() + 1);
/// The [`KeySummary`] that all keys in the cache share: one short value that never expires.
const PLAIN: KeySummary = KeySummary {
    values: 1,
    reap_time: None,
    has_large_value: false,
    has_new_forms: false,
    shown_until: Some(Expiry::UNSET.at),
};

#[derive(Debug)]
pub(super) struct DotCache {
    shards: Vec<HashTable<CachedDot>>,
    hasher: SipHasher13,
}

/// An entry of the cache. It stores the fields of the dot separately, to avoid padding.
#[derive(Debug)]
struct CachedDot {
    key: KeyHash,
    node: NodeId,
    incarnation: Incarnation,
    counter: u64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct KeyHash([u32; 3]);

impl KeyHash {
    fn for_table(self) -> u64 {
        u64::from(self.0[0]) << 32 | u64::from(self.0[1])
    }
}

impl DotCache {
    pub(super) fn new(bytes: u64, seed: Seed) -> Self {
        let shards = (0..bytes / SHARD_BYTES as u64).map(|_| HashTable::new()).collect();
        Self { shards, hasher: SipHasher13::new_with_keys(seed.boot, seed.random) }
    }

    pub(super) fn get(&self, key: &str) -> Option<SiblingDots> {
        let CachedDot { node, incarnation, counter, .. } = *self.find(self.locate(key)?)?;
        Some(SiblingDots { dots: vec![Origin::new(node, incarnation).dot(counter)], summary: PLAIN })
    }

    /// Prefetches the entries of these keys into the CPU cache. The loop does little else, so that the CPU can run the loads in
    /// parallel.
    pub(super) fn prefetch<'k>(&self, keys: impl ExactSizeIterator<Item = &'k Key>) {
        if keys.len() > 1 {
            let places: Vec<_> = keys.filter_map(|key| self.locate(key)).collect();
            black_box(places.into_iter().filter_map(|place| self.find(place)).count());
        }
    }

    pub(super) fn replace(&mut self, key: &str, siblings: &Siblings, summary: KeySummary) {
        let Some((shard, key)) = self.locate(key) else { return };
        let shard = &mut self.shards[shard];
        let only = siblings.latest().filter(|it| siblings.len() == 1 && it.meta.is_none() && summary == PLAIN);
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

    pub(super) fn memory_bytes(&self) -> usize {
        self.shards.iter().map(HashTable::allocation_size).sum()
    }

    pub(super) fn clear(&mut self) {
        self.shards.fill_with(HashTable::new);
    }

    fn find(&self, (shard, key): (usize, KeyHash)) -> Option<&CachedDot> {
        self.shards[shard].find(key.for_table(), |entry| entry.key == key)
    }

    /// Returns a key's shard and hash; `None` if the cache has no memory.
    fn locate(&self, key: &str) -> Option<(usize, KeyHash)> {
        let (high, low) = self.hasher.hash(key.as_bytes()).as_u64();
        let shard = (low as u32).checked_rem(self.shards.len() as u32)? as usize;
        Some((shard, KeyHash([high >> 32, high, low >> 32].map(|bits| bits as u32))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::Hlc;
    use crate::types::Sibling;

    fn siblings(counters: &[u64]) -> Siblings {
        let origin = Origin::new(NodeId(3), Incarnation(7));
        Siblings::new(counters.iter().map(|at| Sibling::new(origin.dot(*at), Hlc(1), *at, "v".into())).collect())
    }

    #[test]
    fn only_single_value_keys_are_cached() {
        let mut cache = DotCache::new(1 << 20, Seed { boot: 1, random: 2 });
        for state in [&[1][..], &[2], &[2, 3], &[4], &[]].map(siblings) {
            cache.replace("k", &state, state.summary());
            assert_eq!(cache.get("k"), (state.len() == 1).then(|| (&state).into()));
            assert_eq!(cache.get("other"), None);
        }
    }

    #[test]
    fn memory_is_bounded() {
        let mut cache = DotCache::new(1 << 20, Seed { boot: 1, random: 2 });
        for key in 0..100_000 {
            cache.replace(&key.to_string(), &siblings(&[1]), PLAIN);
            cache.replace(&(key / 3).to_string(), &siblings(&[]), KeySummary::default());
        }
        assert!(cache.get("99999").is_some());
        assert!(cache.memory_bytes() <= 1 << 20, "{}", cache.memory_bytes());
    }
}
