//! Judges the writes of ordered databases. The injected faults alone decide which promise applies (`scope.rs`): the checker
//! knows neither primaries nor role reports.
//!
//! | property | what must hold |
//! |---|---|
//! | `one-redis` | in the order in which they ran, the commands have the replies of one Redis |
//! | `given-once` | on a key with a command in doubt, still no id, lock or job is given twice, unless a lock in doubt was granted after it |
//! | `reply-after-ops` | a node replies only when its disk has all that the primary had after the command |
//! | `runs-once` | an answered command ran once, a refused one never, and one in doubt at most once |
//! | `no-doubt` | only a crash, a cut, the loss of a needed majority or a stop during a long script leaves a command in doubt |
//! | `no-refusal` | only a node that may lack a needed majority refuses a write |
//! | `short-wait` | no write waits for more than 5 s while the faults stay the same; 7 s if only some links are cut |
//! | `jobs-survive` | each acknowledged job was popped, or is at every node in the end |

mod scope;
mod server;

pub use scope::RECOVERY_MS;
use server::SequentialRedis;

use crate::data_types::Millis;
use crate::{Report, Violation};

/// A bit for each op of a history.
pub type OpBits = u128;

/// Each kind of command has a key of its own. The value of a lock, a job or the register is the number of its write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExactCommand {
    /// `INCR`.
    TakeId,
    /// `SET NX PX`.
    Lock {
        ttl: Millis,
    },
    /// A script that deletes the lock if it has this value.
    Unlock {
        holder: Option<u64>,
    },
    PushJob,
    PopJob,
    /// `WATCH` and `GET` of the register at the client's node, then `SET` in a transaction.
    Swap {
        seen: Option<u64>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExactReply {
    Flag(bool),
    Number(Option<u64>),
}

#[derive(Clone, Copy, Debug)]
pub struct CommandRun {
    pub write: usize,
    pub at: Millis,
    pub reply: ExactReply,
    /// The ops of its node afterwards.
    pub ops: OpBits,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteEnding {
    /// With the ops on the disk of the client's node.
    Replied(OpBits),
    InDoubt,
    NoMajority,
    /// Its node drained or ended before it passed the write on.
    TurnedAway,
}

#[derive(Clone, Copy, Debug)]
pub struct ExactWrite {
    pub node: usize,
    pub command: ExactCommand,
    /// Each database has its own keys.
    pub database: usize,
    /// How long the command runs.
    pub takes: Millis,
    pub sent: Millis,
    pub ended: Option<(Millis, WriteEnding)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DisruptionKind {
    /// The node's port refuses connections.
    Kill,
    /// Calls to the node get no answer.
    PowerLoss,
    /// A kill, after which the disk is empty.
    Wipe,
    Stop,
    Drain,
    Freeze,
    /// The node is cut off from all others.
    Isolation,
    /// Bit `8 * from + to` is set if the calls of one node don't reach another.
    Cuts(u64),
    /// The node's calls for role reports are slow, but don't fail.
    LateReports,
}

#[derive(Clone, Copy, Debug)]
pub struct Disruption {
    pub kind: DisruptionKind,
    pub node: usize,
    pub from: Millis,
    pub until: Millis,
}

#[derive(Clone, Debug, Default)]
pub struct OrderedHistory {
    pub nodes: usize,
    pub needs_majority: bool,
    pub disruptions: Vec<Disruption>,
    pub writes: Vec<ExactWrite>,
    /// In the order of time.
    pub runs: Vec<CommandRun>,
    /// For each node, the jobs that it shows in the end.
    pub jobs_left: Vec<Vec<u64>>,
}

/// How many databases a history may use.
pub const DATABASES: usize = 2;

pub fn check(history: &OrderedHistory) -> Report {
    let mut judge = OrderJudge { history, report: Report::default() };
    (0..DATABASES).for_each(|database| judge.check_replies(database));
    (0..history.writes.len()).for_each(|write| judge.check_ending(write));
    judge.report
}

struct OrderJudge<'a> {
    history: &'a OrderedHistory,
    report: Report,
}

impl OrderJudge<'_> {
    fn expect(&mut self, property: &'static str, write: usize, holds: bool) {
        *self.report.checked.entry(property).or_default() += 1;
        if !holds {
            let runs = Vec::from_iter(self.history.runs.iter().filter(|run| run.write == write));
            let message = format!("write {write} is {:?}, and ran as {runs:?}", self.history.writes[write]);
            self.report.violations.push(Violation { property, events: vec![write], message });
        }
    }

    fn check_replies(&mut self, database: usize) {
        let history = self.history;
        let Some(first) = history.writes.iter().find(|write| write.database == database) else { return };
        let limit = history.exact_until(first.sent);
        let mut redis = SequentialRedis::default();
        for run in history.runs.iter().filter(|run| history.writes[run.write].database == database) {
            let ExactWrite { command, ended, .. } = history.writes[run.write];
            if !matches!(ended, Some((at, WriteEnding::Replied(_))) if at < limit) {
                redis.doubt(command, run.reply);
            } else if redis.is_certain(command) {
                self.expect("one-redis", run.write, redis.reply(command, run.at) == run.reply);
                redis.apply(command, run);
            } else {
                self.expect("given-once", run.write, !redis.has_given(command, run));
                redis.apply(command, run);
            }
        }
    }

    fn check_ending(&mut self, number: usize) {
        let history = self.history;
        let write = &history.writes[number];
        let Some((at, ending)) = write.ended else { return self.expect("short-wait", number, false) };
        self.expect("short-wait", number, history.longest_wait(write, at) <= history.wait_limit(write, at));
        let runs = || history.runs.iter().filter(|run| run.write == number);
        match ending {
            WriteEnding::Replied(durable) => {
                self.expect("runs-once", number, runs().count() == 1);
                self.expect("reply-after-ops", number, runs().all(|run| run.ops & !durable == 0));
                if write.command == ExactCommand::PushJob && !history.may_lose_writes() {
                    self.expect("jobs-survive", number, self.has_survived(number as u64));
                }
            }
            WriteEnding::InDoubt => {
                self.expect("runs-once", number, runs().count() <= 1);
                self.expect("no-doubt", number, history.may_doubt(write, at));
            }
            WriteEnding::NoMajority => {
                self.expect("runs-once", number, runs().count() == 0);
                self.expect("no-refusal", number, history.may_refuse(write, at));
            }
            WriteEnding::TurnedAway => self.expect("runs-once", number, runs().count() == 0),
        }
    }

    fn has_survived(&self, job: u64) -> bool {
        let OrderedHistory { writes, runs, jobs_left, .. } = self.history;
        let mut pops = runs.iter().filter(|run| writes[run.write].command == ExactCommand::PopJob);
        pops.any(|run| run.reply == ExactReply::Number(Some(job))) || jobs_left.iter().all(|jobs| jobs.contains(&job))
    }
}
