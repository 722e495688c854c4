//! The load and the resource usage of a node, as `/cluster` shows them.
//!
//! The number of requests excludes health checks, the other routes for operators, and replication.

use causeway_protocol::causality::WallMs;
use causeway_protocol::format::report::UsageReport;
use serde::Serialize;
use utoipa::ToSchema;

use crate::common::view::time;

/// How busy and how full a node is. Two reports with the same `started` give the rate of requests.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = Usage)]
pub(super) struct UsageView {
    /// When the node took these numbers, by its clock.
    #[schema(format = DateTime)]
    measured: String,
    /// The HTTP requests for keys and the Redis commands since the node's start.
    requests: u64,
    /// The resident memory of the process; `null` if the system does not report it.
    #[schema(required)]
    memory_bytes: Option<u64>,
    /// The memory that the node is configured for.
    max_memory_bytes: u64,
    /// The free space of the data directory's disk; `null` if the system does not report it.
    #[schema(required)]
    free_disk_bytes: Option<u64>,
}

impl From<UsageReport> for UsageView {
    fn from(report: UsageReport) -> Self {
        let UsageReport { measured_ms, requests, memory_bytes, max_memory_bytes, free_disk_bytes } = report;
        Self { measured: time(WallMs(measured_ms)), requests, memory_bytes, max_memory_bytes, free_disk_bytes }
    }
}
