//! What a node asks and tells its store in order to get disk space back.

use super::DiskStorage;
use super::commits::{CommitState, base};
use crate::causality::VersionVector;
use crate::storage::StorageError;

impl DiskStorage {
    /// Whether a [trim](crate::storage::Storage::trim) would free space even if no section of the log can be dropped.
    pub fn has_garbage(&self) -> bool {
        let published = self.shared.published.load();
        let engine = published.engine();
        published.reads_old_tables() || engine.wants_flush() || !engine.sparse_files(self.log_start()).is_empty()
    }

    /// Sets whether the node refuses writes for lack of space. The store then rewrites much to free a little.
    pub fn set_low_on_space(&self, is_low: bool) {
        self.shared.published.load().engine().compactor.set_low_on_space(is_low);
    }

    /// Returns about how many bytes the keys and values have, with the garbage that is not removed yet.
    pub fn key_bytes(&self) -> u64 {
        self.shared.published.load().engine().bytes()
    }

    /// Returns the size of the section of the log that ops are appended to.
    pub fn open_section_bytes(&self) -> u64 {
        self.shared.log.open_bytes()
    }

    /// Ends the section that ops are appended to, so that a trim can drop it. Call only between commits. Returns the
    /// same version vector as a trim.
    pub fn close_log_section(&self) -> Result<VersionVector, StorageError> {
        let mut commits = self.lock_commits()?;
        if self.open_section_bytes() > 0 {
            let CommitState { keys, checkpoint, floor, .. } = &*commits;
            keys.engine().compactor.wait_for_room()?;
            if keys.engine().seal_if_room(checkpoint) {
                let (position, base) = (checkpoint.position, base(keys, checkpoint, floor));
                commits.rotate(position, base)?;
            }
        }
        Ok(commits.floor.clone())
    }
}
