//! Flipped bits in a node's stored data: what the node reports and answers, and how it repairs the data from its peers.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use causeway_testkit::{Api, Cluster, Launch, Process, free_ports, tree, until};
use serde_json::{Value, json};
use tempfile::TempDir;

/// Four values of this size fill a segment of the log, and the node keeps none of them in memory.
const VALUE_BYTES: usize = 256 << 10;
const WRITES: usize = 24;

fn settings(launch: Launch) -> Launch {
    launch
        .with("CAUSEWAY_CACHE_BYTES", "1048576")
        .with("CAUSEWAY_LOG_MAX_BYTES", "4194304")
        .with("CAUSEWAY_MIN_FREE_BYTES", "0")
}

async fn cluster() -> Cluster {
    Cluster::mesh_with(|_, launch| settings(launch)).await
}

fn key(number: usize) -> String {
    format!("key{number:03}")
}

/// Each value begins with a unique text.
fn value(number: usize) -> String {
    format!("<value of {number:03}>{}", "v".repeat(VALUE_BYTES))
}

async fn write(api: &Api, numbers: std::ops::Range<usize>) {
    for number in numbers {
        api.set(&key(number), &value(number)).await;
    }
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let mut found = tree(directory);
    found.retain(|path| path.is_file());
    found.sort();
    found
}

/// The files below a directory that contain this text, and where.
fn places(directory: &Path, text: &str) -> Vec<(PathBuf, usize)> {
    let place = |path: PathBuf| {
        let bytes = fs::read(&path).ok()?;
        let at = bytes.windows(text.len()).position(|window| window == text.as_bytes())?;
        Some((path, at))
    };
    files(directory).into_iter().filter_map(place).collect()
}

fn flip_at(path: &Path, at: u64) {
    let file = OpenOptions::new().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 1], at).unwrap();
}

/// Flips a bit in every copy of this value below a directory.
fn flip(directory: &Path, number: usize) {
    let places = places(directory, &format!("<value of {number:03}>"));
    places.iter().for_each(|(path, at)| flip_at(path, *at as u64));
}

/// Flips bits in the files of a node's keys until the node finds the damage. It writes and merges tables at the same time.
async fn flip_in_keys(node: &Process, directory: &Path, number: usize) {
    let met = async || {
        flip(directory, number);
        // Readers see new tables only after the next commit.
        write(&node.api, 0..1).await;
        read(&node.api, number).await;
        (found(&node.api).await > 0.0).then_some(())
    };
    until(met, async || format!("it is not come upon:\n{}", node.log())).await;
}

fn store(launch: &Launch, node: u32) -> PathBuf {
    launch.data_dir(node).join("store")
}

/// Reads a key, and returns whether that succeeded. A damaged value must give an error.
async fn read(api: &Api, number: usize) -> bool {
    let answer = api.get(&format!("/read?key={}", key(number))).await;
    match answer.status {
        200 => assert!(answer.body == value(number), "a value that nobody wrote"),
        500 => assert_eq!(answer.json()["type"], "/problems/storage-unreadable", "{}", answer.body),
        other => panic!("{other}: {}", answer.body),
    }
    answer.status == 200
}

async fn found(api: &Api) -> f64 {
    api.metric("causeway_damaged_records_total").await.unwrap()
}

/// Waits until the node has found damage and repaired it.
async fn until_repaired(node: &Process) {
    let repaired = async || {
        let status = node.api.status().await;
        (status["damage"].is_null() && found(&node.api).await > 0.0).then_some(())
    };
    until(repaired, async || format!("{}\n{}", node.api.status().await, node.log())).await;
}

/// `causeway verify` finds the nodes equal, and each node can read everything written.
async fn check_equal(cluster: &Cluster, written: usize) {
    for node in &cluster.nodes {
        node.api.until_shows("/fingerprint", |state| state["keys"] == written).await;
    }
    cluster.verify(&["--wait", "20"]);
    for node in &cluster.nodes {
        for number in 0..written {
            assert!(read(&node.api, number).await, "{number} can't be read");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_key_is_reported_and_repaired_without_restart() {
    let cluster = cluster().await;
    write(cluster.api(0), 0..WRITES).await;
    cluster.until_equal(WRITES as u64).await;
    cluster.until_acknowledged().await;
    let keys = store(&cluster.launches[0], 0).join("keys");
    flip_in_keys(&cluster.nodes[0], &keys, 2).await;
    // Meanwhile, the node accepts writes from clients and peers.
    write(cluster.api(0), WRITES..WRITES + 2).await;
    write(cluster.api(1), WRITES + 2..WRITES + 4).await;
    until_repaired(&cluster.nodes[0]).await;
    assert!(read(cluster.api(0), 2).await);
    check_equal(&cluster, WRITES + 4).await;
    let log = cluster.nodes[0].log();
    for said in ["stored keys are DAMAGED", "the damaged keys were replaced"] {
        assert_eq!(log.matches(said).count(), 1, "one line a change:\n{log}");
    }
    assert_eq!(cluster.api(0).status().await["read_only"], false);
}

/// The log and the key share their copy of a large value, so one bit damages both.
#[tokio::test(flavor = "multi_thread")]
async fn damaged_value_in_newest_log_file_is_repaired() {
    let mut cluster = cluster().await;
    // With a longer log, the file stays the newest; and the node does not keep so many ops in memory.
    cluster.launches[0] = cluster.launches[0].clone().with("CAUSEWAY_LOG_MAX_BYTES", "1073741824");
    cluster.restart(0).await;
    write(cluster.api(0), 0..40).await;
    cluster.until_acknowledged().await;
    flip(&store(&cluster.launches[0], 0).join("log"), 2);
    assert!(!read(cluster.api(0), 2).await);
    let repaired = async || {
        cluster.api(0).set(&key(40), "clients go on writing").await;
        read(cluster.api(0), 2).await.then_some(())
    };
    until(repaired, async || cluster.nodes[0].log()).await;
    write(cluster.api(0), 40..41).await;
    check_equal(&cluster, 41).await;
    assert!(cluster.nodes[0].log().contains("ops in the log are DAMAGED"));
}

/// No peer ever had the value, so nothing can repair it. The remedy in docs/operating/backup.md must get the other keys out.
#[tokio::test(flavor = "multi_thread")]
async fn lost_value_blocks_replication_until_rewritten() {
    let (directory, ports) = (TempDir::new().unwrap(), free_ports::<2>());
    let members = [(0, ports[0]), (1, ports[1])];
    let launch =
        |id: u32, count| settings(Launch::by_environment(directory.path(), id, ports[id as usize], &members[..count]));
    let (alone, data) = (launch(0, 1).start_ready().await, store(&launch(0, 1), 0));
    write(&alone.api, 0..WRITES).await;
    until(async || places(&data.join("log"), "<value of 002>").is_empty().then_some(()), async || alone.log()).await;
    alone.kill();
    flip(&data, 2);

    let (node, peer) = (launch(0, 2).start_ready().await, launch(1, 2).start_ready().await);
    node.until_logged("a key is damaged").await;
    let names_key = |finding: &Value| finding["kind"] == "damage" && finding["keys"] == json!(["key002"]);
    peer.api.until_shows("/findings", |answer| answer["findings"].as_array().unwrap().iter().any(names_key)).await;
    peer.api.until_finding_at("damage", &[0]).await;
    assert_eq!(node.times_logged("key002"), 0);
    peer.api.until_finding_at("damage-found", &[0]).await;
    write(&node.api, 2..3).await;
    node.kill();
    let node = launch(0, 2).start_ready().await;
    until(async || (peer.api.status().await["keys"] == WRITES).then_some(()), async || node.log()).await;
    assert!(read(&peer.api, 2).await);
    peer.api.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_reports_damage_and_keeps_serving() {
    let launch = settings(Launch::temporary());
    let node = launch.start_ready().await;
    write(&node.api, 0..WRITES).await;
    flip_in_keys(&node, &store(&launch, 0).join("keys"), 2).await;
    node.api.until_status(|status| status["damage"]["keys"] == true).await;
    let damage = json!({"keys": true, "log": false});
    node.api.until_shows("/cluster", |cluster| cluster["nodes"][0]["facts"]["damage"] == damage).await;
    // The node creates and merges tables all the time.
    write(&node.api, WRITES..3 * WRITES).await;
    for number in (0..3 * WRITES).filter(|number| *number != 2) {
        assert!(read(&node.api, number).await, "{number}");
    }
    assert!(!read(&node.api, 2).await);
    assert_eq!(node.api.get("/readyz").await.status, 200);
    // Only a new write can replace the damaged value.
    node.api.set(&key(2), &value(2)).await;
    assert!(read(&node.api, 2).await);
}

/// Damages a closed segment of the log, and then the one that the node appends to. No other node has these ops.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn damaged_log_is_dropped_and_peers_get_state_transfer() {
    for damaged in [1, 9] {
        let mut cluster = cluster().await;
        cluster.nodes.drain(1..).for_each(Process::kill);
        write(cluster.api(0), 0..10).await;
        // After a restart, the node reads its ops from the disk, not from memory.
        cluster.restart(0).await;
        flip(&store(&cluster.launches[0], 0).join("log"), damaged);
        for node in [1, 2] {
            cluster.put_back(node).await;
        }
        until_repaired(&cluster.nodes[0]).await;
        write(cluster.api(0), 10..11).await;
        check_equal(&cluster, 11).await;
        assert_eq!(cluster.nodes[0].times_logged("ops in the log are DAMAGED"), 1);
        assert_eq!(cluster.api(0).status().await["read_only"], false);
        assert_ne!(cluster.api(1).get("/metrics").await.body.find("causeway_state_transfer_adoptions_total 1"), None);
    }
}

/// If a node finds damage at its start, it says what to do, and that must help.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn damage_at_start_prints_a_working_remedy() {
    let mut cluster = cluster().await;
    write(cluster.api(0), 0..WRITES).await;
    cluster.until_equal(WRITES as u64).await;
    cluster.until_acknowledged().await;
    let launch = cluster.launches[2].clone();
    let data = launch.data_dir(2);
    let logs = |ending: &str| {
        let all = files(&store(&launch, 2).join("log")).into_iter();
        all.filter(|path| path.extension().is_some_and(|found| found == ending)).collect::<Vec<_>>()
    };
    let whole = |path: &PathBuf| fs::metadata(path).unwrap().len();
    type Place<'p> = (&'p str, Option<&'p str>, Box<dyn Fn() -> (PathBuf, u64) + 'p>);
    let op = |number: usize| {
        let (path, at) = places(&store(&launch, 2).join("log"), &format!("<value of {number:03}>")).pop().unwrap();
        (path, at as u64)
    };
    let end_of_table = || {
        let tables = files(&store(&launch, 2)).into_iter().filter(|path| path.to_str().unwrap().contains("/tables/"));
        let table = tables.max_by_key(whole).unwrap();
        let end = whole(&table);
        (table, end - 20)
    };
    let damaged: [Place<'_>; 6] = [
        ("a summary", None, Box::new(|| (logs("index").remove(0), 40))),
        ("its identity", Some("identity"), Box::new(|| (data.join("identity"), 12))),
        ("what a part of the log begins with", Some(".ops"), Box::new(|| (logs("ops").pop().unwrap(), 60))),
        ("an op that another came behind", Some(".ops"), Box::new(|| op(WRITES - 2))),
        // This looks like an interrupted write, so the node gets the op again from a peer.
        ("the last op", None, Box::new(|| op(WRITES - 1))),
        ("the end of a table", Some("keys"), Box::new(end_of_table)),
    ];
    for (what, named, place) in &damaged {
        for number in [WRITES - 2, WRITES - 1] {
            write(cluster.api(0), number..number + 1).await;
            cluster.until_acknowledged().await;
        }
        cluster.nodes.remove(2).kill();
        let (path, at) = place();
        flip_at(&path, at);
        let mut node = launch.start();
        let ended = node.until_ready_or_ended().await;
        if let Some(named) = named {
            let log = node.log();
            let line = log.lines().rfind(|line| line.contains("is damaged"));
            let line = line.unwrap_or_else(|| panic!("{what}: {log}"));
            assert!(line.contains(named) && line.contains("move the directory elsewhere"), "{what}: {line}");
            assert_eq!(ended.and_then(|status| status.code()), Some(1), "{what}");
            fs::remove_dir_all(&data).unwrap();
            drop(node);
            node = launch.start_ready().await;
        } else {
            assert_eq!(ended, None, "{what} is not needed");
        }
        cluster.nodes.push(node);
        check_equal(&cluster, WRITES).await;
    }
}
