//! State transfer between processes: a node lacks ops that no log contains any more, so it receives another node's
//! whole state. Meanwhile, clients use all nodes, and nodes are killed.

use std::collections::BTreeMap;
use std::fs;

use causeway_testkit::redis::SHORT_LOG_BYTES;
use causeway_testkit::{Api, Clocks, Cluster, until};
use serde_json::json;

/// Four writes of this size fill a segment of the log.
const VALUE_BYTES: usize = 256 << 10;

/// Starts three nodes with short logs and this limit for the speed of state transfers.
async fn cluster(bytes_per_second: u64) -> Cluster {
    Cluster::mesh_with(|_, launch| {
        launch
            .with("CAUSEWAY_LOG_MAX_BYTES", &SHORT_LOG_BYTES.to_string())
            .with("CAUSEWAY_STATE_MAX_BYTES_PER_SECOND", &bytes_per_second.to_string())
            .with("CAUSEWAY_MIN_FREE_BYTES", "0")
    })
    .await
}

/// The data that all nodes must have at the end; `None` is a deleted key.
#[derive(Default)]
struct Written(BTreeMap<String, Option<String>>);

impl Written {
    async fn set(&mut self, api: &Api, key: &str, value: &str) {
        api.set(key, value).await;
        self.0.insert(key.to_owned(), Some(value.to_owned()));
    }

    async fn delete(&mut self, api: &Api, key: &str) {
        api.delete(key).await;
        self.0.insert(key.to_owned(), None);
    }

    /// Writes `count` large values under keys with this prefix.
    async fn many(&mut self, api: &Api, prefix: &str, count: usize) {
        for number in 0..count {
            let value = format!("{prefix} {number} {}", "v".repeat(VALUE_BYTES));
            self.set(api, &format!("{prefix}/{number:03}"), &value).await;
        }
    }

    /// Waits until every node has exactly this data.
    async fn until_on_all(&self, cluster: &Cluster) {
        cluster.until_converged().await;
        for node in &cluster.nodes {
            assert_eq!(node.api.get("/fingerprint").await.json()["keys"], self.0.values().flatten().count());
            for (key, value) in &self.0 {
                assert!(node.api.read(key).await == *value, "{key} reads otherwise");
            }
        }
    }
}

/// Kills node 2 and writes until the logs of the others no longer contain what it lacks.
async fn leave_behind(cluster: &mut Cluster, written: &mut Written) {
    cluster.nodes.remove(2).kill();
    written.many(cluster.api(0), "meanwhile", 40).await;
    for api in [cluster.api(0), cluster.api(1)] {
        api.until_trimmed(SHORT_LOG_BYTES).await;
    }
}

/// Waits until a node has received a few keys of a state transfer, but not all; returns the sender's id.
async fn until_filling(api: &Api) -> usize {
    let status = api.until_status(|status| status["catching_up"]["keys"].as_u64() > Some(2)).await;
    status["catching_up"]["peer"].as_u64().unwrap() as usize
}

#[tokio::test(flavor = "multi_thread")]
async fn long_absent_node_gets_state_transfer_under_load() {
    let mut cluster = cluster(4 << 20).await;
    let mut written = Written::default();
    for key in ["kept", "changed", "gone"] {
        written.set(cluster.api(0), key, "before").await;
    }
    cluster.until_equal(3).await;
    leave_behind(&mut cluster, &mut written).await;
    written.delete(cluster.api(1), "gone").await;
    written.set(cluster.api(1), "changed", "after").await;
    cluster.put_back(2).await;

    let giver = until_filling(cluster.api(2)).await;
    assert_eq!(cluster.api(giver).peer(2).await["state_transfer"]["peer"], 2);
    let sending_to_it =
        format!("causeway_state_transfer_sending{{peer=\"http://127.0.0.1:{}\"}}", cluster.launches[2].port);
    assert_eq!(cluster.api(2).metric("causeway_state_transfer_receiving").await, Some(1.0));
    assert!(cluster.api(2).metric("causeway_state_transfer_receiving_keys_left").await > Some(0.0));
    assert_eq!(cluster.api(giver).metric(&sending_to_it).await, Some(1.0));
    // Until the transfer ends, the node shows its old data, reports that it is behind, and serves clients as usual.
    let read = cluster.api(2).get("/read?key=gone").await;
    assert_eq!((&*read.body, read.header("causeway-catching-up")), ("before", Some("1")));
    written.set(cluster.api(2), "there", "meanwhile").await;
    written.set(cluster.api(giver), "here", "meanwhile").await;
    written.set(cluster.api(2), "kept", "changed there").await;
    assert_eq!(cluster.api(giver).read("changed").await.as_deref(), Some("after"));

    written.until_on_all(&cluster).await;
    // The other peer may have begun a transfer, too. The node drops that one a moment after it has all ops.
    let read = async || cluster.api(2).get("/read?key=kept").await;
    let has_caught_up = async || read().await.header("causeway-catching-up").is_none().then_some(());
    until(has_caught_up, async || cluster.nodes[2].log()).await;
    for node in 0..3 {
        let log = cluster.nodes[node].log();
        let marks = ["this node's full state", "received this node's state", "a peer's state"];
        let lines = log.lines().filter(|line| marks.iter().any(|mark| line.contains(mark))).count();
        assert!(lines <= 8, "a line when it begins and ends, not for each chunk:\n{log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_node_catches_up_and_accepts_writes() {
    let mut cluster = cluster(0).await;
    let mut written = Written::default();
    written.set(cluster.api(2), "its own", "before").await;
    cluster.until_equal(1).await;
    leave_behind(&mut cluster, &mut written).await;
    fs::remove_dir_all(cluster.launches[2].data_dir(2)).unwrap();
    cluster.put_back(2).await;
    written.until_on_all(&cluster).await;
    written.set(cluster.api(2), "its own", "after").await;
    written.set(cluster.api(0), "another", "after").await;
    written.until_on_all(&cluster).await;
    // The received state is on disk, so it survives a kill.
    cluster.restart(2).await;
    written.until_on_all(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn kill_during_state_transfer_loses_nothing() {
    let mut cluster = cluster(2 << 20).await;
    let mut written = Written::default();
    written.many(cluster.api(0), "before", 4).await;
    cluster.until_equal(4).await;
    leave_behind(&mut cluster, &mut written).await;
    cluster.put_back(2).await;

    until_filling(cluster.api(2)).await;
    written.set(cluster.api(2), "before the first kill", "there").await;
    cluster.restart(2).await;
    let giver = until_filling(cluster.api(2)).await;
    written.set(cluster.api(2), "before the second kill", "there").await;
    written.set(cluster.api(giver), "at the giver", "before it is killed").await;
    cluster.restart(giver).await;
    written.set(cluster.api(2), "after the kills", "there").await;
    written.until_on_all(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn bytes_expiries_and_counters_of_both_sides_are_merged() {
    let clocks = Clocks::install();
    let mut cluster = Cluster::linked_with(|node, launch| {
        clocks.attach(node, launch).with("CAUSEWAY_LOG_MAX_BYTES", &SHORT_LOG_BYTES.to_string())
    })
    .await;
    cluster.until_acknowledged().await;
    let (sender, receiver) = (cluster.api(0), cluster.api(2));
    sender.write(json!({"values": {"here": "ann", "there": "bob", "logged-out": "eve"}, "ttl": 3_600})).await;
    sender.write(json!({"add": {"visits": 1}})).await;
    receiver.write(json!({"add": {"visits": 10}})).await;
    cluster.until_converged().await;

    cluster.isolate(2);
    Written::default().many(sender, "meanwhile", 28).await;
    sender.write(json!({"values": {"logged-out": null}, "base64": {"bytes": "/wD+"}, "add": {"visits": 100}})).await;
    sender.write(json!({"values": {"short": "joe"}, "add": {"rate": 1}, "ttl": 3_600})).await;
    sender.write(json!({"touch": ["here"], "ttl": null})).await;
    let renewal = receiver.write(json!({"touch": ["there", "logged-out"], "ttl": 86_400})).await;
    receiver.write(json!({"add": {"visits": 1_000}})).await;
    cluster.api(1).until_reads("short", "joe").await;
    for node in &cluster.nodes[..2] {
        node.api.until_trimmed(SHORT_LOG_BYTES).await;
    }
    cluster.heal();
    receiver.until_state_received().await;
    cluster.until_converged().await;
    cluster.restart(2).await;

    for api in cluster.nodes.iter().map(|node| &node.api) {
        assert_eq!(api.read("visits").await.as_deref(), Some("1111"));
        assert_eq!(api.read("logged-out").await, None);
        assert_eq!(api.get("/read?key=bytes&resolve=all&values=base64").await.json()["siblings"][0]["base64"], "/wD+");
        for (key, expires) in [("here", None), ("there", renewal.header("causeway-expires"))] {
            let answer = api.get(&format!("/keys/{key}")).await;
            assert_eq!((answer.status, answer.header("causeway-expires")), (200, expires), "{key}");
        }
    }

    // Drained nodes reap nothing, so the receiver must find `short` and `rate` in the state that it got.
    for node in &cluster.nodes[..2] {
        node.drain();
    }
    clocks.set_all(3 * 3_600);
    cluster.api(2).until_metric("causeway_expired_keys_total", |removed| removed == 2.0).await;
    cluster.until_converged().await;
    assert_eq!(cluster.api(2).status().await["keys"], 28 + 4);
}
