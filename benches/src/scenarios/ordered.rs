//! The default Redis writes at three nodes, beside Valkey with two replicas and `WAITAOF 1 1` after each write. Both systems
//! acknowledge a write when it is on two disks.

use std::time::Duration;

use super::cloud_disk::{SYNC_DELAY, slow_disk};
use super::forwarding::{DELAY, ORDERED, round_trip_ms};
use crate::bench::Bench;
use crate::load::{Pace, Request, Shape, Workload};
use crate::servers::{NODES, ReplicatedValkey, RespCluster};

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
        bench.side_by_side(&format!("{name} by {clients} clients, {disks}"), clients, &systems.loads(&command));
    }
}

fn on_local_disks(bench: &Bench, shape: Shape) {
    let systems = Systems::start(bench, shape, &[], Duration::ZERO);
    for clients in [48, 192] {
        bench.side_by_side(
            &format!("SET by {clients} clients, on the local disk"),
            clients,
            &systems.loads(&set(shape)),
        );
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
        bench.compare(&case, loads.iter().map(|load| (load.target.name, load)), |load, row| {
            load.run(CLIENTS, Pace::For(bench.round_time() / 10));
            let outcome = load.measure(CLIENTS, bench.round_time(), row);
            row.add("round trips", outcome.mean_ms() / round_trip_ms);
            bench.settle(&load.target);
        });
    }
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
