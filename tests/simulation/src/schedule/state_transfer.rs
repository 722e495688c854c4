//! Faults that make state transfers necessary, and faults that hit nodes during a state transfer.

use fastrand::Rng;

use super::{Fault, Kind, SECOND, Settings, Step, pick, push, two};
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
        let kind = *pick(&mut rng, &STATE_KINDS);
        let at = rng.u64(SECOND / 5..end);
        let length = rng.u64(SECOND..5 * SECOND);
        kind(&mut rng, settings.nodes, at, at + length, steps);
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

/// Faults after which a node lacks ops that the other nodes have trimmed.
const STATE_KINDS: [Kind; 6] = [
    |rng, nodes, from, to, steps| {
        let node = rng.usize(0..nodes);
        push(steps, &[(from, Fault::Split(vec![node])), (to, Fault::HealAll)]);
    },
    |rng, nodes, from, to, steps| {
        let (a, b) = two(rng, nodes);
        push(steps, &[(from, Fault::Split(vec![a])), (to, Fault::HealAll), (to + SECOND / 5, Fault::Wipe(b))]);
    },
    |rng, nodes, from, _, steps| push(steps, &[(from, Fault::Wipe(rng.usize(0..nodes)))]),
    |rng, nodes, from, to, steps| {
        let node = rng.usize(0..nodes);
        push(steps, &[(from, Fault::Copy(node)), (to, Fault::Restore(node))]);
    },
    // The node is restored while it is cut off.
    |rng, nodes, from, to, steps| {
        let node = rng.usize(0..nodes);
        let (cut, healed) = (to - SECOND / 2, to + SECOND);
        push(steps, &[(from, Fault::Copy(node)), (cut, Fault::Split(vec![node]))]);
        push(steps, &[(to, Fault::Restore(node)), (healed, Fault::HealAll)]);
    },
    |rng, nodes, from, to, steps| {
        let node = rng.usize(0..nodes);
        push(
            steps,
            &[
                (from, Fault::StartDuplicate(node)),
                (to, Fault::RouteToDuplicate(node)),
                (to + SECOND, Fault::RestoreAddresses),
            ],
        );
        push(steps, &[(from + SECOND / 2, Fault::Split(vec![node])), (to, Fault::HealAll)]);
    },
];
