//! The replica's role in state transfer. A peer gets this node's whole state if it lacks ops that the log no longer
//! contains, or if its own state is damaged. After the store has merged a peer's state, the replica continues from the
//! result.
//!
//! The peer gets one chunk of the state at a time, in place of a push. The code that sends the chunks, and not the replica, tracks
//! the progress of the transfer. The receiver's store merges each chunk with its own keys ([`incoming`], by the rule in [`merge`]),
//! and installs the result after the last chunk. Newer ops then come from the sender's log.

mod incoming;
mod merge;

pub use incoming::{IncomingState, InvalidState, TransferredState};
pub use merge::{LEAP, StateMerge};

use super::effect::{Effect, InstalledState};
use super::view::{LinkView, View};
use super::{KeyStates, Replica};
use crate::causality::{Dot, VersionVector};

impl Replica {
    /// Updates the replica after an incoming state transfer, once the store has merged the peer's keys with its own.
    pub(super) fn installed(&mut self, installed: InstalledState, states: &dyn KeyStates, effects: &mut Vec<Effect>) {
        let InstalledState { checkpoint, ancestry, log_start_vector } = installed;
        self.own.clock.observe(checkpoint.hlc, self.now.wall);
        checkpoint.vector.above(&self.log.staged().vector).for_each(|last| self.own.record_dependency(last));
        let is_new = |last: &Dot| self.log.ancestry().covered_up_to(&self.log.staged().vector, last.origin) == 0;
        let restarted = Vec::from_iter(checkpoint.vector.entries().filter(is_new).map(|last| last.origin.node));
        self.log.install(checkpoint, ancestry, log_start_vector);
        for node in restarted {
            self.links.record_incarnation(node, &self.log);
        }
        self.links.record_ops(&self.log);
        self.statistics.installations += 1;
        self.keys.clear();
        self.tentative = None;
        self.deferred.restart();
        self.retry_buffered_ops(states, effects);
        self.links.make_all_due();
    }

    /// Examines all buffered ops again: the new state may include them or make them deliverable.
    fn retry_buffered_ops(&mut self, states: &dyn KeyStates, effects: &mut Vec<Effect>) {
        let mut ready = Vec::new();
        for received in self.buffer.take_all() {
            if self.log.has_staged(received.op.dot) {
                continue;
            }
            match self.log.first_missing(&received.op) {
                None => ready.push(received),
                Some(missing) => self.buffer.put_back(received, missing),
            }
        }
        // Stage the ready ops only after all ops that still lack dependencies are back in the buffer. If a ready op unblocks some
        // of those, `deliver` then finds them there, and limits how many it stages at once.
        for received in ready {
            // If a key can't be read, the op is dropped. This node has not acknowledged it, so its sender sends it again.
            drop(self.deliver(received, states, effects));
        }
    }
}

impl super::Replica {
    /// Sets [`is_receiving_state`](super::PeerState::is_receiving_state) for the next peer states that this node makes.
    pub fn set_receiving_state(&mut self, is_receiving: bool) {
        self.own_state.is_receiving_state = is_receiving;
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
