//! A node of this version meets an older peer whose version it could not know.

use std::time::Instant;

use causeway_testkit::redis::{SHORT_LOG, SHORT_LOG_BYTES, with_all};
use causeway_testkit::{Cluster, send};
use rustix::process::Signal;
use serde_json::json;

use super::{previous, switch};

/// Starts three nodes of the previous release with one key, and stops node 0 and deletes its data.
async fn old_cluster_without_node_0() -> Cluster {
    let mut cluster = Cluster::mesh_with(|_, launch| with_all(launch.of(Some(&previous())), &[SHORT_LOG])).await;
    cluster.api(1).set("before", "old").await;
    cluster.until_converged().await;
    cluster.until_acknowledged().await;
    cluster.wipe(0);
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn new_node_writes_nothing_that_its_running_peers_cannot_read() {
    let mut cluster = old_cluster_without_node_0().await;
    cluster.nodes[1].signal(Signal::STOP);
    cluster.nodes[2].signal(Signal::STOP);
    let before_start = Instant::now();
    switch(&mut cluster, 0, None).await;
    let adding = tokio::spawn(send(cluster.api(0).patch_body("", &json!({"add": {"visits": 1}}))));
    cluster.api(0).set("plain", "new").await;
    cluster.nodes[1].signal(Signal::CONT);
    cluster.nodes[2].signal(Signal::CONT);
    let status = adding.await.unwrap().unwrap().status;
    assert!([200, 409].contains(&status), "{status}");
    // On a busy machine, the wait may be over before a peer answers.
    if before_start.elapsed().as_secs() < 2 {
        cluster.api(0).set("after", "new").await;
        cluster.api(1).until_reads("after", "new").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.1.0 or 0.2.0"]
async fn older_peer_that_was_never_heard_gets_everything_after_its_upgrade() {
    // The first time, the writes are still in the log. The second time, the peers need a state transfer.
    for fillers in [0, 28] {
        let mut cluster = old_cluster_without_node_0().await;
        (1..3).for_each(|node| cluster.nodes[node].crash());
        switch(&mut cluster, 0, None).await;
        let api = cluster.api(0).clone();
        api.write(json!({"add": {"visits": 1}, "ttl": 3_600})).await;
        for _ in 0..fillers {
            api.set("filler", &"f".repeat(256 << 10)).await;
        }
        api.until_trimmed(SHORT_LOG_BYTES).await;

        cluster.restart(1).await;
        cluster.api(1).set("meanwhile", "old").await;
        api.until_reads("meanwhile", "old").await;
        let advice = "node 1 runs an older release, which can't read this node's writes: upgrade it";
        api.until_peer(1, |peer| peer["why"].as_str().is_some_and(|why| why.starts_with(advice))).await;
        cluster.nodes[0].until_logged(advice).await;
        api.write(json!({"add": {"visits": 1}})).await;
        assert_eq!(cluster.api(1).read("visits").await, None);

        for node in 1..3 {
            switch(&mut cluster, node, None).await;
        }
        cluster.until_converged().await;
        for node in &cluster.nodes {
            for (key, value) in [("before", "old"), ("meanwhile", "old"), ("visits", "2")] {
                assert_eq!(node.api.read(key).await.as_deref(), Some(value), "{key}");
            }
        }
        cluster.until_acknowledged().await;
        assert_eq!(cluster.nodes[0].times_logged(advice), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn upgraded_node_knows_that_its_stopped_peers_are_older() {
    let mut cluster = Cluster::mesh_with(|_, launch| launch.of(Some(&previous()))).await;
    cluster.until_acknowledged().await;
    // A node stores the versions of its peers before it commits another write.
    cluster.api(0).set("before", "old").await;
    cluster.nodes.iter_mut().for_each(|node| node.crash());
    switch(&mut cluster, 0, None).await;
    // Peers of 0.1.0 cause a refusal, and peers of 0.2.0 the old form.
    let status = send(cluster.api(0).patch_body("", &json!({"add": {"visits": 1}}))).await.unwrap().status;
    cluster.api(0).set("after", "new").await;
    cluster.restart(1).await;
    cluster.api(1).until_reads("after", "new").await;
    let has_visits = cluster.api(1).read("visits").await.is_some();
    assert!(matches!((status, has_visits), (409, false) | (200, true)), "{status}, {has_visits}");
}
