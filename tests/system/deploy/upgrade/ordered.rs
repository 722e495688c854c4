//! Beside a release before 0.4.0, ordered databases are local, and streams and HyperLogLogs are refused.

use causeway_testkit::redis::{Client, with_port};
use causeway_testkit::{Cluster, free_ports};
use serde_json::json;

use super::{NODES, previous, switch, until_led};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release before 0.4.0"]
async fn order_begins_with_the_upgrade_of_the_last_node() {
    let ports = free_ports::<NODES>();
    let ordered = |id: u32, launch| with_port(launch, ports[id as usize]).with("CAUSEWAY_REDIS_ORDERED", "0");
    let mut cluster =
        Cluster::mesh_with(|id, launch| if id == 2 { launch.of(Some(&previous())) } else { ordered(id, launch) }).await;
    cluster.until_acknowledged().await;
    let mut client = Client::connect(ports[0]);
    assert_eq!(client.call("SET a 1"), "+OK");
    cluster.nodes[0].until_logged("writes to ordered databases are local").await;
    client.expect_error("XADD s * f v", "node 2");
    client.expect_error("PFADD h a", "node 2");
    cluster.launches[2] = ordered(2, cluster.launches[2].clone());
    switch(&mut cluster, 2, None).await;
    until_led(&cluster).await;
    for (port, id) in ports.into_iter().zip(1..) {
        Client::connect(port).expect("INCR id; GET a", json!([id, "1"]));
    }
}
