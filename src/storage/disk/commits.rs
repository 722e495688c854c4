//! The operations that change a store, which run one at a time: commits, and the work between commits.

use std::sync::Arc;

use causeway_protocol::causality::{Ancestry, VersionVector};
use causeway_protocol::format::base::Base;
use causeway_protocol::replica::{Append, Checkpoint, DatabaseSet, InstalledState};
use foldhash::fast::RandomState;
use indexmap::IndexMap;

use super::directory::generation::{FileRemover, KeyStore};
use super::engine::{CommitChanges, Engine};
use super::rebuild::state_transfer::StateBuilder;
use super::values::value_file_gc::ValueFileGc;
use super::values::value_files::{self, NewPointers};
use super::{DiskOptions, migration, record};
use crate::oplog::{Appender, OpLog};
use crate::{CommitBatch, StorageError};

/// Normally, each trim of the log also frees some [value files](value_files). If the trims fall behind, each commit helps: it scans
/// this many bytes of value files for each byte that it appends.
const GC_READ_PER_BYTE: usize = 2;
const GC_READ_PER_TRIM_BYTES: usize = 16 << 20;

/// The state that a commit reads and changes. The mutex around it serializes commits.
pub(crate) struct CommitState {
    pub(super) appender: Appender,
    pub(super) keys: Arc<KeyStore>,
    /// The checkpoint of the last commit.
    pub(super) checkpoint: Checkpoint,
    /// The version vector of the last synced commit; `None` unless commits without a sync have followed it.
    pub(super) last_synced: Option<Arc<VersionVector>>,
    pub(super) ancestry: Ancestry,
    /// The version vector of the ops that the state includes but the log does not have.
    pub(super) log_start_vector: VersionVector,
    /// Whether a commit has failed. The content of the disk is then unknown, so no further commit may run.
    pub(super) failed: bool,
    pub(super) value_file_gc: ValueFileGc,
}

impl CommitState {
    pub(super) fn write(
        &mut self,
        batch: &CommitBatch,
        checkpoint: &Checkpoint,
        is_partitioned: bool,
    ) -> Result<(), StorageError> {
        self.store_postponed(checkpoint.suspects.postponed)?;
        let Self { value_file_gc, appender, keys, checkpoint: before, last_synced, ancestry, log_start_vector, .. } =
            self;
        let engine = keys.engine();
        let appends = &batch.appends;
        engine.wait_for_capacity()?;
        let needed = appends.iter().map(Append::min_protocol).max().unwrap_or_default();
        engine.directory.allow(needed)?;
        let wait = engine.directory.waits.begin();
        let durable =
            appender.append(&batch.ops, checkpoint, batch.skips_sync, || base(keys, before, log_start_vector))?;
        // A commit that only writes to cache databases does not check the lock file. The node's periodic check of its
        // directory does that.
        if !batch.skips_sync {
            engine.directory.check_lock()?;
        }
        let may_point = !batch.large_values.is_empty()
            && !is_partitioned
            && engine.directory.has_hard_links()
            && engine.files.link(&durable);
        drop(wait);
        let pointers = if may_point { value_files::pointers(batch, &durable) } else { NewPointers::new() };
        // Readers see none of the following changes to the engine before the next snapshot is published.
        if value_file_gc.is_behind() {
            value_file_gc.advance(engine, GC_READ_PER_BYTE * batch.bytes());
        }
        change(keys, batch, checkpoint, pointers)?;
        if checkpoint.suspects.postponed != before.suspects.postponed {
            // The clean-up of some cache database was postponed, and no longer is. Flush the checkpoint that says so. Otherwise the
            // node would find the old checkpoint after a crash and repeat the clean-up. That would delete the values that the node
            // has written to the cache since.
            flush_if_it_fits(engine, checkpoint)?;
        }
        if engine.is_full() {
            engine.seal(checkpoint);
        }
        appends.iter().for_each(|append| ancestry.insert(append.op.dot.origin, &append.op.parents));
        *last_synced = batch.skips_sync.then(|| last_synced.take().unwrap_or_else(|| before.vector.clone().into()));
        *before = checkpoint.clone();
        appender.publish(durable)
    }

    /// Records that the clean-up of stale values in the databases `caches` is postponed. (A node cleans up a database only once all
    /// members have reported it as a cache.) If one of these databases was not postponed before, flushes a checkpoint to make the
    /// record durable.
    ///
    /// Call this before the ops that made the clean-up necessary are appended to the log: after a crash, a replay of these ops would
    /// not restore the record. Skips the flush if the disk is too full, because the node is then emptying its caches anyway.
    fn store_postponed(&mut self, caches: DatabaseSet) -> Result<(), StorageError> {
        let stored = self.checkpoint.suspects.postponed;
        self.checkpoint.suspects.postponed = stored.union(caches);
        if self.checkpoint.suspects.postponed != stored {
            flush_if_it_fits(self.keys.engine(), &self.checkpoint)?;
        }
        Ok(())
    }

    /// Runs one round of the garbage collection of [value files](value_files).
    pub(super) fn free_value_files(&mut self, log: &OpLog, remover: &FileRemover) -> Result<(), StorageError> {
        let engine = self.keys.engine();
        engine.wait_for_capacity()?;
        self.value_file_gc.plan(engine, log.start(), &self.checkpoint, remover);
        if engine.allows_maintenance() {
            self.value_file_gc.advance(engine, GC_READ_PER_TRIM_BYTES);
        }
        if engine.is_full() {
            engine.seal_for_maintenance(&self.checkpoint);
        }
        Ok(())
    }

    /// Begins a new log segment after `position`. If that fails and the new file may exist, all later commits fail.
    pub(super) fn rotate(&mut self, position: u64, base: Base) -> Result<(), StorageError> {
        let _wait = self.keys.engine().directory.waits.begin();
        self.failed = true;
        let outcome = self.appender.rotate(position, base);
        self.failed = outcome.is_err() && self.appender.may_have_rotated(position);
        outcome
    }

    /// Drops the [sections](crate::LogSection) of the log up to a position. Returns the version vector of the ops that the state
    /// includes but the log no longer has.
    pub(super) fn drop_log(&mut self, log: &OpLog, through: u64) -> Result<VersionVector, StorageError> {
        let before = self.log_start_vector.clone();
        let _wait = self.keys.engine().directory.waits.begin();
        let trimmed = log.trim(through);
        self.ancestry.join(&mut self.log_start_vector, &log.first_vector());
        match trimmed {
            Err(error) if self.log_start_vector == before => return Err(error),
            Err(error) => tracing::warn!("trimmed the op log only in part: {error}"),
            Ok(()) => {}
        }
        Ok(self.log_start_vector.clone())
    }

    /// Replaces the state with the one that a state transfer has built.
    pub(super) fn install(
        &mut self,
        builder: StateBuilder,
        options: DiskOptions,
    ) -> Result<InstalledState, StorageError> {
        let (generation, installed, stored) = builder.finish(&self.checkpoint, &self.log_start_vector)?;
        let keys = Arc::new(KeyStore::new(generation, options));
        let ancestry = installed.ancestry.clone();
        let log_start_vector = installed.log_start_vector.clone();
        // From here on, a restart may find the new state.
        keys.generation.stays(true);
        if let Err(error) =
            self.rotate(stored.position, Base { leaped: true, ..base(&keys, &stored, &log_start_vector) })
        {
            keys.generation.stays(self.failed);
            return Err(error);
        }
        self.keys.generation.stays(false);
        (self.value_file_gc, self.last_synced) = (ValueFileGc::default(), None);
        (self.keys, self.checkpoint, self.ancestry, self.log_start_vector) = (keys, stored, ancestry, log_start_vector);
        Ok(installed)
    }
}

fn flush_if_it_fits(engine: &Engine, checkpoint: &Checkpoint) -> Result<(), StorageError> {
    if engine.seal_if_it_fits(checkpoint) { engine.compactor.wait_for_flush() } else { Ok(()) }
}

/// Returns the [`Base`] for a new log segment: the segment's first record, which describes the state as of `checkpoint`.
pub(super) fn base(keys: &KeyStore, checkpoint: &Checkpoint, log_start_vector: &VersionVector) -> Base {
    let Checkpoint { vector, hlc, .. } = checkpoint.clone();
    Base { generation: keys.generation.number, vector, log_start_vector: log_start_vector.clone(), hlc, leaped: false }
}

/// Applies a commit to the keys in memory: to the caches, and to the engine's write buffer.
fn change<'a>(
    keys: &KeyStore,
    batch: &'a CommitBatch,
    checkpoint: &Checkpoint,
    pointers: NewPointers<'a>,
) -> Result<(), StorageError> {
    migration::reap_index::correct(keys, checkpoint.position)?;
    // If several ops write a key, only its last state counts.
    let mut states = IndexMap::<&str, _, _>::with_capacity_and_hasher(batch.entry_count(), RandomState::default());
    let mut changes = CommitChanges { pointers, ..CommitChanges::default() };
    for Append { op, states: updates, .. } in &batch.appends {
        for update in updates {
            changes.record(update);
            states.insert(&update.key, &update.siblings);
        }
        if !op.parents.is_empty() {
            changes.records.push(record::ancestry(op.dot.origin, &op.parents));
        }
    }
    for (key, siblings) in &states {
        keys.hot.replace(key, checkpoint.position, Some(*siblings).filter(|it| it.is_loaded()));
    }
    let written = states.iter().filter(|(_, siblings)| !siblings.is_empty()).map(|(key, _)| *key);
    keys.empty_ranges.written(checkpoint.position, written);
    keys.empty_ranges.written(checkpoint.position, changes.indexes.reap_keys());
    keys.engine().write(CommitChanges { states: states.into_iter().collect(), ..changes })
}
