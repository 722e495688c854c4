//! Runs batches of commands.
//!
//! What a batch needs becomes known only while it runs. So the [`Executor`] makes [attempts](Attempt), and an attempt that lacks
//! something writes nothing. Each attempt passes [`admission`], and then runs at one of three [places](Place). If it fails with
//! a [`RetryReason`], the executor changes the [`Plan`] and tries again. The client's node and the primary use the same loop,
//! [`Executor::finish`]. Most reads never enter it, because they finish in [`Executor::try_inline`].
//!
//! The first attempt gets little memory. A read or a script also gets little time. Any other write runs to its end while other
//! writes wait, but an `EXEC` has a time limit. While reads of files are slow, an inline attempt reads only from memory.
//!
//! In two cases, the outcome of a write is unknown. After a failed commit, the client gets an error. If the primary's
//! response is lost, the batch is *in doubt*, and the connection closes without a reply.

pub(crate) mod admission;
pub(crate) mod batch;
pub(crate) mod outcome;
pub(crate) mod plan;
pub(crate) mod proposed;
pub(crate) mod shared_op;
mod slow_steps;
mod stats;
mod step_runner;
pub(crate) mod telemetry;

use std::sync::Arc;

use causeway_net::security::auth::Scope;
use causeway_node::{POOL_READ_BYTES, RunMode, SubmitError};
use tokio::sync::OwnedRwLockWriteGuard;
use tokio::task::spawn_blocking;

use self::batch::{Attempt, BatchOrder, BatchResult, CommandBatch, bug};
use self::plan::Plan;
use crate::clients::session::SharedSession;
use crate::commands::{Access, CommandSpec, Flag, Step};
use crate::error::{CommandError, ErrorScope, Result};
use crate::limits::memory::ReplyMemory;
use crate::retry::{BatchDemand, RetryReason};
use crate::server::ServerState;

/// An idle connection shrinks its vector of steps to this capacity.
const KEPT_STEPS: usize = 4;

/// The source of the steps: a connection or, at the primary, the client's node. It provides memory for replies, and forwards steps.
pub(crate) trait Requester {
    /// The reason why the requester stops the attempts: an I/O error, or an outcome that goes back to the client's node.
    type End;

    /// Reserves `bytes` of memory for replies. The executor passes 0 at first, and asks for more only after an attempt's replies
    /// did not fit.
    async fn reserve_replies(&mut self, bytes: usize) -> Result<ReplyMemory, Self::End>;

    /// Sends the steps to the primary, and returns the result of that attempt.
    async fn forward(&mut self, steps: &[Step], plan: &mut Plan, session: &SharedSession)
    -> Result<Attempt, Self::End>;
}

/// Where a batch runs.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    /// On a snapshot, on the thread that serves the connection.
    Inline,
    /// On a snapshot, on a background thread.
    Pool,
    /// On a writer thread, as a transaction that may write.
    Writer,
}

/// Runs batches. A connection keeps one executor for its whole life. The primary creates one for each forwarded batch.
pub(crate) struct Executor<'a> {
    server: &'a Arc<ServerState>,
    /// The steps that were parsed together. A batch is a range of them.
    pub(crate) steps: Arc<Vec<Step>>,
    pub(crate) plan: Plan,
    /// How the primary runs a forwarded batch. `None` in the executor of a client's connection.
    mode: Option<RunMode>,
    /// Makes all other ordered writes wait until this executor ends.
    multi_op_lock: Option<OwnedRwLockWriteGuard<()>>,
    /// An empty buffer for the next replies.
    pub(crate) spare_bytes: Vec<u8>,
}

impl<'a> Executor<'a> {
    pub(crate) fn new(server: &'a Arc<ServerState>, steps: Vec<Step>, mode: Option<RunMode>) -> Self {
        Self { server, steps: steps.into(), plan: Plan::default(), mode, multi_op_lock: None, spare_bytes: Vec::new() }
    }

    /// Drops the steps, and returns the empty vector for the next ones.
    pub(crate) fn clear(&mut self) -> &mut Vec<Step> {
        self.plan.clear_hints();
        if Arc::strong_count(&self.steps) > 1 {
            // Another thread still holds the batch of a failed attempt, which shares the steps. So begin a new vector.
            self.steps = Arc::default();
        }
        let steps = Arc::get_mut(&mut self.steps).expect("no batch has the steps");
        steps.clear();
        steps.shrink_to(KEPT_STEPS);
        steps
    }

    /// Plans a connection's next batch, which begins at step `first`.
    pub(crate) fn begin(&mut self, first: usize, session: &SharedSession) {
        let range = if session.skips_reply() { first..first + 1 } else { self.plan.batch_at(first, &self.steps) };
        let (range, is_forwarded) = plan::split(self.server, &self.steps, range, session);
        self.plan.begin(range, is_forwarded);
    }

    pub(crate) fn planned(&self) -> &[Step] {
        &self.steps[self.plan.range.clone()]
    }

    /// Returns the steps that get `error` as their reply after the last batch was refused. Usually that is only the first step, and
    /// the others run in the next batch. If the outcome of a local batch is unknown, all its steps get the error, because they may
    /// have run.
    pub(crate) fn refused_steps(&self, error: &CommandError) -> &[Step] {
        let steps = self.planned();
        if error.scope == ErrorScope::OutcomeUnknown && !self.plan.is_forwarded { steps } else { &steps[..1] }
    }

    /// Makes the first attempt of a batch that can run inline. Returns `None` if the caller must [`finish`](Self::finish) the batch.
    pub(crate) fn try_inline(&mut self, session: &SharedSession) -> Option<Result<BatchResult>> {
        if self.plan.is_forwarded || self.place(session) != Place::Inline {
            return None;
        }
        let mut batch = self.batch(session, ReplyMemory::default());
        match batch.read(self.inline_read_limit()) {
            Ok(()) => Some(Ok(batch.end())),
            Err(error) => match Attempt::failed(error, self.plan.range.len()) {
                Attempt::Done(result) => Some(Ok(result)),
                Attempt::Refused(error) => Some(Err(error)),
                Attempt::Retry(reason) => {
                    self.plan.retry(reason);
                    None
                }
            },
        }
    }

    /// Makes attempts until the batch is done and durable, or [refused](Self::refused_steps). `sticky_refusal` is the error that an
    /// earlier write of the same pipeline got. If it is set, each write gets that error instead of running.
    pub(crate) async fn finish<R: Requester>(
        &mut self,
        session: &SharedSession,
        sticky_refusal: Option<&CommandError>,
        requester: &mut R,
    ) -> Result<Result<BatchResult>, R::End> {
        let mut is_first = true;
        loop {
            let attempt = match sticky_refusal.filter(|_| self.has(|spec| spec.access.writes())) {
                Some(refusal) => Attempt::failed(refusal.clone(), self.plan.range.len()),
                None if self.plan.is_forwarded => {
                    let steps = &self.steps[self.plan.range.clone()];
                    Box::pin(requester.forward(steps, &mut self.plan, session)).await?
                }
                None => {
                    let reply_memory = requester.reserve_replies(self.plan.demand.reply_bytes as usize).await?;
                    let batch = Box::new(self.batch(session, reply_memory));
                    match self.admit_and_run(batch, is_first).await {
                        Ok(batch) => Attempt::Done(batch.end()),
                        Err(error) => Attempt::failed(error, self.plan.range.len()),
                    }
                }
            };
            match attempt {
                Attempt::Done(result) => return Ok(Ok(result)),
                Attempt::Refused(error) => return Ok(Err(error)),
                Attempt::Retry(reason) => self.plan_retry(reason, is_first),
            }
            is_first = false;
        }
    }

    fn plan_retry(&mut self, reason: RetryReason, is_first: bool) {
        self.plan.retry(reason);
        if reason == RetryReason::Resources(BatchDemand::LONG) && self.has(CommandSpec::is_about_scripts) {
            // Even a quick script exceeds the short time limit if its thread loses the CPU. So try it once more with a short
            // permit, before it has to queue behind slow scripts.
            if is_first && self.server.permits.runs_long_script() {
                self.plan.demand.is_long = false;
            } else {
                self.server.options.metrics.slow_scripts.inc();
            }
        }
    }

    fn order(&self) -> BatchOrder {
        BatchOrder::of(self.mode.as_ref())
    }

    fn has(&self, is_wanted: impl Fn(&CommandSpec) -> bool) -> bool {
        self.planned().iter().any(|step| step.has(&is_wanted))
    }

    fn batch(&mut self, session: &SharedSession, reply_memory: ReplyMemory) -> CommandBatch {
        let mut result = BatchResult { reply_memory, ..BatchResult::empty(session.clone()) };
        result.replies.bytes = std::mem::take(&mut self.spare_bytes);
        let mut batch = CommandBatch::new(self.server, &self.steps, self.plan.range.clone(), result);
        batch.order = self.order();
        batch
    }

    fn place(&self, session: &SharedSession) -> Place {
        if !session.is_authenticated {
            Place::Inline
        } else if self.has_plain_write() {
            Place::Writer
        } else if self.has(CommandSpec::is_about_scripts) {
            let may_write = session.has(Scope::Write) && self.has(|spec| spec.access == Access::Script);
            if may_write { Place::Writer } else { Place::Pool }
        } else if self.may_read_long()
            || self.plan.uses_read_pool
            || (self.server.node.disk_reads().are_slow() && self.must_not_miss())
        {
            Place::Pool
        } else {
            Place::Inline
        }
    }

    /// Whether the batch has a command that writes, and that is not a script.
    fn has_plain_write(&self) -> bool {
        self.has(|spec| matches!(spec.access, Access::Write | Access::Update))
    }

    fn may_read_long(&self) -> bool {
        self.plan.demand.is_long || self.has(|spec| spec.has(Flag::Walks))
    }

    /// Whether the batch has both a read and a command that should not run twice, such as `CLIENT`. While reads of files are slow,
    /// such a batch must not run inline: if the read did not find its record in memory, the whole batch would run again.
    fn must_not_miss(&self) -> bool {
        self.has(CommandSpec::may_change_server) && self.has(|spec| spec.access == Access::Read)
    }

    fn inline_read_limit(&self) -> Option<usize> {
        self.server.node.disk_reads().are_slow().then_some(0)
    }

    /// Makes one attempt at this node. Returns the batch when all that it has read or written is durable.
    async fn admit_and_run(&mut self, mut batch: Box<CommandBatch>, is_first: bool) -> Result<Box<CommandBatch>> {
        let mut place = self.place(&batch.result.session);
        // If the node rejects writes, it still runs scripts, on a snapshot, because a script might turn out to only read.
        // The primary does not, because its snapshot may lack committed writes that the client has seen.
        if place == Place::Writer
            && self.order() != BatchOrder::Proposed
            && !self.has_plain_write()
            && let Err(refusal) = self.server.node.health().check_writable()
        {
            batch.write_refusal = Some(Box::new(refusal.into()));
            place = Place::Pool;
        }
        batch = self.admit(batch, place).await?;
        match place {
            Place::Inline => batch.read(self.inline_read_limit()).map(|()| batch),
            Place::Pool => Box::pin(self.read_in_background(batch)).await,
            Place::Writer => self.write(batch, is_first).await,
        }
    }

    /// Scripts share one thread, which bounds the memory of their interpreters. A long read gets a thread of its own, so that it
    /// does not delay the short reads of the read pool.
    async fn read_in_background(&self, batch: Box<CommandBatch>) -> Result<Box<CommandBatch>> {
        let has_own_thread = batch.permit.reader.is_some();
        let read = |mut batch: Box<CommandBatch>, limit| batch.read(limit).map(|()| batch);
        let outcome = if self.has(CommandSpec::is_about_scripts) {
            self.server.scripts.thread.run(move || read(batch, None)).await
        } else if has_own_thread {
            spawn_blocking(move || read(batch, None)).await.ok()
        } else {
            let pool = self.server.node.disk_reads();
            pool.run(move || read(batch, Some(POOL_READ_BYTES))).await.map_err(SubmitError::from)?
        };
        outcome.ok_or_else(bug)?
    }

    async fn write(&self, batch: Box<CommandBatch>, is_first: bool) -> Result<Box<CommandBatch>> {
        if let Some(RunMode::Proposed(proposal)) = &self.mode {
            return Box::pin(proposed::write_to_entry(proposal, batch, self.plan.clone())).await;
        }
        // A traced batch does not share an op with other clients, because an op can belong to only one trace.
        let health = self.server.node.health();
        let is_closed = health.is_draining() || health.is_fenced();
        let may_share = is_first && self.mode.is_none() && self.plan.trace.is_none() && !is_closed;
        match may_share.then(|| shared_op::joining_key(self.planned(), &batch.result.session)).flatten() {
            Some(key) => shared_op::join(self.server, key, batch).await,
            None => Box::pin(self.write_own_op(batch)).await,
        }
    }

    async fn write_own_op(&self, mut batch: Box<CommandBatch>) -> Result<Box<CommandBatch>> {
        let bytes =
            self.planned().iter().map(Step::memory_bytes).sum::<usize>().max(self.plan.demand.op_bytes as usize);
        let transaction = self
            .server
            .node
            .transact(bytes, self.plan.trace, move |reader| batch.write(reader).map(|write| (batch, write)));
        let (mut batch, op) = transaction.await?;
        batch.record_op(op, true);
        Ok(batch)
    }
}
