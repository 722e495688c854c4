//! Makes a store from a backup, and from the ops that have followed it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::format::backup::{BackupFrame, BackupHead};
use causeway_protocol::replica::{ClusterId, Op};

use super::{BackupCheck, BackupError, BackupSummary, by_origin, check, each_block, system_time};
use crate::{
    DirectoryBuilder, DiskOptions, DiskStorage, Snapshot, Storage, StorageError, StoreIdentity, TransferredState,
};

/// The data directory that a restore creates. It must be empty or missing, and is left that way after an error.
#[derive(Clone, Copy)]
pub struct RestoreTarget<'a> {
    pub directory: &'a Path,
    pub node: u32,
    pub cluster: RestoredCluster<'a>,
}

/// Chooses the cluster that the restored directory belongs to.
#[derive(Clone, Copy)]
pub enum RestoredCluster<'a> {
    OfBackup,
    /// The backup must come from the cluster with this name.
    Expected(&'a str),
    /// If the backup comes from a cluster with another name, the directory begins a new cluster with this name and a new id.
    Renamed(&'a str),
}

impl RestoredCluster<'_> {
    fn name_and_id(self, head: &BackupHead) -> Result<(String, Option<ClusterId>), BackupError> {
        match self {
            Self::Expected(name) if name != head.cluster => {
                Err(BackupError::OtherCluster { found: head.cluster.clone(), expected: name.to_owned() })
            }
            Self::Renamed(name) if name != head.cluster => {
                Ok((name.to_owned(), head.cluster_id.map(|id| id.renamed(name))))
            }
            _ => Ok((head.cluster.clone(), head.cluster_id)),
        }
    }
}

pub struct RestoredState {
    /// The backup's summary, but with the time, the version vector and the number of live keys as they are after the restore.
    pub summary: BackupSummary,
    /// How many keys have expired between the time of the restored state and now.
    pub expired_keys: u64,
    /// How many ops were replayed on top of the backup.
    pub ops: u64,
}

/// Makes a data directory from a backup file.
pub fn restore(file: &Path, target: RestoreTarget<'_>, now: WallMs) -> Result<RestoredState, BackupError> {
    // Checks only a regular file in advance. A pipe can be read only once, so any damage shows during the restore.
    if file.metadata().map_err(BackupError::file(file))?.is_file() {
        check(file)?;
    }
    Restoration::begin(file, target, DiskOptions::default(), |_| true)?.finish(now)
}

pub(super) struct Restoration {
    builder: DirectoryBuilder,
    summary: BackupSummary,
    cluster_id: Option<ClusterId>,
    /// Which ops the store has so far: its version vector, and the *ancestry* (for each incarnation, the ops of the same node's
    /// earlier incarnations on which it depends).
    state: TransferredState,
    /// The time that the restored state has reached, in [cluster time](causeway_protocol::replica::ClusterTime).
    pub(super) time: WallMs,
    ops: u64,
}

impl Restoration {
    /// Begins a restore, and adds the keys of the backup that `filter` accepts.
    pub(super) fn begin(
        file: &Path,
        target: RestoreTarget<'_>,
        options: DiskOptions,
        filter: impl Fn(&str) -> bool,
    ) -> Result<Self, BackupError> {
        let mut begun = None;
        let mut checked = BackupCheck::new(file);
        let mut add = |frame| {
            match (frame, &mut begun) {
                (BackupFrame::Head(head), _) => {
                    let (cluster, _) = target.cluster.name_and_id(&head)?;
                    let identity = StoreIdentity { cluster, node: NodeId(target.node) };
                    let state = TransferredState { vector: head.state.vector, ancestry: head.state.ancestry };
                    begun =
                        Some((DirectoryBuilder::begin(target.directory, &identity, state.clone(), options)?, state));
                }
                (BackupFrame::Keys(mut keys), Some((builder, _))) => {
                    keys.retain(|(address, _)| filter(&address.key));
                    builder.put(keys)?;
                }
                (BackupFrame::Keys(_), None) | (BackupFrame::End(_), _) => {}
            }
            Ok(())
        };
        each_block(file, |block| checked.add(block, &mut add))?;
        let time = checked.whole_head()?.taken;
        let (_, cluster_id) = target.cluster.name_and_id(checked.whole_head()?)?;
        let (builder, state) = begun.expect("a whole backup has a head");
        Ok(Self { builder, summary: checked.summary()?, cluster_id, state, time, ops: 0 })
    }

    /// Applies the next ops, and skips those that the backup already includes.
    pub(super) fn apply(&mut self, mut ops: Vec<Op>) -> Result<(), BackupError> {
        let TransferredState { vector, ancestry } = &mut self.state;
        ops.retain(|op| !ancestry.covers(vector, op.dot));
        for op in &ops {
            ancestry.insert(op.dot.origin, &op.parents);
            ancestry.advance(vector, op.dot);
        }
        self.ops += ops.len() as u64;
        Ok(self.builder.apply(ops)?)
    }

    pub(super) fn finish(self, now: WallMs) -> Result<RestoredState, BackupError> {
        let [then, keys] = self.builder.finish(self.cluster_id, [self.time, self.time.max(now)])?;
        let summary = BackupSummary {
            taken: system_time(self.time),
            vector: by_origin(&self.state.vector),
            keys,
            ..self.summary
        };
        Ok(RestoredState { summary, expired_keys: then.saturating_sub(keys), ops: self.ops })
    }

    pub(super) fn into_temporary(mut self, directory: &Path) -> Result<TemporaryState, BackupError> {
        Ok(TemporaryState {
            store: self.builder.open()?,
            _builder: self.builder,
            _directory: RemovedOnDrop(directory.to_owned()),
        })
    }
}

/// A restored store that deletes its files when it is dropped.
pub struct TemporaryState {
    store: DiskStorage,
    _builder: DirectoryBuilder,
    _directory: RemovedOnDrop,
}

struct RemovedOnDrop(PathBuf);

impl Drop for RemovedOnDrop {
    fn drop(&mut self) {
        // If this fails, the next `TemporaryState` in this directory removes the remaining files.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl TemporaryState {
    pub fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        self.store.snapshot()
    }
}
