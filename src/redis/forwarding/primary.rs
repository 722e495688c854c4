//! Runs a forwarded batch at the primary, with the executor of local batches. It may become several ops.
//! They go to the drafts of the group ([`drafted`](super::drafted)), or outside of a group to this node's own log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use causeway_node::{BatchRunner, RunMode};
use causeway_protocol::format::forwarding::{BatchOutcome, BatchReplies, ByteVec, ForwardedBatch};
use futures_util::future::BoxFuture;

use super::blocking::awaited_keys;
use super::drafted::DraftedSteps;
use super::message::{self, ScriptReference, script_of};
use crate::batch::BatchResult;
use crate::call::UnfinishedCommand;
use crate::error::{CommandError, ErrorScope, Need};
use crate::executor::{Attempt, Executor, OrderedTerms};
use crate::memory::ALLOWANCE_BYTES;
use crate::pipeline::Step;
use crate::telemetry::BatchTelemetry;
use crate::{ServerState, scripts};

/// After this long, a batch leaves its remaining steps to another bundle, because the other batches wait for the answer.
const TIME_SLICE: Duration = Duration::from_millis(50);

impl BatchRunner for ServerState {
    fn run(self: Arc<Self>, batch: ForwardedBatch, mode: RunMode) -> BoxFuture<'static, BatchOutcome> {
        Box::pin(async move { run(&self, batch, mode).await })
    }
}

async fn run(server: &Arc<ServerState>, batch: ForwardedBatch, mode: RunMode) -> BatchOutcome {
    let ForwardedBatch { reply_bytes, trace, .. } = batch;
    // The outcomes of the log come one by one, so no batch waits for another.
    let is_alone = batch.is_alone || matches!(mode, RunMode::Proposed(_));
    let brings_scripts = !batch.scripts.is_empty();
    for source in &batch.scripts {
        scripts::learn(server, source, true).await;
    }
    let Some((steps, session)) = message::decode(batch) else { return BatchOutcome::InDoubt };
    let lacking = lacking_scripts(server, &steps);
    if !lacking.is_empty() && !brings_scripts {
        return BatchOutcome::NeedsScripts(lacking);
    }
    let telemetry = BatchTelemetry::begin_at_primary(&server.options, &steps, session.database, trace);
    let is_marked = !matches!(mode, RunMode::Unordered);
    let terms = OrderedTerms { reply_bytes, is_alone, is_marked, trace: telemetry.trace().or(trace) };
    let mut executor = Executor::new(server, steps);
    if let RunMode::Proposed(proposal) = mode {
        executor.drafts = Some(DraftedSteps::new(proposal, terms));
    }
    let mut total = BatchResult::empty(session);
    let end = run_steps(server, executor, terms, &mut total).await;
    telemetry.end(Ok(total.dot));
    server.options.metrics.note_refusals(&total.replies);
    match end {
        Err(outcome) if total.finished == 0 || outcome == BatchOutcome::InDoubt => outcome,
        _ => BatchOutcome::Ran(replies_of(total)),
    }
}

fn lacking_scripts(server: &ServerState, steps: &[Step]) -> Vec<ByteVec> {
    let mut lacking = BTreeSet::new();
    for mention in steps.iter().flat_map(Step::commands).filter_map(script_of) {
        if let ScriptReference::Sha(sha @ [_, ..]) = mention
            && server.scripts.cache.find(sha).is_none()
        {
            lacking.insert(sha);
        }
    }
    lacking.into_iter().map(|sha| sha.to_vec().into()).collect()
}

/// Adds the results of the first steps to `total`. The error says why the next step has no reply.
async fn run_steps(
    server: &ServerState,
    mut executor: Executor<'_>,
    terms: OrderedTerms,
    total: &mut BatchResult,
) -> Result<(), BatchOutcome> {
    let began = Instant::now();
    while total.finished < executor.steps.len() {
        let reply_bytes = terms.reply_bytes.saturating_sub(total.replies.bytes.len());
        // On a draft, the first steps take all that can follow along.
        let has_had_its_turn = executor.drafts.is_some() || (!terms.is_alone && began.elapsed() > TIME_SLICE);
        let is_enough = reply_bytes < ALLOWANCE_BYTES || has_had_its_turn;
        let is_half_done = total.session.is_half_done();
        if !is_half_done && (total.session.unfinished.is_some() || (is_enough && total.finished > 0)) {
            break;
        }
        let (range, reply_bytes) = if is_half_done {
            // The client's node can't take up half a step, so nothing may keep this one from its end.
            (total.finished..total.finished + 1, ALLOWANCE_BYTES)
        } else {
            (executor.batch_at(total.finished, &total.session), reply_bytes)
        };
        match executor.execute_ordered(range, &total.session, OrderedTerms { reply_bytes, ..terms }).await {
            Attempt::Done(result) => total.append(result),
            Attempt::Needs(Need::Replies(bytes)) => return Err(BatchOutcome::NeedsOwnBundle(bytes)),
            Attempt::Needs(_) => return Err(BatchOutcome::NeedsOwnBundle(0)),
            Attempt::Refused(error) if error.scope == ErrorScope::OutcomeUnknown => return Err(BatchOutcome::InDoubt),
            Attempt::Refused(error) if !is_half_done && is_for_next_primary(server, &error) => {
                return Err(BatchOutcome::Declined);
            }
            Attempt::Refused(error) => {
                // Libraries would repeat the command after `READONLY`.
                let error = if error.code == "READONLY" { CommandError { code: "ERR", ..error } } else { error };
                total.append(BatchResult::refusal(executor.refused_steps(&error), &error, total.session.clone()));
            }
        }
    }
    Ok(())
}

/// Whether this node is about to lose the role, and the next primary would not refuse.
fn is_for_next_primary(server: &ServerState, error: &CommandError) -> bool {
    error.code == "READONLY" || (error.code == "OOM" && server.node.ordering().gives_way_for_room())
}

pub(super) fn replies_of(BatchResult { finished, replies, session, dot, .. }: BatchResult) -> BatchReplies {
    BatchReplies {
        finished,
        bytes: replies.bytes.into(),
        errors: replies.errors.into_iter().map(Into::into).collect(),
        dot,
        database: session.database as u8,
        watches: session.watched.is_some(),
        awaited: if let Some(UnfinishedCommand::Pop(pop)) = &session.unfinished {
            Some(awaited_keys(pop))
        } else {
            None
        },
    }
}
