//! Errors of a store.

use std::io;
use std::path::PathBuf;

use causeway_protocol::replica::{InvalidState, Unreadable};

use super::{REDIS_FILE_REMEDY, StoreIdentity};

/// A failed operation of a store. Nothing changed, except after a failed commit.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    #[error("storage engine: {0}")]
    Engine(String),
    /// A file can't be read or written. The error names it.
    #[error("{0}")]
    File(#[from] io::Error),
    /// The content of a record is not valid. The text omits `key`, because errors are logged.
    #[error("{record} is damaged: {problem}")]
    Damaged { record: String, problem: String, key: Option<String> },
    /// A read of a [limited snapshot](crate::Snapshot::limited) would exceed the snapshot's limit.
    #[error("the read needs more bytes from files than its limit allows")]
    ReadLimit,
    /// A peer's state can't be used: this node had some ops that are neither in that state nor in this node's log.
    #[error("the peer's state can't be used: {0}")]
    Unfit(String),
}

impl From<InvalidState> for StorageError {
    fn from(error: InvalidState) -> Self {
        match error {
            InvalidState::MissingOps | InvalidState::Gap(_) => Self::Unfit(error.to_string()),
            other => Self::Engine(other.to_string()),
        }
    }
}

/// A data directory can't be used. Nothing in it was changed.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("{path} is in use by another process; each node needs its own directory")]
    InUse { path: PathBuf },
    #[error("{path} holds the data of node {} of cluster '{}', not of node {} of cluster '{}'", found.node, found.cluster, expected.node, expected.cluster)]
    OtherIdentity { path: PathBuf, found: StoreIdentity, expected: StoreIdentity },
    #[error(
        "{path} holds the slots {owned}, but the settings give this node {wanted}. A cluster's slots never change: correct \
         CAUSEWAY_REDIS_SHARDS, or copy the keys to new shards, as docs/redis/sharding.md says"
    )]
    OtherSlots { path: PathBuf, owned: String, wanted: String },
    #[error("{path} has format {found}; this version reads up to {newest}: start it with a newer version")]
    NewerFormat { path: PathBuf, found: u32, newest: u32 },
    #[error("{path} has format {found}; this version reads formats from {oldest} on: start with an empty directory")]
    OldFormat { path: PathBuf, found: u32, oldest: u32 },
    #[error("{path} is not empty and holds no causeway data: move {name} out of it, or choose another directory")]
    Foreign { path: PathBuf, name: PathBuf },
    /// The directory holds a Redis file, and no Causeway data.
    #[error("move {file} out of the data directory. It {}", REDIS_FILE_REMEDY)]
    RedisFile { file: PathBuf },
    #[error("{path} holds data already; a backup is restored into an empty directory")]
    NotEmpty { path: PathBuf },
    /// A backup is being restored there, or a restore was interrupted.
    #[error("{path} holds an unfinished restore; wait for `causeway restore`, or run it again")]
    Restoring { path: PathBuf },
    /// The directory's files are damaged, or don't match each other.
    #[error(
        "{path} is damaged: {problem}; move the directory elsewhere and start with an empty one (its peers send their \
         data, and writes that only this node had are lost), or restore a backup"
    )]
    Damaged { path: PathBuf, problem: String },
    /// A file can't be read or written. The error names it.
    #[error("{source}")]
    Io { source: io::Error },
    #[error("{path}: storage engine: {problem}")]
    Engine { path: PathBuf, problem: String },
}

impl From<StorageError> for Unreadable {
    fn from(error: StorageError) -> Self {
        Unreadable(error.to_string())
    }
}

impl StorageError {
    /// The error for a record whose content is not valid.
    pub fn damaged(record: impl ToString, problem: impl ToString) -> Self {
        Self::Damaged { record: record.to_string(), problem: problem.to_string(), key: None }
    }

    /// Like [`damaged`](Self::damaged), for a record of a client's key.
    pub(crate) fn damaged_key(key: impl ToString, record: &str, problem: impl ToString) -> Self {
        Self::Damaged { record: record.to_owned(), problem: problem.to_string(), key: Some(key.to_string()) }
    }
}
