//! The section of `GET /status` and `GET /cluster` that describes a node's ordered databases.

use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::format::group::reports::{GroupStatus, WritesWithoutQuorum};
use causeway_protocol::format::report::{NodeReport, TwoPrimariesReport};
use serde::Serialize;
use utoipa::ToSchema;

use crate::common::access::KeyAccess;
use crate::common::view::time;

/// The ordered databases of a node. Their Redis writes run at the primary.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = OrderedDatabases)]
pub(super) struct OrderedDatabasesView {
    /// The numbers of the databases; empty if none is ordered.
    databases: Vec<u32>,
    /// Whether their writes require a quorum.
    majority: bool,
    /// `null` if the node has not noticed since its start that two sides have written, to any keys. That is normal after a partition.
    #[schema(required)]
    two_primaries: Option<TwoPrimariesView>,
    /// `null` if the node has no ordered databases.
    #[schema(required)]
    group: Option<GroupStatusView>,
    /// `null` if the node has not written without a quorum since its start.
    #[schema(required)]
    apart: Option<WritesWithoutQuorumView>,
}

/// A node's view of the Raft group, which orders the writes of ordered databases.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = ConsensusGroup)]
struct GroupStatusView {
    /// `led`: the node has a primary. `searching`: it has had none for less than five seconds, and its ordered writes wait.
    /// `cut-off`: it rejects them. `apart`: its side writes without a quorum. `unordered`: they are not ordered, because a
    /// peer orders no database. `alone`: it has no peer with a Redis port.
    standing: &'static str,
    /// The group's primary, or the node at which this side writes without a quorum; `null` if there is neither.
    #[schema(required)]
    primary: Option<u32>,
    /// The term of the last entry that the node has applied. Each new primary has a higher one.
    term: u64,
    /// While the voters change, the old and the new ones. Empty if the node is in no group.
    voters: Vec<u32>,
    /// The members that get the writes, and don't vote yet.
    learners: Vec<u32>,
    /// The members that are unreachable from the node, have no primary, or are more than a second behind it.
    lagging: Vec<u32>,
    /// What keeps the node from voting or from having a primary, and the remedy. `null` if the node knows of nothing that needs an
    /// operator. The text is for people, and may change.
    #[schema(required)]
    obstacle: Option<String>,
    /// What can make ordered writes pause, or their expiries wrong. The texts are for people, and may change.
    warnings: Vec<String>,
}

/// Ordered writes that the node has run without a quorum. The times describe the latest incident, which ends after a
/// minute without such a write.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = ApartWrites)]
struct WritesWithoutQuorumView {
    /// The number of these writes since the node started.
    writes: u64,
    #[schema(format = DateTime)]
    first_written: String,
    #[schema(format = DateTime)]
    last_written: String,
}

/// Ordered writes whose primary lacked an ordered write that this node had. All fields but `writes` describe the latest
/// incident, which ends after a minute without such a write.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = TwoPrimaries)]
struct TwoPrimariesView {
    /// The number of these writes since the node started.
    writes: u64,
    /// The nodes that wrote on any side without the Raft group. The side with the quorum has no entry.
    nodes: Vec<u32>,
    /// Up to five keys that these writes changed. Keys that the token may not read are left out, as are those over 1 KiB.
    keys: Vec<String>,
    #[schema(format = DateTime)]
    first_written: String,
    #[schema(format = DateTime)]
    last_written: String,
    /// When the last of these writes arrived.
    #[schema(format = DateTime)]
    noticed: String,
}

impl OrderedDatabasesView {
    pub(super) fn new(report: &NodeReport, access: &KeyAccess) -> Self {
        let settings = report.ordered.unwrap_or_default();
        Self {
            databases: settings.numbers().collect(),
            majority: settings.needs_majority,
            two_primaries: report.two_primaries.as_ref().map(|report| TwoPrimariesView::new(report, access)),
            group: report.group.as_ref().map(GroupStatusView::from),
            apart: report.without_quorum.as_ref().map(WritesWithoutQuorumView::from),
        }
    }
}

impl TwoPrimariesView {
    fn new(report: &TwoPrimariesReport, access: &KeyAccess) -> Self {
        Self {
            writes: report.writes,
            nodes: report.nodes.clone(),
            keys: report.keys.iter().filter(|key| access.may_read(key)).cloned().collect(),
            first_written: time(WallMs(report.first_written_ms)),
            last_written: time(WallMs(report.last_written_ms)),
            noticed: time(WallMs(report.noticed_ms)),
        }
    }
}

impl From<&GroupStatus> for GroupStatusView {
    fn from(status: &GroupStatus) -> Self {
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
        Self {
            standing: status.group_state.name(),
            primary: status.primary.map(|node| node.0),
            term: status.term,
            voters: ids(&status.voters),
            learners: ids(&status.learners),
            lagging: ids(&status.lagging),
            obstacle: status.obstacle.clone(),
            warnings: status.warnings.clone(),
        }
    }
}

impl From<&WritesWithoutQuorum> for WritesWithoutQuorumView {
    fn from(without_quorum: &WritesWithoutQuorum) -> Self {
        Self {
            writes: without_quorum.writes,
            first_written: time(WallMs(without_quorum.first_written_ms)),
            last_written: time(WallMs(without_quorum.last_written_ms)),
        }
    }
}
