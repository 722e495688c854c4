//! The state builder of the store in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{MemoryDisk, MemoryState, MemoryStorage};
use crate::format;
use crate::replica::{Checkpoint, IncomingState, InstalledState, Key, Siblings};
use crate::storage::{LogHold, MergeBase, PeerState, StateBuilder, StorageError};

pub(super) struct MemoryStateBuilder {
    store: MemoryStorage,
    number: u64,
    /// This node's state when the transfer began; `None` if only its log is merged.
    own: Option<Arc<MemoryState>>,
    hold: LogHold,
    keys: BTreeMap<Key, Siblings>,
    incoming: IncomingState,
}

impl MemoryStateBuilder {
    pub(super) fn begin(
        store: &MemoryStorage,
        number: u64,
        peer: PeerState,
        basis: MergeBase,
    ) -> Result<Self, StorageError> {
        let disk = store.read();
        let (own, ancestry) = (disk.state.clone(), disk.ancestry.clone());
        let Checkpoint { position, vector, .. } = &own.checkpoint;
        let incoming = match basis {
            MergeBase::State => IncomingState::new(vector, *position, ancestry, peer),
            MergeBase::Log => IncomingState::on_log(&disk.floor, *position, ancestry, peer)?,
        };
        let hold = store.holds.hold(|| incoming.position());
        let own = (basis == MergeBase::State).then_some(own);
        Ok(Self { store: store.clone(), number, own, hold, keys: BTreeMap::new(), incoming })
    }

    /// Returns the keys and what the replica installs, if this is the store's last builder and has caught up.
    pub(super) fn finish(
        self,
        store: &MemoryStorage,
        disk: &MemoryDisk,
    ) -> Result<(BTreeMap<Key, Siblings>, InstalledState), StorageError> {
        if !Arc::ptr_eq(&self.store.disk, &store.disk) || self.number != disk.transfers {
            return Err(StorageError::Engine("a newer state transfer has replaced this one".to_owned()));
        }
        if self.incoming.position() != disk.state.checkpoint.position {
            return Err(StorageError::Engine("a commit ran during the installation of a state".to_owned()));
        }
        let installed = self.incoming.installed(&disk.state.checkpoint, &disk.floor)?;
        Ok((self.keys, installed))
    }
}

impl StateBuilder for MemoryStateBuilder {
    fn put(&mut self, keys: Vec<(Key, Siblings)>, through: Option<&str>) -> Result<(), StorageError> {
        self.incoming.check(&keys, through)?;
        let through_before = self.incoming.through().map(str::to_owned);
        let own = self.own.clone();
        let own = own.iter().flat_map(|own| own.after(through_before.as_deref()));
        let own = own.take_while(|(key, _)| through.is_none_or(|through| &***key <= through));
        let own = own.map(|(key, siblings)| Ok((key.clone(), siblings.clone())));
        let built = &mut self.keys;
        let keep = |key, siblings| {
            built.insert(key, siblings);
            Ok(())
        };
        self.incoming.merge(own, keys, through, keep)
    }

    fn replay_log(&mut self) -> Result<u64, StorageError> {
        self.incoming.check_whole()?;
        let disk = self.store.read();
        let mut replayed = 0;
        for op in disk.log.retained_after(self.incoming.position()) {
            replayed += 1;
            let position = op.position;
            let op = format::op::decode(&op.bytes).map_err(|error| StorageError::damaged(op.dot, error))?;
            self.incoming.check_follows(&op)?;
            for entry in &op.entries {
                let mut siblings = self.keys.remove(&entry.key).unwrap_or_default();
                self.incoming.apply(position, &op, entry, &mut siblings);
                if !siblings.is_empty() {
                    self.keys.insert(entry.key.clone(), siblings);
                }
            }
            self.incoming.advance(&op);
        }
        let reached = disk.state.checkpoint.position;
        drop(disk);
        self.incoming.reached(reached);
        self.hold = self.store.holds.hold(|| reached);
        Ok(replayed)
    }
}
