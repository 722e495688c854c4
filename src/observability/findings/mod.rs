//! The regular check for findings. It gives the node the symptoms of the parts around it, and logs the verdict.

mod log;
mod rules;

use std::time::Duration;

use causeway_node::NodeHandle;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use self::log::FindingLog;
use self::rules::SymptomRules;
pub use self::rules::SymptomSources;
use crate::START_PATIENCE;

const INTERVAL: Duration = Duration::from_secs(3);

/// Checks until the future is dropped.
pub async fn keep_checking(node: NodeHandle, sources: SymptomSources) {
    let started = Instant::now();
    let mut rules = SymptomRules::default();
    let mut log = FindingLog::default();
    loop {
        sleep(INTERVAL).await;
        rules.apply(&node, &sources);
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
