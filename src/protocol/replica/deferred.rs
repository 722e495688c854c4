//! Work that would hold up other writes, or take too much memory, if the replica did it at once.
//!
//! A peer's op, or a write with a context, waits here while its bulk removals are [scanned](super::removal_scan). Each
//! [`Input::Resume`](super::Input) reads one slice, or stages one slice of the ops that waited in the delivery buffer.
//! An op also waits while the staged ones [keep](super::apply) too much in
//! memory. If one op alone keeps too much, the node asks for a peer's state, which it merges record by record.
//!
//! Nothing here is acknowledged, so losing it is safe.

use std::collections::{BTreeSet, VecDeque};

use super::apply::{ApplyError, KeptBytes, OpBefore};
use super::delivery::ReceivedOp;
use super::effect::{Effect, KeyUpdate, Now, RequestId, Write};
use super::removal_scan::RemovalScan;
use super::{KeyStates, Replica};
use crate::causality::Dot;
use crate::types::Entry;

#[derive(Debug)]
pub(super) enum DeferredTask {
    Op(ReceivedOp),
    Write(RequestId, Write),
}

/// The scans of one op, in the order of its bulk removals.
pub(super) type Scans = Vec<RemovalScan>;

#[derive(Debug, Default)]
pub(super) struct DeferredWork {
    /// They take turns. At most one op of each origin is among them, because the next depends on it.
    tasks: VecDeque<(DeferredTask, Scans)>,
    /// The ops that only a peer's state can bring.
    pub(super) oversized: BTreeSet<Dot>,
}

impl DeferredWork {
    pub(super) fn push(&mut self, task: DeferredTask, scans: Scans) {
        self.tasks.push_back((task, scans));
    }

    pub(super) fn contains(&self, dot: Dot) -> bool {
        let is_waiting =
            |(task, _): &(DeferredTask, Scans)| matches!(task, DeferredTask::Op(received) if received.op.dot == dot);
        self.oversized.contains(&dot) || self.tasks.iter().any(is_waiting)
    }

    fn scans(&mut self) -> impl Iterator<Item = &mut RemovalScan> {
        self.tasks.iter_mut().flat_map(|(_, scans)| scans)
    }

    pub(super) fn note(&mut self, update: &KeyUpdate) {
        for scan in self.scans().filter(|scan| scan.key == update.key) {
            scan.note(update);
        }
    }

    /// Forgets all findings, because the records were replaced.
    pub(super) fn restart(&mut self) {
        self.oversized.clear();
        self.scans().for_each(RemovalScan::restart);
    }
}

impl Replica {
    /// Whether the replica needs an [`Input::Resume`](super::Input). Other inputs may come first.
    pub fn has_deferred_work(&self) -> bool {
        !self.deferred.tasks.is_empty() && !self.keeps_too_much()
    }

    /// Whether the ops of peers must wait for the next commit.
    pub(super) fn keeps_too_much(&self) -> bool {
        self.kept_bytes > self.options.max_kept_bytes
    }

    pub(super) fn resume(&mut self, now: Now, states: &dyn KeyStates, effects: &mut Vec<Effect>) {
        let Some((task, mut scans)) = self.deferred.tasks.pop_front() else { return };
        match task {
            DeferredTask::Op(received) if self.read_only || self.ancestry.covers(&self.staged, received.op.dot) => {}
            // If a key can't be read, the op is dropped. It was not acknowledged, so it comes again.
            DeferredTask::Op(received) => {
                drop(self.deliver_scanned(received, scans, self.options.scan_slice_records, states, effects))
            }
            DeferredTask::Write(request, write) => match self.advance(&mut scans, states) {
                Ok(true) => self.write(now, request, write, scans, states, effects),
                Ok(false) => self.deferred.push(DeferredTask::Write(request, write), scans),
                Err(error) => effects.push(Effect::Written { request, outcome: Err(error.into()) }),
            },
        }
    }

    /// Returns a scan for each bulk removal of the entries: one of `earlier`, or a new one.
    pub(super) fn scans_for(&self, entries: &[Entry], mut earlier: Scans) -> Scans {
        let mut scans = Vec::new();
        // Usually the next one is then the last.
        earlier.reverse();
        for entry in entries {
            for removal in &entry.removals {
                scans.push(
                    match earlier.iter().rposition(|scan| scan.key == entry.key && scan.mask.removal == *removal) {
                        Some(place) => earlier.remove(place),
                        None => RemovalScan::new(&entry.key, removal, &self.ancestry),
                    },
                );
            }
        }
        scans
    }

    /// Reads one slice. Returns whether all scans are done.
    pub(super) fn advance(&self, scans: &mut Scans, states: &dyn KeyStates) -> Result<bool, ApplyError> {
        let mut budget = self.options.scan_slice_records;
        for scan in scans {
            scan.advance(&self.overlay.over(states), &mut budget)?;
            KeptBytes::at_most(self.options.max_kept_bytes).check(scan)?;
            if !scan.is_done() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Hands the finished scans to the keys of their entries.
    pub(super) fn add_scans(
        &self,
        entries: &[Entry],
        before: &mut OpBefore,
        scans: Scans,
        states: &dyn KeyStates,
    ) -> Result<(), ApplyError> {
        let mut scans = scans.into_iter();
        for (entry, key) in entries.iter().zip(&mut before.keys) {
            for scan in scans.by_ref().take(entry.removals.len()) {
                key.add_scan(scan, &self.overlay.over(states), &mut before.kept)?;
            }
        }
        Ok(())
    }
}
