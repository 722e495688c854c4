//! Faults that make state transfers necessary, and faults that hit nodes during a state transfer.

use fastrand::Rng;

use super::{Fault, SECOND, Settings, Step, other_than, pick, push};
use crate::Micros;

/// The progress of a chunk of a state transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferPoint {
    /// The chunk reaches the receiver.
    Arrived,
    /// The receiver has merged it.
    Merged,
    /// The receiver has all chunks, and its disk begins to install the state.
    Installing,
    /// The new state is on disk, but the process does not know it yet.
    Installed,
    /// The answer reaches the sender.
    Answered,
}

/// A fault that hits a node during a state transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferFault {
    KillReceiver,
    KillSender,
    PauseReceiver,
    PauseSender,
    /// Cuts the connection between sender and receiver.
    Cut,
    /// Starts the receiver on its backup. Without a backup, nothing happens.
    RestoreReceiver,
    /// Starts the sender on its backup. Without a backup, nothing happens.
    RestoreSender,
    WipeReceiver,
    /// Starts a second process with the receiver's node id on a copy of its volume.
    DuplicateReceiver,
    FailReceiver,
}

/// For every second seed: enables trimming of logs, and adds faults that make state transfers necessary.
pub(super) fn add(seed: u64, settings: &mut Settings, end: Micros, steps: &mut Vec<Step>) {
    let mut rng = Rng::with_seed(seed ^ 0x7472_696d);
    if rng.bool() {
        return;
    }
    settings.log_runs = Some(rng.usize(1..6));
    settings.chunk_keys = rng.usize(1..4);
    for _ in 0..rng.usize(2..6) {
        let kind = rng.usize(0..STATE_KINDS);
        let at = rng.u64(SECOND / 5..end);
        let length = rng.u64(SECOND..5 * SECOND);
        push(steps, &fault_of_kind(kind, &mut rng, settings.nodes, at, at + length));
    }
    for _ in 0..rng.usize(0..4) {
        let points = [
            TransferPoint::Arrived,
            TransferPoint::Arrived,
            TransferPoint::Merged,
            TransferPoint::Installing,
            TransferPoint::Installed,
            TransferPoint::Answered,
        ];
        let (at, point, fault) =
            (rng.u64(SECOND / 5..end), *pick(&mut rng, &points), *pick(&mut rng, &TRANSFER_FAULTS));
        let length = rng.u64(SECOND / 50..3 * SECOND);
        push(steps, &[(at, Fault::Trigger(rng.usize(0..6), point, fault, length))]);
    }
}

const TRANSFER_FAULTS: [TransferFault; 10] = [
    TransferFault::KillReceiver,
    TransferFault::KillSender,
    TransferFault::PauseReceiver,
    TransferFault::PauseSender,
    TransferFault::Cut,
    TransferFault::RestoreReceiver,
    TransferFault::RestoreSender,
    TransferFault::WipeReceiver,
    TransferFault::DuplicateReceiver,
    TransferFault::FailReceiver,
];

const STATE_KINDS: usize = 6;

/// Returns the steps of a fault after which a node lacks ops that the other nodes have trimmed.
fn fault_of_kind(kind: usize, rng: &mut Rng, nodes: usize, from: Micros, to: Micros) -> Vec<(Micros, Fault)> {
    let node = rng.usize(0..nodes);
    let partitioned = Fault::Split(vec![node]);
    match kind {
        0 => vec![(from, partitioned), (to, Fault::HealAll)],
        1 => vec![
            (from, partitioned),
            (to, Fault::HealAll),
            (to + SECOND / 5, Fault::Wipe(other_than(node, rng, nodes))),
        ],
        2 => vec![(from, Fault::Wipe(node))],
        3 => vec![(from, Fault::Copy(node)), (to, Fault::Restore(node))],
        // The node is restored while it is partitioned.
        4 => {
            let (cut, healed) = (to - SECOND / 2, to + SECOND);
            vec![(from, Fault::Copy(node)), (cut, partitioned), (to, Fault::Restore(node)), (healed, Fault::HealAll)]
        }
        _ => vec![
            (from, Fault::StartDuplicate(node)),
            (to, Fault::RouteToDuplicate(node)),
            (to + SECOND, Fault::RestoreAddresses),
            (from + SECOND / 2, partitioned),
            (to, Fault::HealAll),
        ],
    }
}
