//! State transfer, sending side: this node's state at one instant, and how much of it the peer has.
//!
//! Promises: while the transfer lives, the log keeps all ops since that instant, so that the peer can get them
//! afterwards. Threads that serve requests don't read chunks. The transfer continues from where the peer last said it
//! is, so cuts and restarts leave nothing out. This module must not decide when to transfer a state: the replica does.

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
use causeway_storage::{BatchLimit, LogHold, Snapshot};
use tokio::time::Instant;
use tracing::field::Empty;
use tracing::{Span, info_span};

use super::calls::unique_number;
use super::failure::PushFailure;

/// A transfer without an order for this long is given up.
pub(super) const MAX_IDLE: Duration = Duration::from_secs(60);

/// The most records in one chunk.
const MAX_KEYS: usize = 1 << 16;

/// How long an order may wait for its turn, and how long sending one chunk takes at the configured rate. Longer waits
/// would leave the peer's last statement outdated.
const MAX_WAIT: Duration = Duration::from_millis(250);

pub(super) struct TransferSender {
    id: u64,
    snapshot: Arc<dyn Snapshot>,
    head: Arc<StateHead>,
    /// The next chunk begins after this record.
    after: Option<Address>,
    pub(super) progress: TransferProgress,
    began: Instant,
    /// Since when the transfer could have made progress, but has not.
    waits_since: Instant,
    pub(super) span: Span,
    _hold: LogHold,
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
    /// Begins a transfer of the present state. Dropping it ends the transfer and its span.
    pub(super) async fn begin(handle: &NodeHandle, peer: NodeId, span: Span) -> Result<Self, PushFailure> {
        // The hold comes first, so that no op is trimmed that the snapshot does not include.
        let hold = handle.disk().hold_log();
        let snapshot = handle.lasting_snapshot().await.map_err(PushFailure::unreadable)?;
        let Some(head) = handle.state_head(&*snapshot).await.map(Arc::new) else {
            return Err(PushFailure::Unreadable("the newest commit is not published".to_owned()));
        };
        let progress = TransferProgress { peer, began: wall_now(), keys: 0, bytes: 0, all_keys: head.keys };
        let now = Instant::now();
        let id = unique_number();
        Ok(Self { id, snapshot, head, after: None, progress, began: now, waits_since: now, span, _hold: hold })
    }

    /// The version vector of the state.
    pub(super) fn vector(&self) -> &VersionVector {
        &self.head.vector
    }

    pub(super) fn seconds(&self) -> f64 {
        self.began.elapsed().as_secs_f64()
    }

    pub(super) fn is_stuck(&self, timeout: Duration) -> bool {
        self.waits_since.elapsed() >= timeout
    }

    /// Reads the next chunk, of about `bytes`.
    pub(super) async fn next(&self, push: Push, bytes: usize) -> Result<EncodedChunk, PushFailure> {
        let id = self.id;
        let snapshot = self.snapshot.clone();
        let head = self.head.clone();
        let after = self.after.clone();
        let read = tokio::task::spawn_blocking(move || {
            let found =
                snapshot.chunk(after.as_ref(), BatchLimit { ops: MAX_KEYS, bytes }).map_err(PushFailure::unreadable)?;
            let head = after.is_none().then_some(&*head);
            let body = state_transfer::encode_chunk(&push, id, after.as_ref(), head, &found.keys, found.is_last);
            Ok(EncodedChunk { body: body.into(), is_last: found.is_last, after, keys: count_keys(&found.keys) })
        });
        read.await.map_err(PushFailure::unreadable)?
    }

    /// Continues from where the peer is after it got `chunk`. Returns whether that is progress. The next chunk can't be
    /// sent before `next_turn`, so the time without progress counts from then.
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

/// Limits how fast chunks follow each other.
pub(super) struct TransferPace {
    bytes_per_second: Option<NonZeroU64>,
    /// When the next chunk may be sent.
    next: Instant,
}

impl TransferPace {
    pub(super) fn new(bytes_per_second: Option<NonZeroU64>) -> Self {
        Self { bytes_per_second, next: Instant::now() }
    }

    /// The size of the next chunk: at most `most`, and no more than the rate allows in [`MAX_WAIT`].
    pub(super) fn chunk_bytes(&self, most: usize) -> usize {
        let Some(rate) = self.bytes_per_second else { return most };
        let worth = u128::from(rate.get()) * MAX_WAIT.as_millis() / 1_000;
        most.min(usize::try_from(worth).unwrap_or(most)).max(1)
    }

    /// Until when to wait for the next chunk, [`MAX_WAIT`] at most, and whether it may be sent then.
    pub(super) fn turn(&self, now: Instant) -> (Instant, bool) {
        let latest = now + MAX_WAIT;
        (self.next.min(latest), self.next <= latest)
    }

    /// When the next chunk may be sent, `now` at the earliest.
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
    use super::*;

    const QUARTER: Duration = Duration::from_millis(250);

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
