//! No other ordered write runs between the ops of a command that takes several.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;

use causeway_testkit::redis::ordered::{MAJORITY, ORDERED, OrderedNodes};
use causeway_testkit::redis::{Client, RedisNode, encode, with_all, with_port};
use causeway_testkit::{Launch, free_ports, turn_for_load, until};
use itertools::Itertools;
use serde_json::json;

const SMALL_OPS: (&str, &str) = ("CAUSEWAY_MAX_ENTRIES", "20");

/// Flushes many keys, while another client increments the first and the last key together.
fn assert_flush_is_whole(mut flushing: Client, mut counting: Client) {
    for flush in ["FLUSHDB", "SELECT 1; FLUSHALL; SELECT 0"] {
        flushing.call(&(0..300).map(|key| format!("SET m{key} v")).join("; "));
        let is_flushed = AtomicBool::new(false);
        let (counted, counts) = mpsc::channel();
        thread::scope(|scope| {
            scope.spawn(|| {
                let counted = counted;
                for _ in (0..100_000).take_while(|_| !is_flushed.load(Ordering::Relaxed)) {
                    counted.send(counting.call("MULTI; INCR a; INCR z; EXEC")).unwrap();
                }
            });
            counts.recv().unwrap();
            flushing.call(flush);
            is_flushed.store(true, Ordering::Relaxed);
        });
        for pair in counts.iter().chain([counting.call("MULTI; INCR a; INCR z; EXEC")]) {
            assert!(pair[0].is_u64() && pair[0] == pair[1], "{flush}: {pair}");
        }
        assert_eq!(counting.call("DBSIZE"), 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn flush_is_whole_in_a_group() {
    let _turn = turn_for_load().await;
    let nodes = OrderedNodes::start(&[ORDERED, MAJORITY, SMALL_OPS]).await;
    assert_flush_is_whole(nodes.follower(), nodes.client(nodes.primary));
}

#[tokio::test(flavor = "multi_thread")]
async fn flush_is_whole_at_a_single_node() {
    let node = RedisNode::start(&[ORDERED, SMALL_OPS]).await;
    assert_flush_is_whole(node.client(), node.client());
}

#[tokio::test(flavor = "multi_thread")]
async fn flush_is_whole_at_a_node_that_writes_without_quorum() {
    let [launch, _absent] = Launch::pair();
    let [port] = free_ports();
    let node = with_all(with_port(launch, port), &[ORDERED, SMALL_OPS]).start_ready().await;
    node.api.bootstrap().await;
    assert_flush_is_whole(Client::connect(port), Client::connect(port));
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelines_and_pops_outlast_a_long_flush_at_a_single_node() {
    let _turn = turn_for_load().await;
    let node = RedisNode::start(&[ORDERED, ("CAUSEWAY_MAX_ENTRIES", "2")]).await;
    let [mut flushing, mut worker, mut producer] = [(); 3].map(|()| node.client());
    flushing.call(&(0..2_000).map(|key| format!("SET m{key} v")).join("; "));
    worker.call("SELECT 2");
    flushing.send(&encode("FLUSHDB"));
    until(async || (producer.call("EXISTS m0") == 0).then_some(()), async || "no flush begins".into()).await;

    worker.send(&encode("BLPOP jobs 0"));
    producer.expect("CLIENT SETNAME producer; INCR id; DBSIZE", json!(["+OK", 1, 1]));
    producer.call("SELECT 2; RPUSH jobs job");
    assert_eq!(worker.next_reply(), Some(json!(["jobs", "job"])));
    assert_eq!(flushing.next_reply(), Some(json!("+OK")));
}
