//! The migration of elements from format 8 to format 9. In format 8, a tombstone lies among the values, and there is no reset
//! index. A [sweep](crate::disk::elements::gc) without a removal moves the tombstones and builds the index.

use causeway_protocol::format::removal::Sweep;
use causeway_protocol::types::MinProtocol;

use super::held_protocol;
use crate::StorageError;
use crate::disk::DiskStorage;
use crate::disk::engine::Engine;
use crate::disk::record::{self, RecordKey};

/// How far an engine has come to the [layout](crate::disk::elements::layout) of format 9.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ElementLayout {
    /// Records and writes follow format 8.
    #[default]
    Unmigrated,
    /// Writes follow the layout, and a sweep moves the older records.
    Migrating,
    Current,
}

impl DiskStorage {
    /// Raises the directory to format 9, and plans the sweep that migrates its elements.
    pub fn migrate_elements(&self) -> Result<(), StorageError> {
        if self.shared.published.load().engine().has_begun_migration() {
            return Ok(());
        }
        let commits = self.lock_commits()?;
        self.generations.directory.allow(MinProtocol::V5)?;
        commits.keys.engine().begin_migration();
        self.publish(&commits);
        Ok(())
    }
}

impl Engine {
    /// Gives a new engine the layout of its directory's format.
    pub(crate) fn follow_directory(&self) {
        let held = held_protocol(&self.directory.identity.lock());
        if held >= MinProtocol::V5 {
            self.begin_migration();
        }
    }

    /// Lets all further writes follow format 9, which the directory must have. Call only between writes.
    pub(crate) fn begin_migration(&self) {
        if self.has_begun_migration() {
            return;
        }
        let has_elements = self.range(&self.now(), record::elements_range()).next().is_some();
        let write = self.begin_write();
        write.put(&RecordKey::Layout.encode(), Some(&[]));
        if has_elements {
            self.add_sweep(&write, Sweep { removal: None, ranges: vec![record::elements_range()] });
        }
        let layout = if has_elements { ElementLayout::Migrating } else { ElementLayout::Current };
        self.versions.change_elements(|state| state.layout = layout);
    }

    fn has_begun_migration(&self) -> bool {
        self.versions.elements().layout != ElementLayout::Unmigrated
    }
}
