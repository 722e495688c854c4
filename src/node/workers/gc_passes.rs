//! The worker that runs the store's *GC passes*. A GC pass rewrites element records in rounds, to free the space of a bulk delete,
//! or to convert them from the layout of an older data directory (format 8) to the current one. The worker writes no ops, so it
//! also runs on a node that is partitioned or draining.

use std::time::{Duration, Instant};

use causeway_storage::StorageError;
use causeway_util::background::{Worker, WorkerState};
use tokio::task::spawn_blocking;

use crate::handle::NodeHandle;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// With at most this many pending GC passes, the worker pauses after each round for as long as the round took. With more, it does
/// not pause.
const FEW_GC_PASSES: usize = 4;
/// While the node commits ops, the pauses are longer by this factor.
const BUSY_FACTOR: u32 = 4;

pub(super) struct GcPassWorker {
    node: NodeHandle,
    is_failing: bool,
    /// The position of the log after the last round.
    position: u64,
}

impl GcPassWorker {
    pub(super) fn new(node: NodeHandle) -> Self {
        Self { node, is_failing: false, position: 0 }
    }
}

impl Worker for GcPassWorker {
    const NAME: &str = "the garbage collection of elements";

    async fn work(&mut self) -> WorkerState {
        let node = self.node.clone();
        let began = Instant::now();
        let round = spawn_blocking(move || run_gc_round(&node)).await;
        if !self.is_failing
            && let Ok(Err(error)) = &round
        {
            tracing::warn!("can't free or migrate the records of elements; the node keeps trying: {error}");
        }
        self.is_failing = matches!(round, Ok(Err(_)));
        let before = std::mem::replace(&mut self.position, self.node.view().position);
        let pause = began.elapsed() * if self.position > before { BUSY_FACTOR } else { 1 };
        match round {
            Ok(Ok(true)) if self.node.disk().gc_passes() > FEW_GC_PASSES => WorkerState::Busy,
            Ok(Ok(true)) => WorkerState::Idle(pause.min(CHECK_INTERVAL)),
            _ => WorkerState::Idle(CHECK_INTERVAL),
        }
    }
}

/// Does one round of the work. Returns whether the store has advanced a GC pass.
fn run_gc_round(node: &NodeHandle) -> Result<bool, StorageError> {
    let storage = node.disk();
    Ok(storage.gc_passes() > 0 && storage.run_gc_round()?)
}
