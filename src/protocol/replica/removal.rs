//! Which node removes an expired value, and when.
//!
//! A removal is an ordinary delete, so it wins against a renewal that the remover did not have. A node therefore removes
//! only values whose grace period ended before its *horizon*: the last moment of which it knows that it has all ops
//! that a majority had then. The horizon of a node that is cut off stands still, and a restarted node has none.
//! Collections wait for the horizon of all members, but for at most a day, and not if the disk is low.
//!
//! A node whose disk has no room for its peers' ops can't advance its horizon. It asks for the state of a peer that can,
//! and has removed the values there. If no peer that it reaches can, only a removal ends the deadlock. None of these
//! nodes accepts renewals any more, so each takes an answer as if it had the peer's ops.
//!
//! The node that wrote a value removes it. The other members follow in the order of their ids, a minute apart. The
//! shell finds the keys with [`View::due_removals`], and submits [`Change::RemoveExpired`](crate::types::Change).

use super::Replica;
use super::cluster_clock::majority;
use super::effect::{MonoMs, View};
use super::message::Statement;
use crate::causality::{Ancestry, NodeId, VersionVector, WallMs};
use crate::types::{Horizon, Removal};

/// How long each member waits for the one before it.
const TURN_MS: u64 = 60_000;

/// What the disk of a node has no room for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskShortage {
    Nothing,
    ClientWrites,
    /// Nor for clients' writes.
    PeerOps,
}

/// Tracks up to which moment this node has all ops of one peer.
#[derive(Clone, Debug, Default)]
pub(super) struct PeerHorizon {
    reached: Option<MonoMs>,
    /// A statement with ops that this node lacks, and when it was asked for. Newer statements don't replace it: under
    /// load, the newest is always ahead of this node.
    awaited: Option<(MonoMs, Statement)>,
    /// When the last statement was asked for, if the peer was full by it.
    was_full: Option<MonoMs>,
}

impl PeerHorizon {
    /// Takes the statement in the answer to a push that was sent at `sent`.
    pub(super) fn answered(
        &mut self,
        sent: MonoMs,
        statement: &Statement,
        applied: &VersionVector,
        ancestry: &Ancestry,
    ) {
        let has_all = |statement: &Statement| ancestry.includes(applied, &statement.vector);
        self.was_full = statement.is_full.then_some(sent);
        if has_all(statement) {
            (self.reached, self.awaited) = (Some(sent), None);
            return;
        }
        if let Some((asked, _)) = self.awaited.take_if(|(_, awaited)| has_all(awaited)) {
            self.reached = self.reached.max(Some(asked));
        }
        // A restarted peer may have lost the awaited ops.
        if self.awaited.as_ref().is_none_or(|(_, awaited)| awaited.boot != statement.boot) {
            self.awaited = Some((sent, statement.clone()));
        }
    }
}

impl Replica {
    /// Call about once a second. Peers learn of [`DiskShortage::PeerOps`] from the next statement.
    pub fn set_disk_shortage(&mut self, shortage: DiskShortage) {
        self.disk_shortage = shortage;
        let mut peers = self.horizons.iter().zip(&self.links);
        if shortage == DiskShortage::PeerOps
            && peers.all(|(peer, link)| peer.was_full.is_some() || link.view().away_since.is_some())
        {
            self.horizons.iter_mut().for_each(|peer| peer.reached = peer.reached.max(peer.was_full));
        }
    }

    /// Returns the horizon in cluster time; `None` if this node must not remove anything.
    pub(super) fn horizon(&self) -> Option<Horizon> {
        let time = self.cluster_clock.time();
        let mut moments: Vec<MonoMs> = self.horizons.iter().filter_map(|peer| peer.reached).collect();
        moments.push(self.now.mono);
        moments.sort_unstable();
        let moment = moments.iter().rev().nth(majority(self.horizons.len() + 1) - 1)?;
        let all = moments.first().filter(|_| moments.len() > self.horizons.len());
        let all = if self.disk_shortage == DiskShortage::Nothing { all } else { Some(moment) };
        time.is_agreed.then(|| Horizon::new(time.at(*moment), all.map(|moment| time.at(*moment))))
    }
}

impl View {
    /// Returns, for each node that ever wrote, the latest removals that are the turn of this node, `own`.
    pub fn due_removals(&self, own: NodeId) -> Vec<Removal> {
        let Some(horizon) = self.horizon else { return Vec::new() };
        let mut writers: Vec<NodeId> = self.vector.entries().map(|last| last.origin.node).collect();
        writers.dedup();
        let due = |writer: NodeId| {
            let lower = self.links.iter().filter_map(|link| link.node).filter(|node| *node < own && *node != writer);
            let turn = if writer == own { 0 } else { 1 + lower.count() as u64 };
            [false, true].map(|waits_for_all| {
                let at = WallMs(horizon.of(waits_for_all).0.saturating_sub(turn * TURN_MS));
                Removal { waits_for_all, writer, at }
            })
        };
        writers.into_iter().flat_map(due).collect()
    }
}
