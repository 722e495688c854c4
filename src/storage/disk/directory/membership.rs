//! The facts about the node's cluster membership that the identity file stores.

use causeway_protocol::format::identity::StoredRemovals;
use causeway_protocol::replica::{ClusterId, DatabaseSet};

use crate::{DiskStorage, StorageError};

impl DiskStorage {
    /// Whether this store began empty or from a backup, and its node has not caught up with a peer since.
    pub fn is_new(&self) -> bool {
        self.generations.directory.is_new()
    }

    /// Records durably that the store is no longer [new](Self::is_new).
    pub fn record_joined(&self) -> Result<(), StorageError> {
        self.generations.directory.set_new(false).map_err(StorageError::File)
    }

    pub fn agreed_removals(&self) -> StoredRemovals {
        self.generations.directory.identity.lock().removals.clone()
    }

    /// Replaces the [`agreed_removals`](Self::agreed_removals), durably.
    pub fn store_agreed_removals(&self, removals: StoredRemovals) -> Result<(), StorageError> {
        Ok(self.generations.directory.update(|identity| identity.removals = removals)?)
    }

    /// Whether this store began empty, and its node has not loaded the cluster's data yet.
    pub fn is_loading(&self) -> bool {
        self.generations.directory.identity.lock().is_loading
    }

    /// Records durably that the node is no longer [loading](Self::is_loading).
    pub fn record_loaded(&self) -> Result<(), StorageError> {
        Ok(self.generations.directory.update(|identity| identity.is_loading = false)?)
    }

    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.generations.directory.identity.lock().cluster_id
    }

    /// Whether this store was restored from a backup that had no cluster id, and has not received a cluster id since.
    pub fn is_restored(&self) -> bool {
        self.generations.directory.identity.lock().is_restored
    }

    pub fn store_cluster_id(&self, id: ClusterId) -> Result<(), StorageError> {
        Ok(self
            .generations
            .directory
            .update(|identity| (identity.cluster_id, identity.is_restored) = (Some(id), false))?)
    }

    /// Stores which databases are session databases in this run of the node. [`stored_sessions`](super::stored_sessions) reads them.
    pub fn store_sessions(&self, sessions: DatabaseSet) -> Result<(), StorageError> {
        let directory = &self.generations.directory;
        let bits = Some(sessions.0).filter(|bits| *bits != 0);
        let is_stored = directory.identity.lock().sessions == bits;
        if is_stored { Ok(()) } else { Ok(directory.update(|identity| identity.sessions = bits)?) }
    }
}
