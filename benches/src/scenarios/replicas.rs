//! Three nodes beside Valkey with two replicas, and beside three members of etcd. All servers sync each write, and a write
//! counts when all three have it.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::bench::Bench;
use crate::load::{Protocol, Request, Workload};
use crate::report::Row;
use crate::systems::cluster::{Cluster, NODES};
use crate::systems::{Shape, System, causeway, etcd, redis};
use crate::usage::Usage;

/// At how many of the servers the clients write.
const PLACES: [(usize, &str); 2] = [(1, "one node"), (NODES, "each node")];

#[derive(Clone, Copy)]
pub(super) enum ReplicatedSystem<'a> {
    Nodes(&'a Cluster),
    Valkey(&'a System),
    Etcd(&'a System),
}

pub(super) fn beside_valkey(bench: &Bench) -> Result<()> {
    let clusters = bench.start_builds(|launch| Cluster::start_sites(launch, Duration::ZERO))?;
    let valkey = redis::start_replicated(&bench.directory()?, NODES - 1)?;
    for clients in [24, 192] {
        for (sites, place) in PLACES {
            let mut loads =
                Vec::from_iter(clusters.iter().map(|it| (ReplicatedSystem::Nodes(it), it.resp(sites, write(bench)))));
            // Valkey takes writes only at its primary.
            loads.extend(valkey.iter().map(|valkey| (ReplicatedSystem::Valkey(valkey), valkey.load([write(bench)]))));
            compare(bench, &format!("SET by {clients} clients at {place}"), clients, &loads)?;
        }
    }
    Ok(())
}

pub(super) fn beside_etcd(bench: &Bench) -> Result<()> {
    let shape = bench.shape();
    let cluster = Cluster::start(bench.launch()?, NODES)?;
    let etcd = etcd::start(&bench.directory()?, NODES)?;
    for clients in [64, 256] {
        for (sites, place) in PLACES {
            let load = cluster.http(sites, causeway::write(shape, 1, shape.uniform()));
            let mut loads = vec![(ReplicatedSystem::Nodes(&cluster), load)];
            if let Some(etcd) = &etcd {
                let mut load = etcd.load([etcd::write(shape, 1, shape.uniform())]);
                load.ports.truncate(sites);
                loads.push((ReplicatedSystem::Etcd(etcd), load));
            }
            compare(bench, &format!("{clients} clients write on {place}"), clients, &loads)?;
        }
    }
    Ok(())
}

/// `SET` of a random key.
pub(super) fn write(bench: &Bench) -> Request {
    let shape = Shape::of(bench.size(100_000, 2_000));
    redis::write(shape, 1, shape.uniform())
}

/// Compares closed loops of writes, each after a warm-up.
pub(super) fn compare(bench: &Bench, case: &str, clients: usize, loads: &[(ReplicatedSystem, Workload)]) -> Result<()> {
    bench.compare(case, loads.iter().map(|(system, load)| (&load.name, (system, load))), |(system, load), row| {
        load.run_for(clients, bench.slice() / 10)?;
        system.until_replicated()?;
        system.measure(load, clients, bench.slice(), row)?;
        bench.settle(&load.processes)
    })
}

impl ReplicatedSystem<'_> {
    fn until_replicated(self) -> Result<()> {
        match self {
            Self::Nodes(cluster) => cluster.settle(),
            Self::Valkey(system) => redis::until_replicated(system),
            Self::Etcd(system) => etcd::settle(system),
        }
    }

    /// Adds one round to a row. For nodes, also counts their pushes and commits.
    fn measure(self, load: &Workload, clients: usize, time: Duration, row: &mut Row) -> Result<()> {
        let Self::Nodes(cluster) = self else { return self.write_for(load, clients, time, row).map(drop) };
        let commits = || cluster.nodes.iter().map(|node| node.metric("causeway_commit_ops_count")).sum::<Result<f64>>();
        let ops_before = cluster.nodes[0].ops()?;
        let (_, pushes_before) = cluster.received()?;
        let commits_before = commits()?;
        let writes = self.write_for(load, clients, time, row)?;
        row.add("pushes/op", (cluster.received()?.1 - pushes_before) as f64 / writes as f64);
        row.add("syncs/op", (commits()? - commits_before) / writes as f64);
        // Each write over HTTP is one op.
        if load.protocol == Protocol::Http { cluster.check(ops_before, writes) } else { Ok(()) }
    }

    /// Writes for a while, and then waits until all servers have all writes. Returns their number.
    fn write_for(self, load: &Workload, clients: usize, time: Duration, row: &mut Row) -> Result<u64> {
        let usage = Usage::of(&load.processes)?;
        let outcome = load.run_for(clients, time)?;
        let ended = Instant::now();
        self.until_replicated()?;
        let lag_seconds = ended.elapsed().as_secs_f64();
        row.add("ops/s", outcome.requests as f64 / (outcome.seconds + lag_seconds));
        row.add("acknowledged ops/s", outcome.per_second());
        row.add("the last everywhere after ms", lag_seconds * 1e3);
        row.add_quantiles("", &outcome.latency);
        usage.report_growth(outcome.requests, row)?;
        Ok(outcome.requests)
    }
}
