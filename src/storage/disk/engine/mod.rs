//! The engine: one LSM tree that holds the state of the keys. The op log serves as its write-ahead log.
//!
//! Writes go to a write buffer (a memtable). When the buffer is full, the checkpoint is added as its last record, and the buffer is
//! *sealed*: it becomes immutable, and waits to be flushed to a table. So the tables always hold the whole state as of one commit,
//! and the checkpoint names that commit.
//!
//! Only this directory imports lsm-tree. It uses the following beyond the documented API, so check these before an upgrade.
//!
//! | of lsm-tree | used for |
//! |---|---|
//! | `InternalValue` | flushing our own [`write_buffer`] |
//! | `current_version`, `Table`, `TableId`, `KeyRange` | the tables of each level, with their sizes and ranges ([`table_runs`]) |
//! | `get_version_history_lock` | deleting replaced tables early ([`replaced_tables`]) |
//! | `next_table_id`; failed work leaves the tree unchanged | repeating work after a full disk ([`unfinished_tables`]) |
//! | `CompressionType`; a second handle of an open directory reads the same tables | changing the compression ([`opener`]) |
//! | `Choice` | the disk space that the next compaction needs |
//! | `table::filter` | looking a key up in one table |
//! | `table::block`, `Block`, `IndexBlock` | sampling the records of a table ([`survey`]) |
//! | `merge::Merger` | rewriting some tables ([`table_gc`]) |
//! | `checksum::ChecksummedWriter`, the names and bytes of its files | finding damage and foreign files ([`tables`], [`strays`]) |

pub(super) mod compactor;
mod key_group;
mod mass_deletion;
mod opener;
mod read_limit;
pub(super) mod read_versions;
mod replaced_tables;
mod seeks;
mod strays;
mod survey;
mod table_gc;
mod table_runs;
mod tables;
pub(super) mod tree_reader;
mod unfinished_tables;
pub(super) mod write_buffer;

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::caches::elements::ElementCache;
use causeway_protocol::causality::Ancestry;
use causeway_protocol::format;
use causeway_protocol::replica::{AppliedDelete, Checkpoint, KeyUpdate, RecordChange};
use causeway_protocol::types::Siblings;
use lsm_tree::{AbstractTree, SequenceNumberCounter};
pub(super) use lsm_tree::{SeqNo, UserKey, UserValue};

use self::compactor::{Compactor, SealedBuffer};
use self::opener::TreeOpener;
use self::read_versions::{ReadVersion, ReadVersions};
use self::seeks::ElementScans;
use self::tree_reader::{Records, TreeReader};
use self::write_buffer::WriteBuffer;
use super::DiskOptions;
use super::caches::empty_ranges::EmptyRanges;
use super::directory::LockedDirectory;
use super::elements::counts::CountsMaintenance;
use super::elements::gc::GcPassQueue;
use super::indexes::IndexChanges;
use super::record::{self, RecordKey};
use super::values::value_files::{FileUsage, NewPointers, ValueFiles};
use crate::StorageError;
use crate::damage::DamageTracker;

/// The maximum number of ranges in each of the two caches of element ranges that reads skip (`element_gaps` and `hidden_runs`). Each
/// range takes at most 1.2 KB of memory.
const MAX_ELEMENT_GAPS: usize = 8_192;

pub(crate) struct Engine {
    // Must be the first field: dropping it first stops the threads that use the tree.
    pub(super) compactor: Compactor,
    pub(super) reader: Arc<TreeReader>,
    /// The sequence number of the next write. Compactions take numbers from this counter, too.
    seqno: SequenceNumberCounter,
    pub(super) versions: ReadVersions,
    /// The ranges of element records that are known to have no values, which reads skip. The "positions" in this cache are sequence
    /// numbers of the engine, not positions of the log.
    pub(super) element_gaps: Arc<EmptyRanges>,
    /// The ranges in which all elements date from before their collection's last expiry, and so are hidden. Reads skip these ranges.
    pub(super) hidden_runs: Arc<EmptyRanges>,
    pub(super) element_cache: ElementCache,
    pub(super) gc_passes: GcPassQueue,
    pub(super) counts: CountsMaintenance,
    write_buffer_bytes: u64,
    sealed_bytes: u64,
    /// The total size of the large values that lie in the log, and to which records in the write buffer point. These bytes count
    /// towards the buffer's size, because a restart has to replay them, too.
    pointed_bytes: AtomicU64,
    pub(super) files: ValueFiles,
    /// Keeps the data directory locked for as long as the engine lives. A snapshot can keep the engine alive after the
    /// store is dropped.
    pub(super) directory: Arc<LockedDirectory>,
}

#[derive(Default)]
pub(crate) struct CommitChanges<'a> {
    /// The final siblings of each key that the commit writes. Empty siblings mean that the key is deleted.
    pub(super) states: Vec<(&'a str, &'a Siblings)>,
    /// The changed elements of each key, in the order of their ops.
    pub(super) elements: Vec<(&'a str, &'a [RecordChange])>,
    pub(super) bulk_deletes: Vec<(&'a str, &'a AppliedDelete)>,
    pub(super) indexes: IndexChanges,
    pub(super) pointers: NewPointers<'a>,
    /// Any other records to write, as engine keys with their values. A value of `None` deletes the record.
    pub(super) records: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl<'a> CommitChanges<'a> {
    /// Adds an update's changes of indexes and elements, and its bulk deletes. The caller adds the key's siblings to `states`.
    pub(super) fn record(&mut self, KeyUpdate { key, before, after, bulk_deletes, elements, .. }: &'a KeyUpdate) {
        self.indexes.record(key, *before, *after);
        self.bulk_deletes.extend(bulk_deletes.iter().map(|delete| (&**key, delete)));
        if !elements.is_empty() {
            self.elements.push((key, elements));
        }
    }
}

pub(crate) struct EngineWrite {
    /// The state before the write.
    pub(super) before: ReadVersion,
    pub(super) seqno: SeqNo,
}

impl EngineWrite {
    /// Returns the sequence number of the engine's first snapshot that includes this write.
    pub(super) fn visible_from(&self) -> SeqNo {
        self.seqno + 1
    }

    /// Adds a record to the write buffer. A `value` of `None` deletes the record.
    pub(super) fn put(&self, key: &[u8], value: Option<&[u8]>) {
        self.before.buffers[0].put(key, value, self.seqno);
    }
}

impl Engine {
    /// Opens the tree in a directory, or creates an empty one.
    pub(super) fn open(
        path: &Path,
        directory: Arc<LockedDirectory>,
        options: DiskOptions,
        damage: DamageTracker,
    ) -> Result<Self, StorageError> {
        // Sequence numbers begin at 1, so that no snapshot of the engine has the number 0.
        let seqno = SequenceNumberCounter::new(1);
        let opener = TreeOpener::new(path, directory.clone(), seqno.clone(), options.cache_bytes);
        let tree = opener.open()?;
        seqno.fetch_max(tree.get_highest_persisted_seqno().map_or(0, |highest| highest + 1));
        let versions = ReadVersions::new(tree, seqno.clone());
        let write_buffer_bytes = options.write_buffer_bytes;
        versions.add_buffer(WriteBuffer::with_capacity(write_buffer_bytes));
        let scans = Arc::<ElementScans>::default();
        let compactor = Compactor::start(opener, versions.clone(), damage.clone(), scans.clone())
            .map_err(|error| StorageError::Engine(error.to_string()))?;
        let files = ValueFiles::open(path, directory.read_speed.clone())?;
        let pointed_bytes = AtomicU64::new(0);
        let engine = Self {
            compactor,
            reader: TreeReader { damage, scans, speed: directory.read_speed.clone() }.into(),
            seqno,
            versions,
            element_gaps: EmptyRanges::with_limit(MAX_ELEMENT_GAPS).into(),
            hidden_runs: EmptyRanges::with_limit(MAX_ELEMENT_GAPS).into(),
            element_cache: ElementCache::new(options.collection_bytes),
            gc_passes: GcPassQueue::default(),
            counts: CountsMaintenance::new(options.block_elements),
            write_buffer_bytes,
            sealed_bytes: options.sealed_bytes,
            pointed_bytes,
            files,
            directory,
        };
        engine.recover_gc_passes()?;
        engine.recover_counts()?;
        engine.begin_migration()?;
        if let Some(saved) = engine.get(&engine.now(), &RecordKey::FileUsage.encode())? {
            engine.files.restore(&saved)?;
        }
        Ok(engine)
    }

    /// Returns a read version (a snapshot of the engine) that includes the last write. Call only between writes.
    pub(super) fn now(&self) -> ReadVersion {
        self.versions.now()
    }

    /// Applies changes to the write buffer. Readers see all the changes together, once they use a newer [read version](Self::now).
    /// Writes must not overlap. After an error, the caller must not write again.
    pub(super) fn write(&self, changes: CommitChanges) -> Result<(), StorageError> {
        let CommitChanges { states, elements, bulk_deletes, indexes, pointers, records } = changes;
        let write = self.begin_write();
        let mut out_of_line = Vec::new();
        for &(key, siblings) in &states {
            if indexes.may_be_out_of_line(key) {
                out_of_line.push((key, siblings));
            } else {
                let record = (!siblings.is_empty()).then(|| format::siblings::encode(siblings));
                write.put(&RecordKey::Siblings(key).encode(), record.as_deref());
            }
        }
        self.put_out_of_line(&write, &out_of_line, &pointers)?;
        self.put_bulk_deletes(&write, &bulk_deletes);
        self.put_elements(&write, &elements);
        for (key, value) in indexes.records().into_iter().chain(records) {
            write.put(&key, value.as_deref());
        }
        self.correct_counts(&states, &bulk_deletes, &elements);
        self.pointed_bytes.fetch_add(pointers.values().map(|pointer| u64::from(pointer.length)).sum(), Relaxed);
        Ok(())
    }

    /// Waits until flushes and compactions have caught up enough for another write. Fails if they never will, or if the
    /// disk is too full for them.
    pub(super) fn wait_for_capacity(&self) -> Result<(), StorageError> {
        self.compactor.wait_for_capacity(self.sealed_bytes)
    }

    /// Waits while the tree syncs a new list of its tables. The tree holds a lock meanwhile, which commits and reads of tables need.
    pub(super) fn wait_for_list_of_tables(&self) {
        drop(self.versions.tree().current_version());
    }

    /// Whether the write buffer is full, and should be queued for a flush.
    pub(super) fn is_full(&self) -> bool {
        self.buffer().memory_bytes() + self.pointed_bytes.load(Relaxed) >= self.write_buffer_bytes
    }

    /// Returns about how many bytes the next flushes will write.
    pub(super) fn unflushed_bytes(&self) -> u64 {
        self.versions.buffers().iter().map(|buffer| buffer.memory_bytes()).sum()
    }

    /// Returns the sequence number of the last write that all readers see, and that a restart would find in the tables.
    pub(super) fn settled(&self) -> SeqNo {
        self.versions.oldest_needed().min(self.versions.tree().get_highest_persisted_seqno().unwrap_or(0))
    }

    pub(super) fn begin_write(&self) -> EngineWrite {
        EngineWrite { before: self.now(), seqno: self.seqno.next() }
    }

    /// Returns an unused sequence number. Once a record with this number is flushed to a table, the number stays unique across
    /// restarts, because the checkpoint of that flush has a higher sequence number.
    pub(super) fn unique_number(&self) -> u64 {
        self.seqno.next()
    }

    /// Returns the buffer that takes writes.
    pub(super) fn buffer(&self) -> Arc<WriteBuffer> {
        self.versions.newest_buffer()
    }

    /// Seals the write buffer: makes it immutable, and queues it for a flush to a table. The checkpoint must be in the log already.
    pub(super) fn seal(&self, checkpoint: &Checkpoint) {
        let write = self.begin_write();
        if let Some(usage) = self.files.save() {
            write.put(&RecordKey::FileUsage.encode(), Some(&usage));
        }
        self.save_counts(&write, checkpoint.position);
        write.put(&RecordKey::Checkpoint.encode(), Some(&format::checkpoint::encode(checkpoint)));
        self.replace_buffer(Some(checkpoint.position));
    }

    /// Seals the write buffer (queues it for a flush) before it is full, if the disk and level 0 have capacity for that flush. Returns
    /// whether it sealed the buffer.
    pub(super) fn seal_if_it_fits(&self, checkpoint: &Checkpoint) -> bool {
        self.compactor.has_capacity_for(&self.buffer()).then(|| self.seal(checkpoint)).is_some()
    }

    /// Seals the write buffer (queues it for a flush) in order to free space, unless flushes or compactions are too far behind for
    /// [such work](compactor), or the disk is too full. Returns whether it sealed the buffer.
    pub(super) fn seal_for_maintenance(&self, checkpoint: &Checkpoint) -> bool {
        self.allows_maintenance().then(|| self.seal(checkpoint)).is_some()
    }

    pub(super) fn allows_maintenance(&self) -> bool {
        self.compactor.allows_maintenance() && self.compactor.has_capacity_for(&self.buffer())
    }

    /// Like [`seal`](Self::seal), but without a checkpoint: for a state that is not complete yet.
    pub(super) fn seal_without_checkpoint(&self) {
        self.replace_buffer(None);
    }

    fn replace_buffer(&self, position: Option<u64>) {
        let buffer = self.buffer();
        if buffer.record_count() > 0 {
            self.pointed_bytes.store(0, Relaxed);
            self.compactor
                .flush(SealedBuffer { buffer, position }, WriteBuffer::with_capacity(self.write_buffer_bytes));
        }
    }

    /// Whether the write buffer should be flushed, so that a compaction can drop its tombstones and the records that it replaces.
    pub(super) fn wants_flush(&self) -> bool {
        self.compactor.wants_flush(&self.buffer())
    }

    /// Returns the [value files](super::values::value_files) that are worth freeing, given that the log starts after the position
    /// `log_start`.
    pub(super) fn sparse_files(&self, log_start: u64) -> Vec<(u64, FileUsage)> {
        self.files.sparse(log_start, self.compactor.spare_bytes())
    }

    /// Returns the total size of the tables, the write buffers, and the live values in value files.
    pub(super) fn bytes(&self) -> u64 {
        self.versions.tree().disk_space() + self.unflushed_bytes() + self.files.used_bytes()
    }

    #[cfg(test)]
    pub(super) fn compresses(&self) -> bool {
        opener::compresses(&self.versions.tree())
    }

    #[cfg(test)]
    pub(super) fn runs_with_elements(&self) -> usize {
        table_runs::TableRuns::of(&self.versions.tree()).with_elements()
    }

    #[cfg(test)]
    pub(super) fn pinned_index_bytes(&self) -> usize {
        self.versions.tree().pinned_block_index_size()
    }

    /// lsm-tree lists its tables in a file `vN`, where N counts the versions of that list. Returns the path of the file that is
    /// `ahead` versions after the current one.
    #[cfg(all(test, target_os = "linux"))]
    pub(super) fn list_path(&self, ahead: u64) -> std::path::PathBuf {
        let tree = self.versions.tree();
        tree.tree_config().path.join(format!("v{}", tree.current_version().id() + ahead))
    }

    #[cfg(all(test, target_os = "linux"))]
    pub(super) fn has_unlisted_tables(&self) -> bool {
        let tree = self.versions.tree();
        let files = std::fs::read_dir(tree.tree_config().path.join(tables::TABLES)).expect("the folder exists");
        files.count() > tree.table_count()
    }

    /// Writes a raw record, and flushes it to a table.
    #[cfg(test)]
    pub(super) fn plant(&self, key: &[u8], value: Vec<u8>) {
        self.begin_write().put(key, Some(&value));
        self.seal_without_checkpoint();
        self.compactor.wait_for_flush().expect("the flush succeeds");
    }

    pub(super) fn get(&self, version: &ReadVersion, key: &[u8]) -> Result<Option<UserValue>, StorageError> {
        self.reader.get(version, key)
    }

    /// Returns the outcome of a read unchanged. If the outcome is a damage error, first records the damage.
    pub(super) fn track_damage<T>(&self, outcome: Result<T, StorageError>) -> Result<T, StorageError> {
        self.reader.damage.track_damage(outcome)
    }

    /// Whether some of the keys are known to be damaged.
    pub(super) fn is_damaged(&self) -> bool {
        self.reader.damage.is_damaged()
    }

    pub(super) fn damaged_key(&self) -> Option<String> {
        self.reader.damage.first_key()
    }

    /// The records of a range of keys, in order. The range must lie in one [section](record::Section): clients' keys, elements, or
    /// other records.
    pub(super) fn range(&self, version: &ReadVersion, range: Range<impl AsRef<[u8]>>) -> Records {
        self.reader.range(version, range.start.as_ref()..range.end.as_ref(), false)
    }

    /// Reads the checkpoint, which names the commit whose state the engine holds. Before the first flush, returns the
    /// checkpoint of an empty store.
    pub(super) fn checkpoint(&self, version: &ReadVersion) -> Result<Checkpoint, StorageError> {
        let Some(bytes) = self.get(version, &RecordKey::Checkpoint.encode())? else {
            return if self.versions.tree().table_count() == 0 {
                Ok(Checkpoint::default())
            } else {
                Err(StorageError::damaged("the store", "it has no checkpoint"))
            };
        };
        format::checkpoint::decode(&bytes).map_err(|error| StorageError::damaged("the checkpoint", error))
    }

    /// Reads the [`Ancestry`]: for each incarnation, the last ops of the same node's earlier incarnations on which its first op
    /// depends.
    pub(super) fn ancestry(&self, version: &ReadVersion) -> Result<Ancestry, StorageError> {
        let mut ancestry = Ancestry::new();
        for record in self.range(version, record::ancestry_range()) {
            let (key, value) = record?;
            let origin = record::read_ancestry_key(&key)?;
            let parents = format::ancestry::decode(origin, &value)
                .map_err(|error| StorageError::damaged(format!("the ancestry of {origin}"), error))?;
            ancestry.insert(origin, &parents);
        }
        Ok(ancestry)
    }
}
