//! The settings of leveled compaction, and the disk space that it needs.

use lsm_tree::compaction::{Choice, CompactionStrategy, Leveled};
use lsm_tree::{AbstractTree, AnyTree};

use crate::disk::engine::opener;

/// Level 0 is compacted when it has this many tables; each flush adds two or three. Level 1 can hold the same number of tables, and
/// that compaction may rewrite all of them.
pub(super) const L0_TABLES: u8 = 16;
/// With less free disk space than this, the compactor shrinks the first two levels, so that each compaction rewrites less data.
const AMPLE_BYTES: u64 = 2 << 30;

/// Returns the size of the tables that a compaction writes. Compressed tables are smaller, so that a compaction rewrites about as many
/// records, in about the same time and memory.
pub(super) fn table_bytes(tree: &AnyTree) -> u64 {
    if opener::compresses(tree) { 16 << 20 } else { 32 << 20 }
}

/// Returns the compaction strategy for a disk with `free` bytes available. A compaction of level 0 may rewrite 1 GiB,
/// which is more than the default disk reserve. So on a nearly full disk, the first two levels get half their usual
/// size, and the other levels keep their size.
pub(super) fn leveled(tree: &AnyTree, free: u64) -> Leveled {
    let leveled = Leveled::default().with_table_target_size(table_bytes(tree));
    if free >= AMPLE_BYTES {
        leveled.with_l0_threshold(L0_TABLES)
    } else {
        leveled.with_l0_threshold(L0_TABLES / 2).with_level_ratio_policy(vec![20.0, 10.0])
    }
}

/// Returns an upper bound for the bytes that the next leveled compaction writes. Returns `None` if no compaction is due.
pub(super) fn space_for(tree: &AnyTree, leveled: &Leveled) -> Option<u64> {
    let version = tree.current_version();
    match leveled.choose(&version, tree.tree_config(), &Default::default()) {
        Choice::DoNothing => None,
        Choice::Move(_) | Choice::Drop(_) => Some(0),
        Choice::Merge(input) => {
            let merged = version.iter_tables().filter(|table| input.table_ids.contains(&table.id()));
            Some(merged.map(|table| table.metadata.file_size).sum())
        }
    }
}
