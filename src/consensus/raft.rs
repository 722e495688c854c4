//! The types and the settings of `openraft`, and how its values map to those of our formats.

use std::collections::BTreeMap;

use causeway_protocol::causality::VersionVector;
use causeway_protocol::format::group::{
    Ballot, GroupEntry, GroupEntryId, GroupMembers, GroupPayload, GroupSnapshot, SharedWrites, VoterId,
};
use openraft::impls::leader_id_std::LeaderId;
use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, VoteOf};
use openraft::{
    Config, Entry, EntryPayload, LogId, Membership, Snapshot, SnapshotMeta, SnapshotPolicy, StoredMembership,
    TokioRuntime, Vote,
};
use openraft_rt::deterministic_rng::DeterministicRng;

use crate::log::MAX_UNAPPLIED_BYTES;

/// The tokio runtime with a seeded random number generator, so that the random election timeouts are reproducible.
pub(crate) type SeededRuntime = DeterministicRng<TokioRuntime>;

openraft::declare_raft_types!(
    // With this kind of leader id, a term has at most one leader.
    pub(crate) RaftTypes:
        D = SharedWrites,
        R = (),
        NodeId = VoterId,
        Node = String,
        LeaderId = LeaderId<u64, VoterId>,
        AsyncRuntime = SeededRuntime,
);

pub(crate) type RaftMembers = Membership<VoterId, String>;
pub(crate) type RaftSnapshot = SnapshotOf<RaftTypes, VersionVector>;

/// The minimum and the maximum election timeout. A follower campaigns when it has heard nothing from the primary for the maximum,
/// plus a random time between the minimum and the maximum. The range must be much wider than the duration of an election between
/// distant sites, or the votes split.
///
/// With these values, the group has a new primary about 2 s after a crash. If the old primary's link delays its packets, that delay
/// adds to this time.
const ELECTION_TIMEOUT_MS: [u64; 2] = [400, 1_000];

pub(crate) fn config() -> Config {
    let [election_timeout_min, election_timeout_max] = ELECTION_TIMEOUT_MS;
    Config {
        election_timeout_min,
        election_timeout_max,
        heartbeat_interval: 150,
        enable_pre_vote: Some(true),
        // A primary that has lost its quorum must pause its heartbeats, or the followers that still receive them would not vote for
        // another node. The pause must be long enough for an election: the followers campaign after at most twice the maximum
        // timeout, and the vote needs time, too.
        quorum_loss_probe_interval: Some(2 * election_timeout_max + 500),
        // With this option on, a restarted primary would campaign at once, without a pre-vote, and so depose its successor.
        enable_leader_restore: Some(false),
        // The primary must not panic if a follower's data directory was replaced by an older copy.
        allow_log_reversion: Some(true),
        backoff: Some("50ms 100ms ...250ms".to_owned()),
        // `openraft` may send each committed entry to the state machine as a separate message, and blocks while the channel is
        // full. To prevent that, make the channel large enough for all unapplied entries. It allocates memory only as it fills.
        state_machine_channel_size: Some((MAX_UNAPPLIED_BYTES / size_of::<GroupEntry>()) as u64),
        // The module `compaction` decides when to take snapshots and purge entries.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        ..Config::default()
    }
}

pub(crate) fn log_id(GroupEntryId { term, index }: GroupEntryId) -> LogIdOf<RaftTypes> {
    LogId::new(term.into(), index)
}

pub(crate) fn entry_id(id: LogIdOf<RaftTypes>) -> GroupEntryId {
    GroupEntryId { term: id.leader_id.term, index: id.index }
}

pub(crate) fn vote(Ballot { term, candidate, is_elected }: Ballot) -> VoteOf<RaftTypes> {
    Vote { leader_id: LeaderId { term, voted_for: candidate }, committed: is_elected }
}

pub(crate) fn ballot(vote: VoteOf<RaftTypes>) -> Ballot {
    Ballot { term: vote.leader_id.term, candidate: vote.leader_id.voted_for, is_elected: vote.committed }
}

fn membership(members: &GroupMembers) -> RaftMembers {
    let mut nodes: BTreeMap<_, _> = members.voters.iter().flatten().map(|voter| (*voter, String::new())).collect();
    nodes.extend(members.addresses.iter().cloned());
    let voters = members.voters.iter().map(|voters| voters.iter().copied().collect()).collect();
    Membership::new(voters, nodes).expect("each voter is among the nodes")
}

pub(crate) fn members(membership: &RaftMembers) -> GroupMembers {
    GroupMembers {
        voters: membership.get_joint_config().iter().map(|voters| voters.iter().copied().collect()).collect(),
        addresses: membership.nodes().map(|(voter, address)| (*voter, address.clone())).collect(),
    }
}

pub(crate) fn raft_entry(entry: &GroupEntry) -> EntryOf<RaftTypes> {
    let payload = match &entry.payload {
        GroupPayload::Blank => EntryPayload::Blank,
        GroupPayload::Writes(writes) => EntryPayload::Normal(writes.clone()),
        GroupPayload::Members(members) => EntryPayload::Membership(membership(members)),
    };
    Entry { log_id: log_id(entry.id), payload }
}

pub(crate) fn group_entry(entry: EntryOf<RaftTypes>) -> GroupEntry {
    let payload = match entry.payload {
        EntryPayload::Blank => GroupPayload::Blank,
        EntryPayload::Normal(writes) => GroupPayload::Writes(writes),
        EntryPayload::Membership(membership) => GroupPayload::Members(members(&membership)),
    };
    GroupEntry { id: entry_id(entry.log_id), payload }
}

pub(crate) fn raft_snapshot(snapshot: &GroupSnapshot) -> RaftSnapshot {
    let last_membership = StoredMembership::new(snapshot.members_since.map(log_id), membership(&snapshot.members));
    let meta = SnapshotMeta { last_log_id: snapshot.last.map(log_id), last_membership };
    Snapshot { meta, snapshot: snapshot.vector.clone() }
}

pub(crate) fn group_snapshot(meta: &SnapshotMetaOf<RaftTypes>, vector: VersionVector) -> GroupSnapshot {
    GroupSnapshot {
        last: meta.last_log_id.map(entry_id),
        members_since: meta.last_membership.log_id().map(entry_id),
        members: members(meta.last_membership.membership()),
        vector,
    }
}
