//! A sorted map whose clones share unchanged chunks of entries. A change copies only one chunk. So adding one entry to a clone, as
//! a node does for a new incarnation, costs the same however many entries there are.

use std::sync::Arc;

/// The maximum number of entries in a chunk.
const CHUNK: usize = 256;

/// How many entries the capacity of a chunk grows by.
const GROWTH: usize = CHUNK / 8;

#[derive(Clone, Debug)]
pub(super) struct ChunkedMap<K, V> {
    /// In order of keys; no chunk is empty.
    chunks: Vec<Chunk<K, V>>,
    len: usize,
}

#[derive(Clone, Debug)]
struct Chunk<K, V> {
    /// The key of the first entry, so that a search need not read `entries`.
    first: K,
    entries: Arc<Vec<(K, V)>>,
}

impl<K, V> Default for ChunkedMap<K, V> {
    fn default() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }
}

impl<K: Ord + Copy, V: Clone> ChunkedMap<K, V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: K) -> Option<&V> {
        let entries = &*self.chunks.get(self.chunk(key))?.entries;
        entries.binary_search_by_key(&key, |(key, _)| *key).ok().map(|place| &entries[place].1)
    }

    /// Inserts an entry, or replaces the value of `key` if the map has one.
    pub(super) fn insert(&mut self, key: K, value: V) {
        let number = self.chunk(key);
        let Some(chunk) = self.chunks.get_mut(number) else {
            self.put_chunk(0, vec![(key, value)]);
            self.len = 1;
            return;
        };
        let entries = Arc::make_mut(&mut chunk.entries);
        match entries.binary_search_by_key(&key, |(key, _)| *key) {
            Ok(place) => entries[place].1 = value,
            // The key comes after all keys of a full chunk. Start a new chunk instead of splitting, so that chunks stay full when
            // keys arrive in order.
            Err(CHUNK) => {
                self.put_chunk(number + 1, vec![(key, value)]);
                self.len += 1;
            }
            Err(_) if entries.len() == CHUNK => {
                let rest = entries.split_off(CHUNK / 2);
                entries.shrink_to(CHUNK / 2 + GROWTH);
                self.put_chunk(number + 1, rest);
                self.insert(key, value);
            }
            Err(place) => {
                if entries.len() == entries.capacity() {
                    entries.reserve_exact(GROWTH);
                }
                entries.insert(place, (key, value));
                chunk.first = entries[0].0;
                self.len += 1;
            }
        }
    }

    fn put_chunk(&mut self, number: usize, entries: Vec<(K, V)>) {
        self.chunks.insert(number, Chunk { first: entries[0].0, entries: Arc::new(entries) });
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (K, &V)> {
        self.chunks.iter().flat_map(|chunk| &*chunk.entries).map(|(key, value)| (*key, value))
    }

    /// The entries from `key` on.
    pub(super) fn from(&self, key: K) -> impl Iterator<Item = (K, &V)> {
        let (first, others) = match &self.chunks[self.chunk(key)..] {
            [first, others @ ..] => (&**first.entries, others),
            [] => (&[][..], &[][..]),
        };
        let first = &first[first.partition_point(|(other, _)| *other < key)..];
        first.iter().chain(others.iter().flat_map(|chunk| &*chunk.entries)).map(|(key, value)| (*key, value))
    }

    /// The last entry up to `key`, inclusive.
    pub(super) fn last_up_to(&self, key: K) -> Option<(K, &V)> {
        let entries = &*self.chunks.get(self.chunk(key))?.entries;
        let behind = entries.partition_point(|(other, _)| *other <= key);
        entries[..behind].last().map(|(key, value)| (*key, value))
    }

    /// The index of the chunk that has `key`, or would get it.
    fn chunk(&self, key: K) -> usize {
        self.chunks.partition_point(|chunk| chunk.first <= key).saturating_sub(1)
    }
}
