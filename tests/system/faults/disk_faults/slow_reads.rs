//! Reads of files that are slow, and then hang. They delay only the clients that need them, and change no result.

use std::ops::Range;
use std::thread;
use std::time::Duration;

use causeway_testkit::redis::ordered::{ORDERED, until_primary_among};
use causeway_testkit::redis::{Client, RedisNode, assert_error, caches, cluster_with, encode, with_all};
use causeway_testkit::{Api, Launch, Process, SlowDisk, send, until};
use serde_json::{Value, json};

pub(super) const KEYS: usize = 4_000;
const POOL_THREADS: usize = 32;
const DELAY: Duration = Duration::from_millis(1);
/// The data is several times as large as the write buffer and the caches.
const SMALL_NODE: [(&str, &str); 4] =
    [("CAUSEWAY_MEMORY_BYTES", "256Mi"), ("CAUSEWAY_CACHE_BYTES", "1Mi"), caches::CACHE, ORDERED];
/// A database that is neither ordered nor a cache.
pub(super) const LOCAL: usize = 3;

pub(super) fn on_disk(disk: &SlowDisk, launch: Launch) -> Launch {
    disk.attach(with_all(launch, &SMALL_NODE))
}

pub(super) fn connect(port: u16, database: usize) -> Client {
    let mut client = Client::connect(port);
    client.call(&format!("SELECT {database}"));
    client
}

fn value_of(key: usize) -> String {
    format!("{key:04}").repeat(250)
}

/// Writes the strings `k0000` and so on, and pushes them out of the write buffer. They expire, so that the dot cache does not know them.
fn fill(client: &mut Client) {
    for prefix in ["k", "other"] {
        for first in (0..KEYS).step_by(100) {
            let sets = (first..first + 100).map(|key| format!("SET {prefix}{key:04} {} EX 86400", value_of(key)));
            client.call(&Vec::from_iter(sets).join("; "));
        }
    }
}

/// Reads keys of which no test needs a neighbour, until the node has noticed the delay.
async fn make_reads_slow(disk: &SlowDisk, api: &Api, client: &mut Client) {
    disk.set_delay(DELAY);
    let is_slow = async || {
        (0..100).for_each(|_| _ = client.call(&format!("GET other{:04}", fastrand::usize(..KEYS))));
        (api.metric("causeway_slow_reads").await == Some(1.0)).then_some(())
    };
    until(is_slow, async || "the node does not notice slow reads".into()).await;
}

/// Starts a node whose data is only in its files. `commands` write more of it.
pub(super) async fn cold_node(disk: &SlowDisk, commands: &str) -> RedisNode {
    let mut node = RedisNode::launched(on_disk(disk, Launch::temporary())).await;
    let mut client = connect(node.port, LOCAL);
    client.call(commands);
    fill(&mut client);
    // A fingerprint waits for the flush of full write buffers. Without that, the start could replay `commands` into its caches.
    assert_eq!(node.process.api.get("/fingerprint").await.status, 200);
    node.process.crash();
    node.process = node.launch.start_ready().await;
    let mut client = connect(node.port, LOCAL);
    client.call("DBSIZE");
    make_reads_slow(disk, &node.process.api, &mut client).await;
    node
}

pub(super) fn sent(port: u16, database: usize, command: &str) -> Client {
    let mut client = connect(port, database);
    client.send(&encode(command));
    client
}

async fn until_pool_reads(api: &Api, count: usize) {
    api.until_metric("causeway_pool_reads", |reads| reads >= count as f64).await;
}

/// Reads the key `cached` first, because other reads may have pushed it out of the cache of keys.
fn hang_beside_cached_key(disk: &SlowDisk, port: u16) {
    connect(port, LOCAL).expect("GET cached", json!(["1"]));
    disk.hang();
}

/// Expects that all serving threads and the owner are free. Call [`hang_beside_cached_key`] first.
async fn expect_service(port: u16, node: &Process) {
    let api = &node.api;
    for _ in 0..2 * thread::available_parallelism().unwrap().get() {
        connect(port, LOCAL).expect("PING; GET cached", json!(["+PONG", "1"]));
        assert_eq!(Api::new(node.port).get("/livez").await.status, 200);
    }
    connect(port, LOCAL).expect("SET cached 1", json!(["+OK"]));
    assert_eq!(api.read("db3/cached").await.as_deref(), Some("1"));
    api.set("db3/cached", "1").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn hung_reads_delay_only_their_own_clients() {
    let disk = SlowDisk::install();
    let large = "l".repeat(100 << 10);
    let others = format!("HSET read f 1; HSET written f 1; RPUSH list a b; ZADD scores 1 m; SET large {large}");
    let node = cold_node(&disk, &format!("{others}; SELECT 1; SET page text; SELECT {LOCAL}")).await;
    let api = &node.process.api;
    connect(node.port, LOCAL).call("SET cached 1");
    // These keys are then cached, but not their elements, or not their blocks.
    connect(node.port, LOCAL).call("EXISTS read written list scores; SELECT 1; GET page");
    make_reads_slow(&disk, api, &mut connect(node.port, LOCAL)).await;
    // Those reads can push this key out of the cache.
    connect(node.port, 1).call("GET page");

    hang_beside_cached_key(&disk, node.port);
    let cases = [
        ("GET k1000", json!(value_of(1_000))),
        ("EXISTS k1100 cached", json!(2)),
        ("GET large", json!(large)),
        ("HGETALL read", json!(["f", "1"])),
        ("SET k1200 new", json!("+OK")),
        ("MSET cached 1 k1300 new", json!("+OK")),
        ("HINCRBY written f 1", json!(2)),
        ("LPOP list", json!("a")),
        ("ZADD scores 2 m", json!(0)),
        ("EVAL return(redis.call('STRLEN',KEYS[1])) 1 k1400", json!(1_000)),
        ("EVAL_RO return(redis.call('STRLEN',KEYS[1])) 1 k1500", json!(1_000)),
    ];
    let mut clients = cases.each_ref().map(|(command, _)| sent(node.port, LOCAL, command));
    let mut pipeline = sent(node.port, LOCAL, "GET k1600; PING; GET cached");
    let over_http = tokio::spawn({
        let api = api.clone();
        async move { tokio::join!(api.read("db3/k1700"), api.set("db3/k1800", "new")).0 }
    });
    until_pool_reads(api, cases.len() + 3).await;
    expect_service(node.port, &node.process).await;
    connect(node.port, 1).expect("SET page new", json!(["+OK"]));
    api.until_finding_at("disk-stalled", &[0]).await;
    assert_eq!(api.status().await["state"], "stalled");
    expect_service(node.port, &node.process).await;

    disk.set_delay(DELAY);
    for (client, (command, reply)) in clients.iter_mut().zip(cases) {
        assert_eq!(client.reply(), reply, "{command}");
    }
    assert_eq!([(); 3].map(|()| pipeline.reply()), [json!(value_of(1_600)), json!("+PONG"), json!("1")]);
    assert_eq!(over_http.await.unwrap(), Some(value_of(1_700)));
    api.until_no_finding("disk-stalled").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn reads_beyond_a_hung_pool_are_refused_and_write_nothing() {
    const REFUSAL: &str = "the disk does not complete";
    let disk = SlowDisk::install();
    let node = cold_node(&disk, "PING").await;
    let api = &node.process.api;
    connect(node.port, LOCAL).call("SET cached 1");
    hang_beside_cached_key(&disk, node.port);
    let key = |client: usize| 1_000 + 20 * client;
    let mut hung = Vec::from_iter((0..POOL_THREADS).map(|it| sent(node.port, LOCAL, &format!("GET k{}", key(it)))));
    until_pool_reads(api, POOL_THREADS).await;

    for command in ["GET k2000", "SET k2000 new"] {
        assert_error(&sent(node.port, LOCAL, command).reply(), REFUSAL);
    }
    api.get("/read?key=db3/k2000").await.assert_problem(503, "overloaded");
    send(api.patch("", &json!({"db3/k2000": "new"}))).await.unwrap().assert_problem(503, "overloaded");
    assert_eq!(api.metric("causeway_pool_reads").await, Some(POOL_THREADS as f64));
    expect_service(node.port, &node.process).await;

    disk.set_delay(DELAY);
    hung.iter_mut().enumerate().for_each(|(index, client)| assert_eq!(client.reply(), value_of(key(index))));
    assert_eq!(connect(node.port, LOCAL).call("GET k2000"), value_of(2_000));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn serving_threads_share_the_threads_of_the_pool() {
    let disk = SlowDisk::install();
    let node = cold_node(&disk, "PING").await;
    let api = &node.process.api;
    // Connections go to the serving threads in turn, so each group has one of them.
    let serving = thread::available_parallelism().unwrap().get().max(2);
    let mut groups = [Vec::new(), Vec::new()];
    for index in 0..serving * POOL_THREADS {
        let client = connect(node.port, LOCAL);
        if let Some(group) = groups.get_mut(index % serving) {
            group.push((client, 1_000 + 1_000 * (index % serving) + 20 * group.len()));
        }
    }
    let mut threads = Vec::new();
    for mut group in groups {
        disk.hang();
        group.iter_mut().for_each(|(client, key)| client.send(&encode(&format!("GET k{key}"))));
        until_pool_reads(api, POOL_THREADS).await;
        threads.push(api.metric("process_threads").await.unwrap() as usize);
        disk.set_delay(DELAY);
        group.iter_mut().for_each(|(client, key)| assert_eq!(client.reply(), value_of(*key)));
    }
    assert!(threads[1] < threads[0] + POOL_THREADS / 2, "{threads:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn hung_reads_for_writes_of_other_nodes_delay_no_client() {
    const ORDERED_DATABASE: usize = 2;
    let disks = [(); 3].map(|()| SlowDisk::install());
    let (cluster, ports) = cluster_with(|id, launch| on_disk(&disks[id as usize], launch)).await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    let follower = (primary + 1) % 3;
    for database in [ORDERED_DATABASE, LOCAL] {
        fill(&mut connect(ports[primary], database));
    }
    connect(ports[primary], LOCAL).call("SET cached 1; WAIT 2 0");

    // A push, a committed entry, and a write that the primary runs.
    for (key, database, writer, hung) in [
        ("k1000", LOCAL, primary, follower),
        ("k1000", ORDERED_DATABASE, primary, follower),
        ("k2000", ORDERED_DATABASE, follower, primary),
    ] {
        let api = cluster.api(hung);
        make_reads_slow(&disks[hung], api, &mut connect(ports[hung], LOCAL)).await;
        hang_beside_cached_key(&disks[hung], ports[hung]);
        let mut client = sent(ports[writer], database, &format!("SET {key} new"));
        until_pool_reads(api, 1).await;
        expect_service(ports[hung], &cluster.nodes[hung]).await;
        disks[hung].set_delay(DELAY);
        assert_eq!(client.reply(), "+OK");
        cluster.until_converged().await;
        assert_eq!(connect(ports[hung], database).call(&format!("GET {key}")), "new");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn hung_read_of_a_range_is_a_stall() {
    let disk = SlowDisk::install();
    let node = cold_node(&disk, "HSET hash f 1").await;
    let mut client = connect(node.port, LOCAL);
    client.call("EXISTS hash");
    make_reads_slow(&disk, &node.process.api, &mut client).await;
    disk.hang();
    client.send(&encode("HGETALL hash"));
    node.process.api.until_finding_at("disk-stalled", &[0]).await;
    disk.set_delay(DELAY);
    assert_eq!(client.reply(), json!(["f", "1"]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn command_beside_a_slow_read_runs_once() {
    let disk = SlowDisk::install();
    let node = cold_node(&disk, "PING").await;
    let mut victim = connect(node.port, LOCAL);
    let id = victim.call("CLIENT ID");
    let replies = connect(node.port, LOCAL).call(&format!("MULTI; CLIENT KILL ID {id}; GET k1000; EXEC"));
    assert_eq!(replies, json!([1, value_of(1_000)]));
}

/// Sends a command, and returns whether an invalidation has preceded its reply, and the reply.
fn tracked(client: &mut Client, command: &str) -> (bool, Value) {
    client.send(&encode(command));
    let first = client.reply();
    if first.get(">").is_some() { (true, client.reply()) } else { (false, first) }
}

/// A write to each key meets a slow read of its old value.
fn race(port: u16, keys: Range<usize>) {
    let mut writer = connect(port, LOCAL);
    for key in keys.step_by(10) {
        let mut reader = connect(port, LOCAL);
        reader.call("HELLO 3; CLIENT TRACKING ON");
        writer.send(&encode(&format!("SET k{key:04} new")));
        let (_, first) = tracked(&mut reader, &format!("GET k{key:04}"));
        assert_eq!(writer.reply(), "+OK");
        let (is_invalidated, second) = tracked(&mut reader, &format!("GET k{key:04}"));
        assert_eq!(second, "new", "key {key}");
        assert!(first == "new" || (first == value_of(key) && is_invalidated), "key {key}: {first}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn slow_read_leaves_no_stale_value_in_the_node_or_in_a_tracking_client() {
    let disk = SlowDisk::install();
    let node = cold_node(&disk, "PING").await;
    thread::scope(|scope| {
        for first in (0..KEYS).step_by(KEYS / 8) {
            scope.spawn(move || race(node.port, first..first + KEYS / 8));
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn reads_on_both_sides_of_the_limits_of_the_pool_are_whole() {
    let disk = SlowDisk::install();
    let values = [255 << 10, 257 << 10].map(|bytes| "v".repeat(bytes));
    let [below, above] = &values;
    let node =
        cold_node(&disk, &format!("MSET below {below} above {above}; HSET hash below {below} above {above}")).await;
    let mut client = connect(node.port, LOCAL);
    for (name, value) in ["below", "above"].into_iter().zip(&values) {
        assert!(client.pipeline(&format!("HGET hash {name}; GET {name}")) == [value.as_str(); 2], "{name}");
        assert!(node.process.api.read(&format!("db3/{name}")).await.as_ref() == Some(value), "{name}");
    }
    for count in [1_024, 1_025] {
        let keys = String::from_iter((count..2 * count).map(|key| format!(" k{key:04}")));
        assert!(client.call(&format!("MGET{keys}")) == Value::from_iter((count..2 * count).map(value_of)), "{count}");
    }
}
