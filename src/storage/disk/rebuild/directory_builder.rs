//! Restoring a backup: builds a data directory from a saved state, and from the ops that have followed it.
//!
//! The files are built in a subdirectory. The data directory itself gets its identity file in the last step, by a rename. So no node
//! can start on an unfinished directory, no matter when the restore is interrupted.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use causeway_protocol::causality::WallMs;
use causeway_protocol::replica::{Checkpoint, ClusterId, LEAP, Op};
use causeway_protocol::types::{Address, Siblings};

use crate::disk::directory::{self, IDENTITY, RESTORING};
use crate::disk::{DiskOptions, DiskStorage, STORE};
use crate::files::{self, FileResult};
use crate::{MergeBase, OpenError, StateBuilder, Storage, StorageError, StoreIdentity, TransferredState};

/// The log positions for the ops that a restore applies on top of the backup's state. Each sibling stores the position of its op. The
/// range lies above the positions of the siblings in the backup's state, and below the position at which the new log continues.
const OP_POSITIONS: Range<u64> = LEAP + LEAP / 4..LEAP + LEAP / 2;

/// Builds a data directory. If it is dropped before [`finish`](Self::finish), the directory stays unused.
pub(crate) struct DirectoryBuilder {
    path: PathBuf,
    identity: StoreIdentity,
    options: DiskOptions,
    /// The store that is being built, and the builder that fills it with keys and ops. `None` once the store is closed.
    open_store: Option<(DiskStorage, Box<StateBuilder>)>,
    /// How many of the added keys have a value.
    keys: u64,
    /// How many ops were applied after the keys. `None` while the caller may still add keys.
    ops: Option<u64>,
    _lock: File,
}

impl DirectoryBuilder {
    /// Begins a directory for a node, with the version vector and the [ancestry](causeway_protocol::causality::Ancestry) of the
    /// backup's state. The directory must be unused, or have an unfinished restore.
    pub(crate) fn begin(
        path: &Path,
        identity: &StoreIdentity,
        state: TransferredState,
        options: DiskOptions,
    ) -> Result<Self, OpenError> {
        let lock = directory::reserve(path)?;
        remove_unfinished(path).map_err(|error| directory::io_error(path, error))?;
        let (store, _) = DiskStorage::open_with(&path.join(RESTORING), identity, options)?;
        let builder =
            store.begin_state_transfer(state, MergeBase::State).map_err(|error| directory::unusable(path, error))?;
        let path = path.to_owned();
        let identity = identity.clone();
        Ok(Self { path, identity, options, open_store: Some((store, builder)), keys: 0, ops: None, _lock: lock })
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

    /// Applies the next ops. Call only after the last key was added. The backup's state must not include these ops.
    pub(crate) fn apply(&mut self, ops: Vec<Op>) -> Result<(), OpenError> {
        let unusable = |error| directory::unusable(&self.path, error);
        let (_, builder) = self.open_store.as_mut().expect("it is there until this is finished");
        if self.ops.is_none() {
            builder.put(Vec::new(), None).map_err(unusable)?;
        }
        let before = self.ops.unwrap_or(0);
        self.ops = Some(before + ops.len() as u64);
        let positions = (before..).map(|count| OP_POSITIONS.end.min(OP_POSITIONS.start + count));
        builder.continue_with(positions.zip(ops).collect()).map_err(unusable)
    }

    /// Completes the store, and opens it as a start would. Nothing can be added afterwards. Drop the store before this builder.
    pub(crate) fn open(&mut self) -> Result<DiskStorage, OpenError> {
        self.apply(Vec::new())?;
        let (store, builder) = self.open_store.take().expect("it is taken only here");
        let installed = store.install(builder).map_err(|error| directory::unusable(&self.path, error))?;
        drop(store);
        let (store, recovered) = DiskStorage::open_with(&self.path.join(RESTORING), &self.identity, self.options)?;
        self.check(&recovered.checkpoint, &installed.checkpoint)?;
        Ok(store)
    }

    /// Completes the directory. Once this returns, the directory survives a power cut. Returns the number of live keys at each of `times`.
    pub(crate) fn finish<const N: usize>(
        mut self,
        cluster_id: Option<ClusterId>,
        times: [WallMs; N],
    ) -> Result<[u64; N], OpenError> {
        let store = self.open()?;
        let mut counts = [0; N];
        for (count, time) in counts.iter_mut().zip(times) {
            let counted = store.count_keys(time).map_err(|error| directory::unusable(&self.path, error))?;
            *count = counted.databases.iter().map(|database| database.keys).sum();
        }
        let marked = store.generations.directory.update(|identity| {
            identity.awaits_first_start = true;
            identity.is_loading = false;
            identity.cluster_id = cluster_id;
            identity.is_restored = cluster_id.is_none();
        });
        drop(store);
        marked.and_then(|()| self.put_in_place()).map_err(|error| directory::io_error(&self.path, error))?;
        Ok(counts)
    }

    /// Checks that the reopened store has the expected number of keys, and the version vector that was installed.
    fn check(&self, found: &Checkpoint, installed: &Checkpoint) -> Result<(), OpenError> {
        let expected = if self.ops == Some(0) { self.keys } else { installed.totals.keys };
        if found.totals.keys == expected && found.vector == installed.vector {
            return Ok(());
        }
        let problem = format!("it has {} keys, but the backup has {expected}", found.totals.keys);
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

/// Removes an unfinished restore. Removes `store` before the subdirectory [`RESTORING`]: if a crash left only `store`, it would look
/// like foreign data.
fn remove_unfinished(path: &Path) -> io::Result<()> {
    if path.join(RESTORING).exists() {
        files::remove_dir(&path.join(STORE))?;
        files::remove_dir(&path.join(RESTORING))?;
    }
    Ok(())
}
