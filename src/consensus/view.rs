//! The state of the group, as published to the rest of the node.

use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::reports::GroupStatus;

/// What the rest of the node needs to know about the group: where ordered writes go, and whether the node can serve them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupView {
    pub route: WriteRoute,
    pub status: GroupStatus,
    /// Whether the node has become a voter and caught up since its start, or has found that no primary will make it a voter. If the
    /// settings require no quorum, the node is ready after ten seconds at the latest.
    pub is_ready: bool,
    /// Whether clients should use another node. That is the case if this node rejects ordered writes, or has been lagging for five
    /// seconds. It lags if it is behind its primary. If it has no primary, it lags while it is catching up with the peers that it
    /// still reaches.
    pub is_unavailable: bool,
    /// Whether a second Raft group has a primary, and this node stays in its own group until the operator dissolves one.
    pub is_blocked: bool,
}

/// The primary of a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderId {
    pub term: u64,
    pub voter: VoterId,
}

/// What a node does with a new ordered write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WriteRoute {
    #[default]
    Wait,
    Refuse,
    Primary(LeaderId),
    /// The write runs without a quorum at this voter, which is this node or a peer.
    WithoutQuorum(VoterId),
    Local,
}
