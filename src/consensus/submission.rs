//! Takes the batches of this node's clients to the primary, and waits for their outcomes.
//!
//! Batches that wait at the same time share a bundle. A bundle leaves at once if none is under way. Otherwise it waits for an
//! answer, or for a moment. So a long link has evenly spaced bundles, and no batch waits for another's round trip.
//!
//! The answer only says that the primary has the bundle. Without an answer, the node sends the same bundle again, and the primary
//! recognizes it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use causeway_protocol::format::forwarding::{BatchOutcome, ForwardedBatch};
use causeway_protocol::format::group::calls::{GroupAnswer, GroupCall, ProposalBundle};
use causeway_protocol::format::group::{BatchId, LoggedOutcome, VoterId};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use crate::context::{CALL_TIMEOUT, disk_timeout, encode};
use crate::open_batches::OutcomeSender;
use crate::seat::Seat;
use crate::{CallFailure, Primacy, WriteRoute};

/// The limits of the bundles under way. One bundle may have more bytes.
const MAX_BUNDLES: usize = 48;
const MAX_BYTES: usize = 48 << 20;
/// A bundle of this size takes no more batches.
const FULL_BYTES: usize = 256 << 10;
const SPACING: Duration = Duration::from_millis(2);

/// How often a bundle, or a request for replies, is sent to a primary that seems to be there.
const MAX_ATTEMPTS: usize = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A batch that waits for a bundle. Either the bundle takes it, or its client takes it back.
pub(crate) struct WaitingBatch {
    primacy: Primacy,
    content: Mutex<Option<(ForwardedBatch, OutcomeSender)>>,
}

/// Runs a batch at the primary. If `unwanted` is ready while the batch still waits for a bundle, it counts as declined.
pub(crate) async fn submit(
    seat: &Seat,
    primacy: Primacy,
    batch: ForwardedBatch,
    unwanted: impl Future<Output = ()>,
) -> BatchOutcome {
    let (sender, outcome) = oneshot::channel();
    let outcome = if primacy.voter == seat.state.own {
        let Some(leadership) = seat.leadership(primacy.term) else { return BatchOutcome::Declined };
        if let Some(id) = seat.state.open.open(primacy.term, [sender]) {
            leadership.start(id, batch);
        }
        outcome.await
    } else {
        let waiting = Arc::new(WaitingBatch { primacy, content: Mutex::new(Some((batch, sender))) });
        if seat.waiting.send(waiting.clone()).is_err() {
            return BatchOutcome::Declined;
        }
        let mut outcome = pin!(outcome);
        tokio::select! {
            biased;
            () = until_given_up(seat, unwanted) => {
                if waiting.content.lock().take().is_some() {
                    return BatchOutcome::Declined;
                }
                outcome.await
            }
            outcome = &mut outcome => outcome,
        }
    };
    match outcome {
        Ok((_, LoggedOutcome::Final(outcome))) => outcome,
        Ok((id, LoggedOutcome::KeptBy(keeper))) => fetch(seat, id, keeper).await.unwrap_or(BatchOutcome::InDoubt),
        Ok((_, LoggedOutcome::HalfDone)) | Err(_) => BatchOutcome::InDoubt,
    }
}

async fn until_given_up(seat: &Seat, unwanted: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        () = unwanted => {}
        () = seat.state.until_ended() => {}
    }
}

async fn fetch(seat: &Seat, id: BatchId, keeper: VoterId) -> Option<BatchOutcome> {
    if keeper == seat.state.own {
        return seat.state.kept.take(id);
    }
    let url = seat.url_of(keeper);
    for _ in 0..MAX_ATTEMPTS {
        let request = seat.state.request(keeper, GroupCall::FetchReplies(id));
        match seat.state.context.call(&url, request, 0, CALL_TIMEOUT).await {
            Ok(GroupAnswer::Outcome(_, outcome)) => {
                let (context, request) =
                    (seat.state.context.clone(), seat.state.request(keeper, GroupCall::DropReplies(id)));
                tokio::spawn(async move { context.call(&url, request, 0, CALL_TIMEOUT).await });
                return Some(outcome);
            }
            Ok(_) => return None,
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
    None
}

pub(crate) async fn keep_sending(seat: Arc<Seat>, mut waiting: mpsc::UnboundedReceiver<Arc<WaitingBatch>>) {
    // Each task returns the bytes of its bundle.
    let mut bundles = JoinSet::<usize>::new();
    let (mut bytes_under_way, mut last_sent, mut next) = (0, Instant::now(), None);
    loop {
        if next.is_none() {
            next = waiting.recv().await;
        }
        let Some(primacy) = next.as_ref().map(|first| first.primacy) else { return };
        if let Ok(Some(Ok(bytes))) = timeout_at(last_sent + SPACING, bundles.join_next()).await {
            bytes_under_way -= bytes;
        }
        while let Some(Ok(bytes)) = bundles.try_join_next() {
            bytes_under_way -= bytes;
        }
        while (bundles.len() >= MAX_BUNDLES || bytes_under_way >= MAX_BYTES)
            && let Some(Ok(bytes)) = bundles.join_next().await
        {
            bytes_under_way -= bytes;
        }
        let (mut batches, mut bytes) = (Vec::new(), 0);
        while let Some(item) = next.take_if(|item| item.primacy == primacy && bytes < FULL_BYTES) {
            batches.extend(item.content.lock().take().inspect(|(batch, _)| bytes += batch.size()));
            next = waiting.try_recv().ok();
        }
        if !batches.is_empty() {
            let seat = seat.clone();
            bundles.spawn(async move {
                send_bundle(&seat, primacy, batches, bytes).await;
                bytes
            });
            (bytes_under_way, last_sent) = (bytes_under_way + bytes, Instant::now());
        }
    }
}

async fn send_bundle(seat: &Seat, primacy: Primacy, batches: Vec<(ForwardedBatch, OutcomeSender)>, bytes: usize) {
    let (context, open) = (&seat.state.context, &seat.state.open);
    let (batches, outcomes): (Vec<_>, Vec<_>) = batches.into_iter().unzip();
    let mut cleared = open.cleared.subscribe();
    let Some(first) = open.open(primacy.term, outcomes) else { return };
    let numbers = first.number..first.number + batches.len() as u64;
    if context.route() != WriteRoute::Primary(primacy) {
        return open.settle(numbers, &BatchOutcome::Declined);
    }
    context.host.hurry();
    let vector = context.host.readable();
    let bundle = ProposalBundle { term: primacy.term, first, settled_before: open.settled_before(), vector, batches };
    let request = encode(seat.state.request(primacy.voter, GroupCall::Propose(bundle)), bytes).await;
    tokio::select! {
        biased;
        _ = cleared.changed() => {}
        sent = send_until_taken(seat, primacy, request) => {
            if let Err(outcome) = sent {
                open.settle(numbers, &outcome);
            }
        }
    }
}

/// The error is the outcome of all batches in the bundle.
async fn send_until_taken(seat: &Seat, primacy: Primacy, request: Bytes) -> Result<(), BatchOutcome> {
    let context = &seat.state.context;
    let url = seat.url_of(primacy.voter);
    for attempt in 0..MAX_ATTEMPTS {
        let answer = context.call_encoded(&url, request.clone(), disk_timeout(request.len())).await;
        if answer == Err(CallFailure::Unanswered) {
            *seat.unanswered.lock() = Some((primacy.voter, Instant::now()));
        }
        match answer {
            Ok(GroupAnswer::Accepted) => return Ok(()),
            // After an attempt without an answer, a refusal proves nothing.
            Ok(_) | Err(CallFailure::NotDelivered) if attempt == 0 => return Err(BatchOutcome::Declined),
            Ok(_) | Err(_) => sleep(RETRY_PAUSE).await,
        }
        // If the primary is gone, the next term will settle the batches.
        let _ = context.view.subscribe().wait_for(|view| view.route == WriteRoute::Primary(primacy)).await;
    }
    tracing::warn!("commands are in doubt, because node {} does not answer them", primacy.voter.node);
    Err(BatchOutcome::InDoubt)
}
