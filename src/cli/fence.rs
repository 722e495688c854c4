//! `causeway fence`: makes all nodes of a cluster, or of a set of shards, reject writes.

use std::collections::BTreeSet;
use std::path::PathBuf;

use causeway_client::RawRequest;
use clap::Args;
use futures_util::future::join_all;
use itertools::Itertools;
use serde::Deserialize;
use serde_json::json;

use super::client::NodeClient;
use super::failure::CliError;
use super::init::WrittenCluster;
use super::nodes::NodeAddresses;
use super::output::{self, counted, escaped};

#[derive(Clone, Debug, Args)]
pub struct FenceArgs {
    /// Removes the fence: the nodes accept writes again
    #[arg(long)]
    undo: bool,
    /// Takes the nodes, the CA and the token from this directory of 'causeway init', for a cluster or a set of shards
    #[arg(long)]
    dir: Option<PathBuf>,
    #[command(flatten)]
    nodes: NodeAddresses,
}

#[derive(Deserialize)]
struct FencedNode {
    node: u32,
    cluster: String,
    peers: Vec<ListedNode>,
}

#[derive(Deserialize)]
struct ListedNode {
    /// `None` until the peer has responded.
    node: Option<u32>,
    address: String,
}

pub(super) async fn run(fence: &FenceArgs) -> Result<(), CliError> {
    let clients = match &fence.dir {
        Some(dir) => WrittenCluster::read_all(dir)?.iter().map(NodeClient::of_written).try_collect()?,
        None => vec![NodeClient::new(&fence.nodes)?],
    };
    let nodes = Vec::from_iter(clients.iter().flat_map(|client| client.nodes.iter().map(|node| client.only(node))));
    let outcomes = join_all(nodes.iter().map(|node| set(node, !fence.undo))).await;
    let (changed, failures): (Vec<_>, Vec<_>) = outcomes.into_iter().partition_result();
    let mut problems = Vec::from_iter(failures.iter().map(|error| escaped(&error.to_string())));
    let done = BTreeSet::from_iter(changed.iter().map(|node| (&node.cluster, node.node)));
    if problems.is_empty() {
        // A node that was not named would go on as before.
        for FencedNode { cluster, peers, .. } in changed.iter().unique_by(|node| &node.cluster) {
            let others = peers.iter().filter(|peer| peer.node.is_none_or(|node| !done.contains(&(cluster, node))));
            problems.extend(others.map(|peer| format!("--node lacks the peer at {}", escaped(&peer.address))));
        }
    }
    let state = if fence.undo { "not fenced" } else { "fenced" };
    let summary = format!("{} {state}", counted(done.len() as u64, "node"));
    if problems.is_empty() {
        return output::line(summary);
    }
    Err(CliError::Negative(format!("only {summary}; repeat the command for the others: {}", problems.join("; "))))
}

async fn set(node: &NodeClient, is_fenced: bool) -> Result<FencedNode, CliError> {
    let identity = node.fetch(&RawRequest::get("/status")).await?;
    node.ask(&RawRequest::json("PUT", "/fence", &json!({"fenced": is_fenced}))).await?;
    Ok(identity)
}
