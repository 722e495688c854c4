//! With default settings, no failure of a link or a peer makes a node refuse a write.

use causeway_testkit::redis::histories::{Histories, RandomClients};
use causeway_testkit::redis::ordered::until_primary_among;
use causeway_testkit::redis::{Client, default_cluster};
use causeway_testkit::{Api, Cluster, Launch, Random, turn_for_load, until_answers};
use serde_json::json;
use tempfile::TempDir;

use super::{launches, start};

async fn until_strictly_ready(api: &Api) {
    until_answers(200, async || api.get("/readyz/strict").await).await;
}

/// Checks that the clients of undisturbed nodes have noticed at most a pause, and that all writes have one order.
async fn expect_undisturbed(cluster: &Cluster, histories: &Histories, ports: &[u16]) {
    let effects = histories.take_side_effects();
    assert!(effects.refusals.is_empty() && effects.closings.is_empty(), "{effects:?}");
    assert_eq!(histories.finish(ports).await, []);
    for node in &cluster.nodes {
        assert!(!node.log().contains("written without a quorum"), "{}", node.log());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_a_link_to_the_primary_relays_its_writes() {
    let _turn = turn_for_load().await;
    let (mut cluster, ports) = default_cluster(&[]).await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    let distant = (primary + 1) % 3;
    let histories = Histories::default();
    let clients = RandomClients::start(&histories, &ports, Random::seed("relay"));
    histories.until_more(10, &ports).await;
    cluster.links[&(primary, distant)].cut();
    cluster.links[&(distant, primary)].cut();
    cluster.api(distant).until_finding("unreachable").await;
    histories.until_more(50, &ports).await;

    cluster.api(distant).set("from-http", "41").await;
    let mut client = Client::connect(ports[distant]);
    assert_eq!(client.call("INCR from-http"), 42);
    assert_eq!(client.call("GET from-http"), "42");
    // The primary keeps a reply of this size, and the client's node fetches it.
    let large = "v".repeat(200_000);
    assert_eq!(client.call(&format!("SET large {large}; GETDEL large")), large);

    histories.disturb(ports[distant]);
    cluster.restart(distant).await;
    until_strictly_ready(cluster.api(distant)).await;
    histories.calm();
    histories.until_more(20, &ports).await;
    cluster.heal();
    histories.until_more(20, &ports).await;
    clients.stop();
    expect_undisturbed(&cluster, &histories, &ports).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_of_two_nodes_repeats_no_id() {
    let _turn = turn_for_load().await;
    let (mut cluster, ports) = start(2, 2).await;
    let histories = Histories::default();
    let clients = RandomClients::start(&histories, &ports, Random::seed("two nodes"));
    // The first stop may be that of the follower or of the primary. Of the next two, one is each.
    for node in [0, 1, 1] {
        histories.until_more(10, &ports).await;
        histories.disturb(ports[node]);
        assert!(cluster.nodes.remove(node).terminate().await.success());
        histories.until_more(20, &[ports[1 - node]]).await;
        cluster.put_back(node).await;
        until_strictly_ready(cluster.api(node)).await;
        histories.calm();
    }
    histories.until_more(10, &ports).await;
    clients.stop();
    expect_undisturbed(&cluster, &histories, &ports).await;
    cluster.api(0).until_status(|status| status["ordered"]["group"]["voters"] == json!([0, 1])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_stopped_first_takes_writes_without_its_peer() {
    let (mut cluster, ports) = start(2, 2).await;
    assert_eq!(Client::connect(ports[0]).call("INCR visits"), 1);
    assert!(cluster.nodes.remove(0).terminate().await.success());
    assert_eq!(Client::connect(ports[1]).call("INCR visits"), 2);
    assert!(cluster.nodes.remove(0).terminate().await.success());

    cluster.put_back(0).await;
    assert_eq!(Client::connect(ports[0]).call("INCR visits"), 2);
    cluster.put_back(1).await;
    for node in &cluster.nodes {
        node.api.until_reads("visits", "3").await;
    }
    cluster.api(1).until_status(|status| status["ordered"]["group"]["voters"] == json!([0, 1])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_never_starts_stops_no_write() {
    let directory = TempDir::new().unwrap();
    let (launches, ports) = launches(&directory, 3, 3);
    let mut nodes = Vec::from_iter(launches[..2].iter().map(Launch::start));
    for node in &mut nodes {
        node.until_ready().await;
        node.api.bootstrap().await;
        until_strictly_ready(&node.api).await;
    }
    assert_eq!(Client::connect(ports[0]).call("INCR id"), 1);
    assert_eq!(Client::connect(ports[1]).call("INCR id"), 2);
    for node in &nodes {
        node.api.until_finding_says("group-blocked", "Start node 2").await;
    }
}
