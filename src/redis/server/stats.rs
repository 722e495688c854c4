//! The counts that only `INFO` shows. Connections add to them once for each batch or system call, not for each command.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

#[derive(Default)]
pub(crate) struct StatCounter(AtomicU64);

impl StatCounter {
    pub(crate) fn add(&self, amount: u64) {
        if amount > 0 {
            self.0.fetch_add(amount, Ordering::Relaxed);
        }
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

pub(crate) struct ServerStats {
    pub(crate) received_bytes: StatCounter,
    pub(crate) sent_bytes: StatCounter,
    pub(crate) hits: StatCounter,
    pub(crate) misses: StatCounter,
    /// The total run time of each command, by its index in the table.
    pub(crate) nanoseconds: Vec<StatCounter>,
}

impl ServerStats {
    pub(crate) fn new(commands: usize) -> Self {
        let (received_bytes, sent_bytes, hits, misses) = Default::default();
        let nanoseconds = (0..commands).map(|_| StatCounter::default()).collect();
        Self { received_bytes, sent_bytes, hits, misses, nanoseconds }
    }

    /// Returns how long all calls of a command ran. As in Redis, this leaves out the wait for the disk.
    pub(crate) fn time_of(&self, index: usize) -> Duration {
        Duration::from_nanos(self.nanoseconds[index].get())
    }
}
