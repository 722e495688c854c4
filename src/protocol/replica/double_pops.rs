//! Double pops: consumers at two nodes have taken the same element. No node can prevent that, but each can tell its
//! operator.
//!
//! A node counts one if a peer pops an element that is gone already, from a key that the node itself has popped from. It
//! remembers keys and not elements, so that it also notices after a long partition. A restart forgets them.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64;

use super::effect::Effect;
use crate::causality::Dot;
use crate::types::{Entry, Siblings};

/// The node remembers at least so many keys, and at most twice as many.
const REMEMBERED_KEYS: usize = 16_384;

#[derive(Debug, Default)]
pub(super) struct DoublePops {
    /// The hashes of the keys that this node has popped from, each with whether it was reported. The newer map comes first.
    keys: [BTreeMap<u64, bool>; 2],
    pub(super) count: u64,
}

impl DoublePops {
    /// Notes an entry; `before` has the records of its elements. Returns an effect for the first double pop of a key.
    pub(super) fn note(&mut self, entry: &Entry, before: &[Siblings], is_own: bool) -> Option<Effect> {
        let mut pops = entry.elements.iter().zip(before).filter(|(element, _)| element.is_pop()).peekable();
        let hash = pops.peek().map(|_| xxh3_64(entry.key.as_bytes()))?;
        if is_own {
            let [newer, older] = &mut self.keys;
            newer.entry(hash).or_insert_with(|| older.remove(&hash).unwrap_or(false));
            if newer.len() >= REMEMBERED_KEYS {
                *older = std::mem::take(newer);
            }
            return None;
        }
        let is_reported = self.keys.iter_mut().find_map(|keys| keys.get_mut(&hash))?;
        let lacks_some = |record: &Siblings, dots: &[Dot]| dots.iter().any(|dot| record.get(*dot).is_none());
        let doubles = pops.filter(|(pop, record)| lacks_some(&record.unpacked(), &pop.replaces)).count();
        self.count += doubles as u64;
        (doubles > 0 && !std::mem::replace(is_reported, true)).then(|| Effect::DoublePop { key: entry.key.clone() })
    }
}
