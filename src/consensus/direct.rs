//! Direct writes: batches that run without Raft, as a node's own ops. That happens without a quorum, or before a group can form.
//!
//! No Raft log records the outcome of these batches. So a batch for another node is sent only once. If no response arrives, the
//! batch is *in doubt*: it may or may not have run.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use causeway_protocol::causality::VersionVector;
use causeway_protocol::format::forwarding::{BatchOutcome, ForwardedBatch};
use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::calls::{GroupAnswer, GroupCall, GroupRequest};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::context::{DEPENDENCY_TIMEOUT, GroupContext};
use crate::host::{CallFailure, RunMode};
use crate::view::WriteRoute;

/// The maximum number of calls in flight. Each call uses one connection.
const MAX_CALLS: usize = 48;
/// The timeout for a call that runs a batch at another node. It is long, because a batch with `FLUSHDB` can take minutes. If that
/// node becomes unreachable, this node stops sending its writes there, and then ends the call after [`GRACE`].
const RUN_TIMEOUT: Duration = Duration::from_secs(3_600);
/// How long a call in flight may continue after this node has stopped sending its writes to the called node. If no response arrives
/// in this time, it stays unknown whether the call's batch has run.
const GRACE: Duration = Duration::from_secs(2);

pub(crate) struct DirectWrites {
    running: AtomicUsize,
    calls: Semaphore,
}

struct RunningBatch<'a>(&'a AtomicUsize);

impl Drop for RunningBatch<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl DirectWrites {
    pub(crate) fn new() -> Self {
        Self { running: AtomicUsize::new(0), calls: Semaphore::new(MAX_CALLS) }
    }

    /// Whether no batch is running without Raft, either here or at a peer to which this node has sent it. If this returns true
    /// after the [`WriteRoute`] has changed, all batches that used the old route have ended.
    pub(crate) fn is_idle(&self) -> bool {
        self.running.load(Ordering::SeqCst) == 0
    }

    /// Counts a batch as running until the returned guard is dropped. Call this before reading the [`WriteRoute`]. Otherwise the
    /// route could change in between, and [`Self::is_idle`] could return true while the batch is about to run on the old route.
    fn begin(&self) -> RunningBatch<'_> {
        self.running.fetch_add(1, Ordering::SeqCst);
        RunningBatch(&self.running)
    }

    pub(crate) async fn run_here(&self, context: &GroupContext, batch: ForwardedBatch) -> BatchOutcome {
        let _running = self.begin();
        match context.route() {
            WriteRoute::WithoutQuorum(writer) if writer.node == context.options.node => {
                context.host.run(batch, RunMode::Direct).await
            }
            WriteRoute::Local => context.host.run(batch, RunMode::Unordered).await,
            WriteRoute::Wait | WriteRoute::Refuse | WriteRoute::Primary(_) | WriteRoute::WithoutQuorum(_) => {
                BatchOutcome::Declined
            }
        }
    }

    /// Runs a peer's batch, if this node is the one that its [side](crate::rules::side) has chosen to run writes without a quorum.
    /// Returns `None` to decline the call.
    pub(crate) async fn answer(
        &self,
        context: &GroupContext,
        vector: VersionVector,
        batch: ForwardedBatch,
    ) -> Option<GroupAnswer> {
        timeout(DEPENDENCY_TIMEOUT, context.until_has(&vector)).await.ok()?;
        if !matches!(context.route(), WriteRoute::WithoutQuorum(_)) {
            return None;
        }
        let outcome = self.run_here(context, batch).await;
        context.host.hurry();
        Some(GroupAnswer::Outcome(context.replica_view().vector.clone(), outcome))
    }

    /// Runs a batch at the peer `to`, which this node's side has chosen to run writes without a quorum. The future `unwanted`
    /// cancels the batch: if it resolves before the batch is sent, no command runs, and the outcome is `Declined`.
    pub(crate) async fn run_at(
        &self,
        context: &GroupContext,
        [from, to]: [VoterId; 2],
        batch: ForwardedBatch,
        unwanted: impl Future<Output = ()>,
    ) -> BatchOutcome {
        let _place = tokio::select! {
            biased;
            () = unwanted => return BatchOutcome::Declined,
            place = self.calls.acquire() => place,
        };
        let _running = self.begin();
        let mut views = context.view.subscribe();
        if views.borrow().route != WriteRoute::WithoutQuorum(to) {
            return BatchOutcome::Declined;
        }
        let until_lost = async {
            drop(views.wait_for(|view| view.route != WriteRoute::WithoutQuorum(to)).await);
            tokio::time::sleep(GRACE).await;
        };
        tokio::select! {
            biased;
            outcome = call(context, [from, to], batch) => outcome,
            () = until_lost => BatchOutcome::InDoubt,
        }
    }
}

async fn call(context: &GroupContext, [from, to]: [VoterId; 2], batch: ForwardedBatch) -> BatchOutcome {
    context.host.hurry();
    let bytes = batch.size();
    let call = GroupCall::RunWithoutQuorum(context.host.readable(), batch.into());
    let request = GroupRequest { from, to, group: None, call };
    match context.call("", request, bytes, RUN_TIMEOUT).await {
        Ok(GroupAnswer::Outcome(vector, outcome)) => {
            context.until_has(&vector).await;
            outcome
        }
        Ok(_) | Err(CallFailure::NotDelivered) => BatchOutcome::Declined,
        Err(CallFailure::Unanswered) => BatchOutcome::InDoubt,
    }
}
