//! The default Redis writes at three nodes, beside Valkey with two replicas and `WAITAOF 1 1` after each write. Both systems
//! acknowledge a write when it is on two disks.

use std::time::Duration;

use super::cloud_disk::{SYNC_DELAY, slow_disk};
use super::forwarding::{DELAY, ORDERED, round_trip_ms};
use crate::bench::Bench;
use crate::load::{Pace, Request, Shape, Workload};
use crate::report::median;
use crate::servers::{NODES, ReplicatedValkey, RespCluster};
use crate::waiting::total_cpu_time;

pub(super) fn run(bench: &Bench) {
    let shape = Shape::of(bench.size(100_000, 2_000));
    on_slow_disks(bench, shape);
    on_local_disks(bench, shape);
    at_distant_sites(bench, shape);
}

fn set(shape: Shape) -> String {
    format!("SET {} {}", shape.key(), shape.value())
}

fn on_slow_disks(bench: &Bench, shape: Shape) {
    let systems = Systems::start(bench, shape, &slow_disk(), Duration::ZERO);
    let disks = format!("with syncs delayed by {SYNC_DELAY:?}");
    let increment = format!("INCR counter:{}", shape.key());
    let field = format!("HSET hash:{} field {}", shape.key(), shape.value());
    for (name, command, clients) in [
        ("SET", set(shape), 48),
        ("INCR", increment, 48),
        ("HSET", field, 48),
        ("SET", set(shape), 192),
        ("SET", set(shape), 3),
    ] {
        compare(bench, &format!("{name} by {clients} clients, {disks}"), clients, &systems.loads(&command), None);
    }
}

fn on_local_disks(bench: &Bench, shape: Shape) {
    let systems = Systems::start(bench, shape, &[], Duration::ZERO);
    for clients in [48, 192] {
        let case = format!("SET by {clients} clients, on the local disk");
        compare(bench, &case, clients, &systems.loads(&set(shape)), None);
    }
}

/// Valkey's clients are at its primary in both cases. At another site, each of their writes would take one more round trip.
fn at_distant_sites(bench: &Bench, shape: Shape) {
    const CLIENTS: usize = 64;
    let round_trip_ms = round_trip_ms();
    let systems = Systems::start(bench, shape, &[], DELAY);
    for (place, after_primary) in [("the primary", 0), ("another node", 1)] {
        let mut loads = systems.loads(&set(shape));
        for (load, nodes) in loads.iter_mut().zip(&systems.clusters) {
            load.target = nodes.at((nodes.primary() + after_primary) % NODES);
        }
        let case = format!("SET by {CLIENTS} clients at {place}, with round trips of {:?}", 2 * DELAY);
        compare(bench, &case, CLIENTS, &loads, Some(round_trip_ms));
    }
}

fn compare(bench: &Bench, case: &str, clients: usize, loads: &[Workload], round_trip_ms: Option<f64>) {
    let time = bench.round_time();
    bench.compare(case, loads.iter().map(|load| (load.target.name, load)), |load, row| {
        load.run(clients, Pace::For(time / 10));
        let cpu_before = total_cpu_time(&load.target.processes);
        let outcome = load.run(clients, Pace::For(time));
        // When the load ends, Valkey answers the last `WAITAOF` up to a second late. That wait would lower its rate, so the rate
        // leaves out the request that each client has in flight at the end.
        row.add("ops/s", (outcome.requests() - clients as u64) as f64 / time.as_secs_f64());
        row.add_quantiles("", &outcome.latencies_ms);
        row.add_cpu_time(total_cpu_time(&load.target.processes) - cpu_before, outcome.requests());
        if let Some(round_trip_ms) = round_trip_ms {
            row.add("p50 in round trips", median(&outcome.latencies_ms).unwrap() / round_trip_ms);
        }
        bench.settle(&load.target);
    });
}

struct Systems {
    shape: Shape,
    /// A cluster of each build.
    clusters: Vec<RespCluster>,
    valkey: ReplicatedValkey,
}

impl Systems {
    /// Runs each server under `wrapper`. `delay` applies each way between two servers.
    fn start(bench: &Bench, shape: Shape, wrapper: &[String], delay: Duration) -> Self {
        let start = |build| {
            let nodes =
                RespCluster::start_with(&build, delay, |launch| launch.with(ORDERED, "all").under(wrapper.to_vec()));
            // Until the group has formed, writes would not be ordered.
            nodes.primary();
            nodes
        };
        Self { shape, clusters: bench.builds().map(start).collect(), valkey: ReplicatedValkey::start(wrapper, delay) }
    }

    /// Returns a load for each cluster, with clients at all nodes, and then one for Valkey.
    fn loads(&self, command: &str) -> Vec<Workload> {
        let request = |commands: &str| [Request::resp(commands, self.shape.uniform())];
        let valkey = self.valkey.target().load(request(&format!("{command}; WAITAOF 1 1 0")));
        self.clusters.iter().map(|nodes| nodes.target.load(request(command))).chain([valkey]).collect()
    }
}
