//! The [workers](Worker) that every node runs. Most of them free space. They use the node through its handle as clients do.

mod caches;
mod expiry;
mod gc_passes;
mod log_sync;
mod tombstones;

use std::sync::Arc;

use causeway_util::background::Worker;

use self::expiry::ExpiryWorker;
use self::gc_passes::GcPassWorker;
use self::log_sync::LogSyncWorker;
use self::tombstones::TombstoneWorker;
use crate::handle::NodeHandle;
use crate::observer::Observer;

/// Starts the workers on the current runtime. They keep the store open until the runtime stops.
pub fn spawn_workers(node: &NodeHandle, observer: Arc<dyn Observer>) {
    ExpiryWorker { node: node.clone(), observer: observer.clone() }.spawn();
    TombstoneWorker { node: node.clone() }.spawn();
    GcPassWorker::new(node.clone()).spawn();
    LogSyncWorker { node: node.clone() }.spawn();
    caches::spawn_workers(node, observer);
}
