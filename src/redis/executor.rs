//! The executor: runs the next batch of a connection, on the thread and in the [turn](super::turn) that it needs.
//!
//! What a batch needs shows only while it runs. So the executor makes attempts. One that lacks something leaves no trace; the
//! executor adds that [`Need`] to its [`Plan`], waits for it, and tries again.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use causeway_net::security::auth::Scope;
use causeway_protocol::replica::TraceContext;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::spawn_blocking;

use super::ServerState;
use super::batch::{self, BatchError, BatchResult, BatchRun, CommandBatch, bug};
use super::call::ClientSession;
use super::commands::{Access, CommandSpec, Flag};
use super::error::{CommandError, ErrorScope, Need, Result};
use super::forwarding::StepWindow;
use super::memory::ReplyMemory;
use super::pipeline::Step;
use super::slow_log::SlowLog;
use super::socket::Socket;
use super::turn::TurnPermits;

/// What has become of the first steps of a batch.
#[expect(clippy::large_enum_variant, reason = "the large one is the usual one")]
pub(super) enum Outcome {
    Done(BatchResult),
    /// Each of so many steps gets the error.
    Refused {
        steps: usize,
        error: CommandError,
    },
    /// Nothing has run, and only the caller can meet the need.
    Lacks(Need),
    /// Nothing has run, because the connection ends.
    Abandoned,
    /// The steps may have run at a primary that has not answered.
    InDoubt,
}

/// How a batch runs at the primary.
#[derive(Clone, Copy)]
pub(super) struct OrderedTerms {
    /// The room that the client's node has for the replies.
    pub(super) reply_bytes: usize,
    /// If not, the batches of other clients wait for this one, so it must not queue for a turn.
    pub(super) is_alone: bool,
    pub(super) trace: Option<TraceContext>,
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

/// The next attempt, with all that earlier ones have lacked.
#[derive(Default)]
struct Plan {
    range: Range<usize>,
    op_bytes: usize,
    reply_bytes: usize,
    is_long: bool,
    is_large: bool,
    has_had_second_chance: bool,
    is_ordered: bool,
    /// Whether the batches of other clients wait for this one.
    shares_bundle: bool,
}

/// Runs the steps that a connection has parsed together.
pub(super) struct Executor<'a> {
    server: &'a Arc<ServerState>,
    pub(super) steps: Arc<Vec<Step>>,
    /// The steps before this one run singly, so that a refusal of their batch hits only those that it is about.
    singly_until: usize,
    pub(super) window: StepWindow,
}

/// What the executor needs of a connection.
pub(super) struct Submission<'c, 'a, S> {
    pub(super) socket: &'c mut Socket<'a, S>,
    pub(super) session: &'c ClientSession,
    /// The refusal that all writes get.
    pub(super) standing_refusal: Option<CommandError>,
    pub(super) trace: Option<TraceContext>,
}

impl<'a> Executor<'a> {
    pub(super) fn new(server: &'a Arc<ServerState>, steps: Vec<Step>) -> Self {
        Self { server, steps: steps.into(), singly_until: 0, window: StepWindow::default() }
    }

    /// Returns the steps that can be one batch.
    pub(super) fn batch_at(&self, first: usize, session: &ClientSession) -> Range<usize> {
        let is_single = first < self.singly_until || session.skips_reply();
        first..first + if is_single { 1 } else { batch::length(&self.steps[first..]) }
    }

    /// Runs at least the first step of a batch, and waits until the effect is durable.
    pub(super) async fn execute(
        &mut self,
        range: Range<usize>,
        submission: &mut Submission<'_, '_, impl AsyncRead + AsyncWrite + Unpin>,
    ) -> io::Result<Outcome> {
        let Submission { socket, session, standing_refusal, trace } = submission;
        let mut plan = Plan { range, ..Plan::default() };
        loop {
            let mut reply_memory = ReplyMemory::default();
            if plan.reply_bytes > 0 {
                // Its own unread replies must not keep a connection first on the list.
                socket.until_room_for_replies().await?;
                reply_memory = Box::pin(socket.beside(ReplyMemory::wait_for(plan.reply_bytes, self.server))).await?;
            }
            let attempt = match &standing_refusal {
                Some(refusal) if self.has(&plan, |spec| spec.access.writes()) => Err(refusal.clone().into()),
                _ => self.attempt(&plan, session, reply_memory, *trace).await,
            };
            if let Some(outcome) = self.conclude(attempt, &mut plan, session) {
                return Ok(outcome);
            }
        }
    }

    /// Like [`execute`](Self::execute), at the primary for a client of any node.
    pub(super) async fn execute_ordered(
        &mut self,
        range: Range<usize>,
        session: &ClientSession,
        terms: OrderedTerms,
    ) -> Outcome {
        let mut plan = Plan { range, is_ordered: true, shares_bundle: !terms.is_alone, ..Plan::default() };
        loop {
            let attempt = self.attempt(&plan, session, ReplyMemory::prepaid(terms.reply_bytes), terms.trace).await;
            if let Some(outcome) = self.conclude(attempt, &mut plan, session) {
                return outcome;
            }
            if plan.reply_bytes > 0 {
                return Outcome::Lacks(Need::Replies(plan.reply_bytes));
            }
            if !terms.is_alone && (plan.is_large || (plan.is_long && self.server.turns.runs_long_script())) {
                return Outcome::Lacks(Need::LongTurn);
            }
        }
    }

    /// Returns the outcome of an attempt, or plans the next one.
    fn conclude(
        &mut self,
        attempt: Result<BatchResult, BatchError>,
        plan: &mut Plan,
        session: &ClientSession,
    ) -> Option<Outcome> {
        match attempt {
            Ok(result) => return Some(Outcome::Done(result)),
            Err(BatchError::Retry { need: Need::Primary, finished: 0 }) => return Some(Outcome::Lacks(Need::Primary)),
            Err(BatchError::Retry { need, finished }) => self.revise(plan, need, finished),
            Err(BatchError::Refusal(error)) if error.scope == ErrorScope::Batch && plan.range.len() > 1 => {
                self.singly_until = plan.range.end;
                let range = self.batch_at(plan.range.start, session);
                *plan =
                    Plan { range, is_ordered: plan.is_ordered, shares_bundle: plan.shares_bundle, ..Plan::default() };
            }
            Err(BatchError::Refusal(error)) => return Some(Outcome::Refused { steps: plan.range.len(), error }),
        }
        None
    }

    /// Plans for a need that arose after so many steps had finished. A step that needs another turn gets it for itself.
    fn revise(&self, plan: &mut Plan, need: Need, finished: usize) {
        if let Need::LongTurn | Need::LargeTurn | Need::Primary = need {
            plan.range.end = plan.range.start + finished.max(1);
        }
        match need {
            Need::Admission(bytes) => plan.op_bytes = bytes,
            Need::Replies(bytes) => plan.reply_bytes = bytes,
            Need::Primary => {}
            Need::LongTurn | Need::LargeTurn if finished > 0 => {}
            Need::LargeTurn => plan.is_large = true,
            Need::LongTurn if !self.has(plan, CommandSpec::is_about_scripts) => plan.is_long = true,
            // A quick script runs out of time if its thread loses the CPU. It must not queue behind slow ones for that.
            Need::LongTurn if !plan.has_had_second_chance && self.server.turns.runs_long_script() => {
                plan.has_had_second_chance = true;
            }
            Need::LongTurn => {
                self.server.options.metrics.slow_scripts.inc();
                plan.is_long = true;
            }
        }
    }

    fn has(&self, plan: &Plan, is_wanted: impl Fn(&CommandSpec) -> bool) -> bool {
        self.steps[plan.range.clone()].iter().any(|step| step.has(&is_wanted))
    }

    /// Also returns why the node takes no writes, if scripts run on a snapshot for that reason.
    fn place(&self, plan: &Plan, session: &ClientSession) -> (Place, Option<CommandError>) {
        if !session.is_authenticated {
            return (Place::Here, None);
        }
        if self.has(plan, |spec| matches!(spec.access, Access::Write | Access::Update)) {
            return (Place::Writer, None);
        }
        if !self.has(plan, CommandSpec::is_about_scripts) {
            // The store may have to skip many deleted keys for one step of a scan.
            let needs_thread = plan.is_long || self.has(plan, |spec| spec.access == Access::Scan);
            return (if needs_thread { Place::Reader } else { Place::Here }, None);
        }
        if !session.has(Scope::Write) || !self.has(plan, |spec| spec.access == Access::Script) {
            return (Place::ScriptThread, None);
        }
        match self.server.node.health().check_writable() {
            Ok(()) => (Place::Writer, None),
            Err(refusal) => (Place::ScriptThread, Some(refusal.into())),
        }
    }

    async fn attempt(
        &self,
        plan: &Plan,
        session: &ClientSession,
        reply_memory: ReplyMemory,
        trace: Option<TraceContext>,
    ) -> Result<BatchResult, BatchError> {
        let (place, write_refusal) = self.place(plan, session);
        let counts_keys = place != Place::Here && self.has(plan, |spec| spec.has(Flag::CountsKeys));
        let mut permits = TurnPermits::default();
        if plan.is_long || plan.is_large || place == Place::Reader || counts_keys {
            permits = Box::pin(self.wait_for_turn(plan, place, counts_keys)).await?;
        }
        let batch = CommandBatch {
            server: self.server.clone(),
            steps: self.steps.clone(),
            range: plan.range.clone(),
            session: session.clone(),
            reply_memory,
            permits,
            write_refusal,
            is_ordered: plan.is_ordered,
            may_take_parts: !plan.shares_bundle,
        };
        let result = match place {
            Place::Here => Some(batch.read(counts_keys)),
            Place::Reader => spawn_blocking(move || batch.read(counts_keys)).await.ok(),
            Place::ScriptThread => Box::pin(self.server.scripts.thread.run(move || batch.read(counts_keys))).await,
            Place::Writer => Some(self.write(batch, plan, trace).await),
        };
        let BatchRun { result, permits, last_step } = result.ok_or_else(bug)??;
        drop(permits);
        let last = &self.steps[plan.range.start + last_step.index];
        SlowLog::note(self.server, session, last, last_step.ended - last_step.began);
        Ok(result)
    }

    async fn wait_for_turn(&self, plan: &Plan, place: Place, counts_keys: bool) -> Result<TurnPermits> {
        let ServerState { node, turns, options, .. } = &**self.server;
        let mut permits = TurnPermits::default();
        if counts_keys {
            // If the keys must be read for that, other writes must not wait for it.
            let mut counting = TurnPermits::default();
            turns.wait_for_reader(&mut counting).await;
            node.key_counter().until_counted().await?;
        }
        permits.is_long = plan.is_long;
        if plan.is_large {
            turns.wait_for_large(&mut permits).await;
        }
        if place == Place::Reader {
            turns.wait_for_reader(&mut permits).await;
        } else if plan.is_long {
            turns.wait_for_long_script(&mut permits, options.limits.scripts.time).await?;
            // Only `DBSIZE` needs this, and it reports an error itself.
            let _ = node.key_counter().until_counted().await;
        }
        Ok(permits)
    }

    async fn write(
        &self,
        batch: CommandBatch,
        plan: &Plan,
        trace: Option<TraceContext>,
    ) -> Result<BatchRun, BatchError> {
        self.server.broker.until_room().await;
        let bytes = plan.op_bytes.max(self.steps[plan.range.clone()].iter().map(Step::memory_bytes).sum());
        let (mut run, op) = self.server.node.transact(bytes, trace, move |reader| batch.run(reader)).await?;
        if let Some(op) = op {
            run.result.dot = Some(op.dot);
            run.last_step.ended = op.staged;
        }
        Ok(run)
    }
}
