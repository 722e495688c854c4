//! `causeway bootstrap` and `causeway reset-cluster-id`. They override the checks that keep a node out of service if it has no data
//! yet, or has the data of another cluster.

use std::path::PathBuf;

use causeway_client::RawRequest;
use causeway_storage::backup::BackupError;
use clap::Args;
use serde::Deserialize;

use super::client::{NodeClient, parse};
use super::config::{self, ConfigSources};
use super::failure::CliError;
use super::nodes::NodeAddresses;
use super::output;

#[derive(Clone, Debug, Args)]
pub struct BootstrapArgs {
    #[command(flatten)]
    nodes: NodeAddresses,
}

#[derive(Deserialize)]
struct BootstrapAnswer {
    node: u32,
    was_loading: bool,
}

pub(super) async fn run(bootstrap: &BootstrapArgs) -> Result<(), CliError> {
    let client = NodeClient::new(&bootstrap.nodes)?;
    if client.nodes.len() != 1 {
        return Err(CliError::Usage(
            "bootstrap needs exactly one node: name one, with --node or in CAUSEWAY_NODE".into(),
        ));
    }
    let BootstrapAnswer { node, was_loading } =
        parse(&client.ask(&RawRequest::bytes("POST", "/bootstrap", Vec::new())).await?)?;
    let state = if was_loading { "has stopped loading, and serves the data that it has" } else { "was not loading" };
    output::line(format_args!("node {node} {state}"))
}

#[derive(Clone, Debug, Args)]
pub struct ResetClusterIdArgs {
    /// The data directory of the stopped node [default: that of the node's settings]
    #[arg(long, value_name = "DIR", env = "CAUSEWAY_DATA_DIR", hide_env_values = true)]
    data_dir: Option<PathBuf>,
}

pub(super) fn reset_cluster_id(reset: &ResetClusterIdArgs) -> Result<(), CliError> {
    let data_dir = match &reset.data_dir {
        Some(data_dir) => data_dir.clone(),
        None => {
            let configured = config::load_directory(&ConfigSources::of_process(None));
            let missing = CliError::Usage("give --data-dir, or the node's settings with CAUSEWAY_CONFIG".to_owned());
            configured.map_err(|problems| CliError::Usage(problems.to_string()))?.data_dir.ok_or(missing)?
        }
    };
    let dropped = causeway_storage::reset_cluster_id(&data_dir).map_err(BackupError::from)?;
    let before = dropped.map_or("had no cluster id".to_owned(), |id| format!("no longer has the cluster id {id}"));
    output::line(format_args!(
        "{} {before}: its node merges its data with that of the peers that it reaches",
        data_dir.display()
    ))
}
