//! With default settings, a partition leaves a finding only if both sides wrote the same key, or if the node can't tell.

use causeway_testkit::Cluster;
use causeway_testkit::redis::ordered::split;
use causeway_testkit::redis::{Client, SHORT_LOG, default_cluster, heal_by_state_transfer};
use serde_json::json;

use super::assert_about;

/// Isolates node 2, and runs commands at node 0 and at node 2.
async fn write_on_both_sides(cluster: &Cluster, ports: [u16; 3], at_majority: &str, apart: &str) {
    for node in &cluster.nodes {
        node.api.until_status(|status| status["ordered"]["group"]["voters"] == json!([0, 1, 2])).await;
    }
    cluster.until_converged().await;
    split(cluster).await;
    Client::connect(ports[0]).call(at_majority);
    Client::connect(ports[2]).call(apart);
}

/// Ends the partition, and waits until all nodes follow one primary and have the same writes.
async fn heal(cluster: &Cluster) {
    cluster.heal();
    for node in &cluster.nodes {
        node.api.until_status(|status| status["ordered"]["group"]["standing"] == "led").await;
    }
    cluster.until_converged().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_to_different_keys_leave_no_finding() {
    let (cluster, ports) = default_cluster(&[]).await;
    write_on_both_sides(&cluster, ports, "INCR here", "INCR there").await;
    Client::connect(ports[2]).call("INCR there");
    // An HTTP write is not ordered, so its key does not count.
    cluster.api(0).set("there", "2").await;
    cluster.api(0).delete("there").await;
    for node in 0..3 {
        cluster.api(node).until_only_findings(&["unreachable"]).await;
    }
    heal(&cluster).await;
    Client::connect(ports[0]).expect("INCR there", json!([3]));
    cluster.nodes[2].until_logged(r#"accepted without a quorum have merged","count":2"#).await;
    cluster.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn key_of_both_sides_is_in_the_finding_and_in_no_log() {
    let (cluster, ports) = default_cluster(&[]).await;
    write_on_both_sides(&cluster, ports, "INCR secret-here; INCR secret-id", "INCR secret-id; INCR secret-there").await;
    heal(&cluster).await;
    let findings = cluster.api(0).until_only_findings(&["concurrent-ordered-writes"]).await;
    assert_about(&findings[0], 0, &["secret-id"], 1);
    cluster.nodes[2].until_logged(r#"has a primary again","count":1"#).await;
    for node in &cluster.nodes {
        node.until_finding_logged("concurrent-ordered-writes", 1).await;
        assert_eq!(node.times_logged("secret-"), 0, "{}", node.log());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writer_that_restarts_in_the_partition_still_knows_its_keys() {
    let (mut cluster, ports) = default_cluster(&[]).await;
    write_on_both_sides(&cluster, ports, "INCR here; INCR id", "INCR id; INCR there").await;
    cluster.api(2).set("here", "1").await;
    cluster.api(2).delete("here").await;
    cluster.restart(2).await;
    heal(&cluster).await;
    let findings = cluster.api(2).until_only_findings(&["concurrent-ordered-writes"]).await;
    assert_about(&findings[0], 0, &["id"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn writer_that_restarts_after_large_writes_cannot_tell() {
    let (mut cluster, ports) = default_cluster(&[]).await;
    write_on_both_sides(&cluster, ports, "INCR here", "INCR there").await;
    for _ in 0..2 {
        cluster.api(2).set("large", &"v".repeat(5 << 20)).await;
    }
    cluster.restart(2).await;
    heal(&cluster).await;
    cluster.api(2).until_only_findings(&["wrote-apart"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn state_transfer_hides_the_keys_of_the_other_side() {
    let (cluster, ports) = default_cluster(&[SHORT_LOG]).await;
    write_on_both_sides(&cluster, ports, "INCR here", "INCR there").await;
    heal_by_state_transfer(&cluster).await;
    let finding = cluster.api(0).until_finding_at("wrote-apart", &[2]).await;
    assert_eq!(json!([finding["severity"], finding["keys"]]), json!(["warning", []]));
}

#[tokio::test(flavor = "multi_thread")]
async fn state_transfer_to_a_node_that_only_took_http_writes_leaves_no_finding() {
    let (cluster, ports) = default_cluster(&[SHORT_LOG]).await;
    write_on_both_sides(&cluster, ports, "INCR here", "PING").await;
    cluster.api(2).set("there", "1").await;
    heal_by_state_transfer(&cluster).await;
    heal(&cluster).await;
    cluster.until_healthy().await;
}
