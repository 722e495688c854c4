//! [`Proposal`]: the handle through which a batch at the primary passes its jobs to the [proposer](crate::proposer). A *job* is a
//! closure that reads and writes keys in the tentative entry, the Raft entry that the primary will propose next.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use causeway_protocol::format::forwarding::BatchOutcome;
use causeway_protocol::format::group::BatchId;
use causeway_protocol::replica::TentativeEntry;
use tokio::sync::{mpsc, oneshot};

/// A callback that sends a job's result to the task that waits for it in [`Proposal::run`].
pub(crate) type JobCompletion = Box<dyn FnOnce() + Send>;
type EntryWork = Box<dyn FnOnce(&mut TentativeEntry<'_>) -> (Option<BatchOutcome>, JobCompletion) + Send>;

pub(crate) struct EntryJob {
    pub(crate) batch: Option<BatchId>,
    pub(crate) work: EntryWork,
}

/// A handle that lets one batch write to the tentative entries of one term.
#[derive(Clone)]
pub struct Proposal {
    /// `None` for a write that has no client.
    batch: Option<BatchId>,
    jobs: mpsc::UnboundedSender<EntryJob>,
    has_outcome: Arc<AtomicBool>,
}

impl Proposal {
    pub(crate) fn new(batch: Option<BatchId>, jobs: mpsc::UnboundedSender<EntryJob>) -> Self {
        Self { batch, jobs, has_outcome: Arc::default() }
    }

    /// Queues `work` as a *job*: the proposer runs it on the tentative entry. Then waits until the entry is applied. Returns `None`
    /// if the term ends first.
    ///
    /// If this is the batch's last job, `work` should also return the batch's outcome, which is then committed together with the
    /// ops. If no job returns an outcome, the primary commits the one that [`GroupHost::run`](crate::GroupHost::run) returns. If
    /// `work` writes nothing and returns no outcome, this function does not wait for a commit.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut TentativeEntry<'_>) -> (T, Option<BatchOutcome>) + Send + 'static,
    ) -> Option<T> {
        let (done, result) = oneshot::channel();
        let has_outcome = self.has_outcome.clone();
        self.send(Box::new(move |entry| {
            let (value, outcome) = work(entry);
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

    fn send(&self, work: EntryWork) {
        // The send fails if the term has ended. That is harmless: the client's node then learns from the Raft log whether its batch
        // has run.
        let _ = self.jobs.send(EntryJob { batch: self.batch, work });
    }
}
