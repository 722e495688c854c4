//! Requests: a node carries them out, and the oracle of each key judges them.

use causeway_checker::Violation;
use causeway_checker::data_types::{
    ClockBounds, Datum, Execution, KeyRequest, OpIdentity, OpMask, PortReadings, RedisCommand, Release, ValueKind,
    ValueReading,
};
use causeway_protocol::format;
use causeway_protocol::replica::{Append, Effect, Input, Replaces, RequestId, Write, WriteError};
use causeway_protocol::types::{Add, Change, Entry, ExpiryChange, Key, Value};

use super::member::SimulatedMember;
use super::old_forms::OldWrite;
use super::ports;
use super::scenario::{KeyCall, KeyCommand};
use super::transaction::RecordedTransaction;
use super::{Judgement, SmallCluster, located, rare_paths, score_order};
use crate::session::dot;

/// A write that is ready for the replica, and what the oracles must know of it.
pub(super) struct Submission {
    pub(super) entries: Vec<(Key, Change)>,
    pub(super) replaces: Replaces,
    /// The request for each key, with the number of that key. The answers to adds and touches are not filled in yet.
    pub(super) requests: Vec<(usize, KeyRequest)>,
}

/// Whether release 0.2.0 has a command. Its only collections are hashes.
fn has_old_form(command: &KeyCommand) -> bool {
    let KeyCommand::Single(command) = command else { return false };
    match *command {
        RedisCommand::Put(kind, ..) | RedisCommand::Remove(kind, _) | RedisCommand::Raise(kind, ..) => {
            kind == ValueKind::Hash
        }
        RedisCommand::Ranked(..) => false,
        _ => true,
    }
}

impl SmallCluster {
    pub(super) fn request(&mut self, node: usize, call: &KeyCall) -> Judgement {
        if self.nodes[node].release != Release::Current {
            self.finish_deferred(node)?;
            self.commit(node)?;
        }
        // The replica may defer a write with a context behind its other deferred work, so that work is finished first. No other
        // op may overtake the write, because the oracle must know which ops precede it.
        if let KeyCall::Put { has_context: true, .. } | KeyCall::Delete { has_context: true, .. } = call {
            self.finish_deferred(node)?;
        }
        let submission = match *call {
            KeyCall::Commands(ref commands) => self.transact(node, commands)?,
            KeyCall::SetAgain(key, ttl) => {
                let PortReadings { redis: Some(ValueReading { datum: Datum::Plain(value), .. }), http } =
                    self.read(node, key)
                else {
                    return Ok(());
                };
                if !matches!(http[..], [ValueReading { datum: Datum::Plain(_), .. }]) {
                    return Ok(());
                }
                self.record.coverage.count("string written again");
                let command = RedisCommand::Set { value, ttl: Some(ttl), only_if_absent: false };
                self.transact(node, &[(key, command.into())])?
            }
            KeyCall::Put { key, value, ttl, has_context } => {
                let change = Change::Set(Value::from_bytes(&ports::bytes(value)), ExpiryChange::Set(ports::ttl(ttl)));
                self.on_http(node, key, change, has_context, |context| KeyRequest::Put { value, ttl, context })
            }
            KeyCall::Delete { key, has_context } => {
                self.on_http(node, key, Change::Delete, has_context, |context| KeyRequest::Delete { context })
            }
            KeyCall::Touch(key, ttl) => {
                let request = KeyRequest::Touch { ttl, is_missing: false };
                self.on_http(node, key, Change::Touch(ports::ttl(ttl)), false, |_| request)
            }
            KeyCall::Add(key, amount, ttl) => {
                let change = Change::Add(Add::new(amount, ttl.map(ports::ttl)));
                self.on_http(node, key, change, false, |_| KeyRequest::Add { amount, ttl, sum: None })
            }
        };
        self.submit(node, submission)
    }

    fn read(&mut self, node: usize, key: usize) -> PortReadings {
        self.nodes[node].with_staged(self.time, |records, now| ports::read(records, &self.keys[key], now.0))
    }

    fn transact(&mut self, node: usize, commands: &[(usize, KeyCommand)]) -> Result<Submission, Violation> {
        let is_old = self.nodes[node].release == Release::V0_2;
        let submission = self.nodes[node].transact(self.time, |keyspace| {
            let mut transaction = RecordedTransaction::new(keyspace, &self.keys);
            for (key, command) in commands.iter().filter(|(_, command)| !is_old || has_old_form(command)) {
                transaction.execute(*key, *command, &mut self.record.coverage);
                let name = &self.keys[*key];
                score_order::check_spans(&transaction.keyspace, name)
                    .map_err(|violation| located(violation, node, name))?;
            }
            Ok(transaction.finish())
        })?;
        self.record.coverage.count_if(submission.entries.len() > 1, "transaction of several keys");
        Ok(submission)
    }

    /// Prepares a write over HTTP. If the node lacks ops of the client's context, the client writes without a context.
    fn on_http(
        &mut self,
        node: usize,
        key: usize,
        change: Change,
        has_context: bool,
        request: impl FnOnce(Option<OpMask>) -> KeyRequest,
    ) -> Submission {
        let context = self.context.clone().filter(|(_, seen)| has_context && seen & !self.nodes[node].durable == 0);
        self.record.coverage.count_if(context.is_some(), "write with a context");
        let requests = vec![(key, request(context.as_ref().map(|(_, seen)| *seen)))];
        let replaces = context.map_or(Replaces::Held, |(context, _)| Replaces::Seen(context));
        Submission { entries: vec![(self.keys[key].clone(), change)], replaces, requests }
    }

    pub(super) fn submit(&mut self, node: usize, Submission { entries, replaces, requests }: Submission) -> Judgement {
        let before: Vec<_> = requests.iter().map(|(key, _)| self.read(node, *key)).collect();
        let now = self.nodes[node].with_staged(self.time, |_, now| now.0);
        let SimulatedMember { held: past, release, .. } = self.nodes[node];
        let is_reaping =
            entries.iter().any(|(_, change)| matches!(change, Change::ReapExpired(_) | Change::ReapSpent(_)));
        let is_old = release != Release::Current && !is_reaping;
        let old_write = is_old.then(|| OldWrite::begin(&self.nodes[node], &entries, &replaces, now));
        let release = if self.layout.forms.is_secret() { Release::Current } else { release };
        let clocks = ClockBounds::of(&self.oracles, past);
        let append = self.write(node, entries, replaces);
        let is_silent = append.iter().flat_map(|append| &append.op.entries).any(Entry::removes_only_tombstones);
        assert!(is_reaping || !is_silent, "watches would miss the write of a client");
        if append.is_some() && !is_old {
            rare_paths::count_last_op(&mut self.record.coverage, &self.nodes[node].staged);
        }
        // The results of an HTTP touch or add come only with the commit, so the node commits these requests at once.
        let has_results = matches!(requests[..], [(_, KeyRequest::Touch { .. } | KeyRequest::Add { .. })]);
        let answers = if has_results || is_old { self.make_durable(node) } else { Vec::new() };
        if let Some(old_write) = old_write.filter(|_| append.is_some()) {
            self.give_last_op_old_forms(node, old_write)?;
        }
        let results = answers.into_iter().rev().find_map(|answer| match answer {
            Effect::Written { outcome: Ok(accepted), .. } => Some(accepted.results),
            _ => None,
        });
        let results = results.flatten().unwrap_or_default();
        for ((key, mut request), before) in requests.into_iter().zip(before) {
            let has_entry = |append: &&Append| append.op.entries.iter().any(|entry| entry.key == self.keys[key]);
            // An overwrite counts even if the node found nothing to remove.
            let overwrites = matches!(request, KeyRequest::Put { .. } | KeyRequest::Delete { .. });
            let written = append.as_ref().filter(|append| overwrites || has_entry(append)).map(|append| &append.op);
            match &mut request {
                KeyRequest::Reaping if written.is_none() => continue,
                KeyRequest::Touch { is_missing, .. } => *is_missing = !results.missing.is_empty(),
                KeyRequest::Add { sum, .. } if written.is_some() => {
                    *sum = results.sums.first().map(|(_, sum)| *sum as i64)
                }
                _ => {}
            }
            let op = written.map(|op| OpIdentity { number: self.ops.len() - 1, dot: dot(op.dot), hlc: op.hlc.0 });
            let execution = Execution { request, op, past, now, release, clocks };
            self.say(|| format!("node{node}, k{key}: {execution:?}"));
            let (name, oracle) = (&self.keys[key], &mut self.oracles[key]);
            let outcome = self.nodes[node].with_staged(self.time, |records, _| {
                self.record.say((self.time - super::BEGIN_MS) * 1_000, || ports::describe(records, name));
                oracle.execute(&execution, &before, &|moment| ports::read(records, name, moment), &self.durable)?;
                score_order::check_records(records, name)
            });
            outcome.map_err(|violation| located(violation, node, name))?;
        }
        Ok(())
    }

    /// Stages a write, and returns its op if it has one.
    fn write(&mut self, node: usize, entries: Vec<(Key, Change)>, replaces: Replaces) -> Option<Append> {
        if entries.is_empty() {
            return None;
        }
        let (member, write) = (&mut self.nodes[node], Write { replaces, ..Write::new(entries) });
        let staged = member.staged.len();
        match member.feed(Input::Write { request: RequestId(0), write }, self.time).pop() {
            Some(Effect::Written {
                outcome: Err(WriteError::NotACounter { .. } | WriteError::NothingExpired), ..
            }) => {
                return None;
            }
            Some(refusal) => panic!("the write is valid, but {refusal:?}"),
            None => {}
        }
        while member.staged.len() == staged && member.replica.has_deferred_work() {
            self.record.coverage.count("deferred write");
            member.feed(Input::Resume, self.time);
        }
        let append = member.staged.get(staged).expect("an accepted write is staged").clone();
        let op = format::op::decode(&format::op::encode(&append.op)).expect("as it was encoded");
        self.ops.push((op.into(), member.held));
        member.held |= 1 << (self.ops.len() - 1);
        member.own |= 1 << (self.ops.len() - 1);
        Some(append)
    }
}
