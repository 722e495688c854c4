//! A cluster with an ordered, a cache and a local database is upgraded node by node, while clients use all three.

use std::time::Duration;

use causeway_testkit::Random;
use causeway_testkit::redis::caches::{self, CACHE, until_size};
use causeway_testkit::redis::histories::{Histories, RandomClients};
use causeway_testkit::redis::ordered::{MAJORITY, until_primary_among};
use causeway_testkit::redis::{BusyClient, Client};
use serde_json::json;

use super::{NODES, old_cluster};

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
