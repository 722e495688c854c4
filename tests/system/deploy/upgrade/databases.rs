//! A cluster with an ordered, a cache and a local database is upgraded node by node, while clients use all three.

use std::time::Duration;

use causeway_testkit::redis::caches::{self, CACHE, until_size};
use causeway_testkit::redis::histories::{Histories, RandomClients};
use causeway_testkit::redis::ordered::{MAJORITY, until_primary_among};
use causeway_testkit::redis::{BusyClient, Client, expect_everywhere};
use causeway_testkit::{Random, until};
use serde_json::json;

use super::{NODES, expect_refused_downgrade, format_of, old_cluster, previous, switch};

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
    for node in 0..NODES {
        let others = [1, 2].map(|distance| {
            let commands = format!("SELECT 1; SET page-{node}-{distance}-# {page}; SELECT 2; INCR visits");
            BusyClient::start(ports[(node + distance) % NODES], &format!("{commands}; {WAIT_FOR_PEERS}"))
        });
        histories.until_more(10, &ports).await;
        assert!(cluster.nodes.remove(node).terminate().await.success());
        cluster.launches[node] = cluster.launches[node].clone().of(None);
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
async fn invalidations_and_archives_wait_for_the_last_node() {
    let (mut cluster, ports) = old_cluster(&[CACHE]).await;
    switch(&mut cluster, 1, None).await;
    for _ in 0..8 {
        switch(&mut cluster, 0, None).await;
        Client::connect(ports[0]).call("INCR visits; INCR gone; WAIT 2 0");
    }
    caches::connect(ports[1]).call("SET page 1; DEL page missing; FLUSHDB; SELECT 0; DEL gone; WAIT 2 0");
    switch(&mut cluster, 0, Some(&previous())).await;
    expect_everywhere(&cluster, ports, "MGET visits gone", json!([["8", null]])).await;

    switch(&mut cluster, 0, None).await;
    switch(&mut cluster, 2, None).await;
    // The answers to this write tell the node the versions of its peers.
    caches::connect(ports[0]).call("SET page 1; WAIT 2 0");
    cluster.cut_off(2);
    caches::connect(ports[2]).call("SET price 10");
    caches::connect(ports[0]).call("DEL price; SELECT 0; INCR visits");
    cluster.heal();
    let cleaned =
        async || (cluster.api(2).metric("causeway_redis_cache_stale_keys_total").await > Some(0.0)).then_some(());
    until(cleaned, async || "the stale value stays".into()).await;
    expect_everywhere(&cluster, ports, "GET visits; SELECT 1; GET price", json!(["9", "+OK", null])).await;
    assert!(cluster.nodes.remove(0).terminate().await.success());
    assert_eq!(format_of(&cluster.launches[0], 0), 11);
    expect_refused_downgrade(&cluster.launches[0], 11, 10).await;
}
