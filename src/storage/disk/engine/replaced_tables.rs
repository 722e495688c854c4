//! Deletes the tables that compactions have replaced, without making readers and writers wait.
//!
//! A table's file is deleted when its last handle is dropped, and lsm-tree drops its handles under the lock that every read needs.
//! For a GiB of tables, that can take half a second. So the compactor keeps a handle of its own, and drops it last, outside of
//! that lock.

use std::collections::HashSet;

use lsm_tree::{AbstractTree, AnyTree, SeqNo, Table};

use super::read_versions::ReadVersions;
use super::table_runs::TableRuns;

/// The replaced tables, each with the sequence number of the engine's first snapshot (`ReadVersion`) that does not need it.
#[derive(Default)]
pub(super) struct ReplacedTables(Vec<(SeqNo, Table)>);

impl ReplacedTables {
    /// Runs work that may replace tables, and keeps a handle to each replaced table.
    pub(super) fn track<T>(&mut self, tree: &AnyTree, versions: &ReadVersions, work: impl FnOnce() -> T) -> T {
        let before = TableRuns::of(tree);
        let outcome = work();
        let kept: HashSet<_> = TableRuns::of(tree).all().map(Table::id).collect();
        let replaced_at = versions.now().seqno;
        self.0.extend(before.all().filter(|table| !kept.contains(&table.id())).map(|it| (replaced_at, it.clone())));
        outcome
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Deletes the tables that no reader needs any more.
    pub(super) fn delete_unread(&mut self, tree: &AnyTree, versions: &ReadVersions) -> lsm_tree::Result<()> {
        let oldest_read = versions.oldest_read();
        // By itself, lsm-tree drops its handles only at its next flush or compaction.
        tree.get_version_history_lock().maintenance(&tree.tree_config().path, oldest_read)?;
        self.0.retain(|(replaced_at, _)| *replaced_at > oldest_read);
        Ok(())
    }
}
