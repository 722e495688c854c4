//! Sends the calls of `openraft` to the other members.
//!
//! Appends (Raft's AppendEntries calls) are pipelined. After each commit, the primary sends an append that announces the commit;
//! without pipelining, the next entry would have to wait for the response to it. Each append is a separate call, so appends may
//! arrive out of order; the [receiver](crate::inbound) restores their order.

use std::sync::Arc;
use std::time::Duration;

use causeway_protocol::causality::VersionVector;
use causeway_protocol::format::group::calls::{AppendCall, GroupAnswer, GroupCall, HandOverCall, Padding, VoteCall};
use causeway_protocol::format::group::{GroupEntry, VoterId};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, Stream, StreamExt};
use openraft::RaftNetworkFactory;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, ConflictHint, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::VoteOf;
use tokio::time::Instant;

use crate::context::{CALL_TIMEOUT, FRESH, disk_timeout};
use crate::raft::{self, RaftSnapshot, RaftTypes};
use crate::state::MemberState;

const MAX_APPENDS_UNDER_WAY: usize = 32;

/// Pads a vote request and its response to more than an Ethernet frame. So a node can't win an election over links that drop large
/// packets. As the primary, it could not send entries or receive bundles over those links. The routing protocol IS-IS pads its
/// hello packets for the same reason.
pub(crate) const VOTE_PADDING: Padding = Padding(1_500);

pub(crate) struct MemberLinks(pub(crate) Arc<MemberState>);

impl RaftNetworkFactory<RaftTypes> for MemberLinks {
    type Network = RaftLink;

    async fn new_client(&mut self, target: VoterId, address: &String) -> RaftLink {
        RaftLink { member: self.0.clone(), target, address: address.clone() }
    }
}

pub(crate) struct RaftLink {
    member: Arc<MemberState>,
    target: VoterId,
    address: String,
}

/// Returns the error after which `openraft` backs off and retries.
fn unreachable() -> Unreachable<RaftTypes> {
    Unreachable::from_string("the member has not accepted the call")
}

impl RaftLink {
    async fn call(&self, call: GroupCall, bytes: usize, timeout: Duration) -> Option<GroupAnswer> {
        let context = &self.member.context;
        if !context.talks_to(self.target.node) {
            return None;
        }
        context.call(&self.address, self.member.request(self.target, call), bytes, timeout).await.ok()
    }

    /// Sends an append. Returns its result, and whether the follower has accepted all entries.
    async fn append(
        &self,
        request: AppendEntriesRequest<RaftTypes>,
        may_overtake: bool,
    ) -> Option<(AppendResult<RaftTypes>, bool)> {
        if self.member.watchdog.is_silent() {
            return None;
        }
        let entries: Vec<_> = request.entries.into_iter().map(raft::group_entry).collect();
        let previous = request.prev_log_id.map(raft::entry_id);
        let last = entries.last().map(|entry| entry.id).or(previous);
        let bytes = entries.iter().map(GroupEntry::size).sum();
        // A heartbeat has a short timeout, because `openraft` sends no other heartbeat while one is in flight.
        let timeout = if entries.is_empty() && !may_overtake { FRESH } else { disk_timeout(bytes) };
        let ballot = raft::ballot(request.vote);
        let committed = request.leader_commit.map(raft::entry_id);
        let call = GroupCall::Append(AppendCall { ballot, previous, entries, committed, may_overtake });
        match self.call(call, bytes, timeout).await? {
            GroupAnswer::Appended(matched) if (previous..=last).contains(&matched) => {
                Some((Ok(matched.map(raft::log_id)), matched == last))
            }
            GroupAnswer::Conflict(id, hint) => {
                let hint = hint.map(|ids| ConflictHint::new(ids.into_iter().map(raft::log_id).collect()));
                Some((Err(AppendError::Conflict { log_id: raft::log_id(id), hint }), false))
            }
            GroupAnswer::Ballot(higher) => Some((Err(AppendError::HigherVote(raft::vote(higher))), false)),
            _ => None,
        }
    }

    async fn ask_for_vote(
        &self,
        kind: fn(VoteCall) -> GroupCall,
        request: VoteRequest<RaftTypes>,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        let call = VoteCall {
            ballot: raft::ballot(request.vote),
            last: request.last_log_id.map(raft::entry_id),
            predecessor: request.leadership_transfer_from.map(raft::ballot),
            padding: VOTE_PADDING,
        };
        match self.call(kind(call), 0, CALL_TIMEOUT).await {
            // Don't pass the voter's last entry to `openraft`. If `openraft` learned of a longer log, it would wait two seconds for
            // that voter to campaign, although the voter may be unable to win.
            Some(GroupAnswer::Vote { ballot, is_granted, .. }) => {
                Ok(VoteResponse::new(raft::vote(ballot), None, is_granted))
            }
            _ => Err(unreachable().into()),
        }
    }
}

type AppendResults<'s> = BoxStream<'s, Result<AppendResult<RaftTypes>, RPCError<RaftTypes>>>;

impl NetStreamAppend<RaftTypes> for RaftLink {
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RPCError<RaftTypes>>>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes>> + Send + Unpin + 'static,
    {
        let link = &*self;
        let calls = requests.enumerate().map(move |(number, request)| link.append(request, number > 0).boxed());
        // End the stream as soon as a call fails, or the follower does not accept all entries of a call.
        let results = stream::unfold(Some(calls.buffered(MAX_APPENDS_UNDER_WAY).boxed()), |calls| async {
            let mut calls = calls?;
            Some(match calls.next().await? {
                Some((result, is_whole)) => (Ok(result), is_whole.then_some(calls)),
                None => (Err(unreachable().into()), None),
            })
        });
        std::future::ready(Ok(results.boxed())).boxed()
    }
}

impl NetVote<RaftTypes> for RaftLink {
    async fn vote(
        &mut self,
        request: VoteRequest<RaftTypes>,
        _: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        self.ask_for_vote(GroupCall::Vote, request).await
    }

    /// Requests a pre-vote. If two voters request pre-votes from each other at the same time, both would campaign and split the
    /// votes. So this node treats a granted pre-vote as denied if it has meanwhile granted one to a node with a lower id.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<RaftTypes>,
        _: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        let asked = Instant::now();
        let mut response = self.ask_for_vote(GroupCall::PreVote, request).await?;
        response.vote_granted &= self.member.last_gave_way.lock().is_none_or(|gave_way| gave_way < asked);
        Ok(response)
    }
}

impl NetSnapshot<RaftTypes> for RaftLink {
    type SnapshotData = VersionVector;

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<RaftTypes>,
        snapshot: RaftSnapshot,
        _cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        let call = GroupCall::Snapshot(raft::ballot(vote), raft::group_snapshot(&snapshot.meta, snapshot.snapshot));
        let answer = if self.member.watchdog.is_silent() { None } else { self.call(call, 0, CALL_TIMEOUT).await };
        match answer {
            Some(GroupAnswer::Ballot(ballot)) => Ok(SnapshotResponse::new(raft::vote(ballot))),
            _ => Err(unreachable().into()),
        }
    }
}

impl NetTransferLeader<RaftTypes> for RaftLink {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<RaftTypes>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<RaftTypes>, RPCError<RaftTypes>> {
        let call = HandOverCall {
            ballot: raft::ballot(*request.from_leader()),
            successor: *request.to_node_id(),
            last: request.last_log_id().copied().map(raft::entry_id),
        };
        match self.call(GroupCall::HandOver(call), 0, CALL_TIMEOUT).await {
            Some(GroupAnswer::Accepted) => Ok(Ok(())),
            _ => Err(unreachable().into()),
        }
    }
}

impl NetBackoff<RaftTypes> for RaftLink {
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}
