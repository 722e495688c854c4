//! Syncs the ops whose commits have skipped the sync: writes to caches, and ordered writes that the Raft journal has.

use std::time::Duration;

use causeway_protocol::replica::Input;
use causeway_util::background::{Worker, WorkerState};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;

use crate::handle::NodeHandle;

/// The pause between two syncs of the log. Including the time of the sync itself, a power failure loses less than a second of
/// writes to caches.
const SYNC_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct LogSyncWorker {
    pub(super) node: NodeHandle,
}

impl Worker for LogSyncWorker {
    const NAME: &str = "the sync of the log";

    async fn work(&mut self) -> WorkerState {
        let view = self.node.view();
        let syncing = self.node.clone();
        // A failed sync needs no handling here: the store's next check makes the node read-only.
        if view.synced.is_some() && matches!(spawn_blocking(move || syncing.disk().sync_log()).await, Ok(Ok(()))) {
            self.node.shared.inbox.feed(Input::Synced(view.after_sync()));
        }
        WorkerState::Idle(SYNC_INTERVAL)
    }

    fn wakeup(&self) -> Option<&Notify> {
        Some(&self.node.views().sync_requests)
    }
}
