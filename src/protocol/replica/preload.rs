//! Tells the store which records the next ops of peers need, so that slow reads overlap.
//!
//! The shell loads these records when the ops arrive. But the caches can evict them before their turn, above all while an op waits in
//! the delivery buffer.

use super::KeyStates;
use super::op::Op;
use crate::types::Entry;

/// So few keys stay in the smallest caches until they are used.
const KEYS_AT_ONCE: usize = 256;

/// Preloads the records of the first of these ops. Returns how many ops that were: at least one, if there is one.
pub(super) fn preload_first<'a>(ops: impl Iterator<Item = &'a Op> + Clone, states: &dyn KeyStates) -> usize {
    let mut keys = 0;
    let has_capacity = |op: &&Op| {
        let before = keys;
        keys += op.entries.len().max(1);
        before < KEYS_AT_ONCE
    };
    let count = ops.clone().take_while(has_capacity).count();
    states.preload(&mut ops.take(count).flat_map(|op| &op.entries).flat_map(Entry::addresses));
    count
}
