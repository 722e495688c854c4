//! A *member* is a node's participation in one group, under one voter id. It has the Raft instance, and the state for calls and
//! for clients' batches.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use causeway_protocol::format::forwarding::ForwardedBatch;
use causeway_protocol::format::group::journal::JournalRecord;
use causeway_protocol::format::group::{Ballot, GroupEntryId, GroupMembers, VoterId};
use futures_util::FutureExt;
use openraft::RaftMetrics;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::context::GroupContext;
use crate::journal::RaftLog;
use crate::leadership::Leadership;
use crate::machine::StateMachine;
use crate::open_batches::OutcomeSender;
use crate::outbound::MemberLinks;
use crate::raft::{self, RaftTypes, SeededRuntime};
use crate::state::MemberState;
use crate::view::LeaderId;

type RaftHandle = openraft::Raft<RaftTypes, StateMachine>;

/// `openraft` has rejected the stored state, or has shut down. The text gives the reason.
pub(crate) struct RaftFailure(pub(crate) String);

impl RaftFailure {
    fn of(error: impl ToString) -> Self {
        Self(error.to_string())
    }
}

pub(crate) struct RaftMember {
    pub(crate) state: Arc<MemberState>,
    pub(crate) raft: RaftHandle,
    pub(crate) waiting: mpsc::UnboundedSender<Arc<WaitingBatch>>,
    pub(crate) leading: Mutex<Option<Arc<Leadership>>>,
    /// The last primary that did not respond to a bundle of this node, and the time of that failure.
    pub(crate) unanswered: Mutex<Option<(LeaderId, Instant)>>,
    contact: Mutex<Option<PrimaryContact>>,
}

/// A batch that waits to be sent to the primary in a bundle. Whoever comes first removes `content`: the task that builds the
/// bundle, or the client that cancels the batch.
pub(crate) struct WaitingBatch {
    pub(crate) leader: LeaderId,
    pub(crate) content: Mutex<Option<(ForwardedBatch, OutcomeSender)>>,
}

/// Describes a call that this node has received from a primary, and has accepted.
#[derive(Clone, Copy)]
pub(crate) struct PrimaryContact {
    pub(crate) ballot: Ballot,
    pub(crate) committed: Option<GroupEntryId>,
    pub(crate) at: Instant,
}

impl RaftMember {
    pub(crate) async fn start(
        context: Arc<GroupContext>,
        stored: JournalRecord,
        waiting: mpsc::UnboundedSender<Arc<WaitingBatch>>,
    ) -> Result<Self, RaftFailure> {
        let seed = context.random();
        let state = Arc::new(MemberState::new(context, stored));
        let links = MemberLinks(state.clone());
        let log = RaftLog(state.journal.clone());
        let starting = RaftHandle::new(state.own, raft::config().into(), links, log, StateMachine(state.clone()));
        // `openraft` panics at some invalid stored states.
        let started = AssertUnwindSafe(SeededRuntime::scope(seed, Box::pin(starting))).catch_unwind().await;
        let raft = started.map_err(|_| RaftFailure::of(Fatal::<RaftTypes>::Panicked))?.map_err(RaftFailure::of)?;
        Ok(Self {
            state,
            raft,
            waiting,
            leading: Mutex::default(),
            unanswered: Mutex::default(),
            contact: Mutex::default(),
        })
    }

    /// Returns Raft's metrics, or an error if `openraft` has shut down. If `openraft` has panicked, its last metrics still say that
    /// it is running. So this also checks whether the channel that delivers the metrics is closed.
    pub(crate) fn metrics(&self) -> Result<RaftMetrics<RaftTypes>, RaftFailure> {
        let mut changes = self.raft.metrics();
        let metrics = changes.borrow_and_update().clone();
        metrics.running_state.as_ref().map_err(RaftFailure::of)?;
        match changes.changed().now_or_never() {
            Some(Err(_)) => Err(RaftFailure::of(Fatal::<RaftTypes>::Panicked)),
            _ => Ok(metrics),
        }
    }

    /// Returns the state with which the primary runs batches, if this node is the primary of `term` and accepts batches.
    pub(crate) fn leadership(&self, term: u64) -> Option<Arc<Leadership>> {
        self.leading.lock().clone().filter(|it| it.term == term && it.is_open.load(Ordering::Relaxed))
    }

    pub(crate) fn contact(&self) -> Option<PrimaryContact> {
        *self.contact.lock()
    }

    pub(crate) fn record_contact(&self, new: PrimaryContact) {
        let mut contact = self.contact.lock();
        if contact.is_none_or(|old| (old.ballot.term, old.at) <= (new.ballot.term, new.at)) {
            *contact = Some(new);
        }
    }

    pub(crate) fn members(&self) -> GroupMembers {
        raft::members(self.raft.server_metrics().borrow_watched().membership_config.membership())
    }

    /// Returns the URL that the group's log has for a member.
    pub(crate) fn address_of(&self, member: VoterId) -> String {
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        members.get_node(&member).cloned().unwrap_or_default()
    }
}
