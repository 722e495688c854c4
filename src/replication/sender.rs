//! The sender, which executes the replica's *orders* for one peer. Each order asks for one push, or one chunk of a state transfer.
//!
//! Several pushes may be in flight, each on its own connection. The sender reports their outcomes in the order in which they began.
//! It begins no push while the pushes in flight together reach the *batch limit*, the size limit of one push. It sends a chunk of a
//! state transfer only when no push is in flight.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::SystemTime;

use causeway_node::{NodeHandle, Observer, PushAttempt, TransferProgress};
use causeway_protocol::causality::{Dot, NodeId, Origin};
use causeway_protocol::format::message;
use causeway_protocol::format::state_transfer::{ChunkAnswer, ChunkOutcome};
use causeway_protocol::replica::{LinkId, OpRange, Push, PushAnswer, SendOrder};
use causeway_storage::{BatchLimit, StoredOp};
use causeway_util::budget::{Budget, Reservation};
use reqwest::StatusCode;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{Instrument, Span};

use super::connection::CallBody;
use super::failure::PushFailure;
use super::state_transfer::{self, EncodedChunk, MAX_IDLE, MAX_WAIT, TransferPace, TransferSender};
use super::transport::Transport;

/// The lowest value to which the size limit of a push shrinks, for connections that are too slow for larger pushes.
const MIN_BATCH_BYTES: usize = 4 << 10;

/// If a push has a single op above this size, its body shares the op's bytes instead of copying them.
const MAX_COPIED_BYTES: usize = 1 << 20;

pub(super) struct Sender {
    link: LinkId,
    transport: Arc<Transport>,
    /// The pushes in flight, the oldest first.
    under_way: VecDeque<OpenPush>,
    handle: NodeHandle,
    observer: Arc<dyn Observer>,
    /// The current size limit of a push, or of a chunk of a state transfer. It is halved when a push times out without progress. If
    /// the push's size was the cause, every further push of that size would time out, too.
    limit: BatchLimit,
    /// The state transfer to the peer, if any.
    transfer: Option<TransferSender>,
    pace: TransferPace,
    /// An op that exceeds the peer's configured size limits. The peer gets a state transfer instead of that op.
    oversized: Option<Dot>,
    /// Counts the memory of large push bodies, so that a large write waits until that memory is free. A push itself never waits
    /// for this budget, because two nodes could then wait for each other.
    bodies: Arc<Budget>,
}

/// A push, ready to be sent.
struct EncodedPush {
    body: CallBody,
    ops: Vec<OpRange>,
}

/// A push whose outcome is not reported yet.
struct OpenPush {
    expected: Option<NodeId>,
    wanted: Vec<OpRange>,
    carried: Vec<OpRange>,
    bytes: usize,
    _memory: Reservation,
    span: Span,
    /// The one task that sends the push. Dropping the push aborts the task.
    exchange: JoinSet<Result<PushAnswer, PushFailure>>,
}

impl Sender {
    pub(super) fn new(link: LinkId, transport: Transport, handle: NodeHandle, observer: Arc<dyn Observer>) -> Self {
        Self {
            link,
            limit: transport.options.batch,
            pace: TransferPace::new(transport.options.state_bytes_per_second),
            transport: Arc::new(transport),
            under_way: VecDeque::new(),
            bodies: handle.memory_pool().budget(handle.memory_pool().size()),
            handle,
            observer,
            transfer: None,
            oversized: None,
        }
    }

    /// Sends the pushes and chunks that the replica asks for in `orders`, until the node stops.
    pub(super) async fn run(mut self, mut orders: mpsc::Receiver<SendOrder>) {
        loop {
            let has_capacity = self.under_way.iter().map(|push| push.bytes).sum::<usize>() < self.limit.bytes;
            let has_transfer = self.transfer.is_some();
            tokio::select! {
                biased;
                Some(outcome) = self.oldest_outcome() => self.end_oldest(outcome, &mut orders),
                order = orders.recv(), if has_capacity => match order {
                    Some(order) => self.carry_out(order).await,
                    None => return,
                },
                // The peer may be unreachable, and then only this timeout ends the transfer.
                () = sleep(MAX_IDLE), if has_transfer => self.give_up("the transfer was idle for too long"),
            }
        }
    }

    /// Waits for the outcome of the oldest push in flight. Returns `None` if there is no such push.
    async fn oldest_outcome(&mut self) -> Option<Result<PushAnswer, PushFailure>> {
        let ended = self.under_way.front_mut()?.exchange.join_next().await?;
        Some(ended.unwrap_or_else(|error| Err(PushFailure::unreadable(error))))
    }

    /// Reports the outcome of the oldest push to the replica. If that push has failed, reports all later pushes as failed, too,
    /// including those that are still queued in `orders`. The peer could not apply their ops without those of the failed push, and
    /// the replica retries only when it has the outcome of every push that it has asked for.
    fn end_oldest(&mut self, outcome: Result<PushAnswer, PushFailure>, orders: &mut mpsc::Receiver<SendOrder>) {
        let Some(push) = self.under_way.pop_front() else { return };
        if !push.carried.is_empty() {
            self.adapt(outcome.as_ref().err());
        }
        match outcome {
            Ok(answer) => {
                let carried = push.carried.iter().map(|range| range.origin.dot(range.last)).collect();
                self.record_attempt(push.expected, push.carried, Ok(&answer), push.span);
                self.handle.answered(self.link, carried, answer);
            }
            Err(failure) => {
                if let PushFailure::Unexpected(StatusCode::PAYLOAD_TOO_LARGE, _) = failure {
                    self.oversized = push.carried.first().map(|range| range.origin.dot(range.last));
                }
                // Drop the queued pushes before reporting the failure. Once the replica learns of the failure, it may queue a
                // retry, and that retry must stay in the queue.
                let not_begun = std::iter::from_fn(|| orders.try_recv().ok()).count();
                for push in std::iter::once(push).chain(std::mem::take(&mut self.under_way)) {
                    // If the push was empty, report the failure for the ops that the peer still lacks (`wanted`).
                    let about = if push.carried.is_empty() { push.wanted } else { push.carried };
                    self.record_attempt(push.expected, about, Err(&failure), push.span);
                    self.handle.send_failed(self.link, failure.rejection());
                }
                (0..not_begun).for_each(|_| self.handle.send_failed(self.link, None));
            }
        }
    }

    async fn carry_out(&mut self, mut order: SendOrder) {
        if let Some(Dot { origin, counter }) = self.oversized {
            order.state |= !order.probe && order.ops.iter().any(|ops| ops.origin == origin && ops.first <= counter);
        }
        if let Some(transfer) = &mut self.transfer {
            transfer.pin.take_if(|_| !self.handle.has_capacity_for_backlogs());
        }
        let transfer = self.transfer.as_ref();
        if transfer.is_some_and(|transfer| order.push.to.is_some_and(|to| to != transfer.progress.peer)) {
            self.give_up("another node has this address");
        } else if transfer.is_some_and(|transfer| transfer.is_stuck(self.transport.options.stuck_timeout)) {
            self.give_up("the transfer made no progress for too long");
        } else if !order.state && transfer.is_some_and(|transfer| self.is_over(transfer, &order)) {
            // End the state transfer now, because the log can't be trimmed past the transfer's snapshot while it lasts.
            self.give_up("the transfer is not needed any more");
        }
        match order.push.to {
            // The peer's id (`push.to`) is always known if the order is for a state transfer: the peer has reported its id together
            // with its version vector.
            Some(peer) if order.state && self.under_way.is_empty() && self.wait_for_turn().await => {
                self.chunk(peer, order).await
            }
            _ => self.push(order).await,
        }
    }

    /// Whether the peer no longer needs the state transfer, for example because another node has sent it all keys.
    fn is_over(&self, transfer: &TransferSender, order: &SendOrder) -> bool {
        let gets_ops = !order.probe && !order.ops.is_empty();
        let view = self.handle.view();
        // If the peer itself asks for a state transfer, it still needs one, whichever ops it has or is about to get.
        let link = view.links.get(self.link.0).filter(|link| !link.wants_state);
        link.is_some_and(|link| gets_ops || view.has(link, transfer.vector()))
    }

    /// Waits until the next chunk may be sent, but at most [`MAX_WAIT`]. Returns whether the chunk may be sent now.
    async fn wait_for_turn(&self) -> bool {
        if self.transfer.is_none() && is_receiving_state(&self.handle, self.link) {
            // The peer is receiving another transfer, and would decline this one. So don't begin it: taking its snapshot could make
            // this node's commits wait until the LSM tree has flushed.
            sleep(MAX_WAIT).await;
            return false;
        }
        let (until, is_turn) = self.pace.turn(Instant::now());
        sleep_until(until).await;
        is_turn
    }

    /// Begins a push, with or without ops. If `order` asks for a chunk of a state transfer, which can't be sent yet, the push has no
    /// ops.
    async fn push(&mut self, order: SendOrder) {
        let SendOrder { push, ops: wanted, probe, state, .. } = order;
        let expected = push.to;
        let (batch, span) = self.batch(push, wanted.clone(), probe || state).await;
        let (bytes, carried) = batch.as_ref().map_or((0, Vec::new()), |batch| (batch.body.len(), batch.ops.clone()));
        let transport = self.transport.clone();
        let handle = self.handle.clone();
        let link = self.link;
        let send = async move {
            let began = Instant::now();
            let answer = transport.push(batch?.body).await?;
            if probe {
                handle.record_round_trip(link, began.elapsed());
            }
            Ok(answer)
        };
        let mut exchange = JoinSet::new();
        exchange.spawn(send.instrument(span.clone()));
        let mut memory = self.bodies.new_reservation(MAX_COPIED_BYTES);
        memory.resize(bytes);
        self.under_way.push_back(OpenPush { expected, wanted, carried, bytes, _memory: memory, span, exchange });
    }

    /// Sends the next chunk of the state transfer to `peer`.
    async fn chunk(&mut self, peer: NodeId, order: SendOrder) {
        let span = self.transfer.as_ref().map_or_else(|| state_transfer::span(peer), |transfer| transfer.span.clone());
        let outcome = self.try_chunk(peer, order.push, &span).instrument(span.clone()).await;
        let (about, answer) = match &outcome {
            Ok(ChunkAnswer { answer, .. }) => (Vec::new(), Ok(answer)),
            Err(failure) => (order.ops, Err(failure)),
        };
        self.record_attempt(Some(peer), about, answer, Span::none());
        match outcome {
            Ok(ChunkAnswer { answer, outcome }) => {
                self.handle.chunk_answered(self.link, answer, !matches!(outcome, ChunkOutcome::Busy { .. }));
            }
            Err(failure) => self.handle.send_failed(self.link, failure.rejection()),
        }
    }

    async fn try_chunk(&mut self, peer: NodeId, push: Push, span: &Span) -> Result<ChunkAnswer, PushFailure> {
        let is_new = self.transfer.is_none();
        let mut transfer = match self.transfer.take() {
            Some(transfer) => transfer,
            None => TransferSender::begin(&self.handle, peer, span.clone()).await?,
        };
        let chunk = transfer.next(push, self.pace.chunk_bytes(self.limit.bytes)).await;
        self.handle.transfers().set_sending(self.link, Some(transfer.progress));
        self.transfer = Some(transfer);
        let chunk = chunk?;
        let outcome = self.transport.chunk(chunk.body.clone(), chunk.is_last).await;
        self.pace.sent(chunk.body.len(), Instant::now());
        self.adapt(outcome.as_ref().err());
        let answer = outcome?;
        self.chunk_answered(&chunk, &answer.outcome, is_new)?;
        Ok(answer)
    }

    /// Handles the peer's response to a chunk: advances the state transfer, or ends it. `is_new` is true if this chunk is the first
    /// that the transfer has sent.
    fn chunk_answered(
        &mut self,
        chunk: &EncodedChunk,
        outcome: &ChunkOutcome,
        is_new: bool,
    ) -> Result<(), PushFailure> {
        let next_turn = self.pace.next_turn(Instant::now());
        let Some(transfer) = &mut self.transfer else { return Ok(()) };
        if transfer.is_spent(outcome) {
            self.give_up("the peer has ended it");
            return Ok(());
        }
        let peer = transfer.progress.peer;
        let is_first = transfer.progress.bytes == 0;
        let has_moved = transfer.goes_on(chunk, outcome, next_turn);
        if let ChunkOutcome::Busy { with } = outcome {
            tracing::debug!(%peer, %with, "the peer is busy with another state transfer");
            // The peer is busy with a transfer from the node `with`. Normally, that ends this transfer. But if `with` is this node,
            // and this transfer has sent chunks before, the peer may only be processing an earlier copy of this chunk, whose
            // response was lost. In that case, keep the transfer.
            if is_new || *with != self.handle.members().own {
                self.end_transfer();
            } else {
                transfer.record_busy_peer();
            }
            return Ok(());
        }
        if !has_moved {
            return Err(PushFailure::NotTaken);
        }
        self.handle.transfers().record_sent(chunk.keys, chunk.body.len() as u64);
        let TransferProgress { keys, bytes, all_keys, .. } = transfer.progress;
        if is_first && (chunk.is_last || *outcome != ChunkOutcome::All) {
            tracing::info!(
                %peer,
                keys = all_keys,
                "node{peer} needs a state transfer: sending it this node's full state, about {all_keys} keys"
            );
        }
        if *outcome == ChunkOutcome::All {
            let seconds = transfer.seconds();
            tracing::info!(%peer, keys, bytes, seconds, "node{peer} has received this node's state after {seconds:.1} s: {keys} keys, {bytes} bytes");
            self.end_transfer();
        } else {
            self.handle.transfers().set_sending(self.link, Some(transfer.progress));
        }
        Ok(())
    }

    /// Abandons the state transfer, and logs the reason.
    fn give_up(&mut self, why: &str) {
        let Some(transfer) = &self.transfer else { return };
        let TransferProgress { peer, keys, bytes, .. } = transfer.progress;
        let _entered = transfer.span.record("causeway.given_up", why).clone().entered();
        tracing::info!(%peer, keys, bytes, why, "the state transfer to node{peer} was aborted: {why}");
        self.end_transfer();
    }

    fn end_transfer(&mut self) {
        self.transfer = None;
        self.oversized = None;
        self.handle.transfers().set_sending(self.link, None);
    }

    /// Reads and encodes the ops to send, and begins the tracing span of the attempt. Uses a blocking thread only if the ops must
    /// be read from the disk.
    async fn batch(&self, push: Push, wanted: Vec<OpRange>, probe: bool) -> (Result<EncodedPush, PushFailure>, Span) {
        if wanted.is_empty() {
            return (Ok(EncodedPush { body: encode(&push, &[]), ops: wanted }), Span::none());
        }
        let handle = self.handle.clone();
        let limit = self.limit;
        let observer = self.observer.clone();
        let url = self.transport.url.clone();
        let is_in_memory = handle.disk().has_ops_in_memory(&wanted);
        let read = move || {
            let stored = if probe { Ok(Vec::new()) } else { handle.disk().ops(&wanted, limit) };
            let batch = stored.map(|stored| {
                let ops = ranges(stored.iter().map(|op| op.dot));
                EncodedPush { body: encode(&push, &stored), ops }
            });
            let carried = batch.as_ref().ok().map(|batch| &batch.ops).filter(|ops| !ops.is_empty());
            let span = observer.trying(push.to, &url, carried.unwrap_or(&wanted));
            (batch.map_err(PushFailure::unreadable), span)
        };
        let batch = if is_in_memory {
            catch_unwind(AssertUnwindSafe(read)).map_err(|_| "the read panicked".to_owned())
        } else {
            tokio::task::spawn_blocking(read).await.map_err(|error| error.to_string())
        };
        batch.unwrap_or_else(|error| (Err(PushFailure::Unreadable(error)), Span::none()))
    }

    /// Adapts the size limit of pushes and chunks to the outcome of the last one: a success doubles it, up to the configured limit,
    /// and a stall halves it.
    fn adapt(&mut self, failure: Option<&PushFailure>) {
        let BatchLimit { ops, bytes } = self.limit;
        let full = self.transport.options.batch;
        match failure {
            None => {
                let ops = ops.saturating_mul(2);
                let bytes = bytes.saturating_mul(2);
                self.limit = BatchLimit { ops: ops.min(full.ops), bytes: bytes.min(full.bytes) };
            }
            Some(PushFailure::Stalled(_)) => {
                self.limit = BatchLimit { ops: (ops / 2).max(1), bytes: (bytes / 2).max(MIN_BATCH_BYTES) };
            }
            Some(_) => {}
        }
    }

    fn record_attempt(
        &self,
        expected: Option<NodeId>,
        ops: Vec<OpRange>,
        outcome: Result<&PushAnswer, &PushFailure>,
        span: Span,
    ) {
        let contacts = self.handle.contacts();
        contacts.tried(self.link, outcome.err().map(PushFailure::to_string));
        // Log the incompatible version here. If the peer already counts as unreachable for another reason, no other log line would
        // name this cause.
        if let Err(failure @ PushFailure::Incompatible) = outcome
            && contacts.record_incompatible(self.link)
        {
            tracing::warn!("the peer at {} counts as unreachable: {failure}", self.transport.url);
        }
        let (node, error) = match outcome {
            Ok(answer) => (Some(answer.receiver.node), None),
            Err(failure) => (expected, Some((failure.error_type(), failure.to_string()))),
        };
        self.observer.tried(&PushAttempt {
            link: self.link,
            node,
            address: self.transport.url.clone(),
            ended: SystemTime::now(),
            ops,
            error,
            span,
        });
    }
}

/// Whether the peer is reachable, and reports that it is receiving a state transfer that makes progress.
fn is_receiving_state(node: &NodeHandle, link: LinkId) -> bool {
    node.view().links.get(link.0).is_some_and(|link| link.is_receiving_state && link.unreachable_since.is_none())
}

fn encode(push: &Push, ops: &[StoredOp]) -> CallBody {
    match ops {
        [large] if large.bytes.len() > MAX_COPIED_BYTES => CallBody(message::encode_push_sharing(push, &large.bytes)),
        _ => message::encode_push(push, &Vec::from_iter(ops.iter().map(|op| &op.bytes))).into(),
    }
}

/// Returns one range of counters for each origin of these dots. That is exact, because a push has each origin's ops in order and
/// without gaps.
fn ranges(dots: impl Iterator<Item = Dot>) -> Vec<OpRange> {
    let mut ranges: BTreeMap<Origin, OpRange> = BTreeMap::new();
    for Dot { origin, counter } in dots {
        let range = ranges.entry(origin).or_insert(OpRange { origin, first: counter, last: counter });
        range.last = counter;
    }
    ranges.into_values().collect()
}
