//! A versioned cache for the siblings of frequently read keys. Only reads add entries. The cache is split into *shards*, each with
//! its own lock.
//!
//! Promises: readers find what the engine holds at their read version; memory is bounded. Commits and readers hold a
//! shard's lock only for one look-up.
//!
//! An entry is valid from the position at which it was read or written, until a commit writes the key. A commit replaces the entry
//! *before* the commit becomes visible. So a reader of an older state may find an entry that is too new, and then reads from the
//! engine. A reader adds an entry only if no commit has written to the shard since the reader's state. Otherwise the key may have
//! changed meanwhile, and the stale entry would stay.

use std::hash::BuildHasher;

use causeway_protocol::types::{Key, NameRange, RecordGroup, Sibling, Siblings};
use foldhash::quality::RandomState;
use parking_lot::{Mutex, MutexGuard};
use quick_cache::Weighter;
use quick_cache::unsync::{Cache, DefaultLifecycle};

use super::packed::{self, PackedCollection};

/// The number of cache shards. It is low enough that, with the default settings, the largest value fits into one shard.
const SHARDS: u64 = 32;
/// The memory overhead of an entry besides its key and values: a slot of the cache, allocations, and fields of siblings.
const ENTRY_BYTES: usize = 160;
const SIBLING_BYTES: usize = size_of::<Sibling>() + 16;

fn memory_bytes(siblings: &Siblings) -> usize {
    siblings.iter().map(|sibling| sibling.size() + SIBLING_BYTES).sum::<usize>()
        + size_of_val(siblings.element_counts.groups()) * 2
}

fn weight(key: &str, siblings: &Siblings) -> u64 {
    (ENTRY_BYTES + key.len() + memory_bytes(siblings)) as u64
}

pub(crate) struct HotKeyCache {
    shards: Vec<Mutex<CacheShard>>,
    hasher: RandomState,
}

struct CacheShard {
    /// The position of the last commit that wrote a key of this cache shard, cached or not.
    changed: u64,
    /// The highest capacity that `entries` has had.
    peak_bytes: u64,
    entries: CacheEntries,
}

type CacheEntries = Cache<Key, VersionedEntry, StateWeighter, RandomState>;

fn new_entries(bytes: u64) -> CacheEntries {
    let estimate = usize::try_from(bytes).unwrap_or(usize::MAX) / (2 * ENTRY_BYTES);
    Cache::with(estimate, bytes, StateWeighter, RandomState::default(), DefaultLifecycle::default())
}

struct VersionedEntry {
    /// The value is valid for snapshots from this log position on.
    position: u64,
    value: Siblings,
    /// `Some(None)` if the key's collection can't be packed.
    elements: Option<Option<PackedCollection>>,
}

impl VersionedEntry {
    fn new(position: u64, value: &Siblings) -> Self {
        Self { position, value: value.clone(), elements: None }
    }
}

/// What the cache has of a key's small collection.
pub(crate) enum HotCollection {
    Packed(PackedCollection),
    /// Nobody has tried to pack these records yet.
    Unread(RecordGroup),
}

struct StateWeighter;

impl Weighter<Key, VersionedEntry> for StateWeighter {
    fn weight(&self, key: &Key, entry: &VersionedEntry) -> u64 {
        let packed = entry.elements.iter().flatten().map(|packed| packed.memory_bytes());
        weight(key, &entry.value) + packed.sum::<usize>() as u64
    }
}

impl HotKeyCache {
    pub(crate) fn new(bytes: u64) -> Self {
        let shard = |_| CacheShard { changed: 0, peak_bytes: bytes / SHARDS, entries: new_entries(bytes / SHARDS) };
        Self { shards: (0..SHARDS).map(shard).map(Mutex::new).collect(), hasher: RandomState::default() }
    }

    /// Changes the capacity, and evicts what no longer fits.
    pub(crate) fn resize(&self, bytes: u64) {
        let bytes = bytes / SHARDS;
        for shard in &self.shards {
            let CacheShard { peak_bytes, entries, .. } = &mut *shard.lock();
            // A cache keeps the slots of evicted entries, so a much smaller one begins anew.
            if bytes < *peak_bytes - *peak_bytes / 8 {
                *entries = new_entries(bytes);
                *peak_bytes = bytes;
            } else if bytes != entries.capacity() {
                entries.set_capacity(bytes);
                *peak_bytes = bytes.max(*peak_bytes);
            }
        }
    }

    /// The value of `key` in the snapshot at the log position `position`, if it is cached.
    pub(crate) fn get(&self, key: &str, position: u64) -> Option<Siblings> {
        self.shard(key).entries.get(key).filter(|entry| entry.position <= position).map(|entry| entry.value.clone())
    }

    /// Caches a value that was read from the snapshot at the log position `position`, unless a later commit wrote any key in the same
    /// cache shard.
    pub(crate) fn keep(&self, key: &str, position: u64, value: &Siblings) {
        let mut shard = self.shard(key);
        if shard.changed <= position {
            shard.entries.insert(key.into(), VersionedEntry::new(position, value));
        }
    }

    /// Returns the key's collection in the snapshot at `position`, if the key is cached, and a read of `range` can use the packed form.
    pub(crate) fn collection(&self, key: &str, position: u64, range: &NameRange) -> Option<HotCollection> {
        let shard = self.shard(key);
        let entry = shard.entries.peek(key).filter(|entry| entry.position <= position)?;
        let group = packed::small_collection(&entry.value, range)?;
        match &entry.elements {
            None => Some(HotCollection::Unread(group)),
            Some(packed) => packed.clone().map(HotCollection::Packed),
        }
    }

    /// Adds the collection that was read from the snapshot at `position` to its key, unless a later commit has written the key.
    pub(crate) fn keep_collection(&self, key: &str, position: u64, packed: Option<PackedCollection>) {
        let mut shard = self.shard(key);
        if let Some(entry) = shard.entries.peek(key).filter(|entry| entry.position <= position) {
            let entry = VersionedEntry { elements: Some(packed), ..VersionedEntry::new(entry.position, &entry.value) };
            shard.entries.insert(key.into(), entry);
        }
    }

    /// Whether the part of the cache for this key has no space for its value.
    pub(crate) fn is_full_for(&self, key: &str, value: &Siblings) -> bool {
        let entries = &self.shard(key).entries;
        entries.weight() + weight(key, value) > entries.capacity()
    }

    /// Updates the cache for the commit that ends at `position`, before readers see it. `value` is `None` if it is not known.
    pub(crate) fn replace(&self, key: &str, position: u64, value: Option<&Siblings>) {
        let mut shard = self.shard(key);
        shard.changed = position;
        let Some(value) = value else { return drop(shard.entries.remove(key)) };
        let Some(mut entry) = shard.entries.get_mut(key) else { return };
        let newer = VersionedEntry::new(position, value);
        // A longer value is inserted again, because only an insert evicts other entries to keep the cache within its capacity.
        if memory_bytes(value) <= memory_bytes(&entry.value) {
            *entry = newer;
        } else {
            drop(entry);
            shard.entries.insert(key.into(), newer);
        }
    }

    fn shard(&self, key: &str) -> MutexGuard<'_, CacheShard> {
        self.shards[(self.hasher.hash_one(key) % SHARDS) as usize].lock()
    }
}

#[cfg(test)]
mod tests {
    use causeway_protocol::causality::{Hlc, Incarnation, NodeId, Origin};

    use super::*;

    fn written_at(position: u64) -> Siblings {
        let dot = Origin::new(NodeId(0), Incarnation(1)).dot(position);
        Siblings::new(vec![Sibling::new(dot, Hlc(position), position, "v".into())])
    }

    #[test]
    fn cached_key_is_visible_from_its_read_version() {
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
        hot.replace("k", 4, Some(&written_at(4)));
        assert_eq!(hot.get("k", 3), None);
        assert_eq!(hot.get("k", 4), Some(written_at(4)));
    }

    #[test]
    fn stale_read_is_not_cached_after_a_commit() {
        let hot = HotKeyCache::new(1 << 20);
        hot.replace("k", 4, Some(&written_at(4)));
        hot.keep("k", 3, &written_at(2));
        assert_eq!(hot.get("k", 4), None);
        hot.keep("k", 4, &written_at(4));
        assert_eq!(hot.get("k", 4), Some(written_at(4)));
    }

    #[test]
    fn absent_key_is_cached() {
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
        let weight = || hot.shards.iter().map(|shard| shard.lock().entries.weight()).sum::<u64>();
        assert!(weight() <= 1 << 20 && weight() > 1 << 19, "{}", weight());
        let longer =
            Siblings::new(vec![Sibling { value: "v".repeat(2_000).into(), ..written_at(2).as_slice()[0].clone() }]);
        for key in 0..100_000 {
            hot.replace(&format!("key {key}"), 2, Some(&longer));
        }
        assert!(weight() <= 1 << 20, "{} after the values have grown", weight());
        hot.resize(4 << 20);
        (0..100_000).for_each(|key| hot.keep(&format!("key {key}"), 2, &written_at(2)));
        assert!(weight() <= 4 << 20 && weight() > 2 << 20, "{} with more memory", weight());
        hot.resize(7 << 19);
        assert!(weight() <= 7 << 19 && weight() > 2 << 20, "{} with an eighth less", weight());
        hot.resize((7 << 19) - SHARDS);
        assert_eq!(weight(), 0);
    }
}
