//! Work that would hold up other writes, or take too much memory, if the replica did it at once.
//!
//! A peer's op, or a write with a causal context, waits here while the replica [scans](super::delete_scan) the records that its
//! bulk deletes cover. Each [`Input::Resume`](super::Input) reads a limited number of records, or stages a limited number of the
//! ops that waited for their dependencies.
//!
//! Applying an op also [loads the concurrent values](super::apply) in the records that it rewrites. An op waits while these values
//! of the staged ops take too much memory. If those of one op alone take too much, the node asks a peer for a state transfer,
//! which it merges record by record.
//!
//! Nothing here is acknowledged, so losing it is safe.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::apply::{ApplyError, KeptBytes, OpBefore};
use super::delete_scan::DeleteScan;
use super::delivery::ReceivedOp;
use super::effect::{KeyUpdate, RequestId, Write};
use super::{KeyStates, ReplicaOptions};
use crate::causality::{Ancestry, Dot, NodeId};
use crate::types::Entry;

#[derive(Debug)]
pub(super) enum DeferredTask {
    Op(ReceivedOp),
    Write(RequestId, Write),
}

/// The scans of one op, in the order of its bulk deletes.
pub(super) type Scans = Vec<DeleteScan>;

#[derive(Debug, Default)]
pub(super) struct DeferredWork {
    /// The tasks run round-robin. They include at most one op of each origin, because the origin's next op depends on that op.
    tasks: VecDeque<(DeferredTask, Scans)>,
    /// The ops that need too much memory to be applied. The node can get them only by state transfer.
    oversized: BTreeSet<Dot>,
}

impl DeferredWork {
    pub(super) fn push(&mut self, task: DeferredTask, scans: Scans) {
        self.tasks.push_back((task, scans));
    }

    pub(super) fn pop(&mut self) -> Option<(DeferredTask, Scans)> {
        self.tasks.pop_front()
    }

    pub(super) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    pub(super) fn record_oversized(&mut self, op: Dot) {
        self.oversized.insert(op);
    }

    pub(super) fn has_oversized_op(&self) -> bool {
        !self.oversized.is_empty()
    }

    pub(super) fn contains(&self, dot: Dot) -> bool {
        let is_waiting =
            |(task, _): &(DeferredTask, Scans)| matches!(task, DeferredTask::Op(received) if received.op.dot == dot);
        self.oversized.contains(&dot) || self.tasks.iter().any(is_waiting)
    }

    fn scans(&mut self) -> impl Iterator<Item = &mut DeleteScan> {
        self.tasks.iter_mut().flat_map(|(_, scans)| scans)
    }

    pub(super) fn record(&mut self, update: &KeyUpdate) {
        for scan in self.scans().filter(|scan| scan.key == update.key) {
            scan.record(update);
        }
    }

    /// Restarts all scans, and forgets which ops needed too much memory. Call this when the records that the scans have read are no
    /// longer valid.
    pub(super) fn restart(&mut self) {
        self.oversized.clear();
        self.scans().for_each(DeleteScan::restart);
    }
}

/// Returns a scan for each bulk delete in an op's changes (`entries`). It reuses a matching scan from `earlier`, and otherwise
/// makes a new one.
pub(super) fn scans_for(entries: &[Entry], mut earlier: Scans, ancestry: &Arc<Ancestry>) -> Scans {
    let mut scans = Vec::new();
    // After the reversal, the next scan to reuse is usually the last item, which is cheap to find and to remove.
    earlier.reverse();
    for entry in entries {
        for delete in &entry.bulk_deletes {
            scans.push(match earlier.iter().rposition(|scan| scan.key == entry.key && scan.mask.delete == *delete) {
                Some(place) => earlier.remove(place),
                None => DeleteScan::new(&entry.key, delete, ancestry),
            });
        }
    }
    scans
}

#[derive(Clone, Copy)]
pub(super) struct ScanLimits {
    slice_records: usize,
    pub(super) kept_bytes: usize,
}

impl ReplicaOptions {
    pub(super) fn scan_limits(&self) -> ScanLimits {
        ScanLimits { slice_records: self.scan_slice_records, kept_bytes: self.max_kept_bytes }
    }

    /// Returns the limits for applying one op. An op of the consensus group has no memory limit. A node that finds an op too large
    /// normally gets it by state transfer from a node that has applied it, such as the node that wrote it. But the group commits an
    /// op before any node has applied it, so with a limit, perhaps no node ever would.
    pub(super) fn scan_limits_of(&self, op: Dot) -> ScanLimits {
        let limits = self.scan_limits();
        if op.origin.node == NodeId::GROUP { ScanLimits { kept_bytes: usize::MAX, ..limits } } else { limits }
    }
}

/// Advances the scans by at most `limits.slice_records` records. A scan that had to start over may read a multiple of that. Returns
/// whether all scans are done.
pub(super) fn advance_scans(
    scans: &mut Scans,
    records: &dyn KeyStates,
    limits: ScanLimits,
) -> Result<bool, ApplyError> {
    let mut budget = limits.slice_records;
    for scan in scans {
        scan.advance(records, &mut budget)?;
        KeptBytes::at_most(limits.kept_bytes).check(scan)?;
        if !scan.is_done() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Adds the finished scan of each of an op's bulk deletes to `before`, which has the state of each key before the op.
pub(super) fn add_scans(
    entries: &[Entry],
    before: &mut OpBefore,
    scans: Scans,
    records: &dyn KeyStates,
) -> Result<(), ApplyError> {
    let mut scans = scans.into_iter();
    for (entry, key) in entries.iter().zip(&mut before.keys) {
        for scan in scans.by_ref().take(entry.bulk_deletes.len()) {
            key.add_scan(scan, records, &mut before.kept)?;
        }
    }
    Ok(())
}
