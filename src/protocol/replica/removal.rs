//! Which node removes an expired value, and when.
//!
//! A removal is an ordinary delete, so it wins against a renewal that the remover did not have. A node therefore removes
//! only values whose grace period ended before its *horizon*: the last moment of which it knows that it has all ops
//! that a majority had then. The horizon of a node that is cut off stands still, and a restarted node has none.
//! Collections wait for the horizon of all members, but for at most a day, and not if the disk is low.
//! They wait because a node behind a partition may have renewed the collection, and should lose no part of it.
//!
//! A node whose disk has no room for its peers' ops can't advance its horizon. It asks for the state of a peer that has room, and
//! so has removed the expired values. If all peers that the node reaches are full, too, there is a deadlock: a removal needs the
//! horizon, and the horizon needs room. But full nodes accept no renewals any more. So each of them advances its horizon with a
//! full peer's answer, as if it had that peer's ops.
//!
//! The node that wrote a value removes it. The other members follow in the order of their ids, a minute apart. The
//! shell finds the keys with [`View::due_removals`], and submits [`Change::RemoveExpired`](crate::types::Change).
//! In an ordered database, only the primary removes, because another node's removal could overtake a committed renewal.

use super::Replica;
use super::cluster_clock::ClusterTime;
use super::effect::{MonoMs, Now, View};
use super::log::LogState;
use super::members::majority;
use super::message::Statement;
use crate::causality::{NodeId, WallMs};
use crate::types::{Horizon, PeerKnowledge, Removal, StableOps};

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

/// Tracks up to which moment this node has all ops of one peer.
#[derive(Clone, Debug, Default)]
pub(super) struct PeerHorizon {
    reached: Option<MonoMs>,
    /// The newest statement in an answer whose ops have all arrived at this node.
    received: Option<Statement>,
    /// A statement with ops that this node lacks, and when it was asked for. Newer statements don't replace it: under
    /// load, the newest is always ahead of this node.
    awaited: Option<(MonoMs, Statement)>,
    /// When this node asked for the last statement, if that statement said that the peer's disk is full.
    was_full: Option<MonoMs>,
}

impl PeerHorizon {
    /// Takes the statement in the answer to a push that was sent at `sent`.
    pub(super) fn answered(&mut self, sent: MonoMs, statement: &Statement, log: &LogState) {
        let has_all = |statement: &Statement| log.ancestry().includes(&log.applied().vector, &statement.vector);
        self.was_full = statement.is_full.then_some(sent);
        if has_all(statement) {
            (self.reached, self.awaited) = (Some(sent), None);
            self.receive(statement.clone());
            return;
        }
        if let Some((asked, awaited)) = self.awaited.take_if(|(_, awaited)| has_all(awaited)) {
            self.receive(awaited);
            self.reached = self.reached.max(Some(asked));
        }
        // A restarted peer may have lost the awaited ops.
        if self.awaited.as_ref().is_none_or(|(_, awaited)| awaited.boot != statement.boot) {
            self.awaited = Some((sent, statement.clone()));
        }
    }

    /// Answers come in the order of their pushes. If a push has overtaken another, the later answer has the older statement.
    fn receive(&mut self, statement: Statement) {
        let is_newer = |known: &Statement| known.boot == statement.boot && known.number > statement.number;
        if !self.received.as_ref().is_some_and(is_newer) {
            self.received = Some(statement);
        }
    }

    pub(super) fn was_full(&self) -> bool {
        self.was_full.is_some()
    }

    /// If the peer's disk is full, advances the horizon to the peer's last answer, although this node may lack ops of that answer.
    pub(super) fn pass_if_full(&mut self) {
        self.reached = self.reached.max(self.was_full);
    }
}

impl PeerKnowledge for Replica {
    fn horizon(&self) -> Option<Horizon> {
        horizon(self.links.horizons(), self.now, self.cluster_clock.time(), self.statements.disk_shortage)
    }

    /// Returns `None` until, for each peer, this node has had all ops of one of that peer's answers.
    fn stable_ops(&self) -> Option<StableOps> {
        let statements = self.links.horizons().map(|peer| peer.received.as_ref()).collect::<Option<Vec<_>>>()?;
        let peers = statements.iter().map(|statement| statement.vector.clone()).collect();
        let writers = statements.iter().filter_map(|statement| statement.origin()).chain(self.own.origin()).collect();
        Some(StableOps { peers, writers, ancestry: self.log.ancestry().clone() })
    }
}

/// Returns the horizon in cluster time; `None` if this node must not remove anything.
fn horizon<'a>(
    peers: impl ExactSizeIterator<Item = &'a PeerHorizon>,
    now: Now,
    time: ClusterTime,
    shortage: DiskShortage,
) -> Option<Horizon> {
    let members = peers.len() + 1;
    let mut moments: Vec<MonoMs> = peers.filter_map(|peer| peer.reached).collect();
    moments.push(now.mono);
    moments.sort_unstable();
    let moment = moments.iter().rev().nth(majority(members) - 1)?;
    let all = moments.first().filter(|_| moments.len() == members);
    let all = if shortage == DiskShortage::Nothing { all } else { Some(moment) };
    time.is_agreed.then(|| Horizon::new(time.at(*moment), all.map(|moment| time.at(*moment))))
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
        let Some(horizon) = self.horizon else { return Vec::new() };
        let mut writers: Vec<NodeId> = self.vector.entries().map(|last| last.origin.node).collect();
        writers.dedup();
        let due = |writer: NodeId| {
            let turn = turn_for(writer);
            [false, true].map(|waits_for_all| {
                let at = WallMs(horizon.of(waits_for_all).0.saturating_sub(turn * TURN_MS));
                Removal { waits_for_all, writer, at }
            })
        };
        writers.into_iter().flat_map(due).collect()
    }
}
