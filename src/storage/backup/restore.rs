//! Makes a data directory from a backup.

use std::path::Path;

use causeway_protocol::causality::NodeId;

use super::{BackupCheck, BackupError, BackupRecord, BackupSummary, check, each_block};
use crate::{DirectoryBuilder, PeerState, StoreIdentity};

/// Makes the data directory of the node `node` from a backup, after it has checked the whole backup. With `cluster`,
/// the node belongs to this cluster instead of the backup's. The directory must be empty or missing.
pub fn restore(file: &Path, directory: &Path, node: u32, cluster: Option<&str>) -> Result<BackupSummary, BackupError> {
    let expected = check(file)?;
    let cluster = cluster.unwrap_or(&expected.cluster).to_owned();
    let identity = StoreIdentity { cluster, node: NodeId(node) };
    let mut restoring = None;
    let mut checked = BackupCheck::new(file);
    each_block(file, |block| {
        checked.add(block, |found| {
            match (found, &mut restoring) {
                (BackupRecord::Head(head), _) => {
                    let state = PeerState { vector: head.state.vector.clone(), ancestry: head.state.ancestry.clone() };
                    restoring = Some(DirectoryBuilder::begin(directory, &identity, state)?);
                }
                (BackupRecord::Keys(keys), Some(restoring)) => restoring.put(keys)?,
                (BackupRecord::Keys(_), None) => {}
            }
            Ok(())
        })
    })?;
    let summary = checked.finish()?;
    restoring.expect("a whole backup has a head").finish()?;
    Ok(summary)
}
