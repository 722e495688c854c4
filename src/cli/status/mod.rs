//! `causeway status`: shows the whole cluster as one node knows it.

mod view;

use std::time::Duration;

use causeway_client::{RawRequest, RawResponse};
use clap::Args;
use serde::Deserialize;
pub(super) use view::age;
use view::{StatusAnswer, duration};

use super::client::{EVENTS, NodeClient, parse};
use super::failure::CliError;
use super::nodes::NodeAddresses;
use super::output::{self, BAD};

/// Moves the cursor to the upper left corner, and clears everything after it.
const CLEAR: &[u8] = b"\x1b[H\x1b[J";

/// Nodes accept this difference between their clocks.
const TOLERANCE: Duration = Duration::from_secs(60);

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

/// The node's clock in the answer of `GET /status`.
#[derive(Deserialize)]
struct StatusClock {
    node: u32,
    clock_offset_seconds: f64,
    clocks_agreed: bool,
}

impl StatusClock {
    fn warning(&self) -> Option<String> {
        let Self { node, clock_offset_seconds, clocks_agreed } = *self;
        let offset = Duration::try_from_secs_f64(clock_offset_seconds.abs().round()).unwrap_or(Duration::MAX);
        let direction = if clock_offset_seconds > 0.0 { "ahead of" } else { "behind" };
        let wrong = format!("the clock of node {node} is {} {direction} the members' median", duration(offset));
        let alone = "no majority of clocks has agreed yet, so values expire by this node's own clock";
        match (offset > TOLERANCE, clocks_agreed) {
            (false, true) => None,
            (false, false) => Some(format!("node {node}: {alone}")),
            (true, true) => Some(format!("{wrong}: check the time service; values still expire by cluster time")),
            (true, false) => Some(format!("{wrong}: check the time service; {alone}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_clock_is_reported_with_its_effect() {
        let warning = |clock_offset_seconds, clocks_agreed| {
            StatusClock { node: 1, clock_offset_seconds, clocks_agreed }.warning().unwrap_or_default()
        };
        assert_eq!(warning(-59.0, true), "");
        let (ahead, behind) = (warning(7_199.9, true), warning(-90.0, false));
        assert!(ahead.contains("node 1 is 2 h ahead of") && ahead.ends_with("cluster time"), "{ahead}");
        assert!(behind.contains("90 s behind") && behind.ends_with("own clock"), "{behind}");
    }
}
