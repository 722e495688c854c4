//! Runs the recipes of docs/redis/sharding.md with a real twemproxy.

use std::fs;
use std::net::TcpStream;
use std::process::Command;

use causeway_testkit::init::InitDirectory;
use causeway_testkit::pages::lines_to_type;
use causeway_testkit::redis::copy::{copy, copy_with, url};
use causeway_testkit::redis::ordered::{ALL, MAJORITY, OrderedNodes};
use causeway_testkit::redis::{Client, RedisNode, encode, strings};
use causeway_testkit::{KillOnDrop, causeway, free_ports, succeed, until};
use serde_json::json;
use tempfile::TempDir;

use super::copy::layout_cluster;

const PAGE: &str = include_str!("../../../docs/redis/sharding.md");
const KEYS: usize = 300;

fn block(language: &str) -> &'static str {
    PAGE.split(&format!("```{language}\n")).nth(1).and_then(|rest| rest.split("```").next()).unwrap()
}

/// A running twemproxy or stunnel.
struct Proxy {
    port: u16,
    _process: KillOnDrop,
    _directory: TempDir,
}

impl Proxy {
    /// The last argument of the command is the file with the configuration.
    async fn start(command: &mut Command, config: &str, port: u16) -> Self {
        let directory = TempDir::new().unwrap();
        let file = directory.path().join("config");
        fs::write(&file, config).unwrap();
        let process = KillOnDrop(command.arg(file).spawn().expect("a program is missing: tests/run tools gets it"));
        until(async || TcpStream::connect(("127.0.0.1", port)).ok(), async || "the proxy does not listen".into()).await;
        Self { port, _process: process, _directory: directory }
    }

    /// Starts the page's twemproxy for the nodes of one site. `more` is appended to its configuration.
    async fn of_site([one, two]: [u16; 2], more: &str) -> Self {
        let [port, statistics] = free_ports();
        let config = block("yaml")
            .replace("22121", &port.to_string())
            .replace("one.a.example.com:6379", &format!("127.0.0.1:{one}"))
            .replace("two.a.example.com:6379", &format!("127.0.0.1:{two}"));
        let mut command = Command::new("nutcracker");
        command.args(["--output", "/dev/stderr", "--verbose", "3", "--stats-addr", "127.0.0.1"]);
        command.args(["--stats-port", &statistics.to_string(), "--conf-file"]);
        Self::start(&mut command, &(config + more), port).await
    }

    fn client(&self) -> Client {
        Client::connect(self.port)
    }
}

/// Types the commands of a section. Each host stands for a port on this machine.
fn type_section(heading: &str, hosts: &[(&str, u16)]) {
    for line in lines_to_type(PAGE, heading) {
        let mut line = line.to_owned();
        for (host, port) in hosts {
            line = line.replace(host, &format!("127.0.0.1:{port}"));
            line = line.replace(&format!("-h {}", host.replace(':', " -p ")), &format!("-p {port}"));
        }
        let mut words = line.split_whitespace();
        let mut command = if words.next() == Some("causeway") { causeway() } else { Command::new("redis-cli") };
        succeed(command.args(words));
    }
}

fn for_each_key(command: fn(usize) -> String) -> String {
    Vec::from_iter((0..KEYS).map(command)).join("; ")
}

fn key_count(port: u16, database: u8) -> usize {
    strings(&Client::connect(port).call(&format!("SELECT {database}; KEYS *"))).len()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs twemproxy and redis-cli"]
async fn keys_move_in_stay_writable_in_a_partition_and_move_to_a_third_cluster() {
    let ((one, one_ports), (two, two_ports)) = tokio::join!(layout_cluster(), layout_cluster());
    let site = async |node: usize, more: &str| Proxy::of_site([one_ports[node], two_ports[node]], more).await;
    let (near, far, old) = (site(0, "").await, site(1, "").await, RedisNode::start(&[]).await);
    old.client().call(&for_each_key(|at| format!("SADD cart:{at} old; EXPIRE cart:{at} 10000")));
    old.client().call_in_batches("RPUSH long", (0..2_000).map(|at| at.to_string()));
    type_section("## Move the keys in", &[("old.example.com:6379", old.port), ("127.0.0.1:22121", near.port)]);
    let shares = [one_ports[0], two_ports[0]].map(|port| key_count(port, 0));
    assert!(shares[0] + shares[1] == KEYS + 1 && shares.iter().all(|share| *share > KEYS / 4), "{shares:?}");
    tokio::join!(one.until_converged(), two.until_converged());

    one.cut_off(1);
    two.cut_off(1);
    near.client().call(&for_each_key(|at| format!("SADD cart:{at} near")));
    far.client().call(&for_each_key(|at| format!("SADD cart:{at} far")));
    let sizes = |proxy: &Proxy| proxy.client().pipeline(&for_each_key(|at| format!("SCARD cart:{at}")));
    assert_eq!([sizes(&near), sizes(&far)], [[2; KEYS]; 2]);
    one.heal();
    two.heal();
    tokio::join!(one.until_converged(), two.until_converged());
    assert_eq!([sizes(&near), sizes(&far)], [[3; KEYS]; 2]);

    // Some keys would be deleted before they are read.
    assert!(copy(one_ports[0], near.port).failed(2).contains("hold the same data"));
    let three = RedisNode::start(&[]).await;
    let grown = site(0, &format!("    - 127.0.0.1:{}:1 three\n  redis_db: 3\n", three.port)).await;
    let hosts = [
        ("one.a.example.com:6379", one_ports[0]),
        ("two.a.example.com:6379", two_ports[0]),
        ("127.0.0.1:22121", grown.port),
    ];
    type_section("## Add a cluster", &hosts);
    assert_eq!(sizes(&grown), [3; KEYS]);
    assert_eq!(grown.client().call("LLEN long"), 2_000);
    assert!((1..=10_000).contains(&grown.client().call("TTL cart:7").as_i64().unwrap()));
    let ports = [one_ports[0], two_ports[0], three.port];
    assert_eq!(ports.map(|port| key_count(port, 0)), [0; 3]);
    assert!(key_count(three.port, 3) > 0 && ports.iter().map(|port| key_count(*port, 3)).sum::<usize>() == KEYS + 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs twemproxy"]
async fn commands_work_as_the_page_says() {
    let (one, two) = tokio::join!(OrderedNodes::start(&[ALL, MAJORITY]), RedisNode::start(&[]));
    let proxy = Proxy::of_site([one.ports[0], two.port], "").await;
    let mut client = proxy.client();
    let ids = client.pipeline(&for_each_key(|at| format!("INCR id:{at}; INCR id:{at}")));
    assert_eq!(ids, [1, 2].repeat(KEYS));
    client.expect("SET lock a NX; SET lock b NX; HSET h f v; ZADD z 1 m; PFADD p a", json!(["+OK", null, 1, 1, 1]));
    client.expect("MSET {ann}:a 1 {ann}:b 2 c 3; MGET {ann}:a c", json!(["+OK", ["1", "3"]]));
    assert_eq!(client.ask(&[b"EVAL", b"return redis.call('GET', KEYS[2])", b"2", b"{ann}:a", b"{ann}:b"]), "2");
    let missing = "MULTI; BLPOP l 1; XADD s * f v; PUBLISH c m; SCAN 0; KEYS *; RENAME h i; SELECT 1; INFO; HELLO 3; \
                   CLIENT ID; SCRIPT LOAD return";
    for command in missing.split("; ") {
        let mut client = proxy.client();
        client.send(&encode(command));
        assert_eq!(client.next_reply(), None, "{command}");
    }

    let other = RedisNode::start(&[]).await;
    assert!(copy(proxy.port, other.port).failed(3).contains("copy from each server behind it"));
    other.client().call("XADD stream * f v; SET plain v; SELECT 1; SET far v");
    let run = copy_with(&[&url(other.port), &url(proxy.port)]);
    assert!(run.out.contains("'stream' in database 0: a stream needs MULTI"), "{run:?}");
    assert!(run.out.contains("left out database 1") && run.code == Some(1), "{run:?}");
    assert_eq!(client.call("GET plain"), "v");

    let keys_of_two = strings(&two.client().call("KEYS id:*"));
    drop(two);
    client.expect_error(&format!("GET {}", keys_of_two[0]), "ERR");
    let key_of_one = strings(&one.client(0).call("KEYS id:*")).remove(0);
    assert_eq!(client.call(&format!("GET {key_of_one}")), "2");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs twemproxy and stunnel"]
async fn stunnel_and_one_token_lead_to_clusters_with_tls() {
    let places = [(); 2].map(|()| InitDirectory::with(&["localhost", "--cache=1", "--ordered=2"]));
    let token = places[0].shell("causeway token proxy --scope read,write --add-to causeway-cluster/*/tokens").printed();
    fs::write(places[1].path("localhost/tokens"), places[0].read("localhost/tokens")).unwrap();
    let mut running = Vec::new();
    for place in &places {
        let [http, peers, redis, port] = free_ports();
        place.use_ports([http, peers, redis]);
        let node = place.start("localhost", http).await;
        let config = block("ini")
            .replace("16379", &port.to_string())
            .replace("one.a.example.com:6379", &format!("127.0.0.1:{redis}"))
            .replace("one.a.example.com", "localhost")
            .replace("/etc/stunnel/one/ca.pem", place.path("ca.pem").to_str().unwrap());
        running.push((
            node,
            Proxy::start(&mut Command::new("stunnel"), &format!("foreground = yes\n{config}"), port).await,
        ));
    }
    let tunnels = [running[0].1.port, running[1].1.port];
    let proxy = Proxy::of_site(tunnels, &format!("  redis_auth: {}\n", token.trim())).await;
    let mut client = proxy.client();
    client.expect_error("GET k", "NOAUTH");
    client.call(&format!("AUTH {}", token.trim()));
    assert_eq!(client.pipeline(&for_each_key(|at| format!("INCR n:{at}"))), [1; KEYS]);
}
