//! `causeway status`: shows the whole cluster as one node knows it.

mod clock;
mod view;

use causeway_client::{RawRequest, RawResponse};
use clap::Args;
use clock::StatusClock;
use view::StatusAnswer;
pub(super) use view::age;

use super::client::{EVENTS, NodeClient, parse};
use super::failure::CliError;
use super::nodes::NodeAddresses;
use super::output::{self, BAD};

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

pub(super) async fn run(status: &StatusArgs) -> Result<(), CliError> {
    let client = NodeClient::new(&status.nodes)?;
    if status.watch {
        return watch(status, &client).await;
    }
    let answer = client.ask(&RawRequest::get("/cluster")).await?;
    let cluster: StatusAnswer = parse(&answer)?;
    match status.json {
        true => output::raw_line(answer.body()),
        false => output::line(report(&client.only(&answer.node), &cluster).await),
    }
}

/// Returns the tables, and a warning if the clock of the asked node is wrong.
async fn report(client: &NodeClient, cluster: &StatusAnswer) -> String {
    // An older node does not report its clock.
    let clock: Option<StatusClock> = client.fetch(&RawRequest::get("/status")).await.ok();
    match clock.and_then(|clock| clock.warning()) {
        Some(warning) => format!("{cluster}\n\n{BAD}{warning}{BAD:#}"),
        None => cluster.to_string(),
    }
}

async fn watch(status: &StatusArgs, client: &NodeClient) -> Result<(), CliError> {
    let request = RawRequest::get("/cluster/events");
    let mut events = client.stream(&request, EVENTS).await?;
    loop {
        let node = events.node.clone();
        show(status, &client.only(&node), events).await?;
        output::note(format_args!("{node}: the connection was lost; trying again"));
        // Ask the last node first, then the others: each of them knows the whole cluster.
        let mut client = client.clone();
        client.nodes.insert(0, node);
        events = client.reconnect(&request).await?;
    }
}

async fn show(status: &StatusArgs, client: &NodeClient, mut events: RawResponse) -> Result<(), CliError> {
    while let Ok(Some(event)) = events.event().await {
        if event.name != "cluster" {
            continue;
        }
        if status.json {
            output::line(event.data)?;
            continue;
        }
        let cluster: StatusAnswer = serde_json::from_str(&event.data).map_err(CliError::bad_json)?;
        let report = report(client, &cluster).await;
        if output::is_terminal() {
            output::bytes(CLEAR)?;
        }
        output::line(format_args!("{report}\n"))?;
    }
    Ok(())
}
