//! What becomes of a node's ordered writes. The first row that applies counts:
//!
//! | the node | its [`Standing`] | its writes |
//! |---|---|---|
//! | is in no group, and has no peers | `Alone` | are local |
//! | has a primary | `Led` | go to the primary, once the node has caught up |
//! | knows of no group, and a peer lacks the setting | `Unordered` | are local |
//! | has been awake for less than five seconds without a primary | `Searching` | wait |
//! | needs a majority, has never caught up, or reaches a node that has a primary | `CutOff` | are refused |
//! | otherwise | `Apart` | run at the lowest node of its side, unless a peer is still searching |
//!
//! Only the time in which the node runs counts. After a freeze, the group may be well.

use std::time::Duration;

use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::reports::{Standing, VoterReport};

use crate::HostCondition;
use crate::roll_call::RollCall;

const CUT_OFF_AFTER: Duration = Duration::from_secs(5);

/// The primary of a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Primacy {
    pub term: u64,
    pub voter: VoterId,
}

/// What a node does with a new ordered write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WriteRoute {
    #[default]
    Wait,
    Refuse,
    Primary(Primacy),
    /// At this node, or at a peer.
    Apart(VoterId),
    Local,
}

#[derive(Default)]
pub(crate) struct StandingRule {
    standing: Standing,
    without_primary: Duration,
    behind: Duration,
}

impl StandingRule {
    /// `awake` is how long the node has run since the last call.
    pub(crate) fn update(
        &mut self,
        awake: Duration,
        has_primary: bool,
        condition: HostCondition,
        roll: &RollCall<'_>,
    ) -> Standing {
        let is_outside = roll.own.group.is_none();
        let knows_group = roll.all().any(|report| report.was_member);
        let reaches_order = roll.peers().any(|peer| matches!(peer.standing, Standing::Led | Standing::Alone));
        // When a cut heals, the primary's call is on its way. So the writes of that side wait, and are not refused.
        let is_healed = self.standing == Standing::Apart && reaches_order;
        let waited = if is_healed { Duration::ZERO } else { self.without_primary + awake };
        self.standing = if is_outside && roll.options.peers.is_empty() {
            Standing::Alone
        } else if has_primary {
            Standing::Led
        } else if !knows_group && roll.lists_outsider {
            Standing::Unordered
        } else if waited < CUT_OFF_AFTER {
            Standing::Searching
        } else if roll.options.needs_majority || condition.is_joining || reaches_order {
            Standing::CutOff
        } else {
            Standing::Apart
        };
        let lacks_primary = matches!(self.standing, Standing::Searching | Standing::CutOff | Standing::Apart);
        self.without_primary = if lacks_primary { waited } else { Duration::ZERO };
        let is_behind = self.standing == Standing::Led && !roll.own.is_current;
        self.behind = if is_behind { self.behind + awake } else { Duration::ZERO };
        self.standing
    }

    pub(crate) fn is_far_behind(&self) -> bool {
        self.behind >= CUT_OFF_AFTER
    }
}

/// `followed` is the primary with which this node keeps up.
pub(crate) fn route(followed: Option<Primacy>, roll: &RollCall<'_>) -> WriteRoute {
    let own = &roll.own;
    match own.standing {
        Standing::Led => followed.map_or(WriteRoute::Wait, WriteRoute::Primary),
        Standing::CutOff => WriteRoute::Refuse,
        Standing::Apart if roll.peers().any(|peer| peer.standing == Standing::Searching) => WriteRoute::Wait,
        Standing::Apart => {
            let is_of_side =
                |peer: &&VoterReport| peer.standing == Standing::Apart && peer.reached.contains(&own.voter.node);
            WriteRoute::Apart(roll.peers().filter(is_of_side).map(|peer| peer.voter).fold(own.voter, Ord::min))
        }
        Standing::Unordered | Standing::Alone => WriteRoute::Local,
        Standing::Searching | Standing::Upgrading => WriteRoute::Wait,
    }
}
