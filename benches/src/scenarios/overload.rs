//! Offers ten times what a node can take. Measures accepted and refused requests, memory, and the recovery.
//!
//! The capacity is the throughput of clients that send again after each answer. Then other clients offer ten times as
//! much, and ignore `Retry-After`. In both cases, latencies count from when a request was sent, and the measurement
//! takes twenty times `--seconds`, so that `--seconds 3` means a minute. The node and its load each have half of the
//! processors, because a flood would otherwise take processor time that the node can't defend.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::bench::Bench;
use crate::load::{Flood, Flooded, Pace, STEP};
use crate::process::Halves;
use crate::report::{Row, mib, quantile_ms};
use crate::systems::Shape;
use crate::systems::causeway::{Node, write_with};
use crate::waiting::sampling;

/// The offered load in relation to the capacity.
const TIMES: f64 = 10.0;

/// How much longer than `--seconds` capacity and flood are measured.
const LONGER: u32 = 20;

/// The number of keys that the clients write. Few, so that compactions stay small.
const KEYS: u64 = 256;

/// A way to overload a node.
struct Case {
    name: &'static str,
    value_bytes: usize,
    asks_first: bool,
    /// The number of clients for measuring capacity.
    clients: usize,
}

const CASES: [Case; 4] = [
    Case { name: "64 KiB, head first", value_bytes: 64 << 10, asks_first: true, clients: 64 },
    Case { name: "1 MiB, head first", value_bytes: 1 << 20, asks_first: true, clients: 32 },
    Case { name: "1 MiB, sent at once", value_bytes: 1 << 20, asks_first: false, clients: 32 },
    Case { name: "32 B, 4,000 clients", value_bytes: 32, asks_first: false, clients: 256 },
];

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    CASES.iter().try_for_each(|case| case.measure(bench))
}

impl Case {
    fn measure(&self, bench: &Bench) -> Result<()> {
        let halves = Halves::of_all()?;
        let node = halves.start(|| bench.launch()?.start())?;
        let shape = Shape { value_bytes: self.value_bytes, ..Shape::of(KEYS) };
        let expect = if self.asks_first { "Expect: 100-continue\r\n" } else { "" };
        let request = write_with(expect, shape, 1, shape.uniform());
        let Self { asks_first, clients, .. } = *self;
        let normal = Flood { port: node.port, request, asks_first, clients, pace: Pace::Closed };
        // A warm-up: memory grows until caches and buffers are full.
        normal.run_for(bench.slice())?;
        let mut rows = [Row::new("capacity"), Row::new("flood"), Row::new("after it")];
        for _ in 0..bench.options.rounds {
            // As long as the flood, because in both some requests wait for compactions.
            let capacity = watched(&node, &normal, LONGER * bench.slice(), &mut rows[0])?;
            ensure!(capacity.refused.is_empty(), "{} are refused at capacity", capacity.refused.len());
            let (clients, pace) = self.overload(capacity.accepted_per_second());
            let overload = Flood { clients, pace, ..normal.clone() };
            let flood = watched(&node, &overload, LONGER * bench.slice(), &mut rows[1])?;
            let after = watched(&node, &normal, bench.slice(), &mut rows[2])?;
            let p99 = |flooded: &Flooded| quantile_ms(&flooded.accepted, 0.99);
            rows[1].add("p99 / capacity's", p99(&flood) / p99(&capacity));
            rows[1].add("accepted / capacity's", flood.accepted_per_second() / capacity.accepted_per_second());
            // Shows how much of the planned load the load generator was able to send.
            rows[1].add("came / capacity's", flood.came_per_second() / capacity.accepted_per_second());
            rows[2].add("full again after ms", full_after(&after.steps, capacity.accepted_per_second()));
        }
        bench.report.add(self.name, rows.into());
        Ok(())
    }

    /// Returns the number of clients in the flood, and their pace.
    ///
    /// The number must exceed that of the connections that the node accepts, or nothing would be refused. With many more,
    /// the busy load generator would serve each too rarely, and send bodies late. For small requests, one machine can't
    /// offer ten times the capacity, so the clients send again after each answer.
    fn overload(&self, capacity: f64) -> (usize, Pace) {
        if self.value_bytes < 1 << 10 { (4_000, Pace::Closed) } else { (512, Pace::Open(TIMES * capacity)) }
    }
}

/// Plays a flood, and records the node's memory every second.
fn watched(node: &Node, flood: &Flood, time: Duration, row: &mut Row) -> Result<Flooded> {
    let [refused_before, quick_before] = refusals(node)?;
    let waits_before = waits(node)?;
    let (resident, flooded) = sampling(Duration::from_secs(1), || Ok(node.memory()?.resident), || flood.run_for(time))?;
    let [refused, quick] = refusals(node)?;
    let waits: Vec<_> = waits(node)?.iter().zip(waits_before).map(|(now, then)| (now.0, now.1 - then.1)).collect();
    row.add("accepted/s", flooded.accepted_per_second());
    row.add_quantiles("", &flooded.accepted);
    row.add("on the node p50 ms", quantile(&waits, 0.5) * 1e3);
    row.add("on the node p99 ms", quantile(&waits, 0.99) * 1e3);
    row.add("refused/s", flooded.refused.len() as f64 / flooded.seconds);
    row.add("lost/s", flooded.lost as f64 / flooded.seconds);
    if !flooded.refused.is_empty() {
        row.add_quantiles("refusal ", &flooded.refused);
        row.add("within 10 ms on the node", (quick - quick_before) / (refused - refused_before).max(1.0));
    }
    row.add("RSS MiB after 1/3", mib(resident[resident.len() / 3]));
    row.add("RSS MiB at the end", mib(resident[resident.len() - 1]));
    row.add("RSS MiB most", mib(resident.into_iter().fold(0, u64::max)));
    Ok(flooded)
}

/// After how many milliseconds the node again accepts nine tenths of its capacity.
fn full_after(steps: &[u64], capacity: f64) -> f64 {
    let wanted = 0.9 * capacity * STEP.as_secs_f64();
    let full = steps.iter().position(|step| *step as f64 >= wanted).unwrap_or(steps.len());
    full as f64 * STEP.as_secs_f64() * 1e3
}

/// From the node's metrics: how many writes became durable within how many seconds. These times exclude the way through
/// the load generator, which is too busy during a flood to measure them well.
fn waits(node: &Node) -> Result<Vec<(f64, f64)>> {
    let bucket = |(labels, count): (String, f64)| Some((labels.split('"').nth(1)?.parse().ok()?, count));
    Ok(node.series("causeway_write_duration_seconds_bucket")?.into_iter().filter_map(bucket).collect())
}

/// A quantile of such a histogram, with linear interpolation.
fn quantile(counts: &[(f64, f64)], quantile: f64) -> f64 {
    let wanted = counts.last().map_or(0.0, |all| all.1) * quantile;
    let mut below = (0.0, 0.0);
    for (bound, count) in counts {
        if *count >= wanted && *count > below.1 {
            let part = (wanted - below.1) / (count - below.1);
            return if bound.is_finite() { below.0 + (bound - below.0) * part } else { below.0 };
        }
        below = (*bound, *count);
    }
    below.0
}

/// From the node's metrics: how many writes it refused, and how many of these within 10 ms. They measure from the received
/// headers to the headers of the answer.
fn refusals(node: &Node) -> Result<[f64; 2]> {
    let value = |suffix: &str, label: &str| {
        let series = node.series(&format!("causeway_http_request_duration_seconds_{suffix}"))?;
        let is_refusal = |labels: &str| ["PATCH", "/set", "5xx", label].iter().all(|part| labels.contains(part));
        anyhow::Ok(series.iter().find(|(labels, _)| is_refusal(labels)).map_or(0.0, |(_, value)| *value))
    };
    Ok([value("count", "")?, value("bucket", "le=\"0.01\"")?])
}
