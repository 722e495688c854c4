//! Nodes with default settings raise no alarm, unless they have lost the majority setting.

use std::process::Command;

use causeway_testkit::redis::ordered::{MAJORITY, until_primary_among};
use causeway_testkit::redis::{Client, RedisNode, default_cluster, start_with_full_disk, with_all, with_port};
use causeway_testkit::{Cluster, Launch, Process, ask, free_ports, send_ok, succeed, until};
use reqwest::Method;
use serde_json::json;

use super::ORDERED;

const MISSING: &str = "ordered-setting-missing";

/// Checks that a node has no finding, and has logged no false alarm. A busy machine can cause true ones, such as a slow link.
async fn expect_calm(node: &Process) {
    node.api.until_healthy().await;
    assert_eq!(node.api.metric("causeway_ordered_differing_peers").await, Some(0.0));
    assert_eq!(node.api.status().await["ordered_differs"], json!([]));
    let status = || ask(node.port, &["status"]).printed();
    until(async || (!status().contains("primary: none")).then_some(()), async || status()).await;
    for alarm in [
        "http-write-to-ordered",
        "settings-differ",
        "unordered",
        "no ordered databases",
        "written without a quorum",
        MISSING,
    ] {
        assert_eq!(node.times_logged(alarm), 0, "{}", node.log());
    }
}

async fn until_voters(node: &Process, voters: &[u32]) {
    node.api.until_status(|status| status["ordered"]["group"]["voters"] == json!(voters)).await;
}

async fn lacks_setting(node: &Process) -> bool {
    node.api.findings().await.iter().any(|finding| finding["kind"] == MISSING)
}

/// Restarts node 0 with further settings. An empty value is what Compose passes for a variable that is not set.
async fn restart_with(cluster: &mut Cluster, settings: &[(&str, &str)]) {
    cluster.nodes[0].crash();
    cluster.nodes[0] = with_all(cluster.launches[0].clone(), settings).start_ready().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn http_writes_raise_no_warning_and_redis_writes_see_them() {
    let (cluster, ports) = default_cluster(&[]).await;
    let follower = (until_primary_among(&cluster, &[0, 1, 2]).await + 1) % 3;
    let api = cluster.api(follower);
    let mut client = Client::connect(ports[follower]);
    for round in 1..=50 {
        assert_eq!(api.set("id", &(100 * round).to_string()).await.json().get("warning"), None);
        assert_eq!(client.call("INCR id"), 100 * round + 1);
    }
    for write in [
        api.request(Method::PUT, "/keys/lock").body("ann"),
        api.request(Method::DELETE, "/keys/lock"),
        api.request(Method::DELETE, "/keys?prefix=id"),
    ] {
        assert_eq!(send_ok(write).await.json().get("warning"), None);
    }
    assert_eq!(client.call("INCR id"), 1);
    assert_eq!(ask(cluster.nodes[follower].port, &["set", "lock", "bob"]).err, "");
    for node in &cluster.nodes {
        expect_calm(node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_is_calm() {
    let node = RedisNode::start(&[]).await;
    assert_eq!(node.process.api.set("id", "1").await.json().get("warning"), None);
    assert_eq!(node.client().call("INCR id"), 2);
    expect_calm(&node.process).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clean_stop_of_one_of_two_nodes_only_makes_it_unreachable() {
    let [one, other] = Launch::pair().map(RedisNode::launched);
    let (node, peer) = tokio::join!(one, other);
    for process in [&node.process, &peer.process] {
        until_voters(process, &[0, 1]).await;
        expect_calm(process).await;
    }
    peer.process.terminate().await;
    assert_eq!(node.client().call("INCR id"), 1);
    node.process.api.until_only_findings(&["unreachable"]).await;

    let returned = peer.launch.start_ready().await;
    assert_eq!(Client::connect(peer.port).call("INCR id"), 2);
    for process in [&node.process, &returned] {
        until_voters(process, &[0, 1]).await;
        expect_calm(process).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_without_a_redis_port_raise_no_warning() {
    for with_ports in [1, 2] {
        let ports: [u16; 2] = free_ports();
        let change = |id: u32, launch| if id < with_ports { with_port(launch, ports[id as usize]) } else { launch };
        let cluster = Cluster::mesh_with(change).await;
        assert_eq!(Client::connect(ports[0]).call("INCR id"), 1);
        cluster.until_converged().await;
        for node in &cluster.nodes {
            expect_calm(node).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_majority_setting_is_critical_until_the_setting_is_explicit() {
    let (mut cluster, ports) = default_cluster(&[ORDERED, MAJORITY]).await;
    Client::connect(ports[0]).call("SELECT 2; INCR id");
    let lost = [(ORDERED.0, ""), (MAJORITY.0, "")];
    cluster.nodes[0].crash();
    cluster.nodes[0] = start_with_full_disk(&with_all(cluster.launches[0].clone(), &lost)).await;
    assert_eq!(cluster.api(1).until_finding_at("ordered-setting-missing", &[0]).await["severity"], "critical");
    for (settings, is_missing) in [
        (&lost[..], true),
        (&[lost[0], lost[1], ("CAUSEWAY_REDIS_LISTEN", "")], true),
        (&lost, true),
        (&[lost[1]], false),
        (&lost, false),
        (&[], false),
    ] {
        restart_with(&mut cluster, settings).await;
        assert_eq!(lacks_setting(&cluster.nodes[0]).await, is_missing, "{settings:?}");
    }
    Client::connect(ports[0]).call("SELECT 2; INCR id");
    for (settings, is_missing) in [(lost, true), ([(ORDERED.0, "none"), lost[1]], false), (lost, false)] {
        restart_with(&mut cluster, &settings).await;
        assert_eq!(lacks_setting(&cluster.nodes[0]).await, is_missing, "{settings:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn default_node_misses_no_setting() {
    let (mut cluster, ports) = default_cluster(&[]).await;
    Client::connect(ports[0]).call("INCR id");
    for settings in [&[][..], &[("CAUSEWAY_REDIS_LISTEN", "")], &[]] {
        restart_with(&mut cluster, settings).await;
        assert!(!lacks_setting(&cluster.nodes[0]).await, "{settings:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_of_0_8_0_misses_the_setting_only_if_it_was_ordered() {
    for (name, is_missing) in [("0.8.0-ordered", true), ("0.8.0", false)] {
        let launch = Launch::temporary();
        let archive = format!("{}/tests/releases/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
        succeed(Command::new("tar").args(["--extract", "--gzip", "--file", &archive]).current_dir(&launch.directory));
        let data = launch.directory.join("0");
        let node = RedisNode::launched(launch.with_path("CAUSEWAY_DATA_DIR", &data)).await;
        assert_eq!(lacks_setting(&node.process).await, is_missing, "{name}");
    }
}
