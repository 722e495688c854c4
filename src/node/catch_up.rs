//! Whether a node has caught up, since its start, with the peers that it reaches.
//!
//! The node has caught up with a peer when it has all ops that the peer's *first* answer named. Later answers don't
//! move that target: under steady writes, the newest is always ahead. The node does not wait for a peer that is away
//! before its first answer, or that stops pushing.
//!
//! [`CatchUp::Done`] is final. Otherwise a partition that heals would take the nodes of both sides out of service.

#[cfg(test)]
mod tests;

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use super::NodeHandle;
use crate::causality::NodeId;
use crate::replica::{Input, LinkView, MonoMs, Statement, View};

/// How long after the start requests wait for the peers.
const START_WAIT: Duration = Duration::from_secs(2);

/// A peer that pushes nothing for this long can't reach this node. A peer aborts a stalled push after 2 s.
const SILENCE_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatchUp {
    /// A peer has neither answered nor failed yet, or is sending ops that this node missed.
    UnderWay,
    /// A peer answers, but does not send what this node missed: it can't reach this node, or does not list it. The node
    /// serves what it has.
    Stalled,
    /// No peer answers, and the node has caught up with none. It serves what it has.
    CutOff,
    /// The node has caught up with a peer, and with all others that answer. Or it has no peers.
    Done,
}

impl CatchUp {
    /// Whether the node may lack older ops of a peer that it reaches.
    pub fn is_behind(self) -> bool {
        matches!(self, Self::UnderWay | Self::Stalled)
    }
}

/// What is known of one peer since the start.
#[derive(Clone)]
enum PeerTarget {
    Unanswered,
    Awaited { statement: Statement, last_push: MonoMs },
    Reached,
}

/// Follows the owner's inputs and views, and publishes the node's [`CatchUp`].
pub(super) struct CatchUpTracker {
    own: NodeId,
    /// One for each link; empty once the node has caught up.
    targets: Vec<PeerTarget>,
    state: watch::Sender<CatchUp>,
}

impl CatchUpTracker {
    pub(super) fn new(own: NodeId, peers: usize) -> Self {
        let state = watch::Sender::new(if peers == 0 { CatchUp::Done } else { CatchUp::UnderWay });
        Self { own, targets: vec![PeerTarget::Unanswered; peers], state }
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<CatchUp> {
        self.state.subscribe()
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
        let is_first = match target {
            PeerTarget::Unanswered => true,
            // A restarted peer may have lost the awaited ops.
            PeerTarget::Awaited { statement, .. } => statement.boot != answer.boot,
            PeerTarget::Reached => false,
        };
        if is_first {
            *target = PeerTarget::Awaited { statement: answer.clone(), last_push: now };
        }
    }

    /// Also call this while the peer waits for the answer to its push.
    pub(super) fn pushed(&mut self, now: MonoMs, sender: NodeId) {
        for target in &mut self.targets {
            if let PeerTarget::Awaited { statement, last_push } = target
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
                *target = PeerTarget::Reached;
            }
        }
        let state = self.state_at(now, &view.links);
        if state == CatchUp::Done {
            self.targets.clear();
        }
        if self.state.send_if_modified(|before| std::mem::replace(before, state) != state) {
            match state {
                CatchUp::UnderWay => tracing::info!("this node is catching up with its peers"),
                CatchUp::Stalled => tracing::warn!("this node can't catch up: a peer answers, but sends nothing"),
                CatchUp::CutOff => tracing::info!("this node can't catch up: no peer answers"),
                CatchUp::Done => tracing::info!(after_ms = now.0, "this node has caught up with its peers"),
            }
        }
    }

    fn state_at(&self, now: MonoMs, links: &[LinkView]) -> CatchUp {
        let (mut has_reached_one, mut lacks_of_answering) = (false, false);
        for (target, link) in self.targets.iter().zip(links) {
            let is_away = link.away_since.is_some();
            match target {
                PeerTarget::Unanswered if is_away => {}
                PeerTarget::Awaited { last_push, .. } if now.0 >= last_push.0 + SILENCE_MS => {
                    lacks_of_answering |= !is_away;
                }
                PeerTarget::Unanswered | PeerTarget::Awaited { .. } => return CatchUp::UnderWay,
                PeerTarget::Reached => has_reached_one = true,
            }
        }
        match (lacks_of_answering, has_reached_one) {
            (true, _) => CatchUp::Stalled,
            (false, true) => CatchUp::Done,
            (false, false) => CatchUp::CutOff,
        }
    }
}

impl NodeHandle {
    pub fn catch_up(&self) -> CatchUp {
        *self.shared.catch_up.borrow()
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
