//! Counts the instructions of whole requests with valgrind on the release binary, with and without traces.
//!
//! The server runs twice. The second time, it answers three times as many requests of one connection. The difference is
//! the cost of these requests. It includes background work (ticks, a sync), so the last digits vary.

use std::fs;
use std::net::TcpStream;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::client;
use crate::instructions::{COUNTING, instructions_in};
use crate::systems::causeway::Launch;

const TIMES: u64 = 1_000;

/// The settings for traces.
const TRACES: [(&str, &[(&str, &str)]); 2] = [
    ("no traces", &[]),
    (
        "1 % of requests",
        &[
            // Nobody listens there: the node creates and queues spans, and then drops them.
            ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:9"),
            ("OTEL_TRACES_SAMPLER", "parentbased_traceidratio"),
            ("OTEL_TRACES_SAMPLER_ARG", "0.01"),
        ],
    ),
];

/// The name of each request, and its body if it is a write.
const REQUESTS: [(&str, Option<&str>); 5] = [
    ("read", None),
    ("write", Some(r#"{"values":{"k":"value"}}"#)),
    ("write-with-ttl", Some(r#"{"values":{"k":"value"},"ttl":3600}"#)),
    ("touch", Some(r#"{"touch":["k"],"ttl":3600}"#)),
    ("add", Some(r#"{"add":{"n":1}}"#)),
];

fn request(body: Option<&str>) -> String {
    let Some(body) = body else { return "GET /read?key=k HTTP/1.1\r\nHost: bench\r\n\r\n".to_owned() };
    let head = "PATCH /set HTTP/1.1\r\nHost: bench\r\nContent-Type: application/json";
    format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

/// Prints a line for each kind of request, or for those that `only` names.
pub fn count_all(binary: &Path, only: &[String]) -> Result<()> {
    let names = REQUESTS.map(|(name, _)| name);
    for name in only {
        ensure!(names.contains(&name.as_str()), "there is no request '{name}'; choose from {}", names.join(", "));
    }
    println!("\n| request | traces | instructions | of those without |\n| --- | --- | ---: | ---: |");
    for (name, body) in REQUESTS.into_iter().filter(|(name, _)| only.is_empty() || only.iter().any(|only| only == name))
    {
        let request = &request(body);
        let mut without = None;
        for (traces, settings) in TRACES {
            let more = count(binary, settings, request, 3 * TIMES)?;
            let less = count(binary, settings, request, TIMES)?;
            let instructions = more.saturating_sub(less) / (2 * TIMES);
            let base = *without.get_or_insert(instructions);
            println!("| {name} | {traces} | {instructions} | {:.3} |", instructions as f64 / base as f64);
        }
    }
    Ok(())
}

/// Counts the instructions of a server that answers a request this often.
fn count(binary: &Path, settings: &[(&str, &str)], request: &str, times: u64) -> Result<u64> {
    let directory = tempfile::tempdir_in(binary.parent().context("a program without a directory")?)?;
    let said = directory.path().join("valgrind.log");
    let mut launch = Launch::alone(directory.path())?.with("CAUSEWAY_LOG", "error").with_all(settings);
    launch.under = COUNTING.map(str::to_owned).to_vec();
    launch.under.push(format!("--log-file={}", said.display()));
    let node = launch.start(binary)?;
    node.write("k", "value", &[])?;
    let mut stream = TcpStream::connect(("127.0.0.1", node.port))?;
    for _ in 0..times {
        client::exchange(&mut stream, request)?;
    }
    drop(stream);
    node.process.stop()?;
    instructions_in(&fs::read_to_string(said)?)
}
