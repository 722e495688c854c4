//! A continuous backup: its cost for a node, compared with the cost of a peer, and the time that a restore takes.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use causeway_testkit::redis::RedisNode;
use causeway_testkit::{Launch, Run, RunningCommand, tree, usage};
use serde_json::Value;
use tempfile::TempDir;

use crate::bench::Bench;
use crate::load::{KEY, Pace, Shape};
use crate::report::Row;
use crate::servers::redis_target;
use crate::waiting::{block_on, total_cpu_time, until};

const CLIENTS: usize = 64;

pub(super) fn run(bench: &Bench) {
    costs(bench);
    restores(bench);
}

fn command(bench: &Bench, name: &str, archive: &Path, options: &[&str]) -> Command {
    let mut command = Command::new(bench.build().binary);
    command.arg(name).arg(archive).args(options);
    command
}

fn follow(bench: &Bench, node: &RedisNode, archive: &Path) -> RunningCommand {
    let agent = RunningCommand::of(&mut command(
        bench,
        "backup",
        archive,
        &["--follow", "--node", &node.launch.port.to_string()],
    ));
    block_on(agent.until_noted("took a backup"));
    agent
}

/// Waits until the archive has all writes, and checks that it has no gap.
fn until_archived(bench: &Bench, agent: &RunningCommand, archive: &Path) {
    let began = Instant::now();
    let check = || {
        Run::of(command(bench, "backup", archive, &["--max-age", &format!("{}ms", began.elapsed().as_millis())]), b"")
    };
    until(async || (check().code == Some(0)).then_some(()), || agent.notes());
    assert!(!agent.notes().contains("gap"), "{}", agent.notes());
}

fn costs(bench: &Bench) {
    let shape = Shape::of(bench.size(100_000, 2_000));
    let start = |launch| block_on(RedisNode::launched(bench.build().configure(launch)));
    let [followed, alone] = [Launch::temporary(), Launch::temporary()].map(start);
    let [with_peer, peer] = Launch::pair().map(start);
    let archive = TempDir::new().unwrap();
    let agent = follow(bench, &followed, archive.path());
    let systems = [
        ("with a follower", &followed, Some(agent.id())),
        ("with a peer", &with_peer, Some(peer.process.id())),
        ("alone", &alone, None),
    ];
    for (case, request) in [("SET", shape.set()), ("SET in pipelines of 16", shape.pipeline_of_sets(16))] {
        let loads =
            systems.map(|(name, node, other)| (name, (redis_target(name, node).load([request.clone()]), other)));
        bench.compare(case, loads, |(load, other), row| {
            let cpu_times = || [total_cpu_time(&load.target.processes), total_cpu_time(other.as_slice())];
            let before = cpu_times();
            let outcome = load.run(CLIENTS, Pace::For(bench.round_time()));
            bench.settle(&load.target);
            row.add("ops/s", outcome.per_second());
            row.add_cpu_time(cpu_times()[0] - before[0], outcome.requests());
            if let Some(other) = *other {
                row.add(
                    "the other's CPU µs",
                    (cpu_times()[1] - before[1]).as_secs_f64() * 1e6 / outcome.requests() as f64,
                );
                row.add("the other's peak MiB", (usage::memory(other).unwrap().peak >> 20) as f64);
            }
        });
    }
    until_archived(bench, &agent, archive.path());
}

fn restores(bench: &Bench) {
    let least = bench.size(30_000, 100);
    let archives = [("ten times the writes", 10 * least), ("these writes", least)].map(|(name, writes)| {
        let node = block_on(RedisNode::launched(bench.build().launch()));
        let archive = TempDir::new().unwrap();
        let agent = follow(bench, &node, archive.path());
        let commands = format!("SET k{KEY} v; INCR total; LPUSH latest v; LTRIM latest 0 99");
        redis_target(name, &node).fill(&commands, writes).unwrap();
        until_archived(bench, &agent, archive.path());
        (name, (archive, usage::memory(agent.id()).unwrap().peak))
    });
    bench.compare(&format!("restore after {least} writes"), archives, |(archive, peak), row| {
        restore_all_ops(bench, archive.path(), row);
        row.add("the follower's peak MiB", (*peak >> 20) as f64);
    });
}

/// Leaves only the first backup, so that the restore must apply each op.
fn restore_all_ops(bench: &Bench, archive: &Path, row: &mut Row) {
    let mut backups = tree(archive);
    backups.retain(|path| path.extension().is_some_and(|end| end == "zst"));
    backups.sort();
    backups[1..].iter().for_each(|path| fs::remove_file(path).unwrap());
    let data = TempDir::new().unwrap();
    let began = Instant::now();
    let run = Run::of(
        command(bench, "restore", archive, &["--json", "--node-id", "0", "--data-dir", data.path().to_str().unwrap()]),
        b"",
    );
    row.add("seconds", began.elapsed().as_secs_f64());
    let summary: Value = serde_json::from_str(&run.out).expect(&run.err);
    row.add("ops", summary["replayed_writes"].as_f64().unwrap());
    row.add("keys", summary["keys"].as_f64().unwrap());
}
