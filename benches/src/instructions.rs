//! Counts the instructions of single operations and of whole requests with valgrind. Other load on the machine has no
//! effect, so a difference of one percent is visible.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use causeway_testkit::free_port;

use crate::client;
use crate::core::{PIECES, piece};
use crate::load::{Keys, Request};
use crate::systems::causeway::Launch;

const PIECE_TIMES: usize = 200;
const REQUEST_TIMES: u64 = 1_000;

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

/// The command that runs a program and counts its instructions.
const COUNTING: [&str; 4] = ["valgrind", "--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null"];

/// `bench instructions`: prints a line for each operation.
///
/// Each operation is prepared twice for the same number of repetitions, and run once that often and once half as often.
/// The difference is the cost of the operation alone.
pub fn count_pieces(filter: &str) -> Result<()> {
    println!("| piece | instructions |\n| --- | ---: |");
    for piece in PIECES.iter().filter(|piece| piece.name.contains(filter)) {
        let more = count_piece(piece.name, PIECE_TIMES)?;
        let less = count_piece(piece.name, PIECE_TIMES / 2)?;
        println!("| {} | {} |", piece.name, (more - less) / (PIECE_TIMES / 2) as u64);
    }
    Ok(())
}

/// `bench piece`: the process whose instructions are counted.
pub fn play(name: &str, prepared: usize, times: usize) -> Result<()> {
    let mut play = (piece(name).context("there is no such piece")?.prepare)(prepared);
    (0..times).for_each(|_| play());
    // Exits at once, because dropping the rest would be counted, too.
    std::process::exit(0);
}

/// Counts the instructions of a process that runs an operation this often.
fn count_piece(name: &str, times: usize) -> Result<u64> {
    let program = std::env::current_exe()?;
    let [valgrind, counting @ ..] = COUNTING;
    let output = Command::new(valgrind)
        .args(counting)
        .arg(program)
        .args(["piece", name, &PIECE_TIMES.to_string(), &times.to_string()])
        .output()
        .context("valgrind can't be started: is it installed?")?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "valgrind failed:\n{said}");
    instructions_in(&said)
}

/// `bench requests`: prints a line for each kind of request, or for those that `only` names, with and without traces.
///
/// The server runs twice. The second time, it answers three times as many requests of one connection. The difference is
/// the cost of these requests. It includes background work (ticks, a sync), so the last digits vary.
pub fn count_requests(binary: &Path, only: &[String]) -> Result<()> {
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
            let more = count_server(binary, share, &request, 3 * REQUEST_TIMES)?;
            let less = count_server(binary, share, &request, REQUEST_TIMES)?;
            let instructions = more.saturating_sub(less) / (2 * REQUEST_TIMES);
            let base = *without.get_or_insert(instructions);
            println!("| {name} | {traces} | {instructions} | {:.3} |", instructions as f64 / base as f64);
        }
    }
    Ok(())
}

/// Counts the instructions of a server that answers a request this often.
fn count_server(binary: &Path, traced: Option<f64>, request: &str, times: u64) -> Result<u64> {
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

/// Finds the count in valgrind's output.
fn instructions_in(said: &str) -> Result<u64> {
    let line = said.lines().find_map(|line| line.split_once("I refs:").or_else(|| line.split_once("I   refs:")));
    let (_, number) = line.with_context(|| format!("valgrind counted nothing:\n{said}"))?;
    Ok(number.trim().replace(',', "").parse()?)
}
