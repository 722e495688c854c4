//! A node's disk: its store and its journal. Writes take time, hang and fail, and a crash loses or tears those under way.
//! A crash also loses the last commits that have skipped their sync.

use std::collections::BTreeSet;
use std::io;

use causeway_consensus::JournalWrite;
use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::group::{VoterId, journal};
use causeway_protocol::replica::{AgreedRemovals, LinkId};
use parking_lot::{Mutex, RwLock};

use crate::edges::AnsweredId;
use crate::recorder::{self, Millis, count, count_if, now, say, sleep};
use crate::schedule::NodeSet;
use crate::volume::{Commit, Volume};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskFault {
    Hung,
    /// Writes fail, and may be on the disk. After a failed commit, the store is read-only until a restart.
    Failing,
    /// The node has reached its disk reserve, and takes no ops. The journal can still be written.
    Full,
    Slow,
    SlowJournal,
    /// Only commits wait, as for a compaction.
    StoreStalled,
}

/// The voters that a journal shows as applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredVoters {
    pub(crate) group: u64,
    pub(crate) own: VoterId,
    pub(crate) voters: Vec<Vec<VoterId>>,
}

/// The files beside the store.
#[derive(Clone, Default)]
pub(crate) struct Files {
    pub(crate) journal: Option<Vec<u8>>,
    /// A journal that the node no longer uses, and has yet to recover ops from.
    pub(crate) retired_journal: Option<Vec<u8>>,
    pub(crate) voters: Option<StoredVoters>,
    /// The term of the journal's ballot, and the index after its last entry.
    pub(crate) term: u64,
    pub(crate) next_index: u64,
    pub(crate) has_caught_up: bool,
    removed_others: BTreeSet<NodeId>,
    refusing_peers: NodeSet,
    /// For the oracle, which must forget them with the disk.
    pub(crate) answered_ids: Vec<AnsweredId>,
    /// Also for the oracle: the ops that the node has shown.
    pub(crate) shown: VersionVector,
}

#[derive(Default)]
struct OpenWrites {
    commit: Option<Commit>,
    journal: Option<JournalWrite>,
}

/// The store as of its last sync, and the commits since.
struct UnsyncedCommits {
    synced: Volume,
    commits: Vec<Commit>,
}

#[derive(Default)]
pub(crate) struct Disk {
    unsynced: Mutex<Option<UnsyncedCommits>>,
    pub(crate) volume: RwLock<Volume>,
    pub(crate) files: Mutex<Files>,
    /// With its end.
    fault: Mutex<Option<(DiskFault, Millis)>>,
    open: Mutex<OpenWrites>,
    usual_ms: Millis,
}

impl Disk {
    pub(crate) fn new(usual_ms: Millis) -> Self {
        Self { usual_ms, ..Self::default() }
    }

    pub(crate) fn set_fault(&self, fault: DiskFault, until: Millis) {
        *self.fault.lock() = Some((fault, until));
    }

    pub(crate) fn fault(&self) -> Option<DiskFault> {
        self.fault.lock().filter(|(_, until)| now() < *until).map(|(fault, _)| fault)
    }

    /// Returns whether the write succeeds.
    async fn take_time(&self, slowed_by: &[DiskFault], stopped_by: &[DiskFault]) -> bool {
        let has = |faults: &[DiskFault]| self.fault().is_some_and(|fault| faults.contains(&fault));
        sleep(fastrand::u64(1..=if has(slowed_by) { 400 } else { self.usual_ms })).await;
        while has(stopped_by) {
            sleep(50).await;
        }
        !has(&[DiskFault::Failing])
    }

    /// Returns whether the commit has succeeded.
    pub(crate) async fn commit(&self, commit: Commit) -> bool {
        let skips_sync = commit.skips_sync;
        self.open.lock().commit = Some(commit);
        let stopped_by = [DiskFault::Hung, DiskFault::StoreStalled];
        let is_quick = skips_sync && self.fault().is_none_or(|fault| fault == DiskFault::SlowJournal);
        let succeeds = is_quick || self.take_time(&[DiskFault::Slow], &stopped_by).await;
        count_if(!succeeds, "commit failed");
        // The next start decides about a commit that has failed.
        if let Some(commit) = self.open.lock().commit.take_if(|_| succeeds) {
            let (mut volume, mut unsynced) = (self.volume.write(), self.unsynced.lock());
            if skips_sync {
                let first = || UnsyncedCommits { synced: volume.clone(), commits: Vec::new() };
                unsynced.get_or_insert_with(first).commits.push(commit.clone());
            } else {
                *unsynced = None;
            }
            volume.apply(&commit, 0);
        }
        succeeds
    }

    /// Syncs the commits up to a position. Returns whether the sync has succeeded.
    pub(crate) async fn sync(&self, through: u64) -> bool {
        let succeeds = self.take_time(&[DiskFault::Slow], &[DiskFault::Hung]).await;
        let mut unsynced = self.unsynced.lock();
        if let Some(UnsyncedCommits { synced, commits }) = unsynced.as_mut().filter(|_| succeeds) {
            commits.extract_if(.., |commit| commit.through <= through).for_each(|commit| synced.apply(&commit, 0));
        }
        succeeds
    }

    /// Syncs all commits, as a node does when it stops cleanly. That fails on a disk that hangs or fails.
    pub(crate) fn sync_at_stop(&self) {
        let works = !matches!(self.fault(), Some(DiskFault::Hung | DiskFault::Failing));
        self.unsynced.lock().take_if(|_| works);
    }

    pub(crate) async fn write_journal(&self, write: JournalWrite) -> io::Result<()> {
        let earlier = self.open.lock().journal.replace(write);
        assert!(earlier.is_none(), "the journal has one write at a time");
        let succeeds = self.take_time(&[DiskFault::Slow, DiskFault::SlowJournal], &[DiskFault::Hung]).await;
        let write = self.open.lock().journal.take().expect("it is under way");
        if succeeds {
            self.files.lock().write(write);
            return Ok(());
        }
        count("journal write failed");
        self.files.lock().interrupt(write);
        Err(io::Error::other("the disk fails"))
    }

    pub(crate) fn has_shown_ops(&self) -> bool {
        let volume = self.volume.read();
        self.files.lock().shown.entries().all(|dot| volume.has_op(dot))
    }

    /// Decides what is left of the writes under way.
    pub(crate) fn lose_power(&self) {
        let OpenWrites { commit, journal } = std::mem::take(&mut *self.open.lock());
        let has_all_commits = self.lose_unsynced_commits();
        match commit {
            Some(commit) if has_all_commits && fastrand::u32(..3) == 0 => self.volume.write().apply(&commit, 0),
            Some(_) => count("commit lost"),
            None => {}
        }
        if let Some(write) = journal {
            self.files.lock().interrupt(write);
        }
    }

    /// Keeps only the first few of the unsynced commits. Returns whether these are all.
    fn lose_unsynced_commits(&self) -> bool {
        let Some(UnsyncedCommits { mut synced, commits }) = self.unsynced.lock().take() else { return true };
        let kept = if fastrand::bool() { 0 } else { fastrand::usize(..=commits.len()) };
        count_if(kept < commits.len(), "shown ops lost");
        commits[..kept].iter().for_each(|commit| synced.apply(commit, 0));
        *self.volume.write() = synced;
        kept == commits.len()
    }
}

impl Files {
    pub(crate) fn retire_journal(&mut self) {
        self.retired_journal = self.journal.take().or(self.retired_journal.take());
        self.voters = None;
    }

    /// `peers` has the node of each link.
    pub(crate) fn agreed_removals(&self, peers: &[usize]) -> AgreedRemovals {
        let links = (0..peers.len()).filter(|link| self.refusing_peers.has(peers[*link]));
        AgreedRemovals { others: self.removed_others.clone(), refusing_peers: links.map(LinkId).collect() }
    }

    pub(crate) fn store_removals(&mut self, removals: &AgreedRemovals, peers: &[usize]) {
        self.removed_others.clone_from(&removals.others);
        self.refusing_peers = removals.refusing_peers.iter().map(|link| peers[link.0]).collect();
    }

    fn write(&mut self, write: JournalWrite) {
        let (JournalWrite::Append(pieces) | JournalWrite::Replace(pieces)) = &write;
        let bytes = pieces.concat();
        recorder::digest(&bytes);
        let record = journal::decode(&bytes).expect("a write is one whole record");
        self.term = record.ballot.map_or(0, |ballot| ballot.term);
        let after_applied = record.applied.last.map_or(0, |last| last.index + 1);
        self.next_index = after_applied.max(record.first + record.entries.len() as u64);
        let voters = Some(StoredVoters { group: record.group, own: record.own, voters: record.applied.members.voters });
        if voters != self.voters {
            count_if(voters.as_ref().is_some_and(|stored| stored.voters.len() > 1), "joint voters applied");
            say(|| format!("stores {voters:x?}"));
            self.voters = voters;
        }
        match write {
            JournalWrite::Append(_) => self.journal.as_mut().expect("the first write makes the file").extend(bytes),
            JournalWrite::Replace(_) => self.journal = Some(bytes),
        }
    }

    fn interrupt(&mut self, write: JournalWrite) {
        match (fastrand::u32(..4), write, &mut self.journal) {
            (0, write, _) => self.write(write),
            (1 | 2, JournalWrite::Append(pieces), Some(file)) => {
                count("journal torn");
                let mut bytes = pieces.concat();
                // Any part of the record may be missing, and the file may have its new length all the same.
                let place = fastrand::usize(..bytes.len());
                match fastrand::u32(..3) {
                    0 => bytes.truncate(place),
                    1 => bytes[place..].fill(0),
                    _ => bytes[..=place].fill(0),
                }
                file.extend(bytes);
            }
            _ => count("journal write lost"),
        }
    }
}
