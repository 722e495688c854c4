//! The store on disk: an op log ([`oplog`]) and an LSM tree with the state of the keys.
//!
//! A data directory holds `identity` (its owner and format), `lock` (locked while the directory is open) and `store`.
//! `store` holds `log` (the op log) and `keys` (the engine's files). Each state transfer replaces the keys by a new
//! directory `keys.N` ([`generation`]). A node with ordered databases also has the file `group` ([`journal`]).
//!
//! A commit is appended to the log and synced. Then the same thread changes the keys in memory, and readers see the
//! commit. The engine flushes the keys to disk later, each time with the whole state as of some commit. Opening the
//! store replays the ops that the log has after that commit. So a commit needs only one sync, and opening notices if
//! log and keys don't match.
//!
//! Another thread could change the keys during the sync, but the handover to that thread costs more than it saves.
//!
//! No other process may open the directory or change its files.

mod caches;
mod commits;
mod directory;
mod elements;
mod engine;
mod indexes;
mod journal;
mod markers;
mod migration;
mod rebuild;
mod record;
mod slots;
mod snapshot;
mod space;
#[cfg(test)]
mod tests;
mod values;

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use arc_swap::ArcSwap;
use causeway_protocol::causality::{Dot, VersionVector};
use causeway_protocol::replica::{Checkpoint, InstalledState, KeyStates, OpRange, Recovered, Unreadable};
use causeway_protocol::types::{
    Address, BlockCounts, CollectionType, ElementRecords, Name, NameRange, RecordCursor, ResetNeed, Siblings,
    StringChunk, StringDigest,
};
pub use directory::{reset_cluster_id, stored_sessions};
pub use indexes::key_counts::CountedKeys;
pub use journal::JournalFile;
pub use markers::Marker;
pub use migration::StoredVersions;
use parking_lot::{Mutex, MutexGuard};
pub(crate) use rebuild::directory_builder::DirectoryBuilder;
pub use rebuild::state_transfer::{ReplayedOps, StateBuilder};

use self::commits::{CommitState, base};
use self::directory::LockedDirectory;
use self::directory::generation::{self, FileRemover, Generations, KeyStore};
use self::engine::Engine;
use self::indexes::key_counts::KeyCountIndex;
use self::rebuild::recovery;
use self::rebuild::state_transfer::SharedComponents;
use self::snapshot::DiskSnapshot;
use self::values::value_file_gc::ValueFileGc;
use super::damage::{Damage, DamageCount, DamageTracker};
use super::files::{self, FileResult};
use super::oplog;
use super::{
    BatchLimit, CommitBatch, DiskSpace, DiskWaits, GcPins, LogId, LogPin, LogSection, LogSize, MergeBase, OpenError,
    ReadSpeed, Snapshot, Storage, StorageError, StoreIdentity, StoredOp, TransferredState, check_order,
};

const STORE: &str = "store";
/// The store's name while it is being created.
const UNFINISHED_STORE: &str = "store.new";
const LOG: &str = "log";

/// Memory limits of the store, and the size of its log files.
#[derive(Clone, Copy, Debug)]
pub struct DiskOptions {
    /// Cache for blocks read from disk.
    pub cache_bytes: u64,
    /// Cache for the pages of large values that are read in chunks.
    pub page_bytes: u64,
    /// Cache for the siblings of frequently read keys.
    pub hot_bytes: u64,
    /// Cache for the elements of collections.
    pub collection_bytes: u64,
    /// Buffer for changes that are not in a table yet.
    pub write_buffer_bytes: u64,
    /// Commits wait while the sealed write buffers, which are full but not flushed yet, have this many bytes in total. The limit is
    /// in bytes, because one large op can overfill a buffer.
    pub sealed_bytes: u64,
    /// Buffer for the newest ops, which peers need next.
    pub tail_bytes: usize,
    /// The size at which the op log begins a new file.
    pub segment_bytes: u64,
    /// The minimum [capacity](BlockCounts::capacity) of a block in the block counts of a collection.
    pub block_elements: u64,
    /// Whether to begin to compress new tables, once [all members](DiskStorage::set_common_protocol) could open them.
    pub compresses_tables: bool,
}

impl DiskOptions {
    /// The defaults, with `bytes` of memory for all caches together.
    pub fn with_caches(bytes: u64) -> Self {
        Self {
            cache_bytes: bytes / 2 - bytes / 8,
            page_bytes: bytes / 8,
            hot_bytes: bytes / 3,
            collection_bytes: bytes / 6,
            write_buffer_bytes: 32 << 20,
            sealed_bytes: 128 << 20,
            tail_bytes: 8 << 20,
            segment_bytes: 64 << 20,
            block_elements: BlockCounts::DEFAULT_CAPACITY,
            compresses_tables: true,
        }
    }

    /// Sets the size of a write buffer. Sustained writes take up to five times as much memory, because four full buffers may wait
    /// for their flush.
    pub fn with_write_buffer(self, bytes: u64) -> Self {
        Self { write_buffer_bytes: bytes, sealed_bytes: 4 * bytes, ..self }
    }

    /// Sets the file size for a log that is trimmed to about `bytes`.
    pub fn with_log_limit(self, bytes: u64) -> Self {
        Self { segment_bytes: (bytes / 16).clamp(1 << 20, 64 << 20), ..self }
    }
}

impl Default for DiskOptions {
    fn default() -> Self {
        Self::with_caches(128 << 20)
    }
}

/// One node's data on disk. Only one `DiskStorage`, in one process, can have a directory open at a time. Reads never
/// wait for a commit.
pub struct DiskStorage {
    log_id: LogId,
    shared: SharedComponents,
    commits: Mutex<CommitState>,
    generations: Generations,
    key_counts: KeyCountIndex,
    is_partitioned: AtomicBool,
    last_disk_bytes: AtomicU64,
    path: PathBuf,
}

impl DiskStorage {
    /// Opens the data of `identity` in `path`, or creates an empty store. Also returns the recovered state. It is safe to interrupt
    /// this call at any point, and to repeat it.
    pub fn open(path: &Path, identity: &StoreIdentity) -> Result<(Self, Recovered), OpenError> {
        Self::open_with(path, identity, DiskOptions::default())
    }

    /// Like [`open`](Self::open), with other options.
    pub fn open_with(
        path: &Path,
        identity: &StoreIdentity,
        options: DiskOptions,
    ) -> Result<(Self, Recovered), OpenError> {
        let claimed = Arc::new(directory::claim(path, identity)?);
        let log_id = claimed.log_id();
        let store = path.join(STORE);
        if !store.try_exists().map_err(|error| directory::io_error(&store, error))? {
            claimed.allow_writes().map_err(|error| directory::io_error(path, error))?;
            claimed.set_new(true).map_err(|error| directory::io_error(path, error))?;
            create(path, &claimed, options).map_err(|error| directory::unusable(path, error))?;
            tracing::info!("there was no data yet: this node starts with an empty store");
        }
        let remover = Arc::new(FileRemover::default());
        let found = DamageCount::default();
        let generations = Generations { store: store.clone(), directory: claimed.clone(), options, remover, found };
        let open = || {
            files::check_writable(&store)?;
            let found = generations.found.clone();
            let (appender, log) = oplog::open(
                &store.join(LOG),
                options.segment_bytes,
                options.tail_bytes,
                found,
                claimed.log_syncs.clone(),
            )?;
            let keys = KeyStore::new(generations.open(log.last_base().generation)?, options);
            let recovered = recovery::recover(keys.engine(), &log, &appender)?;
            generations.remove_others(keys.generation.number)?;
            Ok((appender, log, Arc::new(keys), recovered))
        };
        let (appender, log, keys, recovered) = open().map_err(|error| directory::unusable(path, error))?;
        claimed.allow_writes().map_err(|error| directory::io_error(path, error))?;
        let Recovered { checkpoint, ancestry, log_start_vector, .. } = recovered.clone();
        let published = Arc::new(ArcSwap::from_pointee(DiskSnapshot::take(keys.clone(), &checkpoint, None)));
        let newest = Arc::new(AtomicU64::new(keys.generation.number));
        let shared = SharedComponents { log, pins: GcPins::default(), published, newest };
        let commits = Mutex::new(CommitState {
            appender,
            keys,
            checkpoint,
            last_synced: None,
            ancestry,
            log_start_vector,
            failed: false,
            value_file_gc: ValueFileGc::default(),
        });
        let path = path.to_owned();
        let key_counts = KeyCountIndex::default();
        let is_partitioned = AtomicBool::new(false);
        let last_disk_bytes = AtomicU64::new(0);
        Ok((
            Self { log_id, shared, commits, generations, key_counts, is_partitioned, last_disk_bytes, path },
            recovered,
        ))
    }

    /// Returns the ops in these ranges, in order of position, as many as `limit` allows (at least one, if there is
    /// any). Each origin has at most one range. Ops that the log does not have yet, or no longer has, are left out; an
    /// op that is missing between others is an error.
    pub fn ops(&self, ranges: &[OpRange], limit: BatchLimit) -> Result<Vec<StoredOp>, StorageError> {
        self.shared.log.ops(ranges, limit)
    }

    /// Returns the first key that a read has found damaged, until a state transfer replaces the keys.
    pub fn damaged_key(&self) -> Option<String> {
        self.shared.published.load().engine().damaged_key()
    }

    pub fn has_ops(&self, ranges: &[OpRange]) -> bool {
        self.shared.log.has(ranges)
    }

    pub fn has_ops_in_memory(&self, ranges: &[OpRange]) -> bool {
        self.shared.log.has_in_memory(ranges)
    }

    /// Returns all ops after `position`, in order and without a gap, as many as `limit` allows (at least one, if there
    /// is any). Leaves out ops before the [start of the log](Self::log_start).
    pub fn ops_after(&self, position: u64, limit: BatchLimit) -> Result<Vec<StoredOp>, StorageError> {
        self.shared.log.ops_after(position, limit)
    }

    /// Returns the position after which the log has every op. Trimming and installing a state move it forward.
    pub fn log_start(&self) -> u64 {
        self.shared.log.start()
    }

    /// The [sections](LogSection) of the log that can be dropped, oldest first: all but the one that ops are appended to.
    pub fn log_sections(&self) -> Vec<LogSection> {
        self.shared.log.sections()
    }

    /// Sets whether this node is partitioned from all its peers. A large value is normally stored only once, in the log. During a
    /// partition, no peer could repair that copy if it were damaged, so the store also writes each new large value to the engine.
    pub fn set_partitioned(&self, is_partitioned: bool) {
        self.is_partitioned.store(is_partitioned, Relaxed);
    }

    /// Drops the damaged [section](LogSection) of the log and everything before it, even if a peer still needs it. Peers can then get
    /// these ops only by state transfer, so this method first writes the keys to disk. Call only between commits. Returns the same
    /// version vector as [`trim`](Storage::trim).
    ///
    /// If the damaged section is the active one, this call only closes it, and the next call drops it. Peers can fetch the newest ops
    /// meanwhile, which matters if the keys are damaged, too.
    pub fn drop_damaged_log(&self) -> Result<VersionVector, StorageError> {
        let mut commits = self.lock_commits()?;
        let Some((through, with_last)) = self.shared.log.damaged_through() else {
            return Ok(commits.log_start_vector.clone());
        };
        if with_last {
            let CommitState { keys, checkpoint, log_start_vector, .. } = &*commits;
            let position = checkpoint.position;
            let base = base(keys, checkpoint, log_start_vector);
            commits.rotate(position, base)?;
            return Ok(commits.log_start_vector.clone());
        }
        let CommitState { keys, checkpoint, .. } = &*commits;
        if keys.engine().compactor.checkpoints().1 < through {
            keys.engine().seal(checkpoint);
        }
        if keys.engine().compactor.checkpoints().0 < through {
            keys.engine().compactor.wait_for_flush()?;
        }
        commits.drop_log(&self.shared.log, through)
    }

    /// Returns when all commits so far are on the disk. Commits that skip their sync go on meanwhile. After an error, all
    /// commits fail.
    pub fn sync_log(&self) -> Result<(), StorageError> {
        Ok(self.generations.directory.sync_log()?)
    }

    pub fn waits(&self) -> &Arc<DiskWaits> {
        &self.generations.directory.waits
    }

    pub fn read_speed(&self) -> &Arc<ReadSpeed> {
        &self.generations.directory.read_speed
    }

    /// Keeps all ops committed from now on in the log, until the returned pin is dropped.
    pub fn pin_log(&self) -> LogPin {
        self.shared.pins.pin(|| self.shared.published.load().position())
    }

    /// Completes an incoming state transfer: replays the log's remaining ops onto the keys in `builder`, and replaces the store's
    /// keys with the result. The change is atomic, also on disk: a restart finds the old keys or the new ones. Call only between
    /// commits. After an error, the store continues with the old keys. If the error also broke the log, all later commits fail, and
    /// a restart may find either set of keys.
    pub fn install(&self, builder: Box<StateBuilder>) -> Result<InstalledState, StorageError> {
        let mut commits = self.lock_commits()?;
        builder.check(&self.shared)?;
        let installed = commits.install(*builder, self.generations.options)?;
        self.key_counts.reset();
        self.publish(&commits);
        Ok(installed)
    }

    /// Checks that no other process has deleted or moved a file or directory that the next start needs. After an error, all commits
    /// fail. A commit itself checks only the lock file, and that its log file exists.
    pub fn check_in_place(&self) -> Result<(), StorageError> {
        let mut commits = self.lock_commits()?;
        let _wait = self.waits().begin();
        let checks = [
            self.generations.directory.check_in_place(),
            commits.keys.generation.check_in_place(),
            commits.appender.check_in_place(),
        ];
        commits.failed = checks.iter().any(Result::is_err);
        checks.into_iter().collect::<Result<(), _>>().map_err(StorageError::File)
    }

    pub fn log_id(&self) -> LogId {
        self.log_id
    }

    /// Returns the total encoded size of the ops in these ranges. Ops that the log does not have count as 0.
    pub fn op_bytes(&self, ranges: &[OpRange]) -> Result<u64, StorageError> {
        self.shared.log.op_bytes(ranges)
    }

    /// The total size of all ops that were appended to the log since the store was opened.
    pub fn appended_bytes(&self) -> u64 {
        self.shared.log.appended_bytes()
    }

    pub fn log_size(&self) -> Result<LogSize, StorageError> {
        Ok(self.shared.log.size())
    }

    /// Returns the size of all files. During a stall, returns the previous result, because the disk might not respond.
    pub fn disk_bytes(&self) -> Result<u64, StorageError> {
        if self.waits().stall().is_none() {
            self.last_disk_bytes.store(directory::bytes(&self.path)?, Relaxed);
        }
        Ok(self.last_disk_bytes.load(Relaxed))
    }

    /// Locks out commits. Fails if an earlier commit failed.
    fn lock_commits(&self) -> Result<MutexGuard<'_, CommitState>, StorageError> {
        let commits = self.commits.lock();
        if commits.failed { Err(StorageError::Engine("an earlier commit failed".to_owned())) } else { Ok(commits) }
    }

    fn publish(&self, commits: &CommitState) {
        let snapshot = DiskSnapshot::take(commits.keys.clone(), &commits.checkpoint, commits.last_synced.clone());
        self.shared.published.store(Arc::new(snapshot));
    }
}

impl Drop for DiskStorage {
    fn drop(&mut self) {
        if let Err(error) = self.sync_log() {
            tracing::warn!("the last writes to caches may not be on the disk: {error}");
        }
        // Waits for the threads that remove files, because none of them may still be running when the directory is opened again.
        self.generations.remover.wait();
    }
}

/// Creates an empty store under a temporary name first, so that a store under its final name is always complete.
fn create(path: &Path, claimed: &Arc<LockedDirectory>, options: DiskOptions) -> Result<(), StorageError> {
    let unfinished = path.join(UNFINISHED_STORE);
    files::remove_dir(&unfinished)?;
    // Makes the store's directory private, because the data directory may be a mount point that all users can read.
    files::create_private_dir(&unfinished)?;
    fs::create_dir(unfinished.join(LOG)).at(&unfinished)?;
    oplog::create(&unfinished.join(LOG))?;
    drop(Engine::open(&unfinished.join(generation::KEYS), claimed.clone(), options, DamageTracker::default())?);
    files::sync_all(&unfinished)?;
    fs::rename(&unfinished, path.join(STORE)).at(&path.join(STORE))?;
    Ok(files::sync_dir(path)?)
}

impl Storage for DiskStorage {
    fn disk(&self) -> &Self {
        self
    }

    fn commit(&self, batch: &CommitBatch, checkpoint: &Checkpoint) -> Result<(), StorageError> {
        let mut commits = self.lock_commits()?;
        // Clears the flag only after success, so that it stays set if the engine panics.
        commits.failed = true;
        check_order(commits.appender.last_position(), &batch.appends, checkpoint)?;
        commits.write(batch, checkpoint, self.is_partitioned.load(Relaxed))?;
        self.publish_commit(batch, DiskSnapshot::take(commits.keys.clone(), checkpoint, commits.last_synced.clone()));
        commits.failed = false;
        Ok(())
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        Ok(self.shared.published.load_full())
    }

    fn trim(&self, through: u64) -> Result<VersionVector, StorageError> {
        let mut commits = self.lock_commits()?;
        commits.free_value_files(&self.shared.log, &self.generations.remover)?;
        let CommitState { keys, checkpoint, log_start_vector, .. } = &*commits;
        if keys.engine().wants_flush() {
            keys.engine().seal_for_maintenance(checkpoint);
        }
        // Publishes a new snapshot, because the current one keeps the tables from before the last compaction on the disk.
        self.publish(&commits);
        let through = self.shared.pins.lowest(|| through);
        let ends =
            self.shared.log.sections().into_iter().map(|section| section.last).take_while(|last| *last <= through);
        let Some(wanted) = ends.last() else { return Ok(log_start_vector.clone()) };
        // A restart replays the ops that are not in tables yet, so the log must keep them.
        let (flushed_position, sealed_position) = keys.engine().compactor.checkpoints();
        if wanted > sealed_position {
            keys.engine().seal_for_maintenance(checkpoint);
        }
        commits.drop_log(&self.shared.log, wanted.min(flushed_position))
    }

    fn damage(&self) -> Damage {
        let keys = self.shared.published.load().engine().is_damaged();
        Damage { keys, log: self.shared.log.damaged_through().is_some(), found: self.generations.found.get() }
    }

    fn begin_state_transfer(
        &self,
        peer: TransferredState,
        basis: MergeBase,
    ) -> Result<Box<StateBuilder>, StorageError> {
        // Taking the lock waits for any earlier state transfer that is installing its state. The builder must not begin from a state
        // that is about to be replaced.
        let commits = self.lock_commits()?;
        // The builder holds the published snapshot for a long time, and a snapshot keeps its write buffers in memory. So first wait
        // until the sealed buffers are flushed, and publish a snapshot without them.
        self.publish_flushed(&commits)?;
        Ok(Box::new(StateBuilder::begin(self.shared.clone(), &self.generations, peer, basis, commits)?))
    }

    fn disk_space(&self) -> Result<DiskSpace, StorageError> {
        let _wait = self.waits().begin();
        // This call blocks while the engine syncs its list of tables. The node calls `disk_space` regularly, so if that sync hangs,
        // the wait registered above reports a stall.
        self.shared.published.load().engine().wait_for_list_of_tables();
        directory::space(&self.path).map_err(StorageError::File)
    }
}

impl KeyStates for DiskStorage {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        Ok(self.shared.published.load().uncached_in_line(key)?)
    }

    fn mask_count(&self, key: &str) -> usize {
        self.shared.published.load().mask_count(key)
    }

    fn block_counts(&self, key: &str, kind: CollectionType) -> Result<Option<Arc<BlockCounts>>, Unreadable> {
        self.shared.published.load().block_counts(key, kind)
    }

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        self.shared.published.load().element(key, name)
    }

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_> {
        Box::new(self.shared.published.load().element_records(key, range).map(|record| Ok(record?)))
    }

    fn elements_with(&self, need: ResetNeed, key: &str, kind: CollectionType) -> ElementRecords<'_> {
        self.shared.published.load().element_records_with(need, key, kind)
    }

    fn siblings_in_line(&self, key: &str) -> Result<Siblings, Unreadable> {
        self.siblings(key)
    }

    fn digest(&self, key: &str, dot: Dot) -> Result<Option<StringDigest>, Unreadable> {
        self.shared.published.load().digest(key, dot)
    }

    fn string_chunk(&self, key: &str, dot: Dot, range: Range<usize>) -> Result<StringChunk, Unreadable> {
        self.shared.published.load().string_chunk(key, dot, range)
    }

    fn element_with_value(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        self.shared.published.load().element_with_value(key, name)
    }

    fn read_ahead(&self, key: &str, range: &NameRange, records: usize) {
        self.shared.published.load().read_ahead(key, range, records);
    }

    fn preload(&self, records: &mut dyn Iterator<Item = Address>) {
        self.shared.published.load().preload(records);
    }

    /// Offers no cursor: a cursor borrows a snapshot, and the store has none that it could keep for the caller.
    fn cursor(&self, _: &str, _: &NameRange) -> Option<Box<dyn RecordCursor + '_>> {
        None
    }
}
