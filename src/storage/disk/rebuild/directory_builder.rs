//! Restoring a backup: builds a data directory from a saved state.
//!
//! The files are built in a subdirectory. The directory itself gets its identity in the last step, by a rename. So no
//! node can start on an unfinished one, whenever the restore is interrupted.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use causeway_protocol::replica::Checkpoint;
use causeway_protocol::types::{Address, Siblings};

use crate::disk::directory::{self, IDENTITY, RESTORING};
use crate::disk::{DiskStorage, STORE};
use crate::files::{self, FileResult};
use crate::{MergeBase, OpenError, PeerState, StateBuilder, Storage, StorageError, StoreIdentity};

/// Builds a data directory. If it is dropped before [`finish`](Self::finish), the directory stays unused.
pub(crate) struct DirectoryBuilder {
    path: PathBuf,
    identity: StoreIdentity,
    /// `None` once the store is closed.
    open_store: Option<(DiskStorage, Box<StateBuilder>)>,
    /// How many of the added keys have a value.
    keys: u64,
    _lock: File,
}

impl DirectoryBuilder {
    /// Begins a directory for a node, with the vector and ancestry of the saved state. The directory must be unused, or
    /// have an unfinished restore.
    pub(crate) fn begin(path: &Path, identity: &StoreIdentity, state: PeerState) -> Result<Self, OpenError> {
        let lock = directory::reserve(path)?;
        remove_unfinished(path).map_err(|error| directory::io_error(path, error))?;
        let (store, _) = DiskStorage::open(&path.join(RESTORING), identity)?;
        let builder =
            store.begin_state_transfer(state, MergeBase::State).map_err(|error| directory::unusable(path, error))?;
        let path = path.to_owned();
        let identity = identity.clone();
        Ok(Self { path, identity, open_store: Some((store, builder)), keys: 0, _lock: lock })
    }

    /// Adds the next records, in order.
    pub(crate) fn put(&mut self, keys: Vec<(Address, Siblings)>) -> Result<(), OpenError> {
        let Some((last, _)) = keys.last() else { return Ok(()) };
        let last = last.clone();
        let count = keys.iter().filter(|(it, siblings)| it.element.is_none() && siblings.value_count() > 0).count();
        let (_, builder) = self.open_store.as_mut().expect("it is there until this is finished");
        builder.put(keys, Some(&last)).map_err(|error| directory::unusable(&self.path, error))?;
        self.keys += count as u64;
        Ok(())
    }

    /// Completes the directory, after the last key. Once this returns, the directory survives a power cut.
    pub(crate) fn finish(mut self) -> Result<(), OpenError> {
        let (store, mut builder) = self.open_store.take().expect("it is taken only here");
        let unusable = |error| directory::unusable(&self.path, error);
        builder.put(Vec::new(), None).map_err(unusable)?;
        let installed = store.install(builder).map_err(unusable)?;
        drop(store);
        self.check(&installed.checkpoint)?;
        self.put_in_place().map_err(|error| directory::io_error(&self.path, error))
    }

    /// Checks that a start finds all that was added.
    fn check(&self, expected: &Checkpoint) -> Result<(), OpenError> {
        let (_, recovered) = DiskStorage::open(&self.path.join(RESTORING), &self.identity)?;
        let found = recovered.checkpoint;
        if found.totals.keys == self.keys && found.vector == expected.vector {
            return Ok(());
        }
        let problem = format!("it has {} keys, but the backup has {}", found.totals.keys, self.keys);
        Err(directory::unusable(&self.path, StorageError::damaged("the restored store", problem)))
    }

    fn put_in_place(&self) -> io::Result<()> {
        let made = self.path.join(RESTORING);
        files::sync_all(&made)?;
        for name in [STORE, IDENTITY] {
            fs::rename(made.join(name), self.path.join(name)).at(&self.path.join(name))?;
            files::sync_dir(&self.path)?;
        }
        Ok(())
    }
}

impl Drop for DirectoryBuilder {
    fn drop(&mut self) {
        // Closes the store first.
        self.open_store = None;
        let is_done = self.path.join(IDENTITY).exists();
        let removed = if is_done { directory::remove_restored(&self.path) } else { remove_unfinished(&self.path) };
        if let Err(error) = removed {
            tracing::warn!(path = %self.path.display(), "can't remove the temporary files of the restore: {error}");
        }
    }
}

/// Removes an unfinished restore. The store goes first: without the subdirectory, it would look like foreign data.
fn remove_unfinished(path: &Path) -> io::Result<()> {
    if path.join(RESTORING).exists() {
        files::remove_dir(&path.join(STORE))?;
        files::remove_dir(&path.join(RESTORING))?;
    }
    Ok(())
}
