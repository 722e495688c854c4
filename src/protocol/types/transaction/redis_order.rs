//! The order in which Redis 7.0 lists small collections. Redis promises no order, but applications rely on this one.
//!
//! A hash lists its fields in the order of insertion. Each new field gets a sequence number, its
//! [ordinal](crate::types::Meta::ordinal), and keeps it through later writes. Fields with equal ordinals sort by name. The highest
//! ordinal so far is stored in the *heads*, the siblings that represent the hash in its key's record.
//!
//! ```text
//! command                     head   fields
//! HSET h z 1 a 1              2      z: 1, a: 2
//! HINCRBY h z 1               2      z: 1, a: 2
//! HDEL h z, HSET h z 1        3      a: 2, z: 3
//! HSET h y 1 | HSET h b 1     4, 4   a: 2, z: 3, b: 4, y: 4     (concurrent)
//! ```

use super::keyspace::Keyspace;
use super::limits::Result;
use super::walk::Elements;
use crate::types::record::{CollectionType, NameRange, whole_number};
use crate::types::view::{Element, ElementRef};

/// Redis' default for `hash-max-listpack-entries` and for `set-max-intset-entries`. In Redis, larger collections have no
/// predictable order.
pub const MAX_SORTED_ELEMENTS: usize = 512;
/// The maximum total size of the names and values that a sort holds in memory. It is large enough for every hash whose order of
/// insertion Redis keeps, because such a hash has at most 64 KiB.
const MAX_SORTED_BYTES: usize = 256 << 10;

impl Keyspace<'_> {
    /// Iterates over all elements by name, for a caller that will read them all.
    pub fn all_elements(&self, key: &str, kind: CollectionType) -> Result<Elements<'_>> {
        let item = self.collection(key, kind)?;
        self.expect_work(item.as_ref().and_then(|item| item.collection()?.count).unwrap_or(0))?;
        Ok(self.elements_of(key, item.as_ref(), &NameRange::of(kind)))
    }

    /// Iterates over all elements: [sorted](sort_in_redis_order) if the collection is small, and otherwise by name.
    pub fn elements_in_redis_order(&self, key: &str, kind: CollectionType) -> Result<Elements<'_>> {
        let mut rest = self.elements(key, kind, &NameRange::of(kind))?;
        let mut first = Vec::new();
        let mut bytes = 0;
        while is_small(first.len(), bytes) {
            let Some(element) = rest.next().transpose()? else {
                sort_in_redis_order(&mut first);
                return Ok(Elements::new(first.into_iter().map(Ok)));
            };
            bytes += bytes_of(element.borrowed());
            first.push(element);
        }
        Ok(Elements::new(first.into_iter().map(Ok).chain(rest)))
    }
}

/// Finds the order in which Redis lists a small collection: a hash by insertion, a set of integers by value, and a sorted set by
/// score. Any other collection keeps its order.
pub struct RedisOrder {
    kind: CollectionType,
    bytes: usize,
    /// The sort key and the index of each element; `None` once it is clear that the collection will not be sorted.
    keys: Option<Vec<(u64, usize)>>,
}

impl RedisOrder {
    pub fn new(kind: CollectionType) -> Self {
        Self { kind, bytes: 0, keys: Some(Vec::with_capacity(16)) }
    }

    /// Records the next element. The caller must pass the elements in the order of their names.
    #[inline]
    pub fn record(&mut self, element: ElementRef<'_>) {
        let Some(keys) = &mut self.keys else { return };
        self.bytes += bytes_of(element);
        let key = match self.kind {
            CollectionType::Hash => Some(element.ordinal),
            CollectionType::Set => whole_number(element.name).map(|number| number.abs_diff(i64::MIN)),
            CollectionType::SortedSet => Some(u64::from_be_bytes(element.score().to_bytes())),
            CollectionType::List | CollectionType::Stream => None,
        };
        match key.filter(|_| is_small(keys.len() + 1, self.bytes)) {
            Some(key) => keys.push((key, keys.len())),
            None => self.keys = None,
        }
    }

    /// Sorts `items` into the order in which Redis would return them. Before the call, item N must belong to the Nth recorded element.
    pub fn sort<T: Clone>(self, items: &mut Vec<T>) {
        if let Some(mut keys) = self.keys {
            keys.sort_by_key(|(key, _)| *key);
            *items = keys.into_iter().map(|(_, index)| items[index].clone()).collect();
        }
    }
}

/// Sorts elements into their [`RedisOrder`].
pub fn sort_in_redis_order(elements: &mut Vec<Element>) {
    let Some(kind) = elements.first().map(|first| first.address.kind()) else { return };
    if kind == CollectionType::SortedSet {
        // `RedisOrder` needs the members in the order of their names. The store shortens long names by a hash, so it may return
        // those in another order.
        elements.sort_by(|one, other| one.name.cmp(&other.name));
    }
    let mut order = RedisOrder::new(kind);
    elements.iter().for_each(|element| order.record(element.borrowed()));
    order.sort(elements);
}

fn is_small(count: usize, bytes: usize) -> bool {
    count <= MAX_SORTED_ELEMENTS && bytes <= MAX_SORTED_BYTES
}

fn bytes_of(element: ElementRef<'_>) -> usize {
    element.name.len() + element.value.len()
}
