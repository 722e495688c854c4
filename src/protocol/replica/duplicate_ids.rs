//! Duplicate node ids: two live processes with one node id, because a copied volume was started twice or two containers
//! have one id. Peers accept the ops of both, because their dots differ, but operators should know.
//! The HTTP API calls such processes `twins`.
//!
//! A restarted process looks much the same: pushes of its predecessor may arrive late, twice and out of order. So a node *claims* a
//! duplicate id only with proof that both processes were alive at the same time. [`PeerState`]s are numbered. Each push has an
//! *echo*: the number of the peer state in the last answer that its sender got. An echo proves that the sender was alive after the
//! receiver made that peer state.
//!
//! For each process of an id ([`HeardProcess`]), a receiver remembers the number of the last peer state that it had made when it
//! first heard from that process: the *first contact*. If process A echoes a peer state that is newer than the first contact with
//! process B, then A was alive after B started. If the reverse is also true, both were alive at the same time. A restart can't
//! cause this.
//!
//! A claim holds for [`PROOF_MS`] after the newest proof that both are alive. The node that has the proof tells both
//! processes in its answers.

use std::collections::BTreeMap;

use super::effect::{Effect, MonoMs, Now};
use super::message::{Echo, PeerState};
use crate::causality::{NodeId, WallMs};

/// How long a process counts as alive after it was last proven to be.
pub const PROOF_MS: u64 = 30_000;

/// How many node ids are remembered, and how many processes for each id. The least recently heard ones are evicted. If more nodes
/// or processes than this keep pushing, each is evicted before its next push, and no duplicate is detected.
const MAX_NODES: usize = 256;
const MAX_PROCESSES: usize = 16;

#[derive(Debug)]
pub(super) struct DuplicateIds {
    node: NodeId,
    boot: u64,
    processes: BTreeMap<NodeId, Vec<HeardProcess>>,
    claims: BTreeMap<NodeId, DuplicateId>,
}

#[derive(Clone, Copy, Debug)]
struct HeardProcess {
    boot: u64,
    /// How many peer states this node had made when it got the first push from the process.
    first_contact: u64,
    /// The number of the newest peer state of this node that the process has sent back in a push, as an [`Echo`]. It proves that
    /// the process was alive after this node made that peer state. 0 if the process has sent back none.
    echoed: u64,
    /// The last time at which a push proved that the process was alive, by raising `echoed`.
    alive: MonoMs,
    heard: MonoMs,
}

/// A detected duplicate node id: this node has proof that two live processes have that id.
#[derive(Clone, Copy, Debug)]
struct DuplicateId {
    since: WallMs,
    proven: MonoMs,
}

impl HeardProcess {
    fn was_alive_after_start_of(&self, other: &HeardProcess) -> bool {
        self.echoed > other.first_contact
    }
}

impl DuplicateIds {
    pub(super) fn new(node: NodeId, boot: u64) -> Self {
        Self { node, boot, processes: BTreeMap::new(), claims: BTreeMap::new() }
    }

    /// Whether a peer state comes from another process with this node's id.
    pub(super) fn is_duplicate(&self, peer_state: &PeerState) -> bool {
        peer_state.node == self.node && peer_state.boot != self.boot
    }

    /// Records a push. `peer_state_count` is the number of peer states that this node has made.
    fn hear(&mut self, now: MonoMs, sender: &PeerState, echoed: u64, peer_state_count: u64) {
        if !self.processes.contains_key(&sender.node) && self.processes.len() == MAX_NODES {
            let last_heard = |processes: &Vec<HeardProcess>| processes.iter().map(|process| process.heard).max();
            let oldest =
                self.processes.iter().min_by_key(|(_, processes)| last_heard(processes)).map(|(node, _)| *node);
            oldest.and_then(|node| self.processes.remove(&node));
        }
        let processes = self.processes.entry(sender.node).or_default();
        if let Some(process) = processes.iter_mut().find(|process| process.boot == sender.boot) {
            process.heard = now;
            if echoed > process.echoed {
                (process.echoed, process.alive) = (echoed, now);
            }
            return;
        }
        if processes.len() == MAX_PROCESSES {
            let oldest = (0..processes.len()).min_by_key(|index| processes[*index].heard).expect("there are some");
            processes.remove(oldest);
        }
        processes.push(HeardProcess {
            boot: sender.boot,
            first_contact: peer_state_count,
            echoed,
            alive: now,
            heard: now,
        });
    }

    /// Returns the last time at which another process with the node id `node` is known to have been alive. Considers only processes
    /// that provably ran at the same time as the process that `boot` identifies.
    fn other_of(&self, node: NodeId, boot: u64) -> Option<MonoMs> {
        let processes = self.processes.get(&node)?;
        let own = processes.iter().find(|process| process.boot == boot)?;
        let others = processes.iter().filter(|process| process.boot != boot);
        let proven =
            others.filter(|process| process.was_alive_after_start_of(own) && own.was_alive_after_start_of(process));
        proven.map(|process| process.alive).max()
    }

    fn alive(&self, node: NodeId, boot: u64) -> Option<MonoMs> {
        let process = self.processes.get(&node)?.iter().find(|process| process.boot == boot && process.echoed > 0)?;
        Some(process.alive)
    }

    /// Returns when the next detected duplicate node id counts as gone, unless new proof arrives that both processes are alive.
    pub(super) fn due(&self) -> Option<MonoMs> {
        self.claims.values().map(|claim| MonoMs(claim.proven.0 + PROOF_MS)).min()
    }

    pub(super) fn view(&self) -> BTreeMap<NodeId, WallMs> {
        self.claims.iter().map(|(node, claim)| (*node, claim.since)).collect()
    }

    /// Records the process that pushed. If its node id is a duplicate, returns how many milliseconds ago the other process
    /// was last proven to be alive.
    pub(super) fn record_push(
        &mut self,
        now: Now,
        sender: &PeerState,
        echo: Option<Echo>,
        peer_state_count: u64,
        effects: &mut Vec<Effect>,
    ) -> Option<u64> {
        let PeerState { node, boot, .. } = *sender;
        if boot == self.boot {
            // This process has pushed to itself: a configured peer address leads to this node.
            return None;
        }
        // `echo` names the last peer state that the sender got from this node. Ignore it if this node made that peer state before
        // its restart: it then does not prove that the sender was alive recently.
        let echoed = echo.filter(|echo| echo.boot == self.boot).map_or(0, |echo| echo.number);
        self.hear(now.mono, sender, echoed, peer_state_count);
        if node == self.node {
            // The sender has this node's id. If its push names a peer state that this process has made, both processes were alive
            // at once. The answer need not report the duplicate id, because the sender will see that it comes from a node with its
            // own id.
            let alive = self.alive(node, boot);
            alive.into_iter().for_each(|alive| self.claim(now, node, alive, effects));
            return None;
        }
        let other = self.other_of(node, boot)?;
        let own = self.alive(node, boot)?;
        self.claim(now, node, other.min(own), effects);
        Some(now.mono.since(other)).filter(|age_ms| *age_ms < PROOF_MS)
    }

    /// Handles an answer from an unexpected node. If that node has this node's id but is another process, the id is a duplicate.
    pub(super) fn record_unexpected_answer(&mut self, now: Now, answering: &PeerState, effects: &mut Vec<Effect>) {
        if self.is_duplicate(answering) {
            self.claim(now, self.node, now.mono, effects);
        }
    }

    /// Records a peer's report that another process with this node's id was proven to be alive `age_ms` ago.
    pub(super) fn record_report(&mut self, now: Now, age_ms: u64, effects: &mut Vec<Effect>) {
        let proven = MonoMs(now.mono.0.saturating_sub(age_ms));
        // `age_ms` does not include the time that the peer's answer spent in the network, so the other process may have been alive
        // longer ago than that. A late answer could then bring back the warning about a duplicate node id that has just expired
        // here. To prevent that, a report that is older than half of `PROOF_MS` only prolongs an existing warning, and never starts
        // a new one.
        let has_claim = self.claims.contains_key(&self.node);
        let max_age_ms = if has_claim { PROOF_MS } else { PROOF_MS / 2 };
        if age_ms < max_age_ms {
            self.claim(now, self.node, proven, effects);
        }
    }

    fn claim(&mut self, now: Now, node: NodeId, proven: MonoMs, effects: &mut Vec<Effect>) {
        if now.mono.since(proven) >= PROOF_MS {
            return;
        }
        let claim = self.claims.entry(node).or_insert_with(|| {
            effects.push(Effect::DuplicateId { node, seen: true });
            DuplicateId { since: now.wall, proven }
        });
        claim.proven = claim.proven.max(proven);
    }

    /// Forgets each duplicate node id without recent proof that both processes are alive, and reports that the duplicate is gone.
    pub(super) fn expire(&mut self, now: MonoMs, effects: &mut Vec<Effect>) {
        self.claims.retain(|node, claim| {
            let holds = now.since(claim.proven) < PROOF_MS;
            if !holds {
                effects.push(Effect::DuplicateId { node: *node, seen: false });
            }
            holds
        });
    }
}
