//! `causeway copy` with servers that restart, fail over, fall behind, or share an address.

use std::time::Duration;

use causeway_testkit::redis::copy::{
    assert_stale, copy, end_following, follow, linked_cluster, until_copied, until_following, until_source_is_refused,
    url,
};
use causeway_testkit::redis::{
    ACTIVE_ACTIVE, Client, RealRedis, RedisNode, assert_same_contents, clients, contents_of, fill,
};
use causeway_testkit::{Clocks, Link, RunningCommand, until};

use super::servers::{FREQUENT_PINGS, ReplicatedRedis, RoundRobin};

/// Starts a plain copy whose source is so far away that the scan of [`MANY_KEYS`] takes many seconds.
async fn slow_copy(from: u16, to: u16, options: &[&str]) -> (RunningCommand, Link) {
    let link = Link::distant(from, Duration::from_millis(100)).await;
    (RunningCommand::start(&[&["copy", &url(link.port), &url(to)], options].concat()), link)
}

const MANY_KEYS: usize = 40_000;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2"]
async fn replica_whose_master_loses_keys_does_not_take_them_from_the_target() {
    for has_snapshot in [false, true] {
        let (mut from, to) = tokio::join!(ReplicatedRedis::start(&[]), RealRedis::start(&[]));
        if has_snapshot {
            from.master.client().call("SET saved v; SAVE");
        }
        from.master.client().call("SET k v");
        let command = follow(&[&url(from.replica.port), &url(to.port)]).await;
        until_copied(to.port, "k", &command).await;
        from.master.restart().await;
        until_source_is_refused(command, to.port, "k").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2"]
async fn plain_copy_fails_if_its_replica_is_emptied() {
    let (mut from, to) = tokio::join!(ReplicatedRedis::start(&FREQUENT_PINGS), RealRedis::start(&[]));
    fill(&mut from.master.client(), "MSET", "k# v", MANY_KEYS);
    from.until_synced().await;
    let (mut command, link) = slow_copy(from.replica.port, to.port, &[]).await;
    let has_begun = async || to.client().call("RANDOMKEY").as_str().filter(|key| key.starts_with('k')).map(drop);
    until(has_begun, async || command.notes()).await;
    link.cut();
    from.master.restart().await;
    from.until_synced().await;
    link.heal();
    let run = command.ended().await;
    assert!(run.code == Some(1) && run.err.contains("FROM has loaded other data"), "{run:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2"]
async fn failover_of_the_source_is_followed() {
    let (mut from, to) = tokio::join!(ReplicatedRedis::start(&FREQUENT_PINGS), RealRedis::start(&[]));
    let address = Link::to(from.replica.port).await;
    let command = follow(&[&url(address.port), &url(to.port)]).await;
    // FROM is promoted, and then demoted.
    for key in ["promoted", "demoted"] {
        from.fail_over().await;
        from.master.client().call(&format!("SET {key} v"));
        until_copied(to.port, key, &command).await;
    }
    address.lead_to(from.master.port);
    from.master.client().call("SET moved v");
    until_copied(to.port, "moved", &command).await;

    // The master fails, and its address goes to the promoted replica.
    from.master.client().call("CONFIG SET repl-ping-replica-period 9999");
    from.until_synced().await;
    drop(from.master);
    from.replica.client().call("REPLICAOF NO ONE; SET last v");
    address.lead_to(from.replica.port);
    end_following(command).await;
    assert_same_contents(&contents_of(to.port, 0), &contents_of(from.replica.port, 0));
}

/// As with `SENTINEL FAILOVER`, the old master goes on for a while, so it must load all keys from the new one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2"]
async fn new_master_is_followed_unless_it_is_empty() {
    let (from, to) = tokio::join!(ReplicatedRedis::start(&FREQUENT_PINGS), RealRedis::start(&[]));
    fill(&mut from.master.client(), "MSET", "k# v", 1_000);
    from.until_synced().await;
    let command = follow(&[&url(from.master.port), &url(to.port)]).await;
    from.replica.client().call("REPLICAOF NO ONE; SET new v");
    from.master.client().call(&format!("SET lost v; REPLICAOF 127.0.0.1 {}", from.replica.port));
    until_following(&command, "if the failover has lost writes").await;
    assert_same_contents(&contents_of(to.port, 0), &contents_of(from.replica.port, 0));

    let empty = RealRedis::start(&["--repl-diskless-sync-delay", "0"]).await;
    from.master.client().call(&format!("REPLICAOF 127.0.0.1 {}", empty.port));
    until_source_is_refused(command, to.port, "new").await;
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn source_may_get_its_first_replica() {
    let (from, to) = tokio::join!(RealRedis::start(&["--repl-diskless-sync-delay", "0"]), RealRedis::start(&[]));
    let command = follow(&[&url(from.port), &url(to.port)]).await;
    let replica = RealRedis::start(&["--replicaof", "127.0.0.1", &from.port.to_string()]).await;
    from.client().call("SET k v; WAIT 1 0");
    until_copied(replica.port, "k", &command).await;
    assert!(!end_following(command).await.err.contains("again"));
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn source_without_info_is_not_trusted_after_a_lost_connection() {
    let (mut from, to) = tokio::join!(RealRedis::start(&["--rename-command", "INFO", ""]), RealRedis::start(&[]));
    from.client().call("SET k v");
    let mut command = follow(&[&url(from.port), &url(to.port)]).await;
    from.restart().await;
    let run = command.stop().await;
    assert!(run.code == Some(1) && run.err.contains("FROM hides INFO, so it may have restarted"), "{run:?}");
    assert_eq!(to.client().call("GET k"), "v");
}

/// The key has an expiry, so the ending does not count it.
#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn target_that_closes_the_connection_gets_all_keys() {
    let (from, to) = tokio::join!(RealRedis::start(&[]), RealRedis::start(&[]));
    from.client().call("SET first v");
    let command = follow(&[&url(from.port), &url(to.port)]).await;
    to.client().call("CLIENT KILL TYPE normal");
    from.client().call("SELECT 1; SET session v EX 9999");
    end_following(command).await;
    assert_eq!(to.client().call("SELECT 1; GET session"), "v");
}

/// The ending compares the first hundred keys in any case, so the changed key comes after them.
#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn target_that_restarts_from_a_snapshot_gets_the_new_values() {
    let (from, mut to) = tokio::join!(RealRedis::start(&[]), RealRedis::start(&[]));
    fill(&mut from.client(), "MSET", "k# v", 100);
    let command = follow(&[&url(from.port), &url(to.port)]).await;
    for (value, then) in [("old", "SAVE"), ("new", "PING")] {
        from.client().call(&format!("SET changed {value}"));
        until(async || (to.client().call("GET changed") == value).then_some(()), async || command.notes()).await;
        to.client().call(then);
    }
    to.restart().await;
    end_following(command).await;
    assert_eq!(to.client().call("GET changed"), "new");
}

/// The target is idle while the command scans database 1, in which no key matches.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2"]
async fn plain_copy_fails_if_its_target_restarts() {
    let (from, mut to) = tokio::join!(RealRedis::start(&[]), RealRedis::start(&[]));
    let mut client = from.client();
    client.call("SET cart v; SELECT 1");
    fill(&mut client, "MSET", "k# v", MANY_KEYS);
    let (mut command, link) = slow_copy(from.port, to.port, &["--prefix", "cart"]).await;
    let is_scanning = async || clients(&mut to.client(), "CLIENT LIST").iter().find(|it| it["db"] == "1").map(drop);
    until(is_scanning, async || command.notes()).await;
    link.cut();
    to.restart().await;
    link.heal();
    assert!(command.ended().await.failed(3).contains(&to.port.to_string()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2 and haproxy"]
async fn address_of_a_master_and_a_late_replica_is_followed_only_at_the_master() {
    let (from, to) = tokio::join!(ReplicatedRedis::start(&[]), RealRedis::start(&[]));
    from.link.cut();
    let address = RoundRobin::start([from.master.port, from.replica.port]).await;
    let command = follow(&[&url(address.port), &url(to.port)]).await;
    from.master.client().call("SET session v EX 9999");
    end_following(command).await;
    assert_eq!(to.client().call("GET session"), "v");

    let address = RoundRobin::start([from.replica.port, from.master.port]).await;
    let mut command = RunningCommand::start(&["copy", "--follow", &(url(address.port) + "/1"), &url(to.port)]);
    command.until_noted("leads to several servers").await;
    assert_eq!(command.ended().await.code, Some(3));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs haproxy"]
async fn address_of_several_nodes_is_followed() {
    let ((_cluster, ports), to) = tokio::join!(linked_cluster(), RedisNode::start(&[ACTIVE_ACTIVE]));
    let address = RoundRobin::start([ports[0], ports[1]]).await;
    let command = follow(&[&url(address.port), &url(to.port)]).await;
    Client::connect(ports[1]).call("SET k v");
    end_following(command).await;
    assert_eq!(to.client().call("GET k"), "v");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2"]
async fn replica_with_a_silent_link_is_incomplete() {
    let (from, to) = tokio::join!(ReplicatedRedis::start(&[]), RealRedis::start(&[]));
    let mut command = follow(&[&url(from.replica.port), &url(to.port)]).await;
    from.link.cut();
    from.master.client().call("SET last v");
    let run = command.stop().await;
    assert!(run.code == Some(1) && run.out.contains("copy from the master"), "{run:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2"]
async fn plain_copy_of_a_replica_with_a_silent_link_is_incomplete() {
    let (from, to) = tokio::join!(ReplicatedRedis::start(&[]), RealRedis::start(&[]));
    from.link.cut();
    from.master.client().call("SET last v");
    assert_stale(&copy(from.replica.port, to.port), 0, "copy from the master");
}

/// The master pings at its default interval, which is longer than either server lets a connection be idle.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2"]
async fn idle_replica_is_complete_after_a_ping_of_its_master() {
    let impatient = ["--timeout", "3"];
    let (from, to) = tokio::join!(ReplicatedRedis::start(&impatient), RealRedis::start(&impatient));
    let command = follow(&[&url(from.replica.port), &url(to.port)]).await;
    from.master.client().call("SET last v");
    from.until_synced().await;
    println!("{}", end_following(command).await.out);
    assert_eq!(to.client().call("GET last"), "v");
}

#[tokio::test]
#[ignore = "needs libfaketime"]
async fn keys_that_expire_by_a_wrong_clock_of_the_target_are_named() {
    let clocks = Clocks::install();
    let (from, to) = tokio::join!(RedisNode::start(&[]), RedisNode::start_with(|launch| clocks.attach(0, launch)));
    fill(&mut from.client(), "MSET", "k# v", 100);
    let mut command = follow(&[&url(from.port), &url(to.port)]).await;
    from.client().call("SET session v EX 3600; SET lasting v EX 99999");
    until_copied(to.port, "session", &command).await;
    clocks.set(0, 7_200);
    to.client().until_after(from.client().time_ms() + 3_600_000).await;
    for run in [command.stop().await, copy(from.port, to.port)] {
        assert!(run.code == Some(1) && run.err.contains("s ahead of that of FROM"), "{run:?}");
        assert!(run.out.contains("left out 'session'") && !run.out.contains("lasting"), "{run:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs four nodes"]
async fn failover_of_a_node_is_followed() {
    let ((mut cluster, ports), to) = tokio::join!(linked_cluster(), RedisNode::start(&[ACTIVE_ACTIVE]));
    Client::connect(ports[0]).call("SET before v; WAIT 2 0");
    let address = Link::to(ports[0]).await;
    let command = follow(&[&url(address.port), &url(to.port)]).await;
    cluster.wipe(0);
    address.lead_to(ports[1]);
    until_following(&command, "connecting and comparing").await;

    // The first node returns with a new disk.
    cluster.nodes[0] = cluster.launches[0].start_ready().await;
    address.lead_to(ports[0]);
    Client::connect(ports[2]).call("SET after v");
    until_copied(to.port, "after", &command).await;
    end_following(command).await;
    assert_eq!(to.client().call("EXISTS before after"), 2);
}
