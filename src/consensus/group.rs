//! [`ConsensusGroup`], the interface through which a node uses this crate.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use causeway_protocol::format::FormatError;
use causeway_protocol::format::forwarding::{BatchOutcome, ForwardedBatch};
use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::calls::{self, GroupAnswer, GroupCall, GroupRequest};
use causeway_protocol::format::group::journal::{self, JournalRecord};
use causeway_protocol::format::group::reports::{GroupPosition, GroupState, VoterReport};
use causeway_protocol::replica::LinkId;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::context::{DEPENDENCY_TIMEOUT, FRESH, GroupContext, compute};
use crate::direct::DirectWrites;
use crate::host::GroupHost;
use crate::log::joining;
use crate::member::RaftMember;
use crate::options::GroupOptions;
use crate::proposal::Proposal;
use crate::recovery::JournalRecovery;
use crate::reports::PeerNews;
use crate::view::{GroupView, WriteRoute};
use crate::{inbound, submission};

/// A node's handle on the consensus group of the ordered databases. The handle also exists while the node is in no group.
pub struct ConsensusGroup {
    pub(crate) context: Arc<GroupContext>,
    pub(crate) report: Mutex<VoterReport>,
    pub(crate) member: watch::Sender<Option<Arc<RaftMember>>>,
    /// A pending request that the [driver](crate::driver) task join a group. It is set if this node is in no group, and a member of
    /// a group calls it. The value is the initial journal for that group.
    pub(crate) invitation: Mutex<Option<JournalRecord>>,
    pub(crate) direct: DirectWrites,
    pub(crate) stopping_since: OnceLock<Instant>,
    /// The last time at which the driver task found that this node was [serving](crate::HostCondition::is_serving).
    pub(crate) last_served: Mutex<Option<Instant>>,
    /// The content that the journal file had at the node's start. The [driver](crate::driver) task takes it when it begins to run.
    pub(crate) stored: Mutex<Option<JournalRecord>>,
}

impl ConsensusGroup {
    /// `journal` is the content of the journal file, if that file exists.
    pub fn new(options: GroupOptions, host: Arc<dyn GroupHost>, journal: Option<&[u8]>) -> Self {
        let stored = journal.and_then(|file| {
            let warn = |error: &_| tracing::error!(%error, "the journal of the ordered databases is DAMAGED: this node rejoins the Raft group");
            journal::decode(file).inspect_err(warn).ok()
        });
        let context = Arc::new(GroupContext::new(options, host));
        // The driver task repeats this when it begins to run. Clients must wait before that, too.
        JournalRecovery::begin(&context, stored.as_ref());
        let new_voter = VoterId { node: context.options.node, identity: context.random() };
        let group = stored.as_ref().map(|stored| stored.group).filter(|group| *group != journal::NO_GROUP);
        let report = VoterReport {
            voter: stored.as_ref().map_or(new_voter, |stored| stored.own),
            address: context.options.address.clone(),
            group: group.map(|id| GroupPosition { id, last: None, is_doomed: false }),
            voters: stored.as_ref().map(|stored| stored.applied.members.voters.clone()),
            is_suspended: context.is_suspended(),
            allows_early_apply: !context.options.needs_majority,
            was_member: journal.is_some(),
            largest_write: context.options.memory_pool.largest_write(),
            ..VoterReport::default()
        };
        Self {
            context,
            report: Mutex::new(report),
            member: watch::Sender::new(None),
            invitation: Mutex::default(),
            direct: DirectWrites::new(),
            stopping_since: OnceLock::new(),
            last_served: Mutex::default(),
            stored: Mutex::new(stored),
        }
    }

    /// Returns what this node tells its peers about itself as a voter, such as its voter id, its group, and whether it has a
    /// primary.
    pub fn report(&self) -> VoterReport {
        self.report.lock().clone()
    }

    pub(crate) fn own(&self) -> VoterId {
        self.report.lock().voter
    }

    /// Records the result of polling a peer for its [report](Self::report): the response and its round-trip time, or `None` if the
    /// peer did not answer. The caller must poll each peer several times a second.
    pub fn hear(&self, link: LinkId, answer: Option<(PeerNews, Duration)>) {
        self.context.peers.lock().hear(link, answer);
    }

    /// Returns whether this node may still lack ops that it showed before a crash. It must serve no client until it has them again.
    pub fn is_recovering(&self) -> watch::Receiver<bool> {
        self.context.is_recovering.subscribe()
    }

    pub fn route(&self) -> WriteRoute {
        self.context.route()
    }

    pub fn views(&self) -> watch::Receiver<GroupView> {
        self.context.view.subscribe()
    }

    fn member(&self) -> Option<Arc<RaftMember>> {
        self.member.borrow().clone()
    }

    /// Runs a client's batch at the node that `route` names, and waits until the replies may be sent to the client. The future
    /// `unwanted` cancels the batch: if it resolves before the batch has left this node, no command runs, and the outcome is
    /// `Declined`.
    pub async fn submit(
        &self,
        route: WriteRoute,
        batch: ForwardedBatch,
        unwanted: impl Future<Output = ()>,
    ) -> BatchOutcome {
        let context = &self.context;
        match route {
            WriteRoute::Primary(leader) => match self.member() {
                Some(member) => submission::submit(&member, leader, batch, unwanted).await,
                None => BatchOutcome::Declined,
            },
            WriteRoute::WithoutQuorum(voter) if voter.node != context.options.node => {
                self.direct.run_at(context, [self.own(), voter], batch, unwanted).await
            }
            WriteRoute::WithoutQuorum(_) | WriteRoute::Local => self.direct.run_here(context, batch).await,
            WriteRoute::Wait | WriteRoute::Refuse => BatchOutcome::Declined,
        }
    }

    /// Returns a handle with which the primary proposes writes of its own, which belong to no client's batch. Returns `None` unless
    /// this node is the primary.
    pub fn proposal(&self) -> Option<Proposal> {
        let WriteRoute::Primary(leader) = self.route() else { return None };
        Some(self.member()?.leadership(leader.term)?.proposal(None))
    }

    /// Marks this node as stopping. If it is the primary, it transfers the leadership. It never campaigns again.
    pub fn resign(&self) {
        self.stopping_since.get_or_init(Instant::now);
        self.context.wake.notify_one();
    }

    /// Whether a peer might be able to replace this node as the primary. Normally that peer must report that it serves clients, is
    /// not stopping, and keeps up with the group's entries. But a peer's report is slightly out of date, and may not show that yet.
    /// So any peer that answers counts if this node itself was [serving](crate::HostCondition::is_serving) within the last second.
    pub fn may_have_successor(&self) -> bool {
        let has_just_served = self.last_served.lock().is_some_and(|at| at.elapsed() < FRESH);
        self.context.peers.lock().answering().any(|peer| has_just_served || (peer.is_fit && peer.is_current))
    }

    /// Returns the weight (the bytes, plus an overhead for each key and element) of the largest write for which every peer has
    /// enough memory. A larger write must be rejected before it is proposed, because a member can't reject a committed op.
    pub fn largest_write(&self) -> usize {
        self.context.peers.lock().largest_write()
    }

    /// Whether the clients of other nodes would notice if this node stopped now.
    pub fn is_needed(&self) -> bool {
        let is_needed = |member: Arc<RaftMember>| {
            member.leading.lock().is_some() || !member.state.kept.is_empty() || self.awaits_demotion(&member)
        };
        self.member().is_some_and(is_needed) || !self.direct.is_idle()
    }

    /// Whether this node, which is stopping, should first wait until the primary demotes it to a learner (a member without a vote).
    /// It should if it is one of two voters, and the other voter [can continue alone](crate::rules::membership). A node that is a
    /// learner already also waits for a moment, because a sole voter that has not yet heard of the stop may still promote it.
    fn awaits_demotion(&self, member: &RaftMember) -> bool {
        let own = member.state.own;
        let voters = member.state.journal.log.lock().applied.members.voters.clone();
        let may_be_promoted = self.stopping_since.get().is_some_and(|since| since.elapsed() < FRESH);
        let is_pair = |voters: &&Vec<VoterId>| match voters[..] {
            [only] => only != own && may_be_promoted,
            [one, other] => one == own || other == own,
            _ => false,
        };
        let Some(pair) = voters.iter().find(is_pair) else { return false };
        let goes_on = |peer: &VoterReport| {
            pair.contains(&peer.voter)
                && !peer.is_stopping
                && matches!(peer.group_state, GroupState::Led | GroupState::Searching)
        };
        !self.context.options.needs_majority && self.context.peers.lock().answering().any(goes_on)
    }

    /// Answers a request that another node has made through its [`GroupNetwork`](crate::GroupNetwork).
    pub async fn answer(&self, request: Vec<u8>) -> Result<Vec<u8>, FormatError> {
        let request = compute(request.len(), move || calls::decode_request(&request)).await?;
        if let GroupCall::Relay(call) = request.call {
            return Ok(self.context.relay(request.from.node, call).await);
        }
        let answer = self.take(request).await.unwrap_or(GroupAnswer::Declined);
        let bytes = if let GroupAnswer::Outcome(_, outcome) = &answer { outcome.size() } else { 0 };
        Ok(compute(bytes, move || calls::encode_answer(&answer)).await)
    }

    async fn take(&self, GroupRequest { from, to, group, call }: GroupRequest) -> Option<GroupAnswer> {
        let context = &self.context;
        if to != self.own() || !context.talks_to(from.node) {
            return None;
        }
        if let GroupCall::RunWithoutQuorum(vector, batch) = call {
            return self.direct.answer(context, vector, *batch).await;
        }
        let member = match self.member() {
            // Decline a call from an outdated voter id: the caller's node now reports another id, or none. The other nodes assume
            // that the old id will never vote again, and may have formed a new group.
            Some(_) if context.peers.lock().is_replaced(from) => return None,
            Some(member) => member,
            None => self.join(joining(group?, to, from)).await?,
        };
        if (Some(member.state.group), member.state.own) != (group, to) {
            return None;
        }
        inbound::answer(&member, call).await
    }

    /// Asks the driver task to join a group, and waits until this node is a member of one. The caller must check which group that
    /// is, because the driver may have joined a different one.
    async fn join(&self, joining: JournalRecord) -> Option<Arc<RaftMember>> {
        if self.context.options.peers.is_empty() {
            return None;
        }
        *self.invitation.lock() = Some(joining);
        self.context.wake.notify_one();
        let mut members = self.member.subscribe();
        timeout(DEPENDENCY_TIMEOUT, members.wait_for(Option::is_some)).await.ok()?.ok()?.clone()
    }
}
