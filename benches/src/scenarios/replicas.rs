//! Three nodes beside Valkey with two replicas. All servers sync each write, and a write counts when all three have it.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::bench::Bench;
use crate::comparison::settle;
use crate::load::{Amount, Keys, Pace, Protocol, Workload, run};
use crate::network::SITES;
use crate::report::Row;
use crate::systems::sites::DistantSites;
use crate::systems::{Shape, System, installed, redis};
use crate::usage::Usage;

enum ReplicatedSystem {
    Nodes(&'static str, DistantSites),
    Valkey(System),
}

pub(super) fn run_all(bench: &mut Bench) -> Result<()> {
    let mut systems = Vec::new();
    for (name, binary) in bench.builds() {
        let sites = DistantSites::start(&bench.directory()?, &binary, Duration::ZERO, &[])?;
        systems.push(ReplicatedSystem::Nodes(name, sites));
    }
    if let Some(program) = installed("valkey-server") {
        systems.push(ReplicatedSystem::Valkey(redis::start_replicated(&program, &bench.directory()?, SITES - 1)?));
    }
    for clients in [24, 192] {
        for (sites, place) in [(1, "one node"), (SITES, "each node")] {
            let case = format!("SET by {clients} clients at {place}");
            if !bench.wants(&case) {
                continue;
            }
            let mut rows = Vec::from_iter(systems.iter().map(|system| Row::new(system.name())));
            for _ in 0..bench.options.rounds {
                for (system, row) in systems.iter().zip(&mut rows) {
                    system.measure(bench, clients, sites, row)?;
                }
            }
            bench.report.compare(&case, rows);
        }
    }
    Ok(())
}

/// `SET` of random keys at these ports.
pub(super) fn writes(bench: &Bench, ports: &[u16]) -> Workload {
    let keys = bench.size(100_000, 2_000);
    let requests = vec![redis::write(Shape::of(keys), 1, Keys::Uniform(keys))];
    Workload { protocol: Protocol::Resp, ports: ports.to_vec(), requests }
}

impl ReplicatedSystem {
    fn name(&self) -> &'static str {
        match self {
            Self::Nodes(name, _) => name,
            Self::Valkey(system) => system.name,
        }
    }

    fn until_replicated(&self) -> Result<()> {
        match self {
            Self::Nodes(_, sites) => sites.cluster.settle(),
            Self::Valkey(system) => redis::until_replicated(system),
        }
    }

    /// Returns how many pushes and commits all nodes have had.
    fn counts(&self) -> Result<Vec<(&'static str, f64)>> {
        let Self::Nodes(_, DistantSites { cluster, .. }) = self else { return Ok(Vec::new()) };
        let commits = cluster.nodes.iter().map(|node| node.metric("causeway_commit_ops_count"));
        Ok(vec![("pushes/op", cluster.received()?.1 as f64), ("syncs/op", commits.sum::<Result<f64>>()?)])
    }

    /// The clients are spread over so many sites. Valkey takes writes only at its primary.
    fn measure(&self, bench: &Bench, clients: usize, sites: usize, row: &mut Row) -> Result<()> {
        let (processes, ports) = match self {
            Self::Nodes(_, nodes) => (nodes.cluster.ids(), &nodes.redis_ports[..sites]),
            Self::Valkey(system) => (system.ids(), &system.ports[..1]),
        };
        let load = writes(bench, ports);
        run(&load, clients, Pace::Closed, Amount::Time(bench.slice() / 10))?;
        self.until_replicated()?;
        let counts = self.counts()?;
        let usage = Usage::of(&processes)?;
        let outcome = run(&load, clients, Pace::Closed, Amount::Time(bench.slice()))?;
        let ended = Instant::now();
        self.until_replicated()?;
        row.add("ops/s", outcome.requests as f64 / (outcome.seconds + ended.elapsed().as_secs_f64()));
        row.add("p50 ms", outcome.latency_ms(0.5));
        row.add("p99 ms", outcome.latency_ms(0.99));
        Usage::of(&processes)?.report(&usage, outcome.requests, row);
        for ((metric, after), (_, before)) in self.counts()?.into_iter().zip(counts) {
            row.add(metric, (after - before) / outcome.requests as f64);
        }
        settle(bench, &processes)
    }
}
