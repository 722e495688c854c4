//! The examples of what release 0.8.0 adds: only fields that release 0.7.0 skips.

use causeway_protocol::format::report::{BackupProgress, BackupReport, NodeReport};

pub(super) fn report_with_backup() -> NodeReport {
    let progress = BackupProgress { horizon_ms: 1_000, age_ms: 2 };
    let backup = BackupReport { progress: Some(progress), max_age_ms: Some(3), uptime_ms: 4 };
    NodeReport { backup: Some(backup), ..NodeReport::default() }
}
