//! Values that expire, on three processes whose clocks jump. With a time to live of an hour, a value is hidden after one
//! hour and reaped after two.

use std::time::{Duration, SystemTime};

use causeway_testkit::{Answer, Api, Clocks, Cluster, Process, cluster_time, until_cluster_time, until_reaping_ran};
use serde_json::json;

const HOUR: i64 = 3_600;
const REMOVED: &str = "causeway_expired_keys_total";

async fn start(clocks: &Clocks) -> Cluster {
    let cluster = Cluster::linked_with(|node, launch| clocks.attach(node, launch)).await;
    cluster.until_acknowledged().await;
    cluster
}

fn expires(answer: &Answer) -> SystemTime {
    humantime::parse_rfc3339(answer.header("causeway-expires").unwrap()).unwrap()
}

/// Writes a value for an hour, and returns when it expires.
async fn log_in(api: &Api, key: &str) -> SystemTime {
    expires(&api.write(json!({"values": {key: "ann"}, "ttl": HOUR})).await)
}

/// Waits until each node stores this many keys, hidden ones included.
async fn until_stored(nodes: &[Process], keys: u32) {
    for node in nodes {
        node.api.until_metric("causeway_keys", |stored| stored == f64::from(keys)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn one_wrong_clock_is_named_and_loses_nothing() {
    let clocks = Clocks::install();
    let cluster = start(&clocks).await;
    let mut keys = vec!["first".to_owned()];
    log_in(cluster.api(2), "first").await;
    for (offset, direction) in [(2 * HOUR, Some("ahead")), (-22 * HOUR, Some("behind")), (0, None)] {
        clocks.set(2, offset);
        match direction {
            Some(text) => assert_eq!(cluster.api(0).until_finding_says("wrong-clock", text).await["nodes"], json!([2])),
            None => cluster.api(0).until_no_finding("wrong-clock").await,
        }
        for (id, Process { api, .. }) in cluster.nodes.iter().enumerate() {
            let is_own_offset = |shown: f64| (shown - if id == 2 { offset as f64 } else { 0.0 }).abs() < 60.0;
            api.until_metric("causeway_clock_offset_seconds", is_own_offset).await;
            let status = api.status().await;
            assert!(is_own_offset(status["clock_offset_seconds"].as_f64().unwrap()), "{status}");
            assert_eq!(status["clocks_agreed"], true);

            let key = format!("{id}/{offset}");
            let left = log_in(api, &key).await.duration_since(SystemTime::now()).unwrap();
            assert!(left.as_secs().abs_diff(HOUR as u64) < 60, "{key} expires in {left:?}");
            keys.push(key);
        }
        until_reaping_ran(cluster.api(2)).await;
        cluster.until_converged().await;
        for node in &cluster.nodes {
            for key in &keys {
                assert_eq!(node.api.read(key).await.as_deref(), Some("ann"), "{key} at an offset of {offset} s");
            }
        }
    }
    // A slow clock does not keep values, either.
    clocks.set(0, 3 * HOUR);
    clocks.set(1, 3 * HOUR);
    until_stored(&cluster.nodes, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn expired_value_is_hidden_then_removed_by_restarted_writer() {
    let clocks = Clocks::install();
    let mut cluster = start(&clocks).await;
    cluster.api(1).set("kept", "for good").await;
    let end = log_in(cluster.api(1), "session").await;
    cluster.until_converged().await;
    let mut events = cluster.api(2).events("/watch?key=session").await;

    clocks.set_all(HOUR);
    for node in &cluster.nodes {
        until_cluster_time(&node.api, end).await;
        assert_eq!(node.api.read("session").await, None);
        assert_eq!(node.api.get("/keys").await.json()["keys"], json!([{"key": "kept", "siblings": 1}]));
        assert_eq!(node.api.status().await["keys"], 2);
    }
    cluster.restart(1).await;
    clocks.set_all(HOUR + end.duration_since(SystemTime::now()).unwrap().as_secs() as i64);
    until_stored(&cluster.nodes, 1).await;
    let change = loop {
        let event = events.next().await.unwrap().unwrap();
        if event.name == "change" {
            break event.json();
        }
    };
    assert_eq!(change["node"], 1);
    assert_eq!(change["entries"][0].get("value"), Some(&json!(null)));
    for (node, removed) in cluster.nodes.iter().zip([0.0, 1.0, 0.0]) {
        assert_eq!(node.api.metric(REMOVED).await, Some(removed));
        assert_eq!(node.api.status().await["siblings"], 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn the_next_node_removes_while_the_writer_drains() {
    let clocks = Clocks::install();
    let cluster = start(&clocks).await;
    cluster.api(0).write(json!({"values": {"session": "ann"}, "add": {"rate": 1}, "ttl": HOUR})).await;
    cluster.until_converged().await;
    cluster.api(0).set_draining(true).await;
    clocks.set_all(2 * HOUR + 60);
    until_stored(&cluster.nodes, 0).await;
    assert_eq!(cluster.api(1).metric(REMOVED).await, Some(2.0));
    assert_eq!(cluster.api(0).metric(REMOVED).await, Some(0.0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn reaping_pauses_during_a_partition() {
    let clocks = Clocks::install();
    let cluster = start(&clocks).await;
    let api = cluster.api(0);
    // For a minute, one value becomes due every second.
    let mut due = Vec::new();
    for number in 0..60 {
        let ttl = HOUR as f64 + f64::from(number) / 2.0;
        let answer = api.write(json!({"values": {number.to_string(): "ann"}, "ttl": ttl})).await;
        due.push(expires(&answer) + Duration::from_secs_f64(ttl));
    }
    clocks.set_all(2 * HOUR);
    api.until_metric(REMOVED, |removed| removed > 0.0).await;
    cluster.isolate(0);
    let cut = cluster_time(api).await;
    let due_before = due.partition_point(|due| *due <= cut);
    until_cluster_time(api, due[due_before]).await;
    until_reaping_ran(api).await;
    assert!(api.metric(REMOVED).await.unwrap() <= due_before as f64);
    assert!(api.metric("causeway_horizon_lag_seconds").await.unwrap() > 2.0);
    cluster.heal();
    api.until_metric(REMOVED, |removed| removed > due_before as f64).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn isolated_start_does_not_remove_renewed_values() {
    let clocks = Clocks::install();
    let mut cluster = start(&clocks).await;
    log_in(cluster.api(0), "renewed").await;
    log_in(cluster.api(0), "abandoned").await;
    cluster.until_converged().await;
    cluster.isolate(0);
    cluster.api(1).write(json!({"touch": ["renewed"], "ttl": 24 * HOUR})).await;
    cluster.nodes[0].crash();
    clocks.set_all(3 * HOUR);
    cluster.restart(0).await;
    until_reaping_ran(cluster.api(0)).await;
    assert_eq!(cluster.api(0).read("renewed").await, None);
    assert_eq!(cluster.api(0).status().await["clocks_agreed"], false);
    assert_eq!(cluster.api(0).metric(REMOVED).await, Some(0.0));
    assert!(cluster.api(0).metric("causeway_horizon_lag_seconds").await.unwrap() > 2.0);
    cluster.heal();
    cluster.until_converged().await;
    for node in &cluster.nodes {
        assert_eq!(node.api.read("renewed").await.as_deref(), Some("ann"));
    }
    until_stored(&cluster.nodes, 1).await;
}
