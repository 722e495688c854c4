//! Which entries a node may apply before its store has synced them.

use causeway_protocol::format::group::{
    Ballot, BatchId, EntryWrites, GroupEntry, GroupEntryId, GroupMembers, GroupPayload, LoggedOutcome, SharedWrites,
};

use super::{GROUP, TERM, voter};
use crate::early_apply::raise_limit;
use crate::log::{GroupLog, joining};

const OWN: u64 = 1;
const OTHER: u64 = 2;

fn batch_of(sender: u64) -> GroupPayload {
    let outcomes = vec![(BatchId { sender, number: 0 }, LoggedOutcome::HalfDone)];
    GroupPayload::Writes(SharedWrites(EntryWrites { outcomes, ..EntryWrites::default() }.into()))
}

/// Returns the log of node 0, with one entry of `term` for each payload.
fn log(voters: std::ops::Range<u32>, primary: u32, term: u64, payloads: &[GroupPayload]) -> GroupLog {
    let mut log = GroupLog::new(joining(GROUP, voter(0), voter(0)));
    log.applied.members.voters = vec![voters.map(voter).collect()];
    log.ballot = Some(Ballot { term: TERM, candidate: voter(primary), is_elected: true });
    for (index, payload) in (0..).zip(payloads) {
        log.append(GroupEntry { id: GroupEntryId { term, index }, payload: payload.clone() }).unwrap();
    }
    log
}

fn early_entries(mut log: GroupLog) -> u64 {
    raise_limit(&mut log, OWN);
    log.take_record(true).recovery_limit.map_or(0, |last| last.index + 1)
}

#[test]
fn batches_of_other_nodes_are_applied_early_only_by_a_follower_among_three_voters() {
    let entries = [GroupPayload::Blank, batch_of(OWN), batch_of(OTHER), batch_of(OWN)];
    for (voters, primary, early) in [(0..2, 1, 4), (0..3, 1, 4), (0..4, 1, 2), (0..3, 0, 2), (1..4, 1, 2)] {
        assert_eq!(early_entries(log(voters.clone(), primary, TERM, &entries)), early, "{voters:?}, {primary}");
    }
}

#[test]
fn early_apply_ends_at_a_change_of_members_and_excludes_earlier_terms() {
    let entries = [batch_of(OWN), GroupPayload::Members(GroupMembers::default()), batch_of(OWN)];
    assert_eq!(early_entries(log(0..3, 1, TERM, &entries)), 1);
    assert_eq!(early_entries(log(0..3, 1, TERM - 1, &entries)), 0);
}

#[test]
fn entries_that_replace_truncated_ones_are_judged_again() {
    let mut log = log(0..5, 1, TERM, &[batch_of(OWN), batch_of(OWN)]);
    raise_limit(&mut log, OWN);
    log.truncate_after(Some(GroupEntryId { term: TERM, index: 0 })).unwrap();
    log.append(GroupEntry { id: GroupEntryId { term: TERM, index: 1 }, payload: batch_of(OTHER) }).unwrap();
    assert_eq!(early_entries(log), 1);
}
