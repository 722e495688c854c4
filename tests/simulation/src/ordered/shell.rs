//! The way of an ordered write, as in the node's `ordering`. Each task there is a state machine here.

use causeway_checker::data_types::Millis;
use causeway_checker::ordered::{CommandRun, ExactCommand, ExactReply, ExactWrite, OpBits, WriteEnding};
use causeway_protocol::causality::VersionVector;
use causeway_protocol::format::role::Tenure;
use causeway_protocol::replica::LinkId;
use causeway_protocol::roles::{ReplyVerdict, Route, WriteTicket};

use super::calls::{CallAnswer, CallRequest, PeerCall};
use super::{OrderedCluster, commands};

const VECTOR_TIMEOUT_MS: Millis = 1_000;
const RETRY_PAUSE_MS: Millis = 20;
/// How often a node decides while a write waits for a route.
const DECIDE_MS: Millis = 100;

/// A write at its client's node.
pub(super) struct ClientTask {
    pub(super) write: usize,
    /// `None` while it waits for a route.
    pub(super) open: Option<(WriteTicket, ClientPhase)>,
    not_before: Millis,
}

pub(super) enum ClientPhase {
    Forwarded {
        call: u64,
    },
    AwaitsOps(VersionVector),
    Runs(RunPhase),
    /// With the calls that are under way.
    AwaitsWitness(Vec<(LinkId, u64)>),
}

pub(super) enum RunPhase {
    Script { until: Millis },
    Commit(OpBits),
}

/// A bundle at the primary or at a witness.
pub(super) struct BundleTask {
    pub(super) call: PeerCall,
    ticket: WriteTicket,
    vector: VersionVector,
    write: Option<usize>,
    declines_at: Millis,
    run: Option<RunPhase>,
}

impl OrderedCluster {
    pub(super) fn submit(&mut self, mut write: ExactWrite) {
        let number = self.history.writes.len();
        let mut watched = None;
        match &mut write.command {
            ExactCommand::Swap { seen } => {
                (*seen, watched) = commands::watch(&self.sites[write.node].keyspace(self.now), write.database);
            }
            ExactCommand::Unlock { holder } => *holder = self.last_holder(),
            _ => {}
        }
        self.say(|| format!("node{} gets write {number}: {:?}", write.node, write.command));
        self.watched.push(watched);
        self.history.writes.push(write);
        self.process(write.node).clients.push(ClientTask { write: number, open: None, not_before: 0 });
    }

    /// Returns the last write whose client was told that it has the lock.
    fn last_holder(&self) -> Option<u64> {
        let holds = |run: &&CommandRun| {
            let ExactWrite { command, ended, .. } = self.history.writes[run.write];
            run.reply == ExactReply::Flag(true)
                && matches!((command, ended), (ExactCommand::Lock { .. }, Some((_, WriteEnding::Replied(_)))))
        };
        self.history.runs.iter().rfind(holds).map(|run| run.write as u64)
    }

    pub(super) fn advance_tasks(&mut self, node: usize) {
        let mut clients = std::mem::take(&mut self.process(node).clients);
        clients.retain_mut(|task| {
            let Some(ending) = self.advance_client(node, task) else { return true };
            self.end_write(node, task, ending);
            false
        });
        self.process(node).clients = clients;
        let mut bundles = std::mem::take(&mut self.process(node).bundles);
        bundles.retain_mut(|task| {
            let Some(answer) = self.advance_bundle(node, task) else { return true };
            self.answer(task.call, answer);
            false
        });
        self.process(node).bundles = bundles;
    }

    pub(super) fn end_write(&mut self, node: usize, task: &ClientTask, ending: WriteEnding) {
        if let Some((ticket, _)) = task.open {
            self.process(node).choice.close_write(ticket);
        }
        self.say(|| format!("node{node} ends write {}: {ending:?}", task.write));
        self.record.coverage.count_if(ending == WriteEnding::InDoubt, "write in doubt");
        self.record.coverage.count_if(ending == WriteEnding::NoMajority, "write refused: no majority");
        self.history.writes[task.write].ended = Some((self.now, ending));
    }

    fn reply(&mut self, node: usize, situation: &'static str) -> WriteEnding {
        self.record.coverage.count(situation);
        WriteEnding::Replied(self.sites[node].durable)
    }

    fn advance_client(&mut self, node: usize, task: &mut ClientTask) -> Option<WriteEnding> {
        let Some((ticket, phase)) = &mut task.open else { return self.route(node, task) };
        if let ClientPhase::Runs(run) = phase
            && self.advance_run(node, task.write, run)
        {
            *phase = ClientPhase::AwaitsWitness(Vec::new());
        }
        let process = self.process(node);
        let routing = process.choice.routing();
        let verdict = match phase {
            ClientPhase::Forwarded { .. } if routing.ticket != Some(*ticket) => ReplyVerdict::GiveUp,
            ClientPhase::Forwarded { .. } | ClientPhase::Runs(_) => ReplyVerdict::Wait,
            ClientPhase::AwaitsOps(vector) => routing.at_follower(*ticket, process.held(), vector),
            ClientPhase::AwaitsWitness(_) => routing.without_witness(*ticket),
        };
        match (verdict, phase) {
            (ReplyVerdict::GiveUp, _) => Some(WriteEnding::InDoubt),
            (ReplyVerdict::Send, ClientPhase::AwaitsOps(_)) => Some(self.reply(node, "reply to a forwarded write")),
            (ReplyVerdict::Send, _) => Some(self.reply(node, "reply without a witness")),
            (ReplyVerdict::Wait, ClientPhase::AwaitsWitness(calls)) => {
                let is_new = |link: &LinkId| calls.iter().all(|(asked, _)| asked != link);
                let links = Vec::from_iter(routing.witnesses.iter().copied().filter(is_new));
                if self.is_due(node, task.not_before) {
                    calls.extend(links.into_iter().map(|link| (link, self.send_bundle(node, link, *ticket, None))));
                }
                None
            }
            (ReplyVerdict::Wait, _) => None,
        }
    }

    fn route(&mut self, node: usize, task: &mut ClientTask) -> Option<WriteEnding> {
        if !self.is_due(node, task.not_before) {
            return None;
        }
        let now = self.now;
        let process = self.process(node);
        if now < process.drains_until || process.resignation.is_some_and(|stop| stop.is_replaced) {
            return Some(WriteEnding::TurnedAway);
        }
        if process.is_stale(now)
            || (process.choice.routing().route == Route::Wait && now >= process.decided + DECIDE_MS)
        {
            self.decide(node);
        }
        let process = self.process(node);
        let route = process.choice.routing().route;
        let Some(ticket) = process.choice.open_write() else {
            let next = now.max(process.decided + DECIDE_MS);
            self.wake(node, next);
            return (route == Route::NoMajority).then_some(WriteEnding::NoMajority);
        };
        let phase = match route {
            Route::Peer(link) => {
                ClientPhase::Forwarded { call: self.send_bundle(node, link, ticket, Some(task.write)) }
            }
            _ => ClientPhase::Runs(self.begin_run(task.write)),
        };
        task.open = Some((ticket, phase));
        self.advance_client(node, task)
    }

    fn send_bundle(&mut self, node: usize, link: LinkId, ticket: WriteTicket, write: Option<usize>) -> u64 {
        let vector = self.process(node).view.vector.clone();
        self.call(node, link, 0, CallRequest::Bundle { tenure: ticket.tenure, vector, write })
    }

    fn begin_run(&self, write: usize) -> RunPhase {
        RunPhase::Script { until: self.now + self.history.writes[write].takes }
    }

    /// Returns whether the command has run, and all that it has seen is durable.
    fn advance_run(&mut self, node: usize, write: usize, phase: &mut RunPhase) -> bool {
        if matches!(phase, RunPhase::Script { until } if self.is_due(node, *until)) {
            let request = self.history.writes[write];
            let watched = self.watched[write].clone();
            let value = write.to_string();
            let reply =
                self.transact(node, |keys| commands::execute(keys, request, value.as_bytes(), watched.as_ref()));
            let reply = reply.expect(commands::VALID);
            self.say(|| format!("node{node} runs write {write}: {reply:?}"));
            let ops = self.process(node).ops;
            self.history.runs.push(CommandRun { write, at: self.now, reply, ops });
            *phase = RunPhase::Commit(ops);

            let is_draining = self.process(node).drains_until > self.now;
            let has_rival = self.primaries().any(|other| other != node);
            let coverage = &mut self.record.coverage;
            coverage.count_if(is_draining, "write finished at a draining primary");
            coverage.count_if(has_rival, "two primaries at once");
            coverage.count_if(watched.is_some() && reply == ExactReply::Flag(false), "watched key changed");
        }
        matches!(phase, RunPhase::Commit(ops) if *ops & !self.sites[node].durable == 0)
    }

    pub(super) fn bundle_arrives(
        &mut self,
        call: PeerCall,
        tenure: Tenure,
        vector: VersionVector,
        write: Option<usize>,
    ) {
        let declines_at = self.now + VECTOR_TIMEOUT_MS;
        let process = self.process(call.to);
        match process.choice.routing().ticket.filter(|ticket| ticket.tenure == tenure) {
            Some(ticket) => process.bundles.push(BundleTask { call, ticket, vector, write, declines_at, run: None }),
            None => self.answer(call, CallAnswer::Declined),
        }
    }

    fn advance_bundle(&mut self, node: usize, task: &mut BundleTask) -> Option<CallAnswer> {
        if let (Some(write), Some(run)) = (task.write, &mut task.run) {
            if !self.advance_run(node, write, run) {
                return None;
            }
            let process = self.process(node);
            process.choice.close_write(task.ticket);
            return Some(CallAnswer::Accepted(process.view.vector.clone()));
        }
        let now = self.now;
        let process = self.process(node);
        let routing = process.choice.routing();
        match (routing.at_follower(task.ticket, process.held(), &task.vector), task.write, routing.route) {
            (ReplyVerdict::Wait, ..) => self.is_due(node, task.declines_at).then_some(CallAnswer::Declined),
            (ReplyVerdict::Send, None, _) => Some(CallAnswer::Accepted(VersionVector::new())),
            (ReplyVerdict::Send, Some(_), Route::NoMajority) => Some(CallAnswer::NoMajority),
            (ReplyVerdict::Send, Some(write), Route::Here)
                if routing.ticket == Some(task.ticket) && !process.is_stale(now) =>
            {
                process.choice.open_write();
                task.run = Some(self.begin_run(write));
                self.advance_bundle(node, task)
            }
            _ => Some(CallAnswer::Declined),
        }
    }

    pub(super) fn bundle_ends(&mut self, PeerCall { id, from: node, link, .. }: PeerCall, answer: CallAnswer) {
        let awaits_it = |task: &mut ClientTask| match &task.open {
            Some((_, ClientPhase::Forwarded { call })) => *call == id,
            Some((_, ClientPhase::AwaitsWitness(calls))) => calls.contains(&(link, id)),
            _ => false,
        };
        let Some(mut task) = self.process(node).clients.extract_if(.., awaits_it).next() else { return };
        let (ticket, phase) = task.open.as_mut().expect("it awaits an answer");
        match (phase, answer) {
            (ClientPhase::AwaitsWitness(_), CallAnswer::Accepted(_)) => {
                let ending = self.reply(node, "reply with a witness");
                return self.end_write(node, &task, ending);
            }
            (ClientPhase::AwaitsWitness(calls), _) => calls.retain(|(asked, _)| *asked != link),
            (phase, CallAnswer::Accepted(vector)) => *phase = ClientPhase::AwaitsOps(vector),
            (_, CallAnswer::Declined) => {
                self.record.coverage.count("bundle declined");
                self.process(node).choice.close_write(*ticket);
                task.open = None;
            }
            (_, CallAnswer::NoMajority) => return self.end_write(node, &task, WriteEnding::NoMajority),
            _ => return self.end_write(node, &task, WriteEnding::InDoubt),
        }
        task.not_before = self.now + RETRY_PAUSE_MS;
        self.process(node).clients.push(task);
    }
}
