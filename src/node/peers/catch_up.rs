//! Whether a node has caught up, since its start, with the peers that it reaches.
//!
//! The node has caught up with a peer when it has all ops that the peer's *first* response named. That gives the node its first
//! [horizon](PeerContact) for the peer. The node does not wait for a peer that is unreachable, or that stops pushing. But if such a
//! peer's first response comes later, the node catches up again.
//!
//! Once the node has caught up with a peer, that is final. Otherwise a partition that heals would take the nodes of both sides out
//! of service.
//!
//! A node is *new* until it has caught up once, in any start on its data directory. A new node may lack all data, so two stricter
//! rules apply. First, it does not serve while it is [stalled](CatchUp::Stalled). Second, catching up with an empty peer, which may
//! be new itself, does not count as long as another peer has not responded. A new node is *joining* while it catches up.

#[cfg(test)]
mod tests;

use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::replica::{LinkView, MonoMs, PeerContact, PeerFlow, SILENCE_MS};
use tokio::sync::watch;

/// A peer may respond for the first time when this node already serves clients. In a busy cluster, the peer then always has a few
/// ops that are still in flight to this node. So the node goes on serving for this long, and sends its clients away only if it
/// still lacks these ops then.
const IN_FLIGHT_MS: u64 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatchUp {
    /// A peer has neither responded nor failed yet, or is sending ops that this node missed.
    UnderWay,
    /// This peer responds, but does not send the ops that this node missed. The peer can't reach this node, or does not list it as
    /// a peer. This node serves the data that it has, unless it has never caught up on this data directory.
    Stalled(NodeId),
    /// The node has caught up with no peer, and no peer responds. It serves the data that it has. A node that has never caught up
    /// on this data directory is also in this state if only peers without data respond.
    Partitioned,
    /// The node has caught up with a peer, and with all others that respond. Or it has no peers.
    Done,
}

impl CatchUp {
    /// Whether a reachable peer may have ops that this node has missed and not received yet.
    pub fn is_behind(self) -> bool {
        matches!(self, Self::UnderWay | Self::Stalled(_))
    }
}

/// A new node can't catch up, because `peer` responds to its requests but pushes no ops to it.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "this node is new and can't catch up, because node {peer} responds but sends nothing: add this node to \
     CAUSEWAY_PEERS of the other nodes and restart them, or let them reach its port"
)]
pub struct StalledJoin {
    pub(crate) peer: NodeId,
}

#[derive(Clone, Copy)]
pub(crate) struct CatchUpStatus {
    pub(crate) state: CatchUp,
    /// Whether the node has never caught up.
    pub(crate) is_new: bool,
    /// Whether the state was [`CatchUp::Done`] at some time since the start.
    pub(crate) was_done: bool,
}

/// Follows the owner's views, and publishes the node's [`CatchUp`].
pub(crate) struct CatchUpTracker {
    has_joined: bool,
    /// For each peer, whether it had no ops at all when this node caught up with it; `None` until this node has caught up with that
    /// peer.
    was_empty: Vec<Option<bool>>,
    status: watch::Sender<CatchUpStatus>,
}

impl CatchUpTracker {
    pub(crate) fn new(peers: usize, is_new: bool) -> Self {
        let state = if peers == 0 { CatchUp::Done } else { CatchUp::UnderWay };
        let status = watch::Sender::new(CatchUpStatus { state, is_new, was_done: peers == 0 });
        Self { has_joined: false, was_empty: vec![None; peers], status }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<CatchUpStatus> {
        self.status.subscribe()
    }

    /// Returns `true` once, after the node has caught up with a peer for the first time since its data directory was created.
    pub(crate) fn take_joined(&mut self) -> bool {
        std::mem::take(&mut self.has_joined)
    }

    /// Updates the status from the links of a view. The view must be published already, so that a node never reports that it has
    /// caught up before readers can see the ops.
    pub(crate) fn record_links(&mut self, now: MonoMs, links: &[LinkView]) {
        if self.has_reached_all() {
            return;
        }
        for (was_empty, link) in self.was_empty.iter_mut().zip(links).filter(|(_, link)| link.contact.has_caught_up) {
            was_empty.get_or_insert_with(|| link.vector.as_ref().is_some_and(VersionVector::is_empty));
        }
        let before = *self.status.borrow();
        let state = self.state_at(now, links, before);
        if state == before.state {
            return;
        }
        let is_done = state == CatchUp::Done;
        self.has_joined |= is_done && before.is_new;
        self.status.send_replace(CatchUpStatus {
            state,
            is_new: before.is_new && !is_done,
            was_done: before.was_done || is_done,
        });
        match state {
            CatchUp::UnderWay => tracing::info!("this node is catching up with its peers"),
            CatchUp::Stalled(peer) if before.is_new => tracing::warn!("{}", StalledJoin { peer }),
            CatchUp::Stalled(peer) => {
                tracing::warn!("this node can't catch up: node {peer} responds, but sends nothing")
            }
            CatchUp::Partitioned => tracing::info!("this node waits for its peers, and serves clients meanwhile"),
            CatchUp::Done => tracing::info!(after_ms = now.0, "this node has caught up with its peers"),
        }
    }

    fn has_reached_all(&self) -> bool {
        self.was_empty.iter().all(Option::is_some)
    }

    fn state_at(&self, now: MonoMs, links: &[LinkView], before: CatchUpStatus) -> CatchUp {
        let is_new = before.is_new;
        let mut stalling_peer = None;
        for link in links.iter().filter(|link| !link.contact.has_caught_up) {
            let PeerContact { awaits_since, answered, .. } = link.contact;
            if before.state == CatchUp::Done && awaits_since.is_none_or(|since| now.since(since) < IN_FLIGHT_MS) {
                continue;
            }
            // If this node has never caught up, a peer that has only just become unreachable still counts as stalled, so this node
            // does not begin to serve without its data. The peer may only be restarting, because an operator has added this node to
            // its list of peers.
            let may_return = is_new && answered.is_some_and(|answered| now.since(answered) < SILENCE_MS);
            match link.contact.flow(now) {
                PeerFlow::Sending => return CatchUp::UnderWay,
                PeerFlow::Unknown if link.unreachable_since.is_none() => return CatchUp::UnderWay,
                PeerFlow::Stalled => stalling_peer = stalling_peer.or(link.node),
                PeerFlow::Unreachable if may_return => stalling_peer = stalling_peer.or(link.node),
                PeerFlow::Current | PeerFlow::Unreachable | PeerFlow::Unknown => {}
            }
        }
        let needs_data = is_new && !self.has_reached_all();
        let has_reached_one = self.was_empty.iter().flatten().any(|was_empty| !(needs_data && *was_empty));
        match stalling_peer {
            Some(peer) => CatchUp::Stalled(peer),
            None if has_reached_one => CatchUp::Done,
            None => CatchUp::Partitioned,
        }
    }
}
