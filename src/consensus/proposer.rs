//! The primary's loop: computes an entry from the waiting batches, proposes it, and waits until it is applied.
//!
//! One entry is under way at a time, and all that arrives meanwhile forms the next. So each draft begins on a replica that has all
//! earlier entries. The loop begins when the term's blank entry is applied, and ends with the term.
//!
//! Even a batch that changes nothing needs an entry: only a commit proves that no other primary has written meanwhile.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use causeway_protocol::format::forwarding::BatchOutcome;
use causeway_protocol::format::group::{BatchId, EntryWrites, LoggedOutcome, SharedWrites};
use causeway_protocol::format::op;
use causeway_protocol::replica::{EntryDraft, Seed, TermWriter};
use futures_util::StreamExt;
use openraft::errors::ClientWriteError;
use openraft::raft::WriteOption;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};

use crate::seat::{Seat, SeatState};

/// An entry takes no further batch after so many bytes, or so much time. Other writes of the node wait for its draft.
const FULL_BYTES: usize = 1 << 20;
const DRAFT_TIME: Duration = Duration::from_millis(10);
/// Larger replies don't go to all members.
const MAX_LOGGED_REPLY_BYTES: usize = 64 << 10;
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Tells the task that has asked for a step.
type StepCompletion = Box<dyn FnOnce() + Send>;
type DraftStep = Box<dyn FnOnce(&mut EntryDraft<'_>) -> (Option<BatchOutcome>, StepCompletion) + Send>;

pub(crate) struct DraftJob {
    batch: Option<BatchId>,
    step: DraftStep,
}

/// The right of one batch to write to the drafts of one term.
#[derive(Clone)]
pub struct Proposal {
    /// `None` for a write that has no client.
    batch: Option<BatchId>,
    jobs: mpsc::UnboundedSender<DraftJob>,
    has_outcome: Arc<AtomicBool>,
}

impl Proposal {
    pub(crate) fn new(batch: Option<BatchId>, jobs: mpsc::UnboundedSender<DraftJob>) -> Self {
        Self { batch, jobs, has_outcome: Arc::default() }
    }

    /// Runs `step` on the draft of the next entry, and waits until that is applied. Returns `None` if the term ends first.
    ///
    /// A step that ends the batch also returns its outcome, which then commits together with the ops. The outcome that
    /// [`GroupHost::run`](crate::GroupHost::run) returns counts only if no step has had one.
    /// A step that neither writes nor has an outcome returns at once.
    pub async fn draft<T: Send + 'static>(
        &self,
        step: impl FnOnce(&mut EntryDraft<'_>) -> (T, Option<BatchOutcome>) + Send + 'static,
    ) -> Option<T> {
        let (done, result) = oneshot::channel();
        let has_outcome = self.has_outcome.clone();
        self.send(Box::new(move |draft| {
            let (value, outcome) = step(draft);
            has_outcome.fetch_or(outcome.is_some(), Ordering::Relaxed);
            (outcome, Box::new(move || _ = done.send(value)))
        }));
        result.await.ok()
    }

    pub(crate) fn finish(self, outcome: BatchOutcome) {
        if !self.has_outcome.load(Ordering::Relaxed) {
            self.send(Box::new(|_| (Some(outcome), Box::new(|| {}))));
        }
    }

    fn send(&self, step: DraftStep) {
        // After the end of the term, the client's node learns from the log what has run.
        let _ = self.jobs.send(DraftJob { batch: self.batch, step });
    }
}

/// Returns only if the node stops, or the term has ended.
pub(crate) async fn keep_proposing(seat: &Seat, term: u64, mut queue: mpsc::UnboundedReceiver<DraftJob>) -> Option<()> {
    let context = &seat.state.context;
    let mut writer = TermWriter::new(Seed { boot: context.random(), random: context.random() });
    let mut jobs = VecDeque::new();
    loop {
        if jobs.is_empty() {
            jobs.push_back(queue.recv().await?);
        }
        jobs.extend(std::iter::from_fn(|| queue.try_recv().ok()));
        let _round = seat.state.watchdog.begin_round();
        let (done, drafted) = oneshot::channel();
        let state = seat.state.clone();
        context.host.with_replica(Box::new(move |replica, stored| {
            let entry = draft_entry(&mut EntryDraft::new(replica, stored, &mut writer), &mut jobs, &state);
            let _ = done.send((entry, writer, jobs));
        }));
        let (writes, completions);
        ((writes, completions), writer, jobs) = drafted.await.ok()?;
        if !completions.is_empty() {
            commit(seat, term, writes).await?;
            completions.into_iter().for_each(|complete| complete());
        }
    }
}

/// Runs the first jobs. Also returns the completions that wait for the entry; without any, there is no entry.
fn draft_entry(
    draft: &mut EntryDraft<'_>,
    jobs: &mut VecDeque<DraftJob>,
    seat: &SeatState,
) -> (EntryWrites, Vec<StepCompletion>) {
    let mut writes = EntryWrites { primary: seat.own.node, vector: draft.base().clone(), ..EntryWrites::default() };
    let (mut completions, mut bytes, began) = (Vec::new(), 0, Instant::now());
    while bytes < FULL_BYTES
        && began.elapsed() < DRAFT_TIME
        && let Some(DraftJob { batch, step }) = jobs.pop_front()
    {
        let (outcome, complete) = step(draft);
        let ops = draft.take_ops();
        if ops.is_empty() && outcome.is_none() {
            complete();
            continue;
        }
        completions.push(complete);
        for op in ops {
            let encoded = op::encode(&op);
            bytes += encoded.len();
            writes.ops.push(encoded.into());
            writes.last_op = Some(op.dot);
        }
        let Some(batch) = batch else { continue };
        let logged = match outcome {
            None => LoggedOutcome::HalfDone,
            Some(outcome) if outcome.size() <= MAX_LOGGED_REPLY_BYTES => LoggedOutcome::Final(outcome),
            Some(outcome) => {
                seat.kept.keep(batch, outcome);
                LoggedOutcome::KeptBy(seat.own)
            }
        };
        bytes += logged.size();
        writes.outcomes.push((batch, logged));
    }
    (writes, completions)
}

/// Returns when this node has applied the entry.
async fn commit(seat: &Seat, term: u64, writes: EntryWrites) -> Option<()> {
    let context = &seat.state.context;
    // The primary counts towards the majority, so it must have the dependencies on its disk, too.
    context.until_on_disk(&writes.vector).await;
    context.host.hurry();
    seat.state.watchdog.note_proposed(writes.size());
    let writes = SharedWrites(Arc::new(writes));
    loop {
        // In a later term of this node, other entries may have changed the state on which the draft was computed.
        let only_in_term = WriteOption::expect_leader(term);
        match seat.raft.client_write_many([writes.clone()], only_in_term).await.ok()?.next().await?.ok()? {
            Ok(_) => return Some(()),
            // The entry is in no log. The majority may come back in this term.
            Err(ClientWriteError::ForwardToLeader(_)) => sleep(RETRY_PAUSE).await,
            Err(_) => return None,
        }
    }
}
