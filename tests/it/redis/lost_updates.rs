//! Concurrent writes of which readers see only one, or a mixture.

use causeway_testkit::Cluster;
use causeway_testkit::redis::caches::CACHE;
use causeway_testkit::redis::{Client, cluster};
use serde_json::json;

const WARNING: &str = "an update was lost";

async fn noticed(cluster: &Cluster, node: usize) -> f64 {
    cluster.api(node).metric("causeway_lost_updates_total").await.unwrap()
}

/// Runs commands at the nodes 0 and 2 while node 2 is partitioned.
async fn run_concurrently(cluster: &Cluster, ports: [u16; 3], at_first: &str, at_last: &str) {
    cluster.until_converged().await;
    cluster.isolate(2);
    Client::connect(ports[0]).call(at_first);
    Client::connect(ports[2]).call(at_last);
    cluster.heal();
    cluster.until_converged().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn computed_writes_are_counted() {
    let (cluster, ports) = cluster(&[]).await;
    let writes = "SETBIT key:bit # 1; BITFIELD key:field INCRBY u8 0 1; APPEND key:append #; SETRANGE key:range # x; \
        XADD key:sequence 0-* f #; XADD key:id 5 f v; INCRBYFLOAT key:float 1e30; HINCRBYFLOAT key:hash f 1e30; \
        MULTI; SETBIT key:renewed # 1; EXPIRE key:renewed 3600; APPEND key:renewed x; EXEC";
    // Node 2 adds the first entry, so that both nodes continue from its sequence number, and their next ids collide.
    Client::connect(ports[2]).call("XADD key:sequence 0-* f first");
    run_concurrently(&cluster, ports, &writes.replace('#', "1"), &writes.replace('#', "2")).await;
    run_concurrently(&cluster, ports, "SETBIT key:bit 3 1", "SETBIT key:bit 4 1").await;
    for node in 0..3 {
        assert_eq!(noticed(&cluster, node).await, 10.0, "node {node}");
    }
    run_concurrently(&cluster, ports, "SET key:mixed v", "APPEND key:mixed x").await;
    assert_eq!(noticed(&cluster, 0).await, 11.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_that_overwrite_merge_or_follow_each_other_are_not_counted() {
    let (cluster, ports) = cluster(&[]).await;
    for port in ports {
        Client::connect(port).call("APPEND log x; SETBIT log 99 1; XADD ids 0-* f v");
        cluster.until_converged().await;
    }
    Client::connect(ports[0]).call("XGROUP CREATE ids g 0");
    let writes = "SET plain #; MULTI; SET built #; APPEND built x; EXEC; HSET hash f #; INCRBYFLOAT sum 0.5; \
        HINCRBYFLOAT sums f 0.5; PFADD seen #; XADD events * f #; XREADGROUP GROUP g # STREAMS ids >; \
        MULTI; COPY ids copied; EXPIRE copied 3600; EXEC; APPEND own# x";
    run_concurrently(&cluster, ports, &writes.replace('#', "1"), &writes.replace('#', "2")).await;
    for node in 0..3 {
        assert_eq!(noticed(&cluster, node).await, 0.0, "node {node}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn log_has_one_line_and_only_the_finding_names_keys() {
    let (cluster, ports) = cluster(&[]).await;
    let writes = Vec::from_iter((0..101).map(|number| format!("APPEND key:{number} x"))).join("; ");
    run_concurrently(&cluster, ports, &writes, &writes).await;
    let finding = cluster.api(0).until_finding("lost-updates").await;
    assert_eq!(finding["keys"], json!(["key:0", "key:1", "key:2", "key:3", "key:4"]));
    assert_eq!(noticed(&cluster, 0).await, 101.0);
    cluster.nodes[0].until_logged(WARNING).await;
    assert_eq!([WARNING, "key:0"].map(|text| cluster.nodes[0].times_logged(text)), [1, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn collections_that_two_nodes_replace_are_counted() {
    let (cluster, ports) = cluster(&[]).await;
    let writes = "RPUSH l# a b c; SORT l# ALPHA STORE key:sorted; RENAME l# key:list; HSET h# f #; COPY h# key:hash REPLACE; \
        SADD s# a #; SUNIONSTORE key:set s#; ZADD z# # a; ZUNIONSTORE key:scores 1 z#; \
        MULTI; DEL key:renewed; ZRANGESTORE key:renewed z# 0 -1; EXPIRE key:renewed 3600; EXEC";
    // In the first round, only the destination `key:set` exists. It is so large that replacing it takes a bulk delete.
    Client::connect(ports[0]).call_in_batches("SADD key:set", (0..2_000).map(|member| member.to_string()));
    for count in [6.0, 12.0] {
        run_concurrently(&cluster, ports, &writes.replace('#', "1"), &writes.replace('#', "2")).await;
        for node in 0..3 {
            assert_eq!(noticed(&cluster, node).await, count, "node {node}");
        }
    }
    run_concurrently(&cluster, ports, "SUNIONSTORE key:set s1", "SUNIONSTORE key:set s1 s2").await;
    for node in 0..3 {
        assert_eq!(noticed(&cluster, node).await, 13.0, "one result is a part of the other, at node {node}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replacements_that_are_equal_or_cached_or_meet_an_edit_are_not_counted() {
    let (cluster, ports) = cluster(&[CACHE]).await;
    Client::connect(ports[0]).call("RPUSH l a b; SADD s a b; ZADD z 1 a; SADD edited old");
    let writes = "COPY l list; SUNIONSTORE set s; ZUNIONSTORE scores 1 z; HSET h# f v; RENAME h# hash; \
        SET t# #; RENAME t# text; SELECT 1; RPUSH l# #; RENAME l# cached";
    run_concurrently(&cluster, ports, &writes.replace('#', "1"), &writes.replace('#', "2")).await;
    run_concurrently(&cluster, ports, "SUNIONSTORE edited s", "SADD edited new").await;
    for node in 0..3 {
        assert_eq!(noticed(&cluster, node).await, 0.0, "node {node}");
    }
}
