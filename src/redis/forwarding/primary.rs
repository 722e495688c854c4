//! Runs a forwarded batch at the primary, with the executor of local batches. Its ops go to
//! the group's tentative entries ([`proposed`](crate::exec::proposed)), or outside of a group to this node's own log.

use std::sync::Arc;

use causeway_node::{BatchRunner, RunMode};
use causeway_protocol::format::forwarding::{BatchOutcome, ForwardedBatch};
use futures_util::future::BoxFuture;

use super::message;
use crate::clients::session::SharedSession;
use crate::commands::{self, Step};
use crate::error::{CommandError, ErrorScope};
use crate::exec::batch::{Attempt, BatchResult};
use crate::exec::outcome::outcome_of;
use crate::exec::plan::Plan;
use crate::exec::telemetry::BatchTelemetry;
use crate::exec::{Executor, Requester};
use crate::limits::memory::ReplyMemory;
use crate::server::ServerState;

/// Represents the client's node while the primary runs its batch. That node has reserved `reply_bytes` for the replies. If the
/// batch needs more memory than that, or must be forwarded again, the primary does not wait, and returns the batch to that node.
struct PeerRequester {
    reply_bytes: usize,
}

impl Requester for PeerRequester {
    type End = BatchOutcome;

    async fn reserve_replies(&mut self, bytes: usize) -> Result<ReplyMemory, BatchOutcome> {
        if bytes == 0 {
            Ok(ReplyMemory::prepaid(self.reply_bytes))
        } else {
            Err(BatchOutcome::NeedsReplyCapacity(bytes))
        }
    }

    async fn forward(&mut self, _: &[Step], _: &mut Plan, _: &SharedSession) -> Result<Attempt, BatchOutcome> {
        Err(BatchOutcome::Declined)
    }
}

impl BatchRunner for ServerState {
    fn run(self: Arc<Self>, batch: ForwardedBatch, mode: RunMode) -> BoxFuture<'static, BatchOutcome> {
        Box::pin(async move { run(&self, batch, mode).await })
    }
}

async fn run(server: &Arc<ServerState>, batch: ForwardedBatch, mode: RunMode) -> BatchOutcome {
    let ForwardedBatch { reply_bytes, trace, may_share_op, .. } = batch;
    let brings_scripts = !batch.scripts.is_empty();
    for source in &batch.scripts {
        commands::precompile(server, source, true).await;
    }
    let Some((steps, session)) = message::decode(batch) else { return BatchOutcome::InDoubt };
    let missing = message::missing_scripts(server, &steps);
    if !missing.is_empty() && !brings_scripts {
        return BatchOutcome::NeedsScripts(missing);
    }
    let telemetry = BatchTelemetry::begin_at_primary(&server.options, &steps, session.database, trace);
    let mut executor = Executor::new(server, steps, Some(mode));
    executor.plan.trace = telemetry.trace().or(trace);
    executor.plan.may_share_op = may_share_op == Some(true);
    let outcome = run_first_steps(server, executor, session.into(), PeerRequester { reply_bytes }).await;
    telemetry.end(Ok(if let BatchOutcome::Ran(replies) = &outcome { replies.dot } else { None }));
    outcome
}

/// Runs as many of the forwarded steps, from the first, as the executor can put into one batch. The client's node sends the
/// remaining steps again.
async fn run_first_steps(
    server: &ServerState,
    mut executor: Executor<'_>,
    session: SharedSession,
    mut requester: PeerRequester,
) -> BatchOutcome {
    let mut total = BatchResult::empty(session);
    let mut range = executor.plan.batch_at(0, &executor.steps);
    // A command that needs several ops, such as `FLUSHDB`, takes one iteration for each op.
    loop {
        executor.plan.begin(range, false);
        // Declining makes the client's node send the batch again. But that node can't resume a command that has written only some
        // of its ops, so the primary must not decline such a command.
        let may_decline = !total.session.is_partly_written();
        match executor.finish(&total.session, None, &mut requester).await {
            Ok(Ok(result)) => total.append(result),
            Ok(Err(error)) if error.scope == ErrorScope::OutcomeUnknown => return BatchOutcome::InDoubt,
            Ok(Err(error)) if may_decline && is_for_next_primary(server, &error) => return BatchOutcome::Declined,
            Ok(Err(error)) => {
                // Reply with `ERR` instead of `READONLY`, because `READONLY` would make client libraries send the command again.
                let code = if error.scope == ErrorScope::Unwritable { "ERR" } else { error.code };
                let error = CommandError { code, ..error };
                total.append(BatchResult::refusal(executor.refused_steps(&error), &error, total.session.clone()));
            }
            // The next step needs more memory for its reply. Return the finished steps, and let the client's node send the rest
            // again. That is safe even if the next step has already written some of its ops. Such a step can only be `XREADGROUP`,
            // whose ops so far have delivered no stream entries to the consumer.
            Err(BatchOutcome::NeedsReplyCapacity(_)) if total.finished > 0 => break,
            Err(outcome) => {
                let has_run = !may_decline || total.finished > 0;
                debug_assert!(
                    !has_run || outcome != BatchOutcome::Declined,
                    "a batch that has run in part has the lock"
                );
                return outcome;
            }
        }
        if !total.session.is_partly_written() {
            break;
        }
        range = total.finished..total.finished + 1;
    }
    outcome_of(server, total)
}

/// Whether the batch should go to the next primary instead of failing with `error`. That holds if the error is specific to this
/// node, and this node is about to stop being the primary.
fn is_for_next_primary(server: &ServerState, error: &CommandError) -> bool {
    match error.scope {
        ErrorScope::Unwritable => !server.node.view().out_of_incarnations,
        ErrorScope::NoSpace => server.node.ordering().gives_way_for_capacity(),
        _ => false,
    }
}
