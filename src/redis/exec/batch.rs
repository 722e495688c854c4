//! A *batch* is a run of consecutive [steps](Step) of one connection. They use one keyspace, and so write at most one op.
//! Nothing in this module waits.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use causeway_node::{KeyReader, POOL_READ_BYTES, RunMode, TransactionOp, TransactionWrite};
use causeway_protocol::causality::Dot;
use causeway_protocol::replica::Write;
use causeway_protocol::types::key_name::database_of;
use causeway_protocol::types::{KeyStates, Keyspace, Lookups};

use super::slow_steps::record_if_slow;
use super::stats::BatchStats;
use super::step_runner::{StepRunner, StepTime};
use crate::clients::session::SharedSession;
use crate::commands::{CommandSpec, Step};
use crate::error::{CommandError, ErrorScope, Result, refusal};
use crate::limits::memory::ReplyMemory;
use crate::limits::multi_op::MultiOpRight;
use crate::limits::permit::{BatchPermit, BatchSupervisor};
use crate::retry::RetryReason;
use crate::server::ServerState;
use crate::wire::reply::ReplyBuffer;

/// How an attempt to run a batch ends.
pub(crate) enum Attempt {
    Done(BatchResult),
    /// The batch has changed nothing, unless the [scope](ErrorScope) of the error says that the outcome is unknown or in doubt.
    Refused(CommandError),
    /// The batch has changed nothing. It runs again when the executor has met the need.
    Retry(RetryReason),
}

impl Attempt {
    /// Decides whether a failed batch is refused or runs again. `steps` is the number of its steps.
    pub(crate) fn failed(error: CommandError, steps: usize) -> Self {
        match error.scope {
            ErrorScope::Retry(reason) => Self::Retry(reason),
            ErrorScope::Batch | ErrorScope::Unwritable | ErrorScope::NoSpace if steps > 1 => {
                Self::Retry(RetryReason::SingleSteps)
            }
            _ => Self::Refused(error),
        }
    }
}

/// The kind of snapshot on which a batch reads.
#[derive(Clone, Copy)]
pub(crate) enum ReadSource {
    /// Reads only the records that are in memory.
    Memory,
    /// Reads as much from files as the read pool allows.
    Pool,
    Unlimited,
    /// Like `Unlimited`, and also knows the number of its keys.
    Counted,
}

/// One attempt: its steps, what it has waited for, and its result so far.
pub(crate) struct CommandBatch {
    pub(crate) server: Arc<ServerState>,
    pub(crate) steps: Arc<Vec<Step>>,
    pub(crate) range: Range<usize>,
    pub(crate) permit: BatchPermit,
    /// See [`BatchSupervisor::write_refusal`].
    pub(crate) write_refusal: Option<Box<CommandError>>,
    pub(crate) order: BatchOrder,
    pub(crate) multi_op: MultiOpRight,
    /// The index of the transaction that exceeded its time limit in an earlier attempt.
    pub(crate) overdue: Option<usize>,
    pub(crate) result: BatchResult,
    /// See [`Keyspace::is_light`].
    pub(crate) is_light: bool,
    /// See [`BatchSupervisor::is_loading`].
    is_loading: bool,
    /// See [`StepRunner::over_limit`].
    over_limit: Option<RetryReason>,
    /// The time of the last step. The slow log gets it later, because it includes the staging of the op.
    last_step: Option<StepTime>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum BatchOrder {
    /// The batch runs at its client's node, and must not write to an ordered database.
    Local,
    /// The batch runs at the primary, on the group's tentative entry.
    Proposed,
    /// The batch writes *apart*: without Raft, at the node that takes the ordered writes of a side that has no primary.
    WithoutQuorum,
    /// The batch was meant for the primary, but the nodes don't agree on having one.
    Unordered,
}

impl BatchOrder {
    pub(crate) fn of(mode: Option<&RunMode>) -> Self {
        match mode {
            None => Self::Local,
            Some(RunMode::Proposed(_)) => Self::Proposed,
            Some(RunMode::Direct) => Self::WithoutQuorum,
            Some(RunMode::Unordered) => Self::Unordered,
        }
    }
}

pub(crate) struct BatchResult {
    /// How many steps have their reply.
    pub(crate) finished: usize,
    pub(crate) replies: ReplyBuffer,
    pub(crate) reply_memory: ReplyMemory,
    pub(crate) session: SharedSession,
    pub(crate) dot: Option<Dot>,
}

impl BatchResult {
    pub(crate) fn empty(session: SharedSession) -> Self {
        Self { finished: 0, replies: ReplyBuffer::default(), reply_memory: ReplyMemory::default(), session, dot: None }
    }

    /// Answers each step with the error.
    pub(crate) fn refusal(steps: &[Step], error: &CommandError, session: SharedSession) -> Self {
        let mut result = Self { finished: steps.len(), ..Self::empty(session) };
        result.session.unfinished = None;
        for step in steps {
            result.replies.push_error(&step.attribute(error.clone()).in_database(result.session.database));
            result.session.watched.take_if(|_| matches!(step, Step::Exec(_)));
        }
        result
    }

    /// Adds the result of the next steps, whose replies must need no memory of their own.
    pub(crate) fn append(&mut self, later: Self) {
        self.finished += later.finished;
        self.replies.append(later.replies);
        self.session = later.session;
        self.dot = later.dot.or(self.dot);
    }
}

/// Returns how many of the steps can be one batch.
pub(crate) fn length(steps: &[Step]) -> usize {
    steps.iter().position(|step| step.has(CommandSpec::runs_alone)).map_or(steps.len(), |first| first.max(1))
}

impl CommandBatch {
    /// Returns a local batch in a short turn. `result` has the session, and the room for the replies.
    pub(crate) fn new(
        server: &Arc<ServerState>,
        steps: &Arc<Vec<Step>>,
        range: Range<usize>,
        result: BatchResult,
    ) -> Self {
        Self {
            server: server.clone(),
            steps: steps.clone(),
            range,
            permit: BatchPermit::default(),
            write_refusal: None,
            order: BatchOrder::Local,
            multi_op: MultiOpRight::None,
            overdue: None,
            result,
            is_light: true,
            is_loading: server.node.health().is_loading(),
            over_limit: None,
            last_step: None,
        }
    }

    /// Runs the batch on a snapshot.
    pub(crate) fn read(&mut self, source: ReadSource) -> Result<()> {
        let node = &self.server.node;
        let (reader, over_limit) = match source {
            ReadSource::Memory => (node.limited_reader(0)?, Some(RetryReason::ReadPool)),
            ReadSource::Pool => (node.limited_reader(POOL_READ_BYTES)?, Some(RetryReason::LongPermit)),
            ReadSource::Unlimited => (node.reader()?, None),
            ReadSource::Counted => (node.counted_reader()?, None),
        };
        self.over_limit = over_limit;
        // Nothing would store a write on a snapshot, so the client must not get an acknowledgement for one.
        reader.with_records(|records| self.run(&reader, records))?.map_or(Ok(()), |_| Err(bug()))
    }

    /// Runs the batch in a transaction of the node, and returns the write of that transaction.
    pub(crate) fn write(&mut self, reader: &KeyReader<'_>) -> Result<TransactionWrite> {
        let write = reader.with_records(|records| self.run(reader, records))?;
        Ok(write.unwrap_or_else(|| Write::new(Vec::new()).into()))
    }

    fn run(&mut self, reader: &KeyReader<'_>, records: &dyn KeyStates) -> Result<Option<TransactionWrite>> {
        let server = &*self.server;
        let limits = &server.options.limits;
        let is_ordered = self.order != BatchOrder::Local;
        let op = reader.op();
        let mut supervisor = BatchSupervisor::new(&server.permits, limits, &self.permit, op.is_some());
        supervisor.group = if is_ordered { server.node.ordering().group() } else { None };
        supervisor.write_refusal = self.write_refusal.as_deref();
        supervisor.queues_waiters = !is_ordered;
        supervisor.is_loading = self.is_loading;
        let keys = Keyspace::new(records, limits.of_keyspace(), reader.now).for_op(op.unwrap_or_default());
        let mut keys = keys.supervised_by(&supervisor);
        let mut stats = BatchStats::new(&server.stats);
        let began = stats.clock();
        let mut runner = StepRunner {
            server,
            result: &mut self.result,
            keys: &mut keys,
            reader,
            stats: &mut stats,
            supervisor: &supervisor,
            guards_order: !is_ordered && !self.is_loading && server.forwarding.is_on(),
            next: self.range.start,
            overdue: self.overdue,
            over_limit: self.over_limit,
        };
        // On a writer thread, a panic would end the node.
        let ran = catch_unwind(AssertUnwindSafe(|| runner.steps(&self.steps[..self.range.end])));
        let finished = self.range.start..runner.next;
        self.permit.record_run(began);
        let ran = ran.unwrap_or_else(|_| Err(bug()));
        self.last_step = Some(ran.map_err(|error| for_next_attempt(error, finished.clone()))?);
        self.result.finished = finished.len();

        let mut write = None;
        if !keys.is_unchanged() {
            self.is_light = keys.is_light();
            write = Some(TransactionWrite { write: self.write_of(keys)?, growth: supervisor.growth.get() });
        }
        if op.is_some() {
            let checked = server.forwarding.check_multi_op(self, write.as_ref().map(|it| &it.write));
            checked.map_err(|reason| for_next_attempt(reason.into(), finished))?;
        }
        let Lookups { hits, misses } = stats.finish();
        server.node.caches().note_lookups(self.result.session.database, hits, misses);
        Ok(write.filter(|it| !it.write.is_empty()))
    }

    fn write_of(&self, mut keys: Keyspace<'_>) -> Result<Write> {
        let messages = keys.take_messages();
        let known_siblings = keys.take_known_siblings();
        let mut write = Write { messages, known_siblings, may_skip_sync: true, ..Write::new(keys.into_changes()?) };
        if self.server.node.caches().holds_back(&write) {
            return Err(RetryReason::CacheSpace.into());
        }
        write.is_ordered = matches!(self.order, BatchOrder::Proposed | BatchOrder::WithoutQuorum)
            && write.entries.iter().any(|(key, _)| self.server.forwarding.settings.has(database_of(key)));
        Ok(write)
    }

    /// Records the dot of the batch's op. The time to stage the op counts towards the last step only if the op `is_own`, which
    /// means that no other client shares it.
    pub(crate) fn record_op(&mut self, op: Option<TransactionOp>, is_own: bool) {
        self.result.dot = op.map(|op| op.dot);
        if let (Some(op), Some(last_step), true) = (op, &mut self.last_step, is_own) {
            last_step.ended = op.staged;
        }
    }

    /// Passes the last step to the slow log, releases the permits of the turn, and returns the result.
    pub(crate) fn end(self) -> BatchResult {
        if let Some(StepTime { index, began, ended }) = self.last_step {
            record_if_slow(&self.server, &self.result.session, &self.steps[index], ended - began);
        }
        self.result
    }
}

/// Tells the next attempt where to end, if the error is about the step after the `finished` ones.
fn for_next_attempt(error: CommandError, finished: Range<usize>) -> CommandError {
    match error.scope {
        ErrorScope::Retry(
            RetryReason::LongPermit | RetryReason::LargePermit | RetryReason::Primary | RetryReason::MultiOpLock,
        ) if !finished.is_empty() => RetryReason::EndBefore(finished.end).into(),
        ErrorScope::Deadline => RetryReason::Discard(finished.end).into(),
        _ => error,
    }
}

pub(crate) fn bug() -> CommandError {
    tracing::error!("a command hit a bug in this server");
    refusal("ERR", "the command hit a bug in this server; it changed nothing")
}
