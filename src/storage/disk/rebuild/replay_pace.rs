//! Makes the replay of a state transfer end, however fast the node's clients write.
//!
//! Until it ends, both nodes keep their logs, and the sender keeps the tables of its snapshot, with their filters in memory. So writes
//! pause when they have more than half the bytes that the replay has handled. The replay then has at most about twice the work that it
//! began with.

/// So many bytes may be written beyond that half, so that a short burst meets no pause.
const BURST_BYTES: u64 = 64 << 20;

pub(super) struct ReplayPace {
    appended_before: u64,
    replayed_bytes: u64,
}

impl ReplayPace {
    /// `appended_bytes` is the log's [count](crate::oplog::OpLog::appended_bytes).
    pub(super) fn begin(appended_bytes: u64) -> Self {
        Self { appended_before: appended_bytes, replayed_bytes: 0 }
    }

    pub(super) fn record_replayed(&mut self, bytes: usize) {
        self.replayed_bytes += bytes as u64;
    }

    pub(super) fn is_outrun(&self, appended_bytes: u64) -> bool {
        appended_bytes - self.appended_before > self.replayed_bytes / 2 + BURST_BYTES
    }
}
