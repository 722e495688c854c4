//! Runs a forwarded batch at the primary, with the executor of local batches. It may become several ops.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use causeway_node::BatchRunner;
use causeway_protocol::format::forwarding::{BatchOutcome, BatchReplies, ByteVec, ForwardedBatch};

use super::blocking::awaited_keys;
use super::message::{self, ScriptReference, script_of};
use crate::batch::BatchResult;
use crate::call::UnfinishedCommand;
use crate::error::{CommandError, ErrorScope, Need};
use crate::executor::{Executor, OrderedTerms, Outcome};
use crate::memory::ALLOWANCE_BYTES;
use crate::pipeline::Step;
use crate::telemetry::BatchTelemetry;
use crate::{ServerState, scripts};

/// After this long, a batch leaves its remaining steps to another bundle, because the other batches wait for the answer.
const TIME_SLICE: Duration = Duration::from_millis(50);

impl BatchRunner for ServerState {
    fn run(self: Arc<Self>, batch: ForwardedBatch) -> Pin<Box<dyn Future<Output = BatchOutcome> + Send>> {
        Box::pin(async move { run(&self, batch).await })
    }
}

async fn run(server: &Arc<ServerState>, batch: ForwardedBatch) -> BatchOutcome {
    let ForwardedBatch { reply_bytes, is_alone, trace, .. } = batch;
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
    let terms = OrderedTerms { reply_bytes, is_alone, trace: telemetry.trace().or(trace) };
    let mut total = BatchResult::empty(session);
    let end = run_steps(Executor::new(server, steps), terms, &mut total).await;
    telemetry.end_with(total.dot, None);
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
    mut executor: Executor<'_>,
    terms: OrderedTerms,
    total: &mut BatchResult,
) -> Result<(), BatchOutcome> {
    let began = Instant::now();
    while total.finished < executor.steps.len() {
        let reply_bytes = terms.reply_bytes.saturating_sub(total.replies.bytes.len());
        let is_enough = reply_bytes < ALLOWANCE_BYTES || (!terms.is_alone && began.elapsed() > TIME_SLICE);
        let is_half_done = match total.session.unfinished {
            Some(UnfinishedCommand::Pop(_)) => break,
            Some(UnfinishedCommand::Flush(_) | UnfinishedCommand::Removal(..) | UnfinishedCommand::Part(_)) => true,
            None if is_enough && total.finished > 0 => break,
            None => false,
        };
        let (range, reply_bytes) = if is_half_done {
            // The client's node can't take up half a step, so nothing may keep this one from its end.
            (total.finished..total.finished + 1, ALLOWANCE_BYTES)
        } else {
            (executor.batch_at(total.finished, &total.session), reply_bytes)
        };
        match executor.execute_ordered(range, &total.session, OrderedTerms { reply_bytes, ..terms }).await {
            Outcome::Done(result) => total.append(result),
            Outcome::Refused { error, .. } if error.scope == ErrorScope::OutcomeUnknown => {
                return Err(BatchOutcome::InDoubt);
            }
            // This node is about to lose the role.
            Outcome::Refused { error, .. } if error.code == "READONLY" && !is_half_done => {
                return Err(BatchOutcome::Declined);
            }
            Outcome::Refused { steps, error } => {
                // Libraries would repeat the command after `READONLY`.
                let error = if error.code == "READONLY" { CommandError { code: "ERR", ..error } } else { error };
                let steps = &executor.steps[total.finished..][..steps];
                total.append(BatchResult::refusal(steps, &error, total.session.clone()));
            }
            Outcome::Lacks(Need::Replies(bytes)) => return Err(BatchOutcome::NeedsOwnBundle(bytes)),
            Outcome::Lacks(_) => return Err(BatchOutcome::NeedsOwnBundle(0)),
            Outcome::InDoubt | Outcome::Abandoned => return Err(BatchOutcome::InDoubt),
        }
    }
    Ok(())
}

fn replies_of(BatchResult { finished, replies, session, dot, .. }: BatchResult) -> BatchReplies {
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
