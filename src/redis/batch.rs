//! A batch: consecutive steps of a connection that run on one keyspace, and so write to at most one op.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use causeway_node::{Growth, KeyReader, OrderedSettings, RunMode, TransactionOp, TransactionWrite};
use causeway_protocol::causality::Dot;
use causeway_protocol::replica::Write;
use causeway_protocol::types::key_name::database_of;
use causeway_protocol::types::{KeyStates, Keyspace, Lookups};

use super::ServerState;
use super::call::{Call, ClientSession};
use super::commands::CommandSpec;
use super::error::{CommandError, ErrorScope, Need, Result, refusal};
use super::forwarding::Forwarding;
use super::memory::{ALLOWANCE_BYTES, ReplyMemory};
use super::pipeline::{Invocation, Step};
use super::reply::{Reply, ReplyBuffer};
use super::slow_log::SlowLog;
use super::stats::BatchStats;
use super::turn::{SHORT_STEPS, Turn, TurnPermits};

/// A batch leaves its remaining steps to the next one after this long, so that other clients get their turn.
pub(super) const TIME_SLICE: Duration = Duration::from_millis(10);

pub(super) struct CommandBatch {
    pub(super) server: Arc<ServerState>,
    pub(super) steps: Arc<Vec<Step>>,
    pub(super) range: Range<usize>,
    pub(super) session: ClientSession,
    pub(super) reply_memory: ReplyMemory,
    pub(super) permits: TurnPermits,
    /// See [`Turn::write_refusal`].
    pub(super) write_refusal: Option<CommandError>,
    pub(super) order: BatchOrder,
    pub(super) parts: PartsRight,
    /// The transaction that has run for too long in an earlier attempt.
    pub(super) overdue: Option<usize>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum BatchOrder {
    /// It runs at its client's node, and must not write to an ordered database.
    Local,
    /// It runs on a draft of the primary.
    Drafted,
    /// It runs at the writer of a side that has no primary.
    Apart,
    /// It was meant for the primary, but the nodes don't agree on having one.
    Unordered,
}

impl BatchOrder {
    pub(super) fn of(mode: Option<&RunMode>) -> Self {
        match mode {
            None => Self::Local,
            Some(RunMode::Proposed(_)) => Self::Drafted,
            Some(RunMode::Direct) => Self::Apart,
            Some(RunMode::Unordered) => Self::Unordered,
        }
    }
}

/// What a batch holds of the [lock for commands of several ops](super::forwarding::Forwarding::parts_lock).
#[derive(Clone, Copy, PartialEq)]
pub(super) enum PartsRight {
    None,
    /// No such command runs.
    Shared,
    /// It may be such a command.
    Exclusive,
}

pub(super) struct BatchResult {
    /// How many steps have their reply.
    pub(super) finished: usize,
    pub(super) replies: ReplyBuffer,
    pub(super) reply_memory: ReplyMemory,
    pub(super) session: ClientSession,
    pub(super) dot: Option<Dot>,
}

impl BatchResult {
    pub(super) fn empty(session: ClientSession) -> Self {
        Self { finished: 0, replies: ReplyBuffer::new(), reply_memory: ReplyMemory::default(), session, dot: None }
    }

    /// Answers each step with the error.
    pub(super) fn refusal(steps: &[Step], error: &CommandError, session: ClientSession) -> Self {
        let mut result = Self { finished: steps.len(), ..Self::empty(ClientSession { unfinished: None, ..session }) };
        for step in steps {
            result.replies.push_error(&blame(step.commands(), error.clone()));
            result.session.watched.take_if(|_| matches!(step, Step::Exec(_)));
        }
        result
    }

    /// Adds the result of the next steps, whose replies must need no memory of their own.
    pub(super) fn append(&mut self, later: Self) {
        self.finished += later.finished;
        self.replies.append(later.replies);
        self.session = later.session;
        self.dot = later.dot.or(self.dot);
    }
}

/// A batch that has run, and whose write may not be durable yet.
pub(super) struct BatchRun {
    pub(super) result: BatchResult,
    pub(super) permits: TurnPermits,
    /// See [`Keyspace::is_light`].
    pub(super) is_light: bool,
    /// It is not in the slow log yet, because the staging of the op counts as its time.
    last_step: StepTime,
}

impl BatchRun {
    /// Ends the turn.
    pub(super) fn end(self, server: &ServerState, steps: &[Step]) -> BatchResult {
        let StepTime { index, began, ended } = self.last_step;
        SlowLog::note(server, &self.result.session, &steps[index], ended - began);
        self.result
    }

    /// The staging of an op counts as the time of a step only if it `is_own`, and not shared with other clients.
    pub(super) fn with_op(mut self, op: Option<TransactionOp>, is_own: bool) -> Self {
        self.result.dot = op.map(|op| op.dot);
        if let Some(op) = op.filter(|_| is_own) {
            self.last_step.ended = op.staged;
        }
        self
    }
}

#[derive(Clone, Copy)]
struct StepTime {
    index: usize,
    began: Instant,
    ended: Instant,
}

/// Names the first command of a step in its refusal.
fn blame(commands: &[Invocation], error: CommandError) -> CommandError {
    match commands.first() {
        Some(command) => command.blame(error),
        None => error,
    }
}

/// Returns how many of the steps can be one batch.
pub(super) fn length(steps: &[Step]) -> usize {
    steps.iter().position(|step| step.has(CommandSpec::runs_alone)).map_or(steps.len(), |first| first.max(1))
}

impl CommandBatch {
    /// Returns a local batch in a short turn.
    pub(super) fn new(
        server: &Arc<ServerState>,
        steps: &Arc<Vec<Step>>,
        range: Range<usize>,
        session: &ClientSession,
        reply_memory: ReplyMemory,
    ) -> Self {
        Self {
            server: server.clone(),
            steps: steps.clone(),
            range,
            session: session.clone(),
            reply_memory,
            permits: TurnPermits::default(),
            write_refusal: None,
            order: BatchOrder::Local,
            parts: PartsRight::None,
            overdue: None,
        }
    }

    /// Runs the batch on a snapshot.
    pub(super) fn read(self, counts_keys: bool) -> Result<BatchRun> {
        let node = &self.server.node;
        let reader = if counts_keys { node.counted_reader()? } else { node.reader()? };
        let (result, TransactionWrite { write, .. }) = self.run(&reader)?;
        // Nothing would make this write, so it must not be acknowledged.
        if write.is_empty() { Ok(result) } else { Err(bug()) }
    }

    pub(super) fn run(self, reader: &KeyReader<'_>) -> Result<(BatchRun, TransactionWrite)> {
        reader.with_records(|records| self.run_on(reader, records))
    }

    fn run_on(self, reader: &KeyReader<'_>, records: &dyn KeyStates) -> Result<(BatchRun, TransactionWrite)> {
        let Self { server, steps, range, session, reply_memory, permits, write_refusal, order, .. } = self;
        let (is_ordered, op) = (order != BatchOrder::Local, reader.op());
        let limits = &server.options.limits;
        let mut turn = Turn::new(&server.turns, limits, &permits, op.is_some());
        turn.group = server.node.ordering().group().filter(|_| is_ordered);
        turn.write_refusal = write_refusal;
        turn.queues_waiters = !is_ordered;
        let keys = Keyspace::new(records, limits.of_keyspace(), reader.now).for_op(op.unwrap_or_default());
        let mut runner = StepRunner {
            server: &server,
            session,
            keys: keys.supervised_by(&turn),
            reader,
            replies: ReplyBuffer::new(),
            reply_memory,
            stats: BatchStats::new(&server.stats),
            turn: &turn,
            guards_order: !is_ordered && server.forwarding.is_on(),
            next: range.start,
            overdue: self.overdue,
        };
        let began = runner.stats.clock();
        // On a writer thread, a panic would end the node.
        let result =
            catch_unwind(AssertUnwindSafe(|| runner.steps(&steps[..range.end]))).unwrap_or_else(|_| Err(bug()));
        let StepRunner { session, mut keys, replies, reply_memory, stats, next, .. } = runner;
        permits.note_run(began);
        let finished = next - range.start;
        let last_step = result.map_err(|error| for_next_attempt(error, range.start..next))?;
        let is_light = keys.is_light();
        let mut write =
            Write { messages: keys.take_messages(), may_skip_sync: true, ..Write::new(keys.into_changes()?) };
        if server.node.caches().holds_back(&write) {
            return Err(Need::CacheRoom.into());
        }
        let writes_keys = || steps[range.clone()].iter().any(|step| step.has(CommandSpec::writes_keys));
        if op.is_some() && (is_ordered || (server.forwarding.unshared.databases != 0 && writes_keys())) {
            let checked = check_parts(&server.forwarding, order, self.parts, &session, &write);
            checked.map_err(|need| for_next_attempt(need.into(), range.start..next))?;
        }
        let Lookups { hits, misses } = stats.finish();
        server.node.caches().note_lookups(session.database, hits, misses);
        write.is_ordered = matches!(order, BatchOrder::Drafted | BatchOrder::Apart)
            && write.entries.iter().any(|(key, _)| server.forwarding.settings.has(database_of(key)));
        let write = TransactionWrite { write, growth: turn.growth.get() };
        let result = BatchResult { finished, replies, reply_memory, session, dot: None };
        Ok((BatchRun { result, permits, is_light, last_step }, write))
    }
}

/// Tells the next attempt where to end, if the error is about the step after the `finished` ones.
fn for_next_attempt(error: CommandError, finished: Range<usize>) -> CommandError {
    match error.scope {
        ErrorScope::Retry(Need::LongTurn | Need::LargeTurn | Need::Primary | Need::PartsLock)
            if !finished.is_empty() =>
        {
            Need::EndBefore(finished.end).into()
        }
        ErrorScope::Deadline => Need::Discard(finished.end).into(),
        _ => error,
    }
}

/// Fails if the batch would run between the ops of another command, or would let others run between its own.
fn check_parts(
    forwarding: &Forwarding,
    order: BatchOrder,
    right: PartsRight,
    session: &ClientSession,
    write: &Write,
) -> std::result::Result<(), Need> {
    let is_local = order == BatchOrder::Local;
    let mut databases = write.entries.iter().map(|(key, _)| database_of(key)).chain([session.database]);
    let is_ordered = !is_local || databases.any(|database| forwarding.unshared.has(database));
    if !is_ordered || right == PartsRight::Exclusive {
        Ok(())
    } else if session.is_half_done() {
        Err(if is_local { Need::Primary } else { Need::PartsLock })
    } else if right == PartsRight::None && forwarding.parts_lock(order).is_taken() {
        Err(Need::EndOfParts)
    } else {
        Ok(())
    }
}

pub(super) fn bug() -> CommandError {
    tracing::error!("a command hit a bug in this server");
    refusal("ERR", "the command hit a bug in this server; it changed nothing")
}

struct StepRunner<'a> {
    server: &'a ServerState,
    session: ClientSession,
    keys: Keyspace<'a>,
    reader: &'a KeyReader<'a>,
    replies: ReplyBuffer,
    reply_memory: ReplyMemory,
    stats: BatchStats<'a>,
    turn: &'a Turn<'a>,
    /// Whether steps that write must stay out of the ordered databases.
    guards_order: bool,
    /// The first step without a reply.
    next: usize,
    overdue: Option<usize>,
}

impl StepRunner<'_> {
    /// Runs steps until the batch is large enough. Returns the time of the last one.
    fn steps(&mut self, steps: &[Step]) -> Result<StepTime> {
        let slice_end = self.stats.clock() + TIME_SLICE;
        loop {
            let index = self.next;
            let began = self.stats.clock();
            let result = self.step(&steps[index]);
            let ended = self.stats.clock();
            match &result {
                Ok(()) if self.session.unfinished.is_some() => return Ok(StepTime { index, began, ended }),
                Ok(()) => self.next += 1,
                Err(error @ CommandError { scope: ErrorScope::Retry(_), .. }) => return Err(error.clone()),
                Err(_) => {}
            }
            let is_large = ended > slice_end || self.keys.is_full() || self.replies.bytes.len() > ALLOWANCE_BYTES;
            if result.is_ok() && (is_large || self.next == steps.len()) {
                return Ok(StepTime { index, began, ended });
            }
            SlowLog::note(self.server, &self.session, &steps[index], ended - began);
            result?;
        }
    }

    fn step(&mut self, step: &Step) -> Result<()> {
        // Writes can run nowhere else, and scripts have a limit of time.
        let only_reads = |command: &Invocation| !command.spec.access.writes() && !command.spec.is_about_scripts();
        if !self.turn.is_long() && step.commands().iter().all(only_reads) {
            self.turn.last_step.set(Some(self.keys.steps() + SHORT_STEPS));
        }
        let is_barred = self.guards_order && step.has(CommandSpec::writes_keys);
        self.turn.barred.set(if is_barred { self.server.forwarding.settings } else { OrderedSettings::default() });
        match step {
            Step::Command(command) => self.command(command, None)?,
            Step::Queued => self.replies.push(&Reply::Status("QUEUED"), self.session.resp),
            Step::Exec(Ok(commands)) => self.timed_transaction(commands)?,
            Step::Exec(Err(error)) => {
                self.session.watched = None;
                self.replies.push_error(error);
            }
            Step::Fail(error) => self.replies.push_error(error),
        }
        self.turn.last_step.set(None);
        Ok(())
    }

    fn timed_transaction(&mut self, commands: &[Invocation]) -> Result<()> {
        let began = self.stats.clock();
        let limit = self.server.options.limits.transaction_time();
        if self.overdue == Some(self.next) {
            let message = format!("Transaction discarded because it ran for {limit:?}: split it");
            self.replies.push_error(&blame(commands, refusal("EXECABORT", message).by_limit("CAUSEWAY_MAX_SCRIPT_MS")));
            self.session.watched = None;
            return Ok(());
        }
        self.turn.deadline.set(Some(began + limit));
        let result = self.transaction(commands, began);
        self.turn.deadline.set(None);
        result
    }

    fn transaction(&mut self, commands: &[Invocation], began: Instant) -> Result<()> {
        let watched = self.session.watched.take();
        for (key, version) in watched.iter().flat_map(|watched| &watched.keys) {
            if self.keys.version(key)?.as_ref() != Some(version) {
                self.replies.push(&Reply::NullArray, self.session.resp);
                return Ok(());
            }
        }
        self.replies.begin_array(commands.len());
        for command in commands {
            self.turn.check_reply(self.replies.bytes.len())?;
            self.command(command, Some(began))?;
        }
        Ok(())
    }

    fn command(&mut self, Invocation { spec, raw }: &Invocation, transaction: Option<Instant>) -> Result<()> {
        let Self { server, session, keys, reader, replies, reply_memory, stats, turn, .. } = self;
        let mut args = raw.words();
        args.next();
        if spec.adds() {
            turn.note_growth(Growth::Any);
        }
        stats.begin(spec, keys);
        let result = spec.call(&mut Call {
            name: spec.name,
            args,
            session,
            keys,
            reader,
            server,
            transaction,
            is_in_script: false,
            turn,
        });
        let result = result.and_then(|reply| {
            if session.unfinished.is_none() {
                // A reply needs its room before its values are copied.
                let bytes = reply.estimated_bytes();
                reply_memory.grow_to(replies.bytes.len() + bytes, &server.options.answers)?;
                replies.bytes.reserve(bytes);
                replies.push(&reply, session.resp);
            }
            Ok(())
        });
        stats.end(spec, keys);
        match result {
            Err(error) if error.scope == ErrorScope::Command => replies.push_error(&error),
            other => other?,
        }
        Ok(())
    }
}
