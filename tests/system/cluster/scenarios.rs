//! Four scenarios like those of docs/tutorial/partitions.md, for processes. Each has its own network namespace, and
//! blocks ports with iptables.

use causeway_testkit::namespace::{block, enter, heal};
use causeway_testkit::{Launch, Process, until_equal};
use tempfile::TempDir;

/// Prepares node0 on port 8000, or node1 on port 8001.
fn launch(directory: &TempDir, id: u16, peer_ports: &[u16]) -> Launch {
    Launch::by_arguments(&directory.path().join(id.to_string()), id.into(), 8000 + id, peer_ports)
}

/// Starts node0 and node1, and waits until they know each other.
async fn pair(launch: impl Fn(u16) -> Launch) -> [Process; 2] {
    let nodes = [launch(0).start_ready().await, launch(1).start_ready().await];
    for node in &nodes {
        node.api.until_status(|status| status["peers"][0]["node"].is_u64()).await;
    }
    nodes
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a network namespace and iptables"]
async fn one_node() {
    if !enter() {
        return;
    }
    let directory = TempDir::new().unwrap();
    let node = Launch::by_arguments(directory.path(), 0, 8000, &[8000]).start_ready().await;
    let missing = node.api.get("/read?key=key1").await;
    assert_eq!((missing.status, missing.body.as_str()), (404, "key not found"));
    node.api.set("key1", "value1").await;
    let read = node.api.get("/read?key=key1").await;
    assert_eq!((read.status, read.body.as_str()), (200, "value1"));
    assert_eq!(read.header("content-type"), Some("text/plain; charset=utf-8"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a network namespace and iptables"]
async fn two_nodes() {
    if !enter() {
        return;
    }
    let directory = TempDir::new().unwrap();
    let [node0, node1] = pair(|id| launch(&directory, id, &[8000, 8001])).await;
    node1.api.set("key1", "value1").await;
    node0.api.until_reads("key1", "value1").await;
    node1.api.until_reads("key1", "value1").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a network namespace and iptables"]
async fn partition_different_keys() {
    if !enter() {
        return;
    }
    let directory = TempDir::new().unwrap();
    let [node0, node1] = pair(|id| launch(&directory, id, &[8000, 8001])).await;
    // A blocked port also blocks the test's requests, so write to each node while the other one is partitioned.
    block(8000);
    node1.api.set("key0", "value0").await;
    heal();
    block(8001);
    node0.api.set("key1", "value1").await;
    heal();
    for node in [&node0, &node1] {
        node.api.until_reads("key0", "value0").await;
        node.api.until_reads("key1", "value1").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a network namespace and iptables"]
async fn partition_equal_keys() {
    if !enter() {
        return;
    }
    let directory = TempDir::new().unwrap();
    // Peers get ports of their own, so that the test can write to both nodes during one partition.
    let [node0, node1] = pair(|id| {
        launch(&directory, id, &[7000, 7001]).with("CAUSEWAY_PEER_LISTEN", &format!("127.0.0.1:{}", 7000 + id))
    })
    .await;
    block(7000);
    node1.api.set("key", "value0").await;

    // node0 can still call node1. The answers must not bring it the write of node1.
    node0.api.set("other", "value").await;
    node1.api.until_reads("other", "value").await;
    node0.api.until_peer(1, |peer| peer["up_to_date"] == true).await;
    assert_eq!(node0.api.read("key").await, None);

    node0.api.set("key", "value1").await;
    heal();
    until_equal(&[&node0.api, &node1.api], 3).await;
    for (node, last_arrived) in [(&node0, "value0"), (&node1, "value1")] {
        let read = node.api.get("/read?key=key").await;
        assert_eq!((read.body.as_str(), read.header("causeway-siblings")), (last_arrived, Some("2")));
    }
    assert_eq!(node0.api.values("key").await, ["value0", "value1"]);
    assert_eq!(node0.api.siblings("key").await, node1.api.siblings("key").await);
}
