//! Whether size and age slow down the ranked types: a sorted set of a million members beside a small one, and a queue through
//! which ten million jobs have passed beside a new one.

use std::path::PathBuf;

use anyhow::Result;

use crate::bench::Bench;
use crate::comparison::{Contender, settle, side_by_side};
use crate::load::{Amount, KEY, Keys, Pace, run};
use crate::process::memory;
use crate::report::Row;
use crate::systems::causeway::{DiskUsage, Launch, Node};
use crate::systems::redis;

const SMALL: u64 = 100;
/// The jobs that wait in a queue. Random pushes and pops never take them all.
const BACKLOG: u64 = 20_000;
/// The jobs of one command while a queue ages.
const BATCH: u64 = 100;
const SAMPLES: u64 = 10;

struct RedisNode {
    node: Node,
    port: u16,
    data: PathBuf,
}

impl RedisNode {
    fn start(bench: &mut Bench) -> Result<Self> {
        let (launch, port) = Launch::alone(&bench.directory()?)?.with_redis_port()?;
        Ok(Self { node: launch.start(&bench.options.binary)?, port, data: launch.data() })
    }

    /// A load that mixes these commands.
    fn contender(&self, name: &str, commands: &[String], keys: u64) -> Contender {
        let requests = commands.iter().map(|command| redis::request(command, Keys::Uniform(keys))).collect();
        Contender::new(name, vec![self.node.process.id()], redis::workload(self.port, requests))
    }
}

pub(super) fn run_all(bench: &mut Bench) -> Result<()> {
    if bench.wants("sorted set") {
        sorted_sets(bench)?;
    }
    if bench.wants("queue") { queues(bench) } else { Ok(()) }
}

fn sorted_sets(bench: &mut Bench) -> Result<()> {
    let (node, large) = (RedisNode::start(bench)?, bench.size(1_000_000, 1_000));
    for size in [large, SMALL] {
        redis::fill(node.port, &format!("ZADD {size}{}", format!(" 0 000{KEY}").repeat(100)), size)?;
        redis::expect_number(node.port, &format!("ZCARD {size}"), size)?;
    }
    settle(bench, &[node.node.process.id()])?;
    let commands = [
        ("ZADD", format!("ZADD @ {KEY} 000{KEY}")),
        ("ZSCORE", format!("ZSCORE @ 000{KEY}")),
        ("the top ten", "ZREVRANGE @ 0 9 WITHSCORES".to_owned()),
    ];
    for (name, command) in commands {
        let contenders = [large, SMALL]
            .map(|size| node.contender(&format!("{size} members"), &[command.replace('@', &size.to_string())], size));
        for clients in [1, 64] {
            side_by_side(bench, &format!("{name} of a sorted set by {clients} clients"), clients, &contenders)?;
        }
    }
    // All commands must have named existing members.
    [large, SMALL].into_iter().try_for_each(|size| redis::expect_number(node.port, &format!("ZCARD {size}"), size))
}

fn push(jobs: u64) -> String {
    format!("LPUSH queue{}", format!(" {}{KEY}", "v".repeat(32 - KEY.len())).repeat(jobs as usize))
}

fn queues(bench: &mut Bench) -> Result<()> {
    let ([old, new], jobs) = ([RedisNode::start(bench)?, RedisNode::start(bench)?], bench.size(10_000_000, 10_000));
    [&old, &new].into_iter().try_for_each(|node| redis::fill(node.port, &push(BATCH), BACKLOG))?;
    let mut rows = Vec::new();
    for sample in 1..=SAMPLES {
        pass(&old, jobs / SAMPLES)?;
        let DiskUsage { keys, log } = DiskUsage::of(&old.data)?;
        let row = Row::new(&format!("{} jobs", sample * jobs / SAMPLES))
            .with("peak MiB", memory(old.node.process.id())?.peak as f64 / f64::from(1 << 20));
        rows.push(row.with("keys MB", keys as f64 / 1e6).with("log MB", log as f64 / 1e6));
    }
    redis::expect_number(old.port, "LLEN queue", BACKLOG)?;
    bench.report.add("a queue while jobs pass through it", rows);
    let commands = [push(1), "RPOP queue".to_owned()];
    let contenders = [(&old, "old"), (&new, "new")].map(|(node, name)| node.contender(name, &commands, 1_000));
    for clients in [1, 64] {
        side_by_side(bench, &format!("LPUSH and RPOP of a queue by {clients} clients"), clients, &contenders)?;
    }
    Ok(())
}

/// Pushes and pops so many jobs.
fn pass(node: &RedisNode, jobs: u64) -> Result<()> {
    let turn = jobs.min(BACKLOG);
    let loads = [push(BATCH), format!("RPOP queue {BATCH}")].map(|command| node.contender("", &[command], 1_000));
    for load in loads.iter().cycle().take(2 * (jobs / turn) as usize) {
        run(&load.workload, 4, Pace::Closed, Amount::Requests(turn / BATCH))?;
    }
    Ok(())
}
