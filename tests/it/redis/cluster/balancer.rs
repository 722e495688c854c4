//! Runs the HAProxy recipe of docs/redis/overview.md in front of three nodes.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpStream;
use std::process::{Child, Command};

use tempfile::{NamedTempFile, TempDir};

use super::readiness::{NO_FORWARDING, until_state};
use crate::redis::client::Client;
use crate::redis::{RedisNode, cluster};
use crate::support::{free_ports, tokens, until};

const PAGE: &str = include_str!("../../../../docs/redis/overview.md");

/// Killed on drop.
struct Haproxy {
    child: Child,
    port: u16,
    directory: TempDir,
}

impl Haproxy {
    /// Starts the recipe with the addresses of the test. With a token, adds the lines that the page has for one.
    fn start(nodes: [u16; 3], token: Option<&str>) -> Self {
        let (directory, [port]) = (TempDir::new().unwrap(), free_ports());
        let recipe = PAGE.split("```haproxy\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
        let mut recipe = recipe.replace("127.0.0.1:6379", &format!("127.0.0.1:{port}"));
        for (node, port) in nodes.into_iter().enumerate() {
            recipe = recipe.replace(&format!("node{node}:6379"), &format!("127.0.0.1:{port}"));
        }
        if let Some(token) = token {
            let lines = PAGE.lines().find(|line| line.contains("AUTH TOKEN")).unwrap().split('`').skip(1).step_by(2);
            let lines = Vec::from_iter(lines).join("\n").replace("TOKEN", token);
            recipe = recipe.replace("option tcp-check", &format!("option tcp-check\n{lines}"));
        }
        assert!(!recipe.contains(":6379"), "{recipe}");
        let file = directory.path().join("haproxy.cfg");
        fs::write(&file, recipe).unwrap();
        let log = fs::File::create(directory.path().join("log")).unwrap();
        let child = Command::new("haproxy").args(["-db", "-f"]).arg(file).stderr(log).spawn();
        Self { child: child.expect("haproxy is missing: tests/run processes gets it"), port, directory }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }

    /// Waits until the last change of a server that HAProxy has logged is to this state.
    async fn until_server(&self, node: usize, state: &str) {
        let server = format!("/node{node} is ");
        let has_state = async || self.log().rsplit_once(&server)?.1.starts_with(state).then_some(());
        until(has_state, async || self.log()).await;
    }

    /// Opens several connections, which must all lead to one node. Returns that node and the connections.
    fn connect(&self) -> (usize, Vec<Client>) {
        let mut clients: Vec<Client> = (0..8).map(|_| Client::connect(self.port)).collect();
        let nodes: BTreeSet<usize> = clients.iter_mut().map(node_of).collect();
        assert_eq!(nodes.len(), 1, "{nodes:?}\n{}", self.log());
        (*nodes.first().unwrap(), clients)
    }
}

impl Drop for Haproxy {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("{}", self.log());
        }
    }
}

fn info_number(client: &mut Client, name: &str) -> usize {
    let info = client.call("INFO");
    info.as_str().unwrap().lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).unwrap().parse().unwrap()
}

fn node_of(client: &mut Client) -> usize {
    info_number(client, "causeway_node")
}

/// Waits until HAProxy has closed the connections.
fn until_closed(clients: Vec<Client>) {
    for mut client in clients {
        assert_eq!(client.next_reply(), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs haproxy"]
async fn haproxy_sends_all_connections_to_one_serving_node() {
    let (mut cluster, ports) = cluster(&[NO_FORWARDING]).await;
    for node in &cluster.nodes {
        until_state(&node.api, "serving").await;
    }
    let proxy = Haproxy::start(ports, None);
    until(async || TcpStream::connect(("127.0.0.1", proxy.port)).ok(), async || proxy.log()).await;
    let (node, mut clients) = proxy.connect();
    assert_eq!(node, 0);
    clients[0].call("SET session ann");

    cluster.nodes[0].drain();
    until_closed(clients);
    let (node, mut clients) = proxy.connect();
    assert_eq!((node, clients[0].call("GET session")), (1, "ann".into()));

    // Node 0 misses a write of node 1, which then dies. It returns, and is passed over because it is behind.
    cluster.nodes[0].crash();
    assert_eq!(clients[0].call("SET session bob; WAIT 1 0"), 1);
    cluster.nodes[1].crash();
    proxy.until_server(1, "DOWN").await;
    cluster.restart(0).await;
    let mut direct = Client::connect(ports[0]);
    let is_checked = async || (info_number(&mut direct, "total_connections_received") > 4).then_some(());
    until(is_checked, async || proxy.log()).await;
    assert_eq!(direct.call("GET session"), "ann");
    assert!(!proxy.log().contains("/node0 is UP"), "{}", proxy.log());
    let (node, mut clients) = proxy.connect();
    assert_eq!((node, clients[0].call("GET session")), (2, "bob".into()));

    // New connections stay with the open ones when the other nodes serve again.
    cluster.restart(1).await;
    proxy.until_server(0, "UP").await;
    proxy.until_server(1, "UP").await;
    assert_eq!([proxy.connect().0, node_of(&mut clients[0])], [2, 2]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs haproxy"]
async fn haproxy_checks_a_node_that_requires_tokens() {
    let (issued, file) = (tokens::issue(&["balancer", "--scope", "status"]), NamedTempFile::new().unwrap());
    tokens::write(file.path(), &[&issued]);
    let mut node = RedisNode::start(&[("CAUSEWAY_TOKENS_FILE", file.path().to_str().unwrap())]).await;
    node.process.crash();
    let proxy = Haproxy::start([node.port; 3], Some(&issued.token));
    proxy.until_server(0, "DOWN").await;
    node.process = node.launch.start_ready().await;
    proxy.until_server(0, "UP").await;
    Client::connect(proxy.port).call(&format!("AUTH {}; PING", issued.token));
}
