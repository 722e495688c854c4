//! The replica's part in state transfer. A peer gets this node's whole state if it lacks ops that the log no longer
//! contains, or if its own state is damaged. After the store has merged a peer's state, the replica continues from the
//! result.
//!
//! The peer gets one chunk of the state at a time, in place of a push. The shell tracks the progress of the transfer.
//! The receiver's store merges each chunk with its own keys ([`incoming`], by the rule in [`merge`]), and installs the
//! result after the last chunk. Newer ops then come from the sender's log.

mod incoming;
mod merge;

use std::sync::Arc;

pub use incoming::{IncomingState, InvalidState, PeerState};
pub use merge::{LEAP, StateMerge};

use super::delivery::ReceivedOp;
use super::effect::{Effect, InstalledState, LinkId, LinkView, MonoMs, Now, View};
use super::message::PushAnswer;
use super::{KeyStates, Replica};
use crate::causality::VersionVector;

/// How long this node waits before it offers its state again to a peer that did not take a chunk.
pub(super) const TRANSFER_RETRY_MS: u64 = 1_000;

impl Replica {
    /// The log no longer contains the ops that `floor` includes.
    pub(super) fn trimmed(&mut self, floor: &VersionVector) {
        self.ancestry.join(&mut self.floor, floor);
        self.make_all_links_due();
    }

    pub(super) fn chunk_answered(
        &mut self,
        now: Now,
        id: LinkId,
        answer: PushAnswer,
        accepted: bool,
        effects: &mut Vec<Effect>,
    ) {
        let Some(link) = self.links.get_mut(id.0) else { return };
        if accepted {
            // A full peer refuses ops and takes chunks. The pauses between pushes must not slow these down.
            link.refusals = 0;
        } else {
            link.state_at = MonoMs(now.mono.0 + TRANSFER_RETRY_MS);
        }
        self.answered(now, id, &[], answer, effects);
    }

    /// Continues from the state into which the store merged a peer's.
    pub(super) fn installed(
        &mut self,
        now: Now,
        installed: InstalledState,
        states: &dyn KeyStates,
        effects: &mut Vec<Effect>,
    ) {
        debug_assert!(self.pending.is_empty(), "a state is installed only while all staged ops are durable");
        let InstalledState { checkpoint, ancestry, floor } = installed;
        self.clock.observe(checkpoint.hlc, now.wall);
        let own = self.options.node;
        let changed = checkpoint.vector.above(&self.staged).filter(|dot| dot.origin.node != own);
        self.changed.extend(changed.map(|dot| (dot.origin, dot.counter)));
        self.applied = checkpoint.vector.clone();
        self.staged = checkpoint.vector;
        (self.position, self.durable) = (checkpoint.position, checkpoint.position);
        (self.staged_totals, self.applied_totals) = (checkpoint.totals, checkpoint.totals);
        (self.ancestry, self.floor) = (Arc::new(ancestry), floor);
        self.installations += 1;
        self.dot_cache.clear();
        self.deferred.restart();
        self.retry_buffered_ops(states, effects);
        self.make_all_links_due();
    }

    /// Examines all buffered ops again: the new state may include them or make them deliverable.
    fn retry_buffered_ops(&mut self, states: &dyn KeyStates, effects: &mut Vec<Effect>) {
        for received in self.buffer.take_all() {
            let ReceivedOp { op, .. } = &received;
            if self.ancestry.covers(&self.staged, op.dot) {
                continue;
            }
            match self.first_missing(op) {
                // If a key can't be read, the op is dropped. It was not acknowledged, so it comes again.
                None => drop(self.deliver(received, states, effects)),
                Some(missing) => self.buffer.put_back(received, missing),
            }
        }
    }
}

impl View {
    /// Whether every configured peer is known to have all ops that `vector` includes.
    pub fn all_have(&self, vector: &VersionVector) -> bool {
        self.links.iter().all(|link| self.has(link, vector))
    }

    /// Whether this peer is known to have all ops that `vector` includes.
    pub fn has(&self, link: &LinkView, vector: &VersionVector) -> bool {
        link.vector.is_some() && self.lacks_of(link, vector).is_empty()
    }
}
