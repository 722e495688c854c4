//! Turns the compression of new tables on and off while the engine runs.

use std::io;

use lsm_tree::{AbstractTree, AnyTree};

use super::{CompactorShared, ReplacedTables, TableGc};
use crate::disk::engine::{opener, tables};

impl CompactorShared {
    /// Opens the tree again if its compression is not the wanted one. Call only between compactions. Returns `false` if that failed,
    /// and the engine should keep its setting.
    pub(super) fn adjust_compression(&self, table_gc: &mut TableGc, replaced: &ReplacedTables) -> bool {
        let tree = self.tree();
        if opener::compresses(&tree) == self.opener.directory.compresses_tables() {
            return true;
        }
        let _no_flush = self.flushing.lock();
        // Opening deletes all unlisted tables and uses their ids again, so none of them may have a reader or a handle.
        let has_unlisted = tree.version_free_list_len() > 0 || !replaced.is_empty() || self.unfinished.exist();
        // After a fault of the disk, it may have a newer list of tables, or none.
        if has_unlisted || tables::stored_version(&self.opener.path) != Some(tree.current_version().id()) {
            return true;
        }
        match self.opener.open() {
            Ok(opened) => {
                self.versions.replace_tree(opened);
                *table_gc = TableGc::default();
                true
            }
            Err(error) => {
                tracing::warn!("the compression of new tables stays as it is until a restart: {error}");
                false
            }
        }
    }

    /// Raises the directory's format if the tree compresses. Call before a table is written.
    pub(super) fn raise_format_for(&self, tree: &AnyTree) -> io::Result<()> {
        if opener::compresses(tree) { self.opener.directory.allow_compressed_tables() } else { Ok(()) }
    }
}
