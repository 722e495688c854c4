//! The task that lets the store free the space of bulk removals, and migrate the elements of format 8. It writes no ops, so
//! it also runs on a node that is cut off or drained.

use std::time::{Duration, Instant};

use causeway_storage::StorageError;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::NodeHandle;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// With at most this many pending sweeps, the task pauses after each round for as long as the round took. With more, it does not pause.
const FEW_SWEEPS: usize = 4;
/// While ops are written, the pauses are so many times as long.
const BUSY_FACTOR: u32 = 4;

/// Never returns.
pub async fn keep_sweeping(node: NodeHandle) {
    let mut is_failing = false;
    let mut position = 0;
    loop {
        let sweeping = node.clone();
        let began = Instant::now();
        let round = spawn_blocking(move || sweep(&sweeping)).await;
        if !is_failing && let Ok(Err(error)) = &round {
            tracing::warn!("can't free or migrate the records of elements; the node keeps trying: {error}");
        }
        is_failing = matches!(round, Ok(Err(_)));
        let before = std::mem::replace(&mut position, node.view().position);
        let pause = began.elapsed() * if position > before { BUSY_FACTOR } else { 1 };
        match round {
            Ok(Ok(true)) if node.disk().sweeps() > FEW_SWEEPS => {}
            Ok(Ok(true)) => sleep(pause.min(CHECK_INTERVAL)).await,
            _ => sleep(CHECK_INTERVAL).await,
        }
    }
}

/// Does one round of the work. Returns whether the store has advanced a sweep.
fn sweep(node: &NodeHandle) -> Result<bool, StorageError> {
    let storage = node.disk();
    if node.versions().may_hold_elements() {
        storage.migrate_elements()?;
    }
    Ok(storage.sweeps() > 0 && storage.sweep()?)
}
