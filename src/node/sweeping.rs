//! The task that lets the store free the space of bulk removals, and migrate the elements of format 8. It writes no ops, so
//! it also runs on a node that is cut off or drained.

use std::time::{Duration, Instant};

use causeway_protocol::types::MinProtocol;
use causeway_storage::StorageError;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::NodeHandle;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// With at most so many sweeps, the task pauses after each step for as long as that took. With more, it must catch up.
const FEW_SWEEPS: usize = 4;
/// While ops are written, the pauses are so many times as long.
const BUSY_FACTOR: u32 = 4;

impl NodeHandle {
    /// Never returns.
    pub async fn keep_sweeping(self) {
        let mut is_failing = false;
        let mut position = 0;
        loop {
            let node = self.clone();
            let began = Instant::now();
            let step = spawn_blocking(move || node.sweep()).await;
            if !is_failing && let Ok(Err(error)) = &step {
                tracing::warn!("can't free or migrate the records of elements; the node keeps trying: {error}");
            }
            is_failing = matches!(step, Ok(Err(_)));
            let before = std::mem::replace(&mut position, self.view().position);
            let pause = began.elapsed() * if position > before { BUSY_FACTOR } else { 1 };
            match step {
                Ok(Ok(true)) if self.shared.storage.disk().sweeps() > FEW_SWEEPS => {}
                Ok(Ok(true)) => sleep(pause.min(CHECK_INTERVAL)).await,
                _ => sleep(CHECK_INTERVAL).await,
            }
        }
    }

    /// Returns whether it took a step.
    fn sweep(&self) -> Result<bool, StorageError> {
        let storage = self.shared.storage.disk();
        if self.may_migrate() {
            storage.migrate_elements()?;
        }
        Ok(storage.sweeps() > 0 && storage.sweep()?)
    }

    /// A node can go back to release 0.3.0 for as long as a peer may still run it.
    fn may_migrate(&self) -> bool {
        let stored = self.shared.storage.disk().versions();
        let is_upgraded = |address| stored.peers.get(address).is_some_and(|newest| *newest >= MinProtocol::V5 as u32);
        match stored.held {
            MinProtocol::V1 | MinProtocol::V3 => false,
            MinProtocol::V4 => self.members().addresses.iter().all(is_upgraded),
            MinProtocol::V5 => true,
        }
    }
}
