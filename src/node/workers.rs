//! The [workers](Worker) that every node runs. They free space, and use the node through its handle as clients do.

use std::sync::Arc;

use causeway_util::background::Worker;

use crate::caches;
use crate::expiry::ExpiryWorker;
use crate::handle::NodeHandle;
use crate::observer::Observer;
use crate::sweeping::SweepWorker;
use crate::tombstones::TombstoneWorker;

/// Starts the workers on the current runtime. They keep the store open until the runtime stops.
pub fn spawn_workers(node: &NodeHandle, observer: Arc<dyn Observer>) {
    ExpiryWorker { node: node.clone(), observer: observer.clone() }.spawn();
    TombstoneWorker { node: node.clone() }.spawn();
    SweepWorker::new(node.clone()).spawn();
    caches::spawn_workers(node, observer);
}
