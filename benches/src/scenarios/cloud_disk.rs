//! Writers, alone and beside readers, on a disk with slow syncs, as in a cloud. A server that syncs on its only thread holds up its
//! readers, too.

use std::time::Duration;

use causeway_testkit::redis::RealRedis;

use crate::bench::Bench;
use crate::load::{Pace, Shape, Workload, run_together};
use crate::report::{median, ms};
use crate::servers::{DURABLE, RespServers, VALKEY, http_target, strace};
use crate::waiting::block_on;

const READERS: usize = 48;
const WRITERS: usize = 16;
pub(super) const SYNC_DELAY: Duration = Duration::from_millis(2);
const SYNCS: &str = "fsync,fdatasync";
/// Each thread makes one of these calls when it starts. If they were not traced, [`strace`] would slow down all calls of the
/// threads that never sync: a node's serving threads, but not Valkey's.
const THREAD_STARTS: &str = "prctl,sigaltstack";

/// Returns a wrapper under which each sync of a server takes [`SYNC_DELAY`] longer.
pub(super) fn slow_disk() -> Vec<String> {
    strace(&format!("{SYNCS},{THREAD_STARTS}"), SYNCS, SYNC_DELAY)
}

pub(super) fn run(bench: &Bench) {
    let slow_disk = slow_disk();
    let valkey = block_on(RealRedis::start_under(&slow_disk, VALKEY, &DURABLE));
    let servers = RespServers::start(bench, |launch| launch.under(slow_disk.clone()), Some(valkey));
    let shape = Shape::of(bench.size(100_000, 2_000));
    for target in &servers.targets {
        target.fill_strings(shape);
        bench.settle(target);
    }
    let case = format!("GET by {READERS} clients beside SET by {WRITERS}, with syncs delayed by {SYNC_DELAY:?}");
    bench.compare(&case, servers.targets.iter().map(|target| (target.name, target)), |target, row| {
        let reads = target.load([shape.get()]);
        let writes = target.load([shape.set()]);
        let loads = [(&reads, READERS), (&writes, WRITERS)];
        run_together(loads, Pace::For(bench.round_time() / 10));
        let [read, written] = run_together(loads, Pace::For(bench.round_time()));
        let is_delayed = written.latencies_ms.iter().all(|latency| *latency >= ms(SYNC_DELAY));
        assert!(is_delayed, "{} has answered a write without a delayed sync", target.name);
        row.add("reads/s", read.per_second());
        row.add("writes/s", written.per_second());
        row.add_quantiles("read ", &read.latencies_ms);
        row.add_quantiles("write ", &written.latencies_ms);
        bench.settle(target);
    });
    compare_writers(bench, "SET", &Vec::from_iter(servers.targets.iter().map(|target| target.load([shape.set()]))));
    let nodes =
        servers.targets.iter().zip(&servers.nodes).map(|(target, node)| http_target(target.name, &node.process));
    let loads = Vec::from_iter(nodes.map(|node| node.load([shape.http_write(1, shape.uniform())])));
    compare_writers(bench, "HTTP writes", &loads);
}

fn compare_writers(bench: &Bench, name: &str, loads: &[Workload]) {
    let time = bench.round_time();
    let closed = [WRITERS, 64].map(|clients| (format!("by {clients} clients"), clients, Pace::For(time)));
    let open =
        [500.0, 3_000.0].map(|per_second| (format!("at {per_second} a second"), 64, Pace::Fixed { per_second, time }));
    for (writers, clients, pace) in closed.into_iter().chain(open) {
        let case = format!("{name} {writers}, with syncs delayed by {SYNC_DELAY:?}");
        bench.compare(&case, loads.iter().map(|load| (load.target.name, load)), |load, row| {
            // A single client waits for exactly one sync, so its shortest latency gives the time of a sync.
            let alone = load.run(1, Pace::For(time / 5));
            let sync_ms = alone.latencies_ms.iter().copied().fold(f64::INFINITY, f64::min);
            let written = load.run(clients, pace);
            row.add("writes/s", written.per_second());
            row.add_quantiles("", &written.latencies_ms);
            row.add("p50 in syncs", median(&written.latencies_ms).unwrap() / sync_ms);
            row.add("p50 ms of 1 client", median(&alone.latencies_ms).unwrap());
            bench.settle(&load.target);
        });
    }
}
