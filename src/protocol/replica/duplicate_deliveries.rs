//! Duplicate deliveries: consumers at two nodes have taken the same element. No node can prevent that, but each can tell its
//! operator.
//!
//! A node counts a duplicate delivery if a peer pops an element that is gone already, from a key that the node itself has popped
//! from. The node remembers keys and not elements, so that its bounded memory also covers a long partition. A restart forgets the
//! keys. A read of a stream's consumer group is like a pop: it counts if a concurrent read has delivered the same entry.
//!
//! The count is only a hint. It is too high if an element was gone for another reason, and it misses pops that arrive by state
//! transfer.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64;

use super::effect::Effect;
use crate::causality::Dot;
use crate::types::{Entry, Siblings};

/// The capacity of each of the two sets of keys. So the node remembers at least this many recent keys, and at most twice as many.
const REMEMBERED_KEYS: usize = 16_384;

#[derive(Debug, Default)]
pub(super) struct DuplicateDeliveries {
    /// The hashes of the keys that this node has popped from. The newer set comes first.
    keys: [BTreeSet<u64>; 2],
    pub(super) count: u64,
    pub(super) deliveries: u64,
}

impl DuplicateDeliveries {
    /// Counts the duplicate deliveries in an op's change to one key (`entry`), and returns an effect if there are any. For an op of
    /// this node, it only remembers the key. `before` has the earlier records of the elements that the op changes.
    pub(super) fn record(&mut self, entry: &Entry, before: &[Siblings], is_own: bool) -> Option<Effect> {
        let mut pops = entry.elements.iter().zip(before).filter(|(element, _)| element.is_pop()).peekable();
        if pops.peek().is_none() && !entry.advances_group() {
            return None;
        }
        let hash = xxh3_64(entry.key.as_bytes());
        if is_own {
            let [newer, older] = &mut self.keys;
            newer.insert(hash);
            if newer.len() >= REMEMBERED_KEYS {
                *older = std::mem::take(newer);
            }
            return None;
        }
        if !self.keys.iter().any(|keys| keys.contains(&hash)) {
            return None;
        }
        let lacks_some = |record: &Siblings, dots: &[Dot]| dots.iter().any(|dot| record.get(*dot).is_none());
        let duplicates = pops.filter(|(pop, record)| lacks_some(&record.unpacked(), &pop.replaces)).count();
        self.count += duplicates as u64;
        let deliveries = entry.repeated_deliveries(before);
        self.deliveries += deliveries;
        (duplicates > 0 || deliveries > 0).then(|| Effect::DuplicateDelivery { key: entry.key.clone() })
    }
}
