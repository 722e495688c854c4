//! Three processes: on which paths ops reach a node, how many copies arrive, and what remains of a partition.

use std::collections::BTreeSet;

use causeway_testkit::{Api, Cluster, sized, until};
use serde_json::Value;

async fn write_many(api: &Api, count: usize, key: impl Fn(usize) -> String, value: String) {
    for number in 0..count {
        api.set(&key(number), &value).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ops_reach_a_node_through_a_third() {
    let cluster = Cluster::chain().await;
    cluster.api(0).set("from0", "value").await;
    cluster.api(2).set("from2", "value").await;
    cluster.api(2).until_reads("from0", "value").await;
    cluster.api(0).until_reads("from2", "value").await;
    cluster.until_equal(2).await;
}

/// Nodes rightly forward ops to a peer that answers late, so a busy machine may need several rounds.
#[tokio::test(flavor = "multi_thread")]
async fn an_op_arrives_once_in_a_healthy_mesh() {
    let cluster = Cluster::mesh().await;
    let redundant = async || {
        let mut counts = Vec::new();
        for node in &cluster.nodes {
            counts.push(node.api.status().await["received_ops"]["redundant"].as_u64().unwrap());
        }
        counts
    };
    let round = async || {
        let before = redundant().await;
        let count = sized(30, 100);
        let write = |node| write_many(cluster.api(node), count, |key| format!("key-{key}"), "value".to_owned());
        tokio::join!(write(0), write(1), write(2));
        cluster.until_acknowledged().await;
        (redundant().await == before).then_some(())
    };
    until(round, async || format!("ops arrived twice in every round: {:?}", redundant().await)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn nothing_is_missing_after_all_were_cut_from_each_other() {
    const WRITES: usize = 1_000;
    let cluster = Cluster::linked().await;
    cluster.api(0).set("before", "the cut").await;
    cluster.until_equal(1).await;
    cluster.cut_all();
    let shared = |number| format!("key-{number}");
    let write = |node| write_many(cluster.api(node), WRITES, shared, format!("of node{node}"));
    tokio::join!(write(0), write(1), write(2));
    for node in 0..3 {
        assert_eq!(cluster.api(node).siblings("key-0").await.len(), 1, "nothing came through the cut");
    }
    cluster.heal();
    cluster.until_equal(3 * WRITES as u64 + 1).await;

    let expected: BTreeSet<String> = (0..3).map(|node| format!("of node{node}")).collect();
    for number in 0..WRITES {
        let key = shared(number);
        let siblings = cluster.api(0).siblings(&key).await;
        let values: BTreeSet<String> = siblings.iter().map(|(value, _)| value.clone()).collect();
        assert_eq!(values, expected, "{key}");
        for node in 1..3 {
            assert_eq!(cluster.api(node).siblings(&key).await, siblings, "{key} on node{node}");
        }
    }
    for node in 0..3 {
        let status = cluster.api(node).status().await;
        assert_eq!(status["conflicts"], Value::from(WRITES));
        assert_eq!(status["siblings"], Value::from(3 * WRITES + 1));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_killed_catches_up() {
    let mut cluster = Cluster::mesh().await;
    cluster.api(0).set("early", "value").await;
    cluster.until_equal(1).await;
    let node0 = cluster.api(0).clone();
    // node2 may have the op before node0 has received its acknowledgement.
    node0.until_peer(2, |peer| peer["up_to_date"] == true).await;
    cluster.nodes.remove(2).kill();
    node0.set("late", "value").await;
    let node2 = node0.peer(2).await;
    assert_eq!((&node2["ops_to_ship"], &node2["up_to_date"]), (&Value::from(1), &Value::from(false)), "{node2}");
    assert!(node2["bytes_to_ship"].as_u64().unwrap() > "latevalue".len() as u64, "{node2}");
    assert!(node2["oldest_waiting"].is_string(), "{node2}");
    cluster.put_back(2).await;
    cluster.api(2).set("own", "value").await;
    cluster.until_equal(3).await;
    assert_eq!(cluster.api(2).read("late").await.as_deref(), Some("value"));
    assert_eq!(cluster.api(0).read("own").await.as_deref(), Some("value"));
}
