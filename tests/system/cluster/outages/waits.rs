//! No fault of one member stops the removal of expired values, or eviction, for good.

use causeway_testkit::redis::caches::{self, CACHE};
use causeway_testkit::redis::start_with_full_disk;
use causeway_testkit::{Link, WORK_TIMEOUT, until_removal_ran, until_within};
use serde_json::json;

use super::{DAY, Outage, RETURNING};

const SHORT_WAITS: [(&str, &str); 2] = [("CAUSEWAY_EXPIRY_WAIT_MS", "3000"), ("CAUSEWAY_EXPIRY_MAX_WAIT_MS", "15000")];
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
    let settings = [SHORT_WAITS[0], SHORT_WAITS[1], CACHE, ("CAUSEWAY_REDIS_CACHE_MAX_BYTES", "1MiB")];
    let mut outage = Outage::start(&settings).await;
    outage.client(1).call("SET string ann EX 60; HSET hash name ann; EXPIRE hash 60");
    outage.cluster.until_converged().await;
    match fault {
        Fault::Dead => outage.cluster.nodes[0].crash(),
        Fault::Frozen => outage.cluster.nodes[0].freeze().await,
        Fault::Full => {
            outage.cluster.nodes[0].crash();
            outage.cluster.nodes[0] = start_with_full_disk(&outage.cluster.launches[0]).await;
            outage.client(1).call("SET no-room for-this EX 60");
        }
        Fault::CannotCall => {
            outage.links_from(0).for_each(Link::cut);
            outage.client(0).call("SET never arrives");
        }
        Fault::CannotBeCalled => outage.links_to(0).for_each(Link::cut),
    }
    outage.clocks.set_all(2 * DAY);
    let api = outage.cluster.api(1);
    if fault == Fault::CannotCall {
        api.until_finding_says("expiry-waits", "writes of node 0").await;
    }
    api.until_metric("causeway_keys", |keys| keys == 0.0).await;
    // The nodes take no writes to caches while they reach a full member.
    if fault != Fault::Full {
        let mut client = caches::connect(outage.ports[1]);
        let value = "v".repeat(10_000);
        for key in 0..500 {
            client.call(&format!("SET {key} {value}"));
            assert!(caches::size(&mut client) <= LIMIT + LIMIT / 10);
        }
    }
    if fault == Fault::CannotCall {
        outage.heal();
        api.until_no_finding("expiry-waits").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn removal_and_eviction_go_on_beside_a_dead_member() {
    survives(Fault::Dead).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn removal_and_eviction_go_on_beside_a_frozen_member() {
    survives(Fault::Frozen).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn removal_goes_on_beside_a_full_member() {
    survives(Fault::Full).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn removal_and_eviction_go_on_beside_a_member_that_cannot_call() {
    survives(Fault::CannotCall).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn removal_and_eviction_go_on_beside_a_member_that_cannot_be_called() {
    survives(Fault::CannotBeCalled).await;
}

/// No process lives as long as the wait for the dead member.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn removal_goes_on_beside_a_dead_member_despite_frequent_restarts() {
    let mut outage = Outage::start(&[("CAUSEWAY_EXPIRY_WAIT_MS", "20000")]).await;
    outage.client(0).call("SET string ann EX 60; WAIT 2 0");
    outage.cluster.nodes[2].crash();
    outage.clocks.set_all(DAY);
    let is_removed = async || {
        outage.crash_majority();
        outage.restart_majority().await;
        until_removal_ran(outage.cluster.api(0)).await;
        (outage.cluster.api(0).metric("causeway_keys").await == Some(0.0)).then_some(())
    };
    until_within(WORK_TIMEOUT / 4, is_removed, async || "the key stays".into()).await;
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
async fn removal_goes_on_if_a_dead_member_keeps_the_group_from_forming() {
    let mut outage = Outage::start(&SHORT_WAITS).await;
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
    for node in RETURNING {
        outage.cluster.api(node).until_finding_says("group-blocked", "Start node 2").await;
        outage.cluster.api(node).until_metric("causeway_keys", |keys| keys == 1.0).await;
    }
}
