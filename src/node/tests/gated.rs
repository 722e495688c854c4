//! A store that tests can hold up or make fail.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::replica::{Checkpoint, Unreadable};
use causeway_protocol::types::{ElementRecords, KeyStates, Name, NameRange, Siblings};
use causeway_storage::{
    CommitBatch, Damage, DiskOptions, DiskSpace, DiskStorage, MergeBase, Snapshot, StateBuilder, Storage, StorageError,
    StoreIdentity, TransferredState,
};
use tempfile::TempDir;

/// The free space of the real disk changes with what other programs write.
pub(super) const FREE_BYTES: u64 = 1 << 40;

/// A store whose commits wait while `gate` is locked, and fail on demand. It counts commits, trims and damage checks.
pub(super) struct GatedStorage {
    inner: DiskStorage,
    pub(super) gate: tokio::sync::Mutex<()>,
    pub(super) fail: AtomicBool,
    /// No state transfer begins while this is locked; `fills_waiting` says whether one waits for it.
    pub(super) fill_gate: tokio::sync::Mutex<()>,
    pub(super) fills_waiting: AtomicBool,
    pub(super) groups: Mutex<Vec<usize>>,
    pub(super) trims: AtomicUsize,
    pub(super) looks: AtomicUsize,
    _directory: TempDir,
}

impl Default for GatedStorage {
    /// Opens a store in which each commit has its own log file.
    fn default() -> Self {
        let directory = TempDir::new().unwrap();
        let identity = StoreIdentity { cluster: "test".to_owned(), node: NodeId(0) };
        let options = DiskOptions { segment_bytes: 1, ..DiskOptions::default() };
        Self {
            inner: DiskStorage::open_with(directory.path(), &identity, options).unwrap().0,
            gate: Default::default(),
            fail: Default::default(),
            fill_gate: Default::default(),
            fills_waiting: Default::default(),
            groups: Default::default(),
            trims: Default::default(),
            looks: Default::default(),
            _directory: directory,
        }
    }
}

impl GatedStorage {
    fn fails_when_told(&self) -> Result<(), StorageError> {
        if self.fail.load(Ordering::SeqCst) {
            return Err(StorageError::Engine("no space left on device".to_owned()));
        }
        Ok(())
    }
}

impl causeway_protocol::types::PlainKeyStates for GatedStorage {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        self.inner.siblings(key)
    }

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        self.inner.element(key, name)
    }

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_> {
        self.inner.elements(key, range)
    }
}

impl Storage for GatedStorage {
    fn disk(&self) -> &DiskStorage {
        &self.inner
    }

    fn commit(&self, batch: &CommitBatch, checkpoint: &Checkpoint) -> Result<(), StorageError> {
        let _open = self.gate.blocking_lock();
        self.fails_when_told()?;
        self.groups.lock().unwrap().push(batch.len());
        self.inner.commit(batch, checkpoint)
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        self.inner.snapshot()
    }

    fn trim(&self, through: u64) -> Result<VersionVector, StorageError> {
        self.trims.fetch_add(1, Ordering::SeqCst);
        self.inner.trim(through)
    }

    fn begin_state_transfer(
        &self,
        peer: TransferredState,
        basis: MergeBase,
    ) -> Result<Box<StateBuilder>, StorageError> {
        self.fills_waiting.store(true, Ordering::SeqCst);
        let _open = self.fill_gate.blocking_lock();
        self.fails_when_told()?;
        self.inner.begin_state_transfer(peer, basis)
    }

    fn damage(&self) -> Damage {
        self.looks.fetch_add(1, Ordering::SeqCst);
        self.inner.damage()
    }

    fn disk_space(&self) -> Result<DiskSpace, StorageError> {
        Ok(DiskSpace { size: FREE_BYTES, free: FREE_BYTES })
    }
}
