//! Runs a forwarded batch at the primary, with the executor of local batches. Its ops go to
//! the drafts of the group ([`drafted`](super::drafted)), or outside of a group to this node's own log.

use std::sync::Arc;

use causeway_node::{BatchRunner, RunMode};
use causeway_protocol::format::forwarding::{BatchOutcome, BatchReplies, ForwardedBatch};
use futures_util::future::BoxFuture;

use super::blocking::awaited_keys;
use super::message;
use crate::batch::BatchResult;
use crate::call::ClientSession;
use crate::error::{CommandError, ErrorScope, Need};
use crate::executor::{Attempt, Executor};
use crate::memory::ReplyMemory;
use crate::telemetry::BatchTelemetry;
use crate::{ServerState, scripts};

impl BatchRunner for ServerState {
    fn run(self: Arc<Self>, batch: ForwardedBatch, mode: RunMode) -> BoxFuture<'static, BatchOutcome> {
        Box::pin(async move { run(&self, batch, mode).await })
    }
}

async fn run(server: &Arc<ServerState>, batch: ForwardedBatch, mode: RunMode) -> BatchOutcome {
    let ForwardedBatch { reply_bytes, trace, .. } = batch;
    let brings_scripts = !batch.scripts.is_empty();
    for source in &batch.scripts {
        scripts::learn(server, source, true).await;
    }
    let Some((steps, session)) = message::decode(batch) else { return BatchOutcome::InDoubt };
    let lacking = message::lacking_scripts(server, &steps);
    if !lacking.is_empty() && !brings_scripts {
        return BatchOutcome::NeedsScripts(lacking);
    }
    let telemetry = BatchTelemetry::begin_at_primary(&server.options, &steps, session.database, trace);
    let mut executor = Executor::new(server, steps);
    executor.mode = Some(mode);
    executor.plan.trace = telemetry.trace().or(trace);
    let outcome = run_first_steps(server, executor, session, reply_bytes).await;
    telemetry.end(Ok(if let BatchOutcome::Ran(replies) = &outcome { replies.dot } else { None }));
    outcome
}

/// Runs the steps that can be one local batch. The client's node sends the others again.
async fn run_first_steps(
    server: &ServerState,
    mut executor: Executor<'_>,
    session: ClientSession,
    reply_bytes: usize,
) -> BatchOutcome {
    let mut total = BatchResult::empty(session);
    executor.plan.begin(executor.plan.batch_at(0, &executor.steps), false);
    loop {
        // The client's node can't take up half a step, so nothing may keep this one from its end.
        let may_give_back = !total.session.is_half_done();
        match executor.attempt(&total.session, ReplyMemory::prepaid(reply_bytes)).await {
            Attempt::Done(result) => {
                total.append(result);
                if !total.session.is_half_done() {
                    break;
                }
                executor.plan.begin(total.finished..total.finished + 1, false);
            }
            // Only `XREADGROUP` can need more room when it is half done. Its parts have delivered nothing, so it may begin again.
            Attempt::Needs(Need::Replies(_)) if total.finished > 0 => break,
            Attempt::Needs(Need::Replies(bytes)) => return BatchOutcome::NeedsReplyRoom(bytes),
            Attempt::Needs(Need::PartsLock) if executor.take_parts_lock().await => {}
            Attempt::Needs(Need::PartsLock | Need::Primary) => {
                debug_assert!(may_give_back && total.finished == 0, "a batch that has run in part has the lock");
                return BatchOutcome::Declined;
            }
            Attempt::Needs(need) => executor.plan.provide(need, &executor.steps, server),
            Attempt::Refused(error) if error.scope == ErrorScope::OutcomeUnknown => return BatchOutcome::InDoubt,
            Attempt::Refused(error) if may_give_back && is_for_next_primary(server, &error) => {
                return BatchOutcome::Declined;
            }
            Attempt::Refused(error) => {
                // Libraries would repeat the command after `READONLY`.
                let error = if error.code == "READONLY" { CommandError { code: "ERR", ..error } } else { error };
                total.append(BatchResult::refusal(executor.refused_steps(&error), &error, total.session.clone()));
                break;
            }
        }
    }
    outcome_of(server, total)
}

/// Whether this node is about to lose the role, and the next primary would not refuse.
fn is_for_next_primary(server: &ServerState, error: &CommandError) -> bool {
    error.code == "READONLY" || (error.code == "OOM" && server.node.ordering().gives_way_for_room())
}

pub(super) fn outcome_of(server: &ServerState, result: BatchResult) -> BatchOutcome {
    let BatchResult { finished, replies, mut session, dot, .. } = result;
    server.options.metrics.note_refusals(&replies);
    BatchOutcome::Ran(BatchReplies {
        finished,
        bytes: replies.bytes.into(),
        errors: replies.errors.into_iter().map(Into::into).collect(),
        dot,
        database: session.database as u8,
        watches: session.watched.is_some(),
        awaited: session.take_blocked().map(|pop| awaited_keys(&pop)),
    })
}
