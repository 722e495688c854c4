//! What old clusters keep of their counters: the counter shards of earlier starts, and the resets of deletes.

use causeway_protocol::causality::NodeId;
use causeway_storage::{DiskStorage, Storage, StoreIdentity};
use causeway_testkit::redis::caches::CACHE;
use causeway_testkit::redis::ordered::{MAJORITY, ORDERED, OrderedNodes, until_named};
use causeway_testkit::redis::{
    Client, RedisNode, SHORT_LOG, SHORT_LOG_BYTES, cluster, expect_everywhere, heal_by_state_transfer, overfill_log,
};
use causeway_testkit::{Api, Cluster, back_up, restore, until, until_reaping_ran};
use serde_json::{Value, json};

const INCREMENTS: &str = "INCR n; INCRBYFLOAT f 0.1; HINCRBY h f 1; ZINCRBY z 1 m";
const READS: &str = "GET n; GET f; HGET h f; ZSCORE z m";

/// Returns the fingerprint of a node's data, which also covers tombstones.
async fn fingerprint(api: &Api) -> Value {
    api.get("/fingerprint").await.json()["fingerprint"].clone()
}

async fn until_stored(cluster: &Cluster, expected: &Value) {
    cluster.until_converged().await;
    for node in &cluster.nodes {
        let is_expected = async || (fingerprint(&node.api).await == *expected).then_some(());
        until(is_expected, async || "tombstones stay".into()).await;
    }
}

/// Checks that a node has packed a counter. No interface shows that, so this stops the node and reads its store. The nodes must
/// have [`SHORT_LOG`]: only a flush keeps the packing, and a node flushes before it trims its log.
async fn assert_packed(cluster: &mut Cluster, node: usize, key: &str) {
    overfill_log(cluster.api(node)).await;
    cluster.api(node).until_trimmed(SHORT_LOG_BYTES).await;
    cluster.nodes.remove(node).terminate().await;
    let identity = StoreIdentity { cluster: "causeway".to_owned(), node: NodeId(node as u32) };
    let (storage, _) = DiskStorage::open(&cluster.launches[node].data_dir(node as u32), &identity).unwrap();
    assert!(storage.snapshot().unwrap().siblings(key).unwrap().is_packed());
    drop(storage);
    cluster.put_back(node).await;
    cluster.until_converged().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn numbers_of_many_starts_stay_exact_through_deletes_transfers_and_backups() {
    let (mut cluster, ports) = cluster(&[SHORT_LOG]).await;
    for round in 0..10 {
        Client::connect(ports[round % 2]).call(&format!("{INCREMENTS}; WAIT 2 0"));
        cluster.restart(round % 2).await;
    }
    let mut here = Client::connect(ports[0]);
    here.call(&format!("{INCREMENTS}; EXPIRE n 10000; {INCREMENTS}"));
    cluster.until_converged().await;
    assert_packed(&mut cluster, 2, "n").await;
    RedisNode::restored_copy_of(&cluster.launches[0], &[])
        .await
        .client()
        .expect(READS, json!(["12", "1.2", "12", "12"]));

    cluster.isolate(2);
    Client::connect(ports[2]).call("DEL n f h z");
    here.call(INCREMENTS);
    heal_by_state_transfer(&cluster).await;
    expect_everywhere(&cluster, ports, READS, json!(["1", "0.1", "1", "1"])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tombstones_go_once_all_members_have_them() {
    let (cluster, ports) = cluster(&[CACHE]).await;
    let [mut here, mut there, _] = ports.map(Client::connect);
    for database in [0, 1] {
        there.call(&format!("SELECT {database}; {INCREMENTS}; WAIT 2 0"));
        here.call(&format!("SELECT {database}; DEL n f; HDEL h f; ZREM z m"));
    }
    until_stored(&cluster, &fingerprint(&RedisNode::start(&[]).await.process.api).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tombstones_wait_for_a_member_that_is_unreachable_however_many_they_are() {
    let (cluster, ports) = cluster(&[]).await;
    let empty = fingerprint(cluster.api(0)).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    // The tombstones of these counters with long names will overfill the node's queue of tombstones.
    let long = "k".repeat(1_000);
    for hundred in 0..50 {
        let increment = |number| format!("INCR {long}{number}; HINCRBY {long}h {number} 1");
        there.call(&Vec::from_iter((hundred * 100..hundred * 100 + 100).map(increment)).join("; "));
    }
    there.call("INCRBY n 100; WAIT 2 0");
    cluster.isolate(2);
    here.call("FLUSHDB; WAIT 1 0");
    until_reaping_ran(cluster.api(0)).await;
    assert_eq!(there.call("INCR n"), 101);
    expect_everywhere(&cluster, ports, "GET n; DBSIZE", json!(["1", 1])).await;
    here.call("DEL n");
    until_stored(&cluster, &empty).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reaping_of_tombstones_reaches_no_watch_subscriber_or_tracker() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, mut tracker, mut there] = ports.map(Client::connect);
    there.call(&format!("{INCREMENTS}; HSET h kept 1; ZADD z 1 kept; WAIT 2 0"));
    cluster.isolate(2);
    here.call("DEL n f; HDEL h f; ZREM z m; WAIT 1 0");
    let with_tombstones = fingerprint(cluster.api(1)).await;
    let mut changes = cluster.api(1).events("/watch").await;
    changes.expect("start").await;
    let mut subscriber = Client::connect(ports[1]);
    subscriber.call("CONFIG SET notify-keyspace-events EA; PSUBSCRIBE __keyevent*");
    tracker.call("HELLO 3; CLIENT TRACKING ON BCAST");

    cluster.heal();
    let are_removed = async || (fingerprint(cluster.api(1)).await != with_tombstones).then_some(());
    until(are_removed, async || "tombstones stay".into()).await;
    here.call("SET last 1");
    let watched = changes.expect("change").await.json()["entries"][0]["key"].clone();
    assert_eq!([&watched, &tracker.reply()[">"][1][0], &subscriber.reply()[3]], ["last"; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_of_an_ordered_counter_does_not_depend_on_how_nodes_pack() {
    let mut nodes = OrderedNodes::start(&[ORDERED, MAJORITY, SHORT_LOG]).await;
    for _ in 0..5 {
        let former = nodes.primary;
        nodes.cluster.api(former).set_draining(true).await;
        until_named(&nodes.cluster.nodes[former], |primary| primary != former).await;
        nodes.cluster.api(former).set_draining(false).await;
        nodes.find_primary().await;
        nodes.follower().call("INCR n; WAIT 2 0");
    }
    // A backup stores counter shards unpacked, so a restored node starts with another packing than its peers.
    let restored = (nodes.primary + 1) % 3;
    assert_packed(&mut nodes.cluster, restored, "n").await;
    let backup = nodes.cluster.directory.path().join("backup");
    back_up(nodes.cluster.launches[nodes.primary].port, &backup);
    nodes.cluster.wipe(restored);
    restore(&backup, &nodes.cluster.launches[restored].data_dir(restored as u32), restored as u32).printed();
    nodes.cluster.restart(restored).await;
    nodes.find_primary().await;

    let mut clients = [0, 1, 2].map(|node| nodes.client(node));
    for client in &mut clients {
        client.call("WATCH n");
        assert_eq!(client.call("MULTI; SET other 1; EXEC"), json!(["+OK"]));
        client.call("WATCH n");
    }
    nodes.follower().call("INCR n");
    for client in &mut clients {
        assert!(!client.call("MULTI; SET other 2; EXEC").is_array());
    }
}
