//! A node returns after an absence. It gets the missed ops, or the whole state if the logs don't go back far enough.
//! Measures how fast, how that affects reads on both sides, and how much memory and disk space the nodes use.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use hdrhistogram::Histogram;

use crate::bench::Bench;
use crate::load::{Amount, Keys, Pace, Workload, histogram};
use crate::report::{Row, mib, quantile_ms};
use crate::systems::Shape;
use crate::systems::causeway::{Launch, Node, read, write};
use crate::systems::cluster::{Cluster, NODES, until_included};
use crate::usage::cpu_seconds;
use crate::waiting::{beside, sampling, until};

/// How many clients write while the node is away, one key a request.
const WRITERS: usize = 256;
/// Reads a second on each of two nodes while the node catches up.
const READS: Pace = Pace::Open(1000.0);
const READERS: usize = 8;
/// The node that is away.
const LAST: usize = NODES - 1;

pub(super) fn by_ops(bench: &Bench) -> Result<()> {
    let mut absence = Absence::begin(bench, bench.launch()?, bench.shape(), bench.options.ops)?;
    let row = absence.write()?;
    let start = absence.restart()?;
    let recovery = absence.catch_up()?;
    let row = row
        .with("start ms", start.as_secs_f64() * 1e3)
        .with("caught up s", recovery.seconds)
        .with("ops/s", absence.ops as f64 / recovery.seconds)
        .with("CPU µs/op", recovery.cpu_seconds * 1e6 / absence.ops as f64);
    bench.report.add("a node comes back; CPU of all three", vec![row]);
    bench.report.add("reads at 1,000 a second beside it", recovery.reads);
    Ok(())
}

pub(super) fn by_transfer(bench: &Bench) -> Result<()> {
    // Much less than what the node misses.
    let log_bytes = bench.size(64 << 20, 4 << 20);
    let ops = bench.size(bench.options.ops, 60_000);
    // Writes each key several times, so that most missed ops are overwritten and trimmed.
    let shape = Shape::of((ops / 5).max(1_000));
    let mut absence = Absence::begin(bench, bench.launch()?.with("CAUSEWAY_LOG_MAX_BYTES", log_bytes), shape, ops)?;
    let (while_away, row) = watching("while it is away", &absence.cluster.nodes, || absence.write())?;
    // Nodes check the size of their logs once a second, and must write tables first.
    for node in &absence.cluster.nodes {
        until("the logs are trimmed", Duration::from_millis(50), || {
            let bytes = node.disk()?.log;
            ensure!(bytes <= log_bytes / 4 * 5, "one has {bytes} bytes");
            Ok(())
        })?;
    }
    let keys = absence.cluster.nodes[0].keys()? as f64;
    absence.restart()?;
    let (while_sent, recovery) = watching("while it is caught up", &absence.cluster.nodes, || absence.catch_up())?;
    let moved = absence.cluster.nodes[LAST].metric("causeway_state_transfer_received_keys_total")?;
    ensure!(moved >= keys, "only {moved} of {keys} keys came with a state: the log was not trimmed");
    let row = row
        .with("keys", keys)
        .with("caught up s", recovery.seconds)
        .with("keys/s", keys / recovery.seconds)
        .with("CPU µs/key", recovery.cpu_seconds * 1e6 / keys);
    bench.report.add("a node gets the whole state; CPU of all three", vec![row]);
    bench.report.add("what a node takes at most", vec![while_away, while_sent]);
    bench.report.add("reads at 1,000 a second beside it", recovery.reads);
    Ok(())
}

/// A cluster whose last node misses some ops. The methods are its steps, in order.
struct Absence {
    cluster: Cluster,
    absent: Launch,
    shape: Shape,
    ops_before: u64,
    /// How many ops the node misses.
    ops: u64,
    /// For a node that sends, and for the one that catches up.
    reads: [Workload; 2],
    /// The latencies of these reads before the absence.
    quiet: [Histogram<u64>; 2],
    /// The CPU time of the other nodes when the last one returned.
    cpu_seconds_before: f64,
}

struct Recovery {
    seconds: f64,
    cpu_seconds: f64,
    reads: Vec<Row>,
}

impl Absence {
    /// Starts a cluster, measures its reads, and stops the last node.
    fn begin(bench: &Bench, launch: Launch, shape: Shape, ops: u64) -> Result<Self> {
        let mut cluster = Cluster::start(launch, NODES)?;
        cluster.nodes[0].write(&shape.first_key(), &shape.value(), "")?;
        cluster.settle()?;
        let ops_before = cluster.nodes[0].ops()?;
        let reads = [0, LAST].map(|id| cluster.nodes[id].http([read(shape, Keys::One(0))]));
        let [source, target] = reads.each_ref().map(|load| load.run(READERS, READS, Amount::Time(bench.slice())));
        let quiet = [source?.latency, target?.latency];
        let Node { process, launch: absent, .. } = cluster.nodes.pop().context("there are three")?;
        process.stop()?;
        Ok(Self { cluster, absent, shape, ops_before, ops, reads, quiet, cpu_seconds_before: 0.0 })
    }

    /// Writes the ops that the node misses, and returns the beginning of its row.
    fn write(&self) -> Result<Row> {
        let written = self.cluster.http(1, write(self.shape, 1, self.shape.uniform())).run_times(WRITERS, self.ops)?;
        self.cluster.settle()?;
        Ok(Row::new("causeway").with("missed ops", self.ops as f64).with("written at ops/s", written.per_second()))
    }

    /// Returns how long the node takes to start.
    fn restart(&mut self) -> Result<Duration> {
        self.cpu_seconds_before = cpu_seconds(&self.cluster.ids())?;
        let began = Instant::now();
        self.cluster.nodes.push(self.absent.start()?);
        Ok(began.elapsed())
    }

    /// Reads at two nodes until the last one has everything.
    fn catch_up(&self) -> Result<Recovery> {
        let began = Instant::now();
        let wait =
            || until_included(&self.cluster.nodes[LAST], &self.cluster.nodes[0].context()?).map(|()| began.elapsed());
        let wait_and_read = || beside(|is_done| read_until(&self.reads[1], is_done), wait);
        let (at_source, (at_target, took)) = beside(|is_done| read_until(&self.reads[0], is_done), wait_and_read)?;
        self.cluster.settle()?;
        self.cluster.check(self.ops_before, self.ops)?;
        let cpu_seconds = cpu_seconds(&self.cluster.ids())? - self.cpu_seconds_before;
        let reads = vec![
            latencies("a node that sends, before", &self.quiet[0]),
            latencies("a node that sends, during", &at_source),
            latencies("the node that catches up, before", &self.quiet[1]),
            latencies("the node that catches up, during", &at_target),
        ];
        Ok(Recovery { seconds: took.as_secs_f64(), cpu_seconds, reads })
    }
}

/// Measures at least once, even if the flag is set at once.
fn read_until(load: &Workload, is_done: &AtomicBool) -> Result<Histogram<u64>> {
    let mut latency = histogram();
    while latency.is_empty() || !is_done.load(Ordering::Relaxed) {
        latency.add(load.run(READERS, READS, Amount::Time(Duration::from_millis(100)))?.latency)?;
    }
    Ok(latency)
}

fn latencies(name: &str, latency: &Histogram<u64>) -> Row {
    let mut row = Row::new(name);
    row.add_quantiles("", latency);
    row.with("max ms", quantile_ms(latency, 1.0))
}

/// Also returns a row with the most that any node has taken during the work.
fn watching<T>(name: &str, nodes: &[Node], work: impl FnOnce() -> Result<T>) -> Result<(Row, T)> {
    let sample = |node: &Node| {
        let disk = node.disk()?;
        anyhow::Ok([node.memory()?.anonymous, disk.all, disk.log])
    };
    let sample_all = || nodes.iter().map(sample).collect::<Result<Vec<_>>>();
    let (samples, worked) = sampling(Duration::from_millis(200), sample_all, work)?;
    let most = |column: usize| mib(samples.iter().flatten().map(|sample| sample[column]).max().unwrap_or(0));
    Ok((Row::new(name).with("memory MiB", most(0)).with("disk MiB", most(1)).with("log MiB", most(2)), worked))
}
