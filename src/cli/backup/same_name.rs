//! Tells whether a node or a backup belongs to the same cluster as an earlier backup. The cluster's name is not enough, because most
//! clusters have the default name. So this module uses the backup's *first ops*: the earliest ops that it includes. Every node of
//! the backup's cluster has one of these ops, unless the node is empty.

use std::path::Path;

use causeway_protocol::format::backup::BackupHead;
use causeway_protocol::format::fetched_ops::OpSupply;
use causeway_storage::backup::archive::Archive;
use causeway_storage::backup::{first_ops, has_op};

use super::fetch::fetch_ops;
use crate::client::NodeClient;
use crate::failure::CliError;

/// Checks that the node belongs to the archive's cluster: it must have at least one of the earliest ops that the archive includes.
/// An archive without ops always passes. `client` must have only that one node.
pub(crate) async fn check_same_cluster(client: &NodeClient, archive: &Path) -> Result<(), CliError> {
    // Ignore errors of `first_ops`: a damaged archive must not prevent the backup agent from taking a new full backup.
    let first_ops = Archive::open(archive)?.first_ops().unwrap_or_default();
    for dot in &first_ops {
        let (answer, _) = fetch_ops(client, None, Some(&[*dot].into_iter().collect())).await?;
        if answer.supply != OpSupply::Behind {
            return Ok(());
        }
    }
    let why = "shares no write with the archive, so it is empty or belongs to another cluster: restore it, or choose another directory";
    if first_ops.is_empty() { Ok(()) } else { Err(CliError::Usage(format!("{} {why}", client.nodes[0]))) }
}

/// Whether two backups belong to one cluster: the newer includes one of the earliest ops of the older, or the older has no ops.
pub(super) fn continues(newer: &BackupHead, older: &BackupHead) -> bool {
    let first_ops = first_ops(older);
    first_ops.is_empty() || first_ops.iter().any(|dot| has_op(newer, *dot))
}
