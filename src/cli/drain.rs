//! `causeway drain`: makes a node reject writes, and waits until every other configured node has all its data.

use std::time::{Duration, Instant};

use causeway_client::{RawRequest, RawResponse};
use clap::Args;
use serde::Deserialize;
use serde_json::json;

use super::client::{NodeClient, parse};
use super::failure::CliError;
use super::nodes::NodeAddresses;
use super::output::{self, counted, shown};
use super::session::seconds;

/// The pause between two polls of the drain's progress.
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, Args)]
pub struct DrainArgs {
    /// Ends the draining: the node accepts writes again
    #[arg(long)]
    undo: bool,
    /// How long to wait until the other nodes have all data
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = seconds)]
    wait: f64,
    /// Prints the node's response in JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    nodes: NodeAddresses,
}

#[derive(Clone, Debug, Deserialize)]
struct DrainState {
    node: u32,
    drain: Option<DrainAnswer>,
}

#[derive(Clone, Debug, Deserialize)]
struct DrainAnswer {
    done: bool,
    writes_under_way: u64,
    behind: Vec<LaggingPeer>,
}

#[derive(Clone, Debug, Deserialize)]
struct LaggingPeer {
    node: Option<u32>,
    address: String,
    ops: Option<u64>,
    away_since: Option<String>,
    why: Option<String>,
}

pub(super) async fn run(drain: &DrainArgs) -> Result<(), CliError> {
    let client = NodeClient::new(&drain.nodes)?;
    if client.nodes.len() != 1 {
        return Err(CliError::Usage("drain needs exactly one node: name one, with --node or in CAUSEWAY_NODE".into()));
    }
    let answer = client.ask(&RawRequest::json("PUT", "/draining", &json!({"draining": !drain.undo}))).await?;
    if drain.undo {
        let DrainState { node, .. } = parse(&answer)?;
        return print(drain, &answer, format_args!("node {node} accepts writes"));
    }
    let deadline = Instant::now() + Duration::from_secs_f64(drain.wait);
    let (answer, state) = wait(&client, answer, deadline).await?;
    let id = state.node;
    match why_not(&state) {
        None => {
            let done = "every other configured node has all its data";
            print(drain, &answer, format_args!("node {id} is drained: {done}; it can be stopped and removed"))
        }
        Some(why) => {
            if drain.json {
                print(drain, &answer, "")?;
            }
            Err(CliError::Negative(format!(
                "node {id} is not drained: {why}. It still rejects writes; drain again to wait longer, or use --undo"
            )))
        }
    }
}

/// Polls the node until it is drained, the deadline has passed, or waiting can't help.
async fn wait(
    client: &NodeClient,
    mut answer: RawResponse,
    deadline: Instant,
) -> Result<(RawResponse, DrainState), CliError> {
    let mut last_reason = String::new();
    loop {
        let state: DrainState = parse(&answer)?;
        let Some(why) = why_not(&state) else { return Ok((answer, state)) };
        let never = state.drain.as_ref().is_none_or(|drain| drain.behind.is_empty() && drain.writes_under_way == 0);
        let now = Instant::now();
        if never || now >= deadline {
            return Ok((answer, state));
        }
        if last_reason != why {
            output::progress(format_args!("not yet: {why}"));
            last_reason = why;
        }
        tokio::time::sleep(PAUSE.min(deadline - now)).await;
        answer = client.ask(&RawRequest::get("/draining")).await?;
    }
}

/// Returns why the node can't be removed yet, or `None` if it can.
fn why_not(state: &DrainState) -> Option<String> {
    let Some(drain) = &state.drain else {
        return Some("it was restarted, or another client has ended the draining".to_owned());
    };
    match (drain.done, &drain.behind[..]) {
        (true, _) => None,
        (false, []) if drain.writes_under_way > 0 => {
            Some(format!("{} in progress", counted(drain.writes_under_way, "write")))
        }
        (false, []) => Some("there is no other node in its list, so no other node has its data".to_owned()),
        (false, behind) => Some(behind.iter().map(lacks).collect::<Vec<_>>().join("; ")),
    }
}

fn lacks(behind: &LaggingPeer) -> String {
    let address = shown(&behind.address);
    let who = behind.node.map_or(format!("the node at {address}"), |node| format!("node {node} ({address})"));
    let what = match behind.ops {
        None => "has never reported its progress".to_owned(),
        Some(0) => "had all of it".to_owned(),
        Some(ops) => format!("lacks {}", counted(ops, "op")),
    };
    let why = behind.why.as_deref().map_or(String::new(), |why| format!(": {}", output::escaped(why)));
    match &behind.away_since {
        None => format!("{who} {what}"),
        Some(since) => format!("{who} {what} and has not responded since {}{why}", shown(since)),
    }
}

fn print(drain: &DrainArgs, answer: &RawResponse, text: impl std::fmt::Display) -> Result<(), CliError> {
    match drain.json {
        true => output::bytes(answer.body()),
        false => output::line(text),
    }
}
