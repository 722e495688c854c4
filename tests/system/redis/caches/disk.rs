//! What caches do with the disk: when they sync, and how they leave free space for others.

use std::fs;

use causeway_testkit::namespace::{SmallDisk, enter_mounts};
use causeway_testkit::redis::caches::{CACHE, connect};
use causeway_testkit::redis::{Client, RedisNode, cluster_with, with_all};
use causeway_testkit::{Random, send_ok, until};
use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;

const ROUNDS: usize = 100;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs strace"]
async fn cache_writes_are_synced_by_a_timer_or_for_whoever_needs_it() {
    let directory = TempDir::new().unwrap();
    let trace = |id: u32| directory.path().join(id.to_string());
    let strace = |id| format!("strace -D -f -q --seccomp-bpf -e trace=fdatasync -o {}", trace(id).display());
    let traced = |id, launch| with_all(launch, &[CACHE]).under(strace(id).split(' ').map(str::to_owned).collect());
    let (cluster, ports) = cluster_with(traced).await;
    let syncs = || [0, 1].map(|id| fs::read_to_string(trace(id)).unwrap().matches("fdatasync(").count());
    let (mut client, api) = (connect(ports[0]), cluster.api(0));
    for node in &cluster.nodes {
        node.api.until_status(|status| status["caches"]["databases"] == json!([1])).await;
    }

    // Whether the node, and whether its peer syncs in each round.
    for (command, path, expected) in [
        ("SET k 1", "", [false, false]),
        ("SET k 1; WAIT 2 0", "", [false, true]),
        ("SELECT 0; SET k 1; SELECT 1", "", [true, true]),
        ("MULTI; SET k 1; SELECT 0; SET k 1; SELECT 1; EXEC", "", [true, true]),
        ("SET k 1; PUBLISH news 1", "", [true, true]),
        ("SET k 1", "/read?key=k", [false, false]),
        ("SET k 1", "/read?key=db1/k", [true, false]),
        ("SET k 1", "/keys?prefix=d", [true, false]),
        ("PING", "/keys/db1/k", [true, false]),
    ] {
        let (before, mut witness) = (syncs(), connect(ports[1]));
        for round in (0..ROUNDS).map(|round| round.to_string()) {
            client.call(command);
            match path {
                "" => {}
                "/keys/db1/k" => drop(send_ok(api.request(Method::PUT, path).body("1")).await),
                _ => drop(send_ok(api.request(Method::GET, path)).await),
            }
            // No two rounds share a commit at the peer.
            client.call(&format!("SET round {round}"));
            let has_round = async || (witness.call("GET round") == round).then_some(());
            until(has_round, async || "the peer lacks a write".into()).await;
        }
        let made = [0, 1].map(|node| syncs()[node] - before[node]);
        assert_eq!(made.map(|count| count >= ROUNDS), expected, "{command} {path}: {made:?}");
    }
    let before = syncs();
    client.call("SET k 2");
    let have_synced = async || (0..2).all(|node| syncs()[node] > before[node]).then_some(());
    until(have_synced, async || "no timer syncs the log".into()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace"]
async fn a_cache_that_is_too_large_for_the_disk_leaves_capacity_for_other_databases() {
    const DISK_BYTES: usize = 256 << 20;
    const VALUE_BYTES: usize = 32 << 10;
    if !enter_mounts() {
        return;
    }
    let directory = TempDir::new().unwrap();
    let mounted_at = directory.path().join("mounted");
    let _small = SmallDisk::mount(&mounted_at, DISK_BYTES as u64);
    let on_small_disk = |id, launch| match (id, with_all(launch, &[CACHE, ("CAUSEWAY_MIN_FREE_BYTES", "32MiB")])) {
        (1, launch) => launch.with_path("CAUSEWAY_DATA_DIR", &mounted_at.join("data")),
        (_, launch) => launch,
    };
    let (cluster, ports) = cluster_with(on_small_disk).await;
    let writers = [0, 1].map(|node| {
        std::thread::spawn(move || {
            let (mut client, mut random) = (connect(ports[node]), Random::new(node as u64));
            for key in 0..DISK_BYTES / VALUE_BYTES {
                let value = Vec::from_iter((0..VALUE_BYTES / 8).flat_map(|_| random.number().to_le_bytes()));
                assert_eq!(client.ask(&[b"SET", format!("{key}-{node}").as_bytes(), &value]), "+OK");
            }
        })
    });
    let (mut client, mut sessions) = (Client::connect(ports[1]), 0);
    while !writers.iter().all(std::thread::JoinHandle::is_finished) {
        sessions += 1;
        client.call(&format!("SET session{sessions} 1; WAIT 1 0"));
    }
    writers.into_iter().for_each(|writer| writer.join().unwrap());
    assert_eq!(client.call("DBSIZE"), sessions);
    assert!(connect(ports[1]).call("DBSIZE").as_u64().unwrap() > 100);
    assert_eq!(cluster.nodes[1].times_logged("no disk space for writes"), 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs strace"]
async fn node_without_peers_syncs_no_message() {
    let directory = TempDir::new().unwrap();
    let trace = directory.path().join("trace");
    let strace = format!("strace -D -f -q --seccomp-bpf -e trace=fdatasync -o {}", trace.display());
    let node = RedisNode::start_with(|launch| launch.under(strace.split(' ').map(str::to_owned).collect())).await;
    let syncs = || fs::read_to_string(&trace).unwrap().matches("fdatasync(").count();
    let mut client = node.client();
    for (command, is_synced) in [("PUBLISH news 1", false), ("MULTI; SET k 1; PUBLISH news 1; EXEC", true)] {
        let before = syncs();
        (0..ROUNDS).for_each(|_| drop(client.call(command)));
        assert_eq!(syncs() - before >= ROUNDS, is_synced, "{command}");
    }
}
