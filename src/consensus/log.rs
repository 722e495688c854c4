//! A member's Raft state in memory, and which part of it the [journal](crate::journal) lacks.
//!
//! ```text
//!   purged         snapshot      applied           last
//! ----|---------------|-------------|----------------|
//!     '------------------ entries -------------------'
//!                                   '-- a new file --'
//! ```
//!
//! The store has the ops of the applied entries, so a new file of the journal leaves them out. Memory keeps them for a while,
//! because a follower that skips entries can't tell its clients what has become of their batches.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use causeway_protocol::format::group::journal::JournalRecord;
use causeway_protocol::format::group::{Ballot, EntryWrites, GroupEntry, GroupEntryId, GroupSnapshot, VoterId};

pub(crate) struct GroupLog {
    pub(crate) group: u64,
    pub(crate) own: VoterId,
    pub(crate) inviter: VoterId,
    pub(crate) ballot: Option<Ballot>,
    pub(crate) applied: GroupSnapshot,
    /// What a follower gets if it lacks purged entries.
    pub(crate) snapshot: GroupSnapshot,
    pub(crate) purged: Option<GroupEntryId>,
    entries: VecDeque<GroupEntry>,
    /// The bytes of the entries that were appended since the last snapshot.
    pub(crate) new_bytes: usize,
    /// The journal has the entries before this index.
    written_before: u64,
}

/// Raft never asks for what fails with this error, as long as all voters keep their promises.
pub(crate) fn contradiction() -> io::Error {
    io::Error::other("the log contradicts the applied entries: was a data directory replaced by an older copy?")
}

pub(crate) fn next_index(id: Option<GroupEntryId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}

impl GroupLog {
    pub(crate) fn new(JournalRecord { group, own, inviter, ballot, applied, entries, .. }: JournalRecord) -> Self {
        let mut entries = VecDeque::from(entries);
        let purged = if entries.iter().any(|entry| Some(entry.id) == applied.last) {
            entries.pop_front().map(|first| first.id)
        } else {
            entries.retain(|entry| entry.id.index >= next_index(applied.last));
            applied.last
        };
        debug_assert!(entries.front().is_none_or(|first| first.id.index == next_index(purged)), "a log has no gap");
        let snapshot = applied.clone();
        Self { group, own, inviter, ballot, applied, snapshot, purged, entries, new_bytes: 0, written_before: 0 }
    }

    pub(crate) fn last(&self) -> Option<GroupEntryId> {
        self.entries.back().map(|entry| entry.id).or(self.purged)
    }

    /// Returns the entries of these indexes that the log has.
    pub(crate) fn range(&self, indexes: Range<u64>) -> impl DoubleEndedIterator<Item = &GroupEntry> {
        let place = |index: u64| index.saturating_sub(next_index(self.purged)).min(self.entries.len() as u64) as usize;
        self.entries.range(place(indexes.start)..place(indexes.end.max(indexes.start)))
    }

    pub(crate) fn unapplied(&self) -> impl Iterator<Item = &GroupEntry> {
        self.range(next_index(self.applied.last)..u64::MAX)
    }

    /// Whether the log has this entry, or has dropped it.
    pub(crate) fn has(&self, id: GroupEntryId) -> bool {
        id.index < next_index(self.purged) || self.range(id.index..u64::MAX).next().is_some_and(|found| found.id == id)
    }

    /// Returns the last entry with writes before an index.
    pub(crate) fn writes_before(&self, index: u64) -> Option<&EntryWrites> {
        self.range(0..index).rev().find_map(GroupEntry::writes)
    }

    pub(crate) fn append(&mut self, entry: GroupEntry) -> io::Result<()> {
        if entry.id.index != next_index(self.last()) {
            return Err(contradiction());
        }
        self.new_bytes += entry.size();
        self.entries.push_back(entry);
        Ok(())
    }

    pub(crate) fn truncate_after(&mut self, last: Option<GroupEntryId>) -> io::Result<()> {
        if next_index(last) < next_index(self.applied.last).min(next_index(self.last())) {
            return Err(contradiction());
        }
        self.entries.truncate(next_index(last).saturating_sub(next_index(self.purged)) as usize);
        self.written_before = self.written_before.min(next_index(last));
        Ok(())
    }

    pub(crate) fn purge(&mut self, through: GroupEntryId) {
        while self.entries.pop_front_if(|entry| entry.id.index <= through.index).is_some() {}
        self.purged = self.purged.max(Some(through));
    }

    /// Whether the next record can follow those in the file. It can't if entries were dropped before they were written.
    pub(crate) fn can_continue_file(&self) -> bool {
        self.written_before >= next_index(self.purged)
    }

    /// Returns the next record of the file, or the first one of a new file.
    pub(crate) fn take_record(&mut self, begins_file: bool) -> JournalRecord {
        let first = if begins_file { next_index(self.applied.last) } else { self.written_before };
        self.written_before = next_index(self.last()).max(first);
        let Self { group, own, inviter, ballot, .. } = *self;
        let entries = self.range(first..u64::MAX).cloned().collect();
        JournalRecord { group, own, inviter, ballot, applied: self.applied.clone(), first, entries }
    }
}
