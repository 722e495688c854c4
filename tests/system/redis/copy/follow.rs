//! `causeway copy --follow`, from Redis and Valkey to three nodes, and back.

mod faults;

use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use causeway_testkit::redis::copy::{add_entries, copy_with, end_following, follow, until_following, url};
use causeway_testkit::redis::{Client, RealRedis, RedisNode, assert_same_contents, contents_of, describe_stream, fill};
use causeway_testkit::{Link, Random, RunningCommand, free_port, scaled, until};

use super::{DEBUG, END, MOVING, layout_cluster};

/// Writes the keys from `ARGV[1]` to `ARGV[2]`. One in 500 is a stream.
const FILL: &str = "
    for n = tonumber(ARGV[1]), tonumber(ARGV[2]) do
        local key, kind = 'k' .. n, n % 10
        if n % 500 == 0 then redis.call('XADD', key, '1-1', 'n', n)
        elseif kind == 1 then redis.call('HSET', key, 'a', n, 'b', 2)
        elseif kind == 2 then redis.call('SADD', key, 'a', n)
        elseif kind == 3 then redis.call('ZADD', key, n / 8, 'a')
        elseif kind == 4 then redis.call('RPUSH', key, n, n)
        else redis.call('SET', key, n) end
    end";

fn fill_source(client: &mut Client, keys: usize) {
    let script = client.loaded(FILL);
    (0..keys).step_by(1_000).for_each(|first| drop(client.call(&format!("{script} {first} {}", first + 999))));
    // The streams and the busy keys have about a tenth as many elements as there are keys.
    fill(client, "ZADD board", "# m#", keys / 40);
    fill(client, "RPUSH latest", "#", keys / 40);
    add_entries(client, "jobs", keys / 21);
    client.call("XGROUP CREATE jobs workers 0; SELECT 1; SET cached v; SELECT 2; INCR id");
}

/// Writes, deletes, lets keys expire, and works off a stream.
fn keep_writing(port: u16, keys: usize, running: &Weak<()>) {
    let mut client = Client::connect(port);
    let mut random = Random::new(port.into());
    while running.strong_count() > 0 {
        let [a, b, c, d] = [(); 4].map(|()| random.below(keys as u64));
        let job = client.call(&format!(
            "SET k{a} new; DEL k{b}; PEXPIRE k{c} 3000; HINCRBY k{d}h n 1; PEXPIREAT k{d} {END}; ZINCRBY board 1 m{}; LPUSH latest {a}; \
             RPOP latest; SELECT 2; INCR id; SELECT 0; XADD jobs MAXLEN {} * n {a}; XREADGROUP GROUP workers w{} COUNT 2 STREAMS jobs >",
            a % 100,
            keys / 21,
            a % 3,
        ));
        for entry in job[0][1].as_array().unwrap().iter().filter(|_| !random.percent(2)) {
            client.call(&format!("XACK jobs workers {}", entry[0].as_str().unwrap()));
        }
        thread::sleep(Duration::from_millis(10));
    }
}

/// Moves while a client writes at `written`. The connection to the source is cut in the middle of the first copy.
async fn move_under_load(from: u16, written: u16, to: u16, keys: usize) {
    let running = Arc::new(());
    let weak = Arc::downgrade(&running);
    let writer = thread::spawn(move || keep_writing(written, keys, &weak));
    let link = Link::to(from).await;
    let command = RunningCommand::start(&["copy", "--follow", &url(link.port), &url(to)]);
    causeway_testkit::until_done(
        async || Client::connect(to).call("DBSIZE"),
        |copied| copied.as_u64() > Some(keys as u64 / 4),
    )
    .await;
    link.lead_to(free_port());
    command.until_noted("connecting and comparing").await;
    link.lead_to(from);
    until_following(&command, "connecting and comparing").await;
    drop(running);
    writer.join().unwrap();
    let run = end_following(command).await;
    println!("{}\n{}", run.err.lines().last().unwrap(), run.out);
    let mut client = Client::connect(from);
    let now = client.time_ms();
    client.until_after(now + 3_100).await;
    assert_eq!(describe_stream(&mut Client::connect(to), "jobs"), describe_stream(&mut client, "jobs"));
}

/// Redis' digest covers all values, and which keys have an expiry.
fn digest(server: &RealRedis) -> serde_json::Value {
    let mut client = Client::patient(server.port);
    // A scan removes the expired keys that it meets.
    client
        .script("local cursor = '0' repeat cursor = redis.call('SCAN', cursor, 'COUNT', 1000)[1] until cursor == '0'");
    client.call("DEBUG DIGEST")
}

/// Compares a server with a plain copy of a node.
fn assert_equal(server: &RealRedis, node: u16, spare: &RealRedis) {
    spare.client().call("FLUSHALL");
    copy_with(&[&url(node), &url(spare.port)]).printed();
    assert_eq!(digest(spare), digest(server));
}

async fn moves_in_and_back(server: RealRedis, spare: RealRedis, keys: usize) {
    let (_cluster, ports) = layout_cluster().await;
    fill_source(&mut server.client(), keys);
    move_under_load(server.port, server.port, ports[0], keys).await;
    assert_equal(&server, ports[2], &spare);
    server.client().call("FLUSHALL");
    move_under_load(ports[0], ports[1], server.port, keys).await;
    assert_equal(&server, ports[2], &spare);
}

async fn valkey() -> RealRedis {
    RealRedis::start_program("valkey-server", &DEBUG).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2, and takes minutes"]
async fn long_move_from_redis_and_back_loses_nothing() {
    moves_in_and_back(RealRedis::start(&DEBUG).await, RealRedis::start(&DEBUG).await, 100_000).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs valkey-server, and takes minutes"]
async fn long_move_from_valkey_and_back_loses_nothing() {
    moves_in_and_back(valkey().await, valkey().await, 100_000).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2 and valkey-server, and takes half an hour"]
async fn endurance_moves_of_a_million_keys_lose_nothing() {
    let keys = scaled(1_000_000);
    moves_in_and_back(RealRedis::start(&DEBUG).await, RealRedis::start(&DEBUG).await, keys).await;
    moves_in_and_back(valkey().await, valkey().await, keys).await;
}

/// The key has more than 30 pages, and each takes a round trip. So its copy lasts longer than the five seconds between two reports.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2"]
async fn slow_copy_of_one_key_reports_progress() {
    let (source, target) = (RealRedis::start(&[]).await, RealRedis::start(&[]).await);
    fill(&mut source.client(), "SADD large", "m#", 70_000);
    let link = Link::distant(source.port, Duration::from_millis(100)).await;
    let command = follow(&[&url(link.port), &url(target.port)]).await;
    assert!(command.notes().contains("busy with large keys"), "{}", command.notes());
    end_following(command).await;
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn changes_that_redis_does_not_announce_are_copied() {
    let changes = "XGROUP CREATE s g 0|XREADGROUP GROUP g a COUNT 5 STREAMS s >|XACK s g 4-1|XCLAIM s g a 0 3-1 RETRYCOUNT 9|XSETID s 99-0|\
        XGROUP CREATECONSUMER s g b|XGROUP SETID s g 7-1|XGROUP DESTROY s g|XGROUP CREATE new g $ MKSTREAM|SWAPDB 0 3|FLUSHDB";
    let (redis, node) = (RealRedis::start(&[]).await, RedisNode::start(&[]).await);
    add_entries(&mut redis.client(), "s", 9);
    redis.client().call("SET k 0; SELECT 3; SET k 3");
    for change in changes.split('|') {
        let command = follow(&[&url(redis.port), &url(node.port), "--take-over"]).await;
        redis.client().call(change);
        end_following(command).await;
        for database in [0, 3] {
            assert_same_contents(&contents_of(node.port, database), &contents_of(redis.port, database));
        }
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn busy_large_key_waits_while_others_are_copied() {
    let (redis, node) = (RealRedis::start(&[]).await, RedisNode::start(&[]).await);
    let mut client = redis.client();
    fill(&mut client, "RPUSH large", "#", 50_000);
    let command = follow(&[&url(redis.port), &url(node.port)]).await;
    for round in 1..=30 {
        client.call("RPUSH large v; INCR small");
        until(async || (node.client().call("GET small") == *round.to_string()).then_some(()), async || command.notes())
            .await;
    }
    assert_eq!(node.client().call("LLEN large"), 50_000);
    end_following(command).await;
    assert_eq!(node.client().call("LLEN large"), 50_030);
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn source_needs_the_documented_rights() {
    let (redis, node) = (RealRedis::start(&[]).await, RedisNode::start(&[]).await);
    let rights = Vec::from_iter(MOVING.lines().find(|line| line.starts_with("A Redis user")).unwrap().split('`'));
    redis
        .client()
        .call(&format!("XGROUP CREATE s g $ MKSTREAM; SELECT 1; SET k v; ACL SETUSER mover on >pw {}", rights[1]));
    let from = url(redis.port).replace("//", "//mover:pw@");
    let without_client = RealRedis::start(&["--rename-command", "CLIENT", ""]).await;
    for from in [&from, &url(without_client.port)] {
        assert!(copy_with(&["--follow", from, &url(node.port)]).failed(3).contains("can't report changes"));
    }
    assert_eq!(node.process.api.metric("causeway_log_ops").await, Some(0.0));
    redis.client().call(&format!("ACL SETUSER mover {}", rights[5]));
    end_following(follow(&[&from, &url(node.port)]).await).await;
    assert_eq!(node.client().call("SELECT 1; GET k"), "v");
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn source_that_restarts_empty_does_not_empty_the_target() {
    let (mut redis, node) = (RealRedis::start(&[]).await, RedisNode::start(&[]).await);
    redis.client().call("SET k v");
    let mut command = follow(&[&url(redis.port), &url(node.port)]).await;
    redis.restart().await;
    let run = command.ended().await;
    assert!(run.code == Some(1) && run.err.contains("FROM has restarted"), "{run:?}");
    assert_eq!(node.client().call("GET k"), "v");
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn target_that_evicts_is_named() {
    let redis = RealRedis::start(&["--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lru"]).await;
    let node = RedisNode::start(&[]).await;
    fill(&mut node.client(), "MSET", &format!("k# {}", "v".repeat(1_000)), 10_000);
    let run = follow(&[&url(node.port), &url(redis.port)]).await.stop().await;
    assert!(run.code == Some(1) && run.out.starts_with("TO is full"), "{run:?}");
}
