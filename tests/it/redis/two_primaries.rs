//! What nodes report about ordered databases: the primary, the voters, the settings, and the writes of two primaries.

use std::time::{Duration, SystemTime};

use causeway_testkit::redis::ordered::{MAJORITY, ORDERED, split, until_primary_among};
use causeway_testkit::redis::{Client, cluster, cluster_with, with_all};
use causeway_testkit::{Cluster, ask, until};
use serde_json::{Value, json};

const CONCURRENT: &str = "causeway_ordered_concurrent_writes_total";
const WITHOUT_QUORUM: &str = "causeway_ordered_apart_writes_total";

async fn until_status_prints(cluster: &Cluster, node: usize, text: &str) {
    let status = || ask(cluster.launches[node].port, &["status"]).printed();
    until(async || status().contains(text).then_some(()), async || status()).await;
}

/// Waits until a node shows this group state (`standing`) and these lagging members, and returns its view of the group.
async fn until_group(cluster: &Cluster, node: usize, standing: &str, lagging: &[usize]) -> Value {
    let is_wanted = |group: &Value| group["standing"] == standing && group["lagging"] == json!(lagging);
    cluster.api(node).until_status(|status| is_wanted(&status["ordered"]["group"])).await["ordered"]["group"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_side_of_a_partition_counts_the_ordered_writes_of_the_other() {
    let (cluster, ports) = cluster(&[ORDERED]).await;
    until_group(&cluster, 0, "led", &[]).await;
    split(&cluster).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    // Reported times are rounded down to milliseconds, so the lower bound needs a margin.
    let began = SystemTime::now() - Duration::from_millis(1);
    here.call(&(0..150).fold("MSET".to_owned(), |command, number| format!("{command} many{number} 1")));
    for command in ["SELECT 2", "INCR invoice", "INCR invoice", "SELECT 1", "INCR local"] {
        there.call(command);
    }
    cluster.api(2).set("http", "1").await;
    let ended = SystemTime::now();
    until_status_prints(&cluster, 2, "Node 2 is partitioned from all its peers, and still accepts writes.").await;
    cluster.heal();
    cluster.until_converged().await;
    let expect_times = |report: &Value| {
        let time = |field: &str| humantime::parse_rfc3339(report[field].as_str().unwrap()).unwrap();
        assert!([began, time("first_written"), time("last_written"), ended].is_sorted(), "{report}");
    };
    for (node, concurrent, apart) in [(0, 2, 0), (2, 1, 2)] {
        assert_eq!(cluster.api(node).metric(CONCURRENT).await, Some(concurrent.into()));
        assert_eq!(cluster.api(node).metric(WITHOUT_QUORUM).await, Some(apart.into()));
        let report = &cluster.api(node).status().await["ordered"]["two_primaries"];
        assert_eq!((&report["writes"], &report["nodes"]), (&json!(concurrent), &json!([2])));
        expect_times(report);
    }
    expect_times(&cluster.api(2).status().await["ordered"]["apart"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_starts_partitioned_is_shown_as_such_and_as_a_lagging_voter() {
    let (mut cluster, ports) = cluster(&[ORDERED, MAJORITY]).await;
    let primary = until_group(&cluster, 0, "led", &[]).await["primary"].as_u64().unwrap() as usize;
    let unreachable = (primary + 1) % 3;
    assert_eq!(Client::connect(ports[unreachable]).call("INCR id"), 1);
    cluster.isolate(unreachable);
    cluster.restart(unreachable).await;
    cluster.api(unreachable).until_status(|status| status["caught_up"] == true).await;
    let is_ready = async || {
        let answer = cluster.api(unreachable).get("/readyz/strict").await;
        assert!(answer.status == 200 || answer.body.contains("waits for the Raft group"), "{answer:?}");
        (answer.status == 200).then_some(())
    };
    until(is_ready, async || cluster.nodes[unreachable].log()).await;

    assert_eq!(until_group(&cluster, unreachable, "cut-off", &[0, 1, 2]).await["primary"], Value::Null);
    until_status_prints(
        &cluster,
        unreachable,
        &format!("At node {unreachable}, the ordered databases have no primary."),
    )
    .await;
    let group = until_group(&cluster, primary, "led", &[unreachable]).await;
    assert_eq!((&group["voters"], &group["learners"]), (&json!([0, 1, 2]), &json!([])));
    let term = group["term"].as_f64().unwrap();
    until_status_prints(&cluster, primary, &format!("Node {unreachable} is unreachable from")).await;
    for (node, series, value) in [
        (unreachable, r#"causeway_ordered_standing{standing="cut-off"}"#.to_owned(), 1.0),
        (unreachable, r#"causeway_ordered_standing{standing="led"}"#.to_owned(), 0.0),
        (primary, r#"causeway_ordered_standing{standing="led"}"#.to_owned(), 1.0),
        (primary, format!(r#"causeway_ordered_voter{{member="node{unreachable}"}}"#), 1.0),
        (primary, format!(r#"causeway_ordered_lagging{{member="node{unreachable}"}}"#), 1.0),
        (primary, format!(r#"causeway_ordered_lagging{{member="node{primary}"}}"#), 0.0),
        (primary, "causeway_incarnations".to_owned(), 0.0),
    ] {
        cluster.api(node).until_metric(&series, |shown| shown == value).await;
    }
    assert!(term >= 1.0 && cluster.api(primary).metric("causeway_ordered_term").await >= Some(term));

    let value = &cluster.api(primary).get("/read?key=id&resolve=all").await.json()["siblings"][0];
    let receipt = cluster.api(primary).get(&format!("/writes/{}", value["dot"].as_str().unwrap())).await.json();
    assert_eq!((&value["node"], &receipt["node"]), (&json!(u32::MAX), &json!(u32::MAX)));
    assert_eq!(receipt["nodes"][primary]["has"], true);
    assert_eq!(cluster.api(primary).status().await["unknown_members"], json!([]));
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
    cluster.isolate(old);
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
    let lines = format!("\nordered: databases 0, 2 (writes need no quorum)\nprimary: node {primary}\n");
    let lines = lines + "voters: nodes 0, 1 and 2 (term ";
    until_status_prints(&cluster, 0, &lines).await;
    for node in 0..3 {
        let status = cluster.api(node).status().await;
        let group = &status["ordered"]["group"];
        let ordered =
            json!({"databases": [0, 2], "majority": false, "two_primaries": null, "apart": null, "group": group});
        assert_eq!(status["ordered"], ordered);
        assert_eq!(status["ordered_differs"], json!([]));
        assert_eq!(cluster.nodes[node].times_logged("two primaries"), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn different_settings_are_reported_until_they_agree() {
    let settings: [&[_]; 3] = [&[ORDERED], &[ORDERED, MAJORITY], &[]];
    let (mut cluster, _) = cluster_with(|id, launch| with_all(launch, settings[id as usize])).await;
    let line = "CAUSEWAY_REDIS_ORDERED differs: 0,2 at nodes 0 and 1; none at node 2.";
    for (node, peers) in [(0, [1, 2]), (2, [0, 1])] {
        until_status_prints(&cluster, node, line).await;
        assert_eq!(cluster.api(node).status().await["ordered_differs"], Value::from(peers));
        assert_eq!(cluster.api(node).metric("causeway_ordered_differing_peers").await, Some(2.0));
    }
    until_status_prints(&cluster, 2, "At nodes 0 and 1, no Raft group orders the writes").await;
    assert_eq!(cluster.api(2).status().await["ordered"]["group"], Value::Null);
    cluster.nodes[2].until_logged("CAUSEWAY_REDIS_ORDERED differs: 0,2 at node").await;
    // Node 1 differs in one setting, and node 2 in the other.
    let differences = [line, "CAUSEWAY_REDIS_ORDERED_MAJORITY differs: 0 at node 0; 1 at node 1."];
    for difference in differences {
        cluster.nodes[0].until_logged(difference).await;
    }
    cluster.nodes[2].crash();
    cluster.nodes[2] = with_all(cluster.launches[2].clone(), &[ORDERED]).start_ready().await;
    until_status_prints(&cluster, 0, "_MAJORITY differs: 0 at nodes 0 and 2; 1 at node 1.").await;
    assert_eq!(cluster.api(0).status().await["ordered_differs"], json!([1]));
    cluster.nodes[0].until_logged(&format!("resolved: {line}")).await;
    for difference in differences {
        assert_eq!(cluster.nodes[0].times_logged(&format!("\"{difference}")), 1, "once for each peer");
    }
}
