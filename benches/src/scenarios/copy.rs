//! `causeway copy` moves keys of all types from Valkey or Redis to a node, and from there to a second server. Both servers
//! must then hold the same.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::bench::Bench;
use crate::process::Process;
use crate::report::{Row, mib};
use crate::systems::installed;
use crate::systems::redis::{connect, start_with};

/// For a server that keeps its keys only in memory, and allows `DEBUG`.
const SETTINGS: [&str; 4] = ["--save", "", "--enable-debug-command", "yes"];
const MAX_COPY: Duration = Duration::from_secs(1800);
/// The number of keys in a pipeline. A database has whole batches.
const BATCH: u64 = 200;
const SMALL_ELEMENTS: u64 = 5;
/// The collections among the first keys are large: one of each type.
const LARGE_KEYS: u64 = 10;

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    let Some(program) = installed("valkey-server").or_else(|| installed("redis-server")) else { return Ok(()) };
    let keys = bench.shape().keys.min(bench.options.keys).next_multiple_of(BATCH);
    let large_elements = bench.size(100_000, 1_500);
    let source = start_with("server", &program, &bench.directory()?, &SETTINGS)?;
    let mut client = connect(source.ports[0])?;
    for first in (0..keys).step_by(BATCH as usize) {
        client.pipeline(&batch(first, |number| writes(number, large_elements)))?;
    }
    let mut rows = [Row::new("to the node"), Row::new("from the node")];
    for _ in 0..bench.options.rounds {
        let node = bench.launch()?.with_redis().start()?;
        let target = start_with("server", &program, &bench.directory()?, &SETTINGS)?;
        let directions = [(source.ports[0], node.redis_port), (node.redis_port, target.ports[0])];
        for (row, (from, to)) in rows.iter_mut().zip(directions) {
            let began = Instant::now();
            let peak = copy(bench, from, to)?;
            row.add("keys/s", keys as f64 / began.elapsed().as_secs_f64());
            row.add("command's peak MiB", mib(peak));
            bench.settle(&[node.process.id()])?;
            row.add("node's peak MiB so far", mib(node.memory()?.peak));
        }
        compare(source.ports[0], target.ports[0], keys)?;
    }
    bench.report.add(&format!("{keys} keys of all types, four of them with {large_elements} elements"), rows.into());
    Ok(())
}

fn key(number: u64) -> String {
    format!("key{number:09}")
}

/// The commands for the keys of a batch, after a `SELECT`. Every fifth batch is in database 1.
fn batch(first: u64, commands: impl Fn(u64) -> Vec<String>) -> Vec<String> {
    let select = format!("SELECT {}", u8::from(first / BATCH % 5 == 4));
    [select].into_iter().chain((first..first + BATCH).flat_map(commands)).collect()
}

/// The commands that create a key. Of ten keys, four are strings and two are counters. Every seventh key has an expiry.
fn writes(number: u64, large_elements: u64) -> Vec<String> {
    let (key, count) = (key(number), if number < LARGE_KEYS { large_elements } else { SMALL_ELEMENTS });
    let elements = |element: fn(u64) -> String| (number..number + count).map(element).collect::<String>();
    let write = match number % 10 {
        0 => format!("HSET {key}{}", elements(|n| format!(" field{n} {n:032}"))),
        1 => format!("SADD {key}{}", elements(|n| format!(" member{n}"))),
        2 => format!("ZADD {key}{}", elements(|n| format!(" {} member{n}", n as f64 / 7.0 - 1000.0))),
        3 => format!("RPUSH {key}{}", elements(|n| format!(" {n:032}"))),
        4 | 5 => format!("INCRBY {key} {}", number as i64 - 1000),
        _ => format!("SET {key} {number:028}\0\r\nv"),
    };
    let expiry = number.is_multiple_of(7).then(|| format!("PEXPIRE {key} {}", 86_400_000 + number));
    [write].into_iter().chain(expiry).collect()
}

/// Runs `causeway copy` between two ports, and returns its peak of memory in bytes.
fn copy(bench: &Bench, from: u16, to: u16) -> Result<u64> {
    let mut command = Command::new(std::fs::canonicalize(&bench.options.binary)?);
    command.arg("copy").args([from, to].map(|port| format!("redis://127.0.0.1:{port}")));
    Process::start("copy", &bench.directory()?, &command)?.finish(MAX_COPY)
}

/// Compares the value and the expiry of each key, and then a digest of all databases, which finds additional keys.
fn compare(source: u16, target: u16, keys: u64) -> Result<()> {
    let (mut source, mut target) = (connect(source)?, connect(target)?);
    let reads = |number| ["DEBUG DIGEST-VALUE", "PEXPIRETIME"].map(|read| format!("{read} {}", key(number))).to_vec();
    for first in (0..keys).step_by(BATCH as usize) {
        let commands = batch(first, reads);
        let replies = source.pipeline(&commands)?.into_iter().zip(target.pipeline(&commands)?);
        for (command, (original, copied)) in commands.iter().zip(replies) {
            ensure!(original != -2, "{command}: the source lacks the key");
            ensure!(original == copied, "{command} is {original} at the source, and {copied} after the copies");
        }
    }
    let [original, copied] = [source, target].map(|mut server| server.call("DEBUG DIGEST"));
    ensure!(original? == copied?, "the target has keys that the source lacks");
    Ok(())
}
