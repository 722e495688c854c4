//! A small disk with a disk reserve: the node refuses writes while less is free, and nothing fails.

use std::fs;

use causeway_testkit::namespace::{SmallDisk, enter_mounts};
use causeway_testkit::{Answer, Api, Cluster, send, until};
use serde_json::json;
use tempfile::TempDir;

const SIZE: u64 = 64 << 20;
const MIN_FREE: u64 = 16 << 20;
/// More writes than fit.
const TOO_MANY: usize = 1_000;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace"]
async fn full_disk_refuses_writes_and_recovers_without_restart() {
    if !enter_mounts() {
        return;
    }
    let directory = TempDir::new().unwrap();
    let mounted_at = directory.path().join("mounted");
    let (data, ballast) = (mounted_at.join("data"), mounted_at.join("ballast"));
    let small = SmallDisk::mount(&mounted_at, SIZE);
    let cluster = Cluster::mesh_with(|id, launch| match id {
        0 => launch.with_path("CAUSEWAY_DATA_DIR", &data).with("CAUSEWAY_MIN_FREE_BYTES", &MIN_FREE.to_string()),
        _ => launch,
    });
    let cluster = cluster.await;
    let [full, other, third] = [0, 1, 2].map(|node| cluster.api(node));
    full.set("first", "value").await;
    cluster.until_equal(1).await;
    cluster.until_acknowledged().await;
    let before = cluster.nodes[1].log().len();

    small.leave(&ballast, MIN_FREE + (8 << 20));
    let written = write_until_refused(full).await;
    // Now there is no free space for a smaller write, either. Once the log is trimmed, there is none for one from a peer.
    small.leave(&ballast, MIN_FREE * 7 / 8);
    full.until_metric("causeway_log_bytes", |bytes| bytes < 2e6).await;
    small.leave(&ballast, MIN_FREE * 3 / 8);
    until_not_ready(full).await;
    refused(&try_write(full, "small", "value").await);
    cluster.nodes[0].until_logged("no disk space for writes").await;

    // Nothing failed: the node answers reads, and its own writes have reached the others.
    assert_eq!(full.status().await["read_only"], false);
    assert_eq!(full.get("/livez").await.status, 200);
    assert_eq!(full.read("first").await.as_deref(), Some("value"));
    let last = format!("large-{written}");
    let value = full.read(&last).await.unwrap();
    third.until_reads(&last, &value).await;

    // The other nodes keep their writes for this node, and do not report it as unreachable.
    other.set("meanwhile", "value").await;
    third.until_reads("meanwhile", "value").await;
    until(async || peer_refused_a_push(other).await.then_some(()), async || other.get("/metrics").await.body).await;
    assert_eq!(full.read("meanwhile").await, None);
    let peer = other.peer(0).await;
    assert_eq!((&peer["up_to_date"], &peer["ops_to_ship"]), (&false.into(), &1.into()), "{peer}");
    assert!(!cluster.nodes[1].log()[before..].contains("is unreachable"), "{}", cluster.nodes[1].log());

    fs::remove_file(&ballast).unwrap();
    full.until_ready().await;
    full.set("after", "value").await;
    full.until_reads("meanwhile", "value").await;
    cluster.until_equal(written + 3).await;
    cluster.until_acknowledged().await;
    for number in 1..=written {
        assert!(third.read(&format!("large-{number}")).await.is_some(), "write {number} is lost");
    }
    assert_eq!(third.read("small").await, None, "what was refused was not written");
    cluster.nodes[0].until_logged("there is disk space for writes again").await;
    let log = cluster.nodes[0].log();
    assert_eq!(log.matches("disk space for writes").count(), 2, "one line a change:\n{log}");
}

async fn try_write(api: &Api, key: &str, value: &str) -> Answer {
    send(api.patch("", &json!({ key: value }))).await.unwrap()
}

/// Writes until the node refuses a write. Returns how many it accepted.
async fn write_until_refused(api: &Api) -> u64 {
    let value = "value".repeat(20_000);
    for number in 1..=TOO_MANY as u64 {
        let answer = try_write(api, &format!("large-{number}"), &value).await;
        if answer.status != 200 {
            refused(&answer);
            assert!(number > 1, "there was room for some");
            return number - 1;
        }
    }
    panic!("nothing is refused");
}

/// Checks that a write was refused for lack of free space, as documented.
fn refused(answer: &Answer) {
    let problem = answer.json();
    answer.assert_problem(507, "insufficient-storage");
    assert_eq!(problem["limit"], MIN_FREE);
    assert!(problem["free"].as_u64().unwrap() < SIZE, "{problem}");
    assert_eq!(answer.header("retry-after"), Some("10"));
}

/// Waits until the node has noticed that less than half of the reserve is free.
async fn until_not_ready(api: &Api) {
    let not_ready = async || {
        let answer = api.get("/readyz").await;
        (answer.status != 200 && answer.json()["free"].as_u64()? < MIN_FREE / 2).then(|| refused(&answer))
    };
    until(not_ready, async || "it is ready".to_owned()).await;
}

/// Whether a peer has refused a push from this node as unavailable.
async fn peer_refused_a_push(api: &Api) -> bool {
    let metrics = api.get("/metrics").await.body;
    metrics.lines().any(|line| line.starts_with("causeway_pushes_total") && line.contains("\"unavailable\""))
}
