//! What a member does when a configured peer reports that it belongs to a *rival*: a second group that can still get a quorum. (A
//! group that can't is [doomed](super::forming).)
//!
//! That happens when most voters were lost, the others formed a new group, and the lost hosts return:
//!
//! ```text
//! old group    voters 0 1 2    reported by 1 and 2
//! new group    voters 0 3 4    reported by 0, 3 and 4
//! ```
//!
//! Node 0 is a voter of both groups, and reports that it belongs to the new one. Group A is *superseded* by group B if, among the
//! nodes that are voters of both, at least one reports B and none reports A. A voter of A that is only a learner in B does not
//! count here: a wiped node becomes a learner of whichever group calls it first, so that does not show which group is newer.
//! But the learner of a sole voter counts, because it is a voter [except around its restart](super::membership).
//!
//! A member that *yields* is suspended: it neither votes nor leads. A group is *active* if it has a primary, or if a majority of its
//! voters answer and are not suspended. The first row that applies counts:
//!
//! | case | the member |
//! |---|---|
//! | its group is superseded | yields, and leaves once the rival has a primary |
//! | the rival is superseded | continues |
//! | the rival is active | yields |
//! | its group is not active, and the rival has the higher id and a majority that answers | yields |
//!
//! Each member is suspended when it starts. So the group of the returning hosts is not active at first, and a working group does
//! not yield to it. In the last two rows, a voter keeps its journal, and the operator decides which group ends. The committed ops
//! of both groups merge by replication.
//!
//! Until the operator decides, such a voter is *blocked* while the rival has a primary: it rejects ordered writes. If it wrote without
//! a quorum instead, nodes that reach each other would keep repeating ids.

use std::collections::BTreeSet;
use std::time::Duration;

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::reports::{GroupState, VoterReport};

use super::membership::holds_for_majority;
use crate::reports::{MAX_AGE, VoterReports};

/// A group, as described by the reports of its reachable members.
pub(super) struct ReportedGroup<'a> {
    pub(super) id: u64,
    members: Vec<&'a VoterReport>,
    /// The voters according to the member with the most advanced log.
    voters: &'a [Vec<VoterId>],
}

impl<'a> ReportedGroup<'a> {
    pub(super) fn of(id: u64, reports: &'a VoterReports<'_>) -> Self {
        let members = Vec::from_iter(reports.all().filter(|report| report.group.is_some_and(|at| at.id == id)));
        let most_advanced = members.iter().max_by_key(|member| member.group.map(|at| at.last));
        Self { id, voters: most_advanced.and_then(|member| member.voters.as_deref()).unwrap_or_default(), members }
    }

    /// Returns the groups that peers report, except for this one.
    pub(super) fn others(&self, reports: &'a VoterReports<'_>) -> Vec<Self> {
        let ids = reports.peers().filter_map(|peer| peer.group).map(|at| at.id);
        let others: BTreeSet<_> = ids.filter(|id| *id != self.id).collect();
        others.into_iter().map(|id| Self::of(id, reports)).collect()
    }

    pub(super) fn supersedes(&self, other: &Self) -> bool {
        self.has_voter_of(other) && !other.has_voter_of(self)
    }

    fn has_voter_of(&self, other: &Self) -> bool {
        let has_sole_voter = matches!(self.voters, [voters] if voters.len() == 1);
        self.nodes().any(|node| (has_sole_voter || self.counts_on(node)) && other.counts_on(node))
    }

    fn counts_on(&self, node: NodeId) -> bool {
        self.voters.iter().flatten().any(|voter| voter.node == node)
    }

    fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().map(|member| member.voter.node)
    }

    fn lives(&self) -> bool {
        self.members.iter().any(|member| is_in_living_group(member))
    }

    fn has_primary(&self) -> bool {
        self.members.iter().any(|member| member.group_state == GroupState::Led && !member.is_suspended)
    }

    fn is_active(&self) -> bool {
        self.has_primary() || self.has_majority(|member| !member.is_suspended)
    }

    fn has_majority(&self, counts: impl Fn(&VoterReport) -> bool) -> bool {
        let answers = |voter| self.members.iter().any(|member| member.voter == voter && counts(member));
        !self.voters.is_empty() && self.voters.iter().all(|voters| holds_for_majority(voters, answers))
    }

    fn yields_to(&self, rival: &Self) -> bool {
        let wins_tie = !self.is_active() && rival.id > self.id && rival.has_majority(|_| true);
        rival.supersedes(self) || (!self.supersedes(rival) && (rival.is_active() || wins_tie))
    }
}

pub(super) fn is_in_living_group(report: &VoterReport) -> bool {
    report.group.is_some_and(|position| !position.is_doomed)
}

/// A second group in the same cluster, to which this node gives way: the node neither votes nor leads in its own group.
#[derive(Debug)]
pub(crate) struct RivalGroup {
    /// The rival's members that answer this node, in ascending order.
    pub(crate) nodes: Vec<NodeId>,
    pub(crate) supersedes: bool,
    /// Whether this node should leave its group now, so that the rival can admit it.
    pub(crate) takes_this_node: bool,
    /// Whether the rival has a primary, and this node stays in its own group until the operator acts.
    pub(crate) blocks_this_node: bool,
}

#[derive(Default)]
pub(crate) struct RivalryRule {
    /// The voters of this node's group at the last call of `update`; `None` before the first call.
    voters: Option<Vec<Vec<VoterId>>>,
    /// The time until all reports from before the last change of this group's voters have expired. The node does not leave its
    /// group until then. An old report can show a newly added voter as still in its former group, and this node would wrongly
    /// conclude that the voter has moved from this group to that one.
    stale_for: Duration,
}

impl RivalryRule {
    /// Returns the second group in the cluster to which this node must give way, if any: the node must then neither vote nor lead.
    /// `awake` is how long the node has run since the last call.
    pub(crate) fn update(&mut self, awake: Duration, reports: &VoterReports<'_>) -> Option<RivalGroup> {
        let own = reports.own.group.map(|position| ReportedGroup::of(position.id, reports));
        let voters = own.as_ref().map(|own| own.voters).unwrap_or_default();
        let has_changed = self.voters.replace(voters.to_vec()).is_some_and(|before| before != voters);
        self.stale_for = if has_changed { MAX_AGE } else { self.stale_for.saturating_sub(awake) };

        let own = own.filter(|_| is_in_living_group(&reports.own))?;
        let rivals = own.others(reports).into_iter().filter(|rival| rival.lives() && own.yields_to(rival));
        let rival = rivals.max_by_key(ReportedGroup::has_primary)?;
        let supersedes = rival.supersedes(&own);
        let has_no_vote = !voters.is_empty() && !voters.iter().any(|set| set.contains(&reports.own.voter));
        let may_leave = supersedes || has_no_vote;
        Some(RivalGroup {
            nodes: Vec::from_iter(rival.nodes().collect::<BTreeSet<_>>()),
            supersedes,
            takes_this_node: may_leave && rival.has_primary() && self.stale_for.is_zero(),
            blocks_this_node: !may_leave && rival.has_primary(),
        })
    }
}
