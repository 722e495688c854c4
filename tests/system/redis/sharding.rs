//! Runs the copies with which docs/redis/sharding.md resizes a set. `tests/suites/redis/test_shards.py` types the whole page.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;

use causeway_testkit::redis::copy::{copy, copy_with, follow, url};
use causeway_testkit::redis::shards::{RedisCluster, RoutingClient, ShardSet, contents_of_all};
use causeway_testkit::redis::{Client, RedisNode, assert_same_contents, fill};
use causeway_testkit::{KillOnDrop, causeway, free_ports, until, until_done};
use serde_json::json;
use tempfile::TempDir;

const PAGE: &str = include_str!("../../../docs/redis/sharding.md");
const USERS: usize = 200;
const MAX_ROUNDS: usize = 1_000_000;

/// One write of each type. `@` is a tag, and `#` the number of the round.
const WRITES: &str = "INCR @visits; SET @name # EX 9000; HSET @hash f# v; SADD @set #; ZADD @scores # m; RPUSH @list #; \
    PFADD @seen #; XADD @stream * n #; DEL @gone#; SET @gone#1 v";

fn write_round(client: &mut RoutingClient, round: usize) {
    client.call(&format!("{{user{}}}", round % USERS), &WRITES.replace('#', &round.to_string()));
}

fn fill_all(ports: &[u16]) {
    let mut client = RoutingClient::connect(ports);
    (0..USERS).for_each(|round| write_round(&mut client, round));
    fill(client.at_owner_of("large"), "HSET large", "f# #", 3_000);
    client.call("{user1}stream", "XGROUP CREATE @ workers 0; XREADGROUP GROUP workers ann STREAMS @ >");
}

fn logs_in(directory: &Path) -> Vec<String> {
    let count = fs::read_to_string(directory.join("copies")).unwrap_or_default().lines().count();
    (0..count).map(|at| fs::read_to_string(directory.join(format!("copy-{at}.log"))).unwrap_or_default()).collect()
}

/// Types the page's commands, while a program writes to the old set. All keys must then be in the new set, each in its shard.
async fn resize(old: &[u16], new: &[u16], options: &str) {
    let line = |start: &str| PAGE.lines().map(str::trim).find(|line| line.starts_with(start)).unwrap();
    let begin = [line("causeway copy --pairs"), line("pids=")].join("\n");
    let begin = begin.replace("rediss://127.0.0.1:7001", &url(old[0])).replace("rediss://127.0.0.1:7101", &url(new[0]));
    let end = line("result=");
    let directory = TempDir::new().unwrap();
    let programs = Path::new(causeway().get_program()).parent().unwrap().to_owned();
    let mut shell = Command::new("bash");
    shell.env("PATH", format!("{}:/usr/bin:/bin", programs.display())).current_dir(&directory);
    let mut shell = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut input = shell.stdin.take().unwrap();

    let is_stopped = Arc::new(AtomicBool::new(false));
    let (mut client, stop) = (RoutingClient::connect(old), is_stopped.clone());
    let program = thread::spawn(move || {
        (USERS..MAX_ROUNDS).take_while(|_| !stop.load(SeqCst)).for_each(|round| write_round(&mut client, round));
    });
    // The trap ends the copies if the test fails.
    writeln!(input, "trap 'jobs -p | xargs -r kill -KILL' EXIT\n{}", begin.replace("--follow", options)).unwrap();
    let all_follow = |logs: &Vec<String>| !logs.is_empty() && logs.iter().all(|log| log.contains("following: "));
    until_done(async || logs_in(directory.path()), all_follow).await;
    is_stopped.store(true, SeqCst);
    program.join().unwrap();
    writeln!(input, "{end}").unwrap();
    drop(input);
    let printed = shell.wait_with_output().unwrap().stdout;
    let logs = logs_in(directory.path());
    assert_eq!(String::from_utf8_lossy(&printed), "complete\n", "{logs:#?}");
    println!("{} to {} shards: {:?}", old.len(), new.len(), Vec::from_iter(logs.iter().map(|log| log.lines().last())));
    let contents = contents_of_all(old, 0);
    assert!(contents.len() > 8 * USERS);
    assert_same_contents(&contents_of_all(new, 0), &contents);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn one_cluster_becomes_two_shards_then_three_and_goes_back() {
    let (one, two, three) = tokio::join!(RedisNode::start(&[]), ShardSet::start(2, &[]), ShardSet::start(3, &[]));
    fill_all(&[one.port]);
    resize(&[one.port], &two.ports, "--follow").await;
    resize(&two.ports, &three.ports, "--follow").await;
    RoutingClient::connect(&three.ports).call("large", "DEL @");
    resize(&three.ports, &[one.port], "--follow --take-over --delete-surplus").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2"]
async fn redis_cluster_moves_in_and_back() {
    let (redis, set) = tokio::join!(RedisCluster::start(3), ShardSet::start(2, &[]));
    fill_all(&redis.ports);
    resize(&redis.ports, &set.ports, "--follow").await;
    resize(&set.ports, &redis.ports, "--follow --take-over --delete-surplus").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2"]
async fn copy_stops_if_the_slots_of_its_source_change() {
    let (redis, node) = tokio::join!(RedisCluster::start(2), RedisNode::start(&[]));
    let [mut first, mut second] = [0, 1].map(|at| redis.masters[at].client());
    let [first_id, second_id] = [&mut first, &mut second].map(|client| client.call("CLUSTER MYID"));
    let [first_id, second_id] = [&first_id, &second_id].map(|id| id.as_str().unwrap());
    // The slot of `b` is 3300.
    first.call("SET b v");
    let mut copies = Vec::new();
    for port in &redis.ports {
        copies.push(follow(&[&url(*port), &url(node.port)]).await);
    }
    second.call(&format!("CLUSTER SETSLOT 3300 IMPORTING {first_id}"));
    first.call(&format!("CLUSTER SETSLOT 3300 MIGRATING {second_id}; MIGRATE 127.0.0.1 {} b 0 5000", redis.ports[1]));
    assert!(copy(redis.ports[0], node.port).failed(1).contains("FROM is migrating slots"));
    for client in [&mut second, &mut first] {
        client.call(&format!("CLUSTER SETSLOT 3300 NODE {second_id}"));
    }
    for mut command in copies {
        let run = command.ended().await;
        assert!(run.code == Some(1) && run.err.contains("slots"), "{run:?}");
    }
    assert_eq!(node.client().call("GET b"), "v");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs twemproxy"]
async fn twemproxy_is_a_target_without_transactions_and_no_source() {
    let (one, two, other) = tokio::join!(RedisNode::start(&[]), RedisNode::start(&[]), RedisNode::start(&[]));
    let [port, statistics] = free_ports();
    let file = other.launch.directory.join("nutcracker.yml");
    let servers = [one.port, two.port].map(|port| format!("    - 127.0.0.1:{port}:1\n")).concat();
    fs::write(&file, format!("causeway:\n  listen: 127.0.0.1:{port}\n  redis: true\n  servers:\n{servers}")).unwrap();
    let mut proxy = Command::new("nutcracker");
    proxy
        .args([
            "--output",
            "/dev/stderr",
            "--stats-addr",
            "127.0.0.1",
            "--stats-port",
            &statistics.to_string(),
            "--conf-file",
        ])
        .arg(file);
    let _proxy = KillOnDrop(proxy.spawn().expect("twemproxy is missing: tests/run tools gets it"));
    until(async || TcpStream::connect(("127.0.0.1", port)).ok(), async || "the proxy does not listen".into()).await;

    assert!(copy(port, other.port).failed(3).contains("copy from each server behind it"));
    other.client().call("XADD stream * f v; SET plain v; SELECT 1; SET far v");
    fill(&mut other.client(), "RPUSH long", "#", 2_000);
    let run = copy_with(&[&url(other.port), &url(port)]);
    assert!(run.out.contains("'stream' in database 0: a stream needs MULTI"), "{run:?}");
    assert!(run.out.contains("left out database 1") && run.code == Some(1), "{run:?}");
    Client::connect(port).expect("GET plain; LLEN long", json!(["v", 2_000]));
    // Some keys would be deleted before they are read.
    let holder = if one.client().call("EXISTS plain") == 1 { one.port } else { two.port };
    assert!(copy(holder, port).failed(2).contains("hold the same data"));
}
