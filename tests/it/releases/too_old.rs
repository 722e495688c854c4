//! A peer of release 0.7.0 counts as unreachable. No test builds that release, so a server here gives its answers.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::http::StatusCode;
use axum::routing::post;
use causeway_protocol::format::message::CONTENT_TYPE;
use causeway_protocol::format::role::{self, ClientAddress, RoleReport};
use causeway_testkit::redis::ordered::MAJORITY;
use causeway_testkit::redis::{RedisNode, with_all};
use causeway_testkit::{Launch, Link, ask, free_ports, until};
use serde_json::json;
use tempfile::TempDir;
use tokio::net::TcpListener;

const ORDERED: (&str, &str) = ("CAUSEWAY_REDIS_ORDERED", "2");
const ADVICE: &str = "Nothing is lost: upgrade through each release, or upgrade all nodes at once";

/// Serves as node 1, which has no ordered databases and is the primary. Returns its port, and how often it was asked for its role.
async fn start_old_peer() -> (u16, Arc<AtomicUsize>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let refusal = "node 0 speaks versions 8 to 9 of the protocol, this node versions 6 to 7";
    let address = Some(ClientAddress { host: "old".to_owned(), port: 6379 });
    let report = RoleReport {
        node: 1,
        address,
        is_serving: true,
        primary: Some(1),
        reached: vec![0, 2],
        ..RoleReport::default()
    };
    let requests = Arc::<AtomicUsize>::default();
    let counted = requests.clone();
    let answer_role = async move || {
        counted.fetch_add(1, Ordering::Relaxed);
        ([("content-type", CONTENT_TYPE)], role::encode(&report))
    };
    let routes = Router::new()
        .route("/replication/v1/push", post(async move || (StatusCode::BAD_REQUEST, refusal)))
        .route("/replication/v1/role", post(answer_role));
    tokio::spawn(axum::serve(listener, routes).into_future());
    (port, requests)
}

/// Nodes 0 and 2, which reach each other, and the means to put this release in the place of node 1.
struct MixedCluster {
    node: RedisNode,
    _other: RedisNode,
    to_node_1: Link,
    upgraded: Launch,
    _directory: TempDir,
}

impl MixedCluster {
    /// Returns when the old peer has given several role reports.
    async fn start(settings: &[(&str, &str)]) -> Self {
        let (old_port, role_requests) = start_old_peer().await;
        let to_node_1 = Link::to(old_port).await;
        let directory = TempDir::new().unwrap();
        let ports: [u16; 3] = free_ports();
        let launch = |id: u32, port_of_1: u16| {
            let peers = [(0, ports[0]), (1, port_of_1), (2, ports[2])];
            let launch = Launch::by_environment(directory.path(), id, ports[id as usize], &peers);
            with_all(launch, settings).with("CAUSEWAY_REDIS_ADVERTISE", &format!("node{id}:6379"))
        };
        let node = RedisNode::launched(launch(0, to_node_1.port)).await;
        let other = RedisNode::launched(launch(2, to_node_1.port)).await;
        node.process.api.bootstrap().await;
        other.process.api.until_loaded().await;
        let upgraded = launch(1, ports[1]);
        let has_answered = async || (role_requests.load(Ordering::Relaxed) > 8).then_some(());
        until(has_answered, async || "the nodes ask for no role reports".into()).await;
        Self { node, _other: other, to_node_1, upgraded, _directory: directory }
    }

    async fn upgrade_peer(&self) -> RedisNode {
        let peer = RedisNode::launched(self.upgraded.clone()).await;
        self.to_node_1.lead_to(self.upgraded.port);
        peer
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn old_peer_is_unreachable_until_its_upgrade_and_gets_all_writes_then() {
    let cluster = MixedCluster::start(&[]).await;
    let process = &cluster.node.process;
    cluster.node.client().call("SET greeting hello; XADD stream 1-1 n 1");
    let peer = process.api.until_peer(1, |peer| peer["away_since"].is_string()).await;
    assert!(peer["why"].as_str().unwrap().ends_with(ADVICE), "{peer}");
    assert!(ask(process.port, &["status"]).out.contains(ADVICE));
    // The node does not follow the old peer's claim.
    process.api.until_status(|status| status["primary"] == 0 || status["primary"] == 2).await;

    let upgraded = cluster.upgrade_peer().await;
    upgraded.process.api.until_reads("greeting", "hello").await;
    process.api.until_peer(1, |peer| peer["up_to_date"] == true && peer["why"].is_null()).await;
    assert_eq!(upgraded.client().call("XLEN stream"), 1);
    assert_eq!(process.times_logged("counts as unreachable"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn ordered_writes_are_refused_beside_an_old_peer_with_the_majority_setting() {
    let cluster = MixedCluster::start(&[ORDERED, MAJORITY]).await;
    let mut client = cluster.node.client();
    client.expect_error("SELECT 2; INCR id", "NOREPLICAS");
    client.expect("SELECT 0; INCR visits", json!(["+OK", 1]));
    assert_eq!(cluster.node.process.times_logged("writes to ordered databases are not ordered"), 0);

    let _upgraded = cluster.upgrade_peer().await;
    cluster.node.process.api.until_status(|status| status["ordered"]["group"]["standing"] == "led").await;
    client.expect("SELECT 2; INCR id", json!(["+OK", 1]));
}

#[tokio::test(flavor = "multi_thread")]
async fn node_writes_without_quorum_beside_an_old_peer_without_the_majority_setting() {
    let cluster = MixedCluster::start(&[ORDERED]).await;
    cluster.node.client().expect("SELECT 2; INCR id", json!(["+OK", 1]));
    assert_eq!(cluster.node.process.api.status().await["ordered"]["group"]["standing"], "apart");

    let upgraded = cluster.upgrade_peer().await;
    upgraded.process.api.until_status(|status| status["ordered"]["group"]["standing"] == "led").await;
    upgraded.client().expect("SELECT 2; INCR id", json!(["+OK", 2]));
}
