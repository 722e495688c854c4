//! What a replica counts for its operator, since the start. No decision depends on it.

use super::apply::KeyBefore;
use super::double_pops::DoublePops;
use super::effect::Effect;
use super::lost_updates;
use super::two_primaries::OrderedOps;
use crate::types::Entry;

/// [`View`](super::View) explains the counters.
#[derive(Debug, Default)]
pub(super) struct ReplicaStatistics {
    pub(super) received_ops: u64,
    pub(super) redundant_ops: u64,
    pub(super) received_pushes: u64,
    pub(super) installations: u64,
    pub(super) expired_keys: u64,
    pub(super) late_messages: u64,
    pub(super) late_entries: u64,
    pub(super) lost_updates: u64,
    pub(super) pops: DoublePops,
    pub(super) ordered_ops: OrderedOps,
}

impl ReplicaStatistics {
    /// Counts what an entry reveals of concurrent writes.
    pub(super) fn note_entry(&mut self, entry: &Entry, key: &KeyBefore, is_own: bool, effects: &mut Vec<Effect>) {
        effects.extend(self.pops.note(entry, &key.elements, is_own));
        if !is_own {
            self.late_entries += entry.late_ids(&key.elements);
            let lost = lost_updates::count(entry, key);
            self.lost_updates += lost;
            effects.extend((lost > 0).then(|| Effect::LostUpdate { key: entry.key.clone() }));
        }
    }
}
