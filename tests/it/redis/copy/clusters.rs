//! Tells two nodes of one cluster from two clusters with the same name and ids.

use causeway_testkit::redis::copy::{assert_stale, copy, linked_cluster, until_info};
use causeway_testkit::redis::{Client, expect_everywhere};
use causeway_testkit::until;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn node_that_is_cut_off_is_copied_only_to_another_cluster() {
    let ((mut cluster, ports), (_other, other_ports)) = tokio::join!(linked_cluster(), linked_cluster());
    cluster.cut_off(2);
    Client::connect(ports[2]).call("RPUSH list a b");
    assert!(copy(ports[2], ports[0]).failed(2).contains("they belong to one cluster"));
    until_info(ports[2], "causeway_sync", |sync| sync == "cut-off").await;
    assert_stale(&copy(ports[2], other_ports[0]), 1, "reaches none of its peers");

    // The new process has heard no peer, and none has heard it.
    cluster.restart(2).await;
    assert!(copy(ports[2], ports[0]).failed(3).contains("may belong to one cluster"));
    let proven = async || Some(copy(ports[2], other_ports[0])).filter(|run| run.code != Some(3));
    assert_stale(&until(proven, async || "the other cluster confirms no write".into()).await, 1, "its peers");
    expect_everywhere(&cluster, ports, "KEYS *; LRANGE list 0 -1", json!([["list"], ["a", "b"]])).await;
}
