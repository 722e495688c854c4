//! Measures how long after its acknowledgement a write becomes visible on another node.
//!
//! During a load of writes at a given rate, a client sends single writes. With the context of each answer, it reads
//! from another node, which answers when the write is visible there. So the shortest measurable time is that of one
//! request.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use hdrhistogram::Histogram;

use super::replicas;
use crate::bench::Bench;
use crate::client;
use crate::delay::DelayedPort;
use crate::load::{Amount, Connection, Pace, Protocol, Workload, block_on, histogram};
use crate::report::Row;
use crate::systems::causeway::write;
use crate::systems::cluster::{Cluster, NODES, session_headers};
use crate::waiting::beside;

const CLIENTS: usize = 64;
/// The pauses between measurements vary, or these would keep step with the pushes of a busy link.
const MAX_PAUSE_MS: u64 = 10;

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    let cluster = Cluster::start(bench.launch()?, NODES)?;
    let load = cluster.http(1, write(bench.shape(), 1, bench.shape().uniform()));
    let capacity = capacity(bench, &cluster, &load)?;
    let rates = [
        ("no other writes", None),
        ("10 % of capacity", Some(capacity * 0.1)),
        ("2,000 a second", Some(2000.0)),
        ("50 % of capacity", Some(capacity * 0.5)),
    ];
    let mut rows = Vec::new();
    for case in rates {
        rows.extend(
            bench.in_turns([case], |rate, row| measure(bench, &cluster, &load, rate.map(Pace::Open), row).map(drop))?,
        );
    }
    bench.report.add(&format!("writes on one of {NODES} nodes, read on another"), rows);
    Ok(())
}

/// Three distant sites with clients at each. Also measures the bytes on the wire.
pub(super) fn distance(bench: &Bench) -> Result<()> {
    for delay_ms in [20, 80] {
        let clusters = bench.start_builds(|launch| Cluster::start_sites(launch, Duration::from_millis(delay_ms)))?;
        for (load, pace) in [("2,000 writes a second", Pace::Open(2_000.0)), ("full load", Pace::Closed)] {
            let case = format!("{delay_ms} ms each way, {load}");
            bench.compare(&case, clusters.iter().map(|cluster| (cluster.name, cluster)), |cluster, row| {
                let carried_bytes = || cluster.links.iter().map(DelayedPort::carried_bytes).sum::<u64>();
                let bytes_before = carried_bytes();
                let writes = measure(bench, cluster, &cluster.resp(NODES, replicas::write(bench)), Some(pace), row)?;
                let deliveries = writes * (NODES as u64 - 1);
                row.add("wire B/write and peer", (carried_bytes() - bytes_before) as f64 / deliveries as f64);
                Ok(())
            })?;
        }
    }
    Ok(())
}

/// How many writes a second three nodes can take, measured until all nodes have them.
fn capacity(bench: &Bench, cluster: &Cluster, load: &Workload) -> Result<f64> {
    let began = Instant::now();
    let outcome = load.run_for(CLIENTS, bench.slice())?;
    cluster.settle()?;
    Ok(outcome.requests as f64 / began.elapsed().as_secs_f64())
}

/// Adds one round to a row, and waits until all nodes have its writes. Returns their number. Without a pace, there is no load.
fn measure(bench: &Bench, cluster: &Cluster, load: &Workload, pace: Option<Pace>, row: &mut Row) -> Result<u64> {
    let time = bench.slice();
    let (loaded, visible) = beside(
        |_| pace.map(|pace| load.run(CLIENTS, pace, Amount::Time(time))).transpose(),
        || block_on(probe(cluster.nodes[0].port, cluster.nodes[1].port, time)),
    )?;
    if let Some(loaded) = &loaded {
        row.add("ops/s", loaded.per_second());
        row.add_quantiles("write ", &loaded.latency);
    }
    row.add_quantiles("visible ", &visible);
    row.add("probes", visible.len() as f64);
    cluster.settle()?;
    Ok(visible.len() + loaded.map_or(0, |loaded| loaded.requests))
}

/// Writes on one node, and reads on another with the write's context, one after the other.
async fn probe(write_to: u16, read_from: u16, time: Duration) -> Result<Histogram<u64>> {
    let mut writer = Connection::open(write_to, Protocol::Http).await?;
    let mut reader = Connection::open(read_from, Protocol::Http).await?;
    let write = client::request("PATCH", "/set", "", r#"{"values":{"probe":"value"}}"#);
    let mut visible = histogram();
    let began = Instant::now();
    while began.elapsed() < time {
        let written = writer.exchange(write.as_bytes()).await?;
        let acknowledged = Instant::now();
        ensure!(written.status == 200, "a write is answered {}", written.status);
        let context = writer.header("causal-context").context("a write without a context")?;
        let request = client::request("GET", "/read?key=probe", &session_headers(context), "");
        let read = reader.exchange(request.as_bytes()).await?;
        ensure!(read.status == 200, "a session's read is answered {}", read.status);
        visible.saturating_record(acknowledged.elapsed().as_nanos() as u64);
        tokio::time::sleep(Duration::from_millis(1 + visible.len() % MAX_PAUSE_MS)).await;
    }
    Ok(visible)
}
