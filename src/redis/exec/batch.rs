//! A *batch* is a run of consecutive [steps](Step) of one connection. They use one keyspace, and so write at most one op.
//! Nothing in this module waits.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Instant;

use causeway_node::{KeyReader, RunMode, TransactionOp, TransactionWrite};
use causeway_protocol::causality::Dot;
use causeway_protocol::replica::Write;
use causeway_protocol::types::key_name::database_of;
use causeway_protocol::types::{KeyStates, Keyspace, Lookups};

use super::slow_steps::record_if_slow;
use super::stats::BatchStats;
use super::step_runner::{StepRunner, StepTime, TIME_SLICE};
use crate::clients::session::SharedSession;
use crate::commands::{CommandSpec, Step};
use crate::error::{CommandError, ErrorScope, Result, refusal};
use crate::limits::memory::ReplyMemory;
use crate::limits::multi_op::MultiOpLock;
use crate::limits::permit::{BatchPermit, BatchSupervisor};
use crate::retry::{BatchDemand, MultiOpMode, RetryReason};
use crate::server::ServerState;
use crate::wire::reply::ReplyBuffer;

/// How an attempt to run a batch ends.
pub(crate) enum Attempt {
    Done(BatchResult),
    /// The batch has changed nothing, unless the [scope](ErrorScope) of the error says that the outcome is unknown or in doubt.
    Refused(CommandError),
    /// The batch has changed nothing. It runs again.
    Retry(RetryReason),
}

impl Attempt {
    /// Decides whether a failed batch is refused or runs again. `steps` is the number of its steps. A refused batch of several
    /// steps is split, so that only the steps that cause the refusal get it.
    pub(crate) fn failed(error: CommandError, steps: usize) -> Self {
        match error.scope {
            ErrorScope::Retry(reason) => Self::Retry(reason),
            ErrorScope::Batch | ErrorScope::Unwritable | ErrorScope::NoSpace if steps > 1 => {
                Self::Retry(RetryReason::Split(None))
            }
            _ => Self::Refused(error),
        }
    }
}

/// One attempt: its steps, its permit, and its result so far.
pub(crate) struct CommandBatch {
    pub(crate) server: Arc<ServerState>,
    pub(crate) steps: Arc<Vec<Step>>,
    pub(crate) range: Range<usize>,
    pub(crate) permit: BatchPermit,
    /// See [`BatchSupervisor::write_refusal`].
    pub(crate) write_refusal: Option<Box<CommandError>>,
    pub(crate) order: BatchOrder,
    pub(crate) result: BatchResult,
    /// See [`Keyspace::is_light`].
    pub(crate) is_light: bool,
    /// See [`BatchSupervisor::is_loading`].
    is_loading: bool,
    /// The timing of the last step. It is passed to the slow log only at the end of the batch, because the time to stage the op is
    /// added to it.
    last_step: Option<StepTime>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum BatchOrder {
    /// The batch runs at its client's node, and must not write to an ordered database.
    Local,
    /// The batch runs at the primary, on the group's tentative entry.
    Proposed,
    /// The batch writes without a quorum, and so without Raft. It runs at the node that a partition without a primary
    /// has chosen for its ordered writes.
    WithoutQuorum,
    /// The batch writes to an ordered database, but no group can form yet, because a peer has no ordered databases in its settings.
    /// So the batch writes as in an active-active database.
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

    pub(super) fn multi_op_lock(self, server: &ServerState) -> &MultiOpLock {
        if self == Self::Proposed { &server.forwarding.proposed_multi_op } else { &server.forwarding.multi_op }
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

    /// Appends the result of the steps that follow. Drops the memory reservation of `later`, so its replies must not need one.
    pub(crate) fn append(&mut self, later: Self) {
        self.finished += later.finished;
        self.replies.append(later.replies);
        self.session = later.session;
        self.dot = later.dot.or(self.dot);
    }
}

/// Returns how many steps from the start of `steps` can run together as one batch.
pub(crate) fn length(steps: &[Step]) -> usize {
    steps.iter().position(|step| step.has(CommandSpec::runs_alone)).map_or(steps.len(), |first| first.max(1))
}

impl CommandBatch {
    /// Returns a local batch with a short permit. `result` has the session, and the memory for the replies.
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
            result,
            is_light: true,
            is_loading: server.node.health().is_loading(),
            last_step: None,
        }
    }

    /// Runs the batch on a snapshot. `limit` is the most bytes that it may read from files.
    pub(crate) fn read(&mut self, limit: Option<usize>) -> Result<()> {
        let node = &self.server.node;
        let reader = match limit {
            Some(bytes) => node.limited_reader(bytes)?,
            None if self.permit.has_key_count => node.counted_reader()?,
            None => node.reader()?,
        };
        // A batch on a snapshot must not produce a write. Nothing would store that write, so fail instead of acknowledging it.
        reader.with_records(|records| self.run(&mut [], &reader, records, limit))?.map_or(Ok(()), |_| Err(bug()))
    }

    /// Runs the batch in a transaction of the node, and returns the changes that the owner must stage as an op.
    pub(crate) fn write(&mut self, reader: &KeyReader<'_>) -> Result<TransactionWrite> {
        self.write_with(&mut [], reader)
    }

    /// Like [`write`](Self::write), but then runs the `later` batches of other clients on the same keyspace, as long as time and
    /// space allow. Each of them has one step. An error discards the changes of all batches.
    pub(super) fn write_with(&mut self, later: &mut [Box<Self>], reader: &KeyReader<'_>) -> Result<TransactionWrite> {
        let write = reader.with_records(|records| self.run(later, reader, records, None))?;
        Ok(write.unwrap_or_else(|| Write::new(Vec::new()).into()))
    }

    pub(super) fn has_run(&self) -> bool {
        self.last_step.is_some()
    }

    fn run(
        &mut self,
        later: &mut [Box<Self>],
        reader: &KeyReader<'_>,
        records: &dyn KeyStates,
        read_limit: Option<usize>,
    ) -> Result<Option<TransactionWrite>> {
        let server = &*self.server;
        let limits = &server.options.limits;
        let is_ordered = self.order != BatchOrder::Local;
        let op = reader.op();
        let mut supervisor = BatchSupervisor::new(&server.permits, limits, &self.permit, op.is_some());
        supervisor.group = if is_ordered { server.node.ordering().group() } else { None };
        supervisor.ordered =
            if self.order == BatchOrder::Proposed { server.forwarding.settings } else { server.forwarding.standalone };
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
            read_limit,
        };
        // On a writer thread, a panic would end the node.
        let ran = catch_unwind(AssertUnwindSafe(|| {
            let last_step = runner.steps(&self.steps[..self.range.end])?;
            run_later(&mut runner, later, began).map(|()| last_step)
        }));
        let finished = self.range.start..runner.next;
        self.permit.record_run(began);
        let ran = ran.unwrap_or_else(|_| Err(bug()));
        // An error of a later batch is not that of the step after the finished ones.
        let ran = ran.map_err(|error| if later.is_empty() { self.split_at_failure(error, &finished) } else { error });
        self.last_step = Some(ran?);
        self.result.finished = finished.len();

        let mut write = None;
        if !keys.is_unchanged() {
            self.is_light = keys.is_light();
            write = Some(TransactionWrite { write: self.write_of(keys)?, growth: supervisor.growth.get() });
        }
        if op.is_some() {
            let checked = self.check_multi_op(write.as_ref().map(|it| &it.write));
            checked.map_err(|error| self.split_at_failure(error, &finished))?;
        }
        let Lookups { hits, misses } = stats.finish();
        server.node.caches().record_lookups(self.result.session.database, hits, misses);
        Ok(write.filter(|it| !it.write.is_empty()))
    }

    /// Handles the error of the first step after the `finished` ones. If that step needs a batch of its own, or has timed out,
    /// returns a retry that splits the batch there, so that the earlier steps can still succeed. Returns any other error unchanged.
    fn split_at_failure(&self, error: CommandError, finished: &Range<usize>) -> CommandError {
        match error.scope {
            ErrorScope::Retry(reason) if reason.isolates_step() && !finished.is_empty() => {
                RetryReason::split_before(finished.end).into()
            }
            ErrorScope::Deadline => {
                self.steps[finished.end].set_timed_out();
                RetryReason::split_before(finished.end + 1).into()
            }
            _ => error,
        }
    }

    /// Guards the commands that take several ops, such as `FLUSHDB`. Fails if the batch's write would come between the ops of such a
    /// command, or if the batch has begun one without the [multi-op lock](crate::limits::multi_op).
    fn check_multi_op(&self, write: Option<&Write>) -> Result<()> {
        let is_local = self.order == BatchOrder::Local;
        let needs_lock = |multi_op| Err(BatchDemand { multi_op, ..BatchDemand::NONE }.into());
        if self.permit.multi_op == MultiOpMode::Exclusive || (is_local && !self.writes_standalone(write)) {
            Ok(())
        } else if self.result.session.is_partly_written() {
            if is_local { Err(RetryReason::Primary.into()) } else { needs_lock(MultiOpMode::Exclusive) }
        } else if self.permit.multi_op == MultiOpMode::None && self.order.multi_op_lock(&self.server).is_taken() {
            needs_lock(MultiOpMode::Shared)
        } else {
            Ok(())
        }
    }

    /// Whether this node has no peers, and this local batch may write to one of its ordered databases.
    fn writes_standalone(&self, write: Option<&Write>) -> bool {
        let standalone = self.server.forwarding.standalone;
        let written = write.iter().flat_map(|write| &write.entries).map(|(key, _)| database_of(key));
        standalone.databases != 0
            && self.steps[self.range.clone()].iter().any(|step| step.has(CommandSpec::writes_keys))
            && written.chain([self.result.session.database]).any(|database| standalone.has(database))
    }

    fn write_of(&self, mut keys: Keyspace<'_>) -> Result<Write> {
        let messages = keys.take_messages();
        let known_siblings = keys.take_known_siblings();
        let mut write = Write { messages, known_siblings, may_skip_sync: true, ..Write::new(keys.into_changes()?) };
        if self.server.node.caches().holds_back(&write) {
            return Err(BatchDemand { needs_cache_space: true, ..BatchDemand::NONE }.into());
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

    /// Passes the last step to the slow log, releases the permit, and returns the result.
    pub(crate) fn end(self) -> BatchResult {
        if let Some(StepTime { index, began, ended }) = self.last_step {
            record_if_slow(&self.server, &self.result.session, &self.steps[index], ended - began);
        }
        self.result
    }
}

/// Runs the batches of other clients on the keyspace of `first`, whose batch `began` at that time.
fn run_later(first: &mut StepRunner<'_, '_>, later: &mut [Box<CommandBatch>], began: Instant) -> Result<()> {
    for CommandBatch { steps, range, result, last_step, .. } in later.iter_mut().map(|batch| &mut **batch) {
        if first.keys.is_full() || first.stats.clock() - began > TIME_SLICE {
            break;
        }
        let mut runner = StepRunner { result, keys: first.keys, stats: first.stats, next: range.start, ..*first };
        *last_step = Some(runner.steps(&steps[..range.end])?);
        result.finished = runner.next - range.start;
        if result.session.is_partly_written() {
            return Err(RetryReason::Split(None).into());
        }
    }
    Ok(())
}

pub(crate) fn bug() -> CommandError {
    tracing::error!("a command hit a bug in this server");
    refusal("ERR", "the command hit a bug in this server; it changed nothing")
}
