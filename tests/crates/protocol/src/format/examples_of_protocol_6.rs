//! The examples of what protocol 6 and directory format 10 add: the calls, the reports and the journal of the consensus group.

use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::forwarding::{
    AwaitedKeys, BatchOutcome, BatchReplies, ForwardedBatch, ForwardedRights, ForwardedStep, WatchedKey,
};
use causeway_protocol::format::group::calls::{
    AppendCall, GroupAnswer, GroupCall, GroupRequest, HandOverCall, Padding, ProposalBundle, VoteCall,
};
use causeway_protocol::format::group::journal::JournalRecord;
use causeway_protocol::format::group::reports::{
    GroupPosition, GroupState, GroupStatus, VoterReport, WritesWithoutQuorum,
};
use causeway_protocol::format::group::{
    Ballot, BatchId, EntryWrites, GroupEntry, GroupEntryId, GroupMembers, GroupPayload, GroupSnapshot, LoggedOutcome,
    SharedWrites, VoterId,
};
use causeway_protocol::format::op;
use causeway_protocol::format::report::{NodeReport, TwoPrimariesReport, UsageReport};
use causeway_protocol::format::role::RoleReport;
use causeway_protocol::types::{Expiry, KeyVersion};

use super::examples::{self, dot};
use super::examples_of_protocol_5::role_report_with_peers;

const BALLOT: Ballot = Ballot { term: 3, candidate: voter(1), is_elected: true };
const BATCH: BatchId = BatchId { sender: 77, number: 5 };

const fn voter(node: u32) -> VoterId {
    VoterId { node: NodeId(node), identity: 0xabc0 + node as u64 }
}

fn id(index: u64) -> GroupEntryId {
    GroupEntryId { term: 3, index }
}

fn vector() -> VersionVector {
    [dot(4, 5, 7)].into_iter().collect()
}

fn members() -> GroupMembers {
    let addresses = [0, 1, 2].map(|node| (voter(node), format!("http://node{node}:8000")));
    GroupMembers { voters: vec![vec![voter(0)], vec![voter(0), voter(1)]], addresses: addresses.into() }
}

fn snapshot() -> GroupSnapshot {
    GroupSnapshot { last: Some(id(9)), members_since: Some(id(2)), members: members(), vector: vector() }
}

fn entries() -> Vec<GroupEntry> {
    let outcomes =
        [LoggedOutcome::Final(BatchOutcome::Declined), LoggedOutcome::HalfDone, LoggedOutcome::KeptBy(voter(1))];
    let writes = EntryWrites {
        primary: NodeId(1),
        vector: vector(),
        ops: vec![op::encode(&examples::plain_op()).into()],
        last_op: Some(examples::plain_op().dot),
        outcomes: outcomes.map(|outcome| (BATCH, outcome)).into(),
    };
    let payloads =
        [GroupPayload::Blank, GroupPayload::Writes(SharedWrites(writes.into())), GroupPayload::Members(members())];
    (10..).zip(payloads).map(|(index, payload)| GroupEntry { id: id(index), payload }).collect()
}

fn batch() -> ForwardedBatch {
    let command = || b"\x04\0\0\0INCR\x01\0\0\0n".to_vec().into();
    let prefixes = Some(vec!["n".to_owned()]);
    ForwardedBatch {
        steps: vec![ForwardedStep::Command(command()), ForwardedStep::Queued, ForwardedStep::Exec(vec![command()])],
        database: 2,
        speaks_resp3: true,
        rights: Some(ForwardedRights { name: "shop".to_owned(), scopes: vec!["write".to_owned()], prefixes }),
        watched: vec![WatchedKey::new("n", &KeyVersion(vec![(dot(4, 5, 7), Expiry::UNSET)]))],
        scripts: vec![b"return 1".to_vec().into()],
        reply_bytes: 32_768,
        may_wait: false,
        trace: examples::op().trace,
        absent: None,
        wants_debugger: false,
        may_share_op: None,
    }
}

pub(super) fn batch_outcomes() -> Vec<BatchOutcome> {
    let replies = BatchReplies {
        finished: 2,
        bytes: b":1\r\n-ERR no\r\n".to_vec().into(),
        errors: vec!["ERR".to_owned()],
        dot: Some(dot(1, 2, 3)),
        database: 2,
        watches: true,
        awaited: Some(AwaitedKeys { keys: vec!["q".to_owned()], kind: 4, timeout_ms: 1_000, group: None }),
    };
    vec![
        BatchOutcome::Ran(replies),
        BatchOutcome::InDoubt,
        BatchOutcome::Declined,
        BatchOutcome::NeedsReplyCapacity(65_536),
        BatchOutcome::NeedsScripts(vec![vec![b'a'; 40].into()]),
    ]
}

pub(super) fn group_requests() -> Vec<GroupRequest> {
    let (previous, committed) = (Some(id(9)), Some(id(8)));
    let ballot = Ballot { is_elected: false, ..BALLOT };
    let vote = VoteCall { ballot, last: previous, predecessor: Some(BALLOT), padding: Padding(3) };
    let batches = vec![batch()];
    let calls = [
        GroupCall::Append(AppendCall { ballot: BALLOT, previous, entries: entries(), committed, may_overtake: true }),
        GroupCall::Vote(vote),
        GroupCall::PreVote(vote),
        GroupCall::Snapshot(BALLOT, snapshot()),
        GroupCall::HandOver(HandOverCall { ballot: BALLOT, successor: voter(0), last: previous }),
        GroupCall::FetchReplies(BATCH),
        GroupCall::DropReplies(BATCH),
        GroupCall::Ping,
        GroupCall::RunWithoutQuorum(vector(), batches[0].clone().into()),
        GroupCall::Propose(ProposalBundle { term: 3, first: BATCH, settled_before: 4, vector: vector(), batches }),
    ];
    calls.map(|call| GroupRequest { from: voter(1), to: voter(0), group: Some(42), call }).into()
}

pub(super) fn group_answers() -> Vec<GroupAnswer> {
    vec![
        GroupAnswer::Declined,
        GroupAnswer::Accepted,
        GroupAnswer::Appended(Some(id(9))),
        GroupAnswer::Conflict(id(9), Some(vec![id(4)])),
        GroupAnswer::Ballot(BALLOT),
        GroupAnswer::Vote { ballot: BALLOT, is_granted: true, padding: Padding(3) },
        GroupAnswer::Outcome(vector(), BatchOutcome::InDoubt),
    ]
}

pub(super) fn journal_record() -> JournalRecord {
    let (ballot, applied) = (Some(BALLOT), snapshot());
    JournalRecord {
        group: 42,
        own: voter(0),
        inviter: voter(1),
        ballot,
        applied,
        first: 10,
        entries: entries(),
        recovery_limit: None,
    }
}

/// Returns a role report for each group state that a voter can have.
pub(super) fn role_reports_with_voter() -> Vec<RoleReport> {
    let voter = |group_state| VoterReport {
        voter: voter(1),
        address: "http://node1:8000".to_owned(),
        list: Some(vec![NodeId(0), NodeId(1)]),
        reached: vec![NodeId(0)],
        group_state,
        is_fit: true,
        is_current: false,
        group: Some(GroupPosition { id: 42, last: Some(id(9)), is_doomed: true }),
        was_member: true,
        vector: Some(vector()),
        largest_write: 100 << 20,
        ..VoterReport::default()
    };
    GroupState::ALL.map(|it| RoleReport { voter: Some(voter(it)), ..role_report_with_peers() }).into()
}

pub(super) fn report_with_group() -> NodeReport {
    let [voters, learners, lagging] = [0, 1, 2].map(|node| vec![NodeId(node)]);
    let group = GroupStatus {
        group_state: GroupState::Led,
        primary: Some(NodeId(0)),
        term: 3,
        voters,
        learners,
        lagging,
        ..GroupStatus::default()
    };
    let without_quorum = WritesWithoutQuorum { writes: 2, first_written_ms: 1_000, last_written_ms: 2_000 };
    NodeReport { group: Some(group), without_quorum: Some(without_quorum), ..NodeReport::default() }
}

pub(super) fn report_with_usage() -> NodeReport {
    let usage = UsageReport {
        measured_ms: 10,
        requests: 11,
        memory_bytes: Some(12),
        max_memory_bytes: 13,
        free_disk_bytes: Some(14),
    };
    NodeReport { usage: Some(usage), ..NodeReport::default() }
}

pub(super) fn report_with_concurrent_keys() -> NodeReport {
    let keys = vec!["id".to_owned(), "db2/lock".to_owned()];
    let counted = examples::report_with_two_primaries().two_primaries;
    NodeReport { two_primaries: counted.map(|counted| TwoPrimariesReport { keys, ..counted }), ..NodeReport::default() }
}
