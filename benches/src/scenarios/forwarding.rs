//! Ordered databases: their round trips beside Valkey at one of three sites, and their throughput beside local databases.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::bench::{BASELINE, Bench};
use crate::comparison::{Contender, measure, settle};
use crate::delay::{DelayedPort, round_trip_ms};
use crate::load::{Amount, Keys, Pace, Protocol, Request, Template, Workload, run};
use crate::network::SITES;
use crate::report::Row;
use crate::systems::sites::DistantSites;
use crate::systems::{Shape, installed, redis};

const DELAY: Duration = Duration::from_millis(20);
const PIPELINE: usize = 16;
const KEYS: u64 = 1_000;
/// All clients use database 0.
const ORDERED: (&str, &str) = ("CAUSEWAY_REDIS_ORDERED", "0");
const LOCAL: (&str, &str) = ("CAUSEWAY_REDIS_ORDERED", "1");

#[derive(Clone, Copy)]
enum SiteLoad {
    Writes,
    Pipelines,
    Reads,
    Mix,
}

impl SiteLoad {
    fn name(self) -> &'static str {
        match self {
            Self::Writes => "SET",
            Self::Pipelines => "pipelines of 16",
            Self::Reads => "GET",
            Self::Mix => "90 % reads",
        }
    }

    fn at(self, port: u16) -> Workload {
        let shape = Shape::of(KEYS);
        let write = redis::write(shape, 1, Keys::Uniform(KEYS));
        let read = redis::read(shape, Keys::Uniform(KEYS));
        match self {
            Self::Writes => redis::workload(port, vec![write]),
            Self::Reads => redis::workload(port, vec![read]),
            Self::Mix => redis::workload(port, vec![write, Request { share: 9, ..read }]),
            Self::Pipelines => {
                let template = Template::new(&redis::encode(&redis::write_command(shape, 1)).repeat(PIPELINE));
                let requests = vec![Request { template, ..write }];
                Workload { protocol: Protocol::RespPipeline(PIPELINE), ports: vec![port], requests }
            }
        }
    }
}

/// A system as the clients of one site reach it.
struct SiteEntrance {
    name: &'static str,
    processes: Vec<u32>,
    port: u16,
}

impl SiteEntrance {
    fn of(name: &'static str, sites: &DistantSites, node: usize) -> Self {
        Self { name, processes: sites.cluster.ids(), port: sites.redis_ports[node] }
    }

    fn ordered(sites: &DistantSites, primary: usize) -> [Self; 2] {
        [
            Self::of("ordered, elsewhere", sites, (primary + 1) % SITES),
            Self::of("ordered, at the primary", sites, primary),
        ]
    }
}

struct SiteComparison {
    entrances: Vec<SiteEntrance>,
    /// The length of one measurement.
    time: Duration,
    round_trip_ms: Option<f64>,
}

pub(super) fn run_all(bench: &mut Bench) -> Result<()> {
    with_delay(bench)?;
    without_delay(bench)
}

fn with_delay(bench: &mut Bench) -> Result<()> {
    let round_trip_ms = round_trip_ms(DELAY)?;
    bench.report.add("the link", vec![Row::new("relay").with("round trip ms", round_trip_ms)]);
    let sites = DistantSites::start(&bench.directory()?, &bench.options.binary, DELAY, &[ORDERED])?;
    let primary = sites.primary()?;
    let mut entrances = Vec::from(SiteEntrance::ordered(&sites, primary));
    let valkey;
    let link;
    if let Some(program) = installed("valkey-server") {
        valkey = redis::start_empty("valkey", &program, &bench.directory()?)?;
        link = DelayedPort::to(valkey.ports[0], DELAY)?;
        entrances.push(SiteEntrance { name: "valkey, elsewhere", processes: valkey.ids(), port: link.port });
        entrances.push(SiteEntrance { name: "valkey, at its site", processes: valkey.ids(), port: valkey.ports[0] });
    }
    let comparison = SiteComparison { entrances, time: bench.slice() / 5, round_trip_ms: Some(round_trip_ms) };
    for load in [SiteLoad::Writes, SiteLoad::Pipelines] {
        comparison.run(bench, load, 1)?;
        comparison.run(bench, load, 64)?;
    }
    comparison.run(bench, SiteLoad::Reads, 1)?;
    comparison.run(bench, SiteLoad::Mix, 64)?;
    ensure!(sites.primary()? == primary, "the primary has changed");
    Ok(())
}

fn without_delay(bench: &mut Bench) -> Result<()> {
    let binary = bench.options.binary.clone();
    let (plain_name, plain_binary) = match bench.options.baseline.clone() {
        Some(baseline) => (BASELINE, baseline),
        None => ("without the setting", binary.clone()),
    };
    let local = DistantSites::start(&bench.directory()?, &binary, Duration::ZERO, &[LOCAL])?;
    let plain = DistantSites::start(&bench.directory()?, &plain_binary, Duration::ZERO, &[])?;
    let ordered = DistantSites::start(&bench.directory()?, &binary, Duration::ZERO, &[ORDERED])?;
    let primary = ordered.primary()?;
    let mut entrances = vec![SiteEntrance::of("local", &local, 0), SiteEntrance::of(plain_name, &plain, 0)];
    entrances.extend(SiteEntrance::ordered(&ordered, primary));
    let comparison = SiteComparison { entrances, time: bench.slice() / 3, round_trip_ms: None };
    for load in [SiteLoad::Writes, SiteLoad::Pipelines, SiteLoad::Reads] {
        comparison.run(bench, load, 64)?;
    }
    ensure!(ordered.primary()? == primary, "the primary has changed");
    Ok(())
}

impl SiteComparison {
    fn run(&self, bench: &mut Bench, load: SiteLoad, clients: usize) -> Result<()> {
        let link = if self.round_trip_ms.is_some() { "with delay" } else { "without delay" };
        let noun = if clients == 1 { "client" } else { "clients" };
        let case = format!("{} by {clients} {noun} {link}", load.name());
        if !bench.wants(&case) {
            return Ok(());
        }
        let mut entrants = Vec::new();
        for SiteEntrance { name, processes, port } in &self.entrances {
            redis::fill(*port, &redis::write_command(Shape::of(KEYS), 100), KEYS)?;
            entrants.push((Contender::new(name, processes.clone(), load.at(*port)), Row::new(name)));
        }
        for _ in 0..bench.options.rounds {
            for (contender, row) in &mut entrants {
                run(&contender.workload, clients, Pace::Closed, Amount::Time(self.time / 10))?;
                let outcome = measure(contender, clients, Pace::Closed, Amount::Time(self.time), row)?;
                if let Some(round_trip_ms) = self.round_trip_ms {
                    row.add("round trips", outcome.latency.mean() / 1e6 / round_trip_ms);
                }
                settle(bench, &contender.processes)?;
            }
        }
        bench.report.compare(&case, entrants.into_iter().map(|(_, row)| row).collect());
        Ok(())
    }
}
