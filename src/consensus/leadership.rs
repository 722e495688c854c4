//! The primary's handling of *bundles* during one term. A bundle is one call in which a node sends the batches of several clients.
//! The primary accepts each bundle once, starts its batches, and keeps the replies that are too large for a Raft entry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use causeway_protocol::causality::VersionVector;
use causeway_protocol::format::forwarding::{BatchOutcome, ForwardedBatch};
use causeway_protocol::format::group::BatchId;
use causeway_protocol::format::group::calls::{GroupAnswer, ProposalBundle};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use crate::context::{DEPENDENCY_TIMEOUT, GroupContext};
use crate::host::RunMode;
use crate::proposal::{EntryJob, Proposal};

/// How long the primary keeps large replies for the client's node to fetch.
const KEPT_FOR: Duration = Duration::from_secs(30);

pub(crate) struct Leadership {
    pub(crate) term: u64,
    /// Whether the primary accepts batches: a quorum responds, and no leadership transfer has begun. At other times, the primary
    /// declines each batch without running it. If it ran the batch, the entry might never be committed, and the client could not
    /// learn whether its commands have taken effect.
    pub(crate) is_open: AtomicBool,
    context: Arc<GroupContext>,
    jobs: mpsc::UnboundedSender<EntryJob>,
    /// The bundles that the primary has accepted in this term. The key is the random id of the sending node ([`BatchId::sender`]).
    taken: Mutex<BTreeMap<u64, TakenBundles>>,
    /// The total size of the waiting and running batches. When it reaches a quarter of the memory pool, the primary declines
    /// further bundles.
    running_bytes: Arc<AtomicUsize>,
}

#[derive(Default)]
struct TakenBundles {
    /// The node that sends the bundles no longer waits for any batch with a number below this one, so those batches need not run.
    settled_before: u64,
    /// Identifies the accepted bundles, each by the number of its first batch. Numbers below `settled_before` are dropped.
    numbers: BTreeSet<u64>,
}

impl Leadership {
    pub(crate) fn new(context: Arc<GroupContext>, term: u64, jobs: mpsc::UnboundedSender<EntryJob>) -> Self {
        let (is_open, taken, running_bytes) = Default::default();
        Self { term, is_open, context, jobs, taken, running_bytes }
    }

    /// Starts the batches of a bundle. `proposed` has the ops of the primary's log. Each further entry can read these, so a batch need
    /// not wait until they are applied.
    pub(crate) async fn take(&self, bundle: ProposalBundle, mut proposed: VersionVector) -> GroupAnswer {
        let ProposalBundle { first, settled_before, vector, batches, .. } = bundle;
        if batches.iter().any(ForwardedBatch::needs_applied_ops) {
            proposed = VersionVector::new();
        }
        // Wait for the ops that the clients may have read: a client's write must not run on a state that lacks them.
        let vector = vector.above(&proposed).collect();
        if timeout(DEPENDENCY_TIMEOUT, self.context.until_has(&vector)).await.is_err()
            || (self.is_full() && !self.has_taken(first))
        {
            return GroupAnswer::Declined;
        }
        if self.is_new(first, settled_before) {
            for (number, batch) in (first.number..).zip(batches) {
                self.start(BatchId { number, ..first }, batch);
            }
        }
        GroupAnswer::Accepted
    }

    fn is_full(&self) -> bool {
        self.running_bytes.load(Ordering::Relaxed) >= self.context.options.memory_pool.size() / 4
    }

    /// Whether the primary has already accepted this bundle. If so, the sender has missed the response and is retrying. A retry
    /// must not be declined for lack of capacity, because the sender then could not tell whether the batches have run.
    fn has_taken(&self, bundle: BatchId) -> bool {
        self.taken.lock().get(&bundle.sender).is_some_and(|taken| taken.numbers.contains(&bundle.number))
    }

    fn is_new(&self, bundle: BatchId, settled_before: u64) -> bool {
        let mut taken = self.taken.lock();
        let taken = taken.entry(bundle.sender).or_default();
        taken.settled_before = taken.settled_before.max(settled_before);
        taken.numbers = taken.numbers.split_off(&taken.settled_before);
        bundle.number >= taken.settled_before && taken.numbers.insert(bundle.number)
    }

    /// Runs a batch in a task of its own, so that the batch finishes even if its client disconnects.
    pub(crate) fn start(&self, id: BatchId, batch: ForwardedBatch) {
        let bytes = batch.size();
        let running_bytes = self.running_bytes.clone();
        running_bytes.fetch_add(bytes, Ordering::Relaxed);
        let proposal = self.proposal(Some(id));
        let running = self.context.host.run(batch, RunMode::Proposed(proposal.clone()));
        tokio::spawn(async move {
            proposal.finish(running.await);
            running_bytes.fetch_sub(bytes, Ordering::Relaxed);
        });
    }

    pub(crate) fn proposal(&self, batch: Option<BatchId>) -> Proposal {
        Proposal::new(batch, self.jobs.clone())
    }
}

/// Replies that are too large for a Raft entry. The primary keeps them until the client's node confirms their arrival, or for
/// [`KEPT_FOR`]. They outlive the term, because that node may fetch them after a leadership transfer. A fetch does not drop them,
/// because its response may be lost.
#[derive(Default)]
pub(crate) struct KeptReplies(Mutex<BTreeMap<BatchId, (Instant, BatchOutcome)>>);

impl KeptReplies {
    pub(crate) fn keep(&self, batch: BatchId, outcome: BatchOutcome) {
        self.0.lock().insert(batch, (Instant::now(), outcome));
    }

    pub(crate) fn get(&self, batch: BatchId) -> Option<BatchOutcome> {
        self.0.lock().get(&batch).map(|(_, outcome)| outcome.clone())
    }

    pub(crate) fn take(&self, batch: BatchId) -> Option<BatchOutcome> {
        self.0.lock().remove(&batch).map(|(_, outcome)| outcome)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub(crate) fn drop_old(&self) {
        self.0.lock().retain(|_, (since, _)| since.elapsed() < KEPT_FOR);
    }
}
