//! The progress of state transfers, for status reports and for the disk reserve.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::replica::LinkId;
use parking_lot::Mutex;

/// The progress of one state transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransferProgress {
    pub peer: NodeId,
    /// When the first chunk was sent or received.
    pub began: WallMs,
    /// The keys transferred so far.
    pub keys: u64,
    /// The bytes of the chunks transferred so far.
    pub bytes: u64,
    /// About how many keys the whole state transfer has.
    pub all_keys: u64,
}

impl TransferProgress {
    /// The estimated remaining time in milliseconds; `None` before the first key.
    pub fn left_ms(&self, now: WallMs) -> Option<u64> {
        // Counts at least 1 ms, because the first chunk can take less time than the clock resolves.
        let spent = now.0.saturating_sub(self.began.0).max(1);
        let left = self.all_keys.saturating_sub(self.keys);
        (self.keys > 0).then(|| (u128::from(spent) * u128::from(left)).div_ceil(self.keys.into()) as u64)
    }
}

/// Totals of all state transfers since the start, completed or not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransferTotals {
    /// The keys in the chunks that peers have accepted.
    pub sent_keys: u64,
    /// The bytes of the chunks that peers have accepted.
    pub sent_bytes: u64,
    /// The keys in the chunks that this node has accepted.
    pub received_keys: u64,
    /// The bytes of the chunks that this node has accepted.
    pub received_bytes: u64,
}

/// The state transfers to and from this node.
#[derive(Debug, Default)]
pub struct Transfers {
    /// The outgoing transfer to each peer, in the configured order.
    sending: Mutex<Vec<Option<TransferProgress>>>,
    incoming: Mutex<Option<TransferProgress>>,
    /// Whether `incoming` is set. This is an atomic, because every read checks it and should not take a lock.
    is_receiving_state: AtomicBool,
    /// The bytes of the incoming state transfer that were received, but are not on the disk yet.
    unflushed_bytes: AtomicU64,
    totals: Mutex<TransferTotals>,
}

impl Transfers {
    pub(crate) fn new(peers: usize) -> Self {
        Self { sending: Mutex::new(vec![None; peers]), ..Self::default() }
    }

    /// Sets the progress of this node's state transfer to a peer; `None` if there is none.
    pub fn set_sending(&self, link: LinkId, progress: Option<TransferProgress>) {
        self.sending.lock()[link.0] = progress;
    }

    pub(crate) fn set_incoming(&self, progress: Option<TransferProgress>) {
        let mut incoming = self.incoming.lock();
        self.is_receiving_state.store(progress.is_some(), Ordering::Release);
        *incoming = progress;
        if progress.is_none() {
            self.set_unflushed_bytes(0);
        }
    }

    pub(crate) fn set_unflushed_bytes(&self, bytes: u64) {
        self.unflushed_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn unflushed_bytes(&self) -> u64 {
        self.unflushed_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn is_receiving_state(&self) -> bool {
        self.is_receiving_state.load(Ordering::Acquire)
    }

    /// Counts a chunk of an outgoing state transfer that the peer has accepted.
    pub fn record_sent(&self, keys: u64, bytes: u64) {
        let mut totals = self.totals.lock();
        totals.sent_keys += keys;
        totals.sent_bytes += bytes;
    }

    pub(crate) fn record_received(&self, keys: u64, bytes: u64) {
        let mut totals = self.totals.lock();
        totals.received_keys += keys;
        totals.received_bytes += bytes;
    }

    pub fn totals(&self) -> TransferTotals {
        *self.totals.lock()
    }

    pub fn sending(&self) -> Vec<Option<TransferProgress>> {
        self.sending.lock().clone()
    }

    pub fn incoming(&self) -> Option<TransferProgress> {
        *self.incoming.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remaining_time_is_positive_until_the_last_key() {
        let left = |keys, now| {
            TransferProgress { peer: NodeId(1), began: WallMs(50), keys, bytes: 0, all_keys: 100 }.left_ms(WallMs(now))
        };
        assert_eq!([left(0, 60), left(20, 60), left(100, 60)], [None, Some(40), Some(0)]);
        assert_eq!([left(20, 50), left(99, 50)], [Some(4), Some(1)], "in the first millisecond");
    }
}
