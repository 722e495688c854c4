//! Tracks the age of the continuous backup, and decides whether that age is a finding.
//!
//! With each request for ops, a backup agent sends its *horizon*: the time up to which its archive has the writes. The agent talks
//! to only one node, so each node includes the newest horizon that it knows in its node report. A node that restarts thus learns
//! the horizon again from its peers. Nothing is stored: after a restart of all nodes, the backup is unknown until an agent sends a
//! request.
//!
//! Only the node that the agent talks to compares the horizon with cluster time. From then on, the age grows by monotonic clocks,
//! so a wall clock that goes back can't make a backup younger. Each row of this table shows a horizon and its age: what a node
//! knows, what it then hears, and which of the two it keeps.
//!
//! | known | heard | result |
//! |---|---|---|
//! | 10:00, 60 s old | 10:01, 1 s old | 10:01, 1 s old |
//! | 10:00, 60 s old | 09:00, 1 h old, from a second agent | 10:00, 60 s old |
//! | 10:00, 60 s old | 10:00, 1 s old, from a stuck agent after the clocks went back | 10:00, 60 s old |
//! | 12:00, 60 s old | 10:01, 1 s old, after the clocks were corrected | 10:01, 1 s old |

use std::time::{Duration, Instant};

use causeway_node::wall_now;
use causeway_protocol::causality::WallMs;
use causeway_protocol::format::report::{BackupProgress, BackupReport};
use parking_lot::Mutex;

use super::{Finding, FindingKind};
use crate::Inspector;

/// How long a node runs before a missing continuous backup becomes a finding. After a restart of the cluster, a backup agent needs
/// some seconds to find a node again. If the limit on the backup's age is shorter, that limit applies instead.
const AGENT_TIMEOUT_MS: u64 = 60_000;

pub(super) struct BackupTracker {
    max_age_ms: Option<u64>,
    started: Instant,
    /// The progress of the youngest known backup, and the instant at which its `age_ms` was valid.
    youngest: Mutex<Option<(BackupProgress, Instant)>>,
}

impl BackupTracker {
    pub(super) fn new(max_age_ms: Option<u64>) -> Self {
        Self { max_age_ms, started: Instant::now(), youngest: Mutex::default() }
    }

    /// Records the progress of a backup, unless a younger backup is known. The age in `heard` was valid at the instant `at`.
    fn record(&self, heard: BackupProgress, at: Instant) {
        let mut youngest = self.youngest.lock();
        let now = Instant::now();
        if youngest.is_none_or(|(known, known_at)| replaces(aged(heard, now - at), aged(known, now - known_at))) {
            *youngest = Some((heard, at));
        }
    }

    fn report(&self) -> BackupReport {
        BackupReport {
            progress: self.youngest.lock().map(|(progress, at)| aged(progress, at.elapsed())),
            max_age_ms: self.max_age_ms,
            uptime_ms: self.started.elapsed().as_millis() as u64,
        }
    }
}

fn aged(progress: BackupProgress, by: Duration) -> BackupProgress {
    BackupProgress { age_ms: progress.age_ms.saturating_add(by.as_millis() as u64), ..progress }
}

/// Whether the newly `heard` backup replaces the `known` one. If their horizons (the times up to which they have the writes)
/// differ, the smaller age wins. If the horizons are equal, the greater age wins, so that a backup that has not advanced never
/// becomes younger.
fn replaces(heard: BackupProgress, known: BackupProgress) -> bool {
    if heard.horizon_ms == known.horizon_ms { heard.age_ms > known.age_ms } else { heard.age_ms < known.age_ms }
}

impl Inspector {
    /// Records that a backup agent's archive has a complete backup, and all writes up to the time `horizon`. A horizon in the
    /// future comes from a wrong clock, and must not count as fresh: one that is an hour ahead counts as an hour old.
    pub fn record_backup_horizon(&self, horizon: WallMs) {
        let age_ms = self.node.cluster_time().0.abs_diff(horizon.0);
        self.state.findings.backup.record(BackupProgress { horizon_ms: horizon.0, age_ms }, Instant::now());
    }

    /// Returns the backup section of this node's report. First merges in what the peers' last reports say about the backup.
    pub(crate) fn own_backup_report(&self) -> BackupReport {
        let tracker = &self.state.findings.backup;
        for report in self.last_reports().into_iter().flatten() {
            if let Some(progress) = report.content.backup.progress {
                tracker.record(progress, report.at);
            }
        }
        tracker.report()
    }

    /// Returns the state of the backup for the whole cluster. It merges the reports of this node and its reachable peers: the
    /// youngest backup, the strictest limit on its age, and the longest uptime. So these nodes all give the same verdict, even if
    /// their settings differ.
    pub fn backup(&self) -> BackupReport {
        let of_peers = self.current_reports();
        let mut merged = self.own_backup_report();
        for peer in of_peers.iter().map(|report| report.backup) {
            merged.max_age_ms = merged.max_age_ms.into_iter().chain(peer.max_age_ms).min();
            merged.uptime_ms = merged.uptime_ms.max(peer.uptime_ms);
        }
        merged
    }

    /// Whether the continuous backup is too old or missing, so that it causes a finding. Uses the last reports of the peers.
    pub fn is_backup_stale(&self) -> bool {
        finding(self.backup()).is_some()
    }
}

pub(super) fn finding(backup: BackupReport) -> Option<Finding> {
    let max_age_ms = backup.max_age_ms?;
    let (waited_ms, limit_ms, message) = match backup.progress {
        Some(progress) => {
            let seconds = max_age_ms as f64 / 1e3;
            let message = format!("The continuous backup is more than {seconds} s old.");
            (progress.age_ms, max_age_ms, message)
        }
        None => {
            let message =
                "The age of the continuous backup is unknown: no backup agent has reported since the nodes started.";
            (backup.uptime_ms, max_age_ms.min(AGENT_TIMEOUT_MS), message.to_owned())
        }
    };
    (waited_ms > limit_ms).then(|| Finding {
        since_ms: wall_now().0.checked_sub(waited_ms - limit_ms),
        ..Finding::new(FindingKind::BackupStale, Vec::new(), message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_is_stale_above_its_greatest_age() {
        let is_stale = |age_ms, max_age_ms| {
            let progress = Some(BackupProgress { horizon_ms: 1, age_ms });
            finding(BackupReport { progress, max_age_ms, uptime_ms: 0 }).is_some()
        };
        assert!(!is_stale(300_000, Some(300_000)) && is_stale(300_001, Some(300_000)));
        assert!(!is_stale(u64::MAX, None));
    }

    #[test]
    fn unknown_backup_is_stale_after_a_minute_or_its_greatest_age() {
        let is_stale =
            |uptime_ms, max_age_ms| finding(BackupReport { progress: None, max_age_ms, uptime_ms }).is_some();
        assert!(!is_stale(60_000, Some(300_000)) && is_stale(60_001, Some(300_000)));
        assert!(!is_stale(5_000, Some(5_000)) && is_stale(5_001, Some(5_000)));
        assert!(!is_stale(u64::MAX, None));
    }

    #[test]
    fn only_another_horizon_makes_the_backup_younger() {
        let known = BackupProgress { horizon_ms: 500, age_ms: 60 };
        let is_taken = |horizon_ms, age_ms| replaces(BackupProgress { horizon_ms, age_ms }, known);
        assert!(is_taken(501, 59) && is_taken(499, 59) && !is_taken(500, 59));
        assert!(!is_taken(501, 61) && !is_taken(499, 61) && is_taken(500, 61));
    }
}
