//! Schedules with caches: plain ones in which half of the keys belong to a cache database, and machines lose their power.
//!
//! A machine that loses its power keeps a random prefix of its unsynced commits. The clients' deletes stand for evictions. If a
//! node's lost values come back from a peer, the node deletes them with a clean-up op.

use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::{CacheSettings, DatabaseSet};
use fastrand::Rng;

use super::{Action, Fault, SECOND, Schedule, TransferFault, generate, push};

/// Database 1.
pub const CACHES: DatabaseSet = DatabaseSet(0b10);

/// Which nodes have the cache in their settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CacheNodes {
    None,
    All,
    /// The nodes disagree, so no commit may skip its sync.
    AllButFirst,
}

impl CacheNodes {
    pub fn settings_of(self, node: NodeId) -> CacheSettings {
        match (self, node) {
            (Self::None, _) | (Self::AllButFirst, NodeId(0)) => CacheSettings::default(),
            _ => CacheSettings { databases: CACHES, max_bytes: 1 << 20 },
        }
    }
}

pub fn generate_with_caches(seed: u64) -> Schedule {
    let (mut schedule, mut rng) = (generate(seed), Rng::with_seed(seed ^ 0x0063_6163_6865));
    let Schedule { settings, steps, end, .. } = &mut schedule;
    settings.caches = if seed % 8 == 7 { CacheNodes::AllButFirst } else { CacheNodes::All };
    // Drops the faults that replace a volume. Then only a power cut loses ops, and the checks can demand that a node keeps each
    // op that it has confirmed to a peer.
    steps.retain(|step| !matches!(&step.action, Action::Fault(fault) if replaces_a_volume(fault)));
    for _ in 0..rng.usize(3..12) {
        let at = rng.u64(SECOND / 5..*end);
        let only = rng.usize(0..settings.nodes);
        let hits_all = rng.u8(0..4) == 0;
        for node in (0..settings.nodes).filter(|node| hits_all || *node == only) {
            push(steps, &[(at, Fault::PowerCut(node)), (at + rng.u64(SECOND / 100..SECOND), Fault::Start(node))]);
        }
    }
    steps.sort_by_key(|step| step.at);
    schedule
}

fn replaces_a_volume(fault: &Fault) -> bool {
    use TransferFault::{DuplicateReceiver, RestoreReceiver, RestoreSender, WipeReceiver};
    matches!(
        fault,
        Fault::Restore(_)
            | Fault::Wipe(_)
            | Fault::StartDuplicate(_)
            | Fault::Trigger(_, _, RestoreReceiver | RestoreSender | WipeReceiver | DuplicateReceiver, _)
    )
}
