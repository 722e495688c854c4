//! What becomes of a node's ordered writes. The first row that applies counts:
//!
//! | the node | its [`Standing`] | its writes |
//! |---|---|---|
//! | is removed | `CutOff` | are refused |
//! | is in no group, and has no peers | `Alone` | are local |
//! | has a primary | `Led` | go to the primary, once the node has caught up |
//! | knows of no group, and a peer lacks the setting | `Unordered` | are local |
//! | has been awake for less than five seconds without a primary | `Searching` | wait |
//! | still searches, needs no majority, and has just reached a node that has a primary | `Searching` | wait for up to a second |
//! | needs a majority, has never caught up, or reaches a node that has a primary | `CutOff` | are refused |
//! | otherwise | `Apart` | run at the writer of its [side](super::side) |
//!
//! Only the time in which the node runs counts. After a freeze, the group may be well.
//! Without the majority setting, time in which the node's disk hangs does not count either.

use std::time::Duration;

use causeway_protocol::format::group::reports::Standing;

use crate::reports::VoterReports;
use crate::view::{LeaderId, WriteRoute};

pub(super) const CUT_OFF_AFTER: Duration = Duration::from_secs(5);
/// When a cut heals, the primary's first call can come this long after the first report of a peer.
const FIRST_CALL: Duration = Duration::from_secs(1);

/// What the reports don't say about this node.
#[derive(Clone, Copy, Default)]
pub(crate) struct OwnCondition {
    pub(crate) has_primary: bool,
    /// Whether the node has never caught up, and a peer that answers has ops that it lacks.
    pub(crate) is_joining: bool,
    pub(crate) is_removed: bool,
}

#[derive(Default)]
pub(crate) struct StandingRule {
    standing: Standing,
    without_primary: Duration,
    /// For how long the node has reached a node that has a primary.
    reaching_order: Duration,
    behind: Duration,
}

impl StandingRule {
    /// `awake` is how long the node has run since the last call.
    pub(crate) fn update(&mut self, awake: Duration, condition: OwnCondition, reports: &VoterReports<'_>) -> Standing {
        let is_outside = reports.own.group.is_none();
        let knows_group = reports.all().any(|report| report.was_member);
        let reaches_order = reports.peers().any(|peer| matches!(peer.standing, Standing::Led | Standing::Alone));
        // When a cut heals, the primary's call is on its way. So the writes of that side wait, and are not refused.
        let is_healed = self.standing == Standing::Apart && reaches_order;
        let waited = if is_healed { Duration::ZERO } else { self.without_primary + awake };
        self.reaching_order = if reaches_order { self.reaching_order + awake } else { Duration::ZERO };
        let has_just_healed = self.standing == Standing::Searching && reaches_order && self.reaching_order < FIRST_CALL;
        self.standing = if condition.is_removed {
            Standing::CutOff
        } else if is_outside && reports.options.peers.is_empty() {
            Standing::Alone
        } else if condition.has_primary {
            Standing::Led
        } else if !knows_group && reports.lists_outsider {
            Standing::Unordered
        } else if waited < CUT_OFF_AFTER || (has_just_healed && !reports.options.needs_majority) {
            Standing::Searching
        } else if reports.options.needs_majority || condition.is_joining || reaches_order {
            Standing::CutOff
        } else {
            Standing::Apart
        };
        let lacks_primary = matches!(self.standing, Standing::Searching | Standing::CutOff | Standing::Apart);
        self.without_primary = if lacks_primary { waited } else { Duration::ZERO };
        let is_behind = self.standing == Standing::Led && !reports.own.is_current;
        self.behind = if is_behind { self.behind + awake } else { Duration::ZERO };
        self.standing
    }

    pub(crate) fn is_far_behind(&self) -> bool {
        self.behind >= CUT_OFF_AFTER
    }
}

/// `followed` is the primary with which this node keeps up, and `apart` is the route that its side offers.
pub(crate) fn route(standing: Standing, followed: Option<LeaderId>, apart: WriteRoute) -> WriteRoute {
    match standing {
        Standing::Led => followed.map_or(WriteRoute::Wait, WriteRoute::Primary),
        Standing::CutOff => WriteRoute::Refuse,
        Standing::Apart => apart,
        Standing::Unordered | Standing::Alone => WriteRoute::Local,
        Standing::Searching | Standing::Upgrading => WriteRoute::Wait,
    }
}

/// Whether this node reaches peers that have a primary, and all of them list it. The group could then admit it.
pub(crate) fn is_expected(reports: &VoterReports<'_>) -> bool {
    let mut led = reports.peers().filter(|peer| peer.standing == Standing::Led).peekable();
    led.peek().is_some()
        && led.all(|peer| peer.list.as_ref().is_some_and(|list| list.contains(&reports.own.voter.node)))
}
