//! Tracks the *open* batches: those of this node's clients that the primary may have received, and whose outcome is not known
//! yet.
//!
//! A batch names a term, and only the primary of that term runs it. The batch's outcome is in the same entry as its last op. An
//! entry with earlier ops of the batch marks it as *half done*. So:
//!
//! | this node applies | the batch |
//! |---|---|
//! | an entry with its outcome | has that outcome |
//! | an entry of a later term | has not run and never will, unless an entry has marked it as half done |
//! | a snapshot | is in doubt, because its outcome may be among the skipped entries |

use std::collections::BTreeMap;
use std::ops::Range;

use causeway_protocol::format::forwarding::BatchOutcome;
use causeway_protocol::format::group::{BatchId, LoggedOutcome};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

/// Sends the final outcome of a batch to the waiting client. If the sender is dropped, the batch is *in doubt*: the client can't
/// know whether it has run.
pub(crate) type OutcomeSender = oneshot::Sender<BatchEnd>;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum BatchEnd {
    Logged(BatchId, LoggedOutcome),
    /// The batch's term has ended, and no committed entry has the batch.
    Missing,
    /// This node has determined the outcome without the log.
    Settled(BatchOutcome),
}

const IN_DOUBT: BatchEnd = BatchEnd::Settled(BatchOutcome::InDoubt);

pub(crate) struct OpenBatches {
    pub(crate) sender: u64,
    table: Mutex<BatchTable>,
    /// Notifies its subscribers each time this node resolves all open batches together, for example because a new term has begun.
    pub(crate) cleared: watch::Sender<()>,
}

#[derive(Default)]
struct BatchTable {
    /// The term of the last applied entry. All open batches were sent for this term.
    term: u64,
    next_number: u64,
    /// How many batches have got their outcome from the log since the last call of [`OpenBatches::take_answered`].
    answered: usize,
    open: BTreeMap<u64, OpenBatch>,
}

struct OpenBatch {
    outcome: OutcomeSender,
    is_half_done: bool,
}

impl OpenBatches {
    pub(crate) fn new(sender: u64, applied_term: u64) -> Self {
        let table = Mutex::new(BatchTable { term: applied_term, ..BatchTable::default() });
        Self { sender, table, cleared: watch::Sender::default() }
    }

    /// Starts to track one batch for each of `outcomes`, with consecutive numbers, and returns the first id. If `term` is not the
    /// term of the last applied entry, resolves the batches as `Declined` (not run), and returns `None`.
    pub(crate) fn open(&self, term: u64, outcomes: impl IntoIterator<Item = OutcomeSender>) -> Option<BatchId> {
        let mut table = self.table.lock();
        let first = table.next_number;
        for outcome in outcomes {
            let number = table.next_number;
            table.next_number += 1;
            table.open.insert(number, OpenBatch { outcome, is_half_done: false });
        }
        let numbers = first..table.next_number;
        let is_too_late = table.term != term;
        if is_too_late {
            self.settle_in(&mut table, numbers, &BatchEnd::Settled(BatchOutcome::Declined));
        }
        (!is_too_late).then_some(self.id(first))
    }

    pub(crate) fn take_answered(&self) -> usize {
        std::mem::take(&mut self.table.lock().answered)
    }

    fn id(&self, number: u64) -> BatchId {
        BatchId { sender: self.sender, number }
    }

    /// Returns the lowest number of an open batch, or the next number if no batch is open.
    pub(crate) fn settled_before(&self) -> u64 {
        let table = self.table.lock();
        table.open.first_key_value().map_or(table.next_number, |(number, _)| *number)
    }

    /// Sends `outcome` to the waiting clients of the batches with these numbers, and stops tracking the batches. Use it for an
    /// outcome that the Raft log will not deliver, such as a rejection by the primary. If some ops of a batch are already
    /// committed, its client gets `InDoubt` (the batch may or may not have run) instead.
    pub(crate) fn settle(&self, numbers: Range<u64>, outcome: BatchOutcome) {
        self.settle_in(&mut self.table.lock(), numbers, &BatchEnd::Settled(outcome));
    }

    fn settle_in(&self, table: &mut BatchTable, numbers: Range<u64>, end: &BatchEnd) {
        for (_, batch) in table.open.extract_if(numbers, |_, _| true) {
            let _ = batch.outcome.send(if batch.is_half_done { IN_DOUBT } else { end.clone() });
        }
    }

    fn clear(&self, table: &mut BatchTable, end: &BatchEnd) {
        self.settle_in(table, 0..u64::MAX, end);
        self.cleared.send_replace(());
    }

    pub(crate) fn record_entry(&self, term: u64, outcomes: &[(BatchId, LoggedOutcome)]) {
        let mut table = self.table.lock();
        if std::mem::replace(&mut table.term, term) != term {
            self.clear(&mut table, &BatchEnd::Missing);
        }
        for (id, outcome) in outcomes.iter().filter(|(id, _)| id.sender == self.sender) {
            if *outcome == LoggedOutcome::HalfDone {
                table.open.entry(id.number).and_modify(|batch| batch.is_half_done = true);
            } else if let Some(batch) = table.open.remove(&id.number) {
                table.answered += 1;
                let _ = batch.outcome.send(BatchEnd::Logged(*id, outcome.clone()));
            }
        }
    }

    /// Whether `outcomes` contains the final outcome of one of this node's open batches.
    pub(crate) fn awaits_any(&self, outcomes: &[(BatchId, LoggedOutcome)]) -> bool {
        let table = self.table.lock();
        let is_open = |id: &BatchId| id.sender == self.sender && table.open.contains_key(&id.number);
        outcomes.iter().any(|(id, outcome)| is_open(id) && *outcome != LoggedOutcome::HalfDone)
    }

    /// Records that this node has installed a snapshot that ends in `term`. The snapshot may have skipped the entries with the
    /// outcomes of open batches, so all of them get the outcome `InDoubt`.
    pub(crate) fn skip_to(&self, term: u64) {
        let mut table = self.table.lock();
        table.term = term;
        self.clear(&mut table, &IN_DOUBT);
    }

    /// Resolves all open batches as `InDoubt`: they may or may not have run. Call this when this node can no longer learn their
    /// outcomes from the log.
    pub(crate) fn give_up(&self) {
        self.clear(&mut self.table.lock(), &IN_DOUBT);
    }
}
