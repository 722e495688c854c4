//! A batch: consecutive steps of a connection that run on one keyspace, and so become at most one op.

mod scripted;

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::slice;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::spawn_blocking;

use super::call::{Call, ClientSession};
use super::commands::{Access, Flag};
use super::error::{CommandError, Reach, Result, Shortage, refusal};
use super::memory::{ALLOWANCE_BYTES, ReplyMemory};
use super::pipeline::{Invocation, Step};
use super::reply::{Reply, ReplyBuffer};
use super::scripts::ScriptTurn;
use super::stats::BatchStats;
use super::{RedisLimits, ServerState};
use crate::causality::Dot;
use crate::node::KeyReader;
use crate::replica::{TraceContext, Write};
use crate::types::{KeyStates, Keyspace, KeyspaceLimits};

/// A batch leaves its remaining steps to the next one after this long, so that other clients get their turn.
const TIME_SLICE: Duration = Duration::from_millis(10);
/// How many elements a batch may walk over on a thread that serves other connections.
const SHARED_THREAD_STEPS: u64 = 4_096;
/// Short batches never read the clock, unless they have scripts.
const STEPS_PER_CLOCK_READING: usize = 8;

pub(super) struct CommandBatch {
    pub(super) server: Arc<ServerState>,
    pub(super) steps: Arc<Vec<Step>>,
    pub(super) range: Range<usize>,
    pub(super) session: ClientSession,
    pub(super) reply_memory: ReplyMemory,
    /// Whether an earlier run has shown that the batch reads for long.
    pub(super) is_long: bool,
}

pub(super) struct BatchOutcome {
    /// How many steps have their reply.
    pub(super) finished: usize,
    pub(super) replies: ReplyBuffer,
    pub(super) session: ClientSession,
    pub(super) dot: Option<Dot>,
    memory: ReplyMemory,
    /// Whether the step after the finished ones has a slow script. Then nothing is written, and the replies are void.
    needs_long_turn: bool,
}

/// Returns how many of the steps can be one batch.
pub(super) fn length(steps: &[Step]) -> usize {
    let runs_alone = |step: &Step| step.commands().iter().any(|command| command.spec.runs_alone());
    steps.iter().position(runs_alone).map_or(steps.len(), |first| first.max(1))
}

pub(super) fn writes(steps: &[Step]) -> bool {
    steps.iter().flat_map(Step::commands).any(|command| command.spec.access.writes())
}

fn has_scripts(steps: &[Step]) -> bool {
    steps.iter().flat_map(Step::commands).any(|command| command.spec.is_about_scripts())
}

impl CommandBatch {
    /// Runs the batch on the thread that suits it, and waits until its effect is durable. `op_bytes` is the size of its
    /// op, if an earlier run has shown it.
    pub(super) async fn submit(
        self,
        server: &ServerState,
        op_bytes: usize,
        trace: Option<TraceContext>,
    ) -> Result<BatchOutcome> {
        let steps = &self.steps[self.range.clone()];
        let scans = || steps.iter().flat_map(Step::commands).any(|command| command.spec.access == Access::Scan);
        if self.counts_keys() {
            // If the keys must be read for that, other writes must not wait for it.
            let _turn = server.scans.acquire().await;
            server.node.until_keys_are_counted().await?;
        }
        if self.session.is_authenticated && has_scripts(steps) {
            Box::pin(self.submit_with_scripts(server, op_bytes, trace)).await
        } else if self.session.is_authenticated && writes(steps) {
            self.write(server, op_bytes, trace, ScriptTurn::default()).await
        } else if self.session.is_authenticated && (self.is_long || scans()) {
            let _turn = server.scans.acquire().await;
            spawn_blocking(|| Self { is_long: true, ..self }.read(&ScriptTurn::default()))
                .await
                .unwrap_or_else(|_| Err(bug()))
        } else {
            self.read(&ScriptTurn::default())
        }
    }

    async fn write(
        self,
        server: &ServerState,
        op_bytes: usize,
        trace: Option<TraceContext>,
        turn: ScriptTurn,
    ) -> Result<BatchOutcome> {
        let bytes = op_bytes.max(self.steps[self.range.clone()].iter().map(Step::memory_bytes).sum());
        let (outcome, dot) = server.node.transact(bytes, trace, move |reader| self.run(reader, &turn)).await?;
        Ok(BatchOutcome { dot, ..outcome })
    }

    fn counts_keys(&self) -> bool {
        // Such a command is a scan, so its step is the only one of its batch.
        let commands = self.steps[self.range.start].commands();
        self.session.is_authenticated && commands.iter().any(|command| command.spec.has(Flag::CountsKeys))
    }

    fn read(self, turn: &ScriptTurn) -> Result<BatchOutcome> {
        let node = &self.server.node;
        let reader = if self.counts_keys() { node.counted_reader()? } else { node.reader()? };
        let (outcome, write) = self.run(&reader, turn)?;
        // Nothing would make this write, so it must not be acknowledged.
        if write.is_empty() { Ok(outcome) } else { Err(bug()) }
    }

    fn run(self, reader: &KeyReader<'_>, turn: &ScriptTurn) -> Result<(BatchOutcome, Write)> {
        reader.with_records(|records| self.run_on(reader, records, turn))
    }

    fn run_on(
        self,
        reader: &KeyReader<'_>,
        records: &dyn KeyStates,
        turn: &ScriptTurn,
    ) -> Result<(BatchOutcome, Write)> {
        let Self { server, steps, range, session, reply_memory: memory, is_long } = self;
        let is_shared_thread = !is_long && reader.op().is_none() && !has_scripts(&steps[range.clone()]);
        let RedisLimits { key_bytes, value_bytes, entries, request_bytes, answer_bytes, .. } = server.options.limits;
        let limits = KeyspaceLimits { key_bytes, value_bytes, op_keys: entries, op_bytes: request_bytes };
        let keys = Keyspace::new(records, limits, reader.now).for_op(reader.op().unwrap_or_default());
        let keys = if is_shared_thread { keys.with_steps(SHARED_THREAD_STEPS) } else { keys };
        let replies = ReplyBuffer::new(answer_bytes);
        let stats = BatchStats::new(&server.stats);
        let mut runner =
            StepRunner { server: &server, session, keys, reader, replies, memory, stats, turn, finished: 0 };
        // On a writer thread, a panic would end the node.
        let result = catch_unwind(AssertUnwindSafe(|| runner.steps(&steps[range]))).unwrap_or_else(|_| Err(bug()));
        let StepRunner { session, mut keys, replies, memory, stats, finished, .. } = runner;
        let needs_long_turn = result.as_ref().is_err_and(|error| error.reach == Reach::Shortage(Shortage::Time));
        let outcome = BatchOutcome { finished, replies, session, dot: None, memory, needs_long_turn };
        if needs_long_turn {
            return Ok((outcome, Write::new(Vec::new())));
        }
        result?;
        stats.finish();
        let write = Write { messages: keys.take_messages(), ..Write::new(keys.into_changes()?) };
        Ok((outcome, write))
    }
}

fn bug() -> CommandError {
    tracing::error!("a command hit a bug in this server");
    refusal("ERR", "the command hit a bug in this server; it changed nothing")
}

struct StepRunner<'a> {
    server: &'a ServerState,
    session: ClientSession,
    keys: Keyspace<'a>,
    reader: &'a KeyReader<'a>,
    replies: ReplyBuffer,
    memory: ReplyMemory,
    stats: BatchStats<'a>,
    turn: &'a ScriptTurn,
    /// How many steps have their reply.
    finished: usize,
}

impl StepRunner<'_> {
    /// Runs steps until the batch is large enough.
    fn steps(&mut self, steps: &[Step]) -> Result<()> {
        let mut began = None;
        for step in steps {
            match step {
                Step::Command(command) => self.command(command, None)?,
                Step::Queued => self.replies.push(&Reply::Status("QUEUED"), self.session.resp)?,
                Step::Exec(Ok(commands)) => self.transaction(commands)?,
                Step::Exec(Err(error)) => {
                    self.session.watched = None;
                    self.replies.push_error(error);
                }
                Step::Fail(error) => self.replies.push_error(error),
            }
            if self.session.unfinished.is_some() {
                break;
            }
            self.finished += 1;
            let is_late = (self.finished.is_multiple_of(STEPS_PER_CLOCK_READING) || has_scripts(slice::from_ref(step)))
                && began.get_or_insert_with(Instant::now).elapsed() > TIME_SLICE;
            if is_late || self.keys.is_full() || self.replies.bytes.len() > ALLOWANCE_BYTES {
                break;
            }
        }
        Ok(())
    }

    fn transaction(&mut self, commands: &[Invocation]) -> Result<()> {
        let watched = self.session.watched.take();
        for (key, version) in watched.iter().flat_map(|watched| &watched.keys) {
            if self.keys.version(key)?.as_ref() != Some(version) {
                return self.replies.push(&Reply::NullArray, self.session.resp);
            }
        }
        let began = Some(Instant::now());
        self.replies.begin_array(commands.len());
        commands.iter().try_for_each(|command| self.command(command, began))
    }

    fn command(&mut self, Invocation { spec, raw }: &Invocation, transaction: Option<Instant>) -> Result<()> {
        let Self { server, session, keys, reader, replies, memory, stats, turn, .. } = self;
        let mut args = raw.words();
        args.next();
        stats.begin(spec, keys);
        let (name, script_deadline) = (spec.name, None);
        let result =
            spec.call(&mut Call { name, args, session, keys, reader, server, transaction, turn, script_deadline });
        stats.end(spec, keys);
        match result {
            Ok(_) if session.unfinished.is_some() => {}
            Ok(reply) => {
                // A reply needs its room before its values are copied.
                let bytes = reply.estimated_bytes().min(server.options.limits.answer_bytes);
                memory.grow_to(replies.bytes.len() + bytes, server)?;
                replies.bytes.reserve(bytes);
                replies.push(&reply, session.resp)?;
            }
            Err(error) if error.reach == Reach::Command => replies.push_error(&error),
            Err(refusal) => return Err(refusal),
        }
        Ok(())
    }
}
