//! Asks one node for the ops that a version vector does not include yet.

use std::time::Duration;

use causeway_client::RawRequest;
use causeway_protocol::causality::{CausalContext, VersionVector, WallMs};
use causeway_protocol::format::context;
use causeway_protocol::format::fetched_ops::{CONTENT_TYPE, FetchedOps};
use causeway_storage::backup::archive::ArchiveWriter;
use tokio::time::timeout;

use crate::client::{NodeClient, TIMEOUT, of_type};
use crate::failure::CliError;

/// Returns the response of the first node that accepts a connection, and that node's URL. The node must belong to `cluster`.
pub(crate) async fn fetch_ops(
    client: &NodeClient,
    cluster: Option<&str>,
    after: Option<&VersionVector>,
) -> Result<(FetchedOps, String), CliError> {
    fetch(client, cluster, &ops_request(after)).await
}

/// Like [`fetch_ops`], for the ops after the end of an archive.
///
/// If the archive has a complete backup and a *horizon*, the request also reports that horizon to the node. The horizon is the time
/// up to which the archive has the writes of a majority of the members. The reported horizon is durable, because
/// `ArchiveWriter::end` covers only data that is on the disk.
pub(super) async fn fetch_ops_as_agent(
    client: &NodeClient,
    archive: &ArchiveWriter,
) -> Result<(FetchedOps, String), CliError> {
    let end = archive.end();
    let mut request = ops_request(end.map(|end| &end.start.vector));
    if let Some(end) = end.filter(|end| end.backup.is_some() && end.start.horizon != WallMs(0)) {
        request = request.header("causeway-backup-horizon", end.start.horizon.0.to_string());
    }
    fetch(client, archive.cluster().as_deref(), &request).await
}

fn ops_request(after: Option<&VersionVector>) -> RawRequest {
    let request = RawRequest::get("/backup/ops").stream();
    match after {
        Some(after) => request.header("causal-context", context::encode(&CausalContext::of_state(after.clone()))),
        None => request,
    }
}

async fn fetch(
    client: &NodeClient,
    cluster: Option<&str>,
    request: &RawRequest,
) -> Result<(FetchedOps, String), CliError> {
    let mut answer = of_type(client.ask(request).await?, CONTENT_TYPE)?;
    let node = answer.node.clone();
    let interrupted = || CliError::Failed(format!("{node}: the response was interrupted"));
    let mut body = Vec::new();
    while let Some(chunk) = timeout(TIMEOUT, answer.chunk()).await.ok().and_then(Result::ok).ok_or_else(interrupted)? {
        body.extend_from_slice(&chunk);
    }
    let fetched = FetchedOps::decode(&body).map_err(|error| CliError::bad_answer(&answer, error))?;
    match cluster.filter(|cluster| *cluster != fetched.cluster) {
        None => Ok((fetched, node)),
        Some(cluster) => Err(CliError::Usage(format!(
            "{node} belongs to the cluster '{}', and the archive to '{cluster}': choose another directory or node",
            fetched.cluster
        ))),
    }
}

/// The pause before the next request, after a node has sent all its ops. The archive stores the ops of each response as one unit, so
/// this is also the precision of `restore --until`.
pub(crate) const FETCH_PAUSE: Duration = Duration::from_millis(250);
