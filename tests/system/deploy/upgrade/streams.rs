//! Streams, HyperLogLogs and ordered writes pass between this version and the release before it.

use causeway_testkit::Cluster;
use causeway_testkit::redis::Client;
use serde_json::json;

use super::{NODES, old_cluster, switch};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn groups_counts_and_ids_go_on_through_an_upgrade() {
    let (mut cluster, ports) = old_cluster(&[("CAUSEWAY_REDIS_ORDERED", "1")]).await;
    Client::connect(ports[0]).call("XGROUP CREATE jobs workers 0 MKSTREAM");
    let mut writes = 0;
    for upgraded in 0..=NODES {
        // Each version adds a job, and the next node delivers it.
        for (node, port) in ports.into_iter().enumerate() {
            writes += 1;
            cluster.until_converged().await;
            let id = Client::connect(port).call(&format!("PFADD seen {writes}; XADD jobs * n {writes}"));
            cluster.until_converged().await;
            let mut worker = Client::connect(ports[(node + 1) % NODES]);
            let delivered = json!([["jobs", [[id, ["n", writes.to_string()]]]]]);
            assert_eq!(worker.call("XREADGROUP GROUP workers one STREAMS jobs >"), delivered, "{upgraded} upgraded");
            assert_eq!(worker.call("SELECT 1; INCR id"), writes);
        }
        if upgraded < NODES {
            cluster.until_converged().await;
            switch(&mut cluster, upgraded, None).await;
            replay_at_last_node(&cluster, ports, upgraded, writes).await;
        }
    }
    cluster.until_converged().await;
    for mut client in ports.map(Client::connect) {
        client.expect("XLEN jobs; PFCOUNT seen", json!([writes, writes]));
        assert_eq!(client.call("XPENDING jobs workers")[0], writes);
    }
}

/// An upgraded node creates a group. The node that is upgraded last uses it, and destroys it.
async fn replay_at_last_node(cluster: &Cluster, ports: [u16; NODES], creator: usize, entries: usize) {
    assert_eq!(Client::connect(ports[creator]).call("XGROUP CREATE jobs audit 0"), "+OK");
    cluster.until_converged().await;
    let mut last = Client::connect(ports[NODES - 1]);
    assert_eq!(last.call("XREADGROUP GROUP audit one STREAMS jobs >")[0][1].as_array().unwrap().len(), entries);
    last.expect("XGROUP DELCONSUMER jobs audit one; XGROUP DESTROY jobs audit", json!([entries, 1]));
    cluster.until_converged().await;
}
