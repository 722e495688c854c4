//! Reaping: which node deletes an expired value from the store, and when.
//!
//! A node reaps with an ordinary delete, which wins against a *renewal* (an extension of the expiry) that the node had not
//! received. A node therefore reaps only values whose grace period (the time for which an expired value stays stored) ended before
//! its [horizon](super::horizon) for *every* member, however long that takes. Each member must also have received the node's own
//! writes up to that time: a delete that arrives late would end a session that was created again. Tombstones and resets follow the
//! same rule.
//!
//! The one exception is a disk that is low on space, because an absent member must never make the others reject writes. The node
//! then *forces* the reaping of values that have been due for [`ReplicaOptions::expiry_wait_ms`], even if it reaches no peer. Only
//! the time since the node's last start, freeze or suspension counts. So nodes that return after a week first get the renewals of
//! that week.
//!
//! The node that wrote a value reaps it. The other members follow in the order of their ids, a minute apart. A background task
//! finds the keys with [`View::due_reap_times`], and submits [`Change::ReapExpired`](crate::types::Change). In an ordered database,
//! only the primary reaps, because another node's delete could overtake a committed renewal. Forced reaping does not wait for other
//! members, and needs no primary.

use super::effect::MonoMs;
use super::view::View;
use super::{Replica, ReplicaOptions};
use crate::causality::{NodeId, WallMs};
use crate::types::{MIN_GRACE_MS, PeerKnowledge, ReapHorizon, ReapKind, ReapTime, StableOps};

/// The members take turns to reap an expired value: first its writer, and then the others by their ids. Each waits this much longer
/// than the member before it.
const TURN_MS: u64 = 60_000;

/// The node reports the state of its disk to the replica once a second. After a longer gap than this, the process counts as having
/// been frozen.
const FREEZE_MS: u64 = 60_000;

/// How short of space the disk of a node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskShortage {
    Nothing,
    /// Less than twice the disk reserve is free, although the node has trimmed its log.
    Low,
    /// The disk has space neither for the ops of peers nor for the writes of clients.
    PeerOps,
}

#[derive(Debug)]
pub(super) struct ReapState {
    /// The time up to which this node and all members had each other's ops ([`Replica::shared_until`]), as of the last answer of a
    /// peer. It is cached because each write needs it to drop old resets, and computing it each time would cost too much.
    resets_end: WallMs,
    /// The log position up to which deleted sessions may be reaped; see [`ReapHorizon::settled_position`].
    settled_position: u64,
    /// A log position up to which deleted sessions may soon be reaped, and a time at which the log had already reached it. It
    /// becomes `settled_position` once this node and each peer have each other's ops up to `MIN_GRACE_MS` after that time.
    settling: (u64, MonoMs),
    /// When the node last reported the state of its disk to the replica.
    reported: MonoMs,
    /// When the process started, or continued after a freeze.
    running_since: MonoMs,
}

impl ReapState {
    /// `position` is the log position at the node's start.
    pub(super) fn new(options: &ReplicaOptions, position: u64) -> Self {
        let is_alone = options.peers.is_empty();
        Self {
            resets_end: if is_alone { WallMs::NEVER } else { WallMs(0) },
            settled_position: if is_alone { u64::MAX } else { 0 },
            settling: (position, MonoMs(0)),
            reported: MonoMs(0),
            running_since: MonoMs(0),
        }
    }
}

impl Replica {
    /// Sets how short of space the disk is. Call it about once a second, after [`set_time`](Self::set_time). Peers learn of
    /// [`DiskShortage::PeerOps`] from the next peer state.
    pub fn set_disk_shortage(&mut self, shortage: DiskShortage) {
        let now = self.now.mono;
        let reaping = &mut self.reaping;
        if now.since(std::mem::replace(&mut reaping.reported, now)) > FREEZE_MS {
            reaping.running_since = now;
        }
        self.own_state.disk_shortage = shortage;
    }

    /// Advances the limits up to which the resets of counters and deleted sessions may be reaped. Call this for a peer's answer to a
    /// push, after the peer's link and the cluster clock have handled it.
    pub(super) fn advance_reaping(&mut self) {
        self.reaping.resets_end = self.shared_until().unwrap_or_default();
        let (position, since) = self.reaping.settling;
        if self.links.horizons().all(|peer| peer.shared().is_some_and(|shared| shared.since(since) >= MIN_GRACE_MS)) {
            self.reaping.settled_position = position;
            self.reaping.settling = (self.log.applied().position, self.now.mono);
        }
    }

    /// Returns the cluster time up to which this node has the ops of all members, and all members have the ops that this node
    /// wrote.
    fn shared_until(&self) -> Option<WallMs> {
        let time = self.cluster_clock.time();
        let mut peers = self.links.horizons().map(|peer| time.of_past(peer.shared()?));
        peers.try_fold(self.cluster_time(), |least, peer| Some(least.min(peer?))).filter(|_| time.is_agreed)
    }

    /// Returns the cluster time up to which the node must reap because its disk is low on space; `None` if reaping is not forced.
    fn forced_until(&self) -> Option<WallMs> {
        let ReapState { reported, running_since, .. } = self.reaping;
        let wait_ms = self.options.expiry_wait_ms;
        let has_waited = reported.since(running_since.max(self.cluster_clock.time().steady_since)) >= wait_ms;
        let is_low = self.own_state.disk_shortage != DiskShortage::Nothing;
        let is_forced = is_low && has_waited && !self.cluster_clock.is_disputed();
        is_forced.then(|| WallMs(self.cluster_clock.time().at(reported).0.saturating_sub(wait_ms)))
    }

    /// Returns the cutoff time for dropping the resets of counters. A write may drop a reset that was already a week old at this
    /// time.
    pub(super) fn resets_end(&self) -> WallMs {
        self.reaping.resets_end.min(self.cluster_time())
    }
}

impl PeerKnowledge for Replica {
    fn reap_horizon(&self) -> Option<ReapHorizon> {
        let shared = self.shared_until();
        match self.forced_until().filter(|forced| Some(*forced) > shared) {
            Some(at) => Some(ReapHorizon { at, settled_position: u64::MAX, is_forced: true }),
            None => {
                Some(ReapHorizon { at: shared?, settled_position: self.reaping.settled_position, is_forced: false })
            }
        }
    }

    /// Returns the peers' version vectors, from which the caller can tell which ops all members have. Returns `None` until this
    /// node has caught up with each peer once.
    fn stable_ops(&self) -> Option<StableOps> {
        let peer_states = self.links.horizons().map(|peer| peer.received.as_ref()).collect::<Option<Vec<_>>>()?;
        let peers = peer_states.iter().map(|peer_state| peer_state.vector.clone()).collect();
        let writers =
            peer_states.iter().filter_map(|peer_state| peer_state.origin()).chain(self.own.origin()).collect();
        Some(StableOps { peers, writers, ancestry: self.log.ancestry().clone() })
    }
}

impl View {
    /// Returns, for each node that ever wrote, the time up to which this node (`own`) must reap the expired values of that writer.
    /// The members take turns, `TURN_MS` apart: first the writer, and then the others by their ids. So the later this node's turn,
    /// the further in the past the returned time is.
    pub fn due_reap_times(&self, own: NodeId) -> Vec<ReapTime> {
        self.reap_times_by_turn(|writer| {
            let lower = self.links.iter().filter_map(|link| link.node).filter(|node| *node < own && *node != writer);
            if writer == own { 0 } else { 1 + lower.count() as u64 }
        })
    }

    /// Like [`due_reap_times`](Self::due_reap_times), but without the delay that lets other members reap a value first. Use it for
    /// keys that only this node may reap, as the primary of ordered databases.
    pub fn all_due_reap_times(&self) -> Vec<ReapTime> {
        self.reap_times_by_turn(|_| 0)
    }

    fn reap_times_by_turn(&self, turn_for: impl Fn(NodeId) -> u64) -> Vec<ReapTime> {
        let Some(horizon) = self.reap_horizon else { return Vec::new() };
        let due = |writer: NodeId| {
            let turn = if horizon.is_forced { 0 } else { turn_for(writer) };
            let at = WallMs(horizon.at.0.saturating_sub(turn * TURN_MS));
            ReapKind::ALL.map(|kind| ReapTime { kind, writer, at })
        };
        self.writers().into_iter().flat_map(due).collect()
    }

    /// Returns the nodes that ever wrote.
    fn writers(&self) -> Vec<NodeId> {
        let mut writers: Vec<NodeId> = self.vector.entries().map(|last| last.origin.node).collect();
        writers.dedup();
        writers
    }
}
