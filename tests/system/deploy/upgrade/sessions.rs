//! An upgrade that turns a session database on, node by node.

use causeway_testkit::Cluster;
use causeway_testkit::redis::{Client, SESSIONS, expect_everywhere, until_sessions_are_protected, with_all};
use serde_json::{Value, json};

use super::{NODES, old_cluster, previous, switch};

/// Node 0 logs a user out, while node 2 is partitioned and serves a page. All nodes must then show `expected` for the session.
async fn log_out_during_a_page_view(cluster: &Cluster, ports: [u16; 3], key: &str, expected: Value) {
    Client::connect(ports[0]).call(&format!("SET {key} ann"));
    cluster.until_converged().await;
    cluster.isolate(2);
    Client::connect(ports[0]).call(&format!("DEL {key}"));
    Client::connect(ports[2]).call(&format!("SET {key} page"));
    cluster.heal();
    expect_everywhere(cluster, ports, &format!("GET {key}; GET older"), json!([expected, "bob"])).await;
}

async fn upgrade(cluster: &mut Cluster, node: usize) {
    cluster.launches[node] = with_all(cluster.launches[node].clone(), &[SESSIONS]);
    switch(cluster, node, None).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn sessions_are_protected_once_the_last_node_is_upgraded() {
    let (mut cluster, ports) = old_cluster(&[]).await;
    let old_launch = cluster.launches[0].clone();
    Client::connect(ports[0]).call("SET older bob");
    for node in 0..NODES - 1 {
        upgrade(&mut cluster, node).await;
        cluster.api(node).until_finding("sessions-unprotected").await;
        log_out_during_a_page_view(&cluster, ports, &format!("during-{node}"), json!("page")).await;
    }
    // Until the last node is done, each can go back.
    cluster.launches[0] = old_launch;
    switch(&mut cluster, 0, Some(&previous())).await;
    log_out_during_a_page_view(&cluster, ports, "back", json!("page")).await;

    upgrade(&mut cluster, NODES - 1).await;
    upgrade(&mut cluster, 0).await;
    until_sessions_are_protected(&cluster).await;
    cluster.api(0).until_no_finding("sessions-unprotected").await;
    log_out_during_a_page_view(&cluster, ports, "after", Value::Null).await;
    log_out_during_a_page_view(&cluster, ports, "during-0", Value::Null).await;
}
