//! Three distant sites with clients at each: throughput, the delay until a write is visible elsewhere, and bytes on the wire.

use std::time::Duration;

use anyhow::Result;

use super::{latency, replicas};
use crate::bench::Bench;
use crate::load::Pace;
use crate::network::SITES;
use crate::report::Row;
use crate::systems::sites::DistantSites;

const DELAYS_MS: [u64; 2] = [20, 80];
const PACES: [(&str, Pace); 2] = [("2,000 writes a second", Pace::Open(2_000.0)), ("full load", Pace::Closed)];

pub(super) fn run_all(bench: &mut Bench) -> Result<()> {
    for delay_ms in DELAYS_MS {
        let delay = Duration::from_millis(delay_ms);
        let mut builds = Vec::new();
        for (name, binary) in bench.builds() {
            builds.push((name, DistantSites::start(&bench.directory()?, &binary, delay, &[])?));
        }
        for (load, pace) in PACES {
            let case = format!("{delay_ms} ms each way, {load}");
            if !bench.wants(&case) {
                continue;
            }
            let mut rows = Vec::from_iter(builds.iter().map(|(name, _)| Row::new(name)));
            for _ in 0..bench.options.rounds {
                for ((_, sites), row) in builds.iter().zip(&mut rows) {
                    measure(bench, sites, pace, row)?;
                }
            }
            bench.report.compare(&case, rows);
        }
    }
    Ok(())
}

fn measure(bench: &Bench, sites: &DistantSites, pace: Pace, row: &mut Row) -> Result<()> {
    let cluster = &sites.cluster;
    let ops_before = cluster.nodes[0].ops()?;
    let bytes_before = sites.carried_bytes();
    latency::measure(bench, cluster, &replicas::writes(bench, &sites.redis_ports), Some(pace), row)?;
    cluster.settle()?;
    let deliveries = (cluster.nodes[0].ops()? - ops_before) * (SITES as u64 - 1);
    row.add("wire B/op and peer", (sites.carried_bytes() - bytes_before) as f64 / deliveries as f64);
    Ok(())
}
