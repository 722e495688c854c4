//! Continuous backups under load and faults.

mod clocks;
mod moments;
mod story;

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use causeway_testkit::namespace::{SmallDisk, enter_mounts};
use causeway_testkit::redis::{RedisNode, cluster, fill};
use causeway_testkit::{BackupAgent, Random, RunningCommand, WORK_TIMEOUT, tree, until, until_within, usage};

fn random_text(bytes: usize) -> String {
    std::iter::repeat_with(fastrand::alphanumeric).take(bytes).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes 20 s"]
async fn node_that_is_partitioned_ages_the_archive_unless_the_agent_can_move() {
    let (cluster, _) = cluster(&[]).await;
    let [first, second] = [0, 1].map(|node| cluster.launches[node].port);
    let staying = BackupAgent::start(&[first], &[]).await;
    let moving = BackupAgent::start(&[first, second], &[]).await;
    cluster.isolate(0);
    cluster.api(1).set("k", "v").await;
    cluster.api(2).until_reads("k", "v").await;
    moving.until_current().await;
    assert_eq!(moving.restored(&[]).await.client().call("GET k"), "v");
    assert_eq!(moving.listed("covered", &[]).len(), 1);

    staying.command.until_noted("may lack the writes of most nodes").await;
    assert!(staying.run("backup", &["--max-age", "9s"]).failed(1).contains("is too old"));
    cluster.heal();
    staying.until_current().await;
}

#[tokio::test]
#[ignore = "takes a minute"]
async fn kills_leave_no_gap_and_change_no_finished_file() {
    let node = RedisNode::start(&[]).await;
    let mut agent = BackupAgent::start(&[node.launch.port], &[]).await;
    let mut random = Random::new(Random::seed("kills of a follower"));
    let mut finished = BTreeMap::new();
    for round in 0..100 {
        node.client().call(&format!("SET k{} {}; INCR rounds", round % 8, random_text(400_000)));
        agent.restart();
        tokio::time::sleep(Duration::from_millis(random.below(700))).await;
        agent.command.kill();
        let mut files = tree(&agent.archive);
        files.retain(|path| path.extension().is_some_and(|end| end == "ops" || end == "zst"));
        files.sort();
        files.pop();
        for path in files {
            let hash = xxhash_rust::xxh3::xxh3_64(&fs::read(&path).unwrap());
            assert_eq!(*finished.entry(path).or_insert(hash), hash);
        }
    }
    agent.restart();
    agent.until_current().await;
    assert!(!agent.run("backup", &["--check"]).printed().contains("gap"));
    agent.command.kill();

    let backups =
        || tree(&agent.archive).iter().filter(|path| path.extension().is_some_and(|end| end == "zst")).count();
    assert!(backups() > 1);
    let dropping = BackupAgent::spawn(&agent.archive, &[node.launch.port], &["--keep", "1s"]);
    until(async || (backups() == 1).then_some(()), async || dropping.command.notes()).await;
    assert_eq!(dropping.restored(&[]).await.client().call("GET rounds"), "100");
}

#[tokio::test]
#[ignore = "needs a mount namespace"]
async fn agent_goes_on_after_a_full_disk() {
    if !enter_mounts() {
        return;
    }
    let node = RedisNode::start(&[]).await;
    let root = node.launch.directory.join("small");
    let disk = SmallDisk::mount(&root, 16 << 20);
    let ballast = root.join("ballast");
    node.process.api.set("first", &random_text(1 << 20)).await;
    disk.leave(&ballast, 100_000);
    let mut agent = BackupAgent::spawn(&root.join("archive"), &[node.launch.port], &[]);
    agent.command.until_noted("a backup failed").await;
    fs::remove_file(&ballast).unwrap();
    agent.until_current().await;

    disk.leave(&ballast, 100_000);
    node.process.api.set("second", &random_text(1 << 20)).await;
    agent.command.until_noted("the archive is stalled").await;
    agent.run("backup", &["--check"]).printed();
    disk.leave(&ballast, 0);
    agent.restart();
    agent.command.until_noted("No space left").await;
    fs::remove_file(&ballast).unwrap();
    agent.until_current().await;
    assert_eq!(agent.listed("covered", &[]).len(), 1);
    assert_eq!(agent.restored(&[]).await.client().call("DBSIZE"), 2);
}

#[tokio::test]
#[ignore = "takes minutes"]
async fn long_undo_of_a_million_keys_needs_less_than_256_mib() {
    assert!(peak_mib_of_undo(&[]).await < 256);
}

#[tokio::test]
#[ignore = "takes minutes"]
async fn long_undo_of_a_million_sessions_needs_less_than_300_mib() {
    assert!(peak_mib_of_undo(&[("CAUSEWAY_REDIS_SESSIONS", "0")]).await < 300);
}

/// Flushes a million keys, undoes that, and returns the most memory that the command had.
async fn peak_mib_of_undo(settings: &[(&str, &str)]) -> u64 {
    let node = RedisNode::start(settings).await;
    fill(&mut node.client(), "MSET", &format!("session:of-a-customer:# {}", "v".repeat(100)), 1_000_000);
    let agent = BackupAgent::start(&[node.launch.port], &[]).await;
    let mut client = node.client();
    client.stream.set_read_timeout(Some(WORK_TIMEOUT)).unwrap();
    client.call("FLUSHDB");
    let flush = agent.last_flush().await;
    let port = node.launch.port.to_string();
    let mut undo = RunningCommand::start(&["undo", agent.archive.to_str().unwrap(), &flush, "--node", &port]);
    let mut peak = 0;
    // A process that has ended has no memory to report.
    let has_ended = async || usage::memory(undo.id()).map(|memory| peak = memory.peak).is_err().then_some(());
    until_within(WORK_TIMEOUT, has_ended, async || undo.notes()).await;
    let undo = undo.ended().await;
    assert_eq!((undo.code, &*undo.out), (Some(0), "restored 1000000 keys; 0 changed since, 0 expired\n"));
    println!("the undo needed {} MiB", peak >> 20);
    assert!(peak > 1 << 20, "the memory was not measured");
    peak >> 20
}
