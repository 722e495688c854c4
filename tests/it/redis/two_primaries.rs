//! What nodes report about ordered databases: the primary, the settings, and the writes of two primaries.

use std::time::{Duration, SystemTime};

use causeway_testkit::redis::ordered::{MAJORITY, ORDERED, split, until_primary_among};
use causeway_testkit::redis::{Client, cluster, cluster_with, encode, with_all};
use causeway_testkit::{Cluster, Process, ask, until};
use serde_json::{Value, json};

const CONCURRENT: &str = "causeway_ordered_concurrent_writes_total";

/// Waits for a node's line about two primaries, and checks that it is the only one and has this text.
async fn expect_one_alarm(node: &Process, text: &str) {
    const ALARM: &str = "two primaries have written";
    node.until_logged(ALARM).await;
    let log = node.log();
    let lines = Vec::from_iter(log.lines().filter(|line| line.contains(ALARM)));
    assert!(matches!(lines[..], [only] if only.contains(text)), "{lines:?}");
}

async fn until_status_prints(cluster: &Cluster, node: usize, text: &str) {
    let status = || ask(cluster.launches[node].port, &["status"]).printed();
    until(async || status().contains(text).then_some(()), async || status()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_side_of_a_partition_reports_the_ordered_writes_of_the_other() {
    let (cluster, ports) = cluster(&[ORDERED]).await;
    let primary = split(&cluster).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    // Timestamps have whole milliseconds.
    let began = SystemTime::now() - Duration::from_millis(1);
    here.call(&(0..150).fold("MSET".to_owned(), |command, number| format!("{command} many{number} 1")));
    for command in ["SELECT 2", "INCR invoice", "INCR invoice", "SELECT 1", "INCR local"] {
        there.call(command);
    }
    cluster.api(2).set("http", "1").await;
    let ended = SystemTime::now();
    cluster.heal();
    cluster.until_converged().await;
    for (node, writes) in [(0, 2), (2, 1)] {
        assert_eq!(cluster.api(node).metric(CONCURRENT).await, Some(writes.into()));
        let report = &cluster.api(node).status().await["ordered"]["two_primaries"];
        assert_eq!((&report["writes"], &report["nodes"]), (&json!(writes), &json!([primary, 2])));
        let time = |field: &str| humantime::parse_rfc3339(report[field].as_str().unwrap()).unwrap();
        assert!([began, time("first_written"), time("last_written"), ended].is_sorted(), "{report}");
    }
    expect_one_alarm(&cluster.nodes[0], r#""key":"invoice","database":2"#).await;
    cluster.nodes[2].until_logged("no more than 100 keys").await;
    assert_eq!(cluster.nodes[2].times_logged("wrote this key"), 100);
    until_status_prints(&cluster, 0, &format!("written (nodes {primary}, 2): node 2 got 1 concurrent write,")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn late_write_of_a_killed_primary_is_counted_and_logged() {
    let (mut cluster, ports) = cluster(&[ORDERED]).await;
    let old = until_primary_among(&cluster, &[0, 1, 2]).await;
    let others = [(old + 1) % 3, (old + 2) % 3];
    let mut client = Client::connect(ports[old]);
    client.call("SET early 1");
    cluster.until_converged().await;
    cluster.cut_off(old);
    client.send(&encode("SET doubtful 1"));
    cluster.api(old).until_reads("doubtful", "1").await;
    cluster.nodes[old].crash();
    until_primary_among(&cluster, &others).await;
    for node in others {
        Client::connect(ports[node]).call("INCR meanwhile");
    }
    cluster.heal();
    cluster.restart(old).await;
    cluster.until_converged().await;
    for node in others {
        assert_eq!(cluster.api(node).metric(CONCURRENT).await, Some(1.0));
        expect_one_alarm(&cluster.nodes[node], "doubtful").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn handover_catching_up_and_local_writes_raise_no_alarm() {
    let (mut cluster, ports) = cluster(&[ORDERED]).await;
    let old = until_primary_among(&cluster, &[0, 1, 2]).await;
    let others = [(old + 1) % 3, (old + 2) % 3];
    let mut client = Client::connect(ports[others[0]]);
    assert_eq!(client.call("INCR id"), 1);
    cluster.nodes[old].drain();
    until_primary_among(&cluster, &others).await;
    assert_eq!(client.call("INCR id"), 2);
    cluster.cut_off(old);
    cluster.restart(old).await;
    assert_eq!(client.call("INCR id"), 3);
    cluster.api(old).set("http", "1").await;
    // The node is its own primary, but only the local database changes.
    assert_eq!(Client::connect(ports[old]).call("MULTI; DEL none; SELECT 1; INCR id; EXEC")[2], 1);
    cluster.heal();
    cluster.until_converged().await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    assert_eq!(Client::connect(ports[old]).call("INCR id"), 4);
    cluster.until_converged().await;
    let lines = format!("\nprimary: node {primary}\nordered databases: 0, 2 (writes need no majority)\n");
    until_status_prints(&cluster, 0, &lines).await;
    for node in 0..3 {
        let status = cluster.api(node).status().await;
        assert_eq!(status["ordered"], json!({"databases": [0, 2], "majority": false, "two_primaries": null}));
        assert_eq!(status["ordered_differs"], json!([]));
        assert_eq!(cluster.nodes[node].times_logged("two primaries"), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn different_settings_are_reported_until_they_agree() {
    let settings: [&[_]; 3] = [&[ORDERED], &[ORDERED, MAJORITY], &[]];
    let (mut cluster, _) = cluster_with(|id, launch| with_all(launch, settings[id as usize])).await;
    let line = "ordered databases: the nodes DIFFER: 0, 2 (writes need a majority) at node 1; \
                0, 2 (writes need no majority) at node 0; none at node 2";
    for (node, peers) in [(0, [1, 2]), (2, [0, 1])] {
        until_status_prints(&cluster, node, line).await;
        assert_eq!(cluster.api(node).status().await["ordered_differs"], Value::from(peers));
        assert_eq!(cluster.api(node).metric("causeway_ordered_differing_peers").await, Some(2.0));
    }
    let warning = "node 1 has CAUSEWAY_REDIS_ORDERED=0,2 CAUSEWAY_REDIS_ORDERED_MAJORITY=1, \
                   and this node has CAUSEWAY_REDIS_ORDERED=none";
    cluster.nodes[2].until_logged(warning).await;
    cluster.nodes[2].crash();
    cluster.nodes[2] = with_all(cluster.launches[2].clone(), &[ORDERED]).start_ready().await;
    until_status_prints(&cluster, 0, "(writes need no majority) at nodes 0, 2").await;
    assert_eq!(cluster.api(0).status().await["ordered_differs"], json!([1]));
    cluster.nodes[0].until_logged("node 2 has the same settings").await;
    assert_eq!(cluster.nodes[0].times_logged("ordered databases differ"), 2, "once for each peer");
}
