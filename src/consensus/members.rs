//! How the primary changes the members of its group, one step at a time.
//!
//! 1. Each listed node that answers becomes a learner: it gets the log, and forwards its writes.
//! 2. A learner takes the place of the voter with its node id, once it has caught up. That voter was wiped or restored.
//! 3. The voters move to the primary's list when a majority of them, and all nodes to be added, have that list.
//! 4. A learner goes if it is dead, or if no node lists it.
//!
//! ```text
//! voters 0 1 2    lists: 0 has 01234, 1 and 2 have 012    nothing changes
//! voters 0 1 2    lists: 0 and 1 have 01234               3 and 4 become voters; first 2 hands over, if it is the primary
//! ```
//!
//! Raft makes each change with majorities of both the old and the new voters. So these rules only serve availability: no order of
//! restarts can give two primaries.

use std::collections::{BTreeMap, BTreeSet};

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::reports::{Standing, VoterReport};
use causeway_protocol::format::group::{GroupEntryId, GroupMembers, VoterId};
use openraft::ChangeMembers;

use crate::roll_call::RollCall;

/// A group's members, and the reports about them.
pub(crate) struct Roster<'a> {
    pub(crate) group: u64,
    pub(crate) members: &'a GroupMembers,
    pub(crate) roll: &'a RollCall<'a>,
}

impl Roster<'_> {
    /// Returns the voters; while they change, the new ones.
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

    /// Whether a member answers, and keeps up with this group.
    pub(crate) fn is_current(&self, member: VoterId) -> bool {
        self.roll.report_of(member).is_some_and(|it| it.is_current && it.group.is_some_and(|at| at.id == self.group))
    }

    /// Whether a majority of the voters can send their writes to a member.
    pub(crate) fn is_reached_by_majority(&self, member: VoterId) -> bool {
        2 * self.voter_reports().filter(|report| may_reach(report, member)).count() > self.voters().len()
    }

    /// Whether a voter has this primary, but gets no answer to its bundles.
    pub(crate) fn loses_bundles(&self) -> bool {
        self.voter_reports().any(|report| report.standing == Standing::Led && !may_reach(report, self.roll.own.voter))
    }

    /// Whether another voter reaches a majority without this node.
    pub(crate) fn has_other_majority(&self) -> bool {
        let others = || self.voters().iter().filter(|voter| **voter != self.roll.own.voter);
        let mut reports = self.voter_reports().filter(|report| report.voter != self.roll.own.voter);
        reports.any(|report| 2 * others().filter(|voter| may_reach(report, **voter)).count() > self.voters().len())
    }

    fn voter_reports(&self) -> impl Iterator<Item = &VoterReport> {
        self.voters().iter().filter_map(|voter| self.roll.report_of(*voter))
    }

    /// Whether so many voters are dead that the group can't have a majority again.
    /// A member whose log goes beyond this node's `last` entry may know other voters, so its word counts, too.
    pub(crate) fn is_doomed(&self, last: Option<GroupEntryId>) -> bool {
        let lacks_majority = |voters: &Vec<VoterId>| {
            let living = voters.iter().filter(|voter| !self.roll.is_dead(**voter, self.group));
            2 * living.count() <= voters.len()
        };
        let mut positions = self.roll.peers().filter_map(|peer| peer.group);
        self.members.voters.iter().any(lacks_majority)
            || positions.any(|at| at.id == self.group && at.is_doomed && at.last > last)
    }

    /// Iterates over the nodes that answer and may be members.
    fn candidates(&self) -> impl Iterator<Item = &VoterReport> {
        let may_join = |it: &&VoterReport| it.group.map_or(it.standing != Standing::Alone, |at| at.id == self.group);
        self.roll.all().filter(may_join)
    }

    /// Returns the list that a majority of the voters have, if it differs from the voters.
    pub(crate) fn wanted_list(&self) -> Option<&[NodeId]> {
        let lists = || self.voter_reports().filter_map(|report| report.list.as_deref());
        let list = lists().find(|list| 2 * lists().filter(|other| other == list).count() > self.voters().len())?;
        (list != self.voter_nodes()).then_some(list)
    }

    /// Returns the nodes that are to be the voters, by rule 3.
    pub(crate) fn goal(&self) -> Vec<NodeId> {
        let present = self.voter_nodes();
        let has_list =
            |node: &NodeId| self.candidates().any(|it| it.voter.node == *node && it.list == self.roll.own.list);
        match self.wanted_list().filter(|list| self.roll.own.list.as_deref() == Some(list)) {
            Some(list) if list.iter().all(|node| present.contains(node) || has_list(node)) => list.to_vec(),
            _ => present,
        }
    }

    /// Returns the voter of each of these nodes; `None` if one has neither a voter nor a learner that has caught up.
    fn voters_of(&self, nodes: &[NodeId]) -> Option<BTreeSet<VoterId>> {
        let voter_of = |node: &NodeId| {
            let ready = self.learners().filter(|learner| self.is_current(*learner));
            ready.chain(self.voters().iter().copied()).find(|member| member.node == *node)
        };
        nodes.iter().map(voter_of).collect()
    }

    pub(crate) fn next_change(&self) -> Option<ChangeMembers<VoterId, String>> {
        let present: BTreeSet<_> = self.voters().iter().copied().collect();
        if self.members.voters.len() > 1 {
            // An earlier primary has begun this change.
            return Some(ChangeMembers::ReplaceAllVoters(present));
        }
        let new = self.candidates().filter(|report| !self.all().any(|member| member == report.voter));
        let new: BTreeMap<_, _> = new.map(|report| (report.voter, report.address.clone())).collect();
        if !new.is_empty() {
            return Some(ChangeMembers::AddNodes(new));
        }
        let wanted = self.voters_of(&self.goal()).or_else(|| self.voters_of(&self.voter_nodes()));
        if let Some(wanted) = wanted.filter(|wanted| *wanted != present) {
            return Some(ChangeMembers::ReplaceAllVoters(wanted));
        }
        let is_listed = |node| self.roll.all().any(|it| it.list.as_ref().is_none_or(|list| list.contains(&node)));
        let gone = self.learners().filter(|it| self.roll.is_dead(*it, self.group) || !is_listed(it.node));
        let gone: BTreeSet<_> = gone.collect();
        (!gone.is_empty()).then_some(ChangeMembers::RemoveNodes(gone))
    }
}

/// A node that does not list the member can't tell whether it reaches it.
fn may_reach(report: &VoterReport, member: VoterId) -> bool {
    report.voter == member
        || report.reached.contains(&member.node)
        || report.list.as_ref().is_some_and(|list| !list.contains(&member.node))
}
