//! The inputs and effects of the replicas: transactions, commits and pushes.

use std::collections::BTreeMap;

use causeway_checker::data_types::Millis;
use causeway_protocol::causality::Dot;
use causeway_protocol::replica::{Append, Effect, Input, PeerChange, Push, RequestId, SendOrder, Write};
use causeway_protocol::types::Keyspace;

use super::calls::{CallAnswer, CallRequest, PeerCall};
use super::commands::{LIMITS, VALID};
use super::site::{CatchUpGoal, SimulatedSite};
use super::{OrderedCluster, RUNNING, SiteEvent};
use crate::volume::Commit;

/// How long a process that has started waits for the ops of a peer.
const CATCH_UP_MS: Millis = 5_000;

impl OrderedCluster {
    pub(super) fn transact<T>(&mut self, node: usize, run: impl FnOnce(&mut Keyspace<'_>) -> T) -> T {
        let SimulatedSite { process, volume, .. } = &mut self.sites[node];
        let process = process.as_mut().expect(RUNNING);
        let (result, changes) = {
            let staged = process.replica.staged_state(process.clocks(self.now));
            let records = staged.over(volume);
            let mut keys = Keyspace::new(&records, LIMITS, staged.cluster_time).for_op(staged.op());
            (run(&mut keys), keys.into_changes().expect(VALID))
        };
        if !changes.is_empty() {
            self.feed(node, Input::Write { request: RequestId(0), write: Write::new(changes) });
        }
        result
    }

    pub(super) fn feed(&mut self, node: usize, input: Input) {
        let SimulatedSite { process, volume, .. } = &mut self.sites[node];
        let process = process.as_mut().expect(RUNNING);
        for effect in process.replica.handle(process.clocks(self.now), input, volume) {
            match effect {
                Effect::Append(append) => self.stage(node, append),
                Effect::Send(order) => self.push(node, order),
                Effect::Written { outcome, .. } => drop(outcome.expect(VALID)),
                Effect::Pushed { request, outcome } => {
                    let call = self.process(node).pushes.extract_if(.., |call| call.id == request.0).next();
                    self.answer(
                        call.expect("a push has one answer"),
                        outcome.map_or(CallAnswer::Declined, CallAnswer::Push),
                    );
                }
                Effect::Peer { link, change: PeerChange::Away, .. } => {
                    if let Some(goal @ CatchUpGoal::Answer) = self.process(node).goals.get_mut(link.0) {
                        *goal = CatchUpGoal::PeerAway;
                    }
                }
                _ => {}
            }
        }
    }

    fn op_number(&self, dot: Dot) -> Option<usize> {
        self.ops.iter().rposition(|op| op.dot == dot)
    }

    fn stage(&mut self, node: usize, append: Append) {
        let number = self.op_number(append.op.dot).unwrap_or(self.ops.len());
        if number == self.ops.len() {
            self.ops.push(append.op.clone());
        }
        let process = self.process(node);
        process.ops |= 1 << number;
        process.staged.push(append);
        if process.staged.len() == 1 {
            let commit = SiteEvent::Commit { node, boot: process.boot };
            self.agenda.add(self.now + self.rng.u64(1..10), commit);
        }
    }

    pub(super) fn commit(&mut self, node: usize) {
        let SimulatedSite { process, volume, durable, .. } = &mut self.sites[node];
        let process = process.as_mut().expect(RUNNING);
        let commit = Commit::new(std::mem::take(&mut process.staged), process.replica.checkpoint());
        volume.apply(&commit, self.now);
        *durable = process.ops;
        self.record.say(self.now * 1_000, || format!("node{node} has the ops {durable:b}"));
        self.feed(node, Input::Persisted { through: commit.through });
        let process = self.process(node);
        process.view = process.replica.view();
    }

    fn push(&mut self, node: usize, SendOrder { link, mut push, ops, probe, .. }: SendOrder) {
        let mut last = BTreeMap::new();
        if !probe {
            for (dot, _) in self.sites[node].volume.ops(&ops, usize::MAX) {
                push.ops.push(self.ops[self.op_number(dot).expect("it was staged")].clone());
                last.insert(dot.origin, dot);
            }
        }
        let id = self.call(node, link, 0, CallRequest::Push(push));
        self.carried.insert(id, last.into_values().collect());
    }

    pub(super) fn push_arrives(&mut self, call: PeerCall, push: Push) {
        self.process(call.to).pushes.push(call);
        self.feed(call.to, Input::Push { request: RequestId(call.id), push });
    }

    pub(super) fn push_ends(&mut self, PeerCall { id, from, link, .. }: PeerCall, answer: CallAnswer) {
        let carried = self.carried.remove(&id).expect("a call ends once");
        let CallAnswer::Push(answer) = answer else {
            return self.feed(from, Input::SendFailed { link, rejection: None });
        };
        let until = self.now + CATCH_UP_MS;
        if let Some(goal) = self.process(from).goals.get_mut(link.0)
            && !matches!(goal, CatchUpGoal::Ops { boot, .. } if *boot == answer.receiver.boot)
        {
            *goal = CatchUpGoal::Ops { boot: answer.receiver.boot, vector: answer.receiver.vector.clone(), until };
        }
        self.feed(from, Input::Answered { link, carried, answer });
    }
}
