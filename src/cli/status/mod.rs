//! `causeway status`: shows the findings, and the whole cluster as one node knows it.

mod findings;
mod view;

use std::path::PathBuf;

use causeway_client::{RawRequest, RawResponse};
use clap::Args;
use findings::FindingsAnswer;
use view::StatusAnswer;
pub(super) use view::age;

use super::client::{EVENTS, NodeClient, parse};
use super::failure::CliError;
use super::init::WrittenCluster;
use super::nodes::NodeAddresses;
use super::output::{self, BAD, WAITING, escaped};

/// Moves the cursor to the upper left corner, and clears everything after it.
const CLEAR: &[u8] = b"\x1b[H\x1b[J";

/// The width at which findings are wrapped on a terminal. In a pipe, they are not wrapped, so that `grep` finds a whole message.
const TERMINAL_COLUMNS: usize = 80;

#[derive(Clone, Debug, Args)]
pub struct StatusArgs {
    /// Shows the state again whenever it has changed
    #[arg(long)]
    watch: bool,
    /// Exits with 1 if there is any finding
    #[arg(long, conflicts_with = "watch")]
    check: bool,
    /// Lets --check pass in spite of findings of these kinds, such as conflicts
    #[arg(long, value_name = "KINDS", value_delimiter = ',', requires = "check")]
    ignore: Vec<String>,
    /// Also lists the findings that have ended, and the changes of the primary, since the node's start
    #[arg(long, conflicts_with = "json")]
    history: bool,
    /// Prints the nodes' reports in JSON, without the findings; with --watch, one line for each change
    #[arg(long)]
    json: bool,
    /// Shows each shard of the set, or the cluster, in this directory of 'causeway init'
    #[arg(long, conflicts_with = "watch")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    nodes: NodeAddresses,
}

pub(super) async fn run(status: &StatusArgs) -> Result<(), CliError> {
    if let Some(dir) = &status.dir {
        return show_set(status, &WrittenCluster::read_all(dir)?).await;
    }
    let client = NodeClient::new(&status.nodes)?;
    if status.watch { watch(status, &client).await } else { show_once(status, &client).await }
}

/// Shows all shards, even if some fail. The exit code is that of the worst.
async fn show_set(status: &StatusArgs, shards: &[WrittenCluster]) -> Result<(), CliError> {
    let mut problems = Vec::new();
    let mut have_all_responded = true;
    for (index, shard) in shards.iter().enumerate() {
        let name = escaped(shard.name());
        if !status.json {
            // The exit code must show a failure, even if the output is closed.
            let _ = output::line(format_args!("{}== {name}", if index == 0 { "" } else { "\n" }));
        }
        match show_once(status, &NodeClient::of_written(shard)?).await {
            Ok(()) | Err(CliError::Closed) => {}
            Err(error) => {
                let has_responded = matches!(error, CliError::Negative(_));
                if !has_responded && !status.json {
                    let _ =
                        output::line(format_args!("{BAD}The state is unknown: {}{BAD:#}", escaped(&error.to_string())));
                }
                have_all_responded &= has_responded;
                problems.push(format!("{name}: {error}"));
            }
        }
    }
    match (problems.is_empty(), have_all_responded) {
        (true, _) => Ok(()),
        (false, true) => Err(CliError::Negative(problems.join("; "))),
        (false, false) => Err(CliError::Failed(problems.join("; "))),
    }
}

async fn show_once(status: &StatusArgs, client: &NodeClient) -> Result<(), CliError> {
    let answer = client.ask(&RawRequest::get("/cluster")).await?;
    let cluster: StatusAnswer = parse(&answer)?;
    if status.json && !status.check {
        return output::bytes(answer.body());
    }
    let findings = fetch_findings(status, &client.only(&answer.node)).await;
    let printed = match status.json {
        true => output::bytes(answer.body()),
        false => output::line(report(&findings, &cluster)),
    };
    // Check the findings before returning `printed`: a closed output leads to exit code 0, which would hide a finding.
    if status.check {
        let findings = findings?;
        findings.unknown_kinds(&status.ignore).iter().for_each(output::note);
        findings.check(&status.ignore)?;
    }
    printed
}

async fn fetch_findings(status: &StatusArgs, client: &NodeClient) -> Result<FindingsAnswer, CliError> {
    let request = RawRequest::get("/findings");
    let request = if status.history { request.query("history", "true") } else { request };
    client.fetch(&request).await
}

/// Returns the text to print: first the findings, or the error that prevented fetching them, and then the tables about the cluster.
fn report(findings: &Result<FindingsAnswer, CliError>, cluster: &StatusAnswer) -> String {
    let verdict = match findings {
        Ok(findings) => findings.shown(if output::is_terminal() { TERMINAL_COLUMNS } else { usize::MAX }),
        Err(error) => format!("{WAITING}The cluster's health is unknown: {}{WAITING:#}", escaped(&error.to_string())),
    };
    format!("{verdict}\n\n{cluster}")
}

async fn watch(status: &StatusArgs, client: &NodeClient) -> Result<(), CliError> {
    let request = RawRequest::get("/cluster/events");
    let mut events = client.stream(&request, EVENTS).await?;
    loop {
        let node = events.node.clone();
        show(status, &client.only(&node), events).await?;
        output::note(format_args!("{node}: the connection was lost; trying again"));
        // Try the node that has just disconnected first, and then the others. Any node will do, because each reports on the whole
        // cluster.
        let mut client = client.clone();
        client.nodes.insert(0, node);
        events = client.reconnect(&request).await?;
    }
}

async fn show(status: &StatusArgs, client: &NodeClient, mut events: RawResponse) -> Result<(), CliError> {
    // New events can arrive while `print` fetches the findings. The channel keeps only the newest, so the tables don't fall behind.
    let (sender, mut newest) = tokio::sync::watch::channel(String::new());
    let receive = async move {
        while let Ok(Some(event)) = events.event().await {
            if event.name != "cluster" {
                continue;
            }
            if status.json {
                output::line(event.data)?;
            } else {
                sender.send_replace(event.data);
            }
        }
        Ok(())
    };
    let print = async {
        while newest.changed().await.is_ok() {
            let findings = fetch_findings(status, client).await;
            let cluster = serde_json::from_str(&newest.borrow_and_update()).map_err(CliError::bad_json)?;
            if output::is_terminal() {
                output::bytes(CLEAR)?;
            }
            output::line(format_args!("{}\n", report(&findings, &cluster)))?;
        }
        Ok(())
    };
    tokio::try_join!(receive, print).map(drop)
}
