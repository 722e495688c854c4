//! Duplicate node ids: two live processes with one node id, because a copied volume was started twice or two containers
//! have one id. Peers accept the ops of both, because their dots differ, but operators should know.
//!
//! A restarted process looks much the same: pushes of its previous run may arrive late, twice and out of order. So a
//! node *claims* a duplicate id only with proof that both processes were alive at the same time. Statements are
//! numbered, and a push names the statement in the last answer that its sender got: its *echo*. An echo proves that the
//! sender was alive after that statement was made.
//!
//! For each run ([`ProcessRun`]) of an id, a receiver remembers its own last statement from before it first heard that
//! run: the *mark*. If run A echoes a statement that is newer than the mark of run B, then A was alive after B started.
//! If the reverse is also true, both were alive at the same time. A restart can't cause this.
//!
//! A claim holds for [`PROOF_MS`] after the newest proof that both are alive. The node that has the proof tells both
//! processes in its answers.

use std::collections::BTreeMap;

use super::Replica;
use super::effect::{Effect, MonoMs, Now};
use super::message::{Echo, Statement};
use crate::causality::{NodeId, WallMs};

/// How long a process counts as alive after it was last proven to be.
pub const PROOF_MS: u64 = 30_000;

/// How many ids are remembered, and how many runs of each: those heard last. If more are alive, each is forgotten
/// before it is heard again.
const MAX_NODES: usize = 256;
const MAX_RUNS: usize = 16;

#[derive(Debug, Default)]
pub(super) struct DuplicateIds {
    runs: BTreeMap<NodeId, Vec<ProcessRun>>,
    claims: BTreeMap<NodeId, DuplicateId>,
}

#[derive(Clone, Copy, Debug)]
struct ProcessRun {
    boot: u64,
    /// How many statements this node had made when it first heard the run.
    mark: u64,
    /// The newest of this node's statements that the run has echoed; 0: none.
    echoed: u64,
    /// When `echoed` last grew: the run was alive then.
    alive: MonoMs,
    heard: MonoMs,
}

/// A claim that two live processes have one node id.
#[derive(Clone, Copy, Debug)]
struct DuplicateId {
    since: WallMs,
    proven: MonoMs,
}

impl ProcessRun {
    fn was_alive_after_start_of(&self, other: &ProcessRun) -> bool {
        self.echoed > other.mark
    }
}

impl DuplicateIds {
    /// Records a push. `statements`: how many this node has made.
    fn hear(&mut self, now: MonoMs, sender: &Statement, echoed: u64, statements: u64) {
        if !self.runs.contains_key(&sender.node) && self.runs.len() == MAX_NODES {
            let last_heard = |runs: &Vec<ProcessRun>| runs.iter().map(|run| run.heard).max();
            let oldest = self.runs.iter().min_by_key(|(_, runs)| last_heard(runs)).map(|(node, _)| *node);
            oldest.and_then(|node| self.runs.remove(&node));
        }
        let runs = self.runs.entry(sender.node).or_default();
        if let Some(run) = runs.iter_mut().find(|run| run.boot == sender.boot) {
            run.heard = now;
            if echoed > run.echoed {
                (run.echoed, run.alive) = (echoed, now);
            }
            return;
        }
        if runs.len() == MAX_RUNS {
            let oldest = (0..runs.len()).min_by_key(|index| runs[*index].heard).expect("there are some");
            runs.remove(oldest);
        }
        runs.push(ProcessRun { boot: sender.boot, mark: statements, echoed, alive: now, heard: now });
    }

    /// Returns when another process with this run's id was last proven to be alive, if both were alive at the same
    /// time.
    fn other_of(&self, node: NodeId, boot: u64) -> Option<MonoMs> {
        let runs = self.runs.get(&node)?;
        let own = runs.iter().find(|run| run.boot == boot)?;
        let others = runs.iter().filter(|run| run.boot != boot);
        let proven = others.filter(|run| run.was_alive_after_start_of(own) && own.was_alive_after_start_of(run));
        proven.map(|run| run.alive).max()
    }

    fn alive(&self, node: NodeId, boot: u64) -> Option<MonoMs> {
        let run = self.runs.get(&node)?.iter().find(|run| run.boot == boot && run.echoed > 0)?;
        Some(run.alive)
    }

    /// Returns when the next claim ends, unless there is a new proof.
    pub(super) fn due(&self) -> Option<MonoMs> {
        self.claims.values().map(|claim| MonoMs(claim.proven.0 + PROOF_MS)).min()
    }

    pub(super) fn view(&self) -> BTreeMap<NodeId, WallMs> {
        self.claims.iter().map(|(node, claim)| (*node, claim.since)).collect()
    }
}

impl Replica {
    /// Records the run that pushed. If its node id is a duplicate, returns how many milliseconds ago the other process
    /// was last proven to be alive.
    pub(super) fn record_run(
        &mut self,
        now: Now,
        sender: &Statement,
        echo: Option<Echo>,
        effects: &mut Vec<Effect>,
    ) -> Option<u64> {
        let Statement { node, boot, .. } = *sender;
        if boot == self.boot {
            // The address of a peer leads to this node itself.
            return None;
        }
        // An echo of an earlier run of this node proves nothing.
        let echoed = echo.filter(|echo| echo.boot == self.boot).map_or(0, |echo| echo.number);
        self.duplicate_ids.hear(now.mono, sender, echoed, self.statements);
        if node == self.options.node {
            // The sender echoed a statement of this run, so both were alive at once. The answer shows the sender its
            // own id.
            let alive = self.duplicate_ids.alive(node, boot);
            alive.into_iter().for_each(|alive| self.claim_duplicate_id(now, node, alive, effects));
            return None;
        }
        let other = self.duplicate_ids.other_of(node, boot)?;
        let own = self.duplicate_ids.alive(node, boot)?;
        self.claim_duplicate_id(now, node, other.min(own), effects);
        Some(now.mono.since(other)).filter(|age_ms| *age_ms < PROOF_MS)
    }

    /// An unexpected node answered a push of this node. If it has this node's id, it is another process.
    pub(super) fn answered_by_own_id(&mut self, now: Now, answering: &Statement, effects: &mut Vec<Effect>) {
        if answering.node == self.options.node && answering.boot != self.boot {
            self.claim_duplicate_id(now, self.options.node, now.mono, effects);
        }
    }

    /// A peer reported how long ago another process with this node's id was last proven to be alive.
    pub(super) fn duplicate_id_reported(&mut self, now: Now, age_ms: u64, effects: &mut Vec<Effect>) {
        let proven = MonoMs(now.mono.0.saturating_sub(age_ms));
        if age_ms < PROOF_MS {
            self.claim_duplicate_id(now, self.options.node, proven, effects);
        }
    }

    fn claim_duplicate_id(&mut self, now: Now, node: NodeId, proven: MonoMs, effects: &mut Vec<Effect>) {
        if now.mono.since(proven) >= PROOF_MS {
            return;
        }
        let claim = self.duplicate_ids.claims.entry(node).or_insert_with(|| {
            effects.push(Effect::DuplicateId { node, seen: true });
            DuplicateId { since: now.wall, proven }
        });
        claim.proven = claim.proven.max(proven);
    }

    /// Ends claims without a recent proof.
    pub(super) fn expire_duplicate_ids(&mut self, now: MonoMs, effects: &mut Vec<Effect>) {
        self.duplicate_ids.claims.retain(|node, claim| {
            let holds = now.since(claim.proven) < PROOF_MS;
            if !holds {
                effects.push(Effect::DuplicateId { node: *node, seen: false });
            }
            holds
        });
    }
}
