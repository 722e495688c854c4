//! The order in which Redis 7.0 lists small collections. It promises none, but programs rely on it.
//!
//! A hash lists its fields in the order of insertion. A new field gets the next [ordinal](crate::types::Meta::ordinal) after
//! those in the heads, and later writes of the field copy it. Names decide between equal ordinals.
//!
//! ```text
//! command                     head   fields
//! HSET h z 1 a 1              2      z: 1, a: 2
//! HINCRBY h z 1               2      z: 1, a: 2
//! HDEL h z, HSET h z 1        3      a: 2, z: 3
//! HSET h y 1 | HSET h b 1     4, 4   a: 2, z: 3, b: 4, y: 4     (concurrent)
//! ```

use super::elements::Elements;
use super::keyspace::Keyspace;
use super::limits::Result;
use crate::types::record::{CollectionType, NameRange, whole_number};
use crate::types::view::Element;

/// Redis' default for `hash-max-listpack-entries` and for `set-max-intset-entries`. Larger collections have no order there.
pub const MAX_SORTED_ELEMENTS: usize = 512;
/// Limits the names and values that a sort holds in memory. A hash that has an order in Redis has at most 64 KiB.
const MAX_SORTED_BYTES: usize = 256 << 10;

impl Keyspace<'_> {
    /// Iterates over all elements: [sorted](sort_in_redis_order) if the collection is small, and otherwise by name.
    pub fn elements_in_redis_order(&self, key: &str, kind: CollectionType) -> Result<Elements<'_>> {
        let mut rest = self.elements(key, kind, &NameRange::of(kind))?;
        let mut first = Vec::new();
        let mut bytes = 0;
        while is_small(first.len(), bytes) {
            let Some(element) = rest.next().transpose()? else {
                sort_in_redis_order(&mut first);
                return Ok(Box::new(first.into_iter().map(Ok)));
            };
            bytes += bytes_of(&element);
            first.push(element);
        }
        Ok(Box::new(first.into_iter().map(Ok).chain(rest)))
    }
}

/// Sorts the elements of a small collection: fields by insertion, whole numbers in a set by value, and a sorted set by
/// score. All others keep their order.
pub fn sort_in_redis_order(elements: &mut [Element]) {
    let Some(first) = elements.first() else { return };
    if !is_small(elements.len(), elements.iter().map(bytes_of).sum()) {
        return;
    }
    match first.address.kind() {
        CollectionType::Hash => elements.sort_by_key(|field| field.ordinal),
        CollectionType::Set if elements.iter().all(|member| whole_number(&member.name).is_some()) => {
            elements.sort_by_cached_key(|member| whole_number(&member.name));
        }
        CollectionType::SortedSet => elements.sort_by_cached_key(|member| (member.score(), member.name.clone())),
        CollectionType::Set | CollectionType::List | CollectionType::Stream => {}
    }
}

fn is_small(count: usize, bytes: usize) -> bool {
    count <= MAX_SORTED_ELEMENTS && bytes <= MAX_SORTED_BYTES
}

fn bytes_of(element: &Element) -> usize {
    element.name.len() + element.value.len()
}
