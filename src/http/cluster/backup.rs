//! The progress of the continuous backup, as `/cluster` shows it.

use causeway_protocol::causality::WallMs;
use causeway_protocol::format::report::BackupReport;
use serde::Serialize;
use utoipa::ToSchema;

use crate::common::view::time;

/// How far the continuous backup has come. With several followers, it is the youngest backup.
#[derive(Serialize, ToSchema)]
#[schema(as = ContinuousBackup)]
pub(super) struct BackupView {
    /// The archive has all writes that most nodes had at this time; `null` if no follower has reported a backup.
    #[schema(required, format = DateTime)]
    horizon: Option<String>,
    /// How long ago that was.
    #[schema(required)]
    age_ms: Option<u64>,
    /// The smallest `CAUSEWAY_BACKUP_MAX_AGE_MS` of the nodes that answer; `null` if none has that setting.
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
