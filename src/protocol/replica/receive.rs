//! Handles a peer's push: checks that it is meant for this node, stages or buffers its ops, and answers once they are durable.

use std::sync::Arc;

use super::delivery::ReceivedOp;
use super::effect::{Effect, RequestId};
use super::message::{Push, PushAnswer, Rejection};
use super::op::Op;
use super::preload::preload_first;
use super::{KeyStates, Replica, Unreadable};
use crate::causality::{Dot, NodeId, Origin, VersionVector};

/// How many missing ops an answer names. The sender pushes again, and the next answer names others.
const MAX_NAMED_MISSING: usize = 16;

/// The answer to a push. It waits until the log is committed up to position `after`.
#[derive(Debug)]
pub(super) struct PendingAnswer {
    pub(super) request: RequestId,
    after: u64,
    /// Whether the log must also be synced up to `after`.
    needs_sync: bool,
    outcome: PushOutcome,
}

/// The fields of the answer to a push, apart from this node's peer state.
#[derive(Debug, Default)]
struct PushOutcome {
    /// The sender's version vector. This node's own vector drops an origin once a later incarnation of the same node depends on it.
    /// So the answer separately names this node's last op of each dropped origin (the *implied* ops), but only for the origins in
    /// the sender's vector, and for those of the pushed ops (`of_ops`).
    sender: VersionVector,
    of_ops: Vec<Origin>,
    missing: Vec<Dot>,
    redundant: u64,
    duplicate_ms: Option<u64>,
}

impl Replica {
    pub(super) fn receive(
        &mut self,
        request: RequestId,
        push: Push,
        states: &dyn KeyStates,
        effects: &mut Vec<Effect>,
    ) {
        if let Err(rejection) = self.check_address(&push).and_then(|()| self.check_cluster_of_push(&push.sender)) {
            effects.push(Effect::Pushed { request, outcome: Err(rejection) });
            return;
        }
        let duplicate_ms =
            self.duplicate_ids.record_push(self.now, &push.sender, push.echo, self.own_state.count, effects);
        let mut outcome = PushOutcome { sender: push.sender.vector.clone(), duplicate_ms, ..PushOutcome::default() };
        outcome.of_ops.extend(push.ops.iter().map(|op| op.dot.origin));
        outcome.of_ops.dedup();
        let sender = push.sender.node;
        // After a failed commit, a sync might never finish, so the answer must not wait for one.
        let needs_sync = push.sender.wants_sync && !self.log.is_read_only();
        let carries_ops = !push.ops.is_empty();
        self.statistics.received_pushes += u64::from(carries_ops);
        if sender != self.options.node {
            self.links.record_sender(push.sender.caches);
            self.unknown_members.record(self.now.wall, sender, &self.links, effects);
        }
        self.links.record_push_of_peer(self.now.mono, &push, self.own_state.next_echo(), &self.log);
        self.links.heard_from(self.now, push.sender, &self.log, &mut self.cluster_clock, effects);
        self.agreed_removals.count_peers(&self.options, &self.links);
        // Usually one effect for each op. Without this, the growing vector would be copied repeatedly.
        effects.reserve(push.ops.len());
        if let Err(Unreadable(why)) = self.take_ops(sender, push.ops, &mut outcome, states, effects) {
            effects.push(Effect::Pushed { request, outcome: Err(Rejection::Unreadable(why)) });
            return;
        }
        // An op that this node already had may not be durable yet. So the answer to a push with ops waits for everything that is
        // staged.
        let after = if carries_ops { self.log.staged().position } else { self.log.applied().position };
        self.answers.push_back(PendingAnswer { request, after, needs_sync, outcome });
        self.answer_durable(effects);
    }

    fn check_address(&self, push: &Push) -> Result<(), Rejection> {
        if push.cluster != self.options.cluster {
            return Err(Rejection::WrongCluster { actual: self.options.cluster.clone() });
        }
        let own = self.options.node;
        if self.options.removed.contains(&push.sender.node) {
            let is_agreed = self.agreed_removals.others.contains(&push.sender.node);
            return Err(Rejection::Removed { by: own, is_agreed });
        }
        // Reject a push that is meant for another node, unless its sender is a second process with this node's id. That process
        // gets an answer, so that both processes learn of the duplicate node id.
        if push.to.is_some_and(|node| node != own) && !self.duplicate_ids.is_duplicate(&push.sender) {
            return Err(Rejection::Misdirected { actual: own });
        }
        if self.log.is_read_only() && !push.ops.is_empty() {
            return Err(Rejection::ReadOnly);
        }
        Ok(())
    }

    fn take_ops(
        &mut self,
        from: NodeId,
        ops: Vec<Arc<Op>>,
        outcome: &mut PushOutcome,
        states: &dyn KeyStates,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Unreadable> {
        let (mut ops, mut preloaded) = (ops.into_iter(), 0_usize);
        while let Some(op) = ops.next() {
            if preloaded == 0 && !self.has_received(op.dot) {
                preloaded = preload_first(std::iter::once(&op).chain(ops.as_slice()).map(|op| &**op), states);
            }
            preloaded = preloaded.saturating_sub(1);
            self.take_op(ReceivedOp { op, from, at: self.now }, outcome, states, effects)?;
        }
        Ok(())
    }

    /// Handles one op of a push: delivers it, buffers it, rejects it, or counts it as redundant.
    fn take_op(
        &mut self,
        received: ReceivedOp,
        outcome: &mut PushOutcome,
        states: &dyn KeyStates,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Unreadable> {
        self.statistics.received_ops += 1;
        let dot = received.op.dot;
        if self.has_received(dot) {
            self.statistics.redundant_ops += 1;
            outcome.redundant += 1;
            return Ok(());
        }
        match self.log.first_missing(&received.op) {
            None => self.deliver(received, states, effects),
            Some(missing) => {
                if self.buffer.insert(received, missing).is_err() {
                    let root = self.buffer.root_of(missing);
                    if !outcome.missing.contains(&root) && outcome.missing.len() < MAX_NAMED_MISSING {
                        outcome.missing.push(root);
                    }
                }
                Ok(())
            }
        }
    }

    fn has_received(&self, dot: Dot) -> bool {
        self.log.has_staged(dot) || self.buffer.contains(dot) || self.deferred.contains(dot)
    }

    /// Handles the committed ops of the consensus group like the ops of a push. It is safe to drop an op here, because the caller
    /// passes it to the replica again until it is visible.
    pub(super) fn take_committed(
        &mut self,
        primary: NodeId,
        ops: Vec<Arc<Op>>,
        states: &dyn KeyStates,
        effects: &mut Vec<Effect>,
    ) {
        for op in ops {
            if self.log.is_read_only() || self.has_received(op.dot) {
                continue;
            }
            let received = ReceivedOp { op, from: primary, at: self.now };
            let is_taken = match self.log.first_missing(&received.op) {
                None => self.deliver(received, states, effects).is_ok(),
                Some(missing) => self.buffer.insert(received, missing).is_ok(),
            };
            if !is_taken {
                return;
            }
        }
    }

    /// Answers the pushes whose ops are committed, and synced if the sender has asked for that. Requests a sync if an answer waits
    /// only for that sync.
    pub(super) fn answer_durable(&mut self, effects: &mut Vec<Effect>) {
        let applied = self.log.applied().position;
        let synced = self.log.synced().map_or(applied, |synced| synced.position);
        let is_ready = |answer: &PendingAnswer| answer.after <= if answer.needs_sync { synced } else { applied };
        let (ready, waiting) = std::mem::take(&mut self.answers).into_iter().partition(is_ready);
        self.answers = waiting;
        if self.answers.iter().any(|answer| answer.after <= applied) {
            effects.push(Effect::Sync);
        }
        for PendingAnswer { request, outcome, .. } in Vec::from(ready) {
            let answer = self.answer(outcome);
            effects.push(Effect::Pushed { request, outcome: Ok(answer) });
        }
    }

    fn answer(&mut self, outcome: PushOutcome) -> PushAnswer {
        let PushOutcome { sender, of_ops, missing, redundant, duplicate_ms } = outcome;
        let applied = &self.log.applied().vector;
        let of_sender = sender.above(applied).map(|dot| dot.origin);
        let mut named: Vec<Origin> = of_sender.chain(of_ops).filter(|origin| applied.get(*origin) == 0).collect();
        named.sort();
        named.dedup();
        let implied = named.into_iter().map(|origin| origin.dot(self.log.ancestry().covered_up_to(applied, origin)));
        let implied = implied.filter(|dot| dot.counter > 0).collect();
        PushAnswer {
            receiver: self.own_state.next(self.now, self.cluster_clock.time(), &self.log, &self.own, &self.deferred),
            implied,
            missing,
            redundant,
            duplicate_ms,
        }
    }
}
