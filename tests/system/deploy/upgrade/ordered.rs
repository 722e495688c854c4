//! Ordered databases, streams and HyperLogLogs need release 0.4.0 or later on every node.

use causeway_testkit::redis::{Client, with_port};
use causeway_testkit::{Cluster, free_ports, until};
use serde_json::json;

use super::{NODES, previous, switch};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release before 0.4.0"]
async fn ordered_writes_are_refused_with_the_name_of_an_older_peer() {
    let ports = free_ports::<NODES>();
    let ordered = |id: u32, launch| with_port(launch, ports[id as usize]).with("CAUSEWAY_REDIS_ORDERED", "0");
    let mut cluster =
        Cluster::mesh_with(|id, launch| if id == 2 { launch.of(Some(&previous())) } else { ordered(id, launch) }).await;
    cluster.until_acknowledged().await;
    let mut client = Client::connect(ports[0]);
    client.expect_error("SET a 1", "node 2 has an older one");
    client.expect("GET a; SELECT 1; SET a 1; SELECT 0", json!([null, "+OK", "+OK", "+OK"]));
    client.call("SELECT 1");
    client.expect_error("XADD s * f v", "node 2");
    client.expect_error("PFADD h a", "node 2");
    cluster.launches[2] = ordered(2, cluster.launches[2].clone());
    switch(&mut cluster, 2, None).await;
    for (port, id) in ports.into_iter().zip(1..) {
        let taken = async || Client::connect(port).pipeline("INCR id")[0].as_u64();
        assert_eq!(until(taken, async || "the write is still refused".into()).await, id);
    }
}
