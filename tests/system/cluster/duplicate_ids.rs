//! Duplicate node ids: two running processes with the same id.

use causeway_testkit::{Api, HANG_TIMEOUT, Launch, Process, copy_directory, free_ports, until_within};
use serde_json::{Value, json};
use tempfile::TempDir;

const OWN: &str = "another running process has the id of this node, 0";
const OTHERS: &str = "two running processes have the id 0";
const OVER: &str = "the node id 0 is no longer duplicated";

async fn duplicate_ids(api: &Api) -> Vec<u64> {
    let status = api.status().await;
    let duplicate_ids = status["twins"].as_array().unwrap();
    assert!(
        duplicate_ids.iter().all(|duplicate| duplicate["since"].as_str().is_some_and(|since| since.ends_with('Z'))),
        "{status}"
    );
    duplicate_ids.iter().map(|duplicate| duplicate["node"].as_u64().unwrap()).collect()
}

async fn until_duplicate_ids_are(node: &Process, expected: &[u64]) {
    let told = async || (duplicate_ids(&node.api).await == expected).then_some(());
    // Nodes report a duplicate node id for `PROOF_MS` after its end. Wait longer than that.
    until_within(2 * HANG_TIMEOUT, told, async || format!("not {expected:?}: {}", node.api.status().await)).await;
}

/// Someone copies a volume and starts both copies. The peers know the addresses of both.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits 30 s for the protocol's proof to expire"]
async fn copied_volume_is_detected_and_loses_no_writes() {
    let directory = TempDir::new().unwrap();
    let ports = free_ports::<4>();
    let [port0, copy_port, port1, port2] = ports;
    let launch =
        |name: &str, id, port, peers: &[u16]| Launch::by_arguments(&directory.path().join(name), id, port, peers);
    let original = launch("0", 0, port0, &[port0, port1, port2]);
    let copied = launch("copy", 0, copy_port, &[copy_port, port1, port2]);
    let node1 = launch("1", 1, port1, &ports).start_ready().await;
    let node2 = launch("2", 2, port2, &ports).start_ready().await;
    let node0 = original.start_ready().await;
    node0.api.set("before", "value").await;
    node1.api.until_reads("before", "value").await;
    assert_eq!(node0.terminate().await.code(), Some(0));
    copy_directory(&original.data_dir(0), &copied.data_dir(0));

    let node0 = original.start_ready().await;
    // A restart of the same node is not a duplicate.
    node0.api.set("alone", "value").await;
    node2.api.until_reads("alone", "value").await;
    assert_eq!(node1.times_logged(OTHERS) + node2.times_logged(OTHERS), 0);
    let duplicate = copied.start_ready().await;
    let nodes = [&node0, &duplicate, &node1, &node2];
    for node in nodes {
        until_duplicate_ids_are(node, &[0]).await;
        node.api.until_finding_at("duplicate-id", &[0]).await;
    }
    assert_eq!([node0.times_logged(OWN), duplicate.times_logged(OWN)], [1, 1]);
    assert_eq!([node1.times_logged(OTHERS), node2.times_logged(OTHERS)], [1, 1]);
    assert_eq!(duplicate.api.metric("causeway_twins{of=\"self\"}").await, Some(1.0));
    assert_eq!(node1.api.metric("causeway_twins{of=\"others\"}").await, Some(1.0));
    let cluster = node1.api.get("/cluster").await.json();
    let own = cluster["nodes"].as_array().unwrap().iter().find(|node| node["self"] == true).unwrap();
    assert_eq!(own["facts"]["twins"], json!([0]));

    node0.api.set("original", "value").await;
    duplicate.api.set("copy", "value").await;
    for node in nodes {
        node.api.until_reads("original", "value").await;
        node.api.until_reads("copy", "value").await;
        node.api.until_reads("before", "value").await;
    }

    assert_eq!(duplicate.terminate().await.code(), Some(0));
    for node in [&node0, &node1, &node2] {
        until_duplicate_ids_are(node, &[]).await;
        node.api.until_no_finding("duplicate-id").await;
        assert_eq!(node.times_logged(OVER), 1, "{}", node.log());
    }
    assert_eq!(node0.api.metric("causeway_twins{of=\"self\"}").await, Some(0.0));
    let vector = async |node: &Process| -> Value { node.api.status().await["vector"].clone() };
    assert_eq!(vector(&node0).await, vector(&node1).await);
}
