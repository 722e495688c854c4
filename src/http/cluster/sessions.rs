//! The session databases of a node, as `/status` and `/cluster` show them.

use causeway_protocol::format::report::SessionReport;
use causeway_protocol::replica::DatabaseSet;
use serde::Serialize;
use utoipa::ToSchema;

/// The session databases of a node.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = Sessions)]
pub(super) struct SessionsView {
    /// The databases that all members have named as session databases.
    databases: Vec<usize>,
    /// The other databases that the node's settings name. New sessions in them are not protected until all members agree.
    differing: Vec<usize>,
}

impl From<SessionReport> for SessionsView {
    fn from(SessionReport { configured, common }: SessionReport) -> Self {
        let [databases, differing] = [common, configured & !common].map(|bits| DatabaseSet(bits).numbers().collect());
        Self { databases, differing }
    }
}
