//! The executor runs a connection's next batch, and acquires the resources that the batch needs.
//!
//! The needs of a batch become known only while it runs. So the executor makes [attempts](Attempt), and an attempt that lacks
//! something writes nothing. A connection makes the [first attempt](Executor::attempt) by a plain call, and most reads end
//! there. All other batches enter [one loop](Executor::finish), at the client's node and at the primary: the [`Plan`] notes
//! the [`RetryReason`], the executor waits for all that the plan lists, and the batch runs again.
//!
//! The first attempt gets little memory. A read or a script also gets little time. Any other write runs to its end while other
//! writes wait, but an `EXEC` has a time limit.
//!
//! While reads of files are slow, the first attempt reads only from memory, and the read pool does the rest.
//!
//! In two cases, a batch may or may not be written. After a failed commit, the client gets an error. If the primary's
//! answer is lost, the batch is *in doubt*, and the connection closes without a reply.

pub(crate) mod admission;
pub(crate) mod batch;
pub(crate) mod outcome;
pub(crate) mod plan;
pub(crate) mod proposed;
mod shared_op;
mod slow_steps;
mod stats;
mod step_runner;
pub(crate) mod telemetry;

use std::sync::Arc;

use causeway_net::security::auth::Scope;
use causeway_node::{MAX_LOADED_RECORDS, RunMode, SubmitError, WantedRecord};
use causeway_protocol::types::Key;
use causeway_protocol::types::key_name::stored_key;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard};
use tokio::task::spawn_blocking;

use self::batch::{Attempt, BatchOrder, BatchResult, CommandBatch, ReadSource, bug};
use self::plan::Plan;
use crate::clients::session::SharedSession;
use crate::commands::{Access, CommandSpec, Flag, Step};
use crate::error::{CommandError, ErrorScope, Result};
use crate::limits::memory::ReplyMemory;
use crate::limits::multi_op::MultiOpRight;
use crate::limits::permit::{BatchPermit, large_permit_bytes};
use crate::retry::RetryReason;
use crate::server::ServerState;

/// An idle connection keeps room for so many steps.
const KEPT_STEPS: usize = 4;

/// The source of the steps: a connection or, at the primary, the client's node. It provides memory for replies, and forwards steps.
pub(crate) trait Requester {
    /// The reason why the requester stops the attempts: an I/O error, or an outcome that goes back to the client's node.
    type End;

    /// Returns room for replies of so many bytes. The first attempts ask for 0.
    async fn reserve_replies(&mut self, bytes: usize) -> Result<ReplyMemory, Self::End>;

    /// Makes an attempt at the primary.
    async fn forward(&mut self, steps: &[Step], plan: &mut Plan, session: &SharedSession)
    -> Result<Attempt, Self::End>;
}

/// Where a batch runs.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    /// On a snapshot, on the present thread.
    Here,
    /// On a snapshot, on the node's read pool.
    Pool,
    /// On a snapshot, on a thread of its own.
    Reader,
    /// On a snapshot, on the thread for scripts that can't write.
    ScriptThread,
    /// In a transaction of the node.
    Writer,
}

/// Runs batches. A connection keeps one executor for its whole life. The primary creates one for each forwarded batch.
pub(crate) struct Executor<'a> {
    server: &'a Arc<ServerState>,
    /// The steps that were parsed together. A batch is a range of them.
    pub(crate) steps: Arc<Vec<Step>>,
    pub(crate) plan: Plan,
    /// Set at the primary.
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
            // Another thread has not dropped a failed attempt yet.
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

    /// Returns the steps that get the last batch's refusal. The others run in the next batch, unless they may have run already.
    pub(crate) fn refused_steps(&self, error: &CommandError) -> &[Step] {
        let steps = self.planned();
        if error.scope == ErrorScope::OutcomeUnknown && !self.plan.is_forwarded { steps } else { &steps[..1] }
    }

    /// Makes the first attempt of a batch, without a wait.
    pub(crate) fn attempt(&mut self, session: &SharedSession) -> Attempt {
        if self.plan.is_forwarded || self.place(session) != Place::Here {
            return Attempt::Retry(RetryReason::OtherPlace);
        }
        let mut batch = self.batch(session, ReplyMemory::default());
        match batch.read(self.source_here()) {
            Ok(()) => Attempt::Done(batch.end()),
            Err(error) => Attempt::failed(error, self.plan.range.len()),
        }
    }

    /// Makes attempts until the batch is done and durable, or [refused](Self::refused_steps). No write runs if there is a
    /// `sticky_refusal`.
    pub(crate) async fn finish<R: Requester>(
        &mut self,
        mut reason: RetryReason,
        session: &SharedSession,
        sticky_refusal: Option<&CommandError>,
        requester: &mut R,
    ) -> Result<Result<BatchResult>, R::End> {
        loop {
            if reason == RetryReason::MultiOpLock && !Box::pin(self.take_multi_op_lock()).await {
                reason = RetryReason::Primary;
            }
            self.plan.provide(reason, &self.steps, self.server);
            let attempt = match sticky_refusal.filter(|_| self.has(|spec| spec.access.writes())) {
                Some(refusal) => Attempt::failed(refusal.clone(), self.plan.range.len()),
                None if self.plan.is_forwarded => {
                    let steps = &self.steps[self.plan.range.clone()];
                    Box::pin(requester.forward(steps, &mut self.plan, session)).await?
                }
                None => {
                    let reply_memory = requester.reserve_replies(self.plan.reply_bytes).await?;
                    let batch = Box::new(self.batch(session, reply_memory));
                    match self.wait_and_run(batch).await {
                        Ok(batch) => Attempt::Done(batch.end()),
                        Err(error) => Attempt::failed(error, self.plan.range.len()),
                    }
                }
            };
            match attempt {
                Attempt::Done(result) => return Ok(Ok(result)),
                Attempt::Refused(error) => return Ok(Err(error)),
                Attempt::Retry(next) => reason = next,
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
        batch.overdue = self.plan.hints.overdue;
        batch.order = self.order();
        batch
    }

    fn place(&self, session: &SharedSession) -> Place {
        if !session.is_authenticated {
            Place::Here
        } else if self.has(|spec| matches!(spec.access, Access::Write | Access::Update)) {
            Place::Writer
        } else if self.has(CommandSpec::is_about_scripts) {
            let may_write = session.has(Scope::Write) && self.has(|spec| spec.access == Access::Script);
            if may_write { Place::Writer } else { Place::ScriptThread }
        } else if self.plan.is_long || self.has(|spec| spec.has(Flag::Walks)) {
            Place::Reader
        } else if self.plan.needs_pool || (self.server.node.disk_reads().are_slow() && self.must_not_miss()) {
            Place::Pool
        } else {
            Place::Here
        }
    }

    /// Whether the batch has both a read and a command that should not run twice. If the read missed in memory, the whole batch
    /// would run again.
    fn must_not_miss(&self) -> bool {
        self.has(CommandSpec::may_change_server) && self.has(|spec| spec.access == Access::Read)
    }

    fn source_here(&self) -> ReadSource {
        if self.server.node.disk_reads().are_slow() { ReadSource::Memory } else { ReadSource::Unlimited }
    }

    /// Lets the read pool load the records that the batch names, unless an earlier batch of these steps has done so. Skips that for a
    /// read of a single record, which gains nothing from a separate load.
    async fn load(&mut self, place: Place, database: usize) -> Result<()> {
        let steps = self.plan.take_unloaded(&self.steps, database);
        let commands = || self.steps[steps.clone()].iter().flat_map(Step::commands);
        let list = || {
            let mut records = Vec::new();
            for command in commands() {
                let parts = command.spec.wanted_parts(command.args());
                let keys = command.keys().map(|name| Key::from(stored_key(database, name)));
                let wanted = keys.flat_map(|key| {
                    parts.iter().map(move |part| WantedRecord { key: key.clone(), part: part.clone() })
                });
                records.extend(wanted.take(MAX_LOADED_RECORDS - records.len()));
            }
            if records.len() > 1 || matches!(place, Place::Writer | Place::ScriptThread) { records } else { Vec::new() }
        };
        let arguments = commands().map(|command| command.args().len()).sum();
        let loaded = self.server.node.disk_reads().load(arguments, list).await;
        Ok(loaded.inspect_err(|_| self.plan.forget_loaded()).map_err(SubmitError::from)?)
    }

    /// Returns the batch when all that it has read or written is durable.
    async fn wait_and_run(&mut self, mut batch: Box<CommandBatch>) -> Result<Box<CommandBatch>> {
        let mut place = self.place(&batch.result.session);
        // A script may turn out to only read, which a node does even if it takes no writes.
        if place == Place::Writer
            && !self.has(|spec| matches!(spec.access, Access::Write | Access::Update))
            && let Err(refusal) = self.server.node.health().check_writable()
        {
            batch.write_refusal = Some(Box::new(refusal.into()));
            place = Place::ScriptThread;
        }
        if place != Place::Here && self.server.node.disk_reads().are_slow() {
            Box::pin(self.load(place, batch.result.session.database)).await?;
        }
        let counts_keys = place != Place::Here && self.has(|spec| spec.has(Flag::CountsKeys));
        let mut _shared_lock = None;
        if self.multi_op_lock.is_some() {
            batch.multi_op = MultiOpRight::Exclusive;
        }
        if self.plan.waits() || place == Place::Reader || counts_keys {
            _shared_lock = Box::pin(self.wait_for_plan(&mut batch, place, counts_keys)).await?;
        }
        let source = match place {
            Place::Here => self.source_here(),
            _ if counts_keys => ReadSource::Counted,
            Place::Pool => ReadSource::Pool,
            _ => ReadSource::Unlimited,
        };
        let read = move |mut batch: Box<CommandBatch>| batch.read(source).map(|()| batch);
        let run = match place {
            Place::Here => Some(read(batch)),
            Place::Pool => {
                Box::pin(self.server.node.disk_reads().run(move || read(batch))).await.map_err(SubmitError::from)?
            }
            Place::Reader => spawn_blocking(move || read(batch)).await.ok(),
            Place::ScriptThread => Box::pin(self.server.scripts.thread.run(move || read(batch))).await,
            Place::Writer => Some(self.write(batch).await),
        };
        run.ok_or_else(bug)?
    }

    /// Takes the lock for a command of several ops. Returns `false` if another executor holds it for too long.
    async fn take_multi_op_lock(&mut self) -> bool {
        self.multi_op_lock = self.server.forwarding.multi_op_lock(self.order()).take().await;
        self.multi_op_lock.is_some()
    }

    /// Waits for all that the plan lists. If that includes the multi-op lock, returns a guard that keeps commands of several ops waiting.
    async fn wait_for_plan(
        &self,
        batch: &mut CommandBatch,
        place: Place,
        counts_keys: bool,
    ) -> Result<Option<OwnedRwLockReadGuard<()>>> {
        if self.plan.awaits_caches {
            self.server.node.caches().until_room().await.map_err(SubmitError::from)?;
        }
        let mut shared_lock = None;
        if self.plan.awaits_multi_op && batch.multi_op == MultiOpRight::None {
            // After a timeout, retry through the forwarder, which notices if the client disconnects. Split a local batch
            // first, because the forwarder may be unable to take its first step.
            let has_local_steps = self.mode.is_none() && self.plan.range.len() > 1;
            let reason = if has_local_steps { RetryReason::SingleSteps } else { RetryReason::Primary };
            shared_lock = Some(self.server.forwarding.multi_op_lock(batch.order).until_free().await.ok_or(reason)?);
            batch.multi_op = MultiOpRight::Shared;
        }
        batch.permit = self.wait_for_permit(place, counts_keys).await?;
        Ok(shared_lock)
    }

    async fn wait_for_permit(&self, place: Place, counts_keys: bool) -> Result<BatchPermit> {
        let ServerState { node, permits, options, .. } = &**self.server;
        let mut permit = BatchPermit::default();
        if counts_keys {
            // Counting may have to read all keys. Do it before the batch runs, so that other writes don't wait for it.
            let mut counting = BatchPermit::default();
            permits.wait_for_reader(&mut counting).await;
            node.key_counter().until_counted().await?;
        }
        permit.is_long = self.plan.is_long;
        if self.plan.is_large {
            permits.wait_for_large(&mut permit, large_permit_bytes(&options.limits, place == Place::Writer)).await;
        }
        if place == Place::Reader {
            permits.wait_for_reader(&mut permit).await;
        } else if self.plan.is_long {
            let is_proposed = place == Place::Writer && self.order() == BatchOrder::Proposed;
            permits.wait_for_long_script(&mut permit, options.limits.scripts.time, is_proposed).await?;
            // The script may call `DBSIZE`, which needs the count. If counting fails, that command reports the error.
            let _ = node.key_counter().until_counted().await;
        }
        Ok(permit)
    }

    async fn write(&self, batch: Box<CommandBatch>) -> Result<Box<CommandBatch>> {
        if !self.server.broker.has_capacity() {
            Box::pin(self.server.broker.until_capacity()).await;
        }
        if let Some(RunMode::Proposed(proposal)) = &self.mode {
            return Box::pin(proposed::write_to_entry(proposal, batch, self.plan.clone())).await;
        }
        // An op continues only one trace.
        let may_share = self.mode.is_none()
            && self.plan.trace.is_none()
            && !self.plan.is_repeated
            && !batch.result.session.needs_own_op();
        match may_share.then(|| shared_op::joining_key(self.server, self.planned())).flatten() {
            Some(key) => shared_op::join(self.server, key, batch).await,
            None => Box::pin(self.write_own_op(batch)).await,
        }
    }

    async fn write_own_op(&self, mut batch: Box<CommandBatch>) -> Result<Box<CommandBatch>> {
        let bytes = self.plan.op_bytes.max(self.planned().iter().map(Step::memory_bytes).sum());
        let transaction = self
            .server
            .node
            .transact(bytes, self.plan.trace, move |reader| batch.write(reader).map(|write| (batch, write)));
        let (mut batch, op) = transaction.await?;
        batch.record_op(op, true);
        Ok(batch)
    }
}
