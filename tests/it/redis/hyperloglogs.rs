//! HyperLogLogs at several nodes. The counts are those of one Redis 7.0.

use std::ops::Range;

use causeway_testkit::corpus::damaged_values;
use causeway_testkit::redis::hyperloglogs::{COUNTS, add, add_concurrently};
use causeway_testkit::redis::ordered::{OrderedNodes, until_primary_among};
use causeway_testkit::redis::{
    ACTIVE_ACTIVE, Client, RedisNode, SHORT_LOG, cluster, default_cluster, expect_everywhere, heal_by_state_transfer,
};
use causeway_testkit::{Api, ask};
use serde_json::{Value, json};

use crate::repo::corpus::targets;

#[test]
fn the_fuzz_target_passes_with_damaged_values() {
    damaged_values("hyperloglog").take(1_000).for_each(|value| targets::hyperloglog(&value));
}

#[tokio::test(flavor = "multi_thread")]
async fn hyperloglogs_conflict_only_with_other_values() {
    let (cluster, ports) = cluster(&[]).await;
    add_concurrently(&cluster, ports, &["visitors", "mixed"]).await;
    let page = cluster.api(1).get("/conflicts?values=base64").await.json();
    let [conflict] = &page["keys"].as_array().unwrap()[..] else { panic!("{page}") };
    let siblings = conflict["siblings"].as_array().unwrap();
    let flagged = siblings.iter().filter(|sibling| sibling["hyperloglog"] == true).count();
    assert_eq!((&conflict["key"], siblings.len(), flagged), (&json!("mixed"), 3, 2));

    let listed = ask(cluster.nodes[1].port, &["conflicts"]).out;
    assert!(listed.contains("mixed") && !listed.contains("visitors"), "{listed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_count_as_one_redis_across_a_partition() {
    const END: u64 = 9_000_000_000;
    let (mut cluster, ports) = cluster(&[SHORT_LOG]).await;
    let add_sixths = |sixths: Range<u64>| {
        std::thread::scope(|scope| {
            for (port, sixth) in ports.into_iter().zip(sixths) {
                scope.spawn(move || {
                    for (size, _) in COUNTS {
                        add(&mut Client::connect(port), &size.to_string(), size / 6 * sixth..size / 6 * (sixth + 1));
                    }
                });
            }
        });
    };
    add_sixths(0..3);
    cluster.until_converged().await;
    cluster.isolate(2);
    for (size, _) in COUNTS {
        Client::connect(ports[0]).call(&format!("EXPIREAT {size} {END}"));
    }
    add_sixths(3..6);
    heal_by_state_transfer(&cluster).await;
    cluster.restart(1).await;
    for (size, count) in COUNTS {
        let reads = format!("PFCOUNT {size}; EXPIRETIME {size}");
        expect_everywhere(&cluster, ports, &reads, json!([count, END])).await;
        Client::connect(ports[1]).expect(&format!("PERSIST {size}; PFCOUNT {size}"), json!([1, count]));
        expect_everywhere(&cluster, ports, &reads, json!([count, -1])).await;
        Client::connect(ports[2]).expect(&format!("PFADD {size} element-0"), json!([0]));
        expect_everywhere(&cluster, ports, &reads, json!([count, -1])).await;
    }
    assert_eq!(cluster.api(0).status().await["conflicts"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn ordered_database_counts_as_one_redis_and_pfcount_writes_nothing() {
    let nodes = OrderedNodes::start(&[("CAUSEWAY_REDIS_ORDERED", "0")]).await;
    let mut client = nodes.follower();
    for (size, count) in COUNTS {
        add(&mut client, "h", 0..size);
        client.expect("PFMERGE all h; PFCOUNT all", json!(["+OK", count]));
        client.expect("WATCH h; PFCOUNT h; MULTI; EXEC", json!(["+OK", count, "+OK", []]));
    }
}

/// Returns how many ops a `PFADD` of a known element writes.
async fn ops_of_known_element(api: &Api, mut client: Client) -> u64 {
    let counter = |counter: &Value| counter.as_u64().unwrap();
    let ops = async || api.status().await["vector"].as_object().unwrap().values().map(counter).sum::<u64>();
    client.expect("PFADD h a", json!([1]));
    let before = ops().await;
    client.expect("PFADD h a", json!([0]));
    ops().await - before
}

#[tokio::test(flavor = "multi_thread")]
async fn known_element_is_written_only_where_a_delete_can_be_concurrent() {
    for (settings, ops) in [(&[][..], 0), (&[ACTIVE_ACTIVE], 1)] {
        let node = RedisNode::start(settings).await;
        assert_eq!(ops_of_known_element(&node.process.api, node.client()).await, ops, "{settings:?}");
    }
    let (cluster, ports) = default_cluster(&[]).await;
    until_primary_among(&cluster, &[0, 1, 2]).await;
    assert_eq!(ops_of_known_element(cluster.api(1), Client::connect(ports[1])).await, 0);
}
