//! The progress of the continuous backup, as `/cluster` shows it.

use causeway_protocol::causality::WallMs;
use causeway_protocol::format::report::BackupReport;
use serde::Serialize;
use utoipa::ToSchema;

use crate::common::view::time;

/// The progress of the continuous backup. With several backup agents, it is that of the most recent backup.
#[derive(Serialize, ToSchema)]
#[schema(as = ContinuousBackup)]
pub(super) struct BackupView {
    /// The archive has all writes that most nodes had at this time; `null` if no backup agent has reported a backup.
    #[schema(required, format = DateTime)]
    horizon: Option<String>,
    /// How long ago that was.
    #[schema(required)]
    age_ms: Option<u64>,
    /// The smallest `CAUSEWAY_BACKUP_MAX_AGE_MS` of the nodes that respond; `null` if none has that setting.
    #[schema(required)]
    max_age_ms: Option<u64>,
}

impl From<BackupReport> for BackupView {
    fn from(BackupReport { progress, max_age_ms, .. }: BackupReport) -> Self {
        Self {
            horizon: progress.map(|progress| time(WallMs(progress.horizon_ms))),
            age_ms: progress.map(|progress| progress.age_ms),
            max_age_ms,
        }
    }
}
