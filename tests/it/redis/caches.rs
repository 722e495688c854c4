//! Cache databases: what is evicted, and when.

mod invalidation;

use std::ops::Range;

use causeway_testkit::redis::caches::{CACHE, connect, size, until_size};
use causeway_testkit::redis::copy::copy;
use causeway_testkit::redis::ordered::{ALL, MAJORITY, OrderedNodes};
use causeway_testkit::redis::{
    Client, Generator, RedisNode, assert_error, cluster, cluster_with, info, next_message, start_with_full_disk,
    strings, with_all,
};
use causeway_testkit::{Cluster, Random, send_ok, sized, until, until_done};
use itertools::Itertools;
use reqwest::Method;
use serde_json::json;

const LIMIT: usize = 1 << 20;
const SMALL_CACHE: [(&str, &str); 2] = [CACHE, ("CAUSEWAY_REDIS_CACHE_MAX_BYTES", "1MiB")];
/// With its stored key, an entry has 1 KiB.
const VALUE_BYTES: usize = 1_024 - "db1/k00000".len();

fn write(client: &mut Client, numbers: Range<usize>) {
    let value = "v".repeat(VALUE_BYTES);
    for chunk in &numbers.chunks(8) {
        client.call(&chunk.map(|number| format!("SET k{number:05} {value}")).join("; "));
    }
}

fn evicted_keys(client: &mut Client) -> usize {
    info(client, "INFO stats")["evicted_keys"].parse().unwrap()
}

/// Waits until no crash can make a node forget the caches of its peers. A node stores them before it commits its next op.
async fn until_caches_are_remembered(cluster: &Cluster, port: u16) {
    for node in &cluster.nodes {
        node.api.until_status(|status| status["caches"]["databases"] == json!([1])).await;
    }
    assert_eq!(Client::connect(port).call("SET mark 1; WAIT 2 0"), 2);
}

#[tokio::test]
async fn a_full_cache_evicts_the_keys_that_were_not_used_lately() {
    let node = RedisNode::start(&SMALL_CACHE).await;
    let (mut client, mut listener) = (connect(node.port), node.client());
    node.client().call("CONFIG SET notify-keyspace-events Ee; SET session 1; SELECT 10; SET k00100 1");
    listener.call("SUBSCRIBE __keyevent@1__:evicted");
    write(&mut client, 0..1_024);
    until_size(node.port, |bytes| bytes == LIMIT).await;
    assert_eq!(evicted_keys(&mut client), 0);

    let read_keys = format!("EXISTS {}", (0..20).map(|number| format!("k{number:05}")).join(" "));
    for first in (1_024..5_120).step_by(16) {
        assert_eq!(client.call(&read_keys), 20);
        assert!(node.process.api.read("db1/k00020").await.is_some());
        write(&mut client, first..first + 16);
        assert!(size(&mut client) <= LIMIT / 10 * 11);
    }
    until_size(node.port, |bytes| bytes <= LIMIT).await;
    let kept = strings(&client.call("KEYS *"));
    assert!(kept.len() > 920 && kept[21].as_str() > "k03000", "{} keys, from {}", kept.len(), kept[21]);
    assert_eq!((size(&mut client), evicted_keys(&mut client)), (kept.len() << 10, 5_120 - kept.len()));
    assert_eq!(next_message(&mut listener)[0], "__keyevent@1__:evicted");
    node.client().expect("GET session; SELECT 10; GET k00100", json!(["1", "+OK", "1"]));
}

/// Each write adds several times the keys that a round of evictions takes.
#[tokio::test]
async fn writes_of_many_keys_exceed_the_limit_by_at_most_one_write_of_each_client() {
    const CLIENTS: usize = 4;
    const KEYS: usize = 1_000;
    const VALUE: &str = "vvvvvvvvvvvvvvvvvvvv";
    let node = RedisNode::start(&SMALL_CACHE).await;
    let port = node.port;
    node.process.api.until_status(|status| status["caches"]["databases"] == json!([1])).await;
    let largest_size = move |client_number| {
        let mut client = connect(port);
        let write_and_measure = |first| {
            let pairs = (first..first + KEYS).map(|number| format!("k{client_number}-{number:05} {VALUE}")).join(" ");
            assert_eq!(client.call(&format!("MSET {pairs}")), "+OK");
            size(&mut client)
        };
        (0..20 * KEYS).step_by(KEYS).map(write_and_measure).max().unwrap()
    };
    let writers = Vec::from_iter((0..CLIENTS).map(|number| std::thread::spawn(move || largest_size(number))));
    let largest = writers.into_iter().map(|writer| writer.join().unwrap()).max().unwrap();
    let write_bytes = KEYS * ("db1/k0-00000".len() + VALUE.len());
    assert!((LIMIT..=LIMIT / 10 * 11 + CLIENTS * write_bytes).contains(&largest), "{largest} bytes");
}

#[tokio::test]
async fn a_collection_is_evicted_as_a_whole() {
    let node = RedisNode::start(&SMALL_CACHE).await;
    let mut client = connect(node.port);
    let elements = |prefix: &str| (0..300).map(|number| format!("{prefix}{number:0100}")).join(" ");
    for key in 0..40 {
        client.call(&format!("SADD s{key} {}; RPUSH l{key} {}", elements(""), elements("")));
        client.call(&format!("ZADD z{key} {}", elements("1 ")));
    }
    until_size(node.port, |bytes| bytes <= LIMIT).await;
    let counts = (0..40).flat_map(|key| client.pipeline(&format!("SCARD s{key}; LLEN l{key}; ZCARD z{key}")));
    let counts = counts.counts_by(|count| count.as_u64().unwrap());
    assert!(counts.len() == 2 && (25..=35).contains(&counts[&300]), "{counts:?}");
}

#[tokio::test]
async fn the_size_after_random_commands_is_that_of_a_new_count() {
    let mut node = RedisNode::start(&[("CAUSEWAY_REDIS_CACHE", "all")]).await;
    node.process.until_logged("database 0 is a cache").await;
    let mut generator = Generator::new(Random::seed("cache size"));
    for _ in 0..sized(3, 20) {
        let mut client = node.client();
        for _ in 0..60 {
            client.pipeline(&format!("{}; RESET", generator.commands().join("; ")));
        }
        client.call(&format!("SET large {0}; SET large {0}{0}; HSET h f {0}; HSET h f 1", "v".repeat(20_000)));
        let followed = size(&mut client);
        // The crash also shows that these writes need no sync to survive it.
        node.process.crash();
        node.process = node.launch.start_ready().await;
        until_size(node.port, |counted| counted == followed).await;
    }
}

#[tokio::test]
async fn limit_and_policy_are_those_of_the_selected_database() {
    let node = RedisNode::start(&SMALL_CACHE).await;
    for (database, limit, policy) in [(0, "0", "noeviction"), (1, "1048576", "allkeys-lru")] {
        let mut client = node.client();
        client.call(&format!("SELECT {database}; SET a 1; GET a; GET a; GET b"));
        let fields = info(&mut client, "INFO memory");
        assert_eq!([&fields["maxmemory"], &fields["maxmemory_policy"]], [limit, policy]);
        assert_eq!(client.call("CONFIG GET maxmemory*"), json!(["maxmemory", limit, "maxmemory-policy", policy]));
    }
    let expected = json!({
        "databases": [1], "differing": [], "bytes": 6, "max_bytes": LIMIT, "hits": 2, "misses": 1, "evicted_keys": 0
    });
    node.process.api.until_status(|status| status["caches"] == expected).await;
    assert_eq!(node.process.api.metric("causeway_redis_cache_hits_total").await, Some(2.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_evicted_until_all_members_have_the_cache() {
    let (mut cluster, ports) =
        cluster_with(|id, launch| if id < 2 { with_all(launch, &SMALL_CACHE) } else { launch }).await;
    let mut client = connect(ports[0]);
    write(&mut client, 0..1_500);
    cluster.until_converged().await;
    assert_eq!(cluster.api(0).status().await["caches"]["differing"], json!([1]));
    assert_eq!(client.call("DBSIZE"), 1_500);

    cluster.launches[2] = with_all(cluster.launches[2].clone(), &SMALL_CACHE);
    cluster.restart(2).await;
    for port in ports {
        until_size(port, |bytes| (LIMIT / 10 * 8..=LIMIT).contains(&bytes)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_partitioned_evicts_and_a_concurrent_write_survives() {
    let (mut cluster, ports) = cluster(&SMALL_CACHE).await;
    assert_eq!(connect(ports[0]).call("SET both old; SET unused old; WAIT 2 0"), 2);
    until_caches_are_remembered(&cluster, ports[0]).await;
    cluster.isolate(2);
    cluster.restart(2).await;
    let mut lonely = connect(ports[2]);
    write(&mut lonely, 0..3_000);
    until_size(ports[2], |bytes| bytes <= LIMIT).await;
    assert_eq!(lonely.call("EXISTS both unused"), 0);
    lonely.call(&format!("DEL {}", (0..3_000).map(|number| format!("k{number:05}")).join(" ")));
    // With this limit, no node evicts while it catches up.
    cluster.launches[0] = cluster.launches[0].clone().with("CAUSEWAY_REDIS_CACHE_MAX_BYTES", "1GiB");
    cluster.restart(0).await;
    connect(ports[0]).call("SET both new; WAIT 1 0");
    cluster.heal();
    cluster.until_converged().await;
    for port in ports {
        connect(port).expect("MGET both unused", json!([["new", null]]));
    }
}

#[tokio::test]
async fn expired_keys_free_capacity_before_any_other_goes() {
    let node = RedisNode::start(&SMALL_CACHE).await;
    let mut client = connect(node.port);
    let value = "v".repeat(VALUE_BYTES);
    write(&mut client, 0..440);
    for round in 0..30 {
        // Some short-lived keys sort before the live keys, and some after them. Some are hashes, whose bytes are in their elements.
        let short_lived = |number| match round % 3 {
            0 => format!("SET a{round}-{number} {value} PX 1"),
            1 => format!("SET z{round}-{number} {value} PX 1"),
            _ => format!("HSET z{round}-{number} field {value}; PEXPIRE z{round}-{number} 1"),
        };
        client.call(&(0..100).map(short_lived).join("; "));
        let now_ms = client.time_ms();
        client.until_after(now_ms + 50).await;
    }
    until_size(node.port, |bytes| bytes <= LIMIT).await;
    assert_eq!((client.call("DBSIZE"), evicted_keys(&mut client)), (json!(440), 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_evict_while_they_catch_up() {
    let (cluster, ports) = cluster(&SMALL_CACHE).await;
    cluster.isolate(2);
    write(&mut connect(ports[0]), 0..700);
    write(&mut connect(ports[2]), 700..1_400);
    assert_eq!(ports.map(|port| evicted_keys(&mut connect(port))), [0; 3], "each side is below the limit");
    cluster.heal();
    cluster.until_converged().await;
    for port in ports {
        until_size(port, |bytes| (1..=LIMIT).contains(&bytes)).await;
        assert!(evicted_keys(&mut connect(port)) > 0);
    }
    cluster.until_converged().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_two_nodes_evict_counts_once() {
    let (cluster, ports) = cluster(&SMALL_CACHE).await;
    write(&mut connect(ports[0]), 0..1_000);
    cluster.until_converged().await;
    cluster.isolate(2);
    for (port, numbers) in [(ports[0], 1_000..1_300), (ports[2], 1_300..1_600)] {
        write(&mut connect(port), numbers);
        until_size(port, |bytes| bytes <= LIMIT).await;
    }
    cluster.heal();
    cluster.until_converged().await;
    for port in ports {
        let all_keys = async || {
            let mut client = connect(port);
            evicted_keys(&mut client) + client.call("DBSIZE").as_u64().unwrap() as usize
        };
        until_done(all_keys, |keys| *keys == 1_600).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_limit_counts_and_a_large_eviction_is_logged() {
    let (mut cluster, ports) = cluster(&[CACHE]).await;
    write(&mut connect(ports[0]), 0..3_000);
    cluster.until_converged().await;
    for node in 0..3 {
        cluster.launches[node] = with_all(cluster.launches[node].clone(), &SMALL_CACHE);
    }
    // The node must remember the limits of its peers.
    cluster.isolate(0);
    cluster.restart(0).await;
    until_size(ports[0], |bytes| bytes == 3_000 << 10).await;
    connect(ports[0]).expect("CONFIG GET maxmemory; DBSIZE", json!([["maxmemory", "1073741824"], 3_000]));
    cluster.heal();
    let difference = "CAUSEWAY_REDIS_CACHE_MAX_BYTES differs: 1048576 at node 0; 1073741824 at nodes 1";
    cluster.api(0).until_finding_says("settings-differ", difference).await;
    cluster.nodes[0].until_finding_logged("settings-differ", 1).await;

    cluster.isolate(0);
    cluster.restart(1).await;
    cluster.restart(2).await;
    cluster.heal();
    cluster.nodes[0].until_logged("% of their keys are evicted").await;
    cluster.nodes[0].until_logged("the caches are within their limit again").await;
    cluster.api(0).until_finding("cache-excess").await;
    cluster.nodes[0].until_logged("resolved: CAUSEWAY_REDIS_CACHE_MAX_BYTES differs").await;
    cluster.until_converged().await;
    for node in 0..3 {
        cluster.restart(node).await;
    }
    cluster.api(0).until_no_finding("cache-excess").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_of_a_node_without_the_cache_stay_although_the_evicting_node_cannot_hear_it() {
    let (mut cluster, ports) = cluster(&SMALL_CACHE).await;
    until_caches_are_remembered(&cluster, ports[0]).await;
    [(0, 2), (2, 0)].iter().for_each(|link| cluster.links[link].cut());
    cluster.launches[2] = cluster.launches[2].clone().with("CAUSEWAY_REDIS_CACHE", "");
    cluster.restart(2).await;
    write(&mut connect(ports[2]), 0..3_000);
    for restarts in [false, true] {
        if restarts {
            cluster.restart(0).await;
        }
        cluster.until_converged().await;
        assert_eq!(cluster.api(0).status().await["caches"]["differing"], json!([1]));
        assert_eq!(connect(ports[0]).call("DBSIZE"), 3_000);
    }

    cluster.launches[2] = with_all(cluster.launches[2].clone(), &SMALL_CACHE);
    cluster.restart(2).await;
    until_size(ports[2], |bytes| (1..=LIMIT / 10 * 11).contains(&bytes)).await;
}

/// If each refused write first waited for disk space, the test would time out.
#[tokio::test(flavor = "multi_thread")]
async fn writes_are_refused_at_once_while_a_peer_is_at_its_disk_reserve() {
    let (mut cluster, ports) = cluster(&[CACHE]).await;
    let mut client = connect(ports[0]);
    cluster.nodes.remove(2).kill();
    let full = start_with_full_disk(&cluster.launches[2]).await;
    let first_reply = async || client.pipeline("SET k 1").pop().filter(|reply| reply != "+OK");
    assert_error(&until(first_reply, async || full.log()).await, "OOM");
    let mut refusals = 0;
    let is_refused_often = async || {
        client.expect_error("SET k 1", "OOM");
        refusals += 1;
        (refusals == 30).then_some(())
    };
    until(is_refused_often, async || "the writes hang".into()).await;
    client.expect("DEL missing; SELECT 0; SET session 1; SELECT 1", json!([0, "+OK", "+OK", "+OK"]));

    full.kill();
    cluster.put_back(2).await;
    until(async || (client.pipeline("SET k 1") == ["+OK"]).then_some(()), async || "no room comes back".into()).await;
}

#[tokio::test]
async fn copy_into_a_smaller_cache_says_that_keys_were_evicted() {
    let source = RedisNode::start(&[CACHE]).await;
    let target = RedisNode::start(&SMALL_CACHE).await;
    write(&mut source.client(), 0..10);
    assert!(!copy(source.port, target.port).printed().contains("evicted"));
    write(&mut connect(source.port), 0..3_000);
    let summary = copy(source.port, target.port).printed();
    let (_, evicted) = summary.split_once("TO is a full cache, and has evicted ").expect(&summary);
    let evicted: usize = evicted.split(' ').next().unwrap().parse().unwrap();
    assert!((1_000..=evicted_keys(&mut connect(target.port))).contains(&evicted), "{summary}");
}

#[tokio::test]
async fn reads_with_no_touch_keep_no_key_but_touch_does() {
    let node = RedisNode::start(&SMALL_CACHE).await;
    let mut client = connect(node.port);
    client.call("CLIENT NO-TOUCH ON");
    for first in (0..4_096).step_by(16) {
        write(&mut client, first..first + 16);
        client.call("GET k00000; TOUCH k00001");
    }
    until_size(node.port, |bytes| bytes <= LIMIT).await;
    client.expect("EXISTS k00000; EXISTS k00001", json!([0, 1]));
}

#[tokio::test]
async fn a_context_names_a_cache_write_only_if_the_request_reads_a_cache() {
    let node = RedisNode::start(&[CACHE]).await;
    let (api, mut client) = (&node.process.api, connect(node.port));
    let written = api.set("session", "1").await.context();
    client.call("SET k 1");
    for path in ["/read?key=session", "/keys?prefix=s"] {
        assert_eq!(api.get(path).await.context(), written);
    }
    let with_cache = api.get("/read?key=db1/k").await.context();
    assert_ne!(with_cache, written);
    assert_eq!(api.get("/keys").await.context(), with_cache);
    let next = send_ok(api.request(Method::GET, "/read?key=session").header("Causal-Context", &with_cache)).await;
    assert_eq!(next.context(), with_cache);
}

#[tokio::test(flavor = "multi_thread")]
async fn ordered_writes_follow_cache_writes_of_any_node() {
    let nodes = OrderedNodes::start(&[ALL, MAJORITY, CACHE]).await;
    let mut clients = nodes.ports.map(Client::connect);
    for id in 1..=30 {
        assert_eq!(clients[id % 3].call(&format!("SELECT 1; SET k {id}; SELECT 0; INCR id")), id);
    }
    nodes.cluster.until_converged().await;
}
