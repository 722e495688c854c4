//! The engine: one LSM tree that holds the state of the keys. The op log serves as its write-ahead log.
//!
//! Writes go to a write buffer in memory. When the buffer is full, the checkpoint is added as its last record and the
//! buffer is sealed, to be flushed to a table. So the tables always hold the whole state as of one commit, and the
//! checkpoint names that commit.

use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use lsm_tree::config::{
    BlockSizePolicy, BloomConstructionPolicy, FilterPolicy, FilterPolicyEntry, PartitioningPolicy, PinningPolicy,
    RestartIntervalPolicy,
};
use lsm_tree::{
    AbstractTree, AnyTree, Cache, Config, DescriptorTable, Guard, SeqNo, SequenceNumberCounter, UserKey, UserValue,
};

use super::DiskOptions;
use super::compactor::Compactor;
use super::directory::LockedDirectory;
use super::indexes::IndexChanges;
use super::read_versions::{ReadVersion, ReadVersions};
use super::{record, tables};
use crate::causality::Ancestry;
use crate::format;
use crate::replica::{Checkpoint, Siblings};
use crate::storage::StorageError;
use crate::storage::damage::DamageTracker;

const MAX_OPEN_FILES: usize = 256;

pub(super) struct Engine {
    // Dropped first: that ends the threads that use the tree.
    pub(super) compactor: Compactor,
    tree: AnyTree,
    /// The sequence number of the next write. Compactions take numbers from it, too.
    seqno: SequenceNumberCounter,
    versions: ReadVersions,
    write_buffer_bytes: u64,
    /// The number of tombstones in the write buffer.
    tombstones: AtomicU64,
    damage: DamageTracker,
    /// Stays locked for as long as the engine lives. Snapshots can keep it longer than the store.
    pub(super) directory: Arc<LockedDirectory>,
}

#[derive(Default)]
pub(super) struct CommitChanges<'a> {
    /// The last state of every key that the commit writes. Empty: the key is deleted.
    pub(super) states: Vec<(&'a str, &'a Siblings)>,
    pub(super) indexes: IndexChanges,
    /// Other records; `None` removes one.
    pub(super) records: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl Engine {
    /// Opens the tree in a directory, or creates an empty one.
    pub(super) fn open(
        path: &Path,
        directory: Arc<LockedDirectory>,
        options: DiskOptions,
        damage: DamageTracker,
    ) -> Result<Self, StorageError> {
        tables::check(path)?;
        // Read versions begin above 0, which does not stand for any state.
        let seqno = SequenceNumberCounter::new(1);
        let tree =
            config(path, &seqno, options).open().map_err(|error| engine_error(&path.display().to_string(), error))?;
        seqno.fetch_max(tree.get_highest_persisted_seqno().map_or(0, |highest| highest + 1));
        let versions = ReadVersions::new(seqno.clone());
        let compactor = Compactor::start(tree.clone(), versions.clone(), damage.clone())
            .map_err(|error| StorageError::Engine(error.to_string()))?;
        let (write_buffer_bytes, tombstones) = (options.write_buffer_bytes, AtomicU64::new(0));
        Ok(Self { compactor, tree, seqno, versions, write_buffer_bytes, tombstones, damage, directory })
    }

    /// The read version after the last write. Call only between writes.
    pub(super) fn now(&self) -> ReadVersion {
        self.versions.now()
    }

    /// Changes the keys in memory. Readers see the changes together, once they use a newer [read version](Self::now).
    /// Writes must not overlap. Returns whether the write buffer is full.
    pub(super) fn write(&self, changes: CommitChanges) -> bool {
        let CommitChanges { states, indexes, records } = changes;
        let seqno = self.seqno.next();
        let mut buffered = 0;
        for (key, siblings) in states {
            let record = self.record_of(key, siblings, &indexes, seqno);
            (_, buffered) = match record {
                Some(record) => self.tree.insert(key, record, seqno),
                None => {
                    self.tombstones.fetch_add(1, Ordering::Relaxed);
                    self.tree.remove(key, seqno)
                }
            };
        }
        for (key, value) in indexes.records().into_iter().chain(records) {
            (_, buffered) = match value {
                Some(value) => self.tree.insert(key, value, seqno),
                None => self.tree.remove(key, seqno),
            };
        }
        buffered >= self.write_buffer_bytes
    }

    /// Seals the write buffer, to be flushed to a table. The checkpoint must be durable in the log already.
    pub(super) fn seal(&self, checkpoint: &Checkpoint) {
        let seqno = self.seqno.next();
        self.compactor.expect_checkpoint(seqno, checkpoint.position);
        self.tree.insert(record::CHECKPOINT, format::checkpoint::encode(checkpoint), seqno);
        self.seal_without_checkpoint();
    }

    /// Like [`seal`](Self::seal), but without a checkpoint: for a state that is not complete yet.
    pub(super) fn seal_without_checkpoint(&self) {
        self.tree.rotate_memtable();
        self.tombstones.store(0, Ordering::Relaxed);
        self.compactor.flush();
    }

    /// Whether the write buffer should be flushed, so that a full compaction drops its tombstones.
    pub(super) fn has_many_tombstones(&self) -> bool {
        let tombstones = self.tombstones.load(Ordering::Relaxed);
        tombstones > 0 && self.compactor.needs_full_compaction(tombstones)
    }

    pub(super) fn tree(&self) -> &AnyTree {
        &self.tree
    }

    /// Writes a record to a table as it is.
    #[cfg(test)]
    pub(super) fn plant(&self, key: &[u8], value: Vec<u8>) {
        self.tree.insert(key, value, self.seqno.next());
        self.seal_without_checkpoint();
        self.compactor.wait_for_flush().expect("the flush succeeds");
    }

    /// The memory that write buffers take, including flushed ones that somebody may still read.
    #[cfg(test)]
    pub(super) fn buffered_bytes(&self) -> u64 {
        self.tree.version_memtable_size_sum()
    }

    pub(super) fn get(&self, version: &ReadVersion, key: &[u8]) -> Result<Option<UserValue>, StorageError> {
        self.get_before(key, version.seqno)
    }

    /// The value before the write with that number.
    pub(super) fn get_before(&self, key: &[u8], seqno: SeqNo) -> Result<Option<UserValue>, StorageError> {
        self.track_damage(self.tree.get(key, seqno).map_err(table_error))
    }

    /// Returns the outcome of a read, and notes it if it is damage.
    pub(super) fn track_damage<T>(&self, outcome: Result<T, StorageError>) -> Result<T, StorageError> {
        self.damage.track_damage(outcome)
    }

    /// Whether some of the keys are known to be damaged.
    pub(super) fn is_damaged(&self) -> bool {
        self.damage.is_damaged()
    }

    /// The records of a range of keys, in order.
    pub(super) fn range(
        &self,
        version: &ReadVersion,
        range: (Bound<&[u8]>, Bound<&[u8]>),
    ) -> impl Iterator<Item = Result<(UserKey, UserValue), StorageError>> + use<> {
        let records = self.tree.range::<&[u8], _>(range, version.seqno, None);
        let damage = self.damage.clone();
        records.map(move |record| damage.track_damage(record.into_inner().map_err(table_error)))
    }

    /// The checkpoint, which says as of which commit the state is. Before the first flush, it is that of an empty
    /// store.
    pub(super) fn checkpoint(&self, version: &ReadVersion) -> Result<Checkpoint, StorageError> {
        let Some(bytes) = self.get(version, record::CHECKPOINT)? else {
            return if self.tree.table_count() == 0 {
                Ok(Checkpoint::default())
            } else {
                Err(StorageError::damaged("the store", "it has no checkpoint"))
            };
        };
        format::checkpoint::decode(&bytes).map_err(|error| StorageError::damaged("the checkpoint", error))
    }

    /// The parents of all incarnations.
    pub(super) fn ancestry(&self, version: &ReadVersion) -> Result<Ancestry, StorageError> {
        let mut ancestry = Ancestry::new();
        for record in self.range(version, (Bound::Included(record::ANCESTRY), Bound::Unbounded)) {
            let (key, value) = record?;
            if !key.starts_with(record::ANCESTRY) {
                break;
            }
            let origin = record::read_ancestry_key(&key)?;
            let parents = format::ancestry::decode(origin, &value)
                .map_err(|error| StorageError::damaged(format!("the ancestry of {origin}"), error))?;
            ancestry.insert(origin, &parents);
        }
        Ok(ancestry)
    }
}

/// Settings for the small tables that a node's keys need. Indexes and filters that stay in memory (about 3 bytes a key)
/// and short restart intervals each make reads a few percent faster.
fn config(path: &Path, seqno: &SequenceNumberCounter, options: DiskOptions) -> Config {
    let bloom = |policy| FilterPolicyEntry::Bloom(policy);
    Config::new(path, seqno.clone(), SequenceNumberCounter::default())
        .use_cache(Arc::new(Cache::with_capacity_bytes(options.cache_bytes)))
        .use_descriptor_table(Some(Arc::new(DescriptorTable::new(MAX_OPEN_FILES))))
        .data_block_size_policy(BlockSizePolicy::all(4 << 10))
        .data_block_restart_interval_policy(RestartIntervalPolicy::all(4))
        .index_block_pinning_policy(PinningPolicy::all(true))
        .filter_block_pinning_policy(PinningPolicy::all(true))
        .index_block_partitioning_policy(PartitioningPolicy::all(false))
        .filter_block_partitioning_policy(PartitioningPolicy::all(false))
        .filter_policy(FilterPolicy::new([
            bloom(BloomConstructionPolicy::FalsePositiveRate(0.0001)),
            bloom(BloomConstructionPolicy::BitsPerKey(10.0)),
        ]))
}

fn table_error(error: lsm_tree::Error) -> StorageError {
    engine_error("a table of the keys", error)
}

/// Converts an error of the engine that concerns a record.
pub(super) fn engine_error(record: &str, error: lsm_tree::Error) -> StorageError {
    if is_damage(&error) { StorageError::damaged(record, error) } else { StorageError::Engine(error.to_string()) }
}

/// Whether the error says that a file does not hold what was written.
fn is_damage(error: &lsm_tree::Error) -> bool {
    match error {
        // The file is too short. Other I/O errors come from the disk or the system.
        lsm_tree::Error::Io(error) => {
            matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData)
        }
        _ => true,
    }
}
