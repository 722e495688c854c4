//! The periodic check for findings. It collects the faults (*symptoms*) of components outside the `node` crate, passes them to the
//! [`Inspector`], and logs the findings.

mod log;
mod rules;

use std::time::Duration;

use causeway_status::Inspector;
use causeway_util::background::{Worker, WorkerState};
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use self::log::FindingLog;
use self::rules::SymptomRules;
pub use self::rules::SymptomSources;
use crate::START_TIMEOUT;

const INTERVAL: Duration = Duration::from_secs(3);

/// After a link has failed or recovered, the node computes its findings this many extra times, at `EXTRA_INTERVAL`.
const EXTRA_VERDICTS: u32 = 8;
const EXTRA_INTERVAL: Duration = Duration::from_millis(500);

/// Starts the checks on the current runtime.
pub fn spawn_workers(inspector: &Inspector, sources: SymptomSources) {
    let now = Instant::now();
    let (rules, log) = Default::default();
    FindingWorker { inspector: inspector.clone(), sources, rules, log, started: now }.spawn();
    PartitionWorker { inspector: inspector.clone(), were_unreachable: Vec::new(), verdicts_left: 0, fell_asleep: now }
        .spawn();
}

/// Runs the periodic check.
struct FindingWorker {
    inspector: Inspector,
    sources: SymptomSources,
    rules: SymptomRules,
    log: FindingLog,
    started: Instant,
}

impl Worker for FindingWorker {
    const NAME: &str = "the check for findings";
    const START_DELAY: Duration = INTERVAL;

    async fn work(&mut self) -> WorkerState {
        let inspector = self.inspector.clone();
        self.rules.apply(&inspector, &self.sources);
        // Fetches fresh reports from the peers in three cases:
        // - There are findings. A peer's last report may be some seconds old, and name a fault that is over.
        // - The disk is stalled. The node must know whether a peer still serves clients.
        // - The backup seems out of date. The backup agent may have reported its newer progress to a peer.
        if self.log.has_findings() || inspector.node().health().disk_stall().is_some() || inspector.is_backup_stale() {
            inspector.ask_reachable_peers().await;
        }
        // An error needs no log line here, because the store logs its own errors.
        if let Ok(Ok(findings)) = spawn_blocking(move || inspector.findings()).await {
            self.log.record(findings, self.started.elapsed() >= START_TIMEOUT);
        }
        WorkerState::Idle(INTERVAL)
    }
}

/// Runs extra checks after a link has failed or recovered. With the periodic check alone, the history of findings would overstate
/// a partition by up to three seconds.
struct PartitionWorker {
    inspector: Inspector,
    were_unreachable: Vec<bool>,
    verdicts_left: u32,
    fell_asleep: Instant,
}

impl Worker for PartitionWorker {
    const NAME: &str = "the check for partitions";
    const START_DELAY: Duration = EXTRA_INTERVAL;

    async fn work(&mut self) -> WorkerState {
        // If this worker has slept much longer than it asked for, the process was paused. That is treated like a partition, because
        // the peers have seen this node as unreachable, although its own links show no change.
        let was_frozen = self.fell_asleep.elapsed() > INTERVAL;
        let are_unreachable =
            Vec::from_iter(self.inspector.node().view().links.iter().map(|link| link.unreachable_since.is_some()));
        if was_frozen
            || are_unreachable
                .iter()
                .zip(&self.were_unreachable)
                .any(|(is_unreachable, was_unreachable)| is_unreachable != was_unreachable)
        {
            self.verdicts_left = EXTRA_VERDICTS;
        }
        self.were_unreachable = are_unreachable;
        if self.verdicts_left > 0 {
            self.verdicts_left -= 1;
            let inspector = self.inspector.clone();
            inspector.ask_reachable_peers().await;
            drop(spawn_blocking(move || inspector.findings()).await);
        }
        self.fell_asleep = Instant::now();
        WorkerState::Idle(EXTRA_INTERVAL)
    }
}
