//! The cost of sending every op to every node, and the cost of idle nodes.

use std::time::Instant;

use anyhow::{Context, Result};

use crate::bench::Bench;
use crate::load::Keys;
use crate::report::Row;
use crate::systems::causeway::write;
use crate::systems::cluster::Cluster;
use crate::usage::cpu_seconds;

/// Enough that a commit, and with it a push, has at least 64 ops.
const CLIENTS: usize = 128;

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    let rows = bench.options.nodes.iter().map(|nodes| measure(bench, *nodes)).collect::<Result<_>>()?;
    bench.report.add("writes on one node, until all have them", rows);
    Ok(())
}

fn measure(bench: &Bench, nodes: usize) -> Result<Row> {
    eprintln!("{nodes} nodes");
    // Many nodes on few processors answer so late that they would refuse some of the clients.
    let cluster = Cluster::start(bench.launch()?.with("CAUSEWAY_MAX_WAITING_MS", 60_000), nodes)?;
    let ids = cluster.ids();
    let mut row = Row::new(&format!("{nodes} nodes"));

    let (cpu, bytes, began) = (cpu_seconds(&ids)?, loopback_bytes()?, Instant::now());
    std::thread::sleep(bench.slice() * 2);
    let seconds = began.elapsed().as_secs_f64();
    row.add("idle CPU ms/s, all", (cpu_seconds(&ids)? - cpu) * 1e3 / seconds);
    row.add("idle KB/s, all", (loopback_bytes()? - bytes) as f64 / 1e3 / seconds);

    let ops = bench.size(20_000, 500);
    let (before, received) = (cluster.nodes[0].ops()?, cluster.received()?);
    let load = cluster.http(1, write(bench.shape(), 1, Keys::fresh(0)));
    let (cpu, bytes, began) = (cpu_seconds(&ids)?, loopback_bytes()?, Instant::now());
    let outcome = load.run_times(CLIENTS, ops)?;
    cluster.settle()?;
    let seconds = began.elapsed().as_secs_f64();
    let (cpu, bytes) = (cpu_seconds(&ids)? - cpu, loopback_bytes()? - bytes);
    cluster.check(before, ops)?;
    let (more, pushes) = cluster.received()?;
    let delivered = (ops * (nodes as u64 - 1)) as f64;
    row.add("ops/s", ops as f64 / seconds);
    row.add("deliveries/s", delivered / seconds);
    row.add("ops/push", (more - received.0) as f64 / (pushes - received.1) as f64);
    row.add("CPU µs/delivery", cpu * 1e6 / delivered);
    // Excludes the traffic of the clients, and includes packet headers.
    row.add("bytes/delivery", bytes.saturating_sub(outcome.bytes) as f64 / delivered);
    Ok(row)
}

/// All bytes that have passed the loopback device of this machine so far.
fn loopback_bytes() -> Result<u64> {
    let devices = std::fs::read_to_string("/proc/net/dev")?;
    let line = devices.lines().find_map(|line| line.trim_start().strip_prefix("lo:")).context("no loopback")?;
    Ok(line.split_whitespace().next().context("no count of bytes")?.parse()?)
}
