//! `causeway status`: shows the whole cluster as one node knows it.

mod view;

use causeway_client::{RawRequest, RawResponse};
use clap::Args;

use super::client::{EVENTS, NodeClient, parse};
use super::failure::CommandError;
use super::nodes::{NodeAddresses, NodeLookup};
use super::output;
use view::StatusAnswer;
pub(super) use view::age;

/// Moves the cursor to the upper left corner, and clears everything after it.
const CLEAR: &[u8] = b"\x1b[H\x1b[J";

/// The arguments of `causeway status`.
#[derive(Clone, Debug, Args)]
pub struct StatusArgs {
    /// Shows the state again whenever it has changed
    #[arg(long)]
    watch: bool,
    /// Prints the node's answer in JSON; with --watch, one line for each change
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    nodes: NodeAddresses,
}

pub(super) async fn run(status: &StatusArgs, own: NodeLookup<'_>) -> Result<(), CommandError> {
    let client = NodeClient::new(&status.nodes, own)?;
    if status.watch {
        return watch(status, &client).await;
    }
    let answer = client.ask(&RawRequest::get("/cluster")).await?;
    let cluster: StatusAnswer = parse(&answer)?;
    match status.json {
        true => output::raw_line(answer.body()),
        false => output::line(cluster),
    }
}

async fn watch(status: &StatusArgs, client: &NodeClient) -> Result<(), CommandError> {
    let request = RawRequest::get("/cluster/events");
    let mut events = client.stream(&request, EVENTS).await?;
    loop {
        let node = events.node.clone();
        show(status, events).await?;
        output::note(format_args!("{node}: the connection was lost; trying again"));
        // Ask the last node first, then the others: each of them knows the whole cluster.
        let mut client = client.clone();
        client.nodes.insert(0, node);
        events = client.reconnect(&request).await?;
    }
}

async fn show(status: &StatusArgs, mut events: RawResponse) -> Result<(), CommandError> {
    while let Ok(Some(event)) = events.event().await {
        if event.name != "cluster" {
            continue;
        }
        if status.json {
            output::line(event.data)?;
            continue;
        }
        let cluster: StatusAnswer = serde_json::from_str(&event.data).map_err(CommandError::bad_json)?;
        if output::is_terminal() {
            output::bytes(CLEAR)?;
        }
        output::line(format_args!("{cluster}\n"))?;
    }
    Ok(())
}
