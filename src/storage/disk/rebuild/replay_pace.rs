//! Ensures that the log replay of a state transfer finishes, however fast the node's clients write.
//!
//! A long replay is costly: until it ends, neither node can trim the ops that the transfer needs, and the sender keeps the tables of
//! its snapshot, with their Bloom filters in memory. So clients' writes pause when they have added more than half as many bytes as
//! the replay has processed. The replay then has at most about twice the work that it began with.

/// During the log replay of a state transfer, clients' writes pause only when their total size exceeds half of the replayed bytes plus
/// this allowance. So a short burst of writes is not paused.
const BURST_BYTES: u64 = 64 << 20;

pub(super) struct ReplayPace {
    appended_before: u64,
    replayed_bytes: u64,
}

impl ReplayPace {
    /// Begins to pace a replay. `appended_bytes` is the log's current [count](crate::oplog::OpLog::appended_bytes) of appended bytes.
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
