//! How the primary changes the members of its group, one step at a time.
//!
//! A node's *list* has the ids of the nodes in its settings, as it reports them to its peers. A voter is *dead* if it can never
//! vote in this group again, for example because its node was removed or wiped. A voter that is only unreachable is not dead. A
//! node is [*fit*](super::transfer) if it would be a good primary.
//!
//! 1. Each configured node that responds becomes a learner: it receives Raft's log, and forwards its writes to the primary.
//! 2. Once a learner has caught up, it replaces the voter with the same node id. That voter's node was wiped or restored.
//! 3. The nodes in the primary's list become the voters once a majority of the current voters, and all nodes to be added, have the
//!    same list. That majority is counted without the dead voters, so that the group can drop a removed voter early. While that
//!    voter remains, the restart of one more voter could cost the group its quorum.
//! 4. A learner is dropped if it is dead, or if no node lists it.
//! 5. If the settings require no quorum, and one of only two voters is stopping, that voter first becomes a learner. The other voter
//!    is then a quorum by itself, and accepts writes without a pause. When the learner has returned and is fit, it becomes a voter
//!    again, even if it returns with a new list that rule 3 can't apply yet, or another learner is still catching up.
//!
//! ```text
//! voters 0 1 2    lists: 0 has 01234, 1 and 2 have 012    nothing changes
//! voters 0 1 2    lists: 0 and 1 have 01234               3 and 4 become voters; first 2 hands over, if it is the primary
//! ```
//!
//! Raft makes each change by joint consensus, with majorities of both the old and the new voters. So these rules only serve
//! availability: no order of restarts can give two primaries.

use std::collections::{BTreeMap, BTreeSet};

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::reports::{GroupState, VoterReport};
use causeway_protocol::format::group::{GroupEntryId, GroupMembers, VoterId};
use causeway_protocol::replica::majority;
use openraft::ChangeMembers;

use crate::reports::VoterReports;

/// Whether a condition holds for a majority of these voters.
pub(crate) fn holds_for_majority(voters: &[VoterId], holds: impl Fn(VoterId) -> bool) -> bool {
    voters.iter().filter(|voter| holds(**voter)).count() >= majority(voters.len())
}

/// A group's members, with the latest reports that this node and its peers have made about themselves.
pub(crate) struct Membership<'a> {
    pub(crate) group: u64,
    pub(crate) members: &'a GroupMembers,
    pub(crate) reports: &'a VoterReports<'a>,
}

impl Membership<'_> {
    /// Returns the voters. During a membership change, returns the new voters.
    pub(crate) fn voters(&self) -> &[VoterId] {
        self.members.voters.last().map_or(&[], Vec::as_slice)
    }

    fn voter_nodes(&self) -> Vec<NodeId> {
        self.voters().iter().map(|voter| voter.node).collect()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = VoterId> {
        self.members.addresses.iter().map(|(member, _)| *member)
    }

    pub(crate) fn learners(&self) -> impl Iterator<Item = VoterId> {
        self.all().filter(|member| !self.members.voters.iter().any(|voters| voters.contains(member)))
    }

    /// Whether a member responds, and reports that it applies this group's entries without lag.
    pub(crate) fn is_current(&self, member: VoterId) -> bool {
        self.reports.report_of(member).is_some_and(|it| it.is_current && it.group.is_some_and(|at| at.id == self.group))
    }

    fn living_voters(&self) -> Vec<VoterId> {
        self.voters().iter().copied().filter(|voter| !self.reports.is_dead(*voter, self.group)).collect()
    }

    /// Whether a majority of the voters reach `member`, so that they could forward their writes to it.
    pub(crate) fn is_reached_by_majority(&self, member: VoterId) -> bool {
        let reaches = |voter| self.reports.report_of(voter).is_some_and(|report| may_reach(report, member));
        holds_for_majority(self.voters(), reaches)
    }

    /// Returns how many voters could exchange calls with a member, directly or through a relay.
    pub(crate) fn voters_served_by(&self, member: &VoterReport) -> usize {
        let has_path = |from: &VoterReport, to: VoterId| may_reach(from, to) || from.has_path_to(to.node);
        let is_served = |voter: &&VoterId| {
            has_path(member, **voter) && self.reports.report_of(**voter).is_none_or(|it| has_path(it, member.voter))
        };
        self.voters().iter().filter(is_served).count()
    }

    /// Whether any voter reports that the primary of `term` has not responded to a bundle (a request with forwarded writes).
    pub(crate) fn loses_bundles(&self, term: u64) -> bool {
        self.voter_reports().any(|report| report.unanswered_term == Some(term))
    }

    /// Whether the other voters have a quorum without this node: one of them reaches a majority of the voters. A voter that can
    /// never vote again does not count, even if its node responds. For example, a node whose disk was wiped responds, but has lost
    /// its voter id.
    pub(crate) fn has_other_majority(&self) -> bool {
        let own = self.reports.own.voter;
        let may_vote = |voter| voter != own && !self.reports.is_dead(voter, self.group);
        let mut others = self.voter_reports().filter(|report| may_vote(report.voter));
        others.any(|report| holds_for_majority(self.voters(), |voter| may_vote(voter) && may_reach(report, voter)))
    }

    /// Whether this node's cluster time (the time by which values expire) is reliable enough for the node to accept writes as the
    /// primary. That is true in two cases:
    ///
    /// - This node's time is *confirmed*: the clocks of a majority have agreed on it.
    /// - No better time is available: a majority of the voters have sent a report, and no peer reports a confirmed time. This node
    ///   never asks a voter that its settings don't name, so such a voter counts as if it had sent a report.
    pub(crate) fn has_best_time(&self) -> bool {
        let reports = self.reports;
        let is_unlisted = |voter: VoterId| reports.own.list.is_some() && !reports.lists(voter.node);
        let has_told = |voter| reports.report_of(voter).is_some() || is_unlisted(voter);
        reports.own.has_confirmed_time
            || (!reports.lacks_confirmed_time() && holds_for_majority(self.voters(), has_told))
    }

    /// Returns the voters that this node's settings name neither as peers nor as removed, if the group has no quorum without them.
    /// Otherwise returns an empty list.
    pub(crate) fn forgotten_voters(&self) -> Vec<NodeId> {
        let reports = self.reports;
        let lives = |voter| !reports.is_dead(voter, self.group);
        let is_listed = |voter: VoterId| reports.own.list.is_none() || reports.lists(voter.node);
        let lacks_majority =
            |voters: &&Vec<VoterId>| !holds_for_majority(voters, |voter| lives(voter) && is_listed(voter));
        let voters = self.members.voters.iter().find(lacks_majority).into_iter().flatten();
        voters.filter(|voter| lives(**voter) && !is_listed(**voter)).map(|voter| voter.node).collect()
    }

    fn voter_reports(&self) -> impl Iterator<Item = &VoterReport> {
        self.voters().iter().filter_map(|voter| self.reports.report_of(*voter))
    }

    /// Whether the group is *doomed*: so many voters are permanently gone that it can never have a quorum again. `last` is this
    /// node's last entry. A member with a later entry may know of a newer set of voters, so this is also true if such a member
    /// reports the group as doomed.
    pub(crate) fn is_doomed(&self, last: Option<GroupEntryId>) -> bool {
        let lacks_majority =
            |voters: &Vec<VoterId>| !holds_for_majority(voters, |voter| !self.reports.is_dead(voter, self.group));
        let mut positions = self.reports.peers().filter_map(|peer| peer.group);
        self.members.voters.iter().any(lacks_majority)
            || positions.any(|at| at.id == self.group && at.is_doomed && at.last > last)
    }

    /// Iterates over the reports of the responding nodes that are in this group or could join it.
    fn candidates(&self) -> impl Iterator<Item = &VoterReport> {
        let may_join =
            |it: &&VoterReport| it.group.map_or(it.group_state != GroupState::Alone, |at| at.id == self.group);
        self.reports.all().filter(may_join)
    }

    /// Each voter reports the list of nodes in its settings. Returns the list that a majority of the voters report, not counting
    /// the voters that are permanently gone. Returns `None` if there is no such list, or if its nodes are the voters already.
    fn wanted_list(&self) -> Option<&[NodeId]> {
        let living = self.living_voters();
        let list_of = |voter| self.reports.report_of(voter)?.list.as_deref();
        let mut lists = living.iter().copied().filter_map(list_of);
        let list = lists.find(|list| holds_for_majority(&living, |voter| list_of(voter) == Some(list)))?;
        (list != self.voter_nodes()).then_some(list)
    }

    /// Whether the node that sent `report` may be the primary, judged by its list of configured nodes.
    ///
    /// If most voters [agree on a new list](Self::wanted_list), the node must have exactly that list. Otherwise its list should
    /// contain all voters, because a primary does not serve a voter that its settings name as removed. The list may omit a voter
    /// only if a majority of the voters may share it: each of these voters is in the list, and has not reported a different one.
    /// That majority is counted without the voters that are permanently gone.
    pub(crate) fn has_suitable_list(&self, report: &VoterReport) -> bool {
        if let Some(wanted) = self.wanted_list() {
            return report.list.as_deref() == Some(wanted);
        }
        let Some(list) = &report.list else { return true };
        let may_have_it = |voter: VoterId| {
            list.contains(&voter.node)
                && self
                    .reports
                    .report_of(voter)
                    .is_none_or(|other| other.list.as_ref().is_none_or(|other| other == list))
        };
        self.voters().iter().all(|voter| list.contains(&voter.node))
            || holds_for_majority(&self.living_voters(), may_have_it)
    }

    /// Returns the nodes that should be the voters. These are this node's configured nodes, once a majority of the voters and all
    /// nodes to be added have the same list (rule 3 in the module's comment). Until then, they are the current voters, and
    /// the learners of a sole voter (rule 5).
    pub(crate) fn goal(&self) -> Vec<NodeId> {
        let present = self.voter_nodes();
        let has_list =
            |node: &NodeId| self.candidates().any(|it| it.voter.node == *node && it.list == self.reports.own.list);
        match self.wanted_list().filter(|list| self.reports.own.list.as_deref() == Some(list)) {
            Some(list) if list.iter().all(|node| present.contains(node) || has_list(node)) => list.to_vec(),
            _ => present.into_iter().chain(self.learners_of_sole_voter().map(|learner| learner.node)).collect(),
        }
    }

    /// If the group has only one voter, returns the learners that list and reach it, and that it lists and reaches.
    fn learners_of_sole_voter(&self) -> impl Iterator<Item = VoterId> {
        let reaches =
            |from: VoterId, to: VoterId| self.reports.report_of(from).is_some_and(|it| it.reached.contains(&to.node));
        self.learners()
            .filter(move |it| matches!(self.voters(), [voter] if reaches(*it, *voter) && reaches(*voter, *it)))
    }

    /// Returns the nodes that should be the voters while a node of the goal can't vote yet. A sole voter does not wait for that node
    /// before it promotes another learner, because its commits are on one disk until then.
    fn interim_goal(&self) -> Vec<NodeId> {
        let ready = self.learners_of_sole_voter().filter(|learner| self.may_vote(*learner));
        self.voters().iter().copied().chain(ready).map(|member| member.node).collect()
    }

    /// Whether a learner may become a voter. If the group has only one voter, the learner must also be healthy enough to be a
    /// primary (`is_fit`), because every commit will then need both voters.
    fn may_vote(&self, learner: VoterId) -> bool {
        let suits = |report: &VoterReport| report.is_fit || (self.voters().len() > 1 && !report.is_stopping);
        self.is_current(learner) && self.reports.report_of(learner).is_some_and(suits)
    }

    /// Whether this node should become the only voter, because the other of two voters is stopping and the settings require no
    /// quorum (rule 5 in the module's comment).
    pub(crate) fn goes_on_alone(&self) -> bool {
        let VoterReports { own, options, .. } = self.reports;
        let is_one_of_two = self.voters().len() == 2 && self.voters().contains(&own.voter);
        let has_stopping_voter = self.voter_reports().any(|report| report.is_stopping);
        is_one_of_two && has_stopping_voter && !own.is_stopping && !options.needs_majority
    }

    /// Returns the voter id under which each of these nodes should vote. A wiped node can be in the group twice: as a voter under
    /// its old id, and as a learner under its new one. The learner's id is chosen if the learner may be promoted. Returns `None` if
    /// one of the nodes is neither a voter nor such a learner.
    fn voters_of(&self, nodes: &[NodeId]) -> Option<BTreeSet<VoterId>> {
        let voter_of = |node: &NodeId| {
            let ready = self.learners().filter(|learner| self.may_vote(*learner));
            ready.chain(self.voters().iter().copied()).find(|member| member.node == *node)
        };
        nodes.iter().map(voter_of).collect()
    }

    pub(crate) fn next_change(&self) -> Option<ChangeMembers<VoterId, String>> {
        let present: BTreeSet<_> = self.voters().iter().copied().collect();
        if self.members.voters.len() > 1 {
            // Two sets of voters mean joint consensus: an earlier primary has begun a membership change. Finish that change.
            return Some(ChangeMembers::ReplaceAllVoters(present));
        }
        if self.goes_on_alone() {
            return Some(ChangeMembers::ReplaceAllVoters([self.reports.own.voter].into()));
        }
        let new = self.candidates().filter(|report| !self.all().any(|member| member == report.voter));
        let new: BTreeMap<_, _> = new.map(|report| (report.voter, report.address.clone())).collect();
        if !new.is_empty() {
            return Some(ChangeMembers::AddNodes(new));
        }
        let wanted = self.voters_of(&self.goal()).or_else(|| self.voters_of(&self.interim_goal()));
        if let Some(wanted) = wanted.filter(|wanted| *wanted != present) {
            return Some(ChangeMembers::ReplaceAllVoters(wanted));
        }
        let is_listed = |node| self.reports.all().any(|it| it.list.as_ref().is_none_or(|list| list.contains(&node)));
        let gone = self.learners().filter(|it| self.reports.is_dead(*it, self.group) || !is_listed(it.node));
        let gone: BTreeSet<_> = gone.collect();
        (!gone.is_empty()).then_some(ChangeMembers::RemoveNodes(gone))
    }
}

/// Whether the node that sent `report` is assumed to reach `member`. If the member is not among that node's configured peers, the
/// node can't tell, and counts as reaching the member.
fn may_reach(report: &VoterReport, member: VoterId) -> bool {
    report.voter == member
        || report.reached.contains(&member.node)
        || report.list.as_ref().is_some_and(|list| !list.contains(&member.node))
}
