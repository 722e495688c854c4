//! The methods with which a node makes its store free disk space and memory.

use std::sync::Arc;

use causeway_protocol::causality::VersionVector;

use super::DiskStorage;
use super::commits::{CommitState, base};
use super::elements::gc::GcPassRound;
use crate::StorageError;

impl DiskStorage {
    /// Whether a [trim](crate::Storage::trim) would free space by collecting garbage, even if it can drop no part of the log.
    pub fn has_garbage(&self) -> bool {
        let published = self.shared.published.load();
        let engine = published.engine();
        published.reads_old_tables() || engine.wants_flush() || !engine.sparse_files(self.log_start()).is_empty()
    }

    /// Returns how many GC passes are unfinished: one for each bulk delete whose space is not freed yet, one while elements are
    /// migrated from an older format, and one for each collection whose block counts must be recounted.
    pub fn gc_passes(&self) -> usize {
        let published = self.shared.published.load();
        let queued = published.engine().gc_passes.lock().len();
        queued + published.engine().counts.unfinished()
    }

    /// Does one round of background work on collections: recounts some blocks whose counts are unfinished, and runs one round of a GC
    /// pass unless flushes or compactions are too far behind, or the disk is too full. Returns `false` if it did neither. Commits
    /// don't wait while the round searches for records. Calls must not overlap.
    pub fn run_gc_round(&self) -> Result<bool, StorageError> {
        let commits = self.lock_commits()?;
        let keys = commits.keys.clone();
        let engine = keys.engine();
        let has_counted = engine.continue_counts();
        if has_counted {
            self.publish(&commits);
        }
        let Some(mut round) = GcPassRound::begin(engine) else { return Ok(has_counted) };
        drop(commits);
        engine.wait_for_capacity()?;
        if !engine.allows_maintenance() {
            return Ok(has_counted);
        }
        round.search(engine)?;
        let commits = self.lock_commits()?;
        // A state transfer may have replaced these keys while the lock was released.
        if Arc::ptr_eq(&keys, &commits.keys) {
            round.finish(engine)?;
            if engine.is_full() {
                engine.seal_for_maintenance(&commits.checkpoint);
            }
            self.publish(&commits);
        }
        Ok(true)
    }

    /// Flushes the write buffers, and replaces the snapshot that keeps them in memory. Call only between commits.
    pub fn free_write_buffers(&self) -> Result<(), StorageError> {
        let commits = self.lock_commits()?;
        let engine = commits.keys.engine();
        if engine.buffer().record_count() > 0 {
            engine.seal_if_it_fits(&commits.checkpoint);
        }
        self.publish_flushed(&commits)
    }

    /// Blocks commits until the sealed write buffers are flushed, so that the next snapshot keeps at most one buffer in memory.
    pub fn flush_full_buffers(&self) -> Result<(), StorageError> {
        self.publish_flushed(&*self.lock_commits()?)
    }

    pub(super) fn publish_flushed(&self, commits: &CommitState) -> Result<(), StorageError> {
        commits.keys.engine().compactor.wait_for_flush()?;
        self.publish(commits);
        Ok(())
    }

    /// Sets whether the node rejects writes for lack of disk space. The store then collects garbage even if it must rewrite much data
    /// to free a little space.
    pub fn set_low_on_space(&self, is_low: bool) {
        self.shared.published.load().engine().compactor.set_low_on_space(is_low);
    }

    /// Lets the cache of frequently read keys use `bytes` more than [its own share](super::DiskOptions::hot_bytes), until the next call.
    pub fn lend_cache_memory(&self, bytes: u64) {
        self.shared.published.load().hot_keys().resize(self.generations.options.hot_bytes + bytes);
    }

    /// Returns the approximate total size of the keys and values, including garbage that is not freed yet.
    pub fn key_bytes(&self) -> u64 {
        self.shared.published.load().engine().bytes()
    }

    /// Returns the size of the commits in the log file to which ops are appended.
    pub fn open_section_bytes(&self) -> u64 {
        self.shared.log.open_bytes()
    }

    /// Begins a new log file, so that a trim can drop the file to which ops were appended so far. Does nothing while flushes or
    /// compactions are too far behind, or the disk is too full. Call only between commits. Returns the same version vector as a
    /// [trim](crate::Storage::trim).
    pub fn close_log_section(&self) -> Result<VersionVector, StorageError> {
        let mut commits = self.lock_commits()?;
        if self.open_section_bytes() > 0 {
            let CommitState { keys, checkpoint, log_start_vector, .. } = &*commits;
            keys.engine().wait_for_capacity()?;
            if keys.engine().seal_for_maintenance(checkpoint) {
                let position = checkpoint.position;
                let base = base(keys, checkpoint, log_start_vector);
                commits.rotate(position, base)?;
            }
        }
        Ok(commits.log_start_vector.clone())
    }
}
