//! `causeway receipt`: shows which nodes have a write.

use causeway_client::RawRequest;
use clap::Args;
use serde::Deserialize;

use super::client::{NodeClient, parse};
use super::failure::CliError;
use super::nodes::NodeAddresses;
use super::output::{self, BAD, GOOD, Table, styled};

#[derive(Clone, Debug, Args)]
pub struct ReceiptArgs {
    /// The write's dot, as `set` prints it
    dot: String,
    /// Prints the node's response in JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    nodes: NodeAddresses,
}

#[derive(Deserialize)]
struct ReceiptAnswer {
    nodes: Vec<ReceiptNode>,
}

#[derive(Deserialize)]
struct ReceiptNode {
    node: Option<u32>,
    address: Option<String>,
    has: Option<bool>,
    visible_at: Option<String>,
    blocked_by: Option<BlockedReason>,
}

#[derive(Deserialize)]
struct BlockedReason {
    detail: String,
}

pub(super) async fn run(receipt: &ReceiptArgs) -> Result<(), CliError> {
    let client = NodeClient::new(&receipt.nodes)?;
    let answer = client.ask(&RawRequest::get("/writes").segment(&receipt.dot)).await?;
    if receipt.json {
        return output::bytes(answer.body());
    }
    let ReceiptAnswer { nodes } = parse(&answer)?;
    let mut table = Table::new(&["NODE", "HAS IT", "VISIBLE AT", "WHY NOT"]);
    for ReceiptNode { node, address, has, visible_at, blocked_by } in nodes {
        let name = node.map(|node| node.to_string()).or(address).unwrap_or_default();
        let has = match has {
            Some(true) => styled("yes", GOOD),
            Some(false) => styled("no", BAD),
            None => "unknown".into(),
        };
        let why = blocked_by.map(|blocked| output::escaped(&blocked.detail)).unwrap_or_default();
        table.row(vec![name.into(), has, visible_at.unwrap_or_default().into(), why.into()]);
    }
    output::line(table)
}
