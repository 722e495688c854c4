//! The regular check for findings. It gives the node the symptoms that only show in its metrics, and logs the verdict.

mod log;
mod rules;

use std::time::Duration;

use causeway_node::NodeHandle;
use prometheus::Registry;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use self::log::FindingLog;
use self::rules::SymptomRules;
use crate::START_PATIENCE;

const INTERVAL: Duration = Duration::from_secs(3);

/// Checks until the future is dropped.
pub async fn keep_checking(node: NodeHandle, registry: Registry) {
    let started = Instant::now();
    let mut rules = SymptomRules::default();
    let mut log = FindingLog::default();
    loop {
        sleep(INTERVAL).await;
        let registry = registry.clone();
        if let Ok(metrics) = spawn_blocking(move || registry.gather()).await {
            rules.apply(&node, &metrics);
        }
        let inspector = node.inspector();
        // A peer's last report may be some seconds old, and name a fault that is over. A stalled node needs to know who serves.
        if log.has_findings() || node.health().disk_stall().is_some() {
            inspector.ask_reachable_peers().await;
        }
        // The store logs its own errors.
        if let Ok(Ok(findings)) = spawn_blocking(move || inspector.findings()).await {
            log.note(findings, started.elapsed() >= START_PATIENCE);
        }
    }
}
