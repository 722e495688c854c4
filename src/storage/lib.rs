//! Storage: an op log and an embedded engine.
//!
//! A commit is atomic. It is durable before any reader sees it, unless it [skips its sync](CommitBatch::skips_sync). A snapshot shows
//! the whole state as of one commit. A record that can't be read is an error, never "not found".
//!
//! The store is [`DiskStorage`]. This crate must not decide anything about causality.

pub mod backup;
mod batch;
#[cfg(test)]
mod conformance;
mod damage;
mod disk;
mod entry_notes;
mod error;
mod files;
mod oplog;
mod pins;
mod read_speed;
mod redis_files;
mod stalls;

use std::fmt;
use std::sync::Arc;

pub use batch::CommitBatch;
use bytes::Bytes;
use causeway_protocol::causality::{Dot, Hlc, NodeId, VersionVector};
use causeway_protocol::format;
pub use causeway_protocol::replica::TransferredState;
use causeway_protocol::replica::{Append, Checkpoint, KeyStates};
use causeway_protocol::types::{Address, Key, ReapTime, Siblings};
pub use damage::Damage;
pub use disk::{
    CountedKeys, DiskOptions, DiskStorage, JournalFile, Marker, ReplayedOps, StateBuilder, StoredVersions,
    reset_cluster_id, stored_sessions,
};
pub use entry_notes::{EntryFact, EntryNote, EntrySum};
pub use error::{OpenError, StorageError};
pub use pins::GcPin as LogPin;
pub use read_speed::{PARALLEL_READS, ReadSpeed};
pub use redis_files::{REDIS_FILE_REMEDY, has_redis_name};
pub use stalls::{DiskWaits, MAX_DISK_WAIT};

use self::disk::DirectoryBuilder;
use self::pins::GcPins;
use self::redis_files::has_redis_header;

/// The cluster and node that a data directory belongs to. Checked at every start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreIdentity {
    pub cluster: String,
    pub node: NodeId,
}

/// The methods of a store that tests wrap, to delay them or make them fail. [`disk`](Self::disk) gives access to the other methods.
pub trait Storage: KeyStates + Send + Sync + 'static {
    fn disk(&self) -> &DiskStorage;

    /// Makes the ops and the checkpoint durable, all or nothing, and only then visible to readers. The ops must
    /// be in order of position and follow the last commit. After an error, none of them is visible and every later
    /// commit fails: what is on disk is unknown until the store is opened again.
    fn commit(&self, batch: &CommitBatch, checkpoint: &Checkpoint) -> Result<(), StorageError>;

    /// Returns the whole state as of the last commit.
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError>;

    /// Drops the [sections](LogSection) of the log that end at or before `through`, except those that a [pin](DiskStorage::pin_log)
    /// or a state transfer still needs. Also frees some [other space](DiskStorage::has_garbage) that is no longer needed. Call only
    /// between commits. Returns the *log start vector*: the version vector of the ops that the stored keys reflect but the log no
    /// longer has.
    fn trim(&self, through: u64) -> Result<VersionVector, StorageError>;

    /// Returns the damage found so far. The call is very cheap.
    fn damage(&self) -> Damage;

    /// Begins a state transfer: returns a builder that makes a new state from a peer's state, beside the current one. Commits and
    /// readers don't see the new state until it is installed. Earlier builders become invalid.
    fn begin_state_transfer(&self, peer: TransferredState, basis: MergeBase)
    -> Result<Box<StateBuilder>, StorageError>;

    fn disk_space(&self) -> Result<DiskSpace, StorageError>;
}

/// Which of this node's data a state transfer keeps, and merges with the peer's keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeBase {
    /// All of this node's keys.
    State,
    /// Only the ops in this node's log, because some of its stored keys can't be read. The peer's state must include all ops that
    /// the log no longer has; otherwise that state is [unfit](StorageError::Unfit).
    Log,
}

/// A range of the log to which no more ops are appended. A trim drops it as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSection {
    /// The position of its last op.
    pub last: u64,
    /// Bytes on disk.
    pub bytes: u64,
    /// The highest reading of the hybrid logical clock among all ops up to the end of this section.
    pub ended: Hlc,
    /// The version vector of all ops up to its end.
    pub vector: VersionVector,
}

/// Size and free space of a disk, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    pub size: u64,
    /// The space that is free for unprivileged users.
    pub free: u64,
}

/// The random id of a log. It is generated when the log is created, and never changes. A copy of a data directory has
/// the same id as the original.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogId(pub u64);

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogSize {
    pub ops: u64,
    /// The total size of the encoded ops.
    pub bytes: u64,
}

/// All of the node's keys as of one commit, with its version vector.
pub trait Snapshot: Send + Sync {
    /// The version vector of all ops that the state includes.
    fn vector(&self) -> &VersionVector;

    /// The log position of the last op that the state includes.
    fn position(&self) -> u64;

    /// Returns the version vector of the last synced commit, if commits that skipped their sync have followed it. Returns `None` if
    /// the whole snapshot is synced.
    fn last_synced(&self) -> Option<&VersionVector>;

    /// Returns a snapshot of the same state that may read at most `file_bytes` from files. With 0, it reads only from the write
    /// buffers and from the caches of keys and elements, and so never waits for the disk. A read over the limit fails.
    fn limited(&self, file_bytes: usize) -> Arc<dyn Snapshot>;

    /// Whether a read has failed because this snapshot is [limited](Self::limited).
    fn is_over_limit(&self) -> bool;

    /// The siblings of `key`; empty if there is no such key.
    fn siblings(&self, key: &str) -> Result<Siblings, StorageError>;

    /// Returns a reader for the records of keys and elements. Unlike a walk, the reader returns a key's record with its long values.
    fn records(&self) -> &dyn KeyStates;

    /// Iterates over the keys that start with `prefix` and come after `after`, in byte order. Reads no long values: see
    /// [`load`](Self::load).
    fn walk(&self, prefix: &str, after: Option<&str>) -> StoredKeys<'_> {
        self.walk_with(prefix, after, Box::new(|_| true))
    }

    /// Like [`walk`](Self::walk), but returns the siblings only for the keys that `filter` accepts. All other keys are returned with
    /// empty siblings.
    fn walk_with<'a>(&'a self, prefix: &str, after: Option<&str>, filter: KeyFilter<'a>) -> StoredKeys<'a>;

    /// Loads the long values that a walk has left out of `siblings`, and returns the complete siblings.
    fn load(&self, key: &str, siblings: Siblings) -> Result<Siblings, StorageError>;

    /// Returns the records after `after`, in order, as many as `limit` allows (`limit.ops` counts records). Returns at least one
    /// record, unless none is left.
    fn chunk(&self, after: Option<&Address>, limit: BatchLimit) -> Result<KeyChunk, StorageError>;

    /// Returns at most `limit` keys that `is_wanted` accepts and that are due for [reaping](causeway_protocol::types::KeySummary) by
    /// the time `through.at`, the earliest first. Considers only one kind of data (`through.kind`), written by one node
    /// (`through.writer`); see [`ReapTime`]. Keys that are not due don't slow the call down.
    fn keys_to_reap(
        &self,
        through: ReapTime,
        limit: usize,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<Key>, StorageError>;

    /// Like [`walk`](Self::walk), but only over keys with more than one value. Other keys don't slow it down.
    fn walk_conflicts(&self, prefix: &str, after: Option<&str>) -> StoredKeys<'_>;
}

/// An iterator over keys with their siblings, which may have expired. The store reads them lazily.
pub type StoredKeys<'a> = Box<dyn Iterator<Item = Result<(Key, Siblings), StorageError>> + 'a>;

pub type KeyFilter<'a> = Box<dyn Fn(&str) -> bool + 'a>;

/// Consecutive records of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyChunk {
    /// Each key is followed by its elements. The siblings are `format::siblings` bytes.
    pub keys: Vec<(Address, Bytes)>,
    /// Whether no records follow.
    pub is_last: bool,
}

/// The limits for the ops or records that one read returns. A single op may exceed `bytes`.
#[derive(Clone, Copy, Debug)]
pub struct BatchLimit {
    pub ops: usize,
    /// The total size of the encoded ops.
    pub bytes: usize,
}

/// A batch of ops or records that accepts items until it reaches its limit.
struct LimitedBatch<T> {
    limit: BatchLimit,
    items: Vec<T>,
    bytes: usize,
}

impl<T> LimitedBatch<T> {
    fn new(limit: BatchLimit) -> Self {
        Self { limit, items: Vec::new(), bytes: 0 }
    }

    /// Adds an item of size `bytes` if it fits, and returns whether it did. The first item always fits.
    fn add(&mut self, bytes: usize, item: T) -> bool {
        let with_it = self.bytes.saturating_add(bytes);
        let fits = self.items.is_empty() || (self.items.len() < self.limit.ops && with_it <= self.limit.bytes);
        if fits {
            self.items.push(item);
            self.bytes = with_it;
        }
        fits
    }
}

/// An op of the log, encoded as it is sent to peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredOp {
    /// The op's position: its number in this node's log, in order of arrival.
    pub position: u64,
    pub dot: Dot,
    /// `format::op` bytes.
    pub bytes: Bytes,
    /// What the op did to its keys at this node, for clients that watch keys, in the order of the op's entries. Notes are not sent to
    /// peers.
    pub notes: Vec<EntryNote>,
}

impl From<&Append> for StoredOp {
    fn from(Append { position, op, states }: &Append) -> Self {
        let notes = EntryNote::of_op(op.dot, states);
        let bytes = op.shared_encoding.as_deref().cloned().unwrap_or_else(|| format::op::encode(op).into());
        Self { position: *position, dot: op.dot, bytes, notes }
    }
}

/// Checks that the positions of a commit follow `last` without a gap.
fn check_order(last: u64, appends: &[Append], checkpoint: &Checkpoint) -> Result<(), StorageError> {
    let mut expected = last;
    for append in appends {
        expected += 1;
        if append.position != expected {
            let found = append.position;
            return Err(StorageError::Engine(format!("a commit has position {found} where {expected} should be")));
        }
    }
    if checkpoint.position != expected {
        let found = checkpoint.position;
        return Err(StorageError::Engine(format!("a commit up to position {expected} has the checkpoint of {found}")));
    }
    Ok(())
}
