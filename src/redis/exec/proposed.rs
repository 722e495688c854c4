//! Runs steps at the primary, on the *tentative entry*: the group's next Raft entry, before the primary proposes it.
//!
//! The replies must be in the same entry as the ops: only then can the client's node tell from the log what has run. So a
//! forwarded batch ends with the tentative entry on which its first steps run. Later steps join that entry if they need no
//! further resources. Otherwise, the client's node sends them again in its next batch.
//!
//! A command that takes several ops is the exception. Each op has an entry of its own, and the replies follow in a last one.
//! Other batches [wait meanwhile](crate::limits::multi_op).

use std::mem::take;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use causeway_net::security::auth::Scope;
use causeway_node::{Proposal, SubmitError};
use causeway_protocol::format::forwarding::BatchOutcome;
use causeway_protocol::replica::TentativeEntry;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::batch::{Attempt, BatchOrder, BatchResult, CommandBatch};
use super::outcome::outcome_of;
use super::plan::Plan;
use super::step_runner::TIME_SLICE;
use super::telemetry::CommitSpan;
use crate::commands::{CommandSpec, Flag, Step};
use crate::error::Result;
use crate::limits::memory::{ALLOWANCE_BYTES, ReplyMemory};
use crate::limits::permit::LargePermit;
use crate::retry::RetryReason;

/// How long a batch keeps its large permit while it waits to run.
const KEPT_UNTIL_RUN: Duration = Duration::from_secs(1);
/// The longest time for which a batch keeps its large permit after it has run. It keeps the permit because applying its entry needs
/// much memory, too.
const KEPT_UNTIL_APPLIED: Duration = Duration::from_secs(10);

/// The large permit of a batch that waits for its entry. That wait can last as long as a partition, and other large work needs the
/// permit. So the batch releases the permit at a deadline.
struct ParkedPermit {
    large: LargePermit,
    deadline: Instant,
}

impl ParkedPermit {
    fn new(large: LargePermit, kept_for: Duration) -> Self {
        Self { large, deadline: Instant::now() + kept_for }
    }
}

/// Runs the batch on the next tentative entry, and returns when that entry is applied. If the replies went into that Raft entry, the
/// returned batch does not contain them.
pub(crate) async fn write_to_entry(
    proposal: &Proposal,
    mut batch: Box<CommandBatch>,
    plan: Plan,
) -> Result<Box<CommandBatch>> {
    let parent = plan.trace.filter(|_| batch.server.options.sampler.is_some());
    let parked = Arc::new(Mutex::new(ParkedPermit::new(take(&mut batch.permit.large), KEPT_UNTIL_RUN)));
    let shared = parked.clone();
    let mut proposing = pin!(proposal.run(move |entry| {
        batch.permit.large = take(&mut shared.lock().large);
        match run(entry, &mut batch, &plan) {
            Ok(outcome) => {
                // Keep only the large permit, and release the others now. Batches of active-active databases need those permits,
                // and must not wait for Raft to commit this entry.
                *shared.lock() = ParkedPermit::new(take(&mut batch.permit).large, KEPT_UNTIL_APPLIED);
                let needs_entry = outcome.is_some() || batch.result.dot.is_some();
                let commit = parent.filter(|_| needs_entry).map(|parent| CommitSpan::begin(parent, batch.result.dot));
                (Ok((batch, commit)), outcome)
            }
            Err(error) => (Err(error), None),
        }
    }));
    let applied = loop {
        if let Ok(applied) = timeout(KEPT_UNTIL_RUN, &mut proposing).await {
            break applied;
        }
        let mut parked = parked.lock();
        if parked.deadline <= Instant::now() {
            parked.large.take();
        }
    };
    let (batch, commit) = applied.unwrap_or_else(|| Err(SubmitError::Stopping.into()))?;
    commit.into_iter().for_each(CommitSpan::end);
    Ok(batch)
}

/// Runs the batch, and the following ones that can join the entry. Returns the outcome of the forwarded batch, unless a
/// multi-op command continues in a later entry.
fn run(entry: &mut TentativeEntry<'_>, first: &mut CommandBatch, plan: &Plan) -> Result<Option<BatchOutcome>> {
    let began = Instant::now();
    let continues_command = first.result.session.is_partly_written();
    write(entry, first, plan)?;
    if continues_command || first.result.session.is_partly_written() {
        return Ok(None);
    }
    while let Some(mut next) = next_batch(first, plan, began) {
        match write(entry, &mut next, plan).map_err(|error| Attempt::failed(error, 1)) {
            Ok(()) => {
                if let Some(large) = next.permit.large.take() {
                    first.permit.large = large.into();
                }
                first.result.append(next.end());
            }
            // A transaction has timed out. Keep running steps, so that the transaction's error reply goes into this Raft entry.
            // Otherwise the client's node would send the transaction again, and it would run until it times out once more.
            Err(Attempt::Retry(RetryReason::Split(Some(end)))) if first.steps[end.get() - 1].has_timed_out() => {}
            Err(_) => break,
        }
    }
    let total = &mut first.result;
    let without_replies =
        BatchResult { finished: total.finished, dot: total.dot, ..BatchResult::empty(total.session.clone()) };
    Ok(Some(outcome_of(&first.server, std::mem::replace(total, without_replies))))
}

fn write(entry: &mut TentativeEntry<'_>, batch: &mut CommandBatch, plan: &Plan) -> Result<()> {
    let node = batch.server.node.clone();
    let ((), op) = node.transact_on(entry, plan.trace, |reader| -> Result<_> {
        let mut decided = batch.write(reader)?;
        decided.write.may_share_op = plan.may_share_op && batch.is_light;
        Ok(((), decided))
    })?;
    batch.record_op(op, true);
    Ok(())
}

/// Returns a batch of the steps after those that `first` has finished, if they can join the same tentative entry.
fn next_batch(first: &CommandBatch, plan: &Plan, began: Instant) -> Option<CommandBatch> {
    let total = &first.result;
    // Ignore the time slice while a timed-out transaction still lacks its error reply. If the client's node sent that transaction
    // again, the primary would no longer know that it has timed out.
    let is_late = began.elapsed() >= TIME_SLICE && !first.steps[total.finished..].iter().any(Step::has_timed_out);
    if total.finished == first.steps.len() || total.session.unfinished.is_some() || is_late {
        return None;
    }
    let range = plan.batch_at(total.finished, &first.steps);
    let reply_bytes = total.reply_memory.bytes.saturating_sub(total.replies.bytes.len());
    let needs_other_thread =
        |spec: &CommandSpec| spec.has(Flag::Walks) || (spec.is_about_scripts() && !total.session.has(Scope::Write));
    if reply_bytes < ALLOWANCE_BYTES || first.steps[range.clone()].iter().any(|step| step.has(needs_other_thread)) {
        return None;
    }
    let result =
        BatchResult { reply_memory: ReplyMemory::prepaid(reply_bytes), ..BatchResult::empty(total.session.clone()) };
    let mut next = CommandBatch::new(&first.server, &first.steps, range, result);
    next.order = BatchOrder::Proposed;
    Some(next)
}
