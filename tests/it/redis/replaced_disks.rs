//! A node whose disk is wiped or restored while another member is unreachable.

use causeway_testkit::redis::caches::{CACHE, connect};
use causeway_testkit::redis::{Client, SHORT_LOG, SHORT_LOG_BYTES, cluster, cluster_with, expect_everywhere, with_all};
use causeway_testkit::{Cluster, back_up, restore, until, until_equal, until_reaping_ran};
use serde_json::{Value, json};

/// Leaves only the links between two nodes, and waits until these have the same ops.
async fn meet(cluster: &Cluster, one: usize, other: usize) {
    cluster.isolate(3 - one - other);
    [(one, other), (other, one)].iter().for_each(|link| cluster.links[link].heal());
    until_equal(&[cluster.api(one), cluster.api(other)], 1).await;
}

/// Wipes node 0 while node 2 is unreachable, and lets it catch up from node 1.
async fn wipe_beside_an_absent_member(cluster: &mut Cluster) {
    cluster.isolate(2);
    cluster.wipe(0);
    cluster.restart(0).await;
    meet(cluster, 0, 1).await;
}

async fn until_cache_replies(port: u16, commands: &str, expected: Value) {
    let reply = || connect(port).call(commands);
    until(async || (reply() == expected).then_some(()), async || format!("{commands} gives {}", reply())).await;
}

async fn check_disputed_cache(gets_state: bool) {
    let settings: [&[_]; 3] = [&[SHORT_LOG, CACHE], &[SHORT_LOG, CACHE], &[SHORT_LOG]];
    let (mut cluster, ports) = cluster_with(|id, launch| with_all(launch, settings[id as usize])).await;
    connect(ports[0]).call_in_batches("MSET", (0..100).map(|key| format!("k{key} 1")));
    if gets_state {
        let filler = "f".repeat(256 << 10);
        (0..28).for_each(|_| drop(Client::connect(ports[0]).call(&format!("SET filler {filler}; WAIT 2 0"))));
        cluster.api(1).until_trimmed(SHORT_LOG_BYTES).await;
    }
    cluster.until_converged().await;
    wipe_beside_an_absent_member(&mut cluster).await;
    until_reaping_ran(cluster.api(0)).await;
    assert_eq!(cluster.api(0).metric("causeway_state_transfer_adoptions_total").await > Some(0.0), gets_state);
    expect_everywhere(&cluster, ports, "SELECT 1; DBSIZE", json!(["+OK", 100])).await;

    // Node 0 has postponed the clean-up of its cache. That must not block a drain.
    cluster.nodes[0].drain();
    assert_eq!(connect(ports[0]).call("DBSIZE"), 100);
    cluster.launches[2] = with_all(cluster.launches[2].clone(), &[CACHE]);
    cluster.restart(2).await;
    until_cache_replies(ports[2], "DBSIZE", json!(0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ops_that_come_back_delete_nothing_until_all_members_name_the_cache() {
    check_disputed_cache(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn state_deletes_nothing_until_all_members_name_the_cache() {
    check_disputed_cache(true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn postponed_clean_up_survives_a_crash_and_runs_once() {
    let (mut cluster, ports) = cluster(&[CACHE]).await;
    connect(ports[0]).call("SET page old; SET text old; WAIT 2 0");
    connect(ports[1]).call("SET kept 1; WAIT 2 0");
    wipe_beside_an_absent_member(&mut cluster).await;
    assert_eq!(connect(ports[0]).call("APPEND text er"), 5);
    cluster.restart(0).await;
    cluster.heal();
    until_cache_replies(ports[2], "KEYS *", json!(["kept"])).await;

    connect(ports[0]).call("SET page new; WAIT 2 0");
    cluster.restart(0).await;
    until_reaping_ran(cluster.api(0)).await;
    expect_everywhere(&cluster, ports, "SELECT 1; KEYS *", json!(["+OK", ["kept", "page"]])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_disk_does_not_vouch_for_the_increments_of_the_old_one() {
    let (mut cluster, ports) = cluster(&[]).await;
    Client::connect(ports[1]).call("INCRBY n 100; HINCRBY h f 100; ZINCRBY z 100 m; WAIT 2 0");
    cluster.isolate(1);
    Client::connect(ports[1]).call("INCR n; HINCRBY h f 1; ZINCRBY z 1 m");
    Client::connect(ports[0]).call("GETDEL n; HDEL h f; ZREM z m; WAIT 1 0");
    meet(&cluster, 1, 2).await;
    cluster.cut_all();
    cluster.wipe(1);
    // Breaks the connections, or the healed link would still deliver the last push of the old process.
    cluster.links[&(1, 0)].break_connections();
    cluster.restart(1).await;
    meet(&cluster, 0, 1).await;
    until_reaping_ran(cluster.api(0)).await;
    expect_everywhere(&cluster, ports, "GET n; HGET h f; ZSCORE z m", json!(["1", "1", "1"])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_at_a_restored_node_wins_against_a_member_that_it_has_not_heard() {
    for meets_a_peer in [true, false] {
        let (mut cluster, ports) = cluster(&[CACHE]).await;
        Client::connect(ports[1]).call("SET session 1; WAIT 2 0");
        let backup = cluster.directory.path().join("backup");
        back_up(cluster.launches[0].port, &backup);
        cluster.cut_all();
        cluster.wipe(0);
        restore(&backup, &cluster.launches[0].data_dir(0), 0).printed();
        cluster.restart(0).await;
        if meets_a_peer {
            Client::connect(ports[1]).call("SET session 2");
            meet(&cluster, 0, 1).await;
        }
        connect(ports[2]).call("SET price 10; SET kept 1");
        connect(ports[0]).call("DEL price");
        cluster.heal();
        for port in ports {
            until_cache_replies(port, "KEYS *", json!(["kept"])).await;
        }
    }
}
