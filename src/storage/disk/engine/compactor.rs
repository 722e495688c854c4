//! Background work of the engine, on two threads: one flushes write buffers to tables, the other compacts tables.
//!
//! Promises: if one thread fails, both end and all later commits fail. Writers wait when the threads lag far behind, so
//! memory and the number of tables that a read looks into stay bounded. A damaged table stops compaction, and a
//! compaction that the disk has no room for waits; commits then continue until there are too many tables. If many
//! records are tombstones, which listings have to skip, all tables are compacted. [`table_gc`] runs when nothing
//! else is to do.
//!
//! Another program can fill the disk, or use up a quota, in the middle of a flush or a compaction. That is no failure of the
//! thread, which tries again each second. A writer that needs the result waits for one more try, and then gets the error.
//!
//! Most reads wait while the engine syncs its list of tables. A compaction that hangs counts as a stall only once writers wait for it.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{fmt, io};

use causeway_util::background::PanicGuard;
use itertools::Itertools;
use lsm_tree::compaction::{Choice, CompactionStrategy, Leveled};
use lsm_tree::{AbstractTree, AnyTree};
use parking_lot::{Condvar, Mutex};
use rustix::io::Errno;

use super::read_versions::ReadVersions;
use super::table_gc::{self, DiskRoom, GcAction, MAX_FULL_COMPACTION_BYTES, TableGc};
use super::tree_reader::table_error;
use super::unfinished_tables::UnfinishedTables;
use super::write_buffer::WriteBuffer;
use crate::StorageError;
use crate::damage::DamageTracker;
use crate::disk::directory::{self, LockedDirectory};
use crate::disk::record::Section;

/// Writers wait when this many sealed write buffers are not flushed yet.
const MAX_SEALED_BUFFERS: usize = 4;

/// The number of tables at which level 0 is compacted. Each flush adds two or three. The compaction may rewrite all of the next
/// level, which has room for the same number of tables.
const L0_TABLES: u8 = 16;
/// Writers wait when level 0 has this many layers of tables: a read may look into each, and into one table of each other level.
const MAX_L0_DEPTH: usize = 20;

/// Level 0 keeps growing while no compaction can run. From this depth on, flushes and rewrites that only free space are skipped.
const MAX_L0_DEPTH_FOR_UPKEEP: usize = 150;
/// Commits fail when level 0 reaches this depth. The engine stores the depth in one byte, and could not open a much deeper tree.
const MAX_L0_DEPTH_WITHOUT_COMPACTION: usize = 200;
/// Disk space that the compactor never counts as free. The engine's list of tables and the next file of the log need it.
const LAST_BYTES: u64 = 2 << 20;

/// A deleted key leaves a tombstone, until all older tables are merged with it. A full compaction runs when there are
/// at least `MIN_TOMBSTONES`, and at least one per `RECORDS_PER_TOMBSTONE` records. This bounds the number of records
/// that are rewritten per deletion.
const MIN_TOMBSTONES: u64 = 500;
const RECORDS_PER_TOMBSTONE: u64 = 16;

/// A flush renews its `DiskWait` each time it has written this many bytes of records, so that a long flush does not count as a stall.
const PROGRESS_BYTES: usize = 16 << 10;

/// The size of the tables that a compaction writes.
const TABLE_BYTES: u64 = 32 << 20;

/// The disk space that a leveled compaction must leave to flushes and commits. Half of the compaction's own size is enough if that is less.
const MARGIN_BYTES: u64 = 128 << 20;
/// With less free space, compactions are kept smaller.
const AMPLE_BYTES: u64 = 2 << 30;
/// With less free space, the compactor pauses after each compaction, so that readers let go of the replaced tables.
const TIGHT_BYTES: u64 = 1 << 30;

/// How often the compactor polls. Nothing notifies it when readers release old tables, or when other programs free disk space.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Compactor {
    shared: Arc<CompactorShared>,
    threads: Vec<JoinHandle<()>>,
}

struct CompactorShared {
    tree: AnyTree,
    versions: ReadVersions,
    damage: DamageTracker,
    directory: Arc<LockedDirectory>,
    state: Mutex<CompactorState>,
    changed: Condvar,
    /// Held to add a table to level 0. A rewritten table must not get above a newer one.
    level_0: Mutex<()>,
    unfinished: UnfinishedTables,
    /// Held during a flush, and while unfinished tables are removed. The tables of a running flush are in no list of tables yet,
    /// so they would look unfinished.
    flushing: Mutex<()>,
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
    /// Whether garbage collection waits for the records in the write buffer.
    wants_flush: bool,
    /// The id of the engine's list of tables after the last compaction or flush.
    tables_version: u64,
    /// Tombstones that the last full compaction could not drop, because a snapshot was older.
    kept_tombstones: u64,
    failure: Option<String>,
    /// Counts the flushes and compactions that have found the disk full.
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

    fn goes_on(&self) -> bool {
        !self.stopping && self.failure.is_none()
    }
}

#[derive(Clone)]
pub(crate) struct SealedBuffer {
    pub(crate) buffer: Arc<WriteBuffer>,
    /// The position of its checkpoint, if it has one.
    pub(crate) position: Option<u64>,
}

impl Compactor {
    pub(crate) fn start(
        tree: AnyTree,
        versions: ReadVersions,
        damage: DamageTracker,
        directory: Arc<LockedDirectory>,
    ) -> io::Result<Self> {
        let tables_version = tree.current_version().id();
        let state = Mutex::new(CompactorState { may_compact: true, tables_version, ..CompactorState::default() });
        let shared = Arc::new(CompactorShared {
            tree,
            versions,
            damage,
            directory,
            state,
            changed: Condvar::new(),
            level_0: Mutex::default(),
            unfinished: UnfinishedTables::default(),
            flushing: Mutex::default(),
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

    /// Hands a buffer to the flush thread.
    pub(crate) fn flush(&self, sealed: SealedBuffer) {
        self.shared.state.lock().sealed.push_back(sealed);
        self.shared.changed.notify_all();
    }

    /// Notes that the tables have a checkpoint of that position.
    pub(crate) fn has_checkpoint(&self, position: u64) {
        self.shared.state.lock().flushed_position = position;
    }

    /// The positions of the last flushed checkpoint and the last sealed one.
    pub(crate) fn checkpoints(&self) -> (u64, u64) {
        let state = self.shared.state.lock();
        let sealed = state.sealed.iter().rev().find_map(|sealed| sealed.position);
        (state.flushed_position, sealed.unwrap_or(state.flushed_position))
    }

    /// Whether the flush of the newest buffer would let a compaction drop many tombstones, or much garbage.
    pub(crate) fn wants_flush(&self, buffer: &WriteBuffer) -> bool {
        let frees_space = self.shared.state.lock().wants_flush;
        // While compaction is behind, a flush would not lead to the full compaction that drops tombstones.
        let is_compacting = self.shared.tree.l0_run_count() < MAX_L0_DEPTH;
        (frees_space && buffer.record_count() > 0)
            || (buffer.tombstone_count() > 0 && is_compacting && self.shared.has_many_tombstones(buffer))
    }

    /// Whether the disk and level 0 have room for a flush that no commit needs.
    pub(crate) fn has_room_for(&self, buffer: &WriteBuffer) -> bool {
        let sealed = self.shared.state.lock().sealed_bytes();
        sealed + buffer.memory_bytes() < self.shared.free_bytes()
            && self.shared.tree.l0_run_count() < MAX_L0_DEPTH_FOR_UPKEEP
    }

    /// Returns a number that changes soon after the tables do.
    pub(crate) fn tables_version(&self) -> u64 {
        self.shared.state.lock().tables_version
    }

    pub(crate) fn set_low_on_space(&self, is_low: bool) {
        self.shared.state.lock().is_low_on_space = is_low;
    }

    /// Returns how many live bytes may be copied from value files to the tables, even if that frees little space. Returns 0
    /// unless the disk is low on space.
    pub(crate) fn spare_bytes(&self) -> u64 {
        let is_low = self.shared.state.lock().is_low_on_space;
        let room = is_low.then(|| self.shared.room()).filter(|room| !room.is_level_0_full);
        // Only a quarter of the free space, because the next copy begins before the previous one has freed its file.
        room.map_or(0, |room| room.free / 4)
    }

    /// Waits until all sealed write buffers are flushed. Fails if they never will be, or if the disk is full.
    pub(crate) fn wait_for_flush(&self) -> Result<(), StorageError> {
        self.wait_until(|_, state| state.sealed.is_empty())
    }

    pub(super) fn wait_for_room(&self, max_sealed_bytes: u64) -> Result<(), StorageError> {
        self.wait_until(|tree, state| {
            let has_room = state.is_stuck || state.awaits_space || tree.l0_run_count() < MAX_L0_DEPTH;
            has_room && state.sealed.len() < MAX_SEALED_BUFFERS && state.sealed_bytes() < max_sealed_bytes
        })
    }

    #[cfg(test)]
    pub(crate) fn stop_compaction(&self) {
        self.shared.stop_compaction("a test says so");
    }

    #[cfg(test)]
    pub(crate) fn wait_for_full_compaction(&self) -> Result<(), StorageError> {
        self.wait_until(|tree, state| {
            let is_done = state.sealed.is_empty() && state.tables_version == tree.current_version().id();
            is_done && tree.tombstone_count() == 0
        })
    }

    fn wait_until(&self, condition: impl Fn(&AnyTree, &CompactorState) -> bool) -> Result<(), StorageError> {
        let CompactorShared { tree, changed, directory, level_0, .. } = &*self.shared;
        let mut state = self.shared.state.lock();
        let earlier_tries = state.full_disk_tries;
        let mut wait = None;
        let mut next_table = tree.next_table_id();
        loop {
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
            // For the detection of stalls, a flush notes its own waits for the disk. A compaction waits inside lsm-tree, where it
            // can't. So this thread notes a wait in its place, and ends that wait whenever a new table shows progress.
            let awaits_compaction = state.sealed.is_empty() || level_0.is_locked();
            let earlier_table = std::mem::replace(&mut next_table, tree.next_table_id());
            if awaits_compaction && next_table == earlier_table {
                wait.get_or_insert_with(|| directory.waits.begin());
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
    fn flush(&self) {
        while self.wait_for_buffer() {
            let SealedBuffer { buffer, position } = self.state.lock().sealed[0].clone();
            let bytes = buffer.memory_bytes();
            let is_written = self.attempt("write a table", move || {
                // After a power cut, no table may have an op that the log lacks.
                self.directory.sync_log()?;
                let _flushing = self.flushing.lock();
                self.write_unless_full(|| self.write_tables(&buffer))
            });
            match is_written {
                Some(true) => self.finish_flush(position),
                Some(false) => self.wait_for_space(bytes),
                None => return,
            }
        }
    }

    fn finish_flush(&self, position: Option<u64>) {
        self.versions.remove_oldest_buffer();
        let mut state = self.state.lock();
        state.sealed.pop_front();
        state.flushed_position = position.unwrap_or(state.flushed_position);
        state.may_compact = true;
        if self.tree.l0_run_count() >= MAX_L0_DEPTH_WITHOUT_COMPACTION {
            let cause = if state.is_stuck { "a table is damaged" } else { "the disk is too full" };
            state.failure = Some(format!("{cause}, and too many tables wait for compaction"));
        }
        self.changed.notify_all();
    }

    /// Runs work that writes tables. Returns `false` if it has found the disk full.
    fn write_unless_full(&self, work: impl FnOnce() -> lsm_tree::Result<()>) -> Result<bool, StorageError> {
        let written = self.unfinished.track(&self.tree, work).map_err(|error| table_error(&self.tree, error))?;
        if let Err(error) = &written {
            tracing::warn!("the storage engine waits for disk space to write a table: {error}");
            self.state.lock().is_over_quota = error.kind() == io::ErrorKind::QuotaExceeded;
            self.note_full_disk();
        }
        Ok(written.is_ok())
    }

    fn note_full_disk(&self) {
        self.state.lock().full_disk_tries += 1;
        self.changed.notify_all();
    }

    /// Waits until the disk has room for a flush of `bytes`, or the thread must end. A flush that does not fit would take the
    /// space of commits.
    fn wait_for_space(&self, bytes: u64) {
        while self.changed.wait_while_for(&mut self.state.lock(), |state| state.goes_on(), CHECK_INTERVAL).timed_out() {
            if bytes < self.free_bytes() {
                return;
            }
            self.note_full_disk();
        }
    }

    /// Writes a buffer as one table for each section. A single table would end with the checkpoint, so its key range would span
    /// all keys above the buffer's client keys. Each lookup of a greater key, such as an id that grows with time, would ask its
    /// filter.
    fn write_tables(&self, buffer: &WriteBuffer) -> lsm_tree::Result<()> {
        let mut records = buffer.for_table().peekable();
        let mut tables = Vec::new();
        for section in Section::ALL {
            let inside = records.peeking_take_while(|it| Section::of(&it.key.user_key) == section);
            // lsm-tree writes and syncs while it consumes the iterator. So one wait covers the whole call, and the iterator renews it.
            let mut wait = self.directory.waits.begin();
            let mut bytes = 0;
            let inside = inside.inspect(|record| {
                bytes += record.key.user_key.len() + record.value.len();
                if bytes >= PROGRESS_BYTES {
                    bytes = 0;
                    wait.renew();
                }
            });
            tables.extend(self.tree.flush_to_tables(inside.map(Ok))?.into_iter().flat_map(|(tables, _)| tables));
        }
        let _level_0 = self.level_0.lock();
        let _wait = self.directory.waits.begin();
        self.tree.register_tables(&tables, None, None, &[], self.versions.oldest_needed())
    }

    fn compact(&self) {
        let mut table_gc = TableGc::default();
        while self.wait_for_tables() {
            self.attempt("compact tables", || {
                let compacted = self.write_unless_full(|| self.run_round(&mut table_gc)).map(drop);
                match self.damage.track_damage(compacted) {
                    Err(StorageError::Damaged { problem, .. }) => {
                        self.stop_compaction(&problem);
                        Ok(())
                    }
                    other => other,
                }
            });
            // The engine does not say whether it compacted anything, so compare the ids of its lists of tables.
            let version = self.tree.current_version().id();
            let is_tight = self.free_bytes() < TIGHT_BYTES;
            let mut state = self.state.lock();
            state.may_compact |= std::mem::replace(&mut state.tables_version, version) != version && !is_tight;
            self.changed.notify_all();
        }
    }

    /// Runs the most urgent compaction, if there is one.
    fn run_round(&self, table_gc: &mut TableGc) -> lsm_tree::Result<()> {
        let Self { tree, versions, .. } = self;
        // By itself, the engine deletes replaced tables only at its next flush or compaction.
        tree.get_version_history_lock().maintenance(&tree.tree_config().path, versions.oldest_read())?;
        if self.unfinished.exist() {
            let _no_flush = self.flushing.lock();
            self.unfinished.remove(tree)?;
        }
        let free = self.free_bytes();
        let leveled = leveled(free);
        let needed = self.space_for(&leveled);
        let is_awaited = needed.is_some_and(|bytes| bytes + MARGIN_BYTES.min(bytes / 2) >= free);
        if !std::mem::replace(&mut self.state.lock().awaits_space, is_awaited) && is_awaited {
            tracing::warn!(needed, free, "a compaction waits for disk space: reads get slower meanwhile");
        }
        if needed.is_some() && !is_awaited {
            return tree.compact(Arc::new(leveled), versions.oldest_needed());
        }
        let room = self.room();
        let action = table_gc.plan(tree, &versions.buffers(), room)?;
        self.state.lock().wants_flush = action == Some(GcAction::Flush);
        // Estimates the output of a full compaction. While readers use older tables, the engine must keep the garbage, too.
        let kept = if tree.version_free_list_len() == 0 { table_gc.usage.live() } else { table_gc.usage.all };
        let slows_listings = self.has_many_tombstones(&WriteBuffer::default()) && room.fits(kept);
        if slows_listings || action == Some(GcAction::CompactAll) {
            tree.major_compact(TABLE_BYTES, versions.oldest_needed())?;
            self.state.lock().kept_tombstones = tree.tombstone_count();
        } else if let Some(GcAction::Rewrite(range)) = action {
            let _level_0 = self.level_0.lock();
            table_gc::rewrite(tree, &range, versions.oldest_needed())?;
        }
        Ok(())
    }

    /// Returns the most bytes that the next leveled compaction writes, if one is due.
    fn space_for(&self, leveled: &Leveled) -> Option<u64> {
        let version = self.tree.current_version();
        match leveled.choose(&version, self.tree.tree_config(), &Default::default()) {
            Choice::DoNothing => None,
            Choice::Move(_) | Choice::Drop(_) => Some(0),
            Choice::Merge(input) => {
                let merged = version.iter_tables().filter(|table| input.table_ids.contains(&table.id()));
                Some(merged.map(|table| table.metadata.file_size).sum())
            }
        }
    }

    fn room(&self) -> DiskRoom {
        let CompactorState { is_low_on_space, awaits_space, .. } = *self.state.lock();
        // A compaction that waits for space makes level 0 count as full only in a large tree. All tables of a small tree fit into level 0.
        let is_level_0_full = (awaits_space && self.tree.disk_space() > MAX_FULL_COMPACTION_BYTES)
            || self.tree.l0_run_count() >= MAX_L0_DEPTH_FOR_UPKEEP;
        DiskRoom { free: self.free_bytes(), is_low: is_low_on_space, is_level_0_full }
    }

    /// Returns the free disk space without `LAST_BYTES`. If the query fails, returns `u64::MAX`: the next write then reports the fault.
    fn free_bytes(&self) -> u64 {
        directory::space(&self.tree.tree_config().path).map_or(u64::MAX, |space| space.free.saturating_sub(LAST_BYTES))
    }

    /// Whether a full compaction would be due after the flush of a buffer.
    fn has_many_tombstones(&self, buffer: &WriteBuffer) -> bool {
        let tombstones = buffer.tombstone_count() + self.tree.tombstone_count();
        let tombstones = tombstones.saturating_sub(self.state.lock().kept_tombstones);
        tombstones >= MIN_TOMBSTONES
            && tombstones * RECORDS_PER_TOMBSTONE >= (self.tree.approximate_len() + buffer.record_count()) as u64
            && self.tree.disk_space() <= MAX_FULL_COMPACTION_BYTES
    }

    /// Ends compaction: another try would meet the same damage, and leave unfinished tables on the disk.
    fn stop_compaction(&self, problem: &str) {
        tracing::error!("a table is damaged ({problem}): compaction has stopped");
        self.state.lock().is_stuck = true;
    }

    /// Waits for a sealed buffer. Returns `false` if the thread must end.
    fn wait_for_buffer(&self) -> bool {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.goes_on() && state.sealed.is_empty());
        state.goes_on()
    }

    /// Waits until the tables have changed, or it is time for a check. Returns `false` if the thread must end.
    fn wait_for_tables(&self) -> bool {
        let is_idle = |state: &mut CompactorState| state.goes_on() && !state.may_compact;
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, is_idle, CHECK_INTERVAL);
        state.may_compact = false;
        state.goes_on() && !state.is_stuck
    }

    /// Does something that may fail or, on a disk that returns nonsense, panic. Returns `None` if it did.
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

/// Returns the strategy for a disk with `free` bytes available. A compaction of level 0 may rewrite 1 GiB, which the default disk
/// reserve could not hold. So on a disk that fills up, the first two levels have half their size, and the others keep theirs.
fn leveled(free: u64) -> Leveled {
    let leveled = Leveled::default().with_table_target_size(TABLE_BYTES);
    if free >= AMPLE_BYTES {
        leveled.with_l0_threshold(L0_TABLES)
    } else {
        leveled.with_l0_threshold(L0_TABLES / 2).with_level_ratio_policy(vec![20.0, 10.0])
    }
}
