//! Opens the LSM tree with its settings.
//!
//! New tables are compressed with LZ4 once the [directory's format allows it](crate::disk::migration). lsm-tree takes that setting
//! only when it opens a tree, so the compactor opens the tree again when the setting changes. Each table records its own compression.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use lsm_tree::config::{
    BlockSizePolicy, BloomConstructionPolicy, CompressionPolicy, FilterPolicy, FilterPolicyEntry, HashRatioPolicy,
    PartitioningPolicy, PinningPolicy, RestartIntervalPolicy,
};
use lsm_tree::{AbstractTree, AnyTree, Cache, CompressionType, Config, DescriptorTable, SequenceNumberCounter};

use super::strays::HiddenStrays;
use super::tables;
use super::tree_reader::engine_error;
use crate::StorageError;
use crate::disk::directory::LockedDirectory;

const MAX_OPEN_FILES: usize = 256;

pub(super) struct TreeOpener {
    pub(super) path: PathBuf,
    pub(super) directory: Arc<LockedDirectory>,
    seqno: SequenceNumberCounter,
    cache: Arc<Cache>,
}

impl TreeOpener {
    pub(super) fn new(
        path: &Path,
        directory: Arc<LockedDirectory>,
        seqno: SequenceNumberCounter,
        cache_bytes: u64,
    ) -> Self {
        let cache = Cache::with_capacity_bytes(cache_bytes).into();
        Self { path: path.to_owned(), directory, seqno, cache }
    }

    /// Opens the tree, or creates an empty one. lsm-tree deletes all tables that its newest list of tables lacks.
    pub(super) fn open(&self) -> Result<AnyTree, StorageError> {
        let _hidden = HiddenStrays::hide(&self.path)?;
        tables::check(&self.path)?;
        self.config().open().map_err(|error| engine_error(&self.path, error))
    }

    /// Returns the settings for lsm-tree. Three of them each make reads a few percent faster: Bloom filters stay in memory, and data
    /// blocks have a hash index and short restart intervals (the number of keys between two that are stored without prefix
    /// compression). A table's index takes up to a fortieth of the size of its records, so only its top level stays in memory, and its
    /// partitions go through the block cache.
    fn config(&self) -> Config {
        let bloom = |policy| FilterPolicyEntry::Bloom(policy);
        let compression = if self.directory.compresses_tables() { CompressionType::Lz4 } else { CompressionType::None };
        Config::new(&self.path, self.seqno.clone(), SequenceNumberCounter::default())
            .use_cache(self.cache.clone())
            .use_descriptor_table(Some(Arc::new(DescriptorTable::new(MAX_OPEN_FILES))))
            .data_block_size_policy(BlockSizePolicy::all(4 << 10))
            .data_block_restart_interval_policy(RestartIntervalPolicy::all(4))
            .data_block_hash_ratio_policy(HashRatioPolicy::all(1.33))
            .data_block_compression_policy(CompressionPolicy::all(compression))
            .index_block_pinning_policy(PinningPolicy::all(true))
            .filter_block_pinning_policy(PinningPolicy::all(true))
            .index_block_partitioning_policy(PartitioningPolicy::all(true))
            .filter_block_partitioning_policy(PartitioningPolicy::all(false))
            .filter_policy(FilterPolicy::new([
                bloom(BloomConstructionPolicy::FalsePositiveRate(0.0001)),
                bloom(BloomConstructionPolicy::BitsPerKey(10.0)),
            ]))
    }
}

/// Whether the tree compresses its new tables.
pub(super) fn compresses(tree: &AnyTree) -> bool {
    tree.tree_config().data_block_compression_policy.contains(&CompressionType::Lz4)
}
