//! Sends the batches of this node's clients to the primary, and waits for their outcomes.
//!
//! Batches that wait at the same time share a bundle. A bundle is sent at once if no other is in flight. Otherwise it waits for a
//! response, but for at most [`SPACING`]. So bundles are evenly spaced on a high-latency link, and no batch waits for the round
//! trip of another batch.
//!
//! Most clients write again as soon as they have a reply. So after an entry has answered several of them, the next bundle waits
//! briefly for their batches.
//!
//! The response only says that the primary has the bundle. Without a response, the node sends the same bundle again, and the
//! primary detects the duplicate.

use std::collections::VecDeque;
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
use crate::early_apply::{CONFIRMATION_TIMEOUT, may_send_again};
use crate::host::CallFailure;
use crate::member::{RaftMember, WaitingBatch};
use crate::open_batches::{BatchEnd, OutcomeSender};
use crate::pipeline::MIN_AWAITED_BATCHES;
use crate::state::MemberState;
use crate::view::{LeaderId, WriteRoute};

/// The limits on the number and the total size of the bundles in flight. The bundle that was sent last may take the total over the
/// size limit.
const MAX_BUNDLES: usize = 48;
const MAX_BYTES: usize = 48 << 20;
/// No further batch is added to a bundle that has reached this size.
const FULL_BYTES: usize = 256 << 10;
const SPACING: Duration = Duration::from_millis(2);
/// How long a bundle waits for the next batches of the clients that have just got their replies.
const MAX_GATHERING: Duration = Duration::from_micros(500);

/// The maximum number of attempts to send a bundle, or a request for replies, to a primary that seems to be reachable.
const MAX_ATTEMPTS: usize = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(250);
const CONFIRMATION_PAUSE: Duration = Duration::from_millis(20);
/// After this time, the node stops retrying to fetch replies that were too large for their entry. A client should not wait much
/// longer for its replies than it would wait for a new primary.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a batch at the primary. If the future `unwanted` completes before the batch is put into a bundle, the batch does not run,
/// and the outcome is `Declined`.
pub(crate) async fn submit(
    member: &RaftMember,
    leader: LeaderId,
    batch: ForwardedBatch,
    unwanted: impl Future<Output = ()>,
) -> BatchOutcome {
    let (sender, outcome) = oneshot::channel();
    let outcome = if leader.voter == member.state.own {
        let Some(leadership) = member.leadership(leader.term) else { return BatchOutcome::Declined };
        if let Some(id) = member.state.open.open(leader.term, [sender]) {
            leadership.start(id, batch);
        }
        outcome.await
    } else {
        let waiting = Arc::new(WaitingBatch { leader, content: Mutex::new(Some((batch, sender))) });
        if member.waiting.send(waiting.clone()).is_err() {
            return BatchOutcome::Declined;
        }
        let mut outcome = pin!(outcome);
        tokio::select! {
            biased;
            () = until_given_up(member, unwanted) => {
                if waiting.content.lock().take().is_some() {
                    return BatchOutcome::Declined;
                }
                outcome.await
            }
            outcome = &mut outcome => outcome,
        }
    };
    match outcome {
        Ok(BatchEnd::Logged(_, LoggedOutcome::Final(outcome)) | BatchEnd::Settled(outcome)) => outcome,
        Ok(BatchEnd::Logged(id, LoggedOutcome::KeptBy(keeper))) => {
            fetch(member, id, keeper).await.unwrap_or(BatchOutcome::InDoubt)
        }
        Ok(BatchEnd::Missing) if Box::pin(confirm_missing(member, leader)).await => BatchOutcome::Declined,
        Ok(BatchEnd::Missing | BatchEnd::Logged(_, LoggedOutcome::HalfDone)) | Err(_) => BatchOutcome::InDoubt,
    }
}

/// Waits until no node can still apply an uncommitted entry of `leader`'s term with a batch of this node. Returns `false` after a
/// timeout.
async fn confirm_missing(member: &RaftMember, leader: LeaderId) -> bool {
    let MemberState { context, journal, inherited_term, .. } = &*member.state;
    let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
    while Instant::now() < deadline {
        if context.options.needs_majority
            || *inherited_term.lock() == Some(leader.term)
            || may_send_again(&journal.log.lock(), &context.peers.lock(), leader)
        {
            return true;
        }
        sleep(CONFIRMATION_PAUSE).await;
    }
    false
}

async fn until_given_up(member: &RaftMember, unwanted: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        () = unwanted => {}
        () = member.state.until_ended() => {}
    }
}

async fn fetch(member: &RaftMember, id: BatchId, keeper: VoterId) -> Option<BatchOutcome> {
    if keeper == member.state.own {
        return member.state.kept.take(id);
    }
    let (address, began) = (member.address_of(keeper), Instant::now());
    for _ in (0..MAX_ATTEMPTS).take_while(|_| began.elapsed() < FETCH_TIMEOUT) {
        let request = member.state.request(keeper, GroupCall::FetchReplies(id));
        match member.state.context.call(&address, request, 0, CALL_TIMEOUT).await {
            Ok(GroupAnswer::Outcome(_, outcome)) => {
                let context = member.state.context.clone();
                let request = member.state.request(keeper, GroupCall::DropReplies(id));
                tokio::spawn(async move { context.call(&address, request, 0, CALL_TIMEOUT).await });
                return Some(outcome);
            }
            Ok(_) => return None,
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
    None
}

pub(crate) async fn keep_sending(member: Arc<RaftMember>, mut waiting: mpsc::UnboundedReceiver<Arc<WaitingBatch>>) {
    // Each task sends one bundle, and returns the size of that bundle.
    let mut bundles = JoinSet::<usize>::new();
    let mut bytes_under_way = 0;
    let mut last_sent = Instant::now();
    let mut next = VecDeque::new();
    loop {
        if next.is_empty() {
            next.extend(waiting.recv().await);
        }
        let Some(leader) = next.front().map(|first| first.leader) else { return };
        let (awaited, deadline) = (member.state.open.take_answered(), Instant::now() + MAX_GATHERING);
        while awaited >= MIN_AWAITED_BATCHES
            && next.len() < awaited
            && let Ok(Some(batch)) = timeout_at(deadline, waiting.recv()).await
        {
            next.push_back(batch);
        }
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
        let mut batches = Vec::new();
        let mut bytes = 0;
        next.extend(std::iter::from_fn(|| waiting.try_recv().ok()));
        while let Some(item) = next.pop_front_if(|item| item.leader == leader && bytes < FULL_BYTES) {
            batches.extend(item.content.lock().take().inspect(|(batch, _)| bytes += batch.size()));
        }
        if !batches.is_empty() {
            let member = member.clone();
            bundles.spawn(async move {
                send_bundle(&member, leader, batches, bytes).await;
                bytes
            });
            (bytes_under_way, last_sent) = (bytes_under_way + bytes, Instant::now());
        }
    }
}

async fn send_bundle(
    member: &RaftMember,
    leader: LeaderId,
    batches: Vec<(ForwardedBatch, OutcomeSender)>,
    bytes: usize,
) {
    let context = &member.state.context;
    let open = &member.state.open;
    let (batches, outcomes): (Vec<_>, Vec<_>) = batches.into_iter().unzip();
    let mut cleared = open.cleared.subscribe();
    let Some(first) = open.open(leader.term, outcomes) else { return };
    let numbers = first.number..first.number + batches.len() as u64;
    if context.route() != WriteRoute::Primary(leader) {
        return open.settle(numbers, BatchOutcome::Declined);
    }
    let vector = context.host.readable();
    context.hurry_with(&vector);
    let bundle = ProposalBundle { term: leader.term, first, settled_before: open.settled_before(), vector, batches };
    let request = encode(member.state.request(leader.voter, GroupCall::Propose(bundle)), bytes).await;
    tokio::select! {
        biased;
        _ = cleared.changed() => {}
        sent = send_until_taken(member, leader, request) => {
            if let Err(outcome) = sent {
                open.settle(numbers, outcome);
            }
        }
    }
}

/// Sends a bundle until the primary accepts it. If the node gives up, the error is the outcome of all batches in the bundle.
async fn send_until_taken(member: &RaftMember, leader: LeaderId, request: Vec<Bytes>) -> Result<(), BatchOutcome> {
    let context = &member.state.context;
    let address = member.address_of(leader.voter);
    let timeout = disk_timeout(request.iter().map(Bytes::len).sum());
    for attempt in 0..MAX_ATTEMPTS {
        let answer = context.call_encoded(leader.voter.node, &address, request.clone(), timeout).await;
        if answer == Err(CallFailure::Unanswered) {
            *member.unanswered.lock() = Some((leader, Instant::now()));
        }
        match answer {
            Ok(GroupAnswer::Accepted) => return Ok(()),
            // Only a rejection of the first attempt proves that no batch has run. Later, an earlier attempt may have arrived
            // although its response was lost.
            Ok(_) | Err(CallFailure::NotDelivered) if attempt == 0 => return Err(BatchOutcome::Declined),
            Ok(_) | Err(_) => sleep(RETRY_PAUSE).await,
        }
        // Retry only while the node is still routing writes to this primary. If the primary is gone, this wait never completes. The
        // caller cancels it when an entry of the next term decides the outcome of the batches.
        let _ = context.view.subscribe().wait_for(|view| view.route == WriteRoute::Primary(leader)).await;
    }
    tracing::warn!("commands are in doubt, because node {} does not reply to them", leader.voter.node);
    Err(BatchOutcome::InDoubt)
}
