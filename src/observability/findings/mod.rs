//! The regular check for findings. It passes the symptoms of components outside the `node` crate to the node, and logs the findings.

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

/// After a link has failed or returned, the node's history gets this many extra verdicts, at this interval.
const EXTRA_VERDICTS: u32 = 8;
const EXTRA_INTERVAL: Duration = Duration::from_millis(500);

/// Checks until the future is dropped.
pub async fn keep_checking(node: NodeHandle, sources: SymptomSources) {
    tokio::join!(check_regularly(&node, sources), check_around_cuts(&node));
}

/// With the regular check alone, the history would miss a short partition, and show a long one as up to three seconds too long.
async fn check_around_cuts(node: &NodeHandle) {
    let mut were_away = Vec::new();
    let mut verdicts_left = 0;
    loop {
        let fell_asleep = Instant::now();
        sleep(EXTRA_INTERVAL).await;
        // The links of a node that was frozen show no change, but its peers have missed it.
        let was_frozen = fell_asleep.elapsed() > INTERVAL;
        let are_away = Vec::from_iter(node.view().links.iter().map(|link| link.away_since.is_some()));
        if was_frozen || are_away.iter().zip(&were_away).any(|(is_away, was_away)| is_away != was_away) {
            verdicts_left = EXTRA_VERDICTS;
        }
        were_away = are_away;
        if verdicts_left > 0 {
            verdicts_left -= 1;
            let inspector = node.inspector();
            inspector.ask_reachable_peers().await;
            drop(spawn_blocking(move || inspector.findings()).await);
        }
    }
}

async fn check_regularly(node: &NodeHandle, sources: SymptomSources) {
    let started = Instant::now();
    let mut rules = SymptomRules::default();
    let mut log = FindingLog::default();
    loop {
        sleep(INTERVAL).await;
        rules.apply(node, &sources);
        let inspector = node.inspector();
        // Fetches fresh reports, because a peer's last report may be some seconds old and name a fault that is over. A node whose
        // disk is stalled also needs them, to know whether a peer still serves clients. If the backup seems stale, the follower
        // may have reported a newer horizon to a peer.
        if log.has_findings() || node.health().disk_stall().is_some() || inspector.is_backup_stale() {
            inspector.ask_reachable_peers().await;
        }
        // An error needs no log line here, because the store logs its own errors.
        if let Ok(Ok(findings)) = spawn_blocking(move || inspector.findings()).await {
            log.note(findings, started.elapsed() >= START_PATIENCE);
        }
    }
}
