//! When nodes form a group, and when they leave one that can never have a quorum again.
//!
//! A group is *doomed* if at least half of its voters are dead: wiped, restored, removed, or restarted without ordered databases.
//! Each node reports the list of nodes in its settings. A node waits until all nodes on its list report that same list, and each of
//! them is in a doomed group or in none. Then:
//!
//! 1. The members of a doomed group leave it, except for the one with the most advanced log.
//! 2. That member gets all ops of the others, applies the *rest* of its log, and leaves, too. The rest consists of the entries that the
//!    member has not applied yet. Their writes may have been acknowledged to clients.
//! 3. The node with the lowest id gets all ops of the others, and founds a group in which all nodes are voters. Each of the
//!    others joins when the founder first calls it.
//!
//! Several doomed groups take these steps one after the other, because the unapplied entries of their logs contradict each other.
//! The members of a [superseded](super::rivalry) group leave first, and apply nothing.
//!
//! A voter that an operator has taken out of this node's settings may still be running. So a node does not leave its group while
//! the voters that are missing from its settings could form a majority, and keep the group working.

use causeway_protocol::causality::VersionVector;
use causeway_protocol::format::group::journal::JournalRecord;
use causeway_protocol::format::group::reports::{GroupState, VoterReport};
use causeway_protocol::format::group::{GroupEntryId, GroupMembers, GroupSnapshot, VoterId};

use super::rivalry::{ReportedGroup, is_in_living_group};
use crate::log::joining;
use crate::reports::VoterReports;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FormingAction {
    Leave,
    /// Apply the log's unapplied entries, and then leave the group: step 2 in the module's comment. The node first waits until it
    /// has all ops of the other nodes, as it does before it [founds a new group](Self::Found).
    ApplyRestAndLeave,
    Found,
}

pub(crate) fn next_action(reports: &VoterReports<'_>) -> Option<FormingAction> {
    let own = &reports.own;
    if is_in_living_group(own) {
        return None;
    }
    let group_of = |report: &VoterReport| report.group.map(|position| position.id);
    if own.group.is_some()
        && reports.peers().any(|peer| peer.group_state == GroupState::Led && group_of(peer) != group_of(own))
    {
        // A peer has a primary in another group, so the other nodes have formed a new group without this node.
        return Some(FormingAction::Leave);
    }
    let agrees =
        |report: &VoterReport| report.list == own.list && report.vector.is_some() && !is_in_living_group(report);
    if !reports.is_complete() || !reports.all().all(agrees) {
        return None;
    }
    let Some(position) = own.group else {
        let follows = |peer: &VoterReport| peer.group.is_none() && peer.voter.node > own.voter.node;
        return (!reports.peers.is_empty() && reports.peers().all(follows)).then_some(FormingAction::Found);
    };
    let group = ReportedGroup::of(position.id, reports);
    let others = group.others(reports);
    if others.iter().any(|other| other.supersedes(&group)) {
        return Some(FormingAction::Leave);
    }
    if others.iter().any(|other| group.supersedes(other) || other.id > group.id) {
        return None;
    }
    let rank = |report: &VoterReport| (report.group.and_then(|position| position.last), report.voter.node);
    match reports.peers().filter(|peer| group_of(peer) == group_of(own)).map(rank).max() {
        None => Some(FormingAction::ApplyRestAndLeave),
        Some(best) => (best > rank(own)).then_some(FormingAction::Leave),
    }
}

/// Whether `inviter`, the voter whose call made this node join the group, can no longer send this node the group's membership. This
/// matters while this node's Raft log is still empty.
pub(crate) fn is_inviter_lost(reports: &VoterReports<'_>, inviter: VoterId, group: u64) -> bool {
    let has_lost_group = reports.report_of(inviter).is_some_and(|report| !is_in_living_group(report));
    let is_unlisted = reports.own.list.is_some() && !reports.lists(inviter.node);
    has_lost_group || is_unlisted || reports.is_dead(inviter, group)
}

/// The ops that a node must receive from its peers before it founds a group, or before it applies the unapplied entries of a group
/// that has lost its quorum permanently. The set is fixed when the wait begins. If the peers' later reports added to it, the node
/// would wait for ever while clients keep writing.
pub(crate) struct AwaitedOps {
    /// The voters whose reports make up `vector`. If this list changes, the node computes `vector` again: a node with a new voter id
    /// may have lost its disk, so the ops that it had reported might never arrive.
    voters: Vec<VoterId>,
    pub(crate) vector: VersionVector,
}

impl AwaitedOps {
    pub(crate) fn of(reports: &VoterReports<'_>, earlier: Option<Self>) -> Self {
        let voters: Vec<_> = reports.all().map(|report| report.voter).collect();
        earlier.filter(|earlier| earlier.voters == voters).unwrap_or_else(|| {
            let vectors = reports.all().filter_map(|report| report.vector.as_ref());
            Self { voters, vector: vectors.flat_map(VersionVector::entries).collect() }
        })
    }
}

/// Returns the initial journal of the node that founds a group. Its Raft log begins with a snapshot. Another node accepts that
/// snapshot only once it has the ops of `vector`.
pub(crate) fn founding(group: u64, reports: &VoterReports<'_>, vector: VersionVector) -> JournalRecord {
    let mut addresses: Vec<_> = reports.all().map(|report| (report.voter, report.address.clone())).collect();
    addresses.sort();
    let members = GroupMembers { voters: vec![addresses.iter().map(|(voter, _)| *voter).collect()], addresses };
    let first = Some(GroupEntryId::default());
    let applied = GroupSnapshot { last: first, members_since: first, members, vector };
    JournalRecord { applied, ..joining(group, reports.own.voter, reports.own.voter) }
}
