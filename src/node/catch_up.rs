//! Whether a node has caught up, since its start, with the peers that it reaches.
//!
//! The node has caught up with a peer when it has all ops that the peer's *first* answer named. Later answers don't
//! move that target: under steady writes, the newest is always ahead. The node does not wait for a peer that is away
//! before its first answer, or that stops pushing.
//!
//! [`CatchUp::Done`] is final. Otherwise a partition that heals would take the nodes of both sides out of service.
//!
//! A node is *new* until it has caught up once, in any start on its data directory. It may lack all data, so two rules are
//! stricter. It does not serve while it is [stalled](CatchUp::Stalled). And empty peers, which may be new themselves, prove
//! nothing as long as another peer has not answered.
//! A new node is *joining* while it catches up.

#[cfg(test)]
mod tests;

use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::{Input, LinkView, MonoMs, Statement, View};
use tokio::sync::watch;

/// A peer that pushes nothing for this long can't reach this node. A peer aborts a stalled push after 2 s.
const SILENCE_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatchUp {
    /// A peer has neither answered nor failed yet, or is sending ops that this node missed.
    UnderWay,
    /// This peer answers, but does not send what this node missed: it can't reach this node, or does not list it. The node
    /// serves what it has, unless it is new.
    Stalled(NodeId),
    /// The node has caught up with no peer, and no peer answers, except empty peers that a new node ignores. It serves what it has.
    CutOff,
    /// The node has caught up with a peer, and with all others that answer. Or it has no peers.
    Done,
}

impl CatchUp {
    /// Whether the node may lack older ops of a peer that it reaches.
    pub fn is_behind(self) -> bool {
        matches!(self, Self::UnderWay | Self::Stalled(_))
    }
}

/// A new node can't catch up, because `peer` answers its requests but pushes no ops to it.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "this node is new and can't catch up, because node {peer} answers but sends nothing: add this node to CAUSEWAY_PEERS \
     of the other nodes and restart them, or let them reach its port"
)]
pub struct StalledJoin {
    pub(super) peer: NodeId,
}

#[derive(Clone, Copy)]
pub(super) struct CatchUpStatus {
    pub(super) state: CatchUp,
    /// Whether the node had never caught up before this start.
    pub(super) is_new: bool,
}

/// What is known of one peer since the start.
#[derive(Clone)]
enum PeerTarget {
    Unanswered,
    Awaited { statement: Statement, last_push: MonoMs, last_answer: MonoMs },
    Reached { was_empty: bool },
}

/// Follows the owner's inputs and views, and publishes the node's [`CatchUp`].
pub(super) struct CatchUpTracker {
    own: NodeId,
    has_joined: bool,
    /// One for each link; empty once the node has caught up.
    targets: Vec<PeerTarget>,
    status: watch::Sender<CatchUpStatus>,
}

impl CatchUpTracker {
    pub(super) fn new(own: NodeId, peers: usize, is_new: bool) -> Self {
        let state = if peers == 0 { CatchUp::Done } else { CatchUp::UnderWay };
        let status = watch::Sender::new(CatchUpStatus { state, is_new });
        Self { own, has_joined: false, targets: vec![PeerTarget::Unanswered; peers], status }
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<CatchUpStatus> {
        self.status.subscribe()
    }

    /// Returns `true` once, when a new node has caught up with a peer.
    pub(super) fn take_joined(&mut self) -> bool {
        std::mem::take(&mut self.has_joined)
    }

    pub(super) fn note_input(&mut self, now: MonoMs, input: &Input) {
        match input {
            Input::Answered { link, answer, .. } | Input::ChunkAnswered { link, answer, .. } => {
                self.answered(now, link.0, &answer.receiver);
            }
            Input::Push { push, .. } => self.pushed(now, push.sender.node),
            _ => {}
        }
    }

    fn answered(&mut self, now: MonoMs, link: usize, answer: &Statement) {
        let Some(target) = self.targets.get_mut(link).filter(|_| answer.node != self.own) else { return };
        match target {
            PeerTarget::Awaited { statement, last_answer, .. } if statement.boot == answer.boot => *last_answer = now,
            // The first answer sets the target. A restarted peer may have lost the awaited ops, so its answer sets a new target.
            PeerTarget::Unanswered | PeerTarget::Awaited { .. } => {
                *target = PeerTarget::Awaited { statement: answer.clone(), last_push: now, last_answer: now };
            }
            PeerTarget::Reached { .. } => {}
        }
    }

    /// Notes that `sender` is still sending. The owner also calls this while it installs the state of that peer, because the peer
    /// sends nothing until it gets the answer.
    pub(super) fn pushed(&mut self, now: MonoMs, sender: NodeId) {
        for target in &mut self.targets {
            if let PeerTarget::Awaited { statement, last_push, .. } = target
                && statement.node == sender
            {
                *last_push = now;
            }
        }
    }

    /// Updates the status from a view. The view must be published already, so that a node never reports that it has caught up
    /// before readers can see the ops.
    pub(super) fn note_view(&mut self, now: MonoMs, view: &View) {
        if self.targets.is_empty() {
            return;
        }
        for target in &mut self.targets {
            if let PeerTarget::Awaited { statement, .. } = target
                && view.ancestry.includes(&view.vector, &statement.vector)
            {
                *target = PeerTarget::Reached { was_empty: statement.vector.is_empty() };
            }
        }
        let is_new = self.status.borrow().is_new;
        let state = self.state_at(now, &view.links, is_new);
        if state == CatchUp::Done {
            self.targets.clear();
            self.has_joined = is_new;
        }
        if self.status.send_if_modified(|before| std::mem::replace(&mut before.state, state) != state) {
            match state {
                CatchUp::UnderWay => tracing::info!("this node is catching up with its peers"),
                CatchUp::Stalled(peer) if is_new => tracing::warn!("{}", StalledJoin { peer }),
                CatchUp::Stalled(peer) => {
                    tracing::warn!("this node can't catch up: node {peer} answers, but sends nothing");
                }
                CatchUp::CutOff => tracing::info!("this node waits for its peers, and serves clients meanwhile"),
                CatchUp::Done => tracing::info!(after_ms = now.0, "this node has caught up with its peers"),
            }
        }
    }

    fn state_at(&self, now: MonoMs, links: &[LinkView], is_new: bool) -> CatchUp {
        let mut stalling_peer = None;
        let mut has_reached_one = false;
        let has_reached_all = self.targets.iter().all(|target| matches!(target, PeerTarget::Reached { .. }));
        for (target, link) in self.targets.iter().zip(links) {
            let is_away = link.away_since.is_some();
            match target {
                PeerTarget::Unanswered if is_away => {}
                PeerTarget::Awaited { statement, last_push, last_answer } if now.since(*last_push) >= SILENCE_MS => {
                    // A new node stays stalled for a while after the peer's last answer, because the peer may be restarting with
                    // this node in its list of peers.
                    let may_return = is_new && now.since(*last_answer) < SILENCE_MS;
                    if !is_away || may_return {
                        stalling_peer = stalling_peer.or(Some(statement.node));
                    }
                }
                PeerTarget::Unanswered | PeerTarget::Awaited { .. } => return CatchUp::UnderWay,
                PeerTarget::Reached { was_empty: true } if is_new && !has_reached_all => {}
                PeerTarget::Reached { .. } => has_reached_one = true,
            }
        }
        match stalling_peer {
            Some(peer) => CatchUp::Stalled(peer),
            None if has_reached_one => CatchUp::Done,
            None => CatchUp::CutOff,
        }
    }
}
