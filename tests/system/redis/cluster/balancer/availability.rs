//! HAProxy sends clients to a node that can serve them, with the manual's recipe and with the file that `causeway init` writes.

use std::convert::identity;
use std::fs;
use std::time::Duration;

use causeway_testkit::init::InitDirectory;
use causeway_testkit::redis::ordered::{ALL, MAJORITY, until_primary_among};
use causeway_testkit::redis::shards::{SHARDS, as_shard};
use causeway_testkit::redis::{Client, cluster_with, with_all};
use causeway_testkit::{Cluster, Link, free_port, until};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::{Haproxy, block, node_of, on_loopback, until_closed};

/// The addresses in the map. No test connects to them.
const MAP_PORTS: [u16; 2] = [7001, 7002];

#[derive(Clone, Copy, PartialEq)]
enum Recipe {
    Manual,
    Init,
}

/// Returns the file of the first of three sites, for nodes with these ports for Redis and for HTTP.
fn file_of_init(port: u16, nodes: [(u16, u16); 3]) -> String {
    let place = InitDirectory::with(&["--shard=one=a,b,c", "--shard-address", &on_loopback(port)]);
    let mut config = place.read("haproxy-1.cfg");
    for (node, (host, (redis, http))) in ["a", "b", "c"].into_iter().zip(nodes).enumerate() {
        let lines = config.lines().map(|line| match line.contains(&format!(" {host}:6379")) {
            true => {
                line.replace(&format!("{host}:6379"), &on_loopback(redis)).replace("port 8000", &format!("port {http}"))
            }
            false => line.to_owned(),
        });
        config = Vec::from_iter(lines).join("\n").replace(&format!("site{}", node + 1), &format!("node{node}")) + "\n";
    }
    config
}

struct Sites {
    cluster: Cluster,
    ports: [u16; 3],
    proxy: Haproxy,
}

impl Sites {
    /// Starts three nodes with ordered databases, and a proxy that prefers node 0. The key `b` has the value `tea`.
    async fn start(recipe: Recipe, settings: &[(&str, &str)]) -> Self {
        let (cluster, ports) = cluster_with(|_, launch| {
            let launch = with_all(with_all(launch, &[ALL]), settings);
            if recipe == Recipe::Init { as_shard(launch, 0, &MAP_PORTS) } else { launch }
        })
        .await;
        until_primary_among(&cluster, &[0, 1, 2]).await;
        for node in &cluster.nodes {
            node.api.until_status(|status| status["state"] == "serving").await;
        }
        assert_eq!(Client::connect(ports[0]).call("SET b tea; WAIT 2 0"), 2);
        let proxy = match recipe {
            Recipe::Manual => Haproxy::start(ports.map(on_loopback), identity),
            Recipe::Init => {
                let port = free_port();
                let config = file_of_init(port, [0, 1, 2].map(|node| (ports[node], cluster.launches[node].port)));
                Haproxy::run(config.replace(" check-ssl ca-file ca.pem", ""), port, &[])
            }
        };
        let sites = Self { cluster, ports, proxy };
        sites.until_reply("GET b", json!("tea")).await;
        sites
    }

    /// Repeats a command on new connections to the proxy, until it gets this reply. Returns the last connection.
    async fn until_reply(&self, command: &str, wanted: Value) -> Client {
        let attempt = async || {
            let mut client = Client::try_connect(self.proxy.port).ok()?;
            (client.try_call(command).ok()? == wanted).then_some(client)
        };
        until(attempt, async || format!("{command}: {}", self.proxy.log())).await
    }

    async fn crash(&mut self, node: usize) {
        self.cluster.nodes[node].crash();
        self.proxy.until_server(node, "DOWN").await;
    }
}

async fn check_full_disks(recipe: Recipe) {
    let mut sites = Sites::start(recipe, &[]).await;
    let space = rustix::fs::statvfs(sites.cluster.directory.path()).unwrap();
    // Deletes may use a part of the reserve.
    let reserve = (space.f_bavail * space.f_frsize / 4 * 5).to_string();
    for node in 0..3 {
        sites.crash(node).await;
    }
    for node in 0..3 {
        sites.cluster.nodes[node] =
            sites.cluster.launches[node].clone().with("CAUSEWAY_MIN_FREE_BYTES", &reserve).start();
    }
    sites.until_reply("GET b", json!("tea")).await;
    let mut client = sites.until_reply("DEL b", json!(0)).await;
    assert_eq!(client.call("EXISTS b"), 0);
    client.expect_error("SET b jam", "OOM");

    // A node with space takes over.
    sites.crash(2).await;
    sites.cluster.restart(2).await;
    sites.proxy.until_server(0, "DOWN").await;
    sites.proxy.until_server(1, "DOWN").await;
    assert_eq!(node_of(&mut sites.until_reply("SET b jam", json!("+OK")).await), 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs haproxy"]
async fn full_cluster_serves_reads_and_deletes() {
    check_full_disks(Recipe::Manual).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs haproxy"]
async fn full_shard_serves_reads_and_deletes() {
    check_full_disks(Recipe::Init).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs haproxy"]
async fn clients_leave_a_node_without_a_quorum_unless_no_node_has_one() {
    let sites = Sites::start(Recipe::Init, &[MAJORITY]).await;
    sites.cluster.isolate(0);
    sites.proxy.until_server(0, "DOWN").await;
    assert_ne!(node_of(&mut sites.until_reply("SET b jam", json!("+OK")).await), 0);
    sites.cluster.api(0).get("/readyz/redis").await.assert_problem(503, "read-only");
    assert_eq!(sites.cluster.api(0).get("/readyz/strict?stand_in=1").await.status, 200);

    sites.cluster.cut_all();
    sites.proxy.until_server(1, "DOWN").await;
    sites.proxy.until_server(2, "DOWN").await;
    let mut reader = sites.until_reply("GET b", json!("tea")).await;
    reader.expect_error("SET b oil", "NOREPLICAS");

    // Only the other two nodes regain the quorum.
    for link in [(1, 2), (2, 1)] {
        sites.cluster.links[&link].heal();
    }
    until_closed(vec![reader]);
    assert_ne!(node_of(&mut sites.until_reply("SET b oil", json!("+OK")).await), 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs haproxy"]
async fn wiped_node_with_other_slots_gets_no_clients() {
    let mut sites = Sites::start(Recipe::Init, &[]).await;
    sites.crash(0).await;
    sites.cluster.wipe(0);
    let swapped = "shard1=127.0.0.1:7002/0-8191,shard0=127.0.0.1:7001/8192-16383";
    sites.cluster.nodes[0] = sites.cluster.launches[0].clone().with(SHARDS, swapped).start();
    sites.cluster.api(1).until_finding_at("slots-differ", &[0]).await;
    let checks =
        async || sites.cluster.api(0).get("/metrics").await.body.contains(r#"route="/readyz/redis""#).then_some(());
    until(checks, async || sites.proxy.log()).await;
    assert_ne!(sites.proxy.connect().0, 0);
    assert!(!sites.proxy.log().contains("/node0 is UP"));
    Client::connect(sites.ports[0]).expect_error("SET a foreign", "READONLY");
}

async fn check_one_node_at_a_time(recipe: Recipe) {
    let mut sites = Sites::start(recipe, &[]).await;
    sites.crash(0).await;
    sites.crash(1).await;
    sites.until_reply("GET b", json!("tea")).await;
    let (node, mut clients) = sites.proxy.connect();
    sites.cluster.restart(1).await;
    sites.proxy.until_server(1, "UP").await;
    assert_eq!([node, node_of(&mut clients[0]), sites.proxy.connect().0], [2; 3]);

    let old = sites.proxy.process.0.id().to_string();
    let reloaded = Haproxy::run(sites.proxy.config.clone(), sites.proxy.port, &["-sf", &old]);
    until_closed(clients);
    sites.proxy = reloaded;
    sites.proxy.until_server(0, "DOWN").await;
    let (node, clients) = sites.proxy.connect();
    assert_eq!(node, 1);

    if recipe == Recipe::Init {
        sites.cluster.restart(0).await;
        until_closed(clients);
        assert_eq!(sites.proxy.connect().0, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs haproxy"]
async fn cluster_has_all_connections_at_one_node_after_a_return_and_a_reload() {
    check_one_node_at_a_time(Recipe::Manual).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs haproxy"]
async fn shard_has_all_connections_at_one_node_after_a_return_and_a_reload() {
    check_one_node_at_a_time(Recipe::Init).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs haproxy"]
async fn node_that_is_300_ms_away_counts_as_up() {
    let (place, [http, _, redis]) = InitDirectory::with_free_ports(&["127.0.0.1"]);
    // The name of the test's directory would need quotes.
    let authority = NamedTempFile::new().unwrap();
    fs::copy(place.path("ca.pem"), &authority).unwrap();
    let authority = authority.path().to_str().unwrap();
    // A link does not delay the TCP handshake. So it gets twice the round trip, which the TLS handshake then takes.
    let delay = Duration::from_millis(300);
    let (far_http, far_redis) = tokio::join!(Link::distant(http, delay), Link::distant(redis, delay));
    let port = free_port();
    let config = file_of_init(port, [(far_redis.port, far_http.port); 3]);
    let of_init = Haproxy::run(config.replace("ca-file ca.pem", &format!("ca-file {authority}")), port, &[]);
    let lines =
        block(1).replace("TOKEN", place.read("admin.token").trim()).replace("causeway-cluster/ca.pem", authority);
    let add_lines = |recipe: String| recipe.replace("option tcp-check\n", &format!("option tcp-check\n{lines}"));
    let of_manual = Haproxy::start([far_redis.port; 3].map(on_loopback), add_lines);
    for proxy in [&of_init, &of_manual] {
        proxy.until_server(1, "DOWN").await;
    }
    let _node = place.start("127.0.0.1", http).await;
    for proxy in [&of_init, &of_manual] {
        proxy.until_server(1, "UP").await;
    }
}
