//! Three nodes. A write counts when all nodes have it. For etcd, it counts when the members agree.

use std::time::Instant;

use anyhow::Result;

use crate::bench::Bench;
use crate::load::Workload;
use crate::report::Row;
use crate::systems::cluster::{Cluster, NODES};
use crate::systems::{causeway, etcd};
use crate::usage::cpu_seconds;

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    let shape = bench.shape();
    let cluster = Cluster::start(bench.launch()?, NODES)?;
    let etcd = etcd::start(&bench.directory()?, NODES)?;
    for clients in [64, 256] {
        for (writing, place) in [(1, "one node"), (NODES, "all nodes")] {
            let systems = [(cluster.name, None)].into_iter().chain(etcd.iter().map(|etcd| (etcd.name, Some(etcd))));
            bench.compare(&format!("{clients} clients write on {place}"), systems, |etcd, row| match etcd {
                None => {
                    let load = cluster.http(writing, causeway::write(shape, 1, shape.uniform()));
                    write_to_cluster(bench, &cluster, &load, clients, row)
                }
                Some(etcd) => {
                    let mut load = etcd.load([etcd::write(shape, 1, shape.uniform())]);
                    load.ports.truncate(writing);
                    measure(bench, &load, clients, row, || etcd::settle(etcd)).map(drop)
                }
            })?;
        }
    }
    Ok(())
}

/// Adds one round to a row, and checks that all nodes have an op for each write.
pub(super) fn write_to_cluster(
    bench: &Bench,
    cluster: &Cluster,
    load: &Workload,
    clients: usize,
    row: &mut Row,
) -> Result<()> {
    let before = cluster.nodes[0].ops()?;
    let ops = measure(bench, load, clients, row, || cluster.settle())?;
    cluster.check(before, ops)
}

/// Writes for a while, and then waits until all nodes have all writes. Returns their number.
fn measure(
    bench: &Bench,
    load: &Workload,
    clients: usize,
    row: &mut Row,
    settle: impl Fn() -> Result<()>,
) -> Result<u64> {
    let cpu = cpu_seconds(&load.processes)?;
    let began = Instant::now();
    let outcome = load.run_for(clients, bench.slice())?;
    settle()?;
    let seconds = began.elapsed().as_secs_f64();
    row.add("ops/s", outcome.requests as f64 / seconds);
    row.add("acknowledged ops/s", outcome.per_second());
    row.add("the last everywhere after ms", (seconds - outcome.seconds) * 1e3);
    row.add_quantiles("", &outcome.latency);
    row.add("CPU µs/op", (cpu_seconds(&load.processes)? - cpu) * 1e6 / outcome.requests as f64);
    Ok(outcome.requests)
}
