//! A cluster with an ordered, a cache and a local database is upgraded node by node, and goes back, while clients use all three.

use std::time::Duration;

use causeway_testkit::redis::caches::{self, CACHE, until_size};
use causeway_testkit::redis::histories::{Histories, RandomClients};
use causeway_testkit::redis::ordered::{MAJORITY, until_named, until_primary_among};
use causeway_testkit::redis::{BusyClient, Client, expect_everywhere};
use causeway_testkit::{Random, until, until_equal, until_reaping_ran};
use serde_json::json;

use super::{NODES, old_cluster, previous, reversibly, switch};

/// The clients of a history use database 0.
const ORDERED: (&str, &str) = ("CAUSEWAY_REDIS_ORDERED", "0");
const CACHE_BYTES: usize = 1 << 20;
const SMALL_CACHE: (&str, &str) = ("CAUSEWAY_REDIS_CACHE_MAX_BYTES", "1MiB");
/// Keeps the load at the pace of the slowest node. The old release is not optimized, so a new node can write faster than an old
/// one applies, and ordered writes at the old node wait for that backlog. The timeout lets writes go on while a node is down.
const WAIT_FOR_PEERS: &str = "WAIT 2 500";

async fn upgrade_under_load(settings: &[(&str, &str)]) {
    let (mut cluster, ports) = old_cluster(&[settings, &[ORDERED, CACHE, SMALL_CACHE]].concat()).await;
    until_primary_among(&cluster, &[0, 1, 2]).await;
    let histories = Histories::default();
    let clients = RandomClients::paced(&histories, &ports, Random::seed("upgrade"), Duration::from_millis(30));
    let page = "p".repeat(20_000);
    let mut increments = 0;
    let programs = [None, Some(previous())];
    for step in 0..programs.len() * NODES {
        let node = step % NODES;
        let others = [1, 2].map(|distance| {
            let commands = format!("SELECT 1; SET page-{step}-{distance}-# {page}; DEL stale; SELECT 2; INCR visits");
            BusyClient::start(ports[(node + distance) % NODES], &format!("{commands}; {WAIT_FOR_PEERS}"))
        });
        histories.until_more(10, &ports).await;
        assert!(cluster.nodes.remove(node).terminate().await.success());
        cluster.launches[node] = reversibly(&cluster.launches[node], programs[step / NODES].as_deref());
        cluster.put_back(node).await;
        histories.until_more(10, &ports).await;
        cluster.api(node).until_status(|status| status["caches"]["evicted_keys"].as_u64() > Some(0)).await;
        increments += others.map(|client| client.stop().rounds).iter().sum::<usize>();
    }
    clients.stop();
    for port in ports {
        until_size(port, |bytes| bytes <= CACHE_BYTES).await;
    }
    caches::connect(ports[0]).call("SET last page");
    cluster.until_converged().await;
    assert_eq!(histories.finish(&ports).await, []);
    for port in ports {
        let expected = json!(["+OK", "page", "+OK", increments.to_string()]);
        Client::connect(port).expect("SELECT 1; GET last; SELECT 2; GET visits", expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn all_databases_keep_their_promises_with_the_majority_setting() {
    upgrade_under_load(&[MAJORITY]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn all_databases_keep_their_promises_without_it() {
    upgrade_under_load(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn previous_release_reads_removed_tombstones_and_a_postponed_clean_up() {
    let (mut cluster, ports) = old_cluster(&[CACHE]).await;
    switch(&mut cluster, 0, None).await;
    switch(&mut cluster, 1, None).await;
    Client::connect(ports[0]).call("INCR gone; HINCRBY cart gone 1; HSET cart kept 1; SELECT 1; SET page 1; WAIT 2 0");
    Client::connect(ports[1]).call("DEL gone; HDEL cart gone; WAIT 2 0");
    until_reaping_ran(cluster.api(1)).await;
    cluster.until_converged().await;

    cluster.isolate(2);
    cluster.wipe(0);
    cluster.restart(0).await;
    until_equal(&[cluster.api(0), cluster.api(1)], 1).await;
    caches::connect(ports[2]).call("SET price 10");
    caches::connect(ports[0]).call("DEL price");
    switch(&mut cluster, 0, Some(&previous())).await;
    switch(&mut cluster, 1, Some(&previous())).await;
    cluster.heal();
    let is_clean = async || caches::connect(ports[2]).call("GET price").is_null().then_some(());
    until(is_clean, async || "the stale value stays".into()).await;
    expect_everywhere(&cluster, ports, "GET gone; HGETALL cart", json!([null, ["kept", "1"]])).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn watch_of_a_packed_counter_works_with_a_primary_of_either_release() {
    /// From so many terms on, the nodes pack the counter shards of a key.
    const PACKED_TERMS: usize = 5;
    let (mut cluster, ports) = old_cluster(&[ORDERED, MAJORITY]).await;
    switch(&mut cluster, 0, None).await;
    let mut has_led = [false; 2];
    for term in 1..=30 {
        let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
        Client::connect(ports[primary]).call("INCR n");
        cluster.until_converged().await;
        for mut client in ports.map(Client::connect) {
            client.call("WATCH n");
            assert_eq!(client.call("MULTI; SET other 1; EXEC"), json!(["+OK"]));
        }
        has_led[usize::from(primary == 0)] |= term >= PACKED_TERMS;
        if has_led == [true; 2] {
            return;
        }
        cluster.api(primary).set_draining(true).await;
        until_named(&cluster.nodes[primary], |next| next != primary).await;
        cluster.api(primary).set_draining(false).await;
    }
    panic!("one of the releases never had the primary");
}
