//! `causeway members`: compares the nodes' lists of members.

mod view;

use causeway_client::RawRequest;
use clap::Args;
use view::MembersAnswer;

use super::client::NodeClient;
use super::failure::CliError;
use super::nodes::NodeAddresses;
use super::output::{self, counted};

/// The arguments of `causeway members`.
#[derive(Clone, Debug, Args)]
pub struct MembersArgs {
    /// Prints one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    nodes: NodeAddresses,
}

pub(super) async fn run(members: &MembersArgs) -> Result<(), CliError> {
    let client = NodeClient::new(&members.nodes)?;
    let cluster: MembersAnswer = client.fetch(&RawRequest::get("/cluster")).await?;
    let disagreements = cluster.disagreements();
    match members.json {
        true => output::line(cluster.report(&disagreements))?,
        false => output::line(cluster.shown(&disagreements))?,
    }
    let mut problems = Vec::new();
    if !disagreements.is_empty() {
        problems.push(format!("the nodes disagree: {}", counted(disagreements.len() as u64, "difference")));
    }
    problems.extend(cluster.never_answered().iter().map(|node| format!("{node} has never answered")));
    if problems.is_empty() { Ok(()) } else { Err(CliError::Negative(problems.join("; "))) }
}
