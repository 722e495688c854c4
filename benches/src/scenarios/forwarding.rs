//! Ordered databases: their round trips beside Valkey at one of three sites, and their throughput beside local databases and etcd.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::replicas::{self, ReplicatedSystem};
use crate::bench::Bench;
use crate::delay::{DelayedPort, round_trip_ms};
use crate::load::{Amount, Pace, Protocol, Request, Workload};
use crate::report::Row;
use crate::resp_client::encode;
use crate::systems::cluster::{Cluster, NODES};
use crate::systems::{Shape, etcd, redis};

const DELAY: Duration = Duration::from_millis(20);
const PIPELINE: usize = 16;
const KEYS: u64 = 1_000;
/// All clients use database 0.
const ORDERED: &str = "CAUSEWAY_REDIS_ORDERED";

#[derive(Clone, Copy)]
enum SiteLoad {
    Writes,
    Pipelines,
    Reads,
    Mix,
}

impl SiteLoad {
    /// Returns its name, and what the clients send.
    fn describe(self) -> (&'static str, Protocol, Vec<Request>) {
        let shape = Shape::of(KEYS);
        let write = redis::write(shape, 1, shape.uniform());
        let read = redis::read(shape, shape.uniform());
        let pipeline = Request::new(&encode(&redis::write_command(shape, 1)).repeat(PIPELINE), shape.uniform());
        match self {
            Self::Writes => ("SET", Protocol::Resp, vec![write]),
            Self::Pipelines => ("pipelines of 16", Protocol::RespPipeline(PIPELINE), vec![pipeline]),
            Self::Reads => ("GET", Protocol::Resp, vec![read]),
            Self::Mix => ("90 % reads", Protocol::Resp, vec![write, read.with_share(9)]),
        }
    }
}

struct SiteComparison {
    /// Each system as the clients of one site reach it, without requests.
    entrances: Vec<Workload>,
    /// The length of one measurement.
    time: Duration,
    round_trip_ms: Option<f64>,
}

fn entrance(cluster: &Cluster, node: usize) -> Workload {
    Workload { processes: cluster.ids(), ..cluster.nodes[node].resp([]) }
}

fn ordered_entrances(cluster: &Cluster, primary: usize) -> [Workload; 2] {
    let elsewhere = entrance(cluster, (primary + 1) % NODES);
    [elsewhere.named("ordered, elsewhere"), entrance(cluster, primary).named("ordered, at the primary")]
}

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    with_delay(bench)?;
    without_delay(bench)
}

fn with_delay(bench: &Bench) -> Result<()> {
    let round_trip_ms = round_trip_ms(DELAY)?;
    bench.report.add("the link", vec![Row::new("relay").with("round trip ms", round_trip_ms)]);
    let cluster = Cluster::start_sites(bench.launch()?.with(ORDERED, 0), DELAY)?;
    let primary = cluster.primary()?;
    let mut entrances = Vec::from(ordered_entrances(&cluster, primary));
    let valkey = redis::start("valkey", &bench.directory()?)?;
    let link;
    if let Some(valkey) = &valkey {
        link = DelayedPort::to(valkey.ports[0], DELAY)?;
        entrances.push(Workload { ports: vec![link.port], ..valkey.load([]).named("valkey, elsewhere") });
        entrances.push(valkey.load([]).named("valkey, at its site"));
    }
    let comparison = SiteComparison { entrances, time: bench.slice() / 5, round_trip_ms: Some(round_trip_ms) };
    for load in [SiteLoad::Writes, SiteLoad::Pipelines] {
        comparison.run(bench, load, 1)?;
        comparison.run(bench, load, 64)?;
    }
    comparison.run(bench, SiteLoad::Reads, 1)?;
    comparison.run(bench, SiteLoad::Mix, 64)?;
    ensure!(cluster.primary()? == primary, "the primary has changed");
    Ok(())
}

fn without_delay(bench: &Bench) -> Result<()> {
    let local = Cluster::start_sites(bench.launch()?.named("local").with(ORDERED, 1), Duration::ZERO)?;
    let plain = bench.baseline()?.unwrap_or(bench.launch()?.named("without the setting"));
    let plain = Cluster::start_sites(plain, Duration::ZERO)?;
    let ordered = Cluster::start_sites(bench.launch()?.with(ORDERED, 0), Duration::ZERO)?;
    let primary = ordered.primary()?;
    let mut entrances = vec![entrance(&local, 0), entrance(&plain, 0)];
    entrances.extend(ordered_entrances(&ordered, primary));
    let comparison = SiteComparison { entrances, time: bench.slice() / 3, round_trip_ms: None };
    for load in [SiteLoad::Writes, SiteLoad::Pipelines, SiteLoad::Reads] {
        comparison.run(bench, load, 64)?;
    }
    beside_etcd(bench, &ordered)?;
    ensure!(ordered.primary()? == primary, "the primary has changed");
    Ok(())
}

/// The clients are spread over all three servers, so it does not matter which one leads.
fn beside_etcd(bench: &Bench, ordered: &Cluster) -> Result<()> {
    let Some(etcd) = etcd::start(&bench.directory()?, NODES)? else { return Ok(()) };
    let shape = Shape::of(KEYS);
    let loads = [
        (ReplicatedSystem::Nodes(ordered), ordered.resp(NODES, redis::write(shape, 1, shape.uniform()))),
        (ReplicatedSystem::Etcd(&etcd), etcd.load([etcd::write(shape, 1, shape.uniform())])),
    ];
    replicas::compare(bench, "SET by 64 clients beside etcd", 64, &loads)
}

impl SiteComparison {
    fn run(&self, bench: &Bench, load: SiteLoad, clients: usize) -> Result<()> {
        let (name, protocol, requests) = load.describe();
        let link = if self.round_trip_ms.is_some() { "with delay" } else { "without delay" };
        let noun = if clients == 1 { "client" } else { "clients" };
        let case = format!("{name} by {clients} {noun} {link}");
        if bench.wants(&case) {
            self.entrances.iter().try_for_each(|entrance| redis::fill_strings(entrance.ports[0], Shape::of(KEYS)))?;
        }
        bench.compare(&case, self.entrances.iter().map(|entrance| (&entrance.name, entrance)), |entrance, row| {
            let load = Workload { protocol, requests: requests.clone(), ..entrance.clone() };
            load.run_for(clients, self.time / 10)?;
            let outcome = load.measure(clients, Pace::Closed, Amount::Time(self.time), row)?;
            if let Some(round_trip_ms) = self.round_trip_ms {
                row.add("round trips", outcome.latency.mean() / 1e6 / round_trip_ms);
            }
            bench.settle(&load.processes)
        })
    }
}
