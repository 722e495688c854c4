//! Durable writes, compared with a server that only parses, one that parses and syncs, Redis, Valkey and etcd.

use anyhow::{Result, ensure};

use crate::bench::Bench;
use crate::client;
use crate::load::{Keys, Request, Workload};
use crate::references::{self, Effort};
use crate::report::Row;
use crate::systems::causeway::{self, Node};
use crate::systems::{Shape, System, etcd, redis};
use crate::usage::Usage;

/// So many keys that few of them exist.
const SCATTERED: Keys = Keys::Uniform(1_000_000_000);
/// The clients of `values`.
const VALUE_CLIENTS: usize = 32;

/// All systems that take writes.
struct Contenders {
    shape: Shape,
    /// The measured build, and the baseline if there is one.
    nodes: Vec<Node>,
    parse: System,
    durable: System,
    redis: Vec<System>,
    etcd: Option<System>,
}

impl Contenders {
    fn start(bench: &Bench, shape: Shape) -> Result<Self> {
        // Like Redis, the node is not restarted after it is filled.
        let nodes = bench.start_builds(|launch| launch.start_filled(shape))?;
        let write = nodes[0].write(&shape.first_key(), &shape.value(), "")?;
        let read = client::get(nodes[0].port, &format!("/read?key={}", shape.first_key()))?;
        let directory = bench.directory()?;
        let parse = references::start(&directory, read.clone(), Effort::Parse(write.clone()))?;
        let durable = references::start(&directory, read, Effort::Durable(write))?;
        let redis = redis::start_all(&["redis", "valkey"], &directory)?;
        redis.iter().try_for_each(|server| redis::fill_strings(server.ports[0], shape))?;
        Ok(Self { shape, nodes, parse, durable, redis, etcd: etcd::start(&directory, 1)? })
    }

    /// A load for each node.
    fn builds(&self, requests: &[Request]) -> Vec<Workload> {
        self.nodes.iter().map(|node| node.http(requests)).collect()
    }

    /// A load for each system, which writes this many keys in each request.
    fn writers(&self, keys: usize, choice: Keys) -> Vec<Workload> {
        let write = [causeway::write(self.shape, keys, choice.clone())];
        let mut loads = self.builds(&write);
        loads.extend([&self.durable, &self.parse].map(|reference| reference.load(write.clone())));
        loads.extend(self.redis.iter().map(|server| server.load([redis::write(self.shape, keys, choice.clone())])));
        loads.extend(self.etcd.iter().map(|server| server.load([etcd::write(self.shape, keys, choice.clone())])));
        loads
    }

    /// Compares all systems, and returns how many of Causeway's answers stand for no op.
    fn compare(&self, bench: &Bench, case: &str, clients: usize, loads: &[Workload]) -> Result<u64> {
        let before = self.nodes[0].ops()?;
        let answered = bench.side_by_side(case, clients, loads)?[0];
        let written = self.nodes[0].ops()? - before;
        ensure!(written <= answered, "{written} ops for {answered} requests");
        Ok(answered - written)
    }

    fn compare_writes(&self, bench: &Bench, case: &str, clients: usize, loads: &[Workload]) -> Result<()> {
        let missing = self.compare(bench, case, clients, loads)?;
        ensure!(missing == 0, "{missing} writes were acknowledged and are not there");
        Ok(())
    }
}

pub(super) fn single(bench: &Bench) -> Result<()> {
    let all = Contenders::start(bench, bench.shape())?;
    let loads = all.writers(1, all.shape.uniform());
    for clients in [1, 32, 64, 256] {
        all.compare_writes(bench, &format!("{clients} clients"), clients, &loads)?;
    }
    Ok(())
}

pub(super) fn many(bench: &Bench) -> Result<()> {
    const CLIENTS: usize = 16;
    const KEYS: usize = 100;
    let shape = bench.shape();
    let all = Contenders::start(bench, shape)?;
    let restarted = bench.restarted_node(bench.launch()?.named("causeway, restarted"), shape)?;
    let mut existing = all.writers(KEYS, shape.uniform());
    existing.push(restarted.http([causeway::write(shape, KEYS, shape.uniform())]));
    all.compare_writes(bench, "100 existing keys a request", CLIENTS, &existing)?;
    all.compare_writes(bench, "100 new keys in ascending order", CLIENTS, &all.writers(KEYS, Keys::fresh(shape.keys)))?;
    all.compare_writes(bench, "100 new keys in random order", CLIENTS, &all.writers(KEYS, SCATTERED))
}

pub(super) fn mixed(bench: &Bench) -> Result<()> {
    let shape = bench.shape();
    let all = Contenders::start(bench, shape)?;
    let mix = |read: Request, write: Request| [read.with_share(95), write.with_share(5)];
    let http = mix(causeway::read(shape, shape.uniform()), causeway::write(shape, 1, shape.uniform()));
    let resp = mix(redis::read(shape, shape.uniform()), redis::write(shape, 1, shape.uniform()));
    let mut loads = all.builds(&http);
    loads.push(all.durable.load(http));
    loads.extend(all.redis.iter().map(|server| server.load(resp.clone())));
    let reads = all.compare(bench, "all keys alike", 64, &loads)?;
    ensure!(reads > 0 || !bench.wants("all keys alike"), "nothing was read");
    Ok(())
}

/// Reads and writes of small and large values.
pub(super) fn values(bench: &Bench) -> Result<()> {
    for (name, value_bytes) in [("16 B", 16), ("1 KiB", 1 << 10), ("64 KiB", 64 << 10), ("1 MiB", 1 << 20)] {
        let shape = Shape { value_bytes, ..Shape::of(100) };
        let all = Contenders::start(bench, shape)?;
        let read = [causeway::read(shape, shape.uniform())];
        let mut loads = all.builds(&read);
        // The `durable` server answers reads without looking.
        loads.push(all.durable.load(read).named("bare"));
        bench.side_by_side(&format!("reads of {name}"), VALUE_CLIENTS, &loads)?;
        all.compare_writes(bench, &format!("writes of {name}"), VALUE_CLIENTS, &all.writers(1, shape.uniform()))?;
        let case = format!("new keys of {name}");
        if value_bytes >= 64 << 10 && bench.wants(&case) {
            bench.report.add(&case, vec![stored(bench, shape)?]);
        }
    }
    Ok(())
}

/// Writes a gigabyte to new keys in random order, and counts the bytes that reach the disk until compaction has ended.
fn stored(bench: &Bench, shape: Shape) -> Result<Row> {
    let node = bench.launch()?.start()?;
    let bytes = bench.size(1 << 30, 4 << 20);
    let load = node.http([causeway::write(shape, 1, SCATTERED)]);
    let outcome = load.run_times(VALUE_CLIENTS, bytes / shape.value_bytes as u64)?;
    bench.settle(&load.processes)?;
    Ok(Row::new("causeway")
        .with("ops/s", outcome.per_second())
        .with("bytes written / stored", Usage::of(&load.processes)?.written_bytes as f64 / bytes as f64)
        .with("bytes on disk / stored", node.disk()?.all as f64 / bytes as f64))
}
