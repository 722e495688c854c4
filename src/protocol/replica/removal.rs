//! Which node removes an expired value, and when.
//!
//! A removal is an ordinary delete, so it wins against a renewal that the remover did not have. A node therefore removes only
//! values whose grace period ended before its [horizon](super::horizon) for *every* member. Tombstones and resets follow the same rule.
//!
//! A member can be gone for good, so the node stops waiting for it in the end. Both waits count only [`MajorityTime`], from the end
//! of the value's grace period on:
//!
//! | the member | the node waits for |
//! |---|---|
//! | neither answers nor pushes | [`RemovalWaits::silent_ms`], ten minutes by default |
//! | is heard, but its ops don't arrive | [`RemovalWaits::stalled_ms`], a day by default |
//!
//! So two nodes that return after a week remove nothing of that week in their first ten minutes, and nothing while the third
//! node's backlog arrives. The shell stores the [`WaitProgress`], so that frequent restarts don't begin the waits anew.
//!
//! No wait replaces the horizon of a majority: a node that is cut off removes nothing. Collections also wait for the horizon of all
//! members, silent or not, but for at most a day, and not if the disk is low. A late renewal would otherwise leave half a collection.
//!
//! The removal of a session ends its births, and so would log a user out at a member that has renewed it. So a session waits for the
//! horizon of all members, and nothing shortens that wait.
//!
//! A node whose disk has no room for its peers' ops can't advance its horizon. It asks for the state of a peer that has room, and
//! so has removed the expired values. If all peers that the node reaches are full, too, there is a deadlock: a removal needs the
//! horizon, and the horizon needs room. But full nodes soon accept no renewals any more. So each of them *passes* the full
//! peers, as if it had their ops.
//!
//! The node that wrote a value removes it. The other members follow in the order of their ids, a minute apart. The
//! shell finds the keys with [`View::due_removals`], and submits [`Change::RemoveExpired`](crate::types::Change).
//! In an ordered database, only the primary removes, because another node's removal could overtake a committed renewal.

use super::effect::{LinkId, MonoMs, View};
use super::horizon::{Horizon, SILENCE_MS, of_majority};
use super::majority_time::MajorityTime;
use super::{Replica, ReplicaOptions};
use crate::causality::{NodeId, WallMs};
use crate::types::{MIN_GRACE_MS, PeerKnowledge, Removal, RemovalHorizon, RemovalWait, StableOps};

/// How long each member leaves a removal to the member whose turn comes before its own.
const TURN_MS: u64 = 60_000;

/// What the disk of a node has no room for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskShortage {
    Nothing,
    ClientWrites,
    /// The disk has room neither for the ops of peers nor for the writes of clients.
    PeerOps,
}

/// How long a removal waits for the ops of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemovalWaits {
    pub silent_ms: u64,
    /// If it is shorter than `silent_ms`, that one applies.
    pub stalled_ms: u64,
}

impl Default for RemovalWaits {
    fn default() -> Self {
        Self { silent_ms: 10 * 60_000, stalled_ms: 24 * 60 * 60_000 }
    }
}

/// How long a node has waited for its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WaitProgress {
    pub majority_time: MajorityTime,
    /// For each link, the majority time since the peer last answered or pushed.
    pub silent_ms: Vec<u64>,
}

#[derive(Debug)]
pub(super) struct RemovalState {
    progress: WaitProgress,
    /// For each link, the moment up to which this node has passed the peer, because both were full.
    passed: Vec<Option<MonoMs>>,
    /// [`RemovalHorizon::values`] as of the last answer or push. Writes need it, and are too frequent to compute it.
    resets_end: WallMs,
    /// See [`RemovalHorizon::settled_position`].
    settled_position: u64,
    /// The next value of `settled_position`, and a moment at which the log had reached it.
    settling: (u64, MonoMs),
}

impl RemovalState {
    /// `position` is that of the log at the start.
    pub(super) fn new(options: &ReplicaOptions, position: u64) -> Self {
        let mut progress = options.wait_progress.clone();
        progress.silent_ms.resize(options.peers.len(), 0);
        let resets_end = if options.peers.is_empty() { WallMs::NEVER } else { WallMs(0) };
        let settled_position = if options.peers.is_empty() { u64::MAX } else { 0 };
        let passed = vec![None; options.peers.len()];
        Self { progress, passed, resets_end, settled_position, settling: (position, MonoMs(0)) }
    }
}

impl Replica {
    /// Returns what the shell stores for [`ReplicaOptions::wait_progress`].
    pub fn wait_progress(&self) -> &WaitProgress {
        &self.removal.progress
    }

    /// Counts the majority time up to this answer. Call it when the link and the clock have taken the answer.
    pub(super) fn count_answer(&mut self, link: LinkId) {
        let time = self.cluster_clock.time();
        let max_pause_ms = self.max_pause_ms();
        let progress = &mut self.removal.progress;
        let answers = self.links.horizons().map(|peer| peer.answered.and_then(|moment| time.of_past(moment)));
        let mut members = Vec::from_iter(answers.chain([Some(time.at(self.now.mono))]));
        if let Some(moment) = of_majority(&mut members).filter(|_| time.is_agreed) {
            let added_ms = progress.majority_time.advance(moment, max_pause_ms);
            progress.silent_ms.iter_mut().for_each(|silent_ms| *silent_ms = silent_ms.saturating_add(added_ms));
        }
        progress.silent_ms[link.0] = 0;
        self.update_resets_end();
        self.settle_position();
    }

    fn settle_position(&mut self) {
        let (position, since) = self.removal.settling;
        if self.links.horizons().all(|peer| peer.reached.is_some_and(|reached| reached.since(since) >= MIN_GRACE_MS)) {
            self.removal.settled_position = position;
            self.removal.settling = (self.log.applied().position, self.now.mono);
        }
    }

    /// Returns the cluster time up to which this node has the ops of all members. Unlike the other horizons, it makes no exception
    /// for a peer that is silent or full.
    fn horizon_of_all(&self) -> WallMs {
        let time = self.cluster_clock.time();
        let peers = self.links.horizons().map(|peer| peer.reached.and_then(|reached| time.of_past(reached)));
        peers.map(Option::unwrap_or_default).fold(self.cluster_time(), Ord::min)
    }

    /// Returns the longest pause between two answers that still counts as majority time.
    fn max_pause_ms(&self) -> u64 {
        self.links.digest_period_ms() + SILENCE_MS
    }

    /// Ends the silence of a member that has pushed. If no link has its id, it may be any peer of which only the address is known.
    pub(super) fn count_push(&mut self, sender: NodeId) {
        let id_of_link = Some(sender).filter(|_| self.links.nodes().any(|node| node == Some(sender)));
        for (node, silent_ms) in self.links.nodes().zip(&mut self.removal.progress.silent_ms) {
            if node == id_of_link {
                *silent_ms = 0;
            }
        }
        self.update_resets_end();
    }

    /// Ends the deadlock of full disks, if all peers that answer are full.
    pub(super) fn pass_full_peers(&mut self) {
        if self.links.are_full_or_away() {
            for (peer, passed) in self.links.horizons().zip(&mut self.removal.passed) {
                *passed = peer.was_full.max(*passed);
            }
        }
    }

    fn update_resets_end(&mut self) {
        if !self.options.peers.is_empty() {
            self.removal.resets_end = self.removal_horizon().map_or(WallMs(0), |horizon| horizon.values);
        }
    }

    /// Returns a time. A write may drop a reset if the week for which it is kept ended before that time.
    pub(super) fn resets_end(&self) -> WallMs {
        self.removal.resets_end.min(self.cluster_time())
    }
}

impl PeerKnowledge for Replica {
    fn removal_horizon(&self) -> Option<RemovalHorizon> {
        let time = self.cluster_clock.time();
        let RemovalState { ref progress, ref passed, settled_position, .. } = self.removal;
        let horizons =
            || self.links.horizons().zip(passed).map(|(peer, passed)| time.of_past(peer.reached.max(*passed)?));
        let known = Horizon::of_members(self.cluster_time(), horizons(), self.statements.disk_shortage)?;
        let waits = self.options.removal_waits;
        // The counted silence can be too long by one pause between answers, because the member was last heard at some time in that pause.
        let least_silence_ms = waits.silent_ms + self.max_pause_ms();
        let mut values = known.majority;
        for (horizon, silent_ms) in horizons().zip(&progress.silent_ms) {
            let is_silent = *silent_ms >= least_silence_ms;
            let wait_ms = if is_silent { waits.silent_ms } else { waits.stalled_ms.max(waits.silent_ms) };
            values = values.min(horizon.max(progress.majority_time.before(wait_ms))?);
        }
        let collections = known.all.min(values);
        let sessions = self.horizon_of_all().min(collections);
        time.is_agreed.then_some(RemovalHorizon { values, collections, sessions, settled_position })
    }

    /// Returns `None` until, for each peer, this node has had all ops of one of that peer's statements.
    fn stable_ops(&self) -> Option<StableOps> {
        let statements = self.links.horizons().map(|peer| peer.received.as_ref()).collect::<Option<Vec<_>>>()?;
        let peers = statements.iter().map(|statement| statement.vector.clone()).collect();
        let writers = statements.iter().filter_map(|statement| statement.origin()).chain(self.own.origin()).collect();
        Some(StableOps { peers, writers, ancestry: self.log.ancestry().clone() })
    }
}

impl View {
    /// Returns, for each node that ever wrote, the time up to which it is the turn of this node, `own`, to remove that
    /// writer's expired values.
    pub fn due_removals(&self, own: NodeId) -> Vec<Removal> {
        self.removals_by_turn(|writer| {
            let lower = self.links.iter().filter_map(|link| link.node).filter(|node| *node < own && *node != writer);
            if writer == own { 0 } else { 1 + lower.count() as u64 }
        })
    }

    /// Like [`due_removals`](Self::due_removals), for keys that only this node may remove.
    pub fn all_due_removals(&self) -> Vec<Removal> {
        self.removals_by_turn(|_| 0)
    }

    fn removals_by_turn(&self, turn_for: impl Fn(NodeId) -> u64) -> Vec<Removal> {
        let Some(horizon) = self.removal_horizon else { return Vec::new() };
        let due = |writer: NodeId| {
            let turn = turn_for(writer);
            RemovalWait::ALL.map(|wait| {
                let at = WallMs(horizon.of(wait).0.saturating_sub(turn * TURN_MS));
                Removal { wait, writer, at }
            })
        };
        self.writers().into_iter().flat_map(due).collect()
    }

    /// Returns the nodes that ever wrote.
    pub fn writers(&self) -> Vec<NodeId> {
        let mut writers: Vec<NodeId> = self.vector.entries().map(|last| last.origin.node).collect();
        writers.dedup();
        writers
    }
}
