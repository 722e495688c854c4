//! A member's Raft state in memory, and which part of it the [journal](crate::journal) lacks.
//!
//! ```text
//!   purged       snapshot     synced     applied       last
//! ----|-------------|-----------|-----------|------------|
//!     '-------------------- entries ---------------------'
//!                               '------ a new file ------'
//! ```
//!
//! The store has the ops of the *synced* entries on disk, so a new journal file omits these entries. They stay in memory for a while, so
//! that a lagging follower can get them instead of a snapshot. Entries are better, because they contain the outcomes of the batches
//! that the follower's clients are waiting for, and a snapshot does not.
//!
//! A lagging follower needs only the outcomes, because replication can bring it the ops. So, to save memory, the node removes the
//! ops from its older applied entries, and lists these ops among each entry's dependencies instead. A follower accepts such an
//! entry only when it has the ops on its disk.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use causeway_protocol::causality::VersionVector;
use causeway_protocol::format::group::journal::JournalRecord;
use causeway_protocol::format::group::{
    Ballot, EntryWrites, GroupEntry, GroupEntryId, GroupPayload, GroupSnapshot, SharedWrites, VoterId,
};
use causeway_protocol::replica::View;

/// A node accepts no more entries while its unapplied entries have this many bytes.
pub(crate) const MAX_UNAPPLIED_BYTES: usize = 8 << 20;

pub(crate) struct GroupLog {
    pub(crate) group: u64,
    pub(crate) own: VoterId,
    pub(crate) inviter: VoterId,
    pub(crate) ballot: Option<Ballot>,
    pub(crate) applied: GroupSnapshot,
    /// The applied entries whose ops the store has synced. The journal records these as applied.
    pub(crate) synced: GroupSnapshot,
    /// See [`JournalRecord::recovery_limit`]. This is the limit for the next record.
    pub(crate) recovery_limit: Option<GroupEntryId>,
    /// The snapshot that a follower gets if it lacks purged entries.
    pub(crate) snapshot: GroupSnapshot,
    pub(crate) purged: Option<GroupEntryId>,
    entries: VecDeque<GroupEntry>,
    /// For each entry, the total size of the entries before it. Only the differences between offsets have a meaning.
    offsets: VecDeque<usize>,
    /// The total size of the entries that were appended since the last snapshot.
    pub(crate) new_bytes: usize,
    /// The entries before this index were already passed to the journal file.
    written_before: u64,
    /// The entries before this index no longer contain their ops, to save memory. See [`Self::drop_old_ops`].
    has_ops_from: u64,
}

/// Returns the error for a change that would leave a gap in the log, or undo an applied entry. Raft asks for such a change only
/// if a voter has lost durable state.
pub(crate) fn contradiction() -> io::Error {
    io::Error::other("the log contradicts the applied entries: was a data directory replaced by an older copy?")
}

pub(crate) fn next_index(id: Option<GroupEntryId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}

/// Returns the initial journal of a node that joins a group: it has no vote and no entries yet.
pub(crate) fn joining(group: u64, own: VoterId, inviter: VoterId) -> JournalRecord {
    let applied = GroupSnapshot::default();
    JournalRecord { group, own, inviter, ballot: None, applied, first: 0, entries: Vec::new(), recovery_limit: None }
}

/// Makes a snapshot include the entry that follows its last one.
pub(crate) fn advance(snapshot: &mut GroupSnapshot, entry: &GroupEntry) {
    snapshot.last = Some(entry.id);
    match &entry.payload {
        GroupPayload::Blank => {}
        GroupPayload::Writes(SharedWrites(writes)) => snapshot.vector = writes.vector_after(),
        GroupPayload::Members(members) => {
            (snapshot.members, snapshot.members_since) = (members.clone(), Some(entry.id))
        }
    }
}

impl GroupLog {
    pub(crate) fn new(stored: JournalRecord) -> Self {
        let JournalRecord { group, own, inviter, ballot, applied, entries, recovery_limit, .. } = stored;
        let mut entries = VecDeque::from(entries);
        let purged = if entries.iter().any(|entry| Some(entry.id) == applied.last) {
            entries.pop_front().map(|first| first.id)
        } else {
            entries.retain(|entry| entry.id.index >= next_index(applied.last));
            applied.last
        };
        debug_assert!(entries.front().is_none_or(|first| first.id.index == next_index(purged)), "a log has no gap");
        let snapshot = applied.clone();
        let offsets = entries.iter().scan(0, |sum, entry| Some(std::mem::replace(sum, *sum + entry.size()))).collect();
        Self {
            group,
            own,
            inviter,
            ballot,
            synced: applied.clone(),
            applied,
            recovery_limit,
            snapshot,
            purged,
            entries,
            offsets,
            new_bytes: 0,
            written_before: 0,
            has_ops_from: 0,
        }
    }

    pub(crate) fn last(&self) -> Option<GroupEntryId> {
        self.entries.back().map(|entry| entry.id).or(self.purged)
    }

    /// Iterates over the entries in a range of indexes. Skips the indexes that the log does not have.
    pub(crate) fn range(&self, indexes: Range<u64>) -> impl DoubleEndedIterator<Item = &GroupEntry> {
        self.entries.range(self.place(indexes.start)..self.place(indexes.end.max(indexes.start)))
    }

    fn place(&self, index: u64) -> usize {
        index.saturating_sub(next_index(self.purged)).min(self.entries.len() as u64) as usize
    }

    fn end_offset(&self) -> usize {
        self.offsets.back().zip(self.entries.back()).map_or(0, |(offset, last)| offset + last.size())
    }

    /// Returns the total size of the entries after `id`.
    pub(crate) fn bytes_after(&self, id: Option<GroupEntryId>) -> usize {
        self.offsets.get(self.place(next_index(id))).map_or(0, |first| self.end_offset() - first)
    }

    pub(crate) fn unapplied_bytes(&self) -> usize {
        self.bytes_after(self.applied.last)
    }

    /// Advances [`synced`](Self::synced) over the applied entries whose ops are on the disk, according to the replica's view.
    pub(crate) fn record_synced(&mut self, view: &View) {
        if view.has_synced_all(&self.applied.vector) {
            return self.synced.clone_from(&self.applied);
        }
        let is_synced = |entry: &&GroupEntry| entry.writes().is_none_or(|it| view.has_synced_all(&it.vector_after()));
        let places = self.place(next_index(self.synced.last))..self.place(next_index(self.applied.last));
        self.entries.range(places).take_while(is_synced).for_each(|entry| advance(&mut self.synced, entry));
    }

    pub(crate) fn get(&self, id: GroupEntryId) -> Option<&GroupEntry> {
        self.range(id.index..u64::MAX).next().filter(|found| found.id == id)
    }

    /// Whether the log has the entry `id`, or has already purged its index.
    pub(crate) fn has(&self, id: GroupEntryId) -> bool {
        id.index < next_index(self.purged) || self.get(id).is_some()
    }

    /// Finds the last entry before `index` that carries writes, and returns these writes.
    pub(crate) fn writes_before(&self, index: u64) -> Option<&EntryWrites> {
        self.range(0..index).rev().find_map(GroupEntry::writes)
    }

    /// Returns the ops of the entries before `index`, and their dependencies. Returns none if these entries are purged.
    pub(crate) fn vector_before(&self, index: u64) -> VersionVector {
        self.writes_before(index).map(EntryWrites::vector_after).unwrap_or_default()
    }

    pub(crate) fn append(&mut self, entry: GroupEntry) -> io::Result<()> {
        if entry.id.index != next_index(self.last()) {
            return Err(contradiction());
        }
        self.new_bytes += entry.size();
        self.offsets.push_back(self.end_offset());
        self.entries.push_back(entry);
        Ok(())
    }

    pub(crate) fn truncate_after(&mut self, last: Option<GroupEntryId>) -> io::Result<()> {
        if next_index(last) < next_index(self.applied.last).min(next_index(self.last())) {
            return Err(contradiction());
        }
        self.entries.truncate(self.place(next_index(last)));
        self.offsets.truncate(self.entries.len());
        self.written_before = self.written_before.min(next_index(last));
        if next_index(last) < next_index(self.recovery_limit) {
            self.recovery_limit = last;
        }
        Ok(())
    }

    pub(crate) fn purge(&mut self, through: GroupEntryId) {
        while self.entries.pop_front_if(|entry| entry.id.index <= through.index).is_some() {
            self.offsets.pop_front();
        }
        self.purged = self.purged.max(Some(through));
    }

    /// Drops the ops of the oldest synced entries, until the synced entries that still have their ops take at most `max_bytes`.
    pub(crate) fn drop_old_ops(&mut self, max_bytes: usize) {
        let synced_end = self.end_offset() - self.bytes_after(self.synced.last);
        for place in self.place(self.has_ops_from)..self.place(next_index(self.synced.last)) {
            if synced_end - self.offsets[place] <= max_bytes {
                return;
            }
            let entry = &mut self.entries[place];
            if let GroupPayload::Writes(SharedWrites(writes)) = &mut entry.payload {
                let EntryWrites { primary, ref outcomes, .. } = **writes;
                let vector = writes.vector_after();
                *writes =
                    Arc::new(EntryWrites { primary, vector, outcomes: outcomes.clone(), ..EntryWrites::default() });
            }
            self.has_ops_from = entry.id.index + 1;
        }
    }

    /// Whether the next record can be appended to the current journal file. If entries were purged from memory before they were
    /// written, that file would have a gap, so the journal must begin a new file.
    pub(crate) fn can_continue_file(&self) -> bool {
        self.written_before >= next_index(self.purged)
    }

    /// Returns the next record to write to the journal file, and marks the record's entries as written. Set `begins_file` if the
    /// record will be the first of a new file.
    pub(crate) fn take_record(&mut self, begins_file: bool) -> JournalRecord {
        let first = if begins_file { next_index(self.synced.last) } else { self.written_before };
        self.written_before = next_index(self.last()).max(first);
        let Self { group, own, inviter, ballot, .. } = *self;
        let entries = self.range(first..u64::MAX).cloned().collect();
        let recovery_limit = self.recovery_limit.filter(|limit| Some(*limit) > self.synced.last);
        JournalRecord { group, own, inviter, ballot, applied: self.synced.clone(), first, entries, recovery_limit }
    }
}
