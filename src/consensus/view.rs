//! The state of the group, as published to the rest of the node.

use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::reports::GroupStatus;

/// The decisions that the rest of the node follows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupView {
    pub route: WriteRoute,
    pub status: GroupStatus,
    /// Whether the node has become a voter and caught up since its start, or has found that no primary admits it. If no quorum is
    /// required, the node is ready after ten seconds at the latest.
    pub is_ready: bool,
    /// Whether clients should use another node: this one rejects ordered writes, or has been behind its primary or its side for
    /// five seconds.
    pub is_unavailable: bool,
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
