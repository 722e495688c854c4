//! A hash and a set of a million elements: what a write of one element costs, and what their removal does to a node.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::bench::Bench;
use crate::load::{Amount, KEY, Keys, Pace, Workload};
use crate::report::{Row, mb, mib, quantile_ms};
use crate::systems::causeway::Node;
use crate::systems::{Shape, redis};
use crate::waiting::sampling;

const SMALL: u64 = 10;

/// During a removal, so many other clients write once in each sample interval, one after the other.
const OTHER_CLIENTS: usize = 25;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
const MAX_REMOVAL: Duration = Duration::from_secs(900);

/// The commands of a type of collection.
struct TypeCommands {
    name: &'static str,
    write: &'static str,
    count: &'static str,
    /// What follows an element's name in a write.
    value: &'static str,
}

const TYPES: [TypeCommands; 2] = [
    TypeCommands { name: "hash", write: "HSET", count: "HLEN", value: " vvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvv" },
    TypeCommands { name: "set", write: "SADD", count: "SCARD", value: "" },
];

impl TypeCommands {
    /// The key of the collection with this many elements.
    fn key(&self, size: u64) -> String {
        format!("{}:{size}", self.name)
    }

    /// A command that writes some elements of the collection with this size.
    fn write(&self, size: u64, elements: u64) -> String {
        format!("{} {}{}", self.write, self.key(size), format!(" 000{KEY}{}", self.value).repeat(elements as usize))
    }
}

/// A node with a large and a small collection of each type.
struct FilledNode {
    node: Node,
    /// The number of elements of a large collection.
    large: u64,
}

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    let first = FilledNode::start(bench)?;
    for commands in &TYPES {
        first.compare_writes(bench, commands)?;
    }
    let mut unused = Some(first);
    for (case, command, argument) in [("DEL", "DEL", ""), ("expiry", "PEXPIRE", " 1")] {
        if bench.wants(case) {
            let filled = unused.take().map_or_else(|| FilledNode::start(bench), Ok)?;
            let commands = TYPES.map(|commands| format!("{command} {}{argument}", commands.key(filled.large)));
            let row = filled.remove(&commands, bench.options.smoke)?;
            bench.report.add(&format!("{case} of a hash and a set of {} elements each", filled.large), vec![row]);
        }
    }
    Ok(())
}

impl FilledNode {
    fn start(bench: &Bench) -> Result<Self> {
        let node = bench.launch()?.with_redis().start()?;
        // Even the small size is more than one op names.
        let large = bench.size(1_000_000, 12_000);
        for commands in &TYPES {
            for size in [SMALL, large] {
                redis::fill(node.redis_port, &commands.write(size, size.min(100)), size)?;
                redis::expect_number(node.redis_port, &format!("{} {}", commands.count, commands.key(size)), size)?;
            }
        }
        bench.settle(&[node.process.id()])?;
        Ok(Self { node, large })
    }

    /// Writes existing elements, so that the collections keep their sizes.
    fn compare_writes(&self, bench: &Bench, commands: &TypeCommands) -> Result<()> {
        let loads = [self.large, SMALL].map(|size| {
            let request = redis::request(&commands.write(size, 1), Keys::Uniform(size));
            self.node.resp([request]).named(&format!("{size} elements"))
        });
        let case = format!("{} of one element: the log", commands.write);
        if bench.wants(&case) {
            let row = |load: &Workload| Ok(Row::new(&load.name).with("bytes logged", self.logged_bytes(load)?));
            bench.report.add(&case, loads.iter().map(row).collect::<Result<_>>()?);
        }
        for clients in [1, 64] {
            let (case, before) = (format!("{} of one element by {clients} clients", commands.write), self.node.ops()?);
            let answered: u64 = bench.side_by_side(&case, clients, &loads)?.iter().sum();
            let written = self.node.ops()? - before;
            ensure!(written == answered, "{written} ops for {answered} requests");
        }
        Ok(())
    }

    /// The most that one of several requests adds to the log. The node may trim the log during some of them.
    fn logged_bytes(&self, load: &Workload) -> Result<f64> {
        (0..20).try_fold(0.0, |most: f64, _| {
            let before = self.node.metric("causeway_log_bytes")?;
            load.run_times(1, 1)?;
            Ok(most.max(self.node.metric("causeway_log_bytes")? - before))
        })
    }

    /// Sends the commands that end the large collections, and observes the node until its keys take a tenth of their space.
    fn remove(&self, commands: &[String], is_smoke: bool) -> Result<Row> {
        let port = self.node.redis_port;
        let (memory_before, disk_before) = (self.node.memory()?, self.node.disk()?.keys);
        let remove = || {
            let began = Instant::now();
            commands.iter().try_for_each(|command| redis::expect_number(port, command, 1))?;
            let answered = began.elapsed();
            // An expired collection stays for a minute: too long for a smoke test.
            while !is_smoke && self.node.disk()?.keys > disk_before / 10 {
                ensure!(began.elapsed() < MAX_REMOVAL, "the removal does not end");
                thread::sleep(SAMPLE_INTERVAL);
            }
            Ok((answered, began.elapsed()))
        };
        let (waits_ms, (answered, space_back)) = sampling(Duration::ZERO, || self.longest_wait_ms(), remove)?;
        for commands in &TYPES {
            redis::expect_number(port, &format!("EXISTS {}", commands.key(self.large)), 0)?;
            redis::expect_number(port, &format!("{} {}", commands.count, commands.key(SMALL)), SMALL)?;
        }
        let mut row = Row::new("causeway")
            .with("answered ms", answered.as_secs_f64() * 1e3)
            .with("others' longest wait ms", waits_ms.into_iter().fold(0.0, f64::max))
            .with("peak MiB before", mib(memory_before.peak))
            .with("peak MiB after", mib(self.node.memory()?.peak))
            .with("keys MB before", mb(disk_before))
            .with("keys MB after", mb(self.node.disk()?.keys));
        if !is_smoke {
            row.add("space back s", space_back.as_secs_f64());
        }
        Ok(row)
    }

    /// Writes as the other clients for one sample interval, and returns their longest wait.
    fn longest_wait_ms(&self) -> Result<f64> {
        let load = self.node.resp([redis::request(&format!("SET other {}", Shape::of(1).value()), Keys::One(0))]);
        let pace = Pace::Open(OTHER_CLIENTS as f64 / SAMPLE_INTERVAL.as_secs_f64());
        Ok(quantile_ms(&load.run(OTHER_CLIENTS, pace, Amount::Time(SAMPLE_INTERVAL))?.latency, 1.0))
    }
}
