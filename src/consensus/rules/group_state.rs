//! Decides what happens to a node's ordered writes. The first row that applies counts:
//!
//! | the node | its [`GroupState`] | its writes |
//! |---|---|---|
//! | is removed | `Partitioned` | are rejected |
//! | is in no group, and no peer has a Redis port | `Alone` | are local |
//! | has a primary, directly or through a [relay](crate::paths) | `Led` | go to the primary, once the node has caught up |
//! | knows of no group, and a peer has no ordered databases | `Unordered` | are local |
//! | has been without a primary for less than five seconds | `Searching` | wait |
//! | requires a quorum | `Partitioned` | are rejected |
//! | reaches a node that has a primary, and has no disk space for ops | `Partitioned` | are rejected |
//! | is blocked by a [second group](super::rivalry) that has a primary | `Partitioned` | are rejected |
//! | reaches a node that has a primary, and is not overdue | `Searching` | wait |
//! | has never caught up | `Partitioned` | are rejected |
//! | has a writer on its [side](super::side) | `WithoutQuorum` | run at that writer |
//! | is overdue | `WithoutQuorum` | run at the node itself |
//! | otherwise | `WithoutQuorum` | wait |
//!
//! A node is *overdue* if for ten seconds no node has been available to run its writes, and it has made no progress in catching up
//! with the peers that it still reaches. An overdue node runs its writes itself if nobody else does. So if no quorum is required
//! and the node has caught up once, no network fault makes it reject a write, or delay a write for ever.
//!
//! Only the time in which the process runs counts, because a process that was paused has heard from no primary even if the group is
//! healthy. If no quorum is required, the time in which the journal of a group's member hangs does not count either.

use std::time::Duration;

use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::reports::GroupState;

use super::side::SideState;
use crate::reports::VoterReports;
use crate::view::{LeaderId, WriteRoute};

const PARTITIONED_AFTER: Duration = Duration::from_secs(5);
/// How long a node waits for some node to run its ordered writes. After that, it is *overdue*, and may run them itself. This is
/// twice the duration of a search for a primary: a peer may begin its search just when this node's search has ended, and the nodes
/// of a [side](super::side) choose no node to run their writes while one of them still searches.
const OVERDUE_AFTER: Duration = PARTITIONED_AFTER.saturating_mul(2);

/// The facts about this node that [`GroupStateRule::update`] needs, besides those in the report that the node sends to its peers.
#[derive(Clone, Copy, Default)]
pub(crate) struct OwnCondition {
    pub(crate) has_primary: bool,
    /// Whether the node has never caught up with its peers, and still lacks ops that a reachable peer has.
    pub(crate) is_joining: bool,
    pub(crate) is_removed: bool,
    /// Whether the disk is too full to take the ops of peers.
    pub(crate) refuses_ops: bool,
    /// Whether a [second group](super::rivalry) has a primary, and this node can't join it.
    pub(crate) is_blocked: bool,
    /// Whether the node's [side](super::side) has chosen a node to run its writes without a quorum, as of the previous update.
    pub(crate) side: SideState,
}

#[derive(Default)]
pub(crate) struct GroupStateRule {
    group_state: GroupState,
    without_primary: Duration,
    /// For how long no node has been available to run this node's writes. Stays at zero while the node is catching up with the
    /// other nodes of its [side](super::side).
    without_route: Duration,
    behind: Duration,
}

impl GroupStateRule {
    /// Recomputes the group state, and returns it. `awake` is the time since the last call, without any time in which the process
    /// was frozen.
    pub(crate) fn update(
        &mut self,
        awake: Duration,
        condition: OwnCondition,
        reports: &VoterReports<'_>,
    ) -> GroupState {
        let knows_group = reports.all().any(|report| report.was_member);
        let reaches_order = reports.peers().any(|peer| matches!(peer.group_state, GroupState::Led | GroupState::Alone));
        // A node whose disk is too full for its peers' ops can't follow the primary. If a peer still has a primary, this is no
        // partition, so the node must not write without a quorum. Otherwise it could still run a small write, such as a pop from a
        // queue, and return an element that the primary also gives to another client.
        let is_full_follower = condition.refuses_ops && reaches_order;
        self.without_primary += awake;
        self.without_route = match condition.side {
            _ if is_full_follower => Duration::ZERO,
            SideState::Backlog => Duration::ZERO,
            // The partitioned nodes have chosen one of them to run their writes, so this node's wait is over. But keep the timer
            // running if a peer has a primary. In that case this node may write without a quorum only after it has waited for
            // `OVERDUE_AFTER`, and a reset would block its writes for that long again.
            SideState::Writer(_) if !reaches_order => Duration::ZERO,
            SideState::Writer(_) | SideState::NoWriter => self.without_route + awake,
        };
        self.group_state = if condition.is_removed {
            GroupState::Partitioned
        } else if reports.own.group.is_none() && reports.is_alone() {
            GroupState::Alone
        } else if condition.has_primary {
            GroupState::Led
        } else if !knows_group && !reports.outsiders.is_empty() {
            GroupState::Unordered
        } else if self.without_primary < PARTITIONED_AFTER {
            GroupState::Searching
        } else if reports.options.needs_majority || is_full_follower || condition.is_blocked {
            GroupState::Partitioned
        } else if reaches_order && !self.is_overdue() {
            GroupState::Searching
        } else if condition.is_joining {
            GroupState::Partitioned
        } else {
            GroupState::WithoutQuorum
        };
        if !matches!(self.group_state, GroupState::Searching | GroupState::Partitioned | GroupState::WithoutQuorum) {
            self.without_primary = Duration::ZERO;
            self.without_route = Duration::ZERO;
        }
        let lags_primary = self.group_state == GroupState::Led && !reports.own.is_current;
        let is_behind = lags_primary || condition.side == SideState::Backlog;
        self.behind = if is_behind { self.behind + awake } else { Duration::ZERO };
        self.group_state
    }

    pub(crate) fn is_far_behind(&self) -> bool {
        self.behind >= PARTITIONED_AFTER
    }

    fn is_overdue(&self) -> bool {
        self.without_route >= OVERDUE_AFTER
    }

    /// Returns where this node's ordered writes go. `followed` is the primary, if this node has one and keeps up with it.
    pub(crate) fn route(&self, own: VoterId, followed: Option<LeaderId>, side: SideState) -> WriteRoute {
        match (self.group_state, side) {
            (GroupState::Led, _) => followed.map_or(WriteRoute::Wait, WriteRoute::Primary),
            (GroupState::Partitioned, _) => WriteRoute::Refuse,
            (GroupState::WithoutQuorum, SideState::Writer(writer)) => WriteRoute::WithoutQuorum(writer),
            (GroupState::WithoutQuorum, SideState::NoWriter) if self.is_overdue() => WriteRoute::WithoutQuorum(own),
            (GroupState::Unordered | GroupState::Alone, _) => WriteRoute::Local,
            (GroupState::WithoutQuorum | GroupState::Searching, _) => WriteRoute::Wait,
        }
    }
}

/// Whether the group could admit this node: at least one reachable peer has a primary, and each such peer has this node in its
/// configured list.
pub(crate) fn is_expected(reports: &VoterReports<'_>) -> bool {
    let mut led = reports.peers().filter(|peer| peer.group_state == GroupState::Led).peekable();
    led.peek().is_some()
        && led.all(|peer| peer.list.as_ref().is_some_and(|list| list.contains(&reports.own.voter.node)))
}
