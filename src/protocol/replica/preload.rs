//! Tells the store which records the next ops of peers need, so that slow reads overlap.
//!
//! The code that runs the replica loads these records when the ops arrive. But the caches can evict them before the op is staged,
//! especially while an op waits for its dependencies in the delivery buffer.

use super::KeyStates;
use super::op::Op;
use crate::types::Entry;

/// The number of keys to preload at once. It is so small that even the smallest caches keep the keys until they are used.
const KEYS_AT_ONCE: usize = 256;

/// Preloads the records for a prefix of these ops. Returns the number of ops in that prefix: at least one, unless `ops` is empty.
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
