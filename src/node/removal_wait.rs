//! Stores how long removals have [waited](WaitProgress) for the peers. Otherwise nodes that restart often would never stop waiting
//! for a dead member.

use std::sync::Arc;

use causeway_protocol::format::identity::StoredWait;
use causeway_protocol::replica::{MonoMs, PeerFlow, RemovalWaits, View, WaitProgress};

/// A restart loses at most this fraction of the wait for a silent member.
const STORES_PER_WAIT: u64 = 60;

pub(super) struct WaitRecorder {
    /// The addresses of the peers, by link. The identity file names peers by address, because their order can change.
    addresses: Arc<[String]>,
    interval_ms: u64,
    checked: MonoMs,
    pub(super) stored: WaitProgress,
}

impl WaitRecorder {
    pub(super) fn at_start(addresses: Arc<[String]>, waits: RemovalWaits, stored: StoredWait) -> Self {
        let silent_ms = addresses.iter().map(|address| stored.silent_ms.get(address).copied().unwrap_or(0)).collect();
        let stored = WaitProgress { majority_time: stored.majority_time, silent_ms };
        Self { addresses, interval_ms: waits.silent_ms / STORES_PER_WAIT, checked: MonoMs(0), stored }
    }

    /// Returns what to store, if that is due. A node that waits for no peer stores nothing. That is safe, because an
    /// outdated progress can only make a later wait longer.
    pub(super) fn take_due(&mut self, now: MonoMs, view: &View, progress: &WaitProgress) -> Option<StoredWait> {
        if now.since(self.checked) < self.interval_ms {
            return None;
        }
        self.checked = now;
        if *progress == self.stored || view.links.iter().all(|link| link.contact.flow(now) == PeerFlow::Current) {
            return None;
        }
        self.stored.clone_from(progress);
        let silent_ms = self.addresses.iter().cloned().zip(progress.silent_ms.iter().copied()).collect();
        Some(StoredWait { majority_time: progress.majority_time.clone(), silent_ms })
    }
}
