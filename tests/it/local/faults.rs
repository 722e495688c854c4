//! A store whose faults a test can switch on. A real disk can't be made to fail that way.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use causeway_protocol::causality::VersionVector;
use causeway_protocol::replica::{Checkpoint, KeyStates, Unreadable};
use causeway_protocol::types::{Address, ElementRecords, Key, Name, NameRange, ReapTime, Siblings};
use causeway_storage::{
    BatchLimit, CommitBatch, Damage, DiskSpace, DiskStorage, KeyChunk, KeyFilter, MergeBase, Snapshot, StateBuilder,
    Storage, StorageError, StoredKeys, TransferredState,
};

pub(crate) struct Faulty {
    inner: Box<dyn Storage>,
    /// Commits fail while this is set.
    pub(crate) fail_commits: AtomicBool,
    /// Reads of keys fail while this is set.
    pub(crate) fail_reads: AtomicBool,
    /// Reads of keys panic while this is set.
    pub(crate) panic_on_reads: AtomicBool,
    /// Commits wait while this is set.
    pub(crate) hold_commits: AtomicBool,
    /// Commits are written, but don't return while this is set.
    pub(crate) hold_written_commits: AtomicBool,
    /// Reads of the whole state wait while this is set.
    pub(crate) hold_snapshots: AtomicBool,
    /// Reads of the whole state return damaged data while this is set.
    pub(crate) damage_snapshots: AtomicBool,
}

impl Faulty {
    pub(crate) fn new(inner: impl Storage) -> Self {
        Self {
            inner: Box::new(inner),
            fail_commits: AtomicBool::new(false),
            fail_reads: AtomicBool::new(false),
            panic_on_reads: AtomicBool::new(false),
            hold_commits: AtomicBool::new(false),
            hold_written_commits: AtomicBool::new(false),
            hold_snapshots: AtomicBool::new(false),
            damage_snapshots: AtomicBool::new(false),
        }
    }

    fn check(&self, switch: &AtomicBool) -> Result<(), StorageError> {
        assert!(!self.panic_on_reads.load(Ordering::SeqCst), "told to panic");
        if switch.load(Ordering::SeqCst) {
            return Err(StorageError::Engine("told to fail".to_owned()));
        }
        Ok(())
    }
}

fn wait_while(switch: &AtomicBool) {
    while switch.load(Ordering::SeqCst) {
        std::thread::sleep(Duration::from_millis(1));
    }
}

impl causeway_protocol::types::PlainKeyStates for Faulty {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        self.check(&self.fail_reads)?;
        KeyStates::siblings(&*self.inner, key)
    }

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        self.check(&self.fail_reads)?;
        self.inner.element(key, name)
    }

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_> {
        self.inner.elements(key, range)
    }
}

impl Storage for Faulty {
    fn disk(&self) -> &DiskStorage {
        self.inner.disk()
    }

    fn commit(&self, batch: &CommitBatch, checkpoint: &Checkpoint) -> Result<(), StorageError> {
        wait_while(&self.hold_commits);
        self.check(&self.fail_commits)?;
        self.inner.commit(batch, checkpoint).map(|()| wait_while(&self.hold_written_commits))
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        wait_while(&self.hold_snapshots);
        self.check(&self.fail_reads)?;
        let snapshot = self.inner.snapshot()?;
        Ok(if self.damage_snapshots.load(Ordering::SeqCst) { Arc::new(UnreadableSnapshot(snapshot)) } else { snapshot })
    }

    fn trim(&self, through: u64) -> Result<VersionVector, StorageError> {
        self.inner.trim(through)
    }

    fn begin_state_transfer(
        &self,
        peer: TransferredState,
        basis: MergeBase,
    ) -> Result<Box<StateBuilder>, StorageError> {
        self.inner.begin_state_transfer(peer, basis)
    }

    fn damage(&self) -> Damage {
        self.inner.damage()
    }

    fn disk_space(&self) -> Result<DiskSpace, StorageError> {
        self.inner.disk_space()
    }
}

/// A snapshot whose keys can't be read.
struct UnreadableSnapshot(Arc<dyn Snapshot>);

impl causeway_protocol::types::PlainKeyStates for UnreadableSnapshot {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        Ok(Snapshot::siblings(self, key)?)
    }

    fn element(&self, key: &str, _: &Name) -> Result<Siblings, Unreadable> {
        KeyStates::siblings(self, key)
    }

    fn elements(&self, key: &str, _: &NameRange) -> ElementRecords<'_> {
        Box::new(KeyStates::siblings(self, key).err().map(Err).into_iter())
    }
}

impl Snapshot for UnreadableSnapshot {
    fn vector(&self) -> &VersionVector {
        self.0.vector()
    }

    fn position(&self) -> u64 {
        self.0.position()
    }

    fn last_synced(&self) -> Option<&VersionVector> {
        self.0.last_synced()
    }

    fn limited(&self, file_bytes: usize) -> Arc<dyn Snapshot> {
        Arc::new(Self(self.0.limited(file_bytes)))
    }

    fn is_over_limit(&self) -> bool {
        self.0.is_over_limit()
    }

    fn siblings(&self, key: &str) -> Result<Siblings, StorageError> {
        Err(StorageError::damaged(format!("key {key}"), "its checksum is wrong"))
    }

    fn records(&self) -> &dyn KeyStates {
        self
    }

    fn walk_with<'a>(&'a self, _: &str, _: Option<&str>, _: KeyFilter<'a>) -> StoredKeys<'a> {
        let damaged = StorageError::damaged("a key", "its checksum is wrong");
        Box::new(std::iter::once(Err(damaged)))
    }

    fn load(&self, key: &str, _: Siblings) -> Result<Siblings, StorageError> {
        Snapshot::siblings(self, key)
    }

    fn chunk(&self, _: Option<&Address>, _: BatchLimit) -> Result<KeyChunk, StorageError> {
        Err(StorageError::damaged("a key", "its checksum is wrong"))
    }

    fn keys_to_reap(
        &self,
        through: ReapTime,
        limit: usize,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<Key>, StorageError> {
        self.0.keys_to_reap(through, limit, is_wanted)
    }

    fn walk_conflicts(&self, prefix: &str, after: Option<&str>) -> StoredKeys<'_> {
        self.walk(prefix, after)
    }
}
