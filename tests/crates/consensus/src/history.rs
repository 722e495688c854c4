//! What all clients have sent and got, for the checker of linearizability.
//!
//! The checker's search grows with the writes that have no reply. So a run has many *key sets*, each with a short history.

use std::collections::BTreeMap;

use causeway_checker::linearizability::{self, Command, Keys, Operation, Reply, Tick};
use causeway_consensus::RunMode;

use crate::commands;
use crate::process::Process;
use crate::recorder::{Millis, count, count_if, violate};
use crate::returns::LostGroup;
use crate::schedule::{MACHINES, NodeSet};
use crate::volume::Volume;

const MAX_OPERATIONS: usize = 40;
const MAX_WITHOUT_REPLY: usize = 4;

/// One batch of a client.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) number: usize,
    pub(crate) key_set: usize,
    /// Usually one command. Several commands here simulate one Redis command that takes several ops.
    pub(crate) commands: Vec<Command>,
    /// Whether the batch and its op need more than one packet.
    pub(crate) is_large: bool,
    pub(crate) has_large_reply: bool,
    /// What the client has read of the local counter.
    pub(crate) local_sum: u64,
    /// The index of the request's first command in the history of its key set; `None` for a probe, which is not in that history.
    place: Option<usize>,
    /// The node that has last begun to run the request.
    pub(crate) runner: Option<usize>,
    /// Whether a command of the request has run on a tentative entry.
    pub(crate) is_proposed: bool,
    pub(crate) counts_runs: bool,
    pub(crate) is_answered: bool,
}

#[derive(Clone, Default)]
pub(crate) struct RunResult {
    pub(crate) replies: Vec<Reply>,
    /// What the batch could read of the local counter.
    pub(crate) local_sum: u64,
}

#[derive(Default)]
struct KeySet {
    operations: Vec<Operation>,
    /// Whether the checker skips this key set, because one of its writes ran where the design promises no order.
    is_excused: bool,
}

#[derive(Default)]
pub(crate) struct History {
    pub(crate) requests: Vec<Request>,
    pub(crate) results: Vec<RunResult>,
    key_sets: Vec<KeySet>,
    /// The first key set that may get new writes. The earlier sets have [ended](Self::end_key_sets).
    first_open_set: usize,
    ticks: Tick,
    pub(crate) large_replies_percent: u32,
    pub(crate) counts_runs: bool,
    pub(crate) may_write_without_quorum: bool,
    /// For each request that waits, its node and when it was sent.
    pub(crate) waiting_since: BTreeMap<usize, (usize, Millis)>,
    /// Whether the operator turns ordered databases on node by node, and no group has answered a write yet.
    pub(crate) may_write_unordered: bool,
    /// Whether a fault has occurred that the design does not cover.
    pub(crate) is_uncovered: bool,
    /// Whether a node has [recovered](crate::power_cuts) entries without a primary.
    pub(crate) may_have_forked: bool,
    /// For each node, when a client last got replies to a large batch through a primary.
    pub(crate) last_answer: [Millis; MACHINES],
    /// For each node, when the last write was sent that has got its replies.
    pub(crate) last_success: [Millis; MACHINES],
    /// For each node, until when it does not count as [with the majority](crate::availability).
    pub(crate) without_majority_until: [Millis; MACHINES],
    /// For each node, the last time at which a fault kept it from the majority.
    pub(crate) last_without_majority: [Millis; MACHINES],
    /// The nodes that were removed, and have been started again.
    pub(crate) returned: NodeSet,
    /// The nodes that must neither reject a write nor run it without a quorum.
    pub(crate) never_partitioned: NodeSet,
    /// For each node, the peers with which it has been in touch for a while.
    pub(crate) in_touch: [NodeSet; MACHINES],
    /// Whether each majority has a node with a confirmed time, and at most one clock is wrong.
    pub(crate) owes_right_time: bool,
    pub(crate) lost_group: Option<LostGroup>,
}

impl History {
    fn tick(&mut self) -> Tick {
        self.ticks += 1;
        self.ticks
    }

    fn key_set_with_capacity(&mut self) -> usize {
        let has_capacity = |set: &KeySet| {
            let without_reply = set.operations.iter().filter(|operation| operation.reply.is_none());
            !set.is_excused && set.operations.len() < MAX_OPERATIONS && without_reply.count() < MAX_WITHOUT_REPLY
        };
        (self.first_open_set..self.key_sets.len()).find(|set| has_capacity(&self.key_sets[*set])).unwrap_or_else(|| {
            self.key_sets.push(KeySet::default());
            self.key_sets.len() - 1
        })
    }

    /// Begins a write with this command, or with a random one.
    pub(crate) fn begin_write(&mut self, command: Option<Command>, local_sum: u64) -> Request {
        let (key_set, sent) = (self.key_set_with_capacity(), self.tick());
        let operations = &mut self.key_sets[key_set].operations;
        let job = 2 * self.requests.len() as u64;
        let holder = operations.iter().rev().find_map(|operation| operation.read.as_ref()?.1.lock);
        let commands = match fastrand::u32(..13) {
            _ if let Some(command) = command => vec![command],
            0..3 => vec![Command::TakeId],
            3 => vec![Command::Lock { token: job }],
            4 => vec![Command::Unlock { token: holder.unwrap_or(job) }],
            5 | 6 => vec![Command::Push { job }],
            7 => vec![Command::PushWithId { job }],
            8 | 9 => vec![Command::Pop],
            10 => vec![Command::DeleteNothing],
            _ => vec![Command::PushWithId { job }, Command::Push { job: job + 1 }],
        };
        let place = Some(operations.len());
        operations.extend(commands.iter().map(|&command| Operation { command, sent, reply: None, read: None }));
        let (is_large, has_large_reply) = (fastrand::u32(..8) == 0, fastrand::u32(..100) < self.large_replies_percent);
        self.add(Request { key_set, commands, is_large, has_large_reply, place, ..self.probe(local_sum) })
    }

    /// Returns a write that only shows whether writes succeed.
    pub(crate) fn begin_probe(&mut self, local_sum: u64) -> Request {
        self.add(self.probe(local_sum))
    }

    fn probe(&self, local_sum: u64) -> Request {
        Request {
            number: self.requests.len(),
            key_set: 0,
            commands: vec![Command::DeleteNothing],
            is_large: true,
            has_large_reply: false,
            local_sum,
            place: None,
            runner: None,
            is_proposed: false,
            counts_runs: self.counts_runs,
            is_answered: false,
        }
    }

    fn add(&mut self, request: Request) -> Request {
        self.requests.push(request.clone());
        request
    }

    pub(crate) fn begin_run(&mut self, number: usize, process: &Process, mode: &RunMode) -> Request {
        let request = &mut self.requests[number];
        request.runner = Some(process.node);
        let is_allowed = match mode {
            RunMode::Proposed(_) if let Some(lost) = &mut self.lost_group => {
                // A write is excused if the lost group runs it, or if its key set has ended. A client of a lost host may still be
                // waiting with a request for an ended key set.
                if !lost.judge_run(process) && request.key_set >= self.first_open_set {
                    return request.clone();
                }
                true
            }
            RunMode::Proposed(_) => return request.clone(),
            RunMode::Unordered if process.peers.is_empty() => {
                count("write of a node without peers");
                return request.clone();
            }
            RunMode::Unordered => {
                count("write before the last node has the setting");
                self.may_write_unordered || self.is_uncovered
            }
            RunMode::Direct => {
                count("write apart");
                self.may_write_without_quorum
            }
        };
        if !is_allowed {
            violate("ordered", format!("node{} runs request {number} outside of the group", process.node));
        }
        if request.place.is_some() {
            self.key_sets[request.key_set].is_excused = true;
        }
        request.clone()
    }

    pub(crate) fn record_proposal(&mut self, number: usize) {
        self.requests[number].is_proposed = true;
    }

    pub(crate) fn keep_result(&mut self, result: RunResult) -> usize {
        self.results.push(result);
        self.results.len() - 1
    }

    /// `read` returns what the client's node shows of a key set right after the replies.
    pub(crate) fn record_replies(
        &mut self,
        request: &Request,
        replies: &[Reply],
        read: impl FnOnce(usize) -> Option<Keys>,
    ) {
        let Some(place) = request.place else { return };
        let (replied, read_at) = (self.tick(), self.tick());
        let operations = &mut self.key_sets[request.key_set].operations[place..][..request.commands.len()];
        for (operation, reply) in operations.iter_mut().zip(replies) {
            operation.reply = Some((replied, *reply));
        }
        operations[operations.len() - 1].read = read(request.key_set).map(|keys| (read_at, keys));
    }

    /// Records whether the nodes are [connected](crate::links). Later writes get new key sets. The earlier sets are judged only if
    /// the nodes have been connected until all their writes had ended.
    pub(crate) fn set_connected(&mut self, is_connected: bool) {
        for set in &mut self.key_sets[self.first_open_set..] {
            set.is_excused |= is_connected || set.operations.iter().any(|operation| operation.reply.is_none());
        }
        self.end_key_sets();
        self.may_write_without_quorum = !is_connected;
    }

    /// Records that a node may apply an entry that was never committed.
    pub(crate) fn excuse_open_writes(&mut self) {
        self.may_have_forked = true;
        for set in &mut self.key_sets {
            set.is_excused |= set.operations.iter().any(|operation| operation.reply.is_none());
        }
    }

    /// Checks the property [`once`](crate::links) on the state on which the nodes have converged.
    pub(crate) fn judge_runs(&self, volume: &Volume) {
        for request in &self.requests {
            for command in &request.commands {
                let runs = commands::read_runs(volume, request, *command);
                if runs > 1 || (request.is_answered && runs == 0) {
                    violate("once", format!("{command:?} of request {} has taken effect {runs} times", request.number));
                }
            }
        }
    }

    /// Ends all key sets, because their keys go back to an earlier state.
    pub(crate) fn end_key_sets(&mut self) {
        self.first_open_set = self.key_sets.len();
    }

    /// Judges all key sets. `read` returns the state on which the nodes have converged.
    pub(crate) fn judge(&mut self, read: impl Fn(usize) -> Keys) {
        let (sent, replied, read_at) = (self.tick(), self.tick(), self.tick());
        for (number, set) in self.key_sets.iter_mut().enumerate() {
            count_if(set.is_excused || self.is_uncovered, "history excused");
            if set.is_excused || self.is_uncovered {
                continue;
            }
            if number >= self.first_open_set {
                let (reply, read) = (Some((replied, Reply::Changed(false))), Some((read_at, read(number))));
                set.operations.push(Operation { command: Command::DeleteNothing, sent, reply, read });
            }
            count("history judged");
            if let Err(violation) = linearizability::check(&set.operations) {
                violate(violation.property, format!("in key set {number}, {}", violation.message));
            }
        }
    }
}
