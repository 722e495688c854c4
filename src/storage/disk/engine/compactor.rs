//! Background work of the engine, on two threads: one flushes write buffers to tables, the other compacts tables.
//!
//! Promises: if one thread fails, both end and all later commits fail. Writers wait when the threads lag far behind, so memory and
//! the number of tables that a read searches stay bounded. A damaged table stops compaction, and a compaction waits if the disk has
//! too little free space for it. In both cases, commits continue until there are too many tables. If many records are tombstones,
//! which listings have to skip, or if scans [seek in many runs](super::seeks), a full compaction runs. [`table_gc`] runs when there
//! is no other work. Full compactions and `table_gc` wait for the end of a [mass deletion](super::mass_deletion).
//!
//! *Maintenance* is work that only frees space, and that no commit needs. It stops long before writers would have to wait.
//!
//! Another process can fill the disk, or use up a quota, in the middle of a flush or a compaction. The thread does not fail then, but
//! retries each second. A writer that needs the result waits for one more attempt, and then gets the error.
//!
//! Most reads wait while the engine syncs its list of tables. A compaction that hangs counts as a stall only once writers wait for it.

mod compression;
mod flush;
mod strategy;

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{fmt, io};

use causeway_util::background::PanicGuard;
use lsm_tree::{AbstractTree, AnyTree, Table};
use parking_lot::{Condvar, Mutex};
use rustix::io::Errno;

use self::strategy::{L0_TABLES, leveled, space_for, table_bytes};
use super::mass_deletion::{MassDeletion, TreeSize};
use super::opener::TreeOpener;
use super::read_versions::ReadVersions;
use super::replaced_tables::ReplacedTables;
use super::seeks::ElementScans;
use super::table_gc::{self, DiskCapacity, GcAction, MAX_FULL_COMPACTION_BYTES, TableGc};
use super::table_runs::TableRuns;
use super::tree_reader::table_error;
use super::unfinished_tables::UnfinishedTables;
use super::write_buffer::WriteBuffer;
use crate::StorageError;
use crate::damage::DamageTracker;
use crate::disk::directory;

/// Writers wait when this many sealed write buffers are not flushed yet.
const MAX_SEALED_BUFFERS: usize = 4;

/// Writers wait when level 0 reaches this *depth*, which is its number of sorted runs. A read may search one table of each run, and
/// one table of each other level.
const MAX_L0_DEPTH: usize = 20;
/// Work that only frees space (*maintenance*) pauses while level 0 has at least this many sorted runs and a compaction is due.
const MAX_L0_DEPTH_FOR_MAINTENANCE: usize = MAX_L0_DEPTH / 2;

/// Level 0 keeps growing while no compaction can run. Once it has this many sorted runs, a write buffer is flushed only when it is
/// full.
const MAX_L0_DEPTH_FOR_EARLY_FLUSH: usize = 150;
/// Commits fail when level 0 reaches this depth. The engine stores the depth in one byte, and could not open a much deeper tree.
const MAX_L0_DEPTH_WITHOUT_COMPACTION: usize = 200;
/// Disk space that the compactor never counts as free. The engine's list of tables and the next file of the log need it.
const LAST_BYTES: u64 = 2 << 20;

/// A deleted key leaves a tombstone, until all older tables are merged with it. A full compaction runs when there are
/// at least `MIN_TOMBSTONES`, and at least one per `RECORDS_PER_TOMBSTONE` records. This bounds the number of records
/// that are rewritten per deletion.
const MIN_TOMBSTONES: u64 = 500;
const RECORDS_PER_TOMBSTONE: u64 = 16;

/// The disk space that a leveled compaction must leave free for flushes and commits. A small compaction needs a margin
/// of only half its own size.
const MARGIN_BYTES: u64 = 128 << 20;
/// With less free disk space than this, the compactor pauses after each compaction, so that readers can release the replaced tables.
const TIGHT_BYTES: u64 = 1 << 30;

/// How often the compactor polls. Nothing notifies it when readers release old tables, or when other programs free disk space.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Compactor {
    shared: Arc<CompactorShared>,
    threads: Vec<JoinHandle<()>>,
}

struct CompactorShared {
    opener: TreeOpener,
    versions: ReadVersions,
    damage: DamageTracker,
    scans: Arc<ElementScans>,
    state: Mutex<CompactorState>,
    changed: Condvar,
    /// Held while a table is added to level 0, and while [`table_gc`] rewrites tables. Reads take the table that was added last for
    /// the newest. So a rewritten table, which has old records, must not be added after a flush that ran during the rewrite.
    level_0: Mutex<()>,
    mass_deletion: Mutex<MassDeletion>,
    unfinished: UnfinishedTables,
    /// Held during a flush, and while unfinished tables are removed. The tables of a running flush are in no list of tables yet,
    /// so they would look unfinished.
    flushing: Mutex<()>,
    #[cfg(test)]
    compacting: Mutex<()>,
}

#[derive(Default)]
struct CompactorState {
    stopping: bool,
    /// Whether there may be tables to compact.
    may_compact: bool,
    /// Whether a damaged table has ended compaction.
    is_stuck: bool,
    /// Whether a leveled compaction waits for disk space.
    awaits_space: bool,
    is_low_on_space: bool,
    /// Whether garbage collection needs a flush, because the records that replace the garbage are still in the write buffer.
    wants_flush: bool,
    /// The id of the engine's list of tables after the last compaction or flush.
    tables_version: u64,
    /// The number of tombstones that the last full compaction could not drop, because an older snapshot still needed them.
    kept_tombstones: u64,
    failure: Option<String>,
    /// The number of flushes and compactions that could not write their tables because the disk was full.
    full_disk_tries: u64,
    /// Whether the last flush or compaction that ran out of space hit a quota, rather than a full disk.
    is_over_quota: bool,
    /// The write buffers that wait for their flush, oldest first.
    sealed: VecDeque<SealedBuffer>,
    /// The position of the last checkpoint that was flushed.
    flushed_position: u64,
}

impl CompactorState {
    fn sealed_bytes(&self) -> u64 {
        self.sealed.iter().map(|sealed| sealed.buffer.memory_bytes()).sum()
    }

    /// Whether writers wait at [`MAX_L0_DEPTH`]. They don't while no compaction can run.
    fn limits_depth(&self) -> bool {
        !self.is_stuck && !self.awaits_space
    }

    fn goes_on(&self) -> bool {
        !self.stopping && self.failure.is_none()
    }
}

#[derive(Clone)]
pub(crate) struct SealedBuffer {
    pub(crate) buffer: Arc<WriteBuffer>,
    /// The log position of the checkpoint in the buffer, if the buffer has one.
    pub(crate) position: Option<u64>,
}

impl Compactor {
    pub(super) fn start(
        opener: TreeOpener,
        versions: ReadVersions,
        damage: DamageTracker,
        scans: Arc<ElementScans>,
    ) -> io::Result<Self> {
        let tables_version = versions.tree().current_version().id();
        let state = Mutex::new(CompactorState { may_compact: true, tables_version, ..CompactorState::default() });
        let shared = Arc::new(CompactorShared {
            opener,
            versions,
            damage,
            scans,
            state,
            changed: Condvar::new(),
            level_0: Mutex::default(),
            mass_deletion: MassDeletion::new(Instant::now()).into(),
            unfinished: UnfinishedTables::default(),
            flushing: Mutex::default(),
            #[cfg(test)]
            compacting: Mutex::default(),
        });
        let mut compactor = Self { shared: shared.clone(), threads: Vec::new() };
        for (name, work) in
            [("flush", CompactorShared::flush as fn(&CompactorShared)), ("merge", CompactorShared::compact)]
        {
            let shared = shared.clone();
            let run = move || {
                let _guard = PanicGuard::new(format!("the thread {name} of the storage engine"));
                work(&shared);
            };
            compactor.threads.push(thread::Builder::new().name(name.to_owned()).spawn(run)?);
        }
        Ok(compactor)
    }

    /// Hands a sealed buffer to the flush thread. Later writes go to `next`.
    pub(crate) fn flush(&self, sealed: SealedBuffer, next: WriteBuffer) {
        let mut mass_deletion = self.shared.mass_deletion.lock();
        mass_deletion.record_sealed(&sealed.buffer);
        self.shared.versions.add_buffer(next);
        drop(mass_deletion);
        self.shared.state.lock().sealed.push_back(sealed);
        self.shared.changed.notify_all();
    }

    /// Records that the tables contain the checkpoint at this log position.
    pub(crate) fn has_checkpoint(&self, position: u64) {
        self.shared.state.lock().flushed_position = position;
    }

    /// The positions of the last flushed checkpoint and the last sealed one.
    pub(crate) fn checkpoints(&self) -> (u64, u64) {
        let state = self.shared.state.lock();
        let sealed = state.sealed.iter().rev().find_map(|sealed| sealed.position);
        (state.flushed_position, sealed.unwrap_or(state.flushed_position))
    }

    /// Whether a flush of `buffer`, the active write buffer, would let a compaction drop many tombstones or much garbage.
    pub(crate) fn wants_flush(&self, buffer: &WriteBuffer) -> bool {
        let frees_space = self.shared.state.lock().wants_flush;
        // A flush helps to drop tombstones only if a full compaction follows it. While level 0 is at its maximum depth, the compactor
        // must compact that level first, and runs no full compaction.
        let is_compacting = self.shared.tree().l0_run_count() < MAX_L0_DEPTH;
        let drops_tombstones = buffer.tombstone_count() > 0 && is_compacting && self.shared.has_many_tombstones(buffer);
        ((frees_space && buffer.record_count() > 0) || drops_tombstones) && !self.shared.awaits_end_of_deletion()
    }

    /// Whether work that only frees space (*maintenance*) may run. That requires that flushes and compactions are far from the
    /// backlog at which commits must wait.
    pub(crate) fn allows_maintenance(&self) -> bool {
        let tree = self.shared.tree();
        let is_deep = tree.l0_run_count() >= MAX_L0_DEPTH_FOR_MAINTENANCE;
        let is_compaction_due = tree.level_table_count(0).unwrap_or(0) >= L0_TABLES.into();
        let state = self.shared.state.lock();
        let nears_max_depth = is_deep && is_compaction_due && state.limits_depth();
        !nears_max_depth && state.sealed.len() < MAX_SEALED_BUFFERS / 2
    }

    /// Whether the free disk space and the depth of level 0 allow an early flush of `buffer`, before it is full.
    pub(crate) fn has_capacity_for(&self, buffer: &WriteBuffer) -> bool {
        let sealed = self.shared.state.lock().sealed_bytes();
        sealed + buffer.memory_bytes() < self.shared.free_bytes()
            && self.shared.tree().l0_run_count() < MAX_L0_DEPTH_FOR_EARLY_FLUSH
    }

    /// Returns a version number of the set of tables. The number changes soon after each flush or compaction.
    pub(crate) fn tables_version(&self) -> u64 {
        self.shared.state.lock().tables_version
    }

    pub(crate) fn set_low_on_space(&self, is_low: bool) {
        self.shared.state.lock().is_low_on_space = is_low;
    }

    /// On a low disk, garbage collection also empties value files that are mostly live, by copying their live values to the tables.
    /// Returns the most live bytes that such a file may have. Returns 0 if the disk is not low on space, or if level 0 is full.
    pub(crate) fn spare_bytes(&self) -> u64 {
        let is_low = self.shared.state.lock().is_low_on_space;
        let capacity = is_low.then(|| self.shared.capacity()).filter(|capacity| !capacity.is_level_0_full);
        // Allows only a quarter of the free space, because the copies of several files can take space at once: garbage collection
        // begins to copy the next file before it has deleted the previous one.
        capacity.map_or(0, |capacity| capacity.free / 4)
    }

    /// Waits until all sealed write buffers are flushed. Fails if they never will be, or if the disk is full.
    pub(crate) fn wait_for_flush(&self) -> Result<(), StorageError> {
        self.wait_until(|_, state| state.sealed.is_empty())
    }

    /// Waits until no leveled compaction is due, or none can run. A compaction can take much memory: it holds one block of each
    /// sorted run, and a block can contain a long value.
    pub(crate) fn wait_for_compactions(&self) -> Result<(), StorageError> {
        let is_due = |tree: &AnyTree| space_for(tree, &leveled(tree, self.shared.free_bytes())).is_some();
        self.wait_until(|tree, state| !state.limits_depth() || !is_due(tree))
    }

    pub(super) fn wait_for_capacity(&self, max_sealed_bytes: u64) -> Result<(), StorageError> {
        self.wait_until(|tree, state| {
            let has_capacity = !state.limits_depth() || tree.l0_run_count() < MAX_L0_DEPTH;
            has_capacity && state.sealed.len() < MAX_SEALED_BUFFERS && state.sealed_bytes() < max_sealed_bytes
        })
    }

    #[cfg(test)]
    pub(crate) fn stop_compaction(&self) {
        self.shared.stop_compaction("a test says so");
    }

    /// Blocks compactions, as a slow disk would, until the returned guard is dropped.
    #[cfg(test)]
    pub(crate) fn hold_compaction(&self) -> impl Drop + '_ {
        self.shared.compacting.lock()
    }

    /// Waits until the compactor has ended a round. Nothing else may notify it meanwhile.
    #[cfg(test)]
    pub(crate) fn wait_for_round(&self) {
        self.shared.changed.wait(&mut self.shared.state.lock());
    }

    #[cfg(test)]
    pub(crate) fn level_0_depth(&self) -> usize {
        self.shared.tree().l0_run_count()
    }

    #[cfg(test)]
    pub(crate) fn wait_for_full_compaction(&self) -> Result<(), StorageError> {
        self.wait_until(|tree, state| {
            let is_done = state.sealed.is_empty() && state.tables_version == tree.current_version().id();
            is_done && tree.tombstone_count() == 0
        })
    }

    fn wait_until(&self, condition: impl Fn(&AnyTree, &CompactorState) -> bool) -> Result<(), StorageError> {
        let CompactorShared { opener, changed, level_0, .. } = &*self.shared;
        let mut state = self.shared.state.lock();
        let earlier_tries = state.full_disk_tries;
        let mut wait = None;
        let mut next_table = self.shared.tree().next_table_id();
        loop {
            let tree = &self.shared.tree();
            if let Some(failure) = &state.failure {
                return Err(StorageError::Engine(failure.clone()));
            }
            if condition(tree, &state) {
                return Ok(());
            }
            if state.full_disk_tries > earlier_tries {
                let errno = if state.is_over_quota { Errno::DQUOT } else { Errno::NOSPC };
                return Err(table_error(tree, io::Error::from(errno).into()));
            }
            // Stall detection needs each wait for the disk to be registered. A flush does that itself, but a compaction can't,
            // because it waits inside lsm-tree. So while this thread waits for a compaction, it registers a wait on the compaction's
            // behalf. It ends that wait whenever the compaction begins a new table, which shows that the disk still works.
            let awaits_compaction = state.sealed.is_empty() || level_0.is_locked();
            let earlier_table = std::mem::replace(&mut next_table, tree.next_table_id());
            if awaits_compaction && next_table == earlier_table {
                wait.get_or_insert_with(|| opener.directory.waits.begin());
            } else {
                wait = None;
            }
            changed.wait_for(&mut state, CHECK_INTERVAL);
        }
    }
}

impl Drop for Compactor {
    fn drop(&mut self) {
        self.shared.state.lock().stopping = true;
        self.shared.changed.notify_all();
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread of the storage engine panicked");
            }
        }
    }
}

impl CompactorShared {
    fn tree(&self) -> Arc<AnyTree> {
        self.versions.tree()
    }

    /// Runs work that writes tables. Returns `false` if the work failed because the disk was full.
    fn write_unless_full(&self, work: impl FnOnce() -> lsm_tree::Result<()>) -> Result<bool, StorageError> {
        let tree = &self.tree();
        let written = self.unfinished.track(tree, work).map_err(|error| table_error(tree, error))?;
        if let Err(error) = &written {
            tracing::warn!("the storage engine waits for disk space to write a table: {error}");
            self.state.lock().is_over_quota = error.kind() == io::ErrorKind::QuotaExceeded;
            self.record_full_disk();
        }
        Ok(written.is_ok())
    }

    fn record_full_disk(&self) {
        self.state.lock().full_disk_tries += 1;
        self.changed.notify_all();
    }

    fn compact(&self) {
        let mut table_gc = TableGc::default();
        let mut replaced = ReplacedTables::default();
        let mut may_reopen = true;
        while self.wait_for_tables() {
            let tree = &self.tree();
            #[cfg(test)]
            let _compacting = self.compacting.lock();
            self.attempt("compact tables", || {
                let round = || {
                    replaced.delete_unread(tree, &self.versions)?;
                    replaced.track(tree, &self.versions, || self.run_round(&mut table_gc))
                };
                let compacted = self.write_unless_full(round).map(drop);
                match self.damage.track_damage(compacted) {
                    Err(StorageError::Damaged { problem, .. }) => {
                        self.stop_compaction(&problem);
                        Ok(())
                    }
                    other => other,
                }
            });
            may_reopen = may_reopen && self.adjust_compression(&mut table_gc, &replaced);
            // The engine does not say whether it compacted anything, so compare the ids of its lists of tables.
            let version = tree.current_version().id();
            let is_tight = self.free_bytes() < TIGHT_BYTES;
            let mut state = self.state.lock();
            if std::mem::replace(&mut state.tables_version, version) != version {
                state.may_compact |= !is_tight;
                self.scans.reset();
            }
            self.changed.notify_all();
        }
    }

    /// Runs the most urgent compaction, if there is one.
    fn run_round(&self, table_gc: &mut TableGc) -> lsm_tree::Result<()> {
        let (tree, versions) = (&self.tree(), &self.versions);
        if self.unfinished.exist() {
            let _no_flush = self.flushing.lock();
            self.unfinished.remove(tree)?;
        }
        let free = self.free_bytes();
        let leveled = leveled(tree, free);
        let needed = space_for(tree, &leveled);
        let is_awaited = needed.is_some_and(|bytes| bytes + MARGIN_BYTES.min(bytes / 2) >= free);
        if !std::mem::replace(&mut self.state.lock().awaits_space, is_awaited) && is_awaited {
            tracing::warn!(needed, free, "a compaction waits for disk space: reads get slower meanwhile");
        }
        if needed.is_some() && !is_awaited {
            self.raise_format_for(tree)?;
            return tree.compact(Arc::new(leveled), versions.oldest_needed());
        }
        if self.awaits_end_of_deletion() {
            return Ok(());
        }
        let capacity = self.capacity();
        let action = table_gc.plan(tree, &versions.buffers(), capacity)?;
        self.state.lock().wants_flush = action == Some(GcAction::Flush);
        // Estimates how many bytes a full compaction would write. While readers still use older tables, it must copy the garbage,
        // too.
        let kept = if tree.version_free_list_len() == 0 { table_gc.usage.live() } else { table_gc.usage.all };
        let slows_scans = self.has_many_tombstones(&WriteBuffer::default())
            || (tree.disk_space() <= MAX_FULL_COMPACTION_BYTES
                && self.scans.need_full_compaction(&TableRuns::of(tree)));
        if (slows_scans && capacity.fits(kept)) || action == Some(GcAction::CompactAll) {
            self.raise_format_for(tree)?;
            tree.major_compact(table_bytes(tree), versions.oldest_needed())?;
            // Counts the tombstones that the compaction has kept. Skips level 0, which has only tables that were flushed meanwhile.
            let version = tree.current_version();
            let compacted = version.iter_levels().skip(1).flat_map(|level| level.iter()).flat_map(|run| run.iter());
            self.state.lock().kept_tombstones = compacted.map(Table::tombstone_count).sum();
        } else if let Some(GcAction::Rewrite(range)) = action {
            self.raise_format_for(tree)?;
            let _level_0 = self.level_0.lock();
            table_gc::rewrite(tree, &range, versions.oldest_needed())?;
        }
        Ok(())
    }

    /// Whether the work that frees space must wait, because a mass deletion is in progress and the disk has enough free space.
    fn awaits_end_of_deletion(&self) -> bool {
        let size = TreeSize { records: self.tree().approximate_len() as u64, bytes: self.tree().disk_space() };
        let mut mass_deletion = self.mass_deletion.lock();
        let is_awaited = mass_deletion.is_awaited(&self.versions.newest_buffer(), size, Instant::now());
        drop(mass_deletion);
        let state = self.state.lock();
        is_awaited && !state.is_low_on_space && !state.awaits_space
    }

    fn capacity(&self) -> DiskCapacity {
        let CompactorState { is_low_on_space, awaits_space, .. } = *self.state.lock();
        // Level 0 counts as full if it has very many sorted runs, or if its compaction waits for disk space. The second rule applies
        // only to a large tree: all tables of a small tree fit into level 0, so garbage collection may keep adding tables there.
        let is_level_0_full = (awaits_space && self.tree().disk_space() > MAX_FULL_COMPACTION_BYTES)
            || self.tree().l0_run_count() >= MAX_L0_DEPTH_FOR_EARLY_FLUSH;
        DiskCapacity { free: self.free_bytes(), is_low: is_low_on_space, is_level_0_full }
    }

    /// Returns the free disk space without `LAST_BYTES`. If the query fails, returns `u64::MAX`: the next write then reports the fault.
    fn free_bytes(&self) -> u64 {
        directory::space(&self.opener.path).map_or(u64::MAX, |space| space.free.saturating_sub(LAST_BYTES))
    }

    /// Whether the tables and `buffer` together have so many tombstones that a full compaction is due once `buffer` is flushed.
    fn has_many_tombstones(&self, buffer: &WriteBuffer) -> bool {
        let tombstones = buffer.tombstone_count() + self.tree().tombstone_count();
        let tombstones = tombstones.saturating_sub(self.state.lock().kept_tombstones);
        tombstones >= MIN_TOMBSTONES
            && tombstones * RECORDS_PER_TOMBSTONE >= (self.tree().approximate_len() + buffer.record_count()) as u64
            && self.tree().disk_space() <= MAX_FULL_COMPACTION_BYTES
    }

    /// Stops compaction permanently. Another attempt would hit the same damage, and leave unfinished tables on the disk.
    fn stop_compaction(&self, problem: &str) {
        tracing::error!("a table is damaged ({problem}): compaction has stopped");
        self.state.lock().is_stuck = true;
    }

    /// Waits until the tables have changed, or it is time for a check. Returns `false` if the thread must end.
    fn wait_for_tables(&self) -> bool {
        let is_idle = |state: &mut CompactorState| state.goes_on() && !state.may_compact;
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, is_idle, CHECK_INTERVAL);
        state.may_compact = false;
        state.goes_on() && !state.is_stuck
    }

    /// Runs work that may fail, or may panic if the disk returns corrupt data. In both cases, marks the engine as
    /// failed and returns `None`.
    fn attempt<T, E: fmt::Display>(&self, what: &str, work: impl FnOnce() -> Result<T, E>) -> Option<T> {
        let problem = match catch_unwind(AssertUnwindSafe(work)) {
            Ok(Ok(result)) => return Some(result),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "it panicked".to_owned(),
        };
        tracing::error!("the storage engine failed to {what}: {problem}");
        self.state.lock().failure = Some(format!("it failed to {what}: {problem}"));
        self.changed.notify_all();
        None
    }
}
