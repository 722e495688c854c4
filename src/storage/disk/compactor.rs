//! Background work of the engine, on two threads: one flushes write buffers to tables, the other compacts tables.
//!
//! Promises: if one thread fails, both end and all later commits fail. Writers wait when the threads lag far behind, so
//! memory and the number of tables that a read looks into stay bounded. A damaged table stops compaction; commits
//! continue until there are too many tables. If many records are tombstones, which listings have to skip, all tables
//! are compacted.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::{fmt, io};

use itertools::Itertools;
use lsm_tree::compaction::Leveled;
use lsm_tree::{AbstractTree, AnyTree, SeqNo};

use super::engine::engine_error;
use super::read_versions::ReadVersions;
use super::record::Section;
use super::write_buffer::WriteBuffer;
use crate::storage::StorageError;
use crate::storage::damage::DamageTracker;

/// Writers wait when so many write buffers are not flushed yet.
const MAX_SEALED_BUFFERS: usize = 4;

/// Level 0 is compacted when it has so many tables, two or three of each flush. That may rewrite all of the next level, which has
/// room for as many.
const L0_TABLES: u8 = 16;
/// Writers wait when level 0 has so many layers of tables: a read may look into each, and into one table of each other level.
const MAX_L0_DEPTH: usize = 20;

/// After a damaged table has ended compaction, commits fail when level 0 has so many layers.
const MAX_L0_DEPTH_AFTER_DAMAGE: usize = 200;

/// A deleted key leaves a tombstone, until all older tables are merged with it. A full compaction runs when there are
/// at least `MIN_TOMBSTONES`, and at least one per `RECORDS_PER_TOMBSTONE` records. This bounds the number of records
/// that are rewritten per deletion.
const MIN_TOMBSTONES: u64 = 500;
const RECORDS_PER_TOMBSTONE: u64 = 16;

/// Larger stores get no full compaction: it needs as much free disk space again, and delays other compactions.
const MAX_FULL_COMPACTION_BYTES: u64 = 1 << 30;

/// The size of the tables that a compaction writes.
const TABLE_BYTES: u64 = 32 << 20;

const LEVELS: usize = 7;

pub(super) struct Compactor {
    shared: Arc<CompactorShared>,
    threads: Vec<JoinHandle<()>>,
}

struct CompactorShared {
    tree: AnyTree,
    versions: ReadVersions,
    damage: DamageTracker,
    state: Mutex<CompactorState>,
    changed: Condvar,
}

#[derive(Default)]
struct CompactorState {
    stopping: bool,
    /// Whether there may be tables to compact.
    may_compact: bool,
    /// Whether a damaged table has ended compaction.
    is_stuck: bool,
    full_compactions: u64,
    /// Tombstones that the last full compaction could not drop, because a snapshot was older.
    kept_tombstones: u64,
    failure: Option<String>,
    /// The oldest first.
    sealed: VecDeque<SealedBuffer>,
    /// The position of the last checkpoint that was flushed.
    flushed_position: u64,
}

#[derive(Clone)]
pub(super) struct SealedBuffer {
    pub(super) buffer: Arc<WriteBuffer>,
    /// The position of its checkpoint, if it has one.
    pub(super) position: Option<u64>,
}

impl Compactor {
    pub(super) fn start(tree: AnyTree, versions: ReadVersions, damage: DamageTracker) -> io::Result<Self> {
        let state = Mutex::new(CompactorState { may_compact: true, ..CompactorState::default() });
        let shared = Arc::new(CompactorShared { tree, versions, damage, state, changed: Condvar::new() });
        let mut compactor = Self { shared: shared.clone(), threads: Vec::new() };
        for (name, work) in
            [("flush", CompactorShared::flush as fn(&CompactorShared)), ("merge", CompactorShared::compact)]
        {
            let shared = shared.clone();
            compactor.threads.push(thread::Builder::new().name(name.to_owned()).spawn(move || work(&shared))?);
        }
        Ok(compactor)
    }

    /// Hands a buffer to the flush thread.
    pub(super) fn flush(&self, sealed: SealedBuffer) {
        self.shared.lock().sealed.push_back(sealed);
        self.shared.changed.notify_all();
    }

    /// Notes that the tables have a checkpoint of that position.
    pub(super) fn has_checkpoint(&self, position: u64) {
        self.shared.lock().flushed_position = position;
    }

    /// The positions of the last flushed checkpoint and the last sealed one.
    pub(super) fn checkpoints(&self) -> (u64, u64) {
        let state = self.shared.lock();
        let sealed = state.sealed.iter().rev().find_map(|sealed| sealed.position);
        (state.flushed_position, sealed.unwrap_or(state.flushed_position))
    }

    /// Whether a full compaction would be due after the flush of a buffer.
    pub(super) fn needs_full_compaction(&self, buffer: &WriteBuffer) -> bool {
        self.shared.needs_full_compaction(buffer)
    }

    pub(super) fn full_compactions(&self) -> u64 {
        self.shared.lock().full_compactions
    }

    /// Waits until all sealed write buffers are flushed. Fails if they never will be.
    pub(super) fn wait_for_flush(&self) -> Result<(), StorageError> {
        self.wait_until(|_, state| state.sealed.is_empty())
    }

    /// Waits until there is room for a write. Fails if there never will be.
    pub(super) fn wait_for_room(&self) -> Result<(), StorageError> {
        self.wait_until(|tree, state| {
            let has_room = state.is_stuck || tree.l0_run_count() < MAX_L0_DEPTH;
            has_room && state.sealed.len() < MAX_SEALED_BUFFERS
        })
    }

    #[cfg(test)]
    pub(super) fn wait_for_full_compaction(&self) -> Result<(), StorageError> {
        self.wait_until(|tree, _| tree.tombstone_count() == 0)
    }

    fn wait_until(&self, condition: impl Fn(&AnyTree, &CompactorState) -> bool) -> Result<(), StorageError> {
        let CompactorShared { tree, changed, .. } = &*self.shared;
        let mut state = self.shared.lock();
        loop {
            if let Some(failure) = &state.failure {
                return Err(StorageError::Engine(failure.clone()));
            }
            if condition(tree, &state) {
                return Ok(());
            }
            state = changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

impl Drop for Compactor {
    fn drop(&mut self) {
        self.shared.lock().stopping = true;
        self.shared.changed.notify_all();
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread of the storage engine panicked");
            }
        }
    }
}

impl CompactorShared {
    fn flush(&self) {
        while self.wait(|state| !state.sealed.is_empty()) {
            let SealedBuffer { buffer, position } = self.lock().sealed[0].clone();
            if self.attempt("write a table", move || self.write_tables(&buffer)) {
                self.versions.remove_oldest_buffer();
                let mut state = self.lock();
                state.sealed.pop_front();
                state.flushed_position = position.unwrap_or(state.flushed_position);
                state.may_compact = true;
                if state.is_stuck && self.tree.l0_run_count() >= MAX_L0_DEPTH_AFTER_DAMAGE {
                    state.failure = Some("a table is damaged, and too many tables wait for compaction".to_owned());
                }
                self.changed.notify_all();
            }
        }
    }

    /// Each section gets a table of its own. With the checkpoint at its end, a table would span all greater keys, and
    /// each lookup of such a key would have to ask its filter. Ids that grow with time are always such keys.
    fn write_tables(&self, buffer: &WriteBuffer) -> lsm_tree::Result<()> {
        let mut records = buffer.for_table().peekable();
        let mut tables = Vec::new();
        for section in Section::ALL {
            let inside = records.peeking_take_while(|it| Section::of(&it.key.user_key) == section);
            tables.extend(self.tree.flush_to_tables(inside.map(Ok))?.into_iter().flat_map(|(tables, _)| tables));
        }
        self.tree.register_tables(&tables, None, None, &[], self.versions.oldest_needed())
    }

    fn compact(&self) {
        while self.wait(|state| state.may_compact && !state.is_stuck) {
            self.lock().may_compact = false;
            let before = self.shape();
            let strategy =
                Arc::new(Leveled::default().with_l0_threshold(L0_TABLES).with_table_target_size(TABLE_BYTES));
            let compacted = self.compact_with(|oldest_needed| self.tree.compact(strategy, oldest_needed));
            // The engine does not say whether it compacted anything.
            if compacted && self.shape() != before {
                self.lock().may_compact = true;
            } else if compacted && self.needs_full_compaction(&WriteBuffer::default()) {
                self.compact_with(|oldest_needed| self.tree.major_compact(TABLE_BYTES, oldest_needed));
                let mut state = self.lock();
                state.full_compactions += 1;
                state.kept_tombstones = self.tree.tombstone_count();
            }
            self.changed.notify_all();
        }
    }

    /// Runs a compaction. Returns whether it went well; a damaged table only ends later compactions.
    fn compact_with(&self, compact: impl FnOnce(SeqNo) -> lsm_tree::Result<()>) -> bool {
        self.attempt("compact tables", || {
            let compacted = compact(self.versions.oldest_needed());
            match self.damage.track_damage(compacted.map_err(|error| engine_error("a table of the keys", error))) {
                Err(StorageError::Damaged { problem, .. }) => {
                    self.stop_compaction(&problem);
                    Ok(())
                }
                other => other,
            }
        })
    }

    fn needs_full_compaction(&self, buffer: &WriteBuffer) -> bool {
        let tombstones = buffer.tombstone_count() + self.tree.tombstone_count();
        let tombstones = tombstones.saturating_sub(self.lock().kept_tombstones);
        tombstones >= MIN_TOMBSTONES
            && tombstones * RECORDS_PER_TOMBSTONE >= (self.tree.approximate_len() + buffer.record_count()) as u64
            && self.tree.disk_space() <= MAX_FULL_COMPACTION_BYTES
    }

    /// Ends compaction: another try would meet the same damage, and leave unfinished tables on the disk.
    fn stop_compaction(&self, problem: &str) {
        tracing::error!("a table is damaged ({problem}): compaction has stopped");
        self.lock().is_stuck = true;
    }

    /// Waits for work. Returns `false` if there will be none.
    fn wait(&self, has_work: impl Fn(&CompactorState) -> bool) -> bool {
        let mut state = self.lock();
        loop {
            if state.stopping || state.failure.is_some() {
                return false;
            }
            if has_work(&state) {
                return true;
            }
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Does something that may fail or, on a disk that returns nonsense, panic. Returns whether it went well.
    fn attempt<T, E: fmt::Display>(&self, what: &str, work: impl FnOnce() -> Result<T, E>) -> bool {
        let problem = match catch_unwind(AssertUnwindSafe(work)) {
            Ok(Ok(_)) => return true,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "it panicked".to_owned(),
        };
        tracing::error!("the storage engine failed to {what}: {problem}");
        self.lock().failure = Some(format!("it failed to {what}: {problem}"));
        self.changed.notify_all();
        false
    }

    /// Changes whenever the tables are rearranged.
    fn shape(&self) -> ([Option<usize>; LEVELS], usize, u64) {
        let levels = std::array::from_fn(|level| self.tree.level_table_count(level));
        (levels, self.tree.l0_run_count(), self.tree.disk_space())
    }

    fn lock(&self) -> MutexGuard<'_, CompactorState> {
        // A panic can't leave the state inconsistent.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
