//! Data that exceeds the caches, on a disk with slow reads, beside Kvrocks. It measures rates, and how long other clients wait.

use std::thread;
use std::time::{Duration, Instant};

use causeway_testkit::redis::ordered::ORDERED;
use causeway_testkit::redis::{RealRedis, with_all};
use causeway_testkit::{Launch, SlowDisk};

use crate::bench::Bench;
use crate::load::{KEY, Keys, Pace, Request, Shape, Target};
use crate::report::ms;
use crate::servers::{DURABLE_KVROCKS, KVROCKS, NODES, RespCluster, http_target, valkey_target};
use crate::waiting::{block_on, until_replicated};

const READ_DELAY: Duration = Duration::from_millis(1);
const CLIENTS: usize = 32;
const SMALL_CACHES: (&str, &str) = ("CAUSEWAY_CACHE_BYTES", "32Mi");
const SMALL_KVROCKS_CACHE: [&str; 2] = ["--rocksdb.block_cache_size", "32"];
/// The clients that only probe, and those that send `MGET`. With so many connections, each serving thread has one of each.
const PROBES: usize = 8;
const FIELDS: usize = 30;
const PROBES_PER_SECOND: f64 = 200.0;

/// Sessions with a time to live, and a tenth as many hashes.
#[derive(Clone, Copy)]
struct ColdData {
    sessions: Shape,
}

impl ColdData {
    fn hashes(self) -> u64 {
        self.sessions.keys / 10
    }

    /// Writes the data, and then enough other keys to push it out of the write buffer.
    fn fill(self, target: &Target) {
        let value = self.sessions.value();
        let fields = String::from_iter((0..FIELDS).map(|field| format!(" field{field} {}", &value[..32])));
        let pipeline = |command: String| vec![command; 50].join("; ");
        target.fill(&pipeline(format!("HSET hash{KEY}{fields}")), self.hashes()).unwrap();
        target.fill(&pipeline(format!("SET {} {value} EX 86400", self.sessions.key())), self.sessions.keys).unwrap();
        target.fill(&pipeline(format!("SET other{KEY} {}", value.repeat(5))), self.sessions.keys / 8).unwrap();
    }

    /// The value differs from the stored one, because the write would otherwise only renew the session.
    fn set(self) -> Request {
        let value = &self.sessions.value()[KEY.len()..];
        Request::resp(&format!("SET {} {KEY}{value} EX 86400", self.sessions.key()), self.sessions.uniform())
    }

    fn hsets(self) -> Vec<Request> {
        let hset = |field| Request::resp(&format!("HSET hash{KEY} field{field} {KEY}"), Keys::Uniform(self.hashes()));
        (0..FIELDS).map(hset).collect()
    }

    fn many(self, command: &str, arguments: &str, count: usize) -> Request {
        Request::resp(&format!("{command}{}", format!(" {arguments}").repeat(count)), self.sessions.uniform())
    }
}

pub(super) fn run(bench: &Bench) {
    let data = ColdData { sessions: Shape { keys: bench.size(300_000, 2_000), key_bytes: 40, value_bytes: 200 } };
    let disk = SlowDisk::install();
    if bench.wants("one node") {
        one_node(bench, data, &disk);
    }
    for (case, settings) in [("three nodes, local", &[][..]), ("three nodes, ordered", &[ORDERED])] {
        if bench.wants(case) {
            three_nodes(bench, data, &disk, case, settings);
        }
    }
}

fn on_disk(disk: &SlowDisk, launch: Launch) -> Launch {
    disk.attach(with_all(launch, &[SMALL_CACHES]))
}

fn one_node(bench: &Bench, data: ColdData, disk: &SlowDisk) {
    disk.set_delay(Duration::ZERO);
    let mut nodes = Vec::from_iter(bench.builds().map(|build| RespCluster::single(&build, |it| on_disk(disk, it))));
    nodes.iter_mut().for_each(|node| fill_and_restart(bench, data, node));
    let options = [&DURABLE_KVROCKS[..], &SMALL_KVROCKS_CACHE].concat();
    let mut kvrocks = block_on(RealRedis::start_under(&disk.wrapper(), KVROCKS, &options));
    data.fill(&valkey_target(&kvrocks));
    block_on(kvrocks.restart());
    let kvrocks_target = valkey_target(&kvrocks).named(KVROCKS);
    bench.settle(&kvrocks_target);
    disk.set_delay(READ_DELAY);

    let targets = Vec::from_iter(nodes.iter().map(|node| node.target.clone()).chain([kvrocks_target]));
    let http = Vec::from_iter(nodes.iter().map(|node| http_target(node.target.name, &node.cluster.nodes[0])));
    let rate = |case: &str, targets: &[Target], requests: &[Request]| {
        let loads = Vec::from_iter(targets.iter().map(|target| target.load(requests)));
        bench.side_by_side(&format!("one node: {case} by {CLIENTS} clients"), CLIENTS, &loads);
    };
    let wait = |case: &str, probe: &str, clients: usize, load: Request| {
        compare_waits(
            bench,
            &format!("one node: {case}"),
            &targets,
            Request::resp(probe, Keys::fresh()),
            clients,
            load,
        );
    };
    let sessions = data.sessions;
    // The reads come first, because each write brings its key into the write buffer.
    rate("GET", &targets, &[sessions.get()]);
    rate("HTTP reads", &http, &[sessions.http_read(sessions.uniform())]);
    wait("PING beside GET", "PING", CLIENTS, sessions.get());
    wait("cached GET beside GET", "GET other000000000", CLIENTS, sessions.get());
    wait("PING beside MGET of 500", "PING", PROBES, data.many("MGET", &sessions.key(), 500));
    rate("HSET", &targets, &data.hsets());
    rate("SET", &targets, &[data.set()]);
    let pair = format!("{} {}", sessions.key(), sessions.value());
    wait("cached SET beside MSET of 200", &format!("SET cached {KEY}"), 1, data.many("MSET", &pair, 200));
    rate("HTTP writes", &http, &[sessions.http_write(1, sessions.uniform())]);
}

fn fill_and_restart(bench: &Bench, data: ColdData, nodes: &mut RespCluster) {
    data.fill(&nodes.at(0));
    until_replicated(&nodes.cluster.nodes);
    (0..nodes.cluster.nodes.len()).for_each(|node| nodes.restart(node));
    bench.settle(&nodes.target);
}

/// Measures the latency of `probe`, at a fixed rate, while other clients send `load`.
fn compare_waits(bench: &Bench, case: &str, targets: &[Target], probe: Request, clients: usize, load: Request) {
    let time = bench.round_time();
    bench.compare(case, targets.iter().map(|target| (target.name, target)), |target, row| {
        let (loaded, probed) = thread::scope(|scope| {
            let loading = scope.spawn(|| target.load([load.clone()]).run(clients, Pace::For(time)));
            let probed = target.load([probe.clone()]).run(PROBES, Pace::Fixed { per_second: PROBES_PER_SECOND, time });
            (loading.join().unwrap(), probed)
        });
        row.add_quantiles("", &probed.latencies_ms);
        row.add("requests of the others/s", loaded.per_second());
        bench.settle(target);
    });
}

/// Writes at one node. The rate counts the time until all nodes have the writes.
fn three_nodes(bench: &Bench, data: ColdData, disk: &SlowDisk, case: &str, settings: &[(&str, &str)]) {
    disk.set_delay(Duration::ZERO);
    let change = |launch| on_disk(disk, with_all(launch, settings));
    let mut clusters = Vec::from_iter(bench.builds().map(|it| RespCluster::start_with(&it, Duration::ZERO, change)));
    clusters.iter_mut().for_each(|nodes| fill_and_restart(bench, data, nodes));
    disk.set_delay(READ_DELAY);
    let systems = clusters.iter().map(|nodes| (nodes.target.name, nodes));
    bench.compare(&format!("{case}: SET by {CLIENTS} clients at one of {NODES}"), systems, |nodes, row| {
        let written = nodes.at(0).load([data.set()]).run(CLIENTS, Pace::For(bench.round_time()));
        let ended = Instant::now();
        until_replicated(&nodes.cluster.nodes);
        let lag = ended.elapsed();
        row.add("ops/s", written.requests() as f64 / (written.seconds + lag.as_secs_f64()));
        row.add("the last everywhere after ms", ms(lag));
        row.add_quantiles("", &written.latencies_ms);
        bench.settle(&nodes.target);
    });
}
