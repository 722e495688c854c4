//! What `GET /status` and `GET /cluster` show about ordered databases.

use causeway_protocol::causality::WallMs;
use causeway_protocol::format::report::{NodeReport, TwoPrimariesReport};
use serde::Serialize;
use utoipa::ToSchema;

use crate::common::view::time;

/// The ordered databases of a node. Their Redis writes run at the primary.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = OrderedDatabases)]
pub(super) struct OrderedDatabasesView {
    /// The numbers of the databases; empty if all are local.
    databases: Vec<u32>,
    /// Whether their writes are refused unless a majority follows the primary.
    majority: bool,
    /// `null` if the node has not noticed since its start that two primaries have written.
    #[schema(required)]
    two_primaries: Option<TwoPrimariesView>,
}

/// Ordered writes whose primary lacked an ordered write that this node had. All fields but `writes` describe the latest
/// incident, which ends after a minute without such a write.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = TwoPrimaries)]
struct TwoPrimariesView {
    /// The number of these writes since the node started.
    writes: u64,
    /// The primaries of all sides.
    nodes: Vec<u32>,
    #[schema(format = DateTime)]
    first_written: String,
    #[schema(format = DateTime)]
    last_written: String,
    /// When the last of these writes arrived.
    #[schema(format = DateTime)]
    noticed: String,
}

impl From<&NodeReport> for OrderedDatabasesView {
    fn from(report: &NodeReport) -> Self {
        let settings = report.ordered.unwrap_or_default();
        Self {
            databases: settings.numbers().collect(),
            majority: settings.needs_majority,
            two_primaries: report.two_primaries.as_ref().map(TwoPrimariesView::from),
        }
    }
}

impl From<&TwoPrimariesReport> for TwoPrimariesView {
    fn from(report: &TwoPrimariesReport) -> Self {
        Self {
            writes: report.writes,
            nodes: report.nodes.clone(),
            first_written: time(WallMs(report.first_written_ms)),
            last_written: time(WallMs(report.last_written_ms)),
            noticed: time(WallMs(report.noticed_ms)),
        }
    }
}
