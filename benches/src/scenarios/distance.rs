//! Three distant sites with writers at each: how long after its answer another node shows a write, and the bytes on the wire.

use std::thread;
use std::time::{Duration, Instant};

use causeway_testkit::Cluster;

use crate::bench::Bench;
use crate::load::{Pace, Shape};
use crate::report::{Row, ms};
use crate::servers::{NODES, RespCluster};
use crate::waiting::{block_on, until_included, until_replicated};

const CLIENTS: usize = 64;
/// The pauses between probes vary, or the probes would keep step with the pushes of a busy link.
const MAX_PAUSE_MS: u64 = 10;

pub(super) fn run(bench: &Bench) {
    let time = bench.round_time();
    let paces = [("2,000 writes a second", Pace::Fixed { per_second: 2_000.0, time }), ("full load", Pace::For(time))];
    for delay_ms in [20, 80] {
        let delay = Duration::from_millis(delay_ms);
        let clusters = Vec::from_iter(bench.builds().map(|build| RespCluster::start(&build, delay, &[])));
        for (load, pace) in paces {
            let systems = clusters.iter().map(|nodes| (nodes.target.name, nodes));
            let case = format!("{delay_ms} ms each way, {load}");
            bench.compare(&case, systems, |nodes, row| measure(bench, nodes, pace, row));
        }
    }
}

/// Adds one round to a row, and waits until all nodes have its writes.
fn measure(bench: &Bench, nodes: &RespCluster, pace: Pace, row: &mut Row) {
    let cluster = &nodes.cluster;
    let wire_bytes = || cluster.links.values().map(|link| link.request_bytes() + link.answer_bytes()).sum::<usize>();
    let bytes_before = wire_bytes();
    let load = nodes.target.load([Shape::of(bench.size(100_000, 2_000)).set()]);
    let (outcome, visible_ms) = thread::scope(|scope| {
        let writers = scope.spawn(|| load.run(CLIENTS, pace));
        let visible_ms = probe(cluster, bench.round_time());
        (writers.join().unwrap(), visible_ms)
    });
    until_replicated(&cluster.nodes);
    row.add("ops/s", outcome.per_second());
    row.add_quantiles("write ", &outcome.latencies_ms);
    row.add_quantiles("visible ", &visible_ms);
    let deliveries = (outcome.requests() as usize + visible_ms.len()) * (NODES - 1);
    row.add("wire B/write and peer", (wire_bytes() - bytes_before) as f64 / deliveries as f64);
}

/// Writes at one node, and reads at another with the write's context. Returns the milliseconds between each two answers.
fn probe(cluster: &Cluster, time: Duration) -> Vec<f64> {
    let mut visible_ms = Vec::new();
    let began = Instant::now();
    while visible_ms.is_empty() || began.elapsed() < time {
        let context = block_on(cluster.api(0).set("probe", "value")).context();
        let acknowledged = Instant::now();
        until_included(cluster.api(1), &context);
        visible_ms.push(ms(acknowledged.elapsed()));
        thread::sleep(Duration::from_millis(1 + visible_ms.len() as u64 % MAX_PAUSE_MS));
    }
    assert_eq!(block_on(cluster.api(1).read("probe")).as_deref(), Some("value"));
    visible_ms
}
