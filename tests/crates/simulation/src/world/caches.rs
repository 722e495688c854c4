//! Commits that skip their sync, the syncs that follow, and power cuts.
//!
//! The checker treats a power cut as a restore from an older copy. This module checks the content of that copy: the volume that
//! a power cut would leave has every write that waited for the disk, and every op that a peer counts on.

use causeway_checker::history::{self, Call, Event, Outcome, Replaces, Volume as VolumeOf};
use causeway_protocol::replica::{AcceptedWrite, Append, Effect, Input, SyncedOps};

use super::{ProcessEvent, World};
use crate::Micros;
use crate::machine::Machine;
use crate::schedule::{CACHES, CacheNodes};
use crate::session::Request;

/// The interval at which a real node syncs its cache writes.
pub(super) const SYNC_INTERVAL: Micros = 500_000;

impl World {
    pub(super) fn begin_sync(&mut self, machine: usize) {
        let Machine { process, rng, .. } = &mut self.machines[machine];
        let Some(view) = process.as_ref().map(|process| process.replica.view()) else { return };
        if view.synced.is_some() {
            let takes = rng.u64(self.settings.commit.0..self.settings.commit.1);
            self.wake_after(takes, machine, ProcessEvent::LogSynced(view.after_sync()));
        }
    }

    pub(super) fn end_sync(&mut self, machine: usize, synced: SyncedOps) {
        let Machine { unsynced, disk_fault: None, .. } = &mut self.machines[machine] else { return };
        unsynced.retain(|(_, before)| before.checkpoint().position >= synced.position);
        self.record.coverage.count_if(!unsynced.is_empty(), "commit during a sync");
        self.feed(machine, Input::Synced(synced));
    }

    /// Kills the process, and drops the unsynced commits from a random one on. A hole in the log loses all later commits, so no
    /// other pattern of loss can occur.
    pub(super) fn cut_power(&mut self, machine: usize) {
        self.kill(machine, "crash");
        let Machine { volume, unsynced, rng, lost_since, .. } = &mut self.machines[machine];
        let kept = rng.usize(0..=unsynced.len());
        let Some((written, before)) = unsynced.drain(..).nth(kept) else { return };
        (*volume, *lost_since) = (before, Some(written));
        self.record.coverage.count(if kept == 0 { "all unsynced commits lost" } else { "some unsynced commits lost" });
    }

    /// Returns what the checker must know of the volume at a start. A start syncs the log.
    pub(super) fn settle_volume(&mut self, machine: usize, volume: VolumeOf) -> VolumeOf {
        let Machine { unsynced, lost_since, .. } = &mut self.machines[machine];
        self.record.coverage.count_if(!unsynced.is_empty(), "crash kept unsynced commits");
        unsynced.clear();
        lost_since.take().map_or(volume, |taken| VolumeOf::Copy { taken })
    }

    /// Whether a write may skip its sync. A write without a context or an idempotency key stands for one over the Redis protocol.
    pub(super) fn may_skip_sync(&self, request: usize) -> bool {
        let Request { step, context, .. } = &self.requests[request];
        self.settings.caches != CacheNodes::None && context.is_none() && !self.sessions[step.session].names_writes
    }

    pub(super) fn check_acknowledgement(&mut self, request: usize, written: &AcceptedWrite) {
        let Request { step, value, .. } = &self.requests[request];
        let (machine, waits_for_peers) = (step.machine, value.is_multiple_of(4));
        let is_cached = step.call.changes(0).iter().all(|(key, _)| CACHES.has_key(&self.keys[*key]));
        if !self.machines[machine].has_synced(written.dot) {
            let is_allowed = self.settings.caches == CacheNodes::All && is_cached && self.may_skip_sync(request);
            assert!(is_allowed, "node{machine} acknowledges a write that a power cut can take");
            self.record.coverage.count("write acknowledged before its sync");
            if waits_for_peers {
                self.wake_after(1, machine, ProcessEvent::Hurry);
            }
        }
    }

    /// Tells the checker of each op that a node has made by itself, as a delete whose client got no answer. Such an op may only
    /// delete keys of a cache that all nodes name.
    pub(super) fn record_clean_ups(&mut self, machine: usize, is_write: bool, effects: &[Effect]) {
        for effect in effects {
            let Effect::Append(Append { op, .. }) = effect else { continue };
            if !self.made_ops.insert(op.dot) || is_write {
                continue;
            }
            let is_clean_up = op.entries.iter().all(|entry| entry.is_delete() && CACHES.has_key(&entry.key));
            assert!(is_clean_up && self.settings.caches == CacheNodes::All, "no client has asked for {op:?}");
            self.record.coverage.count("clean-up after a peer's op");
            self.next_value += 1;
            let deletes = op.entries.iter().map(|entry| entry.key.clone()).collect();
            self.record.history.push(Event::Request(history::Request {
                session: self.sessions.len() as u32,
                node: machine as u32,
                start: self.now,
                end: self.now,
                context: None,
                call: Call::Write { value: self.next_value, keys: Vec::new(), deletes, replaces: Replaces::Held },
                outcome: Outcome::Lost,
            }));
        }
    }

    /// Asserts that a node counts an op as held by a peer only if the peer has synced it. Acknowledgements, drains and trims
    /// rely on that.
    pub(super) fn check_links(&self, machine: usize) {
        let Some(process) = &self.machines[machine].process else { return };
        for link in process.replica.view().links {
            let (Some(peer), Some(vector)) = (link.node, &link.vector) else { continue };
            let mut counted = vector.entries().chain(link.implied.iter().copied());
            let unsynced = counted.find(|dot| !self.machines[peer.0 as usize].has_synced(*dot));
            assert_eq!(unsynced, None, "node{machine} counts on an op that node{peer} can lose");
        }
    }
}
