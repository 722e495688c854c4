//! Whether size and age slow down the ranked types: a sorted set of a million members beside a small one, a queue through
//! which ten million jobs have passed beside a new one, and scores after many restarts.

use anyhow::Result;

use crate::bench::Bench;
use crate::load::{KEY, Keys, Workload};
use crate::report::{Row, mb, mib};
use crate::systems::causeway::Node;
use crate::systems::redis;

/// The members of a small sorted set.
const SMALL: u64 = 100;
/// The jobs that wait in a queue. Random pushes and pops never take them all.
const BACKLOG: u64 = 20_000;
/// The jobs of one command while a queue ages.
const BATCH: u64 = 100;
const SAMPLES: u64 = 10;

/// A load that mixes these commands.
fn load(node: &Node, commands: &[String], keys: u64) -> Workload {
    node.resp(Vec::from_iter(commands.iter().map(|command| redis::request(command, Keys::Uniform(keys)))))
}

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    if bench.wants("sorted set") {
        sorted_sets(bench)?;
    }
    if bench.wants("queue") { queues(bench) } else { Ok(()) }
}

fn sorted_sets(bench: &Bench) -> Result<()> {
    let node = bench.launch()?.with_redis().start()?;
    let sizes = [bench.size(1_000_000, 1_000), SMALL];
    let check_size = |size| redis::expect_number(node.redis_port, &format!("ZCARD {size}"), size);
    for size in sizes {
        redis::fill(node.redis_port, &format!("ZADD {size}{}", format!(" 0 000{KEY}").repeat(100)), size)?;
        check_size(size)?;
    }
    bench.settle(&[node.process.id()])?;
    let commands = [
        ("ZADD", format!("ZADD @ {KEY} 000{KEY}")),
        ("ZSCORE", format!("ZSCORE @ 000{KEY}")),
        ("the top ten", "ZREVRANGE @ 0 9 WITHSCORES".to_owned()),
    ];
    for (name, command) in commands {
        let loads = sizes.map(|size| {
            load(&node, &[command.replace('@', &size.to_string())], size).named(&format!("{size} members"))
        });
        for clients in [1, 64] {
            bench.side_by_side(&format!("{name} of a sorted set by {clients} clients"), clients, &loads)?;
        }
    }
    // All commands must have named existing members.
    sizes.into_iter().try_for_each(check_size)
}

/// Returns an `LPUSH` of jobs of 32 bytes.
pub(super) fn push(key: &str, jobs: u64) -> String {
    format!("LPUSH {key}{}", format!(" {}{KEY}", "v".repeat(32 - KEY.len())).repeat(jobs as usize))
}

fn queues(bench: &Bench) -> Result<()> {
    let old = bench.launch()?.named("old").with_redis().start()?;
    let new = bench.launch()?.named("new").with_redis().start()?;
    [&old, &new].into_iter().try_for_each(|node| redis::fill(node.redis_port, &push("queue", BATCH), BACKLOG))?;
    let jobs = bench.size(10_000_000, 10_000);
    let mut rows = Vec::new();
    for sample in 1..=SAMPLES {
        pass(&old, jobs / SAMPLES)?;
        let disk = old.disk()?;
        let row = Row::new(&format!("{} jobs", sample * jobs / SAMPLES)).with("peak MiB", mib(old.memory()?.peak));
        rows.push(row.with("keys MB", mb(disk.keys)).with("log MB", mb(disk.log)));
    }
    redis::expect_number(old.redis_port, "LLEN queue", BACKLOG)?;
    bench.report.add("a queue while jobs pass through it", rows);
    let loads = [&old, &new].map(|node| load(node, &[push("queue", 1), "RPOP queue".to_owned()], 1_000));
    for clients in [1, 64] {
        bench.side_by_side(&format!("LPUSH and RPOP of a queue by {clients} clients"), clients, &loads)?;
    }
    Ok(())
}

/// Pushes and pops so many jobs.
fn pass(node: &Node, jobs: u64) -> Result<()> {
    let turn = jobs.min(BACKLOG);
    let loads = [push("queue", BATCH), format!("RPOP queue {BATCH}")].map(|command| load(node, &[command], 1_000));
    for load in loads.iter().cycle().take(2 * (jobs / turn) as usize) {
        load.run_times(4, turn / BATCH)?;
    }
    Ok(())
}

/// Each process that adds to a counter or a score leaves a part in its record.
pub(super) fn restarts(bench: &Bench) -> Result<()> {
    let launch = bench.launch()?.with_redis();
    let port = launch.redis_port;
    let add = |age: &str| {
        redis::fill(port, &format!("ZINCRBY {age}-board 1 {KEY}"), SMALL)?;
        redis::call(port, &format!("INCR {age}-counter"))
    };
    let restarts = bench.size(300, 3);
    for _ in 0..restarts {
        let node = launch.start()?;
        add("old")?;
        node.process.stop()?;
    }
    let node = launch.start()?;
    add("new")?;
    redis::expect_number(port, &format!("ZCOUNT old-board {restarts} {restarts}"), SMALL)?;
    let commands = [
        ("the top 100", "ZREVRANGE @-board 0 99 WITHSCORES".to_owned()),
        ("ZINCRBY", format!("ZINCRBY @-board 1 {KEY}")),
        ("INCR", "INCR @-counter".to_owned()),
    ];
    for (name, command) in commands {
        let loads = ["old", "new"].map(|age| load(&node, &[command.replace('@', age)], SMALL).named(age));
        bench.side_by_side(&format!("{name} after {restarts} restarts"), 64, &loads)?;
    }
    redis::expect_number(port, "ZCARD old-board", SMALL)
}
