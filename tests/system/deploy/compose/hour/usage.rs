//! What the nodes use in a quarter, from their metrics.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use causeway_testkit::{Api, reading, send};

use super::super::cluster::{ALL, PORTS};
use super::site::Site;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const MIB: f64 = 1_048_576.0;
const MAX_GROWTH: f64 = 1.1;

#[derive(Default)]
pub(super) struct QuarterUsage {
    commands: u64,
    nodes: [NodeSamples; 3],
}

#[derive(Default)]
struct NodeSamples {
    memory_mib: Vec<f64>,
    disk_mib: Vec<f64>,
    /// Since the start of the process.
    cpu_seconds: Vec<f64>,
}

pub(super) async fn measure(sites: [Arc<Site>; 3], end: Instant) -> QuarterUsage {
    let apis = PORTS.map(Api::new);
    let mut usage = QuarterUsage::default();
    // The faults of the quarter before may have outlasted its samples.
    sites.iter().for_each(|site| site.answered_commands.store(0, Ordering::Relaxed));
    while Instant::now() < end {
        for (api, samples) in apis.iter().zip(&mut usage.nodes) {
            let Ok(page) = send(api.request(reqwest::Method::GET, "/metrics")).await else { continue };
            let metric = |name| reading(&page.body, name).expect(name);
            samples.memory_mib.push(metric("process_resident_memory_bytes") / MIB);
            samples.disk_mib.push(metric("causeway_disk_bytes") / MIB);
            samples.cpu_seconds.push(metric("process_cpu_seconds_total"));
        }
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
    usage.commands = sites.iter().map(|site| site.answered_commands.load(Ordering::Relaxed)).sum();
    usage
}

fn mean(samples: &[f64]) -> f64 {
    assert!(!samples.is_empty(), "a node has never answered");
    samples.iter().sum::<f64>() / samples.len() as f64
}

impl QuarterUsage {
    fn cpu_micros_per_command(&self) -> f64 {
        let pairs = self.nodes.iter().flat_map(|node| node.cpu_seconds.windows(2));
        let seconds: f64 = pairs.map(|pair| if pair[1] < pair[0] { pair[1] } else { pair[1] - pair[0] }).sum();
        seconds * 1e6 / self.commands as f64
    }
}

impl fmt::Display for QuarterUsage {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "{} commands, {:.0} µs of CPU time each", self.commands, self.cpu_micros_per_command())?;
        for (node, NodeSamples { memory_mib, disk_mib, .. }) in self.nodes.iter().enumerate() {
            let peak = memory_mib.iter().copied().fold(0.0, f64::max);
            let [memory, disk] = [mean(memory_mib), mean(disk_mib)];
            write!(to, "\n  node{node}: memory {memory:.0} MiB (at most {peak:.0}), disk {disk:.0} MiB")?;
        }
        Ok(())
    }
}

/// Prints all ratios, and returns those that are too high. CPU time depends on the host's other work, so it fails no run.
pub(super) fn compare(second: &QuarterUsage, last: &QuarterUsage) -> Vec<(String, f64)> {
    let mut ratios = Vec::new();
    for node in ALL {
        let [before, after] = [second, last].map(|quarter| &quarter.nodes[node]);
        ratios.push((format!("memory of node{node}"), mean(&after.memory_mib) / mean(&before.memory_mib)));
        ratios.push((format!("disk of node{node}"), mean(&after.disk_mib) / mean(&before.disk_mib)));
    }
    let cpu = last.cpu_micros_per_command() / second.cpu_micros_per_command();
    eprintln!("the last quarter against the second: CPU time for a command {cpu:.2}, {ratios:.2?}");
    ratios.retain(|(_, ratio)| *ratio > MAX_GROWTH);
    ratios
}
