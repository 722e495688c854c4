//! The findings that take many seconds to come or go.

use std::fs;
use std::time::Duration;

use causeway_replication::{GROUP_CALL, REPORT_CALL};
use causeway_testkit::otlp::Collector;
use causeway_testkit::redis::caches::CACHE;
use causeway_testkit::redis::ordered::{MAJORITY, ORDERED, OrderedNodes, until_primary_among};
use causeway_testkit::redis::{BusyClient, cluster, cluster_with, default_cluster, start_with_full_disk, with_all};
use causeway_testkit::{Authority, Clocks, Cluster, Launch, TlsFiles, free_port};
use rustix::process::Signal;
use serde_json::Value;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn each_node_logs_the_start_and_the_end_of_a_finding() {
    let cluster = Cluster::mesh().await;
    cluster.api(2).set_draining(true).await;
    let finding = cluster.api(0).until_finding("draining").await;
    let message = finding["message"].as_str().unwrap();
    for node in &cluster.nodes {
        node.until_finding_logged("draining", 1).await;
    }
    cluster.api(2).set_draining(false).await;
    for node in &cluster.nodes {
        let lines = node.until_finding_logged("draining", 2).await;
        assert_eq!(Vec::from_iter(lines.iter().map(|line| &line["level"])), ["WARN", "INFO"]);
        assert!(lines[0]["message"].as_str().unwrap().starts_with(message), "{lines:?}");
        assert_eq!(lines[1]["message"], format!("resolved: {message}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn frozen_node_does_not_blame_its_peers() {
    let (cluster, ports) = cluster(&[]).await;
    let frozen = &cluster.nodes[0];
    let writers = ports.map(|port| BusyClient::start(port, &format!("SET {port}-# value")));
    cluster.until_healthy().await;
    let before = frozen.log().len();
    for _ in 0..3 {
        frozen.freeze().await;
        // All nodes have the same timeout. So once the peers report the frozen node, its own pushes are overdue, too.
        for peer in [1, 2] {
            cluster.api(peer).until_finding_at("unreachable", &[0]).await;
        }
        frozen.signal(Signal::CONT);
        cluster.until_healthy().await;
    }
    for writer in writers {
        writer.stop();
    }
    cluster.until_converged().await;
    assert!(!frozen.log()[before..].contains(" is unreachable"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn full_peer_holds_up_replication_and_caches() {
    let (mut cluster, _) = cluster(&[CACHE]).await;
    cluster.nodes[2].crash();
    cluster.nodes[2] = start_with_full_disk(&cluster.launches[2]).await;
    cluster.api(0).set("key", "value").await;
    assert_eq!(cluster.api(1).until_finding_at("disk-full", &[2]).await["severity"], "critical");
    cluster.api(1).until_finding_at("cache-disk", &[2]).await;
    cluster.api(1).until_finding_at("replication-lags", &[2]).await;
    cluster.restart(2).await;
    cluster.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn peer_without_reports_is_named() {
    let (cluster, _) = cluster(&[]).await;
    cluster.until_healthy().await;
    cluster.links[&(0, 2)].hold(REPORT_CALL);
    cluster.api(0).until_finding_at("no-report", &[2]).await;
    cluster.heal();
    cluster.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn voter_that_gets_no_entries_lags() {
    let nodes = OrderedNodes::linked(&[ORDERED, MAJORITY]).await;
    let [lagging, witness] = nodes.followers;
    for node in [nodes.primary, witness] {
        nodes.cluster.links[&(node, lagging)].hold(GROUP_CALL);
    }
    nodes.client(nodes.primary).call("INCR id");
    let finding = nodes.cluster.api(witness).until_finding_at("voter-lags", &[lagging]).await;
    assert!(finding["effect"].as_str().unwrap().starts_with("Ordered writes at that node can wait"), "{finding}");
    nodes.cluster.heal();
    nodes.cluster.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn node_that_only_answers_is_no_second_primary() {
    let nodes = OrderedNodes::linked(&[ORDERED]).await;
    let [second, witness] = nodes.followers;
    for node in [nodes.primary, witness] {
        nodes.cluster.links[&(node, second)].hold(GROUP_CALL);
        nodes.cluster.links[&(second, node)].cut();
    }
    let is_writer = |cluster: &Value| cluster["nodes"][second]["facts"]["primary"] == second;
    nodes.cluster.api(witness).until_shows("/cluster", is_writer).await;
    let findings = nodes.cluster.api(witness).findings().await;
    assert!(findings.iter().all(|finding| finding["kind"] != "two-primaries"), "{findings:?}");
    nodes.cluster.heal();
    nodes.cluster.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn nodes_that_reach_each_other_without_a_primary_write_without_quorum() {
    let (cluster, _) = default_cluster(&[]).await;
    until_primary_among(&cluster, &[0, 1, 2]).await;
    cluster.links.values().for_each(|link| link.hold(GROUP_CALL));
    assert_eq!(cluster.api(0).until_finding("writing-apart").await["severity"], "warning");
    cluster.heal();
    cluster.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn node_without_a_group_that_only_answers_is_a_second_primary() {
    let (cluster, _) =
        cluster_with(|id, launch| launch.with("CAUSEWAY_REDIS_ADVERTISE", &format!("node{id}:6379"))).await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    let [second, witness] = [(primary + 1) % 3, (primary + 2) % 3];
    cluster.isolate(second);
    until_primary_among(&cluster, &[second]).await;
    cluster.links[&(witness, second)].heal();
    let finding = cluster.api(witness).until_finding("two-primaries").await;
    assert!(finding["nodes"].as_array().unwrap().contains(&second.into()), "{finding}");
    cluster.heal();
    cluster.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn writes_are_unordered_until_all_nodes_have_the_setting() {
    let (mut cluster, _) = cluster_with(|id, launch| if id < 2 { with_all(launch, &[ORDERED]) } else { launch }).await;
    cluster.api(2).until_finding_at("unordered", &[0, 1]).await;
    cluster.launches[2] = with_all(cluster.launches[2].clone(), &[ORDERED]);
    cluster.restart(2).await;
    cluster.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn clocks_that_disagree_put_the_group_at_risk() {
    let clocks = Clocks::install();
    clocks.set(1, 600);
    clocks.set(2, 1_200);
    let (cluster, _) = cluster_with(|id, launch| clocks.attach(id, with_all(launch, &[ORDERED, MAJORITY]))).await;
    cluster.api(0).until_finding("wrong-clock").await;
    cluster.api(0).until_finding_says("group-at-risk", "in ordered databases may be wrong").await;
    clocks.set_all(1_200);
    cluster.api(0).until_no_finding("wrong-clock").await;
    cluster.api(0).until_no_finding("group-at-risk").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn small_skew_is_found_at_the_node_that_has_it() {
    let clocks = Clocks::install();
    clocks.set(2, 20);
    let (cluster, _) = cluster_with(|id, launch| clocks.attach(id, launch)).await;
    cluster.api(0).until_finding_at("clock-skew", &[2]).await;
    clocks.set_all(20);
    cluster.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn tls_files_are_named_until_they_are_renewed() {
    let launch = Launch::temporary();
    let authority = Authority::new("one");
    let brief = authority.intermediate("brief", Duration::from_secs(6 * 24 * 60 * 60));
    let files = TlsFiles::new(&launch.directory, "node", &authority.issue(), &[&authority, &brief]);
    let node = files.of(launch, &[authority.pem()]).start_ready().await;
    node.api.until_finding_at("certificate-expires", &[0]).await;
    fs::write(&files.key, "no key").unwrap();
    node.api.until_finding_says("invalid-file", "certificate").await;
    files.show(&authority.issue());
    files.trust(&[&authority]);
    node.api.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn peer_is_refused_until_it_has_the_secret() {
    let [launch, other] = Launch::pair().map(|launch| launch.with("CAUSEWAY_INCIDENT_MS", "1000"));
    let secret = "0123456789abcdef".repeat(4);
    let file = launch.directory.join("secret");
    fs::write(&file, &secret).unwrap();
    let node = launch.with_path("CAUSEWAY_SECRET_FILE", &file).start_ready().await;
    let peer = other.start_ready().await;
    node.api.until_finding_at("peers-refused", &[0]).await;
    let names_secret = |verdict: &Value| {
        let mut findings = verdict["findings"].as_array().into_iter().flatten();
        findings.any(|finding| finding["detail"].to_string().contains("CAUSEWAY_SECRET_FILE"))
    };
    node.api.until_shows("/findings", names_secret).await;
    peer.kill();
    let _peer = other.with_path("CAUSEWAY_SECRET_FILE", &file).start_ready().await;
    fs::write(&file, "short").unwrap();
    node.api.until_finding_says("invalid-file", "secrets").await;
    fs::write(&file, &secret).unwrap();
    node.api.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn spans_are_lost_until_the_collector_runs() {
    let address = format!("127.0.0.1:{}", free_port());
    let launch = Launch::temporary().with("OTEL_EXPORTER_OTLP_ENDPOINT", &format!("http://{address}"));
    let node = launch.with("OTEL_BSP_SCHEDULE_DELAY", "50").start_ready().await;
    node.api.set("key", "value").await;
    node.api.until_finding_at("spans-lost", &[0]).await;
    let _collector = Collector::bind(&address).await;
    node.api.until_healthy().await;
}
