//! Expired values wait for every member, unless the disk is low. No fault of one member stops eviction.

use std::time::{Duration, SystemTime};

use causeway_testkit::redis::caches::{self, CACHE};
use causeway_testkit::redis::{Client, expect_everywhere};
use causeway_testkit::usage::memory;
use causeway_testkit::{Link, until_cluster_time, until_reaping_ran};
use itertools::Itertools;
use serde_json::{Value, json};

use super::{DAY, Outage, RETURNING, SHORT_WAIT};

const LIMIT: usize = 1 << 20;

/// A fault of node 0, which would evict first.
#[derive(Clone, Copy, PartialEq)]
enum Fault {
    Dead,
    Frozen,
    Full,
    CannotCall,
    CannotBeCalled,
}

async fn survives(fault: Fault) {
    let settings = [SHORT_WAIT, CACHE, ("CAUSEWAY_REDIS_CACHE_MAX_BYTES", "1MiB")];
    let mut outage = Outage::start(&settings).await;
    outage.client(1).call("SET string ann EX 60; HSET hash name ann; EXPIRE hash 60");
    outage.cluster.until_converged().await;
    match fault {
        Fault::Dead => outage.cluster.nodes[0].crash(),
        Fault::Frozen => outage.cluster.nodes[0].freeze().await,
        Fault::Full => {
            outage.fill_disk(0).await;
            outage.client(1).call("SET no-room for-this EX 60");
        }
        Fault::CannotCall => {
            outage.links_from(0).for_each(Link::cut);
            outage.client(0).call("SET never arrives");
        }
        Fault::CannotBeCalled => {
            outage.links_to(0).for_each(Link::cut);
            outage.client(1).call("SET string bob EX 60");
        }
    }
    outage.clocks.set_all(2 * DAY);
    let api = outage.cluster.api(1).clone();
    if fault == Fault::Full {
        api.until_metric("causeway_keys", |keys| keys == 0.0).await;
        return;
    }
    api.until_finding_says("expiry-waits", "wait for node 0").await;
    until_reaping_ran(&api).await;
    assert_eq!(api.metric("causeway_keys").await, Some(2.0));

    let mut client = caches::connect(outage.ports[1]);
    let value = "v".repeat(10_000);
    for key in 0..500 {
        client.call(&format!("SET {key} {value}"));
        assert!(caches::size(&mut client) <= LIMIT + LIMIT / 10);
    }
    client.call("FLUSHDB");

    outage.fill_disk(1).await;
    api.until_metric("causeway_keys", |keys| keys == 0.0).await;
    api.until_finding_says("expiry-forced", "without waiting for all members").await;
    api.until_no_finding("expiry-waits").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn only_a_low_disk_ends_the_wait_for_a_dead_member() {
    survives(Fault::Dead).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn only_a_low_disk_ends_the_wait_for_a_frozen_member() {
    survives(Fault::Frozen).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn reaping_goes_on_beside_a_full_member() {
    survives(Fault::Full).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn only_a_low_disk_ends_the_wait_for_a_member_that_cannot_call() {
    survives(Fault::CannotCall).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn only_a_low_disk_ends_the_wait_for_a_member_that_cannot_be_called() {
    survives(Fault::CannotBeCalled).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn renewals_of_every_kind_survive_a_partition_of_nine_days() {
    let outage = Outage::start(&[SHORT_WAIT]).await;
    outage.client(0).call("SET set 1 EX 60; SET expire 1 EX 60; SET persist 1 EX 60; SET gone 1 EX 60; INCRBY n 100");
    outage.cluster.until_converged().await;
    outage.cluster.isolate(2);
    outage.client(0).call("DEL n");
    outage.client(2).call("SET set 1 EX 3000000; EXPIRE expire 3000000; PERSIST persist; INCR n");
    outage.clocks.set_all(9 * DAY);
    outage.cluster.api(0).until_finding_says("expiry-waits", "wait for node 2").await;
    outage.until_majority_has_acted().await;
    let expected = json!([["1", "1", "1", null, "1"]]);
    expect_everywhere(&outage.cluster, outage.ports, "MGET set expire persist gone n", expected).await;
    outage.cluster.api(0).until_metric("causeway_keys", |keys| keys == 4.0).await;
    outage.cluster.api(0).until_no_finding("expiry-waits").await;
}

/// Each round leaves ten times as many expired keys as there are live ones.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime; takes long"]
async fn expired_keys_that_wait_for_a_dead_member_cost_no_memory_and_no_long_scan() {
    const LIVE: usize = 10_000;
    let mut outage = Outage::start(&[SHORT_WAIT, ("CAUSEWAY_MEMORY_BYTES", "256Mi")]).await;
    outage.cluster.nodes[2].crash();
    let (mut client, value) = (Client::patient(outage.ports[0]), "v".repeat(200));
    client.call_in_batches("MSET", (0..LIVE).map(|key| format!("live{key} v")));
    let mut resident = Vec::new();
    for round in 1..=8 {
        for batch in &(0..10 * LIVE).chunks(500) {
            client.call(&batch.map(|key| format!("SET expired{round}:{key} {value} EX 3600")).join("; "));
        }
        outage.clocks.set_all(round * DAY);
        until_cluster_time(outage.cluster.api(0), SystemTime::now() + Duration::from_secs((round * DAY) as u64)).await;
        let waiting = round as u64 * 10 * LIVE as u64;
        let counts_all = |body: &Value| {
            let mut findings = body["findings"].as_array().into_iter().flatten();
            findings.any(|finding| finding["kind"] == "expiry-waits" && finding["count"].as_u64() >= Some(waiting))
        };
        outage.cluster.api(0).until_shows("/findings", counts_all).await;
        resident.push(memory(outage.cluster.nodes[0].id()).unwrap().resident);
    }
    let finding = outage.cluster.api(0).until_finding_says("expiry-waits", "MiB wait for node 2").await;
    println!("memory after each round: {resident:?}; {finding}");
    assert!(resident[5..].iter().min() < Some(&(resident[2..5].iter().min().unwrap() * 5 / 4)), "{resident:?}");
    let page = client.call("SCAN 0");
    assert!(page[0] != "0" && page[1] == json!([]), "one call passed all expired keys: {page}");
    assert_eq!(client.call("DBSIZE"), LIVE);
}

/// The peer's evictions would arrive only after its backlog.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn node_that_is_behind_evicts_for_its_own_clients() {
    let mut outage = Outage::start(&[CACHE, ("CAUSEWAY_REDIS_CACHE_MAX_BYTES", "1MiB")]).await;
    outage.cluster.nodes[1].crash();
    outage.cluster.nodes[0].crash();
    outage.write_backlog(2);
    outage.cluster.restart(0).await;
    let mut client = caches::connect(outage.ports[0]);
    let value = "v".repeat(10_000);
    for key in 0..300 {
        client.call(&format!("SET {key} {value}"));
        assert!(caches::size(&mut client) <= LIMIT + LIMIT / 10);
    }
    assert_eq!(outage.cluster.api(0).status().await["state"], "catching-up");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn low_disk_removes_although_a_dead_member_keeps_the_group_from_forming() {
    let mut outage = Outage::start(&[SHORT_WAIT]).await;
    outage.cluster.nodes.iter_mut().for_each(|node| node.crash());
    outage
        .cluster
        .launches
        .iter_mut()
        .for_each(|launch| *launch = launch.clone().with("CAUSEWAY_REDIS_ORDERED", "all"));
    outage.restart_majority().await;
    outage.cluster.api(0).write(json!({"values": {"from-http": "1"}, "ttl": 60})).await;
    assert_eq!(outage.client(1).call("SET from-redis 1 EX 60; SET lasting 1; WAIT 1 0"), 1);
    outage.clocks.set_all(2 * DAY);
    outage.cluster.api(0).until_finding_says("expiry-waits", "wait for node 2").await;
    outage.fill_disk(0).await;
    for node in RETURNING {
        outage.cluster.api(node).until_finding_says("group-blocked", "Start node 2").await;
        outage.cluster.api(node).until_metric("causeway_keys", |keys| keys == 1.0).await;
    }
}
