//! Three nodes beside Valkey with two replicas. All servers sync each write, and a write counts when all three have it.

use std::time::{Duration, Instant};

use crate::bench::Bench;
use crate::load::{Pace, Shape, Target, Workload};
use crate::report::{Row, ms};
use crate::servers::{NODES, ReplicatedValkey, RespCluster};
use crate::waiting::{total_cpu_time, until_replicated};

#[derive(Clone, Copy)]
enum Replicas<'a> {
    Nodes(&'a RespCluster),
    Valkey(&'a ReplicatedValkey),
}

pub(super) fn run(bench: &Bench) {
    let shape = Shape::of(bench.size(100_000, 2_000));
    let clusters = Vec::from_iter(bench.builds().map(|build| RespCluster::start(&build, Duration::ZERO, &[])));
    let valkey = ReplicatedValkey::start(&[], Duration::ZERO);
    let systems = Vec::from_iter(clusters.iter().map(Replicas::Nodes).chain([Replicas::Valkey(&valkey)]));
    for clients in [24, 192] {
        for (sites, place) in [(1, "one node"), (NODES, "each node")] {
            let loads = systems.iter().map(|system| (*system, system.target(sites).load([shape.set()])));
            let loads = loads.map(|(system, load)| (load.target.name, (system, load)));
            bench.compare(&format!("SET by {clients} clients at {place}"), loads, |(system, load), row| {
                load.run(clients, Pace::For(bench.round_time() / 10));
                system.until_replicated();
                system.measure(load, clients, bench.round_time(), row);
                bench.settle(&load.target);
            });
        }
    }
}

impl Replicas<'_> {
    /// Spreads the clients over so many nodes. Valkey takes writes only at its primary.
    fn target(self, sites: usize) -> Target {
        match self {
            Self::Nodes(nodes) => Target { ports: nodes.target.ports[..sites].into(), ..nodes.target.clone() },
            Self::Valkey(valkey) => valkey.target(),
        }
    }

    /// Waits until all servers have all writes on their disks.
    fn until_replicated(self) {
        match self {
            Self::Nodes(nodes) => until_replicated(&nodes.cluster.nodes),
            Self::Valkey(valkey) => valkey.until_replicated(),
        }
    }

    /// Writes for a while, waits until all servers have all writes, and adds the round to a row.
    fn measure(self, load: &Workload, clients: usize, time: Duration, row: &mut Row) {
        let cpu_before = total_cpu_time(&load.target.processes);
        let outcome = load.run(clients, Pace::For(time));
        let ended = Instant::now();
        self.until_replicated();
        let lag = ended.elapsed();
        row.add("ops/s", outcome.requests() as f64 / (outcome.seconds + lag.as_secs_f64()));
        row.add("the last everywhere after ms", ms(lag));
        row.add_quantiles("", &outcome.latencies_ms);
        row.add_cpu_time(total_cpu_time(&load.target.processes) - cpu_before, outcome.requests());
    }
}
