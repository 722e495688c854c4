//! Tracks whether a follower has a primary, and whether the follower keeps up with it.

use std::sync::atomic::Ordering;

use causeway_protocol::format::group::GroupEntryId;
use causeway_protocol::format::group::reports::GroupState;
use tokio::time::Instant;

use crate::context::FRESH;
use crate::member::{PrimaryContact, RaftMember};
use crate::reports::VoterReports;
use crate::view::LeaderId;

#[derive(Default)]
pub(crate) struct FollowerProgress {
    /// The oldest call from the primary that announced a commit index which this node has not applied yet.
    awaited: Option<PrimaryContact>,
    /// The newest call from the primary that announced a commit index which this node has applied.
    reached: Option<PrimaryContact>,
    applied: LastChange<Option<GroupEntryId>>,
    received_ops: LastChange<u64>,
}

/// A value, and the time at which it was first seen.
#[derive(Default)]
struct LastChange<T>(Option<(T, Instant)>);

/// The primary that currently sends appends or heartbeats to this follower.
pub(crate) struct CallingPrimary {
    pub(crate) leader: LeaderId,
    /// Whether this node can count on the primary: the primary has a quorum and answers this node, and this node either keeps up
    /// with it or is catching up.
    pub(crate) is_usable: bool,
    /// Whether this node keeps up with the primary.
    pub(crate) is_followed: bool,
}

impl FollowerProgress {
    pub(crate) fn tick(
        &mut self,
        member: &RaftMember,
        reports: &VoterReports<'_>,
        term: u64,
    ) -> Option<CallingPrimary> {
        let state = &member.state;
        let contact = member.contact().filter(|contact| contact.ballot.term == term && contact.at.elapsed() < FRESH)?;
        let applied = state.journal.log.lock().applied.last;
        let voter = contact.ballot.candidate;
        let is_followed = self.is_current(contact, applied) && applied.is_some_and(|last| last.term == term);
        let has_applied = self.applied.is_fresh(applied);
        let is_advancing = self.received_ops.is_fresh(state.context.replica_view().received_ops)
            || has_applied
            || state.context.host.condition().is_receiving_state
            || state.is_applying.load(Ordering::Relaxed);
        // Whether the primary has a quorum. The primary says so by reporting the state `Led`, but its report may be out of date. So
        // it also counts if this node has just applied an entry, because only a primary with a quorum can commit one.
        let is_leading =
            reports.report_of(voter).is_some_and(|report| report.group_state == GroupState::Led || has_applied);
        // This node gets reports only from the nodes in its configured list. If the primary is not in that list, assume that it has
        // a quorum.
        let is_usable = (is_leading || !reports.lists(voter.node)) && (is_followed || is_advancing);
        Some(CallingPrimary { leader: LeaderId { term, voter }, is_usable, is_followed })
    }

    /// Whether the node has applied all entries that were committed a second ago.
    fn is_current(&mut self, newest: PrimaryContact, applied: Option<GroupEntryId>) -> bool {
        for contact in self.awaited.take().into_iter().chain([newest]) {
            if contact.committed > applied {
                self.awaited = Some(contact);
                break;
            }
            self.reached = Some(contact);
        }
        self.reached.is_some_and(|contact| contact.at.elapsed() < FRESH)
    }
}

impl<T: PartialEq> LastChange<T> {
    /// Records the current value, and returns whether it has changed within the last second.
    fn is_fresh(&mut self, value: T) -> bool {
        self.0.take_if(|(seen, _)| *seen != value);
        self.0.get_or_insert((value, Instant::now())).1.elapsed() < FRESH
    }
}
