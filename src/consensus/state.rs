//! The part of a [member](crate::member) that the log storage, the network and the state machine of `openraft` share.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::calls::{GroupCall, GroupRequest};
use causeway_protocol::format::group::journal::JournalRecord;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::context::GroupContext;
use crate::journal::Journal;
use crate::leadership::KeptReplies;
use crate::open_batches::OpenBatches;
use crate::watchdog::Watchdog;

pub(crate) struct MemberState {
    pub(crate) context: Arc<GroupContext>,
    pub(crate) group: u64,
    pub(crate) own: VoterId,
    pub(crate) journal: Arc<Journal>,
    pub(crate) open: OpenBatches,
    pub(crate) kept: KeptReplies,
    pub(crate) watchdog: Watchdog,
    /// Whether the replica is applying committed ops.
    pub(crate) is_applying: AtomicBool,
    /// When this voter last granted a pre-vote to a node with a lower id. This voter then ignores the pre-votes that it had
    /// requested earlier, so that the two nodes don't split the vote.
    pub(crate) last_gave_way: Mutex<Option<Instant>>,
    /// The last term whose primary has transferred the leadership to this node, when this node had all entries of that term.
    pub(crate) inherited_term: Mutex<Option<u64>>,
    pub(crate) has_ended: watch::Sender<bool>,
}

impl MemberState {
    pub(crate) fn new(context: Arc<GroupContext>, stored: JournalRecord) -> Self {
        Self {
            group: stored.group,
            own: stored.own,
            open: OpenBatches::new(context.random(), stored.applied.last.map_or(0, |last| last.term)),
            journal: Arc::new(Journal::new(stored)),
            kept: KeptReplies::default(),
            watchdog: Watchdog::default(),
            is_applying: AtomicBool::new(false),
            last_gave_way: Mutex::default(),
            inherited_term: Mutex::default(),
            has_ended: watch::Sender::new(false),
            context,
        }
    }

    pub(crate) fn request(&self, to: VoterId, call: GroupCall) -> GroupRequest {
        GroupRequest { from: self.own, to, group: Some(self.group), call }
    }

    pub(crate) fn may_lead(&self) -> bool {
        !self.watchdog.is_resting() && !self.context.is_suspended()
    }

    pub(crate) async fn until_ended(&self) {
        let _ = self.has_ended.subscribe().wait_for(|has_ended| *has_ended).await;
    }
}
