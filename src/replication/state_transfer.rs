//! State transfer, sending side: this node's state at one instant, and how much of it the peer has.
//!
//! Promises: while the transfer is open, the log keeps all ops since that instant, so that the peer can get them afterwards. The
//! exception is a disk that is short of free space. Threads that serve requests don't read chunks. The transfer continues from
//! the position that the peer last reported, so partitions and restarts skip no record. This module must not decide when to
//! transfer a state: the replica does.
//!
//! The last chunk is empty, so that the sender can drop its snapshot before it sends that chunk. The peer can take minutes to
//! respond, and the snapshot would keep all values that are overwritten meanwhile.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use causeway_node::{NodeHandle, TransferProgress, wall_now};
use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::backup::count_keys;
use causeway_protocol::format::state_transfer::{self, ChunkOutcome, StateHead};
use causeway_protocol::replica::Push;
use causeway_protocol::types::Address;
use causeway_storage::{BatchLimit, LogPin, Snapshot};
use tokio::time::Instant;
use tracing::field::Empty;
use tracing::{Span, info_span};

use super::calls::unique_number;
use super::failure::PushFailure;

/// The sender aborts a transfer if the replica asks for no push or chunk for this long.
pub(super) const MAX_IDLE: Duration = Duration::from_secs(60);

/// The maximum number of records in one chunk.
const MAX_KEYS: usize = 1 << 16;

/// The longest time that the sender delays a chunk for the rate limit. After that, it sends an empty push instead, because each
/// response carries the receiver's peer state, which would otherwise become outdated. Chunks are sized to take at most this long at
/// the configured rate.
pub(super) const MAX_WAIT: Duration = Duration::from_millis(250);

pub(super) struct TransferSender {
    id: u64,
    /// `None` once the peer has all records.
    snapshot: Option<Arc<dyn Snapshot>>,
    head: Arc<StateHead>,
    /// The next chunk begins after this record.
    after: Option<Address>,
    pub(super) progress: TransferProgress,
    began: Instant,
    /// The time since which the transfer has made no progress, not counting waits for the rate limit.
    waits_since: Instant,
    pub(super) span: Span,
    /// Keeps the log from trimming the ops that are newer than the snapshot. `None` if the disk has run short of free space.
    pub(super) pin: Option<LogPin>,
}

/// The span of a whole transfer. It has its own trace, because it may carry many writes.
pub(super) fn span(peer: NodeId) -> Span {
    info_span!(
        parent: None,
        "state-transfer",
        otel.name = format!("state-transfer node{peer}"),
        otel.kind = "client",
        causeway.given_up = Empty,
        causeway.peer = i64::from(peer.0),
        causeway.keys = Empty,
        causeway.bytes = Empty,
    )
}

impl Drop for TransferSender {
    fn drop(&mut self) {
        self.span
            .record("causeway.keys", self.progress.keys as i64)
            .record("causeway.bytes", self.progress.bytes as i64);
    }
}

pub(super) struct EncodedChunk {
    pub(super) body: Bytes,
    pub(super) is_last: bool,
    pub(super) keys: u64,
    after: Option<Address>,
}

impl TransferSender {
    /// Begins a transfer of the current state. Dropping the result ends the transfer and its span.
    pub(super) async fn begin(handle: &NodeHandle, peer: NodeId, span: Span) -> Result<Self, PushFailure> {
        // Pin the log before taking the snapshot, so that no op is trimmed that the snapshot does not include.
        let pin = handle.disk().pin_log();
        let snapshot = handle.lasting_snapshot().await.map_err(PushFailure::unreadable)?;
        let Some(head) = handle.state_head(&*snapshot).await else {
            return Err(PushFailure::Unreadable("the newest commit is not published".to_owned()));
        };
        Ok(Self::of_snapshot(snapshot, head, pin, peer, span))
    }

    fn of_snapshot(snapshot: Arc<dyn Snapshot>, head: StateHead, pin: LogPin, peer: NodeId, span: Span) -> Self {
        let progress = TransferProgress { peer, began: wall_now(), keys: 0, bytes: 0, all_keys: head.keys };
        let now = Instant::now();
        let (id, snapshot, head) = (unique_number(), Some(snapshot), Arc::new(head));
        Self { id, snapshot, head, after: None, progress, began: now, waits_since: now, span, pin: Some(pin) }
    }

    /// The version vector of the snapshot that is being transferred.
    pub(super) fn vector(&self) -> &VersionVector {
        &self.head.vector
    }

    pub(super) fn seconds(&self) -> f64 {
        self.began.elapsed().as_secs_f64()
    }

    pub(super) fn is_stuck(&self, timeout: Duration) -> bool {
        self.waits_since.elapsed() >= timeout
    }

    /// Records that the peer is still processing the chunk that was sent last.
    pub(super) fn record_busy_peer(&mut self) {
        self.waits_since = self.waits_since.max(Instant::now());
    }

    /// Reads the next chunk of the state transfer. `bytes` is its approximate size.
    pub(super) async fn next(&mut self, push: Push, bytes: usize) -> Result<EncodedChunk, PushFailure> {
        let id = self.id;
        let snapshot = self.snapshot.clone();
        let head = self.head.clone();
        let after = self.after.clone();
        let read = tokio::task::spawn_blocking(move || {
            let found = snapshot.map(|snapshot| snapshot.chunk(after.as_ref(), BatchLimit { ops: MAX_KEYS, bytes }));
            let keys = found.transpose().map_err(PushFailure::unreadable)?.map(|found| found.keys).unwrap_or_default();
            let head = after.is_none().then_some(&*head);
            let body = state_transfer::encode_chunk(&push, id, after.as_ref(), head, &keys, keys.is_empty());
            Ok(EncodedChunk { body: body.into(), is_last: keys.is_empty(), after, keys: count_keys(&keys) })
        });
        let chunk = read.await.map_err(PushFailure::unreadable).flatten()?;
        self.snapshot.take_if(|_| chunk.is_last);
        Ok(chunk)
    }

    /// Whether the peer asks for records again although the sender has already dropped its snapshot. Only a new transfer can supply
    /// them.
    pub(super) fn is_spent(&self, outcome: &ChunkOutcome) -> bool {
        self.snapshot.is_none() && matches!(outcome, ChunkOutcome::UpTo(key) if *key != self.after)
    }

    /// Handles the peer's response to `chunk`: the next chunk will begin after the last record that the peer says it has. Returns
    /// whether the transfer has made progress. `next_turn` is the earliest time at which the rate limit allows the next chunk. The
    /// wait until then does not count as time without progress.
    pub(super) fn goes_on(&mut self, chunk: &EncodedChunk, outcome: &ChunkOutcome, next_turn: Instant) -> bool {
        if !matches!(outcome, ChunkOutcome::Busy { .. }) {
            self.progress.bytes += chunk.body.len() as u64;
        }
        let has_moved = match outcome {
            ChunkOutcome::Busy { .. } => false,
            ChunkOutcome::All => {
                self.progress.keys += chunk.keys;
                true
            }
            ChunkOutcome::UpTo(key) => {
                let has_moved = *key != chunk.after;
                self.progress.keys = match key {
                    // The peer lost what it had, and begins again.
                    None => 0,
                    Some(key) if Some(key) > chunk.after.as_ref() => self.progress.keys + chunk.keys,
                    Some(_) => self.progress.keys,
                };
                self.after.clone_from(key);
                has_moved
            }
        };
        if has_moved {
            self.waits_since = next_turn;
        }
        has_moved
    }
}

/// The rate limiter for the chunks of a state transfer.
pub(super) struct TransferPace {
    bytes_per_second: Option<NonZeroU64>,
    /// When the next chunk may be sent.
    next: Instant,
}

impl TransferPace {
    pub(super) fn new(bytes_per_second: Option<NonZeroU64>) -> Self {
        Self { bytes_per_second, next: Instant::now() }
    }

    /// Returns the size of the next chunk: at most `most`, and no more than the rate allows in [`MAX_WAIT`].
    pub(super) fn chunk_bytes(&self, most: usize) -> usize {
        let Some(rate) = self.bytes_per_second else { return most };
        let worth = u128::from(rate.get()) * MAX_WAIT.as_millis() / 1_000;
        most.min(usize::try_from(worth).unwrap_or(most)).max(1)
    }

    /// Returns the time until which to wait, at most [`MAX_WAIT`] from `now`, and whether the next chunk may be sent at that
    /// time.
    pub(super) fn turn(&self, now: Instant) -> (Instant, bool) {
        let latest = now + MAX_WAIT;
        (self.next.min(latest), self.next <= latest)
    }

    /// Returns when the next chunk may be sent, which is `now` at the earliest.
    pub(super) fn next_turn(&self, now: Instant) -> Instant {
        self.next.max(now)
    }

    pub(super) fn sent(&mut self, bytes: usize, now: Instant) {
        let Some(rate) = self.bytes_per_second else { return };
        self.next = self.next.max(now) + Duration::from_secs_f64(bytes as f64 / rate.get() as f64);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use causeway_protocol::causality::{Ancestry, Hlc, Incarnation, Origin};
    use causeway_protocol::replica::PeerState;
    use causeway_protocol::types::Sibling;
    use causeway_storage::{DiskStorage, MergeBase, Storage, StoreIdentity, TransferredState};
    use tempfile::TempDir;

    use super::*;

    const QUARTER: Duration = Duration::from_millis(250);

    /// Returns a store that has the key `k`.
    fn store(directory: &TempDir) -> DiskStorage {
        let identity = StoreIdentity { cluster: "test".to_owned(), node: NodeId(0) };
        let (store, _) = DiskStorage::open(directory.path(), &identity).unwrap();
        let dot = Origin::new(NodeId(2), Incarnation(1)).dot(1);
        let peer = TransferredState { vector: [dot].into_iter().collect(), ancestry: Ancestry::new() };
        let mut builder = store.begin_state_transfer(peer, MergeBase::State).unwrap();
        builder.put(vec![("k".into(), Sibling::new(dot, Hlc(1), 1, "v".into()).into())], None).unwrap();
        store.install(builder).unwrap();
        store
    }

    #[tokio::test]
    async fn no_snapshot_waits_for_the_answer_to_the_last_chunk() {
        let directory = TempDir::new().unwrap();
        let store = store(&directory);
        let snapshot = store.snapshot().unwrap();
        let other_readers = Arc::strong_count(&snapshot);
        let head = StateHead { vector: snapshot.vector().clone(), ancestry: Ancestry::new(), keys: 1 };
        let sender = PeerState::new(NodeId(0), 1, 1, head.vector.clone());
        let push = Push { cluster: "test".into(), to: Some(NodeId(1)), sender, ops: Vec::new(), echo: None };
        let mut transfer =
            TransferSender::of_snapshot(snapshot.clone(), head, store.pin_log(), NodeId(1), Span::none());
        let (has_all_records, has_lost_them) = (ChunkOutcome::UpTo(Some("k".into())), ChunkOutcome::UpTo(None));

        let chunk = transfer.next(push.clone(), 1 << 20).await.unwrap();
        assert_eq!((chunk.keys, chunk.is_last), (1, false));
        assert!(transfer.goes_on(&chunk, &has_all_records, Instant::now()));
        assert!(!transfer.is_spent(&has_lost_them));

        // The last chunk is sent again if its response gets lost.
        for _ in 0..2 {
            let chunk =
                state_transfer::decode_chunk(&transfer.next(push.clone(), 1 << 20).await.unwrap().body).unwrap();
            assert_eq!((chunk.after, chunk.keys.len(), chunk.is_last), (Some("k".into()), 0, true));
            assert_eq!(Arc::strong_count(&snapshot), other_readers);
        }
        assert!(transfer.is_spent(&has_lost_them));
        assert!(!transfer.is_spent(&has_all_records) && !transfer.is_spent(&ChunkOutcome::All));
    }

    #[test]
    fn chunks_are_paced_with_short_waits() {
        let mut pace = TransferPace::new(NonZeroU64::new(100_000));
        let mut now = Instant::now();
        let chunk = pace.chunk_bytes(1 << 20);
        assert_eq!(chunk, 25_000, "a quarter of a second");
        assert!(pace.turn(now).0 <= now, "the first does not wait");
        pace.sent(chunk, now);
        for _ in 0..8 {
            assert_eq!(pace.turn(now), (now + QUARTER, true));
            now += QUARTER;
            pace.sent(chunk, now);
        }
        now += QUARTER;
        // One key that is larger than a chunk.
        pace.sent(60_000, now);
        assert_eq!(pace.turn(now), (now + QUARTER, false));
        assert_eq!(pace.turn(now + QUARTER), (now + 2 * QUARTER, false));
        assert_eq!(pace.turn(now + 2 * QUARTER), (now + Duration::from_millis(600), true));
        // Unused bandwidth is not saved up.
        now += Duration::from_secs(60);
        pace.sent(chunk, now);
        assert_eq!(pace.turn(now), (now + QUARTER, true));
    }

    #[test]
    fn unlimited_pace_never_waits() {
        let mut pace = TransferPace::new(None);
        assert_eq!(pace.chunk_bytes(1 << 20), 1 << 20);
        pace.sent(usize::MAX, Instant::now());
        let now = Instant::now();
        assert!(pace.turn(now).0 <= now && pace.turn(now).1);
    }
}
