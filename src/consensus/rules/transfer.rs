//! Leadership transfer: when the primary hands its role over, and to which voter. The first row that applies counts:
//!
//! | the primary | its successor |
//! |---|---|
//! | is [sick](crate::watchdog) | is any other voter |
//! | is stopping | is a voter that keeps up with the primary |
//! | is not fit | as above, and is fit |
//! | is not reached by a majority | as above, and is reached by a majority |
//! | has an [unsuitable](Membership::has_suitable_list) list of peers in its settings | as above, and has a suitable list |
//! | has no path to some voter, not even through a relay | as above, and has paths to more voters |
//!
//! A node is *fit* if it has caught up, has free disk space, and is not being drained or stopped. A node is unfit while the
//! [watchdog](crate::watchdog) makes it rest, or while a peer has a *confirmed* time (one on which the clocks of a majority have
//! agreed) and the node does not. It is also unfit while a peer lists it as removed: that peer would never follow it, and so never
//! become ready in a rolling restart. If all disks are full, the primary stays, and writes get `OOM` after a second.
//!
//! A stopping voter is never a successor. But an old report may not show yet that its node is stopping. For example, the previous
//! primary may have handed over its role just because it is stopping. So the primary chooses only a voter whose report shows an
//! entry of the current term. A sick primary can't wait for that, and also uses older reports.

use std::cmp::Reverse;

use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::reports::VoterReport;

use super::membership::Membership;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransferReason {
    Sick(&'static str),
    Stopping,
    Unfit,
    Unreached,
    OtherList,
    ServesFewer,
}

impl TransferReason {
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Sick(sickness) => sickness,
            Self::Stopping => "it is stopping",
            Self::Unfit => "it is draining, catching up, or low on disk space",
            Self::Unreached => "the calls of most voters don't reach it",
            Self::OtherList => "most voters have another CAUSEWAY_PEERS",
            Self::ServesFewer => "more voters reach that node",
        }
    }
}

/// Returns the voter to which this node, the primary of `term`, should transfer the leadership, and the reason. Returns `None` if
/// this node should stay the primary.
pub(crate) fn successor(
    membership: &Membership<'_>,
    term: u64,
    sickness: Option<&'static str>,
) -> Option<(VoterId, TransferReason)> {
    let reports = membership.reports;
    let own = &reports.own;
    let stays = |voter: &VoterId| reports.report_of(*voter).is_none_or(|report| !report.is_stopping);
    let others = || membership.voters().iter().copied().filter(|voter| *voter != own.voter).filter(stays);
    let current = others().filter(|voter| membership.is_current(*voter)).filter_map(|voter| reports.report_of(voter));

    let is_reached = |report: &VoterReport| membership.is_reached_by_majority(report.voter);
    let last_entry = |report: &VoterReport| report.group.and_then(|position| position.last);
    let served = |report: &VoterReport| membership.voters_served_by(report);
    let rank = |report: &&VoterReport| {
        let flaws = (!report.is_fit, !is_reached(report), !membership.has_suitable_list(report));
        (flaws, Reverse(served(report)), Reverse(last_entry(report)))
    };
    if let Some(sickness) = sickness {
        let voter = current.min_by_key(rank).map(|best| best.voter).or(others().next())?;
        return Some((voter, TransferReason::Sick(sickness)));
    }
    let best = current.filter(|report| last_entry(report).is_some_and(|last| last.term == term)).min_by_key(rank)?;
    let reason = if own.is_stopping {
        TransferReason::Stopping
    } else if !best.is_fit {
        return None;
    } else if !own.is_fit {
        TransferReason::Unfit
    } else if !is_reached(best) {
        return None;
    } else if !is_reached(own) {
        TransferReason::Unreached
    } else if !membership.has_suitable_list(best) {
        return None;
    } else if !membership.has_suitable_list(own) {
        TransferReason::OtherList
    } else if served(best) > served(own) {
        TransferReason::ServesFewer
    } else {
        return None;
    };
    Some((best.voter, reason))
}
