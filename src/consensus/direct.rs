//! Writes that run outside of a group, as a node's own ops: apart, or before a group can form.
//!
//! No log tells their outcome. So a batch for another node is sent once, and is in doubt if no answer comes.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use causeway_protocol::causality::VersionVector;
use causeway_protocol::format::forwarding::{BatchOutcome, ForwardedBatch};
use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::calls::{GroupAnswer, GroupCall, GroupRequest};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::context::{GroupContext, HOLD};
use crate::host::{CallFailure, RunMode};
use crate::view::WriteRoute;

/// Each call has a connection.
const MAX_CALLS: usize = 48;
/// A flush can take minutes. The reports tell much sooner that a node is gone.
const RUN_TIMEOUT: Duration = Duration::from_secs(3_600);
/// A call that is under way when the route changes has so long to end.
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

    /// If this holds after the route has changed, no batch runs any more by the old route, here or at a peer.
    pub(crate) fn is_idle(&self) -> bool {
        self.running.load(Ordering::SeqCst) == 0
    }

    /// Call this before a look at the route.
    fn begin(&self) -> RunningBatch<'_> {
        self.running.fetch_add(1, Ordering::SeqCst);
        RunningBatch(&self.running)
    }

    pub(crate) async fn run_here(&self, context: &GroupContext, batch: ForwardedBatch) -> BatchOutcome {
        let _running = self.begin();
        match context.route() {
            WriteRoute::Apart(writer) if writer.node == context.options.node => {
                context.host.run(batch, RunMode::Direct).await
            }
            WriteRoute::Local => context.host.run(batch, RunMode::Unordered).await,
            WriteRoute::Wait | WriteRoute::Refuse | WriteRoute::Primary(_) | WriteRoute::Apart(_) => {
                BatchOutcome::Declined
            }
        }
    }

    /// Runs a peer's batch, if this node is the writer of its side.
    pub(crate) async fn answer(
        &self,
        context: &GroupContext,
        vector: VersionVector,
        batch: ForwardedBatch,
    ) -> Option<GroupAnswer> {
        timeout(HOLD, context.until_has(&vector)).await.ok()?;
        if !matches!(context.route(), WriteRoute::Apart(_)) {
            return None;
        }
        let outcome = self.run_here(context, batch).await;
        context.host.hurry();
        Some(GroupAnswer::Outcome(context.durable().vector.clone(), outcome))
    }

    /// If `unwanted` is ready before the batch is sent, it counts as declined.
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
        if views.borrow().route != WriteRoute::Apart(to) {
            return BatchOutcome::Declined;
        }
        let until_lost = async {
            drop(views.wait_for(|view| view.route != WriteRoute::Apart(to)).await);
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
    let call = GroupCall::RunApart(context.host.readable(), batch.into());
    let request = GroupRequest { from, to, group: None, call };
    match context.call(context.url_of(to.node, ""), request, bytes, RUN_TIMEOUT).await {
        Ok(GroupAnswer::Outcome(vector, outcome)) => {
            context.until_has(&vector).await;
            outcome
        }
        Ok(_) | Err(CallFailure::NotDelivered) => BatchOutcome::Declined,
        Err(CallFailure::Unanswered) => BatchOutcome::InDoubt,
    }
}
