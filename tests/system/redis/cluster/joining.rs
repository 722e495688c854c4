//! A node with an empty directory joins a cluster that has data.

use causeway_testkit::redis::{Client, expect_catching_up, expect_role, with_port};
use causeway_testkit::{Launch, Process, free_ports, until};
use serde_json::{Value, json};
use tempfile::TempDir;

/// Nodes with ordered databases, which can be started with any list of peers.
struct Hosts {
    directory: TempDir,
    http_ports: [u16; 3],
    redis_ports: [u16; 3],
}

impl Hosts {
    fn new() -> Self {
        Self { directory: TempDir::new().unwrap(), http_ports: free_ports(), redis_ports: free_ports() }
    }

    async fn start(&self, id: usize, listed: &[usize]) -> Process {
        let peers: Vec<_> = listed.iter().map(|peer| (*peer as u32, self.http_ports[*peer])).collect();
        let launch = Launch::by_environment(self.directory.path(), id as u32, self.http_ports[id], &peers);
        let launch = with_port(launch, self.redis_ports[id])
            .with("CAUSEWAY_REDIS_ADVERTISE", &format!("127.0.0.1:{}", self.redis_ports[id]))
            .with("CAUSEWAY_REDIS_ORDERED", "0");
        launch.start_ready().await
    }

    fn client(&self, id: usize) -> Client {
        Client::connect(self.redis_ports[id])
    }

    /// Waits until the node has given up on a push of node 0, and checks that it stays out of service.
    async fn expect_stalled(&self, id: usize, node: &Process) {
        let is_stalled = async || node.api.get("/read?key=id").await.body.contains("sends nothing").then_some(());
        until(is_stalled, async || node.log()).await;
        self.client(id).expect_error("INCR id", "add this node to CAUSEWAY_PEERS");
        expect_role(self.client(id), "catching-up", Some("sync"));
        assert!(node.api.get("/readyz/strict").await.body.contains("node 0 responds but sends nothing"));
        assert!(node.log_of_this_start().contains("add this node to CAUSEWAY_PEERS"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn new_node_that_no_peer_lists_is_not_ready_and_no_primary() {
    let hosts = Hosts::new();
    let old = hosts.start(0, &[0]).await;
    hosts.client(0).expect("INCRBY id 500; SET lock ann NX", json!([500, "+OK"]));

    let new = hosts.start(1, &[0, 1]).await;
    hosts.expect_stalled(1, &new).await;
    new.api.set("over-http", "1").await;
    new.kill();
    let new = hosts.start(1, &[0, 1]).await;
    hosts.expect_stalled(1, &new).await;
    assert!(!new.log().contains("node 1 is the primary"), "{}", new.log());

    old.terminate().await;
    let _old = hosts.start(0, &[0, 1]).await;
    new.until_logged("has caught up").await;
    // It refuses ordered writes until the two have formed their group.
    let has_primary = |status: &Value| status["state"] == "serving" && status["ordered"]["group"]["standing"] == "led";
    new.api.until_status(has_primary).await;
    expect_catching_up(&new.api, hosts.http_ports[1], false).await;
    hosts.client(1).expect("INCR id; SET lock bob NX", json!([501, null]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn new_nodes_that_met_only_each_other_have_not_caught_up() {
    let hosts = Hosts::new();
    let old = hosts.start(0, &[0]).await;
    hosts.client(0).call("INCRBY id 500");
    old.terminate().await;

    let new = [hosts.start(1, &[0, 1, 2]).await, hosts.start(2, &[0, 1, 2]).await];
    for node in &new {
        node.api.until_status(|status| status["peers"][1]["up_to_date"].is_boolean()).await;
        node.api.until_finding_says("loading", "node 0").await;
    }
    let _old = hosts.start(0, &[0]).await;
    hosts.expect_stalled(1, &new[0]).await;
    hosts.expect_stalled(2, &new[1]).await;
}
