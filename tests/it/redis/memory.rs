//! A node with less memory than its peers.

use causeway_testkit::redis::ordered::{MAJORITY, ORDERED, until_primary_among};
use causeway_testkit::redis::{Client, assert_error, cluster_with, expect_everywhere, with_all};
use causeway_testkit::{Cluster, Launch};
use serde_json::json;

const SETTING: &str = "CAUSEWAY_MEMORY_BYTES";
const TRANSFERS: &str = "causeway_state_transfer_adoptions_total";

/// Node 2 writes up to 20 MiB itself, and has the memory for ops of 35 MiB.
async fn unequal_nodes(settings: &[(&str, &str)]) -> (Cluster, [u16; 3]) {
    let change = |id, launch: Launch| {
        let launch = with_all(launch, settings);
        if id == 2 { launch.with(SETTING, "256Mi") } else { launch }
    };
    cluster_with(change).await
}

fn push(client: &mut Client, mebibytes: usize) -> serde_json::Value {
    let script = format!("for _ = 1, {mebibytes} do redis.call('RPUSH', 'list', ('v'):rep(2^20)) end return 1");
    client.script(&script)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes 70 MiB"]
async fn small_node_gets_a_write_that_does_not_fit_by_a_state_transfer() {
    let (cluster, ports) = unequal_nodes(&[]).await;
    let [mut large, _, mut small] = ports.map(Client::connect);
    assert_error(&push(&mut small, 20), "20971520 bytes in one write");

    assert_eq!(push(&mut large, 35), 1);
    expect_everywhere(&cluster, ports, "LLEN list", json!([35])).await;
    assert_eq!(cluster.api(2).metric(TRANSFERS).await, Some(0.0));

    assert_eq!(push(&mut large, 36), 1);
    expect_everywhere(&cluster, ports, "LLEN list", json!([71])).await;
    cluster.api(2).until_state_received().await;
    assert_eq!(cluster.api(1).metric(TRANSFERS).await, Some(0.0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes 35 MiB"]
async fn ordered_write_must_fit_the_smallest_node() {
    let (cluster, ports) = unequal_nodes(&[ORDERED, MAJORITY]).await;
    cluster.api(2).set_draining(true).await;
    until_primary_among(&cluster, &[0, 1]).await;
    let mut client = Client::connect(ports[0]);
    assert_error(&push(&mut client, 36), SETTING);
    assert_eq!(push(&mut client, 35), 1);
    expect_everywhere(&cluster, ports, "LLEN list", json!([35])).await;
}
