//! Tracks and deletes the tables that a flush or a compaction left unfinished because the disk was full. lsm-tree would delete them
//! only at its next start.

use std::io;

use lsm_tree::{AbstractTree, AnyTree, TableId};
use parking_lot::Mutex;

use super::tables::{self, TABLES};
use crate::files;

#[derive(Default)]
pub(super) struct UnfinishedTables {
    /// A lower bound for the ids of the unfinished tables. `None` if there are no such tables.
    first: Mutex<Option<TableId>>,
}

impl UnfinishedTables {
    /// Runs work that writes tables. Returns `Ok(Err(_))` if the disk was full and the work can be repeated, and `Err` for any
    /// other failure.
    pub(super) fn track(
        &self,
        tree: &AnyTree,
        work: impl FnOnce() -> lsm_tree::Result<()>,
    ) -> lsm_tree::Result<io::Result<()>> {
        let first_of_work = tree.next_table_id();
        match work() {
            Err(lsm_tree::Error::Io(error)) if files::is_out_of_space(&error) && knows_its_list(tree) => {
                let mut first = self.first.lock();
                *first = Some(first.map_or(first_of_work, |earlier| earlier.min(first_of_work)));
                Ok(Err(error))
            }
            outcome => outcome.map(Ok),
        }
    }

    pub(super) fn exist(&self) -> bool {
        self.first.lock().is_some()
    }

    /// Deletes the unfinished tables. Call only while no table is written.
    pub(super) fn remove(&self, tree: &AnyTree) -> io::Result<()> {
        // A table counts as unfinished if the newest list of tables lacks it. But such a table may belong to an older list that still
        // has readers, or to a different list on disk. So delete nothing while either of these exists.
        if tree.version_free_list_len() > 0 || !knows_its_list(tree) {
            return Ok(());
        }
        let Some(first) = self.first.lock().take() else { return Ok(()) };
        let version = tree.current_version();
        for id in first..tree.next_table_id() {
            let path = tree.tree_config().path.join(TABLES).join(id.to_string());
            if version.iter_tables().all(|table| table.id() != id) {
                files::remove_file(&path)?;
            }
        }
        Ok(())
    }
}

/// Whether the engine's list of tables in memory is at least as new as the list that a restart would load. The list on disk is
/// newer if a flush or a compaction failed only at its last sync. That list names the new tables, so they must stay.
fn knows_its_list(tree: &AnyTree) -> bool {
    tables::stored_version(&tree.tree_config().path).is_some_and(|stored| stored <= tree.current_version().id())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::path::Path;

    use lsm_tree::{Config, InternalValue, SeqNo, SequenceNumberCounter, Table, ValueType};

    use super::*;

    fn open(path: &Path) -> AnyTree {
        Config::new(path, SequenceNumberCounter::default(), SequenceNumberCounter::default()).open().unwrap()
    }

    fn write_table(tree: &AnyTree) -> Vec<Table> {
        let record = InternalValue::from_components("k", "v", 0, ValueType::Value);
        tree.flush_to_tables([Ok(record)].into_iter()).unwrap().unwrap().0
    }

    fn full_disk() -> lsm_tree::Result<()> {
        Err(io::Error::from(io::ErrorKind::StorageFull).into())
    }

    #[test]
    fn table_stays_if_only_the_list_on_disk_names_it() {
        let directory = tempfile::tempdir().unwrap();
        let tree = open(directory.path());
        // A list of tables that `other_handle` stores is unknown to `tree`, as after a failed last sync.
        let other_handle = open(directory.path());
        let unfinished = UnfinishedTables::default();
        assert!(matches!(unfinished.track(&tree, full_disk), Ok(Err(_))), "the first try can be repeated");

        let second_try = unfinished.track(&tree, || {
            other_handle.register_tables(&write_table(&tree), None, None, &[], 0).unwrap();
            full_disk()
        });
        assert!(second_try.is_err(), "a third try would overwrite the stored list");
        unfinished.remove(&tree).unwrap();

        assert_eq!(open(directory.path()).get("k", SeqNo::MAX).unwrap().unwrap(), "v");
    }
}
