//! The executor: runs the next batch of a connection, on the thread and in the [turn](super::turn) that it needs.
//!
//! What a batch needs shows only while it runs. So the executor makes [attempts](Attempt). One that lacks something leaves no
//! trace; the [`Plan`] provides for that [`Need`], and the next attempt waits for it.

use std::io;
use std::pin::Pin;
use std::sync::Arc;

use causeway_net::security::auth::Scope;
use causeway_node::{RunMode, SubmitError};
use tokio::sync::OwnedRwLockWriteGuard;
use tokio::task::spawn_blocking;

use super::ServerState;
use super::batch::{BatchOrder, BatchResult, BatchRun, CommandBatch, PartsRight, bug};
use super::call::ClientSession;
use super::commands::{Access, CommandSpec, Flag};
use super::error::{CommandError, ErrorScope, Need, Result};
use super::forwarding::{self, Forwarder};
use super::memory::ReplyMemory;
use super::pipeline::Step;
use super::plan::Plan;
use super::shared_op;
use super::socket::{ClientStream, Socket};
use super::telemetry::BatchTelemetry;
use super::turn::{TurnPermits, large_turn_bytes};

/// How an attempt to run a batch ends.
#[expect(clippy::large_enum_variant, reason = "the large one is the usual one")]
pub(super) enum Attempt {
    Done(BatchResult),
    /// Nothing has run.
    Needs(Need),
    Refused(CommandError),
}

/// Where a batch runs.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    /// On a snapshot, on the thread that serves the connection.
    Here,
    /// On a snapshot, on a thread of its own.
    Reader,
    /// On a snapshot, on the thread for scripts that can't write.
    ScriptThread,
    /// In a transaction of the node.
    Writer,
}

/// Runs the steps that a connection has parsed together.
pub(super) struct Executor<'a> {
    server: &'a Arc<ServerState>,
    pub(super) steps: Arc<Vec<Step>>,
    pub(super) plan: Plan,
    /// Set at the primary, which runs the steps for a client of any node.
    pub(super) mode: Option<RunMode>,
    parts_lock: Option<OwnedRwLockWriteGuard<()>>,
}

/// What the executor needs of a connection.
pub(super) struct Submission<'c, 'a, S> {
    pub(super) socket: &'c mut Socket<'a, S>,
    pub(super) session: &'c ClientSession,
    /// The refusal that all writes get.
    pub(super) standing_refusal: Option<CommandError>,
    /// Is ready when the node closes the connection.
    pub(super) closing: Pin<&'c mut (dyn Future<Output = ()> + Send + 'c)>,
}

impl<'a> Executor<'a> {
    pub(super) fn new(server: &'a Arc<ServerState>, steps: Vec<Step>) -> Self {
        Self { server, steps: steps.into(), plan: Plan::default(), mode: None, parts_lock: None }
    }

    /// Makes all other ordered writes wait until this executor ends. Returns `false` if another one goes on doing so.
    pub(super) async fn take_parts_lock(&mut self) -> bool {
        let order = BatchOrder::of(self.mode.as_ref());
        self.parts_lock = self.server.forwarding.parts_lock(order).take().await;
        self.parts_lock.is_some()
    }

    /// Runs the batch that begins with a step, here or at the primary, and waits until the effect is durable. The inner error is
    /// a [refusal](Self::refused_steps).
    pub(super) async fn execute(
        &mut self,
        first: usize,
        mut client: Submission<'_, '_, impl ClientStream>,
    ) -> io::Result<Result<BatchResult>> {
        let (server, session) = (self.server, client.session);
        let range = if session.skips_reply() { first..first + 1 } else { self.plan.batch_at(first, &self.steps) };
        let (range, is_forwarded) = forwarding::split(server, &self.steps, range, session);
        let telemetry = BatchTelemetry::begin(&server.options, &self.steps[range.clone()], session.database);
        self.plan.trace = telemetry.trace();
        self.plan.begin(range, is_forwarded);
        let mut forwarder = None;
        let outcome = loop {
            let attempt = if self.plan.is_forwarded {
                let new = || Box::new(Forwarder::new(server, &self.steps[self.plan.range.clone()], session));
                Box::pin(forwarder.get_or_insert_with(new).attempt(&mut self.plan, &mut client)).await?
            } else {
                self.attempt_for(&mut client).await?
            };
            match attempt {
                Attempt::Done(result) => break Ok(result),
                Attempt::Needs(need) => self.plan.provide(need, &self.steps, server),
                Attempt::Refused(error) => break Err(error),
            }
        };
        telemetry.end(outcome.as_ref().map(|result| result.dot));
        Ok(outcome)
    }

    /// Returns the steps that get the last batch's refusal. The others run in the next batch, unless they may have run already.
    pub(super) fn refused_steps(&self, error: &CommandError) -> &[Step] {
        let steps = &self.steps[self.plan.range.clone()];
        if error.scope == ErrorScope::OutcomeUnknown && !self.plan.is_forwarded { steps } else { &steps[..1] }
    }

    async fn attempt_for(&self, client: &mut Submission<'_, '_, impl ClientStream>) -> io::Result<Attempt> {
        if let Some(refusal) = client.standing_refusal.clone().filter(|_| self.has(|spec| spec.access.writes())) {
            return Ok(self.judge(Err(refusal)));
        }
        let mut reply_memory = ReplyMemory::default();
        if self.plan.reply_bytes > 0 {
            // Its own unread replies must not keep a connection first on the list.
            client.socket.until_room_for_replies().await?;
            reply_memory =
                Box::pin(client.socket.beside(ReplyMemory::wait_for(self.plan.reply_bytes, self.server))).await?;
        }
        Ok(self.attempt(client.session, reply_memory).await)
    }

    /// Runs the planned steps once, at this node.
    pub(super) async fn attempt(&self, session: &ClientSession, reply_memory: ReplyMemory) -> Attempt {
        let (plan, (place, write_refusal)) = (&self.plan, self.place(session));
        let mut batch = CommandBatch::new(self.server, &self.steps, plan.range.clone(), session, reply_memory);
        (batch.write_refusal, batch.overdue) = (write_refusal, plan.lessons.overdue);
        batch.order = BatchOrder::of(self.mode.as_ref());
        self.judge(self.run(batch, place).await.map(|run| run.end(self.server, &self.steps)))
    }

    fn judge(&self, result: Result<BatchResult>) -> Attempt {
        match result {
            Ok(result) => Attempt::Done(result),
            Err(CommandError { scope: ErrorScope::Retry(need), .. }) => Attempt::Needs(need),
            Err(error) if error.scope == ErrorScope::Batch && self.plan.range.len() > 1 => {
                Attempt::Needs(Need::SingleSteps)
            }
            Err(error) => Attempt::Refused(error),
        }
    }

    fn has(&self, is_wanted: impl Fn(&CommandSpec) -> bool) -> bool {
        self.steps[self.plan.range.clone()].iter().any(|step| step.has(&is_wanted))
    }

    /// Also returns why the node takes no writes, if scripts run on a snapshot for that reason.
    fn place(&self, session: &ClientSession) -> (Place, Option<CommandError>) {
        if !session.is_authenticated {
            return (Place::Here, None);
        }
        if self.has(|spec| matches!(spec.access, Access::Write | Access::Update)) {
            return (Place::Writer, None);
        }
        if !self.has(CommandSpec::is_about_scripts) {
            // The store may have to skip many deleted keys for one step of a scan.
            let needs_thread = self.plan.is_long || self.has(|spec| spec.access == Access::Scan);
            return (if needs_thread { Place::Reader } else { Place::Here }, None);
        }
        if !session.has(Scope::Write) || !self.has(|spec| spec.access == Access::Script) {
            return (Place::ScriptThread, None);
        }
        match self.server.node.health().check_writable() {
            Ok(()) => (Place::Writer, None),
            Err(refusal) => (Place::ScriptThread, Some(refusal.into())),
        }
    }

    async fn run(&self, mut batch: CommandBatch, place: Place) -> Result<BatchRun> {
        if self.plan.awaits_caches {
            Box::pin(self.server.node.caches().until_room()).await.map_err(SubmitError::from)?;
        }
        let _without_parts;
        if self.parts_lock.is_some() {
            batch.parts = PartsRight::Exclusive;
        } else if self.plan.awaits_parts {
            // The forwarder notices a client that goes. But the first of several local steps may be one that it can't take.
            let has_local_steps = self.mode.is_none() && self.plan.range.len() > 1;
            let need = if has_local_steps { Need::SingleSteps } else { Need::Primary };
            _without_parts = Box::pin(self.server.forwarding.parts_lock(batch.order).until_free()).await.ok_or(need)?;
            batch.parts = PartsRight::Shared;
        }
        let counts_keys = place != Place::Here && self.has(|spec| spec.has(Flag::CountsKeys));
        if self.plan.is_long || self.plan.is_large || place == Place::Reader || counts_keys {
            batch.permits = Box::pin(self.wait_for_turn(place, counts_keys)).await?;
        }
        let run = match place {
            Place::Here => Some(batch.read(counts_keys)),
            Place::Reader => spawn_blocking(move || batch.read(counts_keys)).await.ok(),
            Place::ScriptThread => Box::pin(self.server.scripts.thread.run(move || batch.read(counts_keys))).await,
            Place::Writer => Some(self.write(batch).await),
        };
        run.ok_or_else(bug)?
    }

    async fn wait_for_turn(&self, place: Place, counts_keys: bool) -> Result<TurnPermits> {
        let ServerState { node, turns, options, .. } = &**self.server;
        let (plan, mut permits) = (&self.plan, TurnPermits::default());
        if counts_keys {
            // If the keys must be read for that, other writes must not wait for it.
            let mut counting = TurnPermits::default();
            turns.wait_for_reader(&mut counting).await;
            node.key_counter().until_counted().await?;
        }
        permits.is_long = plan.is_long;
        if plan.is_large {
            turns.wait_for_large(&mut permits, large_turn_bytes(&options.limits, place == Place::Writer)).await;
        }
        if place == Place::Reader {
            turns.wait_for_reader(&mut permits).await;
        } else if plan.is_long {
            let is_drafted = place == Place::Writer && matches!(self.mode, Some(RunMode::Proposed(_)));
            turns.wait_for_long_script(&mut permits, options.limits.scripts.time, is_drafted).await?;
            // Only `DBSIZE` needs this, and it reports an error itself.
            let _ = node.key_counter().until_counted().await;
        }
        Ok(permits)
    }

    async fn write(&self, batch: CommandBatch) -> Result<BatchRun> {
        self.server.broker.until_room().await;
        if let Some(RunMode::Proposed(proposal)) = &self.mode {
            return Box::pin(forwarding::write_to_draft(proposal, batch, self.plan.clone())).await;
        }
        let (steps, trace) = (&self.steps[self.plan.range.clone()], self.plan.trace);
        // An op continues only one trace.
        let may_share =
            self.mode.is_none() && trace.is_none() && !self.plan.is_repeated && !batch.session.needs_own_op();
        if let Some(key) = may_share.then(|| shared_op::joining_key(self.server, steps)).flatten() {
            return shared_op::join(self.server, key, batch).await;
        }
        let bytes = self.plan.op_bytes.max(steps.iter().map(Step::memory_bytes).sum());
        let (run, op) = Box::pin(self.server.node.transact(bytes, trace, move |reader| batch.run(reader))).await?;
        Ok(run.with_op(op, true))
    }
}
