//! Counts the instructions of whole requests with valgrind on the release binary, with and without traces.
//!
//! The server runs twice. The second time, it answers three times as many requests of one connection. The difference is
//! the cost of these requests. It includes background work (ticks, a sync), so the last digits vary.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use causeway_testkit::free_port;

use crate::client;
use crate::instructions::{COUNTING, instructions_in};
use crate::load::{Keys, Request};
use crate::systems::causeway::Launch;

const TIMES: u64 = 1_000;

/// The shares of requests that are traced.
const TRACES: [(&str, Option<f64>); 2] = [("no traces", None), ("1 % of requests", Some(0.01))];

/// The name of each request, and its body if it is a write.
const REQUESTS: [(&str, Option<&str>); 5] = [
    ("read", None),
    ("write", Some(r#"{"values":{"k":"value"}}"#)),
    ("write-with-ttl", Some(r#"{"values":{"k":"value"},"ttl":3600}"#)),
    ("touch", Some(r#"{"touch":["k"],"ttl":3600}"#)),
    ("add", Some(r#"{"add":{"n":1}}"#)),
];

/// Prints a line for each kind of request, or for those that `only` names.
pub fn count_all(binary: &Path, only: &[String]) -> Result<()> {
    let names = REQUESTS.map(|(name, _)| name);
    for name in only {
        ensure!(names.contains(&name.as_str()), "there is no request '{name}'; choose from {}", names.join(", "));
    }
    println!("\n| request | traces | instructions | of those without |\n| --- | --- | ---: | ---: |");
    for (name, body) in REQUESTS.into_iter().filter(|(name, _)| only.is_empty() || only.iter().any(|only| only == name))
    {
        let request = match body {
            None => client::request("GET", "/read?key=k", "", ""),
            Some(body) => client::request("PATCH", "/set", "", body),
        };
        let mut without = None;
        for (traces, share) in TRACES {
            let more = count(binary, share, &request, 3 * TIMES)?;
            let less = count(binary, share, &request, TIMES)?;
            let instructions = more.saturating_sub(less) / (2 * TIMES);
            let base = *without.get_or_insert(instructions);
            println!("| {name} | {traces} | {instructions} | {:.3} |", instructions as f64 / base as f64);
        }
    }
    Ok(())
}

/// Counts the instructions of a server that answers a request this often.
fn count(binary: &Path, traced: Option<f64>, request: &str, times: u64) -> Result<u64> {
    let directory = tempfile::tempdir_in(binary.parent().context("a program without a directory")?)?;
    let log = directory.path().join("valgrind.log");
    let mut launch = Launch::alone("causeway", binary, directory.path())?.with("CAUSEWAY_LOG", "error");
    if let Some(share) = traced {
        // Nobody listens there: the node creates and queues spans, and then drops them.
        launch = launch.with_traces(free_port(), share);
    }
    launch.under = COUNTING.map(str::to_owned).to_vec();
    launch.under.push(format!("--log-file={}", log.display()));
    let node = launch.start()?;
    node.write("k", "value", "")?;
    node.http([Request::new(request, Keys::One(0))]).run_times(1, times)?;
    node.process.stop()?;
    instructions_in(&fs::read_to_string(log)?)
}
