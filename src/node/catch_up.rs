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

#[cfg(test)]
mod tests;

use std::time::Duration;

use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::{Input, LinkView, MonoMs, Statement, View};
use tokio::sync::watch;
use tokio::time::timeout;

use super::NodeHandle;

/// How long after the start requests wait for the peers.
const START_WAIT: Duration = Duration::from_secs(2);

/// A peer that pushes nothing for this long can't reach this node. A peer aborts a stalled push after 2 s.
const SILENCE_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatchUp {
    /// A peer has neither answered nor failed yet, or is sending ops that this node missed.
    UnderWay,
    /// This peer answers, but does not send what this node missed: it can't reach this node, or does not list it. The node
    /// serves what it has, unless it is new.
    Stalled(NodeId),
    /// No peer that counts answers, and the node has caught up with none. It serves what it has.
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

/// A new node does not get its data.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "this node is new and can't catch up, because node {peer} answers but sends nothing: add this node to CAUSEWAY_PEERS \
     of the other nodes and restart them, or let them reach its port"
)]
pub struct StalledJoin {
    peer: NodeId,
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
    is_new: bool,
    has_joined: bool,
    /// One for each link; empty once the node has caught up.
    targets: Vec<PeerTarget>,
    state: watch::Sender<CatchUp>,
}

impl CatchUpTracker {
    pub(super) fn new(own: NodeId, peers: usize, is_new: bool) -> Self {
        let state = watch::Sender::new(if peers == 0 { CatchUp::Done } else { CatchUp::UnderWay });
        Self { own, is_new, has_joined: false, targets: vec![PeerTarget::Unanswered; peers], state }
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<CatchUp> {
        self.state.subscribe()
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
            // A restarted peer may have lost the awaited ops.
            PeerTarget::Unanswered | PeerTarget::Awaited { .. } => {
                *target = PeerTarget::Awaited { statement: answer.clone(), last_push: now, last_answer: now };
            }
            PeerTarget::Reached { .. } => {}
        }
    }

    /// Also call this while the peer waits for the answer to its push.
    pub(super) fn pushed(&mut self, now: MonoMs, sender: NodeId) {
        for target in &mut self.targets {
            if let PeerTarget::Awaited { statement, last_push, .. } = target
                && statement.node == sender
            {
                *last_push = now;
            }
        }
    }

    /// Must be called after the view is published, so that a node that has caught up shows what it got.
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
        let state = self.state_at(now, &view.links);
        if state == CatchUp::Done {
            self.targets.clear();
            self.has_joined = self.is_new;
        }
        if self.state.send_if_modified(|before| std::mem::replace(before, state) != state) {
            match state {
                CatchUp::UnderWay => tracing::info!("this node is catching up with its peers"),
                CatchUp::Stalled(peer) if self.is_new => tracing::warn!("{}", StalledJoin { peer }),
                CatchUp::Stalled(peer) => {
                    tracing::warn!("this node can't catch up: node {peer} answers, but sends nothing");
                }
                CatchUp::CutOff => tracing::info!("this node can't catch up: no peer that has data answers"),
                CatchUp::Done => tracing::info!(after_ms = now.0, "this node has caught up with its peers"),
            }
        }
    }

    fn state_at(&self, now: MonoMs, links: &[LinkView]) -> CatchUp {
        let (mut stalling_peer, mut has_reached_one) = (None, false);
        let has_reached_all = self.targets.iter().all(|target| matches!(target, PeerTarget::Reached { .. }));
        for (target, link) in self.targets.iter().zip(links) {
            let is_away = link.away_since.is_some();
            match target {
                PeerTarget::Unanswered if is_away => {}
                PeerTarget::Awaited { statement, last_push, last_answer } if now.since(*last_push) >= SILENCE_MS => {
                    // The peer may be restarting to list this node.
                    let may_return = self.is_new && now.since(*last_answer) < SILENCE_MS;
                    if !is_away || may_return {
                        stalling_peer = stalling_peer.or(Some(statement.node));
                    }
                }
                PeerTarget::Unanswered | PeerTarget::Awaited { .. } => return CatchUp::UnderWay,
                PeerTarget::Reached { was_empty: true } if self.is_new && !has_reached_all => {}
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

impl NodeHandle {
    pub fn catch_up(&self) -> CatchUp {
        *self.shared.catch_up.borrow()
    }

    /// Whether this node is new, and may lack ops of a peer that answers.
    pub(super) fn is_joining(&self) -> bool {
        self.shared.began_new && self.catch_up().is_behind()
    }

    pub fn check_join(&self) -> Result<(), StalledJoin> {
        match self.catch_up() {
            CatchUp::Stalled(peer) if self.shared.began_new => Err(StalledJoin { peer }),
            _ => Ok(()),
        }
    }

    /// Whether reads may lack older writes of a peer: after the start, or during any state transfer to this node.
    pub fn expects_older_writes(&self) -> bool {
        self.catch_up().is_behind() || self.is_receiving_state()
    }

    /// Waits while the node is catching up, but only during the first 2 s after its start.
    pub async fn wait_for_catch_up(&self) {
        let Some(left) = self.start_wait_left() else { return };
        let mut state = self.shared.catch_up.clone();
        // After the time limit, and on a node that has ended, the request goes on with what the node has.
        let _ = timeout(left, state.wait_for(|state| *state != CatchUp::UnderWay)).await;
    }

    /// Returns how much longer requests may wait for the peers.
    pub(super) fn start_wait_left(&self) -> Option<Duration> {
        START_WAIT.checked_sub(self.shared.epoch.elapsed())
    }
}
