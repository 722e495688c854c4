//! What traces cost with the default sampler: three nodes with a collector, beside three without one.

use std::time::Duration;

use causeway_testkit::otlp::Collector;

use crate::bench::Bench;
use crate::load::Shape;
use crate::servers::{Build, RespCluster};
use crate::waiting::block_on;

pub(super) fn run(bench: &Bench) {
    let collector = block_on(Collector::bind("127.0.0.1:0"));
    let start = |build: Build, endpoint: &str| {
        let settings = [("CAUSEWAY_REDIS_ORDERED", "all"), ("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint)];
        let nodes = RespCluster::start(&build, Duration::ZERO, &settings);
        let target = nodes.at(nodes.primary());
        (nodes, target)
    };
    let mut clusters = Vec::from_iter(bench.builds().map(|build| start(build, &collector.endpoint())));
    clusters.push(start(bench.build().named("no collector"), ""));
    let shape = Shape::of(bench.size(10_000, 100));
    clusters.iter().for_each(|(_, target)| target.fill_strings(shape));
    for (command, request) in [("SET", shape.set()), ("GET", shape.get())] {
        let loads = Vec::from_iter(clusters.iter().map(|(_, target)| target.load([request.clone()])));
        for clients in [5, 50] {
            bench.side_by_side(&format!("{command} by {clients} clients"), clients, &loads);
        }
    }
    block_on(collector.until_named("MSET"));
}
