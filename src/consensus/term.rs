//! The leader's work during one term: starts the proposer, and applies the rules for
//! [leadership transfers](crate::rules::transfer) and for [membership changes](crate::rules::membership).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use causeway_protocol::format::group::GroupEntryId;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::leadership::Leadership;
use crate::log::next_index;
use crate::member::RaftMember;
use crate::pipeline::MAX_BYTES_IN_FLIGHT;
use crate::proposer;
use crate::rules::membership::Membership;
use crate::rules::transfer::{self, TransferReason};

/// How long a primary waits before it transfers the leadership because most voters don't reach it. After a partition or a restart,
/// the peers' reports can take this long to show that the voters reach the primary again. The primary does not wait if a voter
/// reports that its forwarded writes got no response, because that voter has waited already.
pub(crate) const UNREACHED_FOR: Duration = Duration::from_millis(1_500);

/// How long a primary waits before it transfers the leadership to a voter that can reach more voters than the primary can. After a
/// partition begins, the peers' reports can take this long to show which voters are still reachable through a relay.
const UNSERVED_FOR: Duration = Duration::from_secs(3);

/// In a leadership transfer, how long the successor may take to receive the last entries. After that, the old primary stops calling
/// the voters, because its calls would keep them from electing another node.
const TRANSFER_TIME: Duration = Duration::from_millis(500);

/// A term in which this node is the leader. Dropping the value ends the leadership and its tasks.
pub(crate) struct LedTerm {
    member: Arc<RaftMember>,
    pub(crate) term: u64,
    transfer_began: Option<Instant>,
    /// Since when this node has wanted to transfer the leadership because more voters can reach another node than this one.
    unreached_since: Option<Instant>,
    /// The oldest entry with writes that is not committed, and whether the uncommitted entries are large.
    awaited: Option<(GroupEntryId, bool)>,
    proposer: JoinSet<Option<()>>,
    member_change: JoinSet<()>,
}

impl Drop for LedTerm {
    fn drop(&mut self) {
        *self.member.leading.lock() = None;
        self.member.state.watchdog.record_committed();
    }
}

impl LedTerm {
    pub(crate) fn begin(member: Arc<RaftMember>, term: u64) -> Self {
        let unapplied_bytes = member.state.journal.log.lock().unapplied_bytes();
        member.state.watchdog.record_proposed(unapplied_bytes);
        Self {
            member,
            term,
            transfer_began: None,
            unreached_since: None,
            awaited: None,
            proposer: JoinSet::new(),
            member_change: JoinSet::new(),
        }
    }

    /// Starts the proposer, once this node has applied the empty entry with which a Raft leader begins its term.
    pub(crate) fn start_proposer(&mut self) {
        let state = &self.member.state;
        let has_begun = state.journal.log.lock().applied.last.is_some_and(|last| last.term == self.term);
        // The store can lack ops of applied entries: if its last commit to disk is damaged, it drops that commit at startup.
        // Replication brings these ops again.
        let has_ops = || state.context.replica_view().includes(&state.journal.log.lock().applied.vector);
        if !self.proposer.is_empty() || !has_begun || !has_ops() {
            return;
        }
        let (jobs, queue) = mpsc::unbounded_channel();
        let member = self.member.clone();
        let term = self.term;
        state.watchdog.record_committed();
        *member.leading.lock() = Some(Arc::new(Leadership::new(state.context.clone(), term, jobs)));
        self.proposer.spawn(async move { proposer::keep_proposing(&member, term, queue).await });
    }

    /// Tells the watchdog when the primary begins to wait for another commit. `committed` is Raft's last committed entry.
    pub(crate) fn watch_commits(&mut self, committed: Option<GroupEntryId>) {
        if self.proposer.is_empty() {
            return;
        }
        let state = &self.member.state;
        let log = state.journal.log.lock();
        let bytes = log.bytes_after(committed);
        let oldest = log.range(next_index(committed)..u64::MAX).find(|entry| entry.writes().is_some());
        let awaited = oldest.map(|entry| (entry.id, bytes >= MAX_BYTES_IN_FLIGHT));
        drop(log);
        if std::mem::replace(&mut self.awaited, awaited) != awaited {
            if awaited.is_some() { state.watchdog.record_proposed(bytes) } else { state.watchdog.record_committed() }
        }
    }

    /// Sets and returns whether the primary accepts batches. It accepts none before the proposer starts, or once a leadership
    /// transfer has begun.
    pub(crate) fn set_open(&self, may_write: bool) -> bool {
        let Some(leadership) = &*self.member.leading.lock() else { return false };
        let is_open = may_write && self.transfer_began.is_none();
        leadership.is_open.store(is_open, Ordering::Relaxed);
        is_open
    }

    /// Begins a leadership transfer if one is due, and returns whether it began. This node gives up the leadership even if the
    /// successor fails to become the leader.
    pub(crate) async fn transfer(&mut self, membership: &Membership<'_>, sickness: Option<&'static str>) -> bool {
        let wanted = transfer::successor(membership, self.term, sickness).filter(|_| self.transfer_began.is_none());
        let is_unreached = matches!(wanted, Some((_, TransferReason::Unreached | TransferReason::ServesFewer)));
        self.unreached_since = self.unreached_since.or(Some(Instant::now())).filter(|_| is_unreached);
        let Some((successor, reason)) = wanted else { return false };
        let delay = match reason {
            TransferReason::Unreached if !membership.loses_bundles(self.term) => UNREACHED_FOR,
            TransferReason::ServesFewer => UNSERVED_FOR,
            _ => Duration::ZERO,
        };
        if self.unreached_since.is_some_and(|since| since.elapsed() < delay) {
            return false;
        }
        tracing::info!("this node transfers the primary role to node {}, because {}", successor.node, reason.text());
        self.transfer_began = Some(Instant::now());
        let _ = self.member.raft.trigger().transfer_leader(successor).await;
        true
    }

    pub(crate) fn has_transfer_failed(&self) -> bool {
        self.transfer_began.is_some_and(|began| began.elapsed() >= TRANSFER_TIME)
    }

    pub(crate) fn change_members(&mut self, membership: &Membership<'_>) {
        // Check for a running membership change before removing its finished task, so that a change that has just finished still
        // counts as running. The caller's list of members may predate that change, so this call must not start another one.
        let is_busy = !self.member_change.is_empty() || self.transfer_began.is_some();
        self.member_change.try_join_next();
        if !is_busy && let Some(change) = membership.next_change() {
            let raft = self.member.raft.clone();
            // When one of only two voters stops, the other becomes the only voter. The stopping node stays in the group as a
            // learner, because its clients still wait for the outcomes of their writes, which arrive in Raft's log.
            let keeps_learner = membership.goes_on_alone();
            // After a failure, the next tick decides again.
            self.member_change.spawn(async move { drop(raft.change_membership(change, keeps_learner).await) });
        }
    }
}
