//! Simulates the clients of one stream, on the cluster of the data types. That cluster has no keys of its own here: it only
//! moves ops and states. After each move, the oracle for streams judges the nodes that have changed.

mod port;
mod scenario;

use causeway_checker::Report;
use causeway_checker::data_types::{OpIdentity, OpMask};
use causeway_checker::streams::{EntryId, StreamCommand, StreamExecution, StreamOracle, StreamProbe, StreamReply};
use causeway_protocol::replica::Replaces;
use causeway_protocol::types::DeliveryLimits;
pub use scenario::{StreamMove, StreamScenario, generate};

use super::clients::Submission;
use super::scenario::{Move, TypesScenario};
use super::{BEGIN_MS, Judgement, SmallCluster, bits, located, violation_of};
use crate::recorder::Record;
use crate::session::dot;

/// The situations that must occur.
pub(crate) const SITUATIONS: &[&str] = &[
    "entry delivered after a greater id",
    "delivery ended before its first entry",
    "expired stream removed",
    "bulk removal",
    "bulk trim",
    "request during a scan",
    "removal while a member is away",
    "states with conflicts merged",
    "staged ops lost",
    "volume replaced",
    "wall clock set",
];

struct StreamCluster {
    cluster: SmallCluster,
    limits: DeliveryLimits,
    oracle: StreamOracle,
    /// For each node, the ops that it held and those that were durable when it was last judged.
    judged: Vec<Option<[OpMask; 2]>>,
    /// For each node, the last id that the first group has delivered there.
    delivered: Vec<EntryId>,
}

/// Plays a scenario until its first violation. `only` has the indices of the moves to play; without it, all are played.
pub fn play(scenario: &StreamScenario, only: Option<&[usize]>, traced: bool) -> (Record, Report) {
    let StreamScenario { seed, layout, limits, .. } = *scenario;
    let mut stage = StreamCluster {
        cluster: SmallCluster::new(&TypesScenario { seed, layout, moves: Vec::new() }, traced),
        limits,
        oracle: StreamOracle::default(),
        judged: vec![None; layout.nodes],
        delivered: vec![(0, 0); layout.nodes],
    };
    let violation = violation_of(|| stage.run(scenario, only));
    let checked = [("states of a stream", stage.oracle.states())];
    (stage.cluster.record, Report { violations: violation.into_iter().collect(), checked: checked.into() })
}

impl StreamCluster {
    fn run(&mut self, scenario: &StreamScenario, only: Option<&[usize]>) -> Judgement {
        self.cluster.say(|| format!("{:?}", scenario.layout));
        self.observe()?;
        for (place, (time, next)) in scenario.moves.iter().enumerate() {
            self.cluster.time = *time;
            match next {
                _ if only.is_some_and(|places| !places.contains(&place)) => {}
                StreamMove::Request { node, commands, commits } => self.request(*node, commands, *commits)?,
                StreamMove::Cluster(next) => self.make(next)?,
            }
        }
        self.cluster.record.length = (self.cluster.time - BEGIN_MS) * 1_000;
        self.make(&Move::DeliverEverywhere)?;
        self.request(0, &[StreamCommand::Del], true)?;
        self.cluster.finish()
    }

    fn make(&mut self, next: &Move) -> Judgement {
        // The ops of the peers are delivered before the move, so that the oracle sees the state from which the node reaps.
        if let Move::Remove { node, unreachable, .. } = *next {
            for peer in (0..self.judged.len()).filter(|peer| *peer != node && Some(*peer) != unreachable) {
                self.cluster.commit(peer)?;
                self.cluster.deliver(peer, node, None)?;
            }
            self.observe()?;
        }
        let number = self.cluster.ops.len();
        self.cluster.make(next)?;
        match *next {
            Move::Remove { node, .. } if self.cluster.ops.len() > number => {
                self.cluster.record.coverage.count("expired stream removed");
                let execution = self.execution(node, number);
                self.judge(node, |oracle, read| oracle.remove_expired(execution, read))?;
            }
            // An installed state rewrites the records even if it has no new ops, so the oracle must judge the node again.
            Move::Install(node) => self.judged[node] = None,
            _ => {}
        }
        self.observe()
    }

    fn request(&mut self, node: usize, commands: &[StreamCommand], commits: bool) -> Judgement {
        const VALID: &str = "the commands are valid and small";
        let cluster = &mut self.cluster;
        let mut replies = Vec::new();
        let entries = cluster.nodes[node].transact(cluster.time, |mut keys| {
            for command in commands {
                replies.push((*command, port::execute(&mut keys, *command, self.limits).expect(VALID)));
            }
            keys.into_changes().expect(VALID)
        });
        cluster.say(|| format!("--- node{node}: {replies:?}"));
        let number = cluster.ops.len();
        cluster.submit(node, Submission { entries, replaces: Replaces::Held, requests: Vec::new() })?;
        if commits {
            cluster.commit(node)?;
        }
        self.count(node, &replies);
        let execution = self.execution(node, number);
        self.judge(node, |oracle, read| oracle.execute(execution, &replies, read))?;
        self.cluster.resume(node)?;
        self.observe()
    }

    fn count(&mut self, node: usize, replies: &[(StreamCommand, StreamReply)]) {
        let Record { events, requests, coverage, .. } = &mut self.cluster.record;
        *events += 1;
        *requests += 1;
        coverage.count_if(self.cluster.nodes[node].replica.has_deferred_work(), "request during a scan");
        for reply in replies {
            let (StreamCommand::InGroup(0, _), StreamReply::Batch(batch)) = reply else { continue };
            coverage.count_if(batch.may_have_more && batch.entries.is_empty(), "delivery ended before its first entry");
            for (id, _) in &batch.entries {
                coverage.count_if(*id < self.delivered[node], "entry delivered after a greater id");
                self.delivered[node] = *id;
            }
        }
    }

    /// Describes a node's last request for the oracle. `number` is the number of the request's op, if the request has made one.
    fn execution(&mut self, node: usize, number: usize) -> StreamExecution {
        let member = &mut self.cluster.nodes[node];
        let op = self.cluster.ops.get(number).map(|(op, _)| OpIdentity { number, dot: dot(op.dot), hlc: op.hlc.0 });
        let now = member.with_staged(self.cluster.time, |_, now| now.0);
        StreamExecution { node, op, past: member.held & !(1 << number), now }
    }

    fn observe(&mut self) -> Judgement {
        for node in 0..self.judged.len() {
            let member = &self.cluster.nodes[node];
            let held = member.held;
            if self.judged[node] != Some([held, member.durable]) {
                self.judge(node, |oracle, read| oracle.observe(held, read))?;
            }
        }
        Ok(())
    }

    /// Lets the oracle read what a node's next transaction would see.
    fn judge(&mut self, node: usize, ask: impl FnOnce(&mut StreamOracle, StreamProbe<'_>) -> Judgement) -> Judgement {
        let SmallCluster { nodes, record, time, .. } = &mut self.cluster;
        let held = nodes[node].held;
        self.judged[node] = Some([held, nodes[node].durable]);
        let outcome = nodes[node].with_staged(*time, |records, _| {
            let line = || format!("node{node} has {:?}: {:?}", Vec::from_iter(bits(held)), port::read(records, 0));
            record.say((*time - BEGIN_MS) * 1_000, line);
            ask(&mut self.oracle, &|moment| port::read(records, moment))
        });
        outcome.map_err(|violation| located(violation, node, "the stream"))
    }
}

#[cfg(test)]
mod tests {
    use causeway_checker::streams::GroupCommand;
    use causeway_checker::streams::StreamCommand::{Add, CreateGroup, InGroup};

    use super::*;
    use crate::data_types::scenario::{Forms, Layout};

    /// Two nodes create the same group concurrently. A `SETID` at one node wins against a read at the other. The `SETID` stays
    /// in effect although a third node destroys the group on which it ran.
    #[test]
    fn empty_read_may_merge_groups_of_which_one_was_moved() {
        let request = |node, commands: &[_]| StreamMove::Request { node, commands: commands.to_vec(), commits: true };
        let deliver = |from, to| StreamMove::Cluster(Move::Deliver { from, to, choice: None });
        let read = InGroup(0, GroupCommand::Read { consumer: 0, count: 1, needs_ack: true });
        let moves = [
            request(0, &[Add(None, 1)]),
            deliver(0, 1),
            request(1, &[Add(None, 2), CreateGroup(0, None)]),
            deliver(1, 2),
            request(1, &[InGroup(0, GroupCommand::SetId(None))]),
            request(0, &[CreateGroup(0, None), Add(None, 3), read]),
            request(2, &[InGroup(0, GroupCommand::Destroy)]),
            deliver(0, 1),
            request(1, &[read]),
        ];
        let scenario = StreamScenario {
            seed: 0,
            layout: Layout { nodes: 3, keys: 0, size_limit: 10_000, forms: Forms::New, ..Layout::default() },
            limits: DeliveryLimits { skipped: 1, ..port::UNLIMITED },
            moves: (BEGIN_MS..).zip(moves).collect(),
        };
        assert_eq!(play(&scenario, None, false).1.violations, []);
    }
}
