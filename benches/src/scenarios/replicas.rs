//! Three nodes beside Valkey with two replicas. All servers sync each write, and a write counts when all three have it.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::bench::Bench;
use crate::load::{Request, Workload};
use crate::report::Row;
use crate::systems::cluster::{Cluster, NODES};
use crate::systems::{Shape, System, redis};
use crate::usage::Usage;

enum ReplicatedSystem {
    Nodes(Cluster),
    Valkey(System),
}

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    let start = |launch| Cluster::start_sites(launch, Duration::ZERO).map(ReplicatedSystem::Nodes);
    let mut systems = bench.start_builds(start)?;
    systems.extend(redis::start_replicated(&bench.directory()?, NODES - 1)?.map(ReplicatedSystem::Valkey));
    for clients in [24, 192] {
        for (sites, place) in [(1, "one node"), (NODES, "each node")] {
            let loads = systems.iter().map(|system| (system, system.load(sites, write(bench))));
            let named = loads.map(|(system, load)| (load.name.clone(), (system, load)));
            let case = format!("SET by {clients} clients at {place}");
            bench.compare(&case, named, |(system, load), row| system.measure(bench, load, clients, row))?;
        }
    }
    Ok(())
}

/// `SET` of a random key.
pub(super) fn write(bench: &Bench) -> Request {
    let shape = Shape::of(bench.size(100_000, 2_000));
    redis::write(shape, 1, shape.uniform())
}

impl ReplicatedSystem {
    /// The clients are spread over so many sites. Valkey takes writes only at its primary.
    fn load(&self, sites: usize, request: Request) -> Workload {
        match self {
            Self::Nodes(cluster) => cluster.resp(sites, request),
            Self::Valkey(system) => system.load([request]),
        }
    }

    fn until_replicated(&self) -> Result<()> {
        match self {
            Self::Nodes(cluster) => cluster.settle(),
            Self::Valkey(system) => redis::until_replicated(system),
        }
    }

    /// Returns how many pushes and commits all nodes have had.
    fn counts(&self) -> Result<Vec<(&'static str, f64)>> {
        let Self::Nodes(cluster) = self else { return Ok(Vec::new()) };
        let commits = cluster.nodes.iter().map(|node| node.metric("causeway_commit_ops_count"));
        Ok(vec![("pushes/op", cluster.received()?.1 as f64), ("syncs/op", commits.sum::<Result<f64>>()?)])
    }

    fn measure(&self, bench: &Bench, load: &Workload, clients: usize, row: &mut Row) -> Result<()> {
        load.run_for(clients, bench.slice() / 10)?;
        self.until_replicated()?;
        let counts = self.counts()?;
        let usage = Usage::of(&load.processes)?;
        let outcome = load.run_for(clients, bench.slice())?;
        let ended = Instant::now();
        self.until_replicated()?;
        row.add("ops/s", outcome.requests as f64 / (outcome.seconds + ended.elapsed().as_secs_f64()));
        row.add_quantiles("", &outcome.latency);
        usage.report_growth(outcome.requests, row)?;
        for ((metric, after), (_, before)) in self.counts()?.into_iter().zip(counts) {
            row.add(metric, (after - before) / outcome.requests as f64);
        }
        bench.settle(&load.processes)
    }
}
