//! Read versions track which states of the engine still have readers. The engine may drop the data that no read version needs.

use std::sync::Arc;

use arc_swap::ArcSwap;
use lsm_tree::{AnyTree, SeqNo, SequenceNumberCounter};

use super::read_limit::ReadLimit;
use super::write_buffer::WriteBuffer;
use crate::StorageError;
use crate::disk::elements::masks::ElementState;
use crate::pins::{GcPin, GcPins};

/// The registry of all read versions that are in use.
#[derive(Clone)]
pub(crate) struct ReadVersions {
    /// The sequence number of the engine's next write.
    next: SequenceNumberCounter,
    pins: GcPins,
    tree: Arc<ArcSwap<AnyTree>>,
    /// The write buffers that are not flushed, the newest first.
    buffers: Arc<ArcSwap<Vec<Arc<WriteBuffer>>>>,
    elements: Arc<ArcSwap<ElementState>>,
}

/// A state of the engine, which consists of all writes with a sequence number below `seqno`. It stays readable until it is dropped.
#[derive(Clone)]
pub(crate) struct ReadVersion {
    pub(crate) seqno: SeqNo,
    /// The write buffers of this state, the newest first. Their records take precedence over those in the tables.
    pub(crate) buffers: Arc<Vec<Arc<WriteBuffer>>>,
    pub(crate) elements: Arc<ElementState>,
    pub(super) limit: Option<Arc<ReadLimit>>,
    pub(super) tables: Arc<PinnedTables>,
}

/// The tree from which a read version reads. The tables that the version needs stay on the disk until this is dropped.
pub(super) struct PinnedTables {
    pub(super) tree: Arc<AnyTree>,
    _pin: GcPin,
}

impl ReadVersion {
    pub(crate) fn set_limit(&mut self, file_bytes: usize) {
        self.limit = Some(ReadLimit::new(file_bytes).into());
    }

    pub(crate) fn is_over_limit(&self) -> bool {
        self.limit.as_ref().is_some_and(|limit| limit.is_exceeded())
    }

    /// Fails if this reader has a limit on the bytes that it reads from files, and fewer than `file_bytes` of them are left.
    pub(crate) fn check_limit(&self, file_bytes: usize) -> Result<(), StorageError> {
        self.limit.as_ref().map_or(Ok(()), |limit| limit.check(file_bytes))
    }

    /// Counts `file_bytes` towards this reader's limit on the bytes that it reads from files, if it has one. Fails if they exceed
    /// the limit.
    pub(crate) fn count_read(&self, file_bytes: usize) -> Result<(), StorageError> {
        self.limit.as_ref().map_or(Ok(()), |limit| limit.take(file_bytes))
    }

    /// Drops this version's reference to the newest write buffer, if that buffer is still empty and so has nothing for this version
    /// to read. A large op may later make the buffer very large, and the reference would keep it in memory even after its flush. Call
    /// only between writes.
    pub(crate) fn for_reads(mut self) -> Self {
        if self.buffers[0].record_count() == 0 {
            self.buffers = self.buffers[1..].to_vec().into();
        }
        self
    }
}

impl ReadVersions {
    pub(crate) fn new(tree: AnyTree, next: SequenceNumberCounter) -> Self {
        let tree = ArcSwap::from_pointee(tree).into();
        Self { next, pins: GcPins::default(), tree, buffers: Arc::default(), elements: Arc::default() }
    }

    /// Returns the tree to which flushes and compactions write.
    pub(super) fn tree(&self) -> Arc<AnyTree> {
        self.tree.load_full()
    }

    /// Gives future read versions a tree that was opened again. It must have the same tables as the old one, and no reader may need
    /// any other table.
    pub(super) fn replace_tree(&self, tree: AnyTree) {
        self.tree.store(tree.into());
    }

    pub(crate) fn add_buffer(&self, newest: WriteBuffer) {
        let newest = [Arc::new(newest)];
        self.buffers.rcu(|buffers| [&newest[..], buffers].concat());
    }

    /// Returns the buffer that takes writes.
    pub(crate) fn newest_buffer(&self) -> Arc<WriteBuffer> {
        self.buffers.load()[0].clone()
    }

    /// Returns the buffers that are not flushed, the newest first.
    pub(crate) fn buffers(&self) -> Arc<Vec<Arc<WriteBuffer>>> {
        self.buffers.load_full()
    }

    /// Removes the oldest write buffer from future read versions. Call only after the buffer was flushed and its tables
    /// were added to the tree.
    pub(crate) fn remove_oldest_buffer(&self) {
        self.buffers.rcu(|buffers| buffers[..buffers.len() - 1].to_vec());
    }

    pub(crate) fn elements(&self) -> Arc<ElementState> {
        self.elements.load_full()
    }

    /// Changes the element state (masks and block counts) that future read versions get. Calls must not overlap.
    pub(crate) fn change_elements(&self, change: impl FnOnce(&mut ElementState)) {
        let mut state = ElementState::clone(&self.elements.load());
        change(&mut state);
        self.elements.store(state.into());
    }

    /// Returns a read version that pins the state after the last write.
    pub(crate) fn now(&self) -> ReadVersion {
        // Loads the buffers before the sequence number. If a buffer is missing because it has just been flushed, the sequence number
        // is then high enough to read the new table instead.
        let buffers = self.buffers.load_full();
        let pin = self.pins.pin(|| self.next.get());
        let seqno = pin.position;
        // Loads the tree last. If it is replaced right afterwards, the pin already keeps the new tree from deleting its tables.
        let tables = PinnedTables { tree: self.tree(), _pin: pin }.into();
        ReadVersion { seqno, buffers, elements: self.elements(), limit: None, tables }
    }

    /// Returns the watermark for compactions: the engine may drop the records that were replaced before this sequence number. All
    /// current and future readers see a newer state of the engine.
    pub(crate) fn oldest_needed(&self) -> SeqNo {
        self.oldest_read().saturating_sub(1)
    }

    /// Returns the sequence number of the oldest state of the engine that a reader still uses. No future reader gets an older state.
    pub(crate) fn oldest_read(&self) -> SeqNo {
        self.pins.lowest(|| self.next.get())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watermark_stays_below_the_oldest_read_version() {
        let next = SequenceNumberCounter::new(5);
        let directory = tempfile::tempdir().expect("a directory");
        let tree = lsm_tree::Config::new(&directory, next.clone(), next.clone()).open().expect("a new tree");
        let versions = ReadVersions::new(tree, next.clone());
        let first = versions.now();
        let second = versions.now();
        next.set(9);
        let third = versions.now();
        next.set(12);
        drop(first);
        assert_eq!(versions.oldest_needed(), 4);
        drop(second);
        assert_eq!(versions.oldest_needed(), 8);
        drop(third);
        assert_eq!(versions.oldest_needed(), 11, "whoever begins to read now sees all that was written");
    }
}
