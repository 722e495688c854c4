//! Runs the HAProxy recipe of docs/redis/overview.md in front of three nodes.

mod availability;

use std::collections::BTreeSet;
use std::convert::identity;
use std::fs;
use std::net::{TcpStream, UdpSocket};
use std::process::Command;

use causeway_testkit::init::InitDirectory;
use causeway_testkit::redis::{Client, NO_FORWARDING, RedisNode, cluster, info};
use causeway_testkit::{HANG_TIMEOUT, KillOnDrop, free_ports, namespace, until};
use tempfile::{NamedTempFile, TempDir};

const PAGE: &str = include_str!("../../../../docs/redis/overview.md");

fn block(index: usize) -> &'static str {
    PAGE.split("```haproxy\n").nth(index + 1).and_then(|rest| rest.split("```").next()).unwrap()
}

fn on_loopback(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

struct Haproxy {
    process: KillOnDrop,
    config: String,
    port: u16,
    directory: TempDir,
}

impl Haproxy {
    /// Starts the recipe with these addresses of nodes, after a change.
    fn start(nodes: [String; 3], change: impl FnOnce(String) -> String) -> Self {
        let [port] = free_ports();
        let mut recipe = block(0).replace("127.0.0.1:6379", &format!("127.0.0.1:{port}"));
        for (node, address) in nodes.iter().enumerate() {
            recipe = recipe.replace(&format!("node{node}:6379"), address);
        }
        Self::run(change(recipe), port, &[])
    }

    fn run(config: String, port: u16, options: &[&str]) -> Self {
        let directory = TempDir::new().unwrap();
        let file = directory.path().join("haproxy.cfg");
        fs::write(&file, &config).unwrap();
        let log = fs::File::create(directory.path().join("log")).unwrap();
        let child = Command::new("haproxy").args(["-db", "-f"]).arg(file).args(options).stderr(log).spawn();
        let process = KillOnDrop(child.expect("haproxy is missing: tests/run tools gets it"));
        Self { process, config, port, directory }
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
        if std::thread::panicking() {
            eprintln!("{}", self.log());
        }
    }
}

fn node_of(client: &mut Client) -> usize {
    info(client, "INFO")["causeway_node"].parse().unwrap()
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
        node.api.until_status(|status| status["state"] == "serving").await;
    }
    let proxy = Haproxy::start(ports.map(on_loopback), identity);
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
    let mut connections = || info(&mut direct, "INFO")["total_connections_received"].parse::<usize>().unwrap();
    until(async || (connections() > 4).then_some(()), async || proxy.log()).await;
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
async fn haproxy_passes_clients_to_a_cluster_from_init() {
    let (place, ports) = InitDirectory::with_free_ports(&["127.0.0.1", "--cache=1", "--ordered=2"]);
    let token = place.shell("causeway token haproxy --scope status --add-to causeway-cluster/*/tokens").printed();
    // The name of the test's directory would need quotes.
    let authority = NamedTempFile::new().unwrap();
    fs::copy(place.path("ca.pem"), &authority).unwrap();
    let lines = block(1).replace("TOKEN", token.trim());
    let lines = lines.replace("causeway-cluster/ca.pem", authority.path().to_str().unwrap());
    let add_lines = |recipe: String| recipe.replace("option tcp-check\n", &format!("option tcp-check\n{lines}"));
    let proxy = Haproxy::start([ports[2]; 3].map(on_loopback), add_lines);
    proxy.until_server(0, "DOWN").await;
    let _node = place.start("127.0.0.1", ports[0]).await;
    proxy.until_server(0, "UP").await;

    let mut client = Command::new("redis-cli");
    client.args(["--tls", "--cacert"]).arg(authority.path()).env("REDISCLI_AUTH", place.read("admin.token").trim());
    let output = client.args(["-p", &proxy.port.to_string(), "SET", "greeting", "hello"]).output().unwrap();
    assert_eq!(output.stdout, b"OK\n", "{output:?}");
}

/// Answers a DNS query: the address of any name is 127.0.0.1.
fn answer_query(dns: &UdpSocket) {
    const HEADER_BYTES: usize = 12;
    let mut query = [0; 512];
    let (_, client) = dns.recv_from(&mut query).unwrap();
    let name_bytes = query[HEADER_BYTES..].iter().position(|byte| *byte == 0).unwrap() + 1;
    // The name, the type and the class.
    let question = &query[HEADER_BYTES..HEADER_BYTES + name_bytes + 4];
    let wants_ipv4 = question[name_bytes..][..2] == [0, 1];
    let mut answer = [&query[..2], &[0x81, 0x80, 0, 1, 0, u8::from(wants_ipv4), 0, 0, 0, 0], question].concat();
    if wants_ipv4 {
        // The question again, a time to live, and the address with its length.
        answer.extend([question, &[0, 0, 0, 60], &[0, 4, 127, 0, 0, 1]].concat());
    }
    dns.send_to(&answer, client).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs haproxy, and a network namespace"]
async fn haproxy_starts_before_a_name_resolves() {
    // No query leaves the namespace.
    if !namespace::enter() {
        return;
    }
    let (node, dns) = (RedisNode::start(&[]).await, UdpSocket::bind("127.0.0.1:0").unwrap());
    dns.set_read_timeout(Some(HANG_TIMEOUT)).unwrap();
    let own_dns = format!("nameserver test {}", dns.local_addr().unwrap());
    let addresses = [format!("late.test:{}", node.port), on_loopback(node.port), on_loopback(node.port)];
    let proxy = Haproxy::start(addresses, |recipe| recipe.replace("parse-resolv-conf", &own_dns));
    until(async || TcpStream::connect(("127.0.0.1", proxy.port)).ok(), async || proxy.log()).await;
    Client::connect(proxy.port).call("PING");

    let is_used = async || {
        answer_query(&dns);
        proxy.log().contains("/node0 ('late.test') is UP").then_some(())
    };
    until(is_used, async || proxy.log()).await;
}
