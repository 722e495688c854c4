//! Both ends of a [`Bundle`]: the node that sends its items, and the primary or the witness that answers.

use std::sync::Arc;
use std::time::Duration;

use causeway_protocol::causality::VersionVector;
use causeway_protocol::format::forwarding::{BatchOutcome, Bundle, BundleAnswer, ForwardedBatch};
use causeway_protocol::roles::legacy::{HeldOps, ReplyVerdict, Route, WriteTicket};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::TenureWrites;

/// How long a node waits for the ops of a bundle's sender. Then it declines, and the sender tries again.
const VECTOR_TIMEOUT: Duration = Duration::from_secs(1);

/// What an ordered write needs of a peer.
pub struct BundleItem {
    pub(super) ticket: WriteTicket,
    pub(super) kind: BundleItemKind,
}

pub(super) enum BundleItemKind {
    /// If the sender is dropped, the batch is in doubt.
    Batch(Arc<QueuedBatch>, oneshot::Sender<BatchOutcome>),
    /// If the sender is dropped, the peer has not confirmed.
    Witness(oneshot::Sender<()>),
}

/// A batch that waits for a bundle. Either the bundle takes it, or its write takes it back.
pub(super) struct QueuedBatch {
    batch: Mutex<Option<ForwardedBatch>>,
    size: usize,
    is_alone: bool,
}

impl QueuedBatch {
    pub(super) fn new(batch: ForwardedBatch) -> Self {
        Self { size: batch.size(), is_alone: batch.is_alone, batch: Mutex::new(Some(batch)) }
    }

    pub(super) fn take(&self) -> Option<ForwardedBatch> {
        self.batch.lock().take()
    }
}

impl BundleItem {
    pub fn size(&self) -> usize {
        if let BundleItemKind::Batch(batch, _) = &self.kind { batch.size } else { 0 }
    }

    pub fn is_alone(&self) -> bool {
        matches!(&self.kind, BundleItemKind::Batch(batch, _) if batch.is_alone)
    }

    pub async fn until_unwanted(&mut self) {
        match &mut self.kind {
            BundleItemKind::Batch(_, reply) => reply.closed().await,
            BundleItemKind::Witness(reply) => reply.closed().await,
        }
    }
}

impl TenureWrites {
    /// Makes a bundle of the items that are still wanted, and passes on their outcomes. `call` sends it once, and returns
    /// `None` if the peer may have got it but has not answered.
    pub async fn send_bundle<F>(&self, items: Vec<BundleItem>, call: impl FnOnce(Bundle) -> F)
    where
        F: Future<Output = Option<BundleAnswer>>,
    {
        let mut routing = self.roles.watch_routing();
        let present = routing.borrow().ticket;
        let (mut batches, mut replies, mut confirmations) = (Vec::new(), Vec::new(), Vec::new());
        for BundleItem { ticket, kind } in items {
            match kind {
                BundleItemKind::Batch(_, reply) if Some(ticket) != present => drop(reply.send(BatchOutcome::Declined)),
                BundleItemKind::Batch(batch, reply) if !reply.is_closed() => {
                    let Some(batch) = batch.take() else { continue };
                    batches.push(batch);
                    replies.push(reply);
                }
                BundleItemKind::Witness(reply) if Some(ticket) == present && !reply.is_closed() => {
                    confirmations.push(reply)
                }
                BundleItemKind::Batch(..) | BundleItemKind::Witness(_) => {}
            }
        }
        let Some(ticket) = present.filter(|_| !replies.is_empty() || !confirmations.is_empty()) else { return };
        self.views.hurry();
        let vector = self.views.latest().vector.clone();
        let answer = tokio::select! {
            answer = call(Bundle { tenure: ticket.tenure, vector, batches }) => answer,
            _ = routing.wait_for(|routing| routing.ticket != present) => None,
        };
        match answer {
            None => {}
            Some(BundleAnswer::Declined) => replies.into_iter().for_each(|it| drop(it.send(BatchOutcome::Declined))),
            Some(BundleAnswer::Accepted(vector, outcomes)) => {
                confirmations.into_iter().for_each(|confirmation| _ = confirmation.send(()));
                let may_reply = !replies.is_empty() && self.until_follower_has(ticket, &vector).await;
                for (reply, outcome) in replies.into_iter().zip(outcomes) {
                    if may_reply || !outcome.has_replies() {
                        let _ = reply.send(outcome);
                    }
                }
            }
        }
    }

    pub async fn answer_bundle(&self, Bundle { tenure, vector, batches }: Bundle) -> BundleAnswer {
        let ticket = self.roles.watch_routing().borrow().ticket;
        let Some(ticket) = ticket.filter(|ticket| ticket.tenure == tenure) else { return BundleAnswer::Declined };
        if timeout(VECTOR_TIMEOUT, self.until_follower_has(ticket, &vector)).await != Ok(true) {
            return BundleAnswer::Declined;
        }
        if batches.is_empty() {
            return BundleAnswer::Accepted(VersionVector::new(), Vec::new());
        }
        match self.try_open(false) {
            Ok(write) if write.ticket == ticket && !write.is_forwarded() => {
                let outcomes = join_all(batches.into_iter().map(|batch| write.run_here(batch))).await;
                self.views.hurry();
                BundleAnswer::Accepted(self.views.latest().vector.clone(), outcomes)
            }
            Err(Route::NoMajority) => {
                BundleAnswer::Accepted(VersionVector::new(), vec![BatchOutcome::NoMajority; batches.len()])
            }
            _ => BundleAnswer::Declined,
        }
    }

    /// Waits until this node has some ops. Returns `false` if it leaves the ticket's tenure first, or can't store them.
    async fn until_follower_has(&self, ticket: WriteTicket, ops: &VersionVector) -> bool {
        let mut views = self.views.subscribe();
        let mut routing = self.roles.watch_routing();
        loop {
            // The view comes first, and the lock keeps a change of the tenure out. So the next tenure begins with these ops.
            let view = views.borrow_and_update().clone();
            let held = HeldOps { vector: &view.vector, ancestry: &view.ancestry };
            let verdict = self.roles.lock().routing().at_follower(ticket, held, ops);
            if verdict != ReplyVerdict::Wait || view.read_only || self.health.refuses_peers() {
                return verdict == ReplyVerdict::Send;
            }
            tokio::select! {
                change = views.changed() => if change.is_err() { return false },
                _ = routing.changed() => {}
            }
        }
    }
}
