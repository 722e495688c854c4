//! HyperLogLogs at several nodes. The counts are those of one Redis 7.0.

use std::ops::Range;

use causeway_testkit::cluster::Cluster;
use causeway_testkit::process::causeway;
use causeway_testkit::random::Random;
use causeway_testkit::redis::client::Client;
use causeway_testkit::redis::{SHORT_LOG_BYTES, cluster, expect_everywhere, heal_by_state_transfer};
use serde_json::json;

use super::forwarding::OrderedNodes;
use crate::repo::corpus::{inputs, targets};

/// For a number of elements, their count. Stores keep only the first in the record of a key with siblings, and the last is dense.
pub(super) const COUNTS: [(u64, u64); 3] = [(60, 60), (1_200, 1_191), (12_000, 11_984)];

pub(super) fn add(client: &mut Client, key: &str, elements: Range<u64>) {
    client.call_in_batches(&format!("PFADD {key}"), elements.map(|number| format!("element-{number}")));
}

/// Returns the fuzzer's corpus again and again, with up to two changes in each input.
pub(super) fn damaged_values() -> impl Iterator<Item = Vec<u8>> {
    let mut random = Random::new(Random::seed("hyperloglog fuzz"));
    inputs("hyperloglog").into_iter().cycle().map(move |mut value| {
        for _ in 0..random.below(3) {
            let at = random.below(value.len() as u64) as usize;
            match random.below(4) {
                0 => value.truncate(at + 1),
                1 => value.insert(at, random.number() as u8),
                _ => value[at] ^= 1 << random.below(8),
            }
        }
        value
    })
}

#[test]
fn the_fuzz_target_passes_with_damaged_values() {
    damaged_values().take(1_000).for_each(|value| targets::hyperloglog(&value));
}

/// Gives each key a HyperLogLog at node 0 and another at node 2, which count 1,191 together. At node 1, `mixed` gets a string.
pub(crate) async fn add_concurrently(cluster: &Cluster, ports: [u16; 3], keys: &[&str]) {
    cluster.until_acknowledged().await;
    cluster.cut_all();
    for key in keys {
        add(&mut Client::connect(ports[0]), key, 0..600);
        add(&mut Client::connect(ports[2]), key, 600..1_200);
    }
    if keys.contains(&"mixed") {
        cluster.api(1).set("mixed", "text").await;
    }
    cluster.heal();
    cluster.until_converged().await;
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

    let listed = causeway().args(["conflicts", "--node", &cluster.launches[1].port.to_string()]).output().unwrap();
    let listed = String::from_utf8(listed.stdout).unwrap();
    assert!(listed.contains("mixed") && !listed.contains("visitors"), "{listed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_count_as_one_redis_across_a_partition() {
    const END: u64 = 9_000_000_000;
    let (mut cluster, ports) = cluster(&[("CAUSEWAY_LOG_MAX_BYTES", &SHORT_LOG_BYTES.to_string())]).await;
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
    cluster.cut_off(2);
    for (size, _) in COUNTS {
        Client::connect(ports[0]).call(&format!("EXPIREAT {size} {END}"));
    }
    add_sixths(3..6);
    heal_by_state_transfer(&cluster, ports).await;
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
