//! Four scenarios like those of docs/tutorial/partitions.md, for processes. Each has its own network namespace, and
//! blocks ports with iptables.

use std::time::Duration;

use causeway_testkit::namespace::{block, enter, heal};
use causeway_testkit::{Launch, Process, until_equal};
use tempfile::TempDir;

/// Starts node0 on port 8000 and node1 on port 8001, and waits until they know each other.
async fn pair(directory: &TempDir) -> [Process; 2] {
    let launch =
        |id: u32| Launch::by_arguments(&directory.path().join(id.to_string()), id, 8000 + id as u16, &[8000, 8001]);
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
    let [node0, node1] = pair(&directory).await;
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
    let [node0, node1] = pair(&directory).await;
    // A blocked port also blocks the test's requests, so write to each node while the other one is cut off.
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
    let [node0, node1] = pair(&directory).await;
    // Between `heal` and `block`, the first write may reach node0. Then the second one correctly replaces it. That is
    // rare, so one of five keys must get siblings, and those before it must have been replaced. While only node0's port
    // is blocked, node0 could still call node1. The pauses give it time to try.
    for (round, pause_ms) in [300, 700, 1_300, 1_900, 2_700].into_iter().enumerate() {
        let key = format!("key{round}");
        block(8000);
        node1.api.set(&key, "value0").await;
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        heal();
        block(8001);
        node0.api.set(&key, "value1").await;
        heal();
        until_equal(&[&node0.api, &node1.api], 0).await;
        let shown = (node0.api.read(&key).await.unwrap(), node1.api.read(&key).await.unwrap());
        match (shown.0.as_str(), shown.1.as_str()) {
            ("value0", "value1") => {
                let siblings = node0.api.siblings(&key).await;
                assert_eq!(siblings.len(), 2);
                assert_eq!(siblings, node1.api.siblings(&key).await);
                for node in [&node0, &node1] {
                    let read = node.api.get(&format!("/read?key={key}")).await;
                    assert_eq!(read.header("causeway-siblings"), Some("2"));
                }
                return;
            }
            ("value1", "value1") => assert_eq!(node0.api.siblings(&key).await.len(), 1),
            other => panic!("{key} reads {other:?}"),
        }
    }
    panic!("never value0 on node0 and value1 on node1");
}
