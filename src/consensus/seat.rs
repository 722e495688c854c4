//! A *seat* is a node's life in one group, with one voter id: its Raft instance, its journal and its open batches.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use causeway_protocol::format::group::calls::{GroupCall, GroupRequest};
use causeway_protocol::format::group::journal::JournalRecord;
use causeway_protocol::format::group::{Ballot, GroupEntryId, GroupMembers, VoterId};
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::context::GroupContext;
use crate::journal::{Journal, RaftLog};
use crate::leadership::{KeptReplies, Leadership};
use crate::machine::StateMachine;
use crate::open_batches::OpenBatches;
use crate::outbound::MemberLinks;
use crate::raft::{self, RaftHandle, SeededRuntime};
use crate::submission::WaitingBatch;
use crate::watchdog::Watchdog;

/// The part that the library's log, network and state machine share.
pub(crate) struct SeatState {
    pub(crate) context: Arc<GroupContext>,
    pub(crate) group: u64,
    pub(crate) own: VoterId,
    pub(crate) journal: Arc<Journal>,
    pub(crate) open: OpenBatches,
    pub(crate) kept: KeptReplies,
    pub(crate) watchdog: Watchdog,
    /// Whether the replica works on committed ops.
    pub(crate) is_applying: AtomicBool,
    pub(crate) has_ended: watch::Sender<bool>,
}

pub(crate) struct Seat {
    pub(crate) state: Arc<SeatState>,
    pub(crate) raft: RaftHandle,
    pub(crate) waiting: mpsc::UnboundedSender<Arc<WaitingBatch>>,
    pub(crate) leading: Mutex<Option<Arc<Leadership>>>,
    /// The primary that has last left a bundle of this node without an answer, and when.
    pub(crate) unanswered: Mutex<Option<(VoterId, Instant)>>,
    contact: Mutex<Option<PrimaryContact>>,
}

/// A call of a primary that this node has accepted.
#[derive(Clone, Copy)]
pub(crate) struct PrimaryContact {
    pub(crate) ballot: Ballot,
    pub(crate) committed: Option<GroupEntryId>,
    pub(crate) at: Instant,
}

impl SeatState {
    pub(crate) fn request(&self, to: VoterId, call: GroupCall) -> GroupRequest {
        GroupRequest { from: self.own, to, group: Some(self.group), call }
    }

    pub(crate) async fn until_ended(&self) {
        let _ = self.has_ended.subscribe().wait_for(|has_ended| *has_ended).await;
    }
}

impl Seat {
    /// Starts Raft. Returns `None` if the library refuses the stored state.
    pub(crate) async fn start(
        context: Arc<GroupContext>,
        stored: JournalRecord,
        waiting: mpsc::UnboundedSender<Arc<WaitingBatch>>,
    ) -> Option<Self> {
        let seed = context.random();
        let state = Arc::new(SeatState {
            group: stored.group,
            own: stored.own,
            open: OpenBatches::new(context.random(), stored.applied.last.map_or(0, |last| last.term)),
            journal: Arc::new(Journal::new(stored)),
            kept: KeptReplies::default(),
            watchdog: Watchdog::default(),
            is_applying: AtomicBool::new(false),
            has_ended: watch::Sender::new(false),
            context,
        });
        let (links, log) = (MemberLinks(state.clone()), RaftLog(state.journal.clone()));
        let starting = RaftHandle::new(state.own, raft::config().into(), links, log, StateMachine(state.clone()));
        let raft = SeededRuntime::scope(seed, Box::pin(starting)).await;
        let raft = raft.inspect_err(|error| tracing::error!(%error, "the journal of the ordered databases is invalid"));
        let (leading, unanswered, contact) = Default::default();
        Some(Self { state, raft: raft.ok()?, waiting, leading, unanswered, contact })
    }

    /// Returns this node's leadership, if it takes batches for this term.
    pub(crate) fn leadership(&self, term: u64) -> Option<Arc<Leadership>> {
        self.leading.lock().clone().filter(|it| it.term == term && it.is_open.load(Ordering::Relaxed))
    }

    pub(crate) fn contact(&self) -> Option<PrimaryContact> {
        *self.contact.lock()
    }

    pub(crate) fn note_contact(&self, new: PrimaryContact) {
        let mut contact = self.contact.lock();
        if contact.is_none_or(|old| (old.ballot.term, old.at) <= (new.ballot.term, new.at)) {
            *contact = Some(new);
        }
    }

    pub(crate) fn members(&self) -> GroupMembers {
        raft::members(self.raft.server_metrics().borrow_watched().membership_config.membership())
    }

    pub(crate) fn url_of(&self, member: VoterId) -> String {
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        self.state.context.url_of(member.node, members.get_node(&member).map_or("", String::as_str)).to_owned()
    }
}
