//! Writes without a quorum, the reaping of expired keys, and commands that don't fit into one entry of the log.

use std::thread;

use causeway_testkit::Clocks;
use causeway_testkit::redis::ordered::until_primary_among;
use causeway_testkit::redis::{Client, cluster_with, expect_everywhere, with_all};
use itertools::Itertools;
use serde_json::{Value, json};

use super::network::{self, Damage};
use super::testbed::Testbed;
use super::{EXACT, FIVE, ORDERED, THREE, WROTE_WITHOUT_QUORUM, without};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn partitioned_side_writes_without_quorum_at_one_node_and_merges() {
    let Some(bed) = Testbed::start(&FIVE, &[ORDERED]).await else { return };
    let primary = bed.primary_among(&FIVE).await;
    let two = [primary, (primary + 1) % 5];
    let three = without(&FIVE, &two);
    bed.cut(&two).await;
    for id in FIVE {
        bed.until_reply(id, "DEL nothing", |reply| reply == 0).await;
    }
    let take_id = |id: &u32| bed.client(*id).call("INCR order-id");
    assert_eq!(Vec::from_iter(two.repeat(2).iter().map(take_id)), [1, 2, 3, 4]);
    assert_eq!(Vec::from_iter(three.iter().map(take_id)), [1, 2, 3]);

    let writer = bed.primary_among(&two).await;
    bed.node(writer).until_logged(WROTE_WITHOUT_QUORUM).await;
    let log = bed.node(writer).log();
    assert!(!log.contains("order-id"), "{log}");

    bed.settle().await;
    bed.until_converged().await;
    assert_eq!(Vec::from_iter(FIVE.iter().map(take_id)), [8, 9, 10, 11, 12]);
    assert_eq!(bed.times_logged(WROTE_WITHOUT_QUORUM), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn node_whose_packets_to_the_primary_are_lost_relays_its_writes() {
    let Some(bed) = Testbed::start(&THREE, &[ORDERED]).await else { return };
    let primary = bed.primary_among(&THREE).await;
    let [lonely, between] = [(primary + 1) % 3, (primary + 2) % 3];
    network::damage(&network::links_between(&[primary], &[lonely]), Damage::Silence).await;
    assert_eq!(bed.client(between).call("INCR id"), 1);
    bed.until_reply(lonely, "DEL nothing", |reply| *reply == 0).await;
    assert_eq!([lonely, primary, lonely].map(|node| bed.client(node).call("INCR id")), [2, 3, 4]);

    bed.settle().await;
    assert_eq!(bed.client(lonely).call("INCR id"), 5);
    assert_eq!(bed.times_logged(WROTE_WITHOUT_QUORUM), 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn only_the_primary_removes_expired_keys_and_persist_survives() {
    const HOUR: i64 = 3_600;
    const REMOVED: &str = "causeway_expired_keys_total";
    let clocks = Clocks::install();
    let (cluster, ports) = cluster_with(|id, launch| clocks.attach(id, with_all(launch, &EXACT))).await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    let [follower, unaware] = [(primary + 1) % 3, (primary + 2) % 3];
    let mut client = Client::connect(ports[follower]);
    client.call(&format!("SET gone v EX {HOUR}; SET kept v EX {HOUR}"));
    // In an active-active database, the writer would be the first node that may reap this key.
    cluster.api(follower).write(json!({"values": {"by-http": "v"}, "ttl": HOUR})).await;
    cluster.until_converged().await;

    cluster.isolate(unaware);
    assert_eq!(client.call("PERSIST kept"), 1);
    assert!(Client::connect(ports[unaware]).call("TTL kept").as_i64() > Some(0));
    clocks.set_all(3 * HOUR);
    cluster.heal();
    cluster.api(follower).until_metric("causeway_keys", |stored| stored == 1.0).await;

    expect_everywhere(&cluster, ports, "MGET gone kept by-http; TTL kept", json!([[null, "v", null], -1])).await;
    for (node, removed) in [(primary, 2.0), (follower, 0.0), (unaware, 0.0)] {
        assert_eq!(cluster.api(node).metric(REMOVED).await, Some(removed), "node {node}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn large_replies_reach_a_follower_while_the_primary_stops() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    let primary = bed.primary_among(&THREE).await;
    let (mut client, filler) = (bed.client((primary + 1) % 3), "f".repeat(100 << 10));
    client.call(&format!("SET filler {filler}"));
    let taking = thread::spawn(move || {
        for id in 1..100_000 {
            let replies = client.call("MULTI; INCR id; GET filler; EXISTS end; EXEC");
            assert!(replies[0] == id && replies[1] == filler, "{} in place of {id}", replies[0]);
            if replies[2] == 1 {
                return id;
            }
        }
        panic!("the end does not come")
    });
    bed.until_reply(primary, "EXISTS id", |reply| reply == 1).await;
    bed.roll(&[primary]).await;
    bed.client(primary).call("SET end 1");
    let last_id = taking.join().unwrap();
    assert_eq!(bed.client(primary).call("INCR id"), last_id + 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn full_disk_of_the_primary_refuses_no_write_of_a_follower() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    let primary = bed.primary_among(&THREE).await;
    let others = without(&THREE, &[primary]);
    let mut client = bed.client(others[0]);
    let taking = thread::spawn(move || {
        for id in 1..100_000 {
            let replies = client.call("MULTI; INCR id; EXISTS end; EXEC");
            assert_eq!(replies[0], id, "{replies}");
            if replies[1] == 1 {
                return;
            }
        }
        panic!("the end does not come")
    });
    bed.until_reply(primary, "EXISTS id", |reply| reply == 1).await;
    bed.fill_disk(primary).await;
    bed.primary_among(&others).await;
    bed.client(others[1]).call("SET end 1");
    taking.join().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn flush_of_several_ops_is_whole_at_its_reply() {
    let Some(bed) = Testbed::start(&THREE, &[EXACT[0], EXACT[1], ("CAUSEWAY_MAX_ENTRIES", "100")]).await else {
        return;
    };
    let follower = (bed.primary_among(&THREE).await + 1) % 3;
    let mut client = bed.client(follower);
    for keys in &(0..500).chunks(50) {
        client.call(&format!("MSET {}", keys.map(|key| format!("{key} v")).join(" ")));
    }
    let count_ops = async || -> u64 {
        bed.api(follower).status().await["vector"].as_object().unwrap().values().filter_map(Value::as_u64).sum()
    };
    let before = count_ops().await;
    client.expect("FLUSHDB; DBSIZE", json!(["+OK", 0]));
    assert!(count_ops().await >= before + 5);
    for (id, taken) in THREE.into_iter().zip(1..) {
        bed.client(id).expect("INCR id; DBSIZE", json!([taken, 1]));
    }
}
