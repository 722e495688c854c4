//! The committer: makes all changes of the store, one at a time.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Instant;

use causeway_protocol::format::identity::StoredRemovals;
use causeway_protocol::replica::{CacheSettings, Checkpoint, ClusterId, DatabaseSet};
use causeway_storage::{CommitBatch, StateBuilder, Storage, StorageError};
use parking_lot::Mutex;

use crate::caches::Caches;
use crate::channels::command::{CommitEnd, WorkOutcome};
use crate::events::keyspace_events::KeyspaceEvents;
use crate::observer::Observer;

/// A change of the store. The committer reports the outcome of each to the owner.
pub(crate) enum Work {
    /// Make these ops durable in one commit, with the checkpoint after the last of them.
    Commit { batch: CommitBatch, checkpoint: Checkpoint, has_large_op: bool },
    /// Drop the log up to a position.
    Trim { through: u64 },
    /// Close the *section* of the log to which ops are appended, and begin a new one. Trimming drops only whole, closed sections.
    CloseLogSection,
    /// Drop the log up to the end of its damaged range.
    DropDamagedLog,
    /// Replace this node's state with the result of merging it with a peer's state.
    Install { builder: Box<StateBuilder> },
    /// Change the data directory's identity file; see [`IdentityChange`].
    Identity(IdentityChange),
    /// Check that the data directory is still there, and repeat the changes of the identity file that have failed.
    CheckDirectory,
}

/// A change of the *identity file*, in which the data directory stores facts about this node, its cluster and its peers. A change
/// replaces an earlier one of the same kind.
#[derive(Clone)]
pub(crate) enum IdentityChange {
    /// The protocol versions that the peers last reported.
    PeerVersions(BTreeMap<String, u32>),
    /// The settings for cache databases that each peer last reported, by the peer's address.
    PeerCaches(BTreeMap<String, CacheSettings>),
    /// The session databases that each peer last reported, by the peer's address.
    PeerSessions(BTreeMap<String, DatabaseSet>),
    AgreedRemovals(StoredRemovals),
    ClusterId(ClusterId),
    /// The node is no longer loading.
    Loaded,
    /// The node has caught up with a peer for the first time since its data directory was created.
    Joined,
}

pub(crate) struct Committer {
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) observer: Arc<dyn Observer>,
    pub(crate) events: Arc<KeyspaceEvents>,
    pub(crate) caches: Arc<Caches>,
    /// The changes of the identity file that could not be written. [`Work::CheckDirectory`] retries them.
    pub(crate) unstored: Mutex<Vec<IdentityChange>>,
}

impl Committer {
    pub(crate) fn carry_out(&self, work: Work) -> WorkOutcome {
        match work {
            Work::Commit { batch, checkpoint, has_large_op } => {
                // Flushes the write buffers before a large op, which needs their memory, and again afterwards, because the op
                // overfills a buffer.
                let free_write_buffers = || has_large_op.then(|| self.free_write_buffers());
                free_write_buffers();
                let began = Instant::now();
                let outcome = attempt(|| self.commit(&batch, &checkpoint));
                let duration = began.elapsed();
                if outcome.is_ok() {
                    self.observer.committed(batch.len(), duration);
                }
                let end = CommitEnd { through: checkpoint.position, is_synced: !batch.skips_sync, duration };
                drop(batch);
                free_write_buffers();
                WorkOutcome::Commit(outcome.map(|()| end))
            }
            Work::Trim { through } => WorkOutcome::Trim(attempt(|| self.storage.trim(through))),
            Work::CloseLogSection => WorkOutcome::Trim(attempt(|| self.storage.disk().close_log_section())),
            Work::Identity(change) => WorkOutcome::Identity(self.change_identity(change)),
            Work::CheckDirectory => WorkOutcome::DirectoryCheck(self.check_directory()),
            Work::DropDamagedLog => WorkOutcome::Trim(attempt(|| self.storage.disk().drop_damaged_log())),
            Work::Install { builder } => {
                // Installing the result of a state transfer may replay a large op, which needs the memory of the write buffers.
                self.free_write_buffers();
                WorkOutcome::Install(attempt(|| self.storage.disk().install(builder).map(Box::new)))
            }
        }
    }

    fn commit(&self, batch: &CommitBatch, checkpoint: &Checkpoint) -> Result<(), StorageError> {
        self.caches.follow_commit(batch, &*self.storage, || self.events.commit(batch, checkpoint))
    }

    fn change_identity(&self, change: IdentityChange) -> Result<(), StorageError> {
        let mut unstored = self.unstored.lock();
        unstored.retain(|earlier| discriminant(earlier) != discriminant(&change));
        self.store(change.clone()).inspect_err(|_| unstored.push(change))
    }

    fn store(&self, change: IdentityChange) -> Result<(), StorageError> {
        let disk = self.storage.disk();
        attempt(|| match change {
            IdentityChange::PeerVersions(peers) => disk.store_peer_versions(peers),
            IdentityChange::PeerCaches(peers) => disk.store_peer_caches(peers),
            IdentityChange::PeerSessions(peers) => disk.store_peer_sessions(peers),
            IdentityChange::AgreedRemovals(removals) => disk.store_agreed_removals(removals),
            IdentityChange::ClusterId(id) => disk.store_cluster_id(id),
            IdentityChange::Loaded => disk.record_loaded(),
            IdentityChange::Joined => disk.record_joined(),
        })
    }

    fn check_directory(&self) -> Result<(), StorageError> {
        attempt(|| self.storage.disk().check_in_place())?;
        self.unstored.lock().retain(|change| self.store(change.clone()).is_err());
        Ok(())
    }

    /// Flushes the store's write buffers. Ignores a failure, because the next commit reports it.
    fn free_write_buffers(&self) {
        let _ = attempt(|| self.storage.disk().free_write_buffers());
    }
}

/// Turns a panic of the storage engine into an error: the node must become read-only, not hang.
fn attempt<T>(work: impl FnOnce() -> Result<T, StorageError>) -> Result<T, StorageError> {
    let panicked = |_| Err(StorageError::Engine("it panicked".to_owned()));
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(panicked)
}
