//! The store in memory, for tests and simulations. Clones share the committed data as if it were a disk: a test
//! restarts a node by dropping it and starting another on a clone.

mod log;
mod state_transfer;

use std::any::Any;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::Bound;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use self::log::MemoryLog;
use self::state_transfer::MemoryStateBuilder;
use super::{
    BatchLimit, CommitBatch, Damage, DiskSpace, Holds, KeyChunk, LogHold, LogId, LogRun, LogSize, MergeBase, PeerState,
    Snapshot, StateBuilder, Storage, StorageError, StoredOp, StoredVersions, check_order,
};
use crate::causality::{Ancestry, VersionVector};
use crate::format;
use crate::replica::{
    Append, Checkpoint, InstalledState, Key, KeyStates, KeyUpdate, KeyedOps, OpRange, Recovered, Removal, Siblings,
    Unreadable,
};

/// A store that lasts as long as its process. Clones share its data.
#[derive(Clone)]
pub struct MemoryStorage {
    disk: Arc<RwLock<MemoryDisk>>,
    holds: Holds,
    log_id: LogId,
}

impl Default for MemoryStorage {
    fn default() -> Self {
        // Each `RandomState` has new keys, so each id is new.
        Self { disk: Arc::default(), holds: Holds::default(), log_id: LogId(RandomState::new().hash_one(())) }
    }
}

#[derive(Default)]
struct MemoryDisk {
    /// Shared with snapshots.
    state: Arc<MemoryState>,
    log: MemoryLog,
    ancestry: Ancestry,
    /// The version vector of the ops that the log no longer has.
    floor: VersionVector,
    /// The number of state transfers begun. Only the last can be installed.
    transfers: u64,
    is_extended: bool,
    peer_versions: BTreeMap<String, u32>,
    failed: bool,
}

#[derive(Clone, Default)]
struct MemoryState {
    keys: BTreeMap<Key, Siblings>,
    checkpoint: Checkpoint,
}

impl MemoryStorage {
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns what a restarted node would start from, as of the last commit.
    pub fn recovered(&self) -> Recovered {
        let disk = self.read();
        let mut keyed = KeyedOps::default();
        for StoredOp { position, bytes, .. } in disk.log.ops() {
            keyed.note(*position, &format::op::decode(bytes).expect("as it was encoded"));
        }
        Recovered {
            checkpoint: disk.state.checkpoint.clone(),
            ancestry: disk.ancestry.clone(),
            keyed,
            floor: disk.floor.clone(),
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, MemoryDisk> {
        self.disk.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the data for a change. Fails if an earlier commit failed.
    fn write(&self) -> Result<RwLockWriteGuard<'_, MemoryDisk>, StorageError> {
        let disk = self.disk.write().unwrap_or_else(PoisonError::into_inner);
        if disk.failed { Err(StorageError::Engine("an earlier commit failed".to_owned())) } else { Ok(disk) }
    }
}

impl Storage for MemoryStorage {
    fn commit(&self, batch: &CommitBatch, checkpoint: &Checkpoint) -> Result<(), StorageError> {
        let (mut disk, appends) = (self.write()?, &batch.appends);
        if let Err(error) = check_order(disk.state.checkpoint.position, appends, checkpoint) {
            disk.failed = true;
            return Err(error);
        }
        disk.is_extended |= appends.iter().any(|append| append.op.is_extended());
        let MemoryDisk { state, log, ancestry, .. } = &mut *disk;
        let state = Arc::make_mut(state);
        for Append { op, states, .. } in appends {
            ancestry.insert(op.dot.origin, &op.parents);
            for KeyUpdate { key, siblings, .. } in states {
                if siblings.is_empty() {
                    state.keys.remove(&**key);
                } else {
                    state.keys.insert(key.clone(), siblings.clone());
                }
            }
        }
        log.append(appends, checkpoint);
        state.checkpoint = checkpoint.clone();
        Ok(())
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        Ok(self.read().state.clone())
    }

    fn ops(&self, ranges: &[OpRange], limit: BatchLimit) -> Result<Vec<StoredOp>, StorageError> {
        let disk = self.read();
        let mut found: Vec<&StoredOp> = ranges.iter().flat_map(|range| disk.log.range(range)).collect();
        found.sort_by_key(|op| op.position);
        Ok(fitting(found.into_iter(), limit))
    }

    fn ops_after(&self, position: u64, limit: BatchLimit) -> Result<Vec<StoredOp>, StorageError> {
        Ok(fitting(self.read().log.after(position), limit))
    }

    fn log_start(&self) -> u64 {
        self.read().log.start()
    }

    fn log_runs(&self) -> Vec<LogRun> {
        self.read().log.runs()
    }

    fn trim(&self, through: u64) -> Result<VersionVector, StorageError> {
        let mut disk = self.write()?;
        let MemoryDisk { log, ancestry, floor, .. } = &mut *disk;
        let through = self.holds.lowest(|| through);
        for LogRun { vector, .. } in log.trim(through) {
            ancestry.join(floor, &vector);
        }
        Ok(floor.clone())
    }

    fn drop_damaged_log(&self) -> Result<VersionVector, StorageError> {
        Ok(self.write()?.floor.clone())
    }

    fn damage(&self) -> Damage {
        Damage::default()
    }

    fn hold_log(&self) -> LogHold {
        let disk = self.read();
        self.holds.hold(|| disk.state.checkpoint.position)
    }

    fn begin_state_transfer(&self, peer: PeerState, basis: MergeBase) -> Result<Box<dyn StateBuilder>, StorageError> {
        let number = {
            let mut disk = self.write()?;
            disk.transfers += 1;
            disk.transfers
        };
        Ok(Box::new(MemoryStateBuilder::begin(self, number, peer, basis)?))
    }

    fn install(&self, builder: Box<dyn StateBuilder>) -> Result<InstalledState, StorageError> {
        let Ok(mut builder) = (builder as Box<dyn Any>).downcast::<MemoryStateBuilder>() else {
            return Err(StorageError::Engine("a state of another store can't be installed".to_owned()));
        };
        builder.replay_log()?;
        let mut disk = self.write()?;
        let (keys, installed) = builder.finish(self, &disk)?;
        let InstalledState { checkpoint, ancestry, floor } = installed.clone();
        let own = disk.state.checkpoint.hlc;
        disk.is_extended |= keys.values().any(Siblings::is_extended);
        disk.log.leap(checkpoint.position);
        (disk.ancestry, disk.floor) = (ancestry, floor);
        disk.state = Arc::new(MemoryState { keys, checkpoint: Checkpoint { hlc: own, ..checkpoint } });
        Ok(installed)
    }

    fn versions(&self) -> StoredVersions {
        let disk = self.read();
        StoredVersions { is_extended: disk.is_extended, began_empty: true, peers: disk.peer_versions.clone() }
    }

    fn store_peer_versions(&self, peers: BTreeMap<String, u32>) -> Result<(), StorageError> {
        self.write()?.peer_versions = peers;
        Ok(())
    }

    fn log_id(&self) -> LogId {
        self.log_id
    }

    fn op_bytes(&self, ranges: &[OpRange]) -> Result<u64, StorageError> {
        let all = self.ops(ranges, BatchLimit { ops: usize::MAX, bytes: usize::MAX })?;
        Ok(all.iter().map(|op| op.bytes.len() as u64).sum())
    }

    fn log_size(&self) -> Result<LogSize, StorageError> {
        Ok(self.read().log.size())
    }

    fn disk_bytes(&self) -> Result<u64, StorageError> {
        Ok(self.read().log.size().bytes)
    }

    fn disk_space(&self) -> Result<DiskSpace, StorageError> {
        Ok(DiskSpace { size: u64::MAX, free: u64::MAX })
    }
}

/// Returns as many of the ops as the limit allows, at least one.
fn fitting<'a>(ops: impl Iterator<Item = &'a StoredOp>, limit: BatchLimit) -> Vec<StoredOp> {
    let mut room = limit.room();
    ops.take_while(|op| room.takes(op.bytes.len())).cloned().collect()
}

impl KeyStates for MemoryStorage {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        Ok(self.read().state.keys.get(key).cloned().unwrap_or_default())
    }
}

impl MemoryState {
    /// The keys after `after`, with their siblings.
    fn after(&self, after: Option<&str>) -> impl Iterator<Item = (&Key, &Siblings)> {
        self.keys.range::<str, _>((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
    }
}

impl Snapshot for MemoryState {
    fn vector(&self) -> &VersionVector {
        &self.checkpoint.vector
    }

    fn siblings(&self, key: &str) -> Result<Siblings, StorageError> {
        Ok(self.keys.get(key).cloned().unwrap_or_default())
    }

    fn keys(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<Vec<(String, Siblings)>, StorageError> {
        let keys = self.after(after).filter(|(key, _)| key.starts_with(prefix));
        Ok(keys.take(limit).map(|(key, siblings)| (key.to_string(), siblings.clone())).collect())
    }

    fn chunk(&self, after: Option<&str>, limit: BatchLimit) -> Result<KeyChunk, StorageError> {
        let mut chunk = KeyChunk::default();
        let mut room = limit.room();
        for (key, siblings) in self.after(after) {
            let bytes = format::siblings::encode(siblings);
            if !room.takes(key.len() + bytes.len()) {
                return Ok(chunk);
            }
            chunk.keys.push((key.to_string(), bytes.into()));
        }
        chunk.is_last = true;
        Ok(chunk)
    }

    fn removals(&self, through: Removal, limit: usize) -> Result<Vec<Key>, StorageError> {
        let all = self.keys.iter().filter_map(|(key, siblings)| Some((siblings.summary().removal?, key)));
        let mut due: Vec<_> =
            all.filter(|(removal, _)| removal.writer == through.writer && *removal <= through).collect();
        due.sort();
        Ok(due.into_iter().take(limit).map(|(_, key)| key.clone()).collect())
    }

    fn conflicts(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<(String, Siblings)>, StorageError> {
        let mut keys = self.keys(prefix, after, usize::MAX)?;
        keys.retain(|(_, siblings)| siblings.value_count() > 1);
        keys.truncate(limit);
        Ok(keys)
    }
}
