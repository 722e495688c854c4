//! When nodes form a group, and when they leave one that can't have a majority again.
//!
//! A group is *doomed* if half of its voters are dead: wiped, restored, removed, or started without the setting. Nothing happens until
//! all listed nodes answer with the same list, and none of them is in a group that is not doomed. Then:
//!
//! 1. The members of a doomed group leave it, except for the one with the most advanced log.
//! 2. That one gets all ops of the others, applies the rest of its log, and leaves, too. The rest may have been acknowledged.
//! 3. The node with the lowest id gets all ops of the others, and founds a group of all. They join it at its first call.
//!
//! An operator can remove voters that still run. So no node leaves while a majority of the voters answer outside of its list.

use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::group::calls::{GroupAnswer, GroupCall};
use causeway_protocol::format::group::journal::JournalRecord;
use causeway_protocol::format::group::reports::{Standing, VoterReport};
use causeway_protocol::format::group::{GroupEntry, GroupEntryId, GroupMembers, GroupSnapshot, VoterId};
use futures_util::future::join_all;

use crate::context::{CALL_TIMEOUT, GroupContext};
use crate::machine;
use crate::roll_call::RollCall;
use crate::seat::Seat;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FormingStep {
    Leave,
    /// Like [`Found`](Self::Found), only with all ops of the others.
    ApplyRestAndLeave,
    Found,
}

pub(crate) fn next_step(roll: &RollCall<'_>) -> Option<FormingStep> {
    let own = &roll.own;
    let is_in_living_group = |report: &VoterReport| report.group.is_some_and(|position| !position.is_doomed);
    if is_in_living_group(own) {
        return None;
    }
    let group_of = |report: &VoterReport| report.group.map(|position| position.id);
    if own.group.is_some() && roll.peers().any(|peer| peer.standing == Standing::Led && group_of(peer) != group_of(own))
    {
        // The others have formed a group without this node.
        return Some(FormingStep::Leave);
    }
    let agrees =
        |report: &VoterReport| report.list == own.list && report.vector.is_some() && !is_in_living_group(report);
    if roll.peers.len() < roll.options.peers.len() || !roll.all().all(agrees) {
        return None;
    }
    if own.group.is_none() {
        let follows = |peer: &VoterReport| peer.group.is_none() && peer.voter.node > own.voter.node;
        return (!roll.peers.is_empty() && roll.peers().all(follows)).then_some(FormingStep::Found);
    }
    let rank = |report: &VoterReport| (report.group.and_then(|position| position.last), report.voter.node);
    match roll.peers().filter(|peer| group_of(peer) == group_of(own)).map(rank).max() {
        None => Some(FormingStep::ApplyRestAndLeave),
        Some(best) => (best > rank(own)).then_some(FormingStep::Leave),
    }
}

/// Whether the voters that this node does not list could be a majority. A removed one counts only if it answers.
pub(crate) async fn has_unlisted_majority(seat: &Seat, roll: &RollCall<'_>) -> bool {
    let may_vote = async |voter: &VoterId| {
        let context = &seat.state.context;
        if !context.options.removed.contains(&voter.node) {
            return voter.node != context.options.node && !roll.listed.contains(&voter.node);
        }
        let ping = seat.state.request(*voter, GroupCall::Ping);
        context.call(&seat.url_of(*voter), ping, 0, CALL_TIMEOUT).await == Ok(GroupAnswer::Accepted)
    };
    for voters in seat.members().voters {
        let votes = join_all(voters.iter().map(may_vote)).await;
        if 2 * votes.into_iter().filter(|may_vote| *may_vote).count() > voters.len() {
            return true;
        }
    }
    false
}

/// The ops that a node awaits before step 2 or 3. Later reports don't move it: under load, the newest is always ahead.
pub(crate) struct AwaitedOps {
    /// A node that has become another voter may have lost its ops.
    voters: Vec<VoterId>,
    pub(crate) vector: VersionVector,
}

impl AwaitedOps {
    pub(crate) fn of(roll: &RollCall<'_>, earlier: Option<Self>) -> Self {
        let voters: Vec<_> = roll.all().map(|report| report.voter).collect();
        earlier.filter(|earlier| earlier.voters == voters).unwrap_or_else(|| {
            let vectors = roll.all().filter_map(|report| report.vector.as_ref());
            Self { voters, vector: vectors.flat_map(VersionVector::entries).collect() }
        })
    }
}

/// Returns the state of a node that joins a group, and knows nothing of it yet.
pub(crate) fn joining(group: u64, own: VoterId, inviter: VoterId) -> JournalRecord {
    let applied = GroupSnapshot::default();
    JournalRecord { group, own, inviter, ballot: None, applied, first: 0, entries: Vec::new() }
}

/// Returns the state of a founder. The first entry of its log is a snapshot, which no node takes without these ops.
pub(crate) fn founding(group: u64, roll: &RollCall<'_>, vector: VersionVector) -> JournalRecord {
    let mut addresses: Vec<_> = roll.all().map(|report| (report.voter, report.address.clone())).collect();
    addresses.sort();
    let members = GroupMembers { voters: vec![addresses.iter().map(|(voter, _)| *voter).collect()], addresses };
    let first = Some(GroupEntryId::default());
    let applied = GroupSnapshot { last: first, members_since: first, members, vector };
    JournalRecord { applied, ..joining(group, roll.own.voter, roll.own.voter) }
}

/// Applies entries that may not be committed, up to the first that does not continue the group's ops in the store.
pub(crate) async fn apply_rest(context: &GroupContext, entries: Vec<GroupEntry>) {
    for entry in entries {
        let view = context.durable();
        let Some(writes) = entry.writes().filter(|writes| !view.includes(&writes.vector_after())) else { continue };
        let of_group = view.vector.entries_of(NodeId::GROUP).collect();
        let continues = view.includes(&writes.vector) && view.ancestry.includes(&writes.vector, &of_group);
        if !continues || machine::deliver(context, &[entry], |_| {}).await.is_err() {
            return;
        }
    }
}
