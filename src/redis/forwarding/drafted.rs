//! Runs steps on a draft of the group's next entry, at the primary.
//!
//! The replies must be in the same entry as the ops: only then can the client's node tell from the log what has run. So the steps
//! that begin a forwarded batch also end it. Later steps go along if they need nothing more, and otherwise come in the next batch.
//!
//! A command that takes several ops is the exception. Each op has an entry of its own, and the replies follow in a last one.
//! Other batches [wait meanwhile](super::parts).

use std::time::Instant;

use causeway_net::security::auth::Scope;
use causeway_node::{Proposal, SubmitError};
use causeway_protocol::format::forwarding::BatchOutcome;
use causeway_protocol::replica::EntryDraft;

use super::primary::outcome_of;
use crate::batch::{BatchOrder, BatchResult, BatchRun, CommandBatch, TIME_SLICE};
use crate::commands::{Access, CommandSpec, Flag};
use crate::error::{CommandError, ErrorScope, Need, Result};
use crate::memory::{ALLOWANCE_BYTES, ReplyMemory};
use crate::plan::Plan;
use crate::telemetry::CommitSpan;
use crate::turn::TurnPermits;

/// Returns when the entry is applied. If the entry has taken the replies, the result has none.
pub(crate) async fn write_to_draft(proposal: &Proposal, batch: CommandBatch, plan: Plan) -> Result<BatchRun> {
    let parent = plan.trace.filter(|_| batch.server.options.sampler.is_some());
    let drafting = proposal.draft(move |draft| match run(draft, batch, plan) {
        Ok((mut run, outcome)) => {
            // Only one entry is under way, which bounds the memory. Local databases must not wait for its commit.
            run.permits = TurnPermits::default();
            let needs_entry = outcome.is_some() || run.result.dot.is_some();
            let commit = parent.filter(|_| needs_entry).map(|parent| CommitSpan::begin(parent, run.result.dot));
            (Ok((run, commit)), outcome)
        }
        Err(error) => (Err(error), None),
    });
    let (run, commit) = drafting.await.unwrap_or_else(|| Err(SubmitError::Stopping.into()))?;
    commit.into_iter().for_each(CommitSpan::end);
    Ok(run)
}

/// Also returns the outcome of the forwarded batch, if it ends here.
fn run(draft: &mut EntryDraft<'_>, first: CommandBatch, mut plan: Plan) -> Result<(BatchRun, Option<BatchOutcome>)> {
    let (server, steps, began) = (first.server.clone(), first.steps.clone(), Instant::now());
    let (continues_command, room) = (first.session.is_half_done(), first.reply_memory.bytes);
    let mut write = |batch: CommandBatch| {
        let (run, op) = server.node.transact_on(draft, plan.trace, |reader| batch.run(reader))?;
        Ok::<_, CommandError>(run.with_op(op, true))
    };
    let mut run = write(first)?;
    if continues_command || run.result.session.is_half_done() {
        return Ok((run, None));
    }
    let total = &mut run.result;
    while total.finished < steps.len() && total.session.unfinished.is_none() {
        // The next batch would not know that a transaction is overdue.
        if began.elapsed() >= TIME_SLICE && plan.lessons.overdue < Some(total.finished) {
            break;
        }
        let range = plan.batch_at(total.finished, &steps);
        let reply_bytes = room.saturating_sub(total.replies.bytes.len());
        let needs_other_thread = |spec: &CommandSpec| {
            spec.access == Access::Scan
                || spec.has(Flag::CountsKeys)
                || (spec.is_about_scripts() && !total.session.has(Scope::Write))
        };
        if reply_bytes < ALLOWANCE_BYTES || steps[range.clone()].iter().any(|step| step.has(needs_other_thread)) {
            break;
        }
        let mut next = CommandBatch::new(&server, &steps, range, &total.session, ReplyMemory::prepaid(reply_bytes));
        next.order = BatchOrder::Drafted;
        next.overdue = plan.lessons.overdue;
        match write(next) {
            Ok(run) => total.append(run.end(&server, &steps)),
            Err(CommandError { scope: ErrorScope::Retry(Need::Discard(step)), .. }) => {
                plan.lessons.overdue = Some(step)
            }
            Err(_) => break,
        }
    }
    let without_replies =
        BatchResult { finished: total.finished, dot: total.dot, ..BatchResult::empty(total.session.clone()) };
    let outcome = outcome_of(&server, std::mem::replace(total, without_replies));
    Ok((run, Some(outcome)))
}
