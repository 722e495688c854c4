//! Handles the calls of other members, and delays each entry until this node has the entry's dependencies.
//!
//! An entry's dependencies are the ops that its batches could read. They can include HTTP writes that only the primary has. If a
//! quorum stored the entry without these ops, the loss of one disk would leave a committed op that no node can ever apply. So a
//! node accepts an entry only when each dependency is on its disk, or in an earlier entry of its log.
//!
//! A call waits here, before it enters `openraft`, because a wait inside the log storage would also delay votes. Before the wait,
//! `openraft` gets the commit index and the entries that are ready, because the awaited op may depend on one of these entries.

use causeway_protocol::causality::VersionVector;
use causeway_protocol::format::group::calls::{AppendCall, GroupAnswer, GroupCall, HandOverCall, VoteCall};
use causeway_protocol::format::group::{Ballot, EntryWrites, GroupEntry, GroupEntryId, GroupSnapshot};
use causeway_protocol::replica::View;
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest, VoteResponse};
use tokio::time::{Instant, timeout, timeout_at};

use crate::context::DEPENDENCY_TIMEOUT;
use crate::log::{GroupLog, MAX_UNAPPLIED_BYTES};
use crate::member::{PrimaryContact, RaftMember};
use crate::outbound::VOTE_PADDING;
use crate::raft::{self, RaftTypes};
use crate::state::MemberState;

/// Handles a call from another member, and returns the response. Returns `None` to decline the call.
pub(crate) async fn answer(member: &RaftMember, call: GroupCall) -> Option<GroupAnswer> {
    match call {
        GroupCall::FetchReplies(id) => Some(GroupAnswer::Outcome(VersionVector::new(), member.state.kept.get(id)?)),
        GroupCall::DropReplies(id) => member.state.kept.take(id).map(|_| GroupAnswer::Accepted),
        GroupCall::Ping => Some(GroupAnswer::Accepted),
        GroupCall::Propose(bundle) => {
            let proposed = member.state.journal.log.lock().vector_before(u64::MAX);
            Some(member.leadership(bundle.term)?.take(bundle, proposed).await)
        }
        GroupCall::RunWithoutQuorum(..) | GroupCall::Relay(_) => None,
        // While the disk hangs, decline Raft's calls, or they would pile up in `openraft`.
        _ if member.state.journal.is_hung() => None,
        _ if timeout(DEPENDENCY_TIMEOUT, member.state.journal.until_rewritten()).await.is_err() => None,
        GroupCall::Append(call) => append(member, call).await,
        GroupCall::Vote(call) => member.raft.vote(vote_request(call)).await.ok().map(vote_answer),
        GroupCall::PreVote(call) => pre_vote(member, call).await,
        GroupCall::Snapshot(ballot, snapshot) => install(member, ballot, snapshot).await,
        GroupCall::HandOver(call) => take_over(member, call).await,
    }
}

async fn pre_vote(member: &RaftMember, call: VoteCall) -> Option<GroupAnswer> {
    let has_lower_id = call.ballot.candidate.node < member.state.own.node;
    let response = member.raft.pre_vote(vote_request(call)).await.ok()?;
    if response.vote_granted && has_lower_id {
        *member.state.last_gave_way.lock() = Some(Instant::now());
    }
    Some(vote_answer(response))
}

/// Handles the primary's request to transfer the leadership. If this node is the successor, it campaigns, provided that it receives
/// the primary's last entry in time. Any other voter only ends the primary's leader lease, so that it can vote.
async fn take_over(member: &RaftMember, HandOverCall { ballot, successor, last }: HandOverCall) -> Option<GroupAnswer> {
    let request_for = |successor| TransferLeaderRequest::new(raft::vote(ballot), successor, last.map(raft::log_id));
    if member.raft.handle_transfer_leader(request_for(successor)).await.ok()?.is_ok() {
        if last.is_some_and(|last| member.state.journal.log.lock().has(last)) {
            *member.state.inherited_term.lock() = Some(ballot.term);
        }
        return Some(GroupAnswer::Accepted);
    }
    // This node is the successor, but can't campaign, because it lacks the primary's last entry. In that case `openraft` keeps the
    // old primary's leader lease, and rejects all vote requests for another second. It does end the lease if the successor is
    // another voter. So pass it the request again, with the old primary named as the successor.
    let _ = member.raft.handle_transfer_leader(request_for(ballot.candidate)).await;
    None
}

fn vote_request(VoteCall { ballot, last, predecessor, .. }: VoteCall) -> VoteRequest<RaftTypes> {
    VoteRequest {
        vote: raft::vote(ballot),
        last_log_id: last.map(raft::log_id),
        leadership_transfer_from: predecessor.map(raft::vote),
    }
}

fn vote_answer(VoteResponse { vote, vote_granted, .. }: VoteResponse<RaftTypes>) -> GroupAnswer {
    GroupAnswer::Vote { ballot: raft::ballot(vote), is_granted: vote_granted, padding: VOTE_PADDING }
}

async fn install(member: &RaftMember, ballot: Ballot, snapshot: GroupSnapshot) -> Option<GroupAnswer> {
    timeout(DEPENDENCY_TIMEOUT, member.state.context.until_on_disk(&snapshot.vector)).await.ok()?;
    let response = member.raft.install_full_snapshot(raft::vote(ballot), raft::raft_snapshot(&snapshot)).await.ok()?;
    Some(GroupAnswer::Ballot(raft::ballot(response.vote)))
}

async fn append(member: &RaftMember, call: AppendCall) -> Option<GroupAnswer> {
    let context = &member.state.context;
    let journal = &member.state.journal;
    let deadline = Instant::now() + DEPENDENCY_TIMEOUT;
    if let Some(previous) = call.previous.filter(|_| call.may_overtake) {
        let mut appended = journal.appended.subscribe();
        timeout_at(deadline, appended.wait_for(|()| journal.log.lock().has(previous))).await.ok()?.ok()?;
    }
    if call.entries.iter().any(|entry| reuses_an_id(&member.state, entry)) {
        member.state.open.give_up();
    }
    let count_ready = |view: &View| ready_entries(&call.entries, &journal.log.lock(), view);
    let mut previous = call.previous;
    let mut passed = 0;
    loop {
        let ready = count_ready(&context.replica_view()).max(passed);
        let answer = pass(member, &call, previous, &call.entries[passed..ready]).await?;
        let GroupAnswer::Appended(last) = answer else { return Some(answer) };
        (previous, passed) = (last, ready);
        if passed == call.entries.len()
            || timeout_at(deadline, context.until_synced(|view| count_ready(view) > passed)).await.is_err()
        {
            return Some(answer);
        }
    }
}

/// Whether `entry` has the same id as a different entry that this node has received earlier.
///
/// A primary whose directory was replaced by an older copy can win its old term again, and reuse the ids of old entries for new
/// ones. Raft ignores the new entries as duplicates, so the batches of this node's clients would wait for their outcomes for ever.
fn reuses_an_id(member: &MemberState, entry: &GroupEntry) -> bool {
    let log = member.journal.log.lock();
    match log.get(entry.id) {
        Some(stored) => match (stored.writes(), entry.writes()) {
            // Don't compare the ops. An applied entry drops its ops after a while to save memory, so two copies of one entry can
            // differ in their ops.
            (Some(stored), Some(sent)) => {
                stored.vector_after() != sent.vector_after() || stored.outcomes != sent.outcomes
            }
            _ => stored != entry,
        },
        None => log.has(entry.id) && entry.writes().is_some_and(|writes| member.open.awaits_any(&writes.outcomes)),
    }
}

/// Returns the length of the prefix of `entries` that this node may accept now.
fn ready_entries(entries: &[GroupEntry], log: &GroupLog, view: &View) -> usize {
    let Some(first) = entries.first() else { return 0 };
    let has_capacity = log.unapplied_bytes() < MAX_UNAPPLIED_BYTES;
    let mut before = log.writes_before(first.id.index);
    for (ready, entry) in entries.iter().enumerate() {
        let Some(writes) = entry.writes() else { continue };
        let is_ready = log.has(entry.id) || (has_capacity && has_dependencies(writes, before, view));
        if !is_ready {
            return ready;
        }
        before = Some(writes);
    }
    entries.len()
}

/// Whether this node has all dependencies of the entry `writes`: each one must be on its disk, or in an earlier entry of its Raft
/// log. `before` is the last preceding entry that has writes, and must have passed this check.
fn has_dependencies(writes: &EntryWrites, before: Option<&EntryWrites>, view: &View) -> bool {
    let in_log = before.map(EntryWrites::vector_after).unwrap_or_default();
    writes.vector.above(&in_log).all(|dot| view.has_synced(dot))
}

async fn pass(
    member: &RaftMember,
    call: &AppendCall,
    previous: Option<GroupEntryId>,
    entries: &[GroupEntry],
) -> Option<GroupAnswer> {
    let request = AppendEntriesRequest {
        vote: raft::vote(call.ballot),
        prev_log_id: previous.map(raft::log_id),
        entries: entries.iter().map(raft::raft_entry).collect(),
        leader_commit: call.committed.map(raft::log_id),
    };
    let contact = PrimaryContact { ballot: call.ballot, committed: call.committed, at: Instant::now() };
    let answer = match member.raft.append_entries(request).await.ok()? {
        Ok(last) => GroupAnswer::Appended(last.map(raft::entry_id)),
        Err(AppendError::Conflict { log_id, hint }) => {
            let hint = hint.map(|hint| hint.log_ids.into_iter().map(raft::entry_id).collect());
            GroupAnswer::Conflict(raft::entry_id(log_id), hint)
        }
        Err(AppendError::HigherVote(vote)) => {
            let own = raft::ballot(vote);
            if own.term == call.ballot.term && own.candidate != call.ballot.candidate {
                // Two primaries of one term give different entries the same ids. Raft can't detect or repair that, so shut it down.
                tracing::error!("two primaries have one term: was a data directory replaced by an older copy?");
                let _ = member.raft.shutdown().await;
            }
            return Some(GroupAnswer::Ballot(own));
        }
    };
    member.record_contact(contact);
    Some(answer)
}
