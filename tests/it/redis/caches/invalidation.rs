//! In a cache, a delete also takes the writes that it did not know of.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use causeway_testkit::redis::caches::{CACHE, connect};
use causeway_testkit::redis::{Client, SHORT_LOG, cluster, cluster_with, heal_by_state_transfer, is_error, with_all};
use causeway_testkit::{Cluster, Random, sized, until, until_done};
use serde_json::{Value, json};

/// Writes one key of each kind that has rules of its own.
const STALE_WRITES: &str = "SET price 10; INCR hits; HSET cart pear 1; HINCRBY cart sum 5; RPUSH log x; PFADD seen x";

/// Ends all partitions, and waits until each node has exactly these keys in its cache.
async fn until_keys(cluster: &Cluster, ports: &[u16], keys: Value) {
    cluster.heal();
    for port in ports {
        let found = || connect(*port).call("KEYS *");
        until(async || (found() == keys).then_some(()), async || format!("the cache has {}", found())).await;
    }
    cluster.until_converged().await;
    for port in ports {
        assert_eq!(connect(*port).call("KEYS *"), keys);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_takes_concurrent_writes_only_in_a_cache() {
    let (cluster, ports) = cluster(&[CACHE]).await;
    connect(ports[0]).call("HSET cart apple 1; SET expired 1; SET renamed 1; SET rewritten old; WAIT 2 0");
    cluster.isolate(2);
    connect(ports[2]).call(&format!("{STALE_WRITES}; SET expired 2; SET renamed 2; SELECT 0; SET price 10"));
    let mut client = connect(ports[0]);
    client.expect(
        "DEL price seen; GETDEL hits; UNLINK cart; EVAL return\tredis.call('DEL','log') 0",
        json!([0, null, 1, 0]),
    );
    client
        .call("EXPIRE expired 0; RENAME renamed other; DEL rewritten; SET rewritten old EX 1000; SELECT 0; DEL price");
    until_keys(&cluster, &ports, json!(["expired", "other", "renamed", "rewritten"])).await;
    assert_eq!(client.call("GET price"), "10");
    assert!(cluster.api(2).metric("causeway_redis_cache_stale_keys_total").await >= Some(5.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn flush_takes_concurrent_writes_and_no_later_ones() {
    for flush in ["FLUSHDB", "FLUSHALL", "MULTI; FLUSHDB; EXEC"] {
        let (cluster, ports) = cluster(&[CACHE]).await;
        let mut client = connect(ports[0]);
        // These take several ops of a flush.
        client.call_in_batches("MSET", (0..1_500).map(|key| format!("old{key} 1")));
        cluster.until_converged().await;
        cluster.isolate(2);
        let mut there = connect(ports[2]);
        there.call(&format!("{STALE_WRITES}; SET old0 2; SELECT 2; SET session 1; SELECT 1"));
        there.call_in_batches("MSET", (0..1_000).map(|key| format!("stale{key} 1")));
        client.call(&format!("{flush}; SET later 1"));
        until_keys(&cluster, &ports, json!(["later"])).await;
        assert_eq!(client.call("SELECT 2; GET session"), "1");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_that_comes_with_a_state_takes_concurrent_writes() {
    let (cluster, ports) = cluster(&[CACHE, SHORT_LOG]).await;
    cluster.isolate(2);
    connect(ports[2]).call(&format!("{STALE_WRITES}; SELECT 0; SET session 1"));
    connect(ports[0]).call("DEL price hits cart log seen; SET fresh 1");
    heal_by_state_transfer(&cluster).await;
    until_keys(&cluster, &ports, json!(["fresh"])).await;
    assert_eq!(Client::connect(ports[0]).call("GET session"), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_at_a_node_that_is_catching_up_counts() {
    let (mut cluster, ports) = cluster(&[CACHE]).await;
    connect(ports[0]).call("SET price 10; SET kept 1; WAIT 2 0");
    cluster.wipe(2);
    // The new node has answers from its peers, but none of their ops.
    [(0, 2), (1, 2)].iter().for_each(|link| cluster.links[link].cut());
    cluster.nodes[2] = cluster.launches[2].start_ready().await;
    cluster.api(2).until_status(|status| status["caches"]["databases"] == json!([1])).await;
    assert_eq!(connect(ports[2]).call("DEL price"), 0);
    until_keys(&cluster, &ports, json!(["kept"])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_takes_only_what_it_has_seen_while_a_member_lacks_the_cache() {
    let (cluster, ports) = cluster_with(|id, launch| if id == 1 { launch } else { with_all(launch, &[CACHE]) }).await;
    cluster.isolate(2);
    connect(ports[2]).call("SET price 10");
    connect(ports[0]).call("DEL price; FLUSHDB");
    until_keys(&cluster, &ports, json!(["price"])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_waits_for_the_clean_up() {
    let (mut cluster, ports) = cluster(&[CACHE]).await;
    cluster.isolate(2);
    connect(ports[2]).call(STALE_WRITES);
    connect(ports[0]).call("DEL price; FLUSHDB; WAIT 1 0");
    // The peers get the writes of node 2, but it does not get their deletes.
    [(2, 0), (2, 1)].iter().for_each(|link| cluster.links[link].heal());
    let api = cluster.api(2);
    api.set_draining(true).await;
    let progress = async || api.get("/draining").await.json()["drain"].clone();
    let waits = async || Some(progress().await).filter(|drain| drain["writes_under_way"] == 1);
    assert_eq!(until(waits, async || progress().await.to_string()).await["done"], false);

    cluster.heal();
    cluster.nodes[2].drain();
    cluster.nodes.remove(2).kill();
    for port in &ports[..2] {
        assert_eq!(connect(*port).call("DBSIZE"), 0);
    }
}

/// The version of each key at the program's source of truth. Its lock makes a client's read and fill, or change and delete, one step.
struct SourceOfTruth {
    versions: Vec<Mutex<u64>>,
    requests: AtomicU64,
    hits: AtomicU64,
    has_ended: AtomicBool,
}

impl SourceOfTruth {
    const KEYS: usize = 64;
    const MAX_ATTEMPTS: usize = 3_000;
    const RETRY_PAUSE: Duration = Duration::from_millis(10);

    fn serve(&self, port: u16) {
        let mut random = Random::new(u64::from(port) + self.requests.load(Relaxed));
        let mut connection: Option<Client> = None;
        // Repeats a command until the node has answered it.
        let mut call = |command: &str| {
            for _ in 0..Self::MAX_ATTEMPTS {
                let connected = || {
                    let mut client = Client::try_connect(port).ok()?;
                    (client.try_call("SELECT 1").ok()? == "+OK").then_some(client)
                };
                connection = connection.take().or_else(connected);
                match connection.as_mut().map(|client| client.try_call(command)) {
                    Some(Ok(reply)) if !is_error(&reply) => return reply,
                    _ => connection = None,
                }
                std::thread::sleep(Self::RETRY_PAUSE);
            }
            panic!("the node at port {port} does not answer {command}");
        };
        while !self.has_ended.load(Relaxed) {
            let key = random.number() as usize % Self::KEYS;
            let mut version = self.versions[key].lock().unwrap();
            if random.number().is_multiple_of(10) {
                *version += 1;
                call(&format!("DEL k{key}"));
            } else if call(&format!("GET k{key}")).is_null() {
                call(&format!("SET k{key} {version}"));
            } else {
                self.hits.fetch_add(1, Relaxed);
            }
            self.requests.fetch_add(1, Relaxed);
        }
    }

    /// Runs a client at each node for as long as `phase` takes.
    async fn serve_during(self: &Arc<Self>, ports: [u16; 3], phase: impl Future<Output = ()>) {
        self.has_ended.store(false, Relaxed);
        let clients = ports.map(|port| {
            let source = self.clone();
            std::thread::spawn(move || source.serve(port))
        });
        phase.await;
        self.has_ended.store(true, Relaxed);
        clients.into_iter().for_each(|client| client.join().unwrap());
    }

    async fn until_more_requests(&self, count: u64) {
        let wanted = self.requests.load(Relaxed) + count;
        until_done(async || self.requests.load(Relaxed), |made| *made >= wanted).await;
    }

    fn stale_keys(&self, port: u16) -> Vec<usize> {
        let mut client = connect(port);
        let is_stale = |key: &usize| {
            let cached = client.call(&format!("GET k{key}"));
            !cached.is_null() && cached != self.versions[*key].lock().unwrap().to_string()
        };
        (0..Self::KEYS).filter(is_stale).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_value_outlasts_its_last_delete_through_partitions_kills_and_state_transfers() {
    let (mut cluster, ports) = cluster(&[CACHE, SHORT_LOG]).await;
    let source = Arc::new(SourceOfTruth {
        versions: (0..SourceOfTruth::KEYS).map(|_| Mutex::new(0)).collect(),
        requests: 0.into(),
        hits: 0.into(),
        has_ended: false.into(),
    });
    source.serve_during(ports, source.until_more_requests(sized(2_000, 100_000) as u64)).await;
    println!("without faults, {} of {} requests hit", source.hits.load(Relaxed), source.requests.load(Relaxed));
    for round in 0..sized(3, 12) {
        let faults = async {
            cluster.isolate(round % 3);
            source.until_more_requests(1_000).await;
            cluster.restart((round + round / 3) % 3).await;
            source.until_more_requests(1_000).await;
        };
        // The clients pause before the nodes meet, because further deletes would remove stale values by chance.
        source.serve_during(ports, faults).await;
        if round % 3 == 2 {
            heal_by_state_transfer(&cluster).await;
        }
        cluster.heal();
        cluster.until_converged().await;
        for port in ports {
            let is_fresh = async || source.stale_keys(port).is_empty().then_some(());
            until(is_fresh, async || format!("stale keys in round {round}: {:?}", source.stale_keys(port))).await;
        }
    }
}
