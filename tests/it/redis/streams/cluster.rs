//! Streams at three nodes.

use std::collections::BTreeSet;

use causeway_testkit::Cluster;
use causeway_testkit::redis::ordered::OrderedNodes;
use causeway_testkit::redis::{
    Client, RedisNode, SHORT_LOG, assert_error, cluster, expect_everywhere, heal_by_state_transfer, until_newer,
};
use serde_json::json;

use super::{DELETES, SMALL_PARTS, add_many, deliver, values};
use crate::redis::blocking::waiters;

fn lag(client: &mut Client) -> u64 {
    client.call("XINFO GROUPS s")[0][11].as_u64().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_of_both_sides_of_a_partition_reach_a_group_once() {
    let (cluster, ports) = cluster(&[SMALL_PARTS]).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    here.call("XGROUP CREATE s g $ MKSTREAM");
    cluster.until_converged().await;
    cluster.isolate(2);
    for late in ["a", "b"] {
        until_newer(&mut there, &mut here).await;
        there.call(&format!("XADD s * f {late}"));
        until_newer(&mut here, &mut there).await;
        // More than one op skips.
        for _ in 0..3 {
            add_many(&mut here, 200);
            assert_eq!(deliver(&mut here).len(), 200);
        }
    }
    let [mut waiting] = waiters(ports[0], ["XREADGROUP GROUP g c BLOCK 0 COUNT 1 STREAMS s >"]).await;
    expect_everywhere(&cluster, ports, "XLEN s", json!([1_202])).await;
    assert_eq!(values(&waiting.reply()), ["a"]);
    assert_eq!(lag(&mut here), 1);
    assert_eq!(deliver(&mut here), ["b"]);
    expect_everywhere(&cluster, ports, "XREADGROUP GROUP g c STREAMS s >", json!(["*-1"])).await;
    assert_eq!(lag(&mut there), 0);
    cluster.api(0).until_metric("causeway_late_stream_entries_total", |late| late == 2.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_outlast_a_state_transfer_a_crash_and_a_backup() {
    let (mut cluster, ports) = cluster(&[SHORT_LOG]).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    cluster.isolate(2);
    there.call("XADD s 1 f late");
    add_many(&mut here, 2_000);
    here.call("XGROUP CREATE s g $; XADD s MAXLEN 1 * f pending");
    assert_eq!(deliver(&mut here), ["pending"]);
    heal_by_state_transfer(&cluster).await;
    cluster.until_converged().await;
    let full = here.pipeline("XINFO STREAM s FULL");
    cluster.restart(1).await;
    expect_everywhere(&cluster, ports, "XINFO STREAM s FULL", json!(full)).await;

    let restored = RedisNode::restored_copy_of(&cluster.launches[2], &[]).await;
    for mut client in [there, restored.client()] {
        client.expect("XINFO STREAM s FULL", json!(full));
        assert_eq!(deliver(&mut client), ["late"]);
        assert_eq!(values(&client.call("XREADGROUP GROUP g c STREAMS s 0")), ["late", "pending"]);
    }
}

#[tokio::test]
async fn ordered_database_gives_each_entry_to_one_consumer_of_any_node() {
    const CONSUME: &str = "XREADGROUP GROUP g c BLOCK 0 COUNT 1 STREAMS s >";
    let nodes = OrderedNodes::start(&[("CAUSEWAY_REDIS_ORDERED", "0")]).await;
    let mut producer = nodes.follower();
    producer.call("XGROUP CREATE s g $ MKSTREAM");
    let mut readers = Vec::new();
    let mut consumers = Vec::new();
    for port in nodes.ports {
        let [reader, others @ ..] = waiters(port, ["XREAD BLOCK 0 STREAMS s $", CONSUME, CONSUME, CONSUME]).await;
        readers.push(reader);
        consumers.extend(others);
    }
    for numbers in [0..1, 1..6, 6..9] {
        producer.call(&Vec::from_iter(numbers.map(|number| format!("XADD s * f {number}"))).join("; "));
    }
    assert!(readers.iter_mut().all(|reader| values(&reader.reply())[0] == "0"));
    assert_eq!(BTreeSet::from_iter(consumers.iter_mut().flat_map(|consumer| values(&consumer.reply()))).len(), 9);

    for (delete, _) in DELETES {
        producer.call("DEL s; XGROUP CREATE s g $ MKSTREAM");
        let mut waiting = Vec::new();
        for port in nodes.ports {
            waiting.extend(waiters(port, [CONSUME; 2]).await);
        }
        producer.call(delete);
        let error = if delete.starts_with("SET") { "WRONGTYPE" } else { "NOGROUP" };
        waiting.iter_mut().for_each(|consumer| assert_error(&consumer.reply(), error));
    }
}

/// While a member is unreachable, no node reaps an expired stream.
#[tokio::test(flavor = "multi_thread")]
async fn consumers_stop_waiting_at_an_expiry_and_at_the_delete_by_a_peer() {
    const CONSUME: &str = "XREADGROUP GROUP g c BLOCK 0 STREAMS lasting s > >";
    const CREATE: &str = "DEL s; XGROUP CREATE s g $ MKSTREAM; EXPIRE s 3600; \
        DEL lasting; XGROUP CREATE lasting g $ MKSTREAM; EXPIRE lasting 3600";
    let (cluster, ports) = cluster(&[SHORT_LOG]).await;
    let mut here = Client::connect(ports[0]);
    here.call("XGROUP CREATE far g $ MKSTREAM");
    cluster.until_converged().await;
    cluster.isolate(2);
    let [mut partitioned] = waiters(ports[2], ["XREADGROUP GROUP g c BLOCK 0 STREAMS far >"]).await;
    for (delete, error) in DELETES {
        here.call(&format!("{CREATE}; WAIT 1 0"));
        let mut waiting = waiters(ports[1], [CONSUME; 2]).await;
        here.call(delete);
        waiting.iter_mut().for_each(|consumer| assert_error(&consumer.reply(), error));
    }
    here.call("DEL far");
    heal_by_state_transfer(&cluster).await;
    assert_error(&partitioned.reply(), "UNBLOCKED");
}

/// Lets node 2 deliver the entries `a` and `b` of the group `g`, while it lacks the commands of node 0.
async fn read_beside(cluster: &Cluster, ports: [u16; 3], before: &str, commands: &str) {
    let [mut here, _, mut there] = ports.map(Client::connect);
    // The flush removes only what has arrived from an earlier round.
    cluster.until_converged().await;
    here.call(&format!("FLUSHALL; XADD s 11 f a; XADD s 12 f b; XGROUP CREATE s g 0; {before}"));
    here.call("XREADGROUP GROUP g earlier COUNT 1 STREAMS s >");
    cluster.until_converged().await;
    cluster.isolate(2);
    here.call(commands);
    assert_eq!(deliver(&mut there), ["b"]);
    cluster.heal();
    cluster.until_converged().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_group_starts_where_it_was_told_despite_a_concurrent_read() {
    let (cluster, ports) = cluster(&[]).await;
    let mut there = Client::connect(ports[2]);
    let copied = "XADD t 1 f a; XGROUP CREATE t g 0";
    for (before, commands, wanted) in [
        ("PING", "XGROUP DESTROY s g; XGROUP CREATE s g 0", &["a", "b"][..]),
        ("XGROUP SETID s g 10", "XGROUP DESTROY s g; XGROUP CREATE s g 11", &["b"]),
        ("XGROUP SETID s g 10", "XGROUP SETID s g 0", &["a", "b"]),
        ("XGROUP SETID s g 10", "DEL s; XGROUP CREATE s g 0 MKSTREAM; XADD s 1 f new", &["new"]),
        (&format!("XGROUP SETID s g 10; {copied}"), "RENAME t s", &["a"]),
    ] {
        read_beside(&cluster, ports, before, commands).await;
        assert_eq!(deliver(&mut there), wanted, "{commands}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_group_stays_away_despite_a_concurrent_read() {
    let (cluster, ports) = cluster(&[]).await;
    let mut there = Client::connect(ports[2]);
    for (delete, replay) in [("XGROUP DESTROY s g", &["a", "b"][..]), ("DEL s; XADD s 1 f new", &["new"])] {
        read_beside(&cluster, ports, "PING", delete).await;
        expect_everywhere(&cluster, ports, "XINFO GROUPS s", json!([[]])).await;
        there.expect("XGROUP CREATE s g 0; XINFO CONSUMERS s g; XPENDING s g - + 9", json!(["+OK", [], []]));
        assert_eq!(deliver(&mut there), replay);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn summary_of_pending_entries_counts_each_once_after_two_nodes_have_delivered_some() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    here.call("XGROUP CREATE s g $ MKSTREAM");
    for thousand in 0..6 {
        here.call(&Vec::from_iter((1..=1_000).map(|id| format!("XADD s {}-0 f v", thousand * 1_000 + id))).join("; "));
    }
    here.call("XREADGROUP GROUP g stuck COUNT 4000 STREAMS s >; XGROUP CREATECONSUMER s g idle");
    cluster.until_converged().await;
    cluster.isolate(2);
    here.call("XREADGROUP GROUP g first COUNT 1000 STREAMS s >; XCLAIM s g first 0 7-0");
    until_newer(&mut there, &mut here).await;
    there.call("XREADGROUP GROUP g second COUNT 2 STREAMS s >; XCLAIM s g second 0 7-0");
    let summary = json!([5_000, "1-0", "5000-0", [["first", "998"], ["second", "3"], ["stuck", "3999"]]]);
    expect_everywhere(&cluster, ports, "XPENDING s g", json!([summary])).await;
    let consumers = here.call("XINFO CONSUMERS s g");
    assert_eq!(Vec::from_iter(consumers.as_array().unwrap().iter().map(|row| &row[3])), [998, 0, 3, 3_999]);
}
