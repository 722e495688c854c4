//! What clients see when the primary goes.

use std::collections::BTreeSet;
use std::net::Shutdown;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use causeway_testkit::redis::ordered::{ALL, MAJORITY, OrderedNodes, first_reply, until_named};
use causeway_testkit::redis::{Client, SHORT_LOG, SHORT_LOG_BYTES, assert_error, encode, is_error};
use causeway_testkit::until;
use rustix::process::Signal;
use serde_json::json;

/// Takes ids at both followers before, during and after a change. None may be lost, refused or given twice.
async fn take_ids_through(nodes: &mut OrderedNodes, change: impl AsyncFnOnce(&mut OrderedNodes)) {
    let is_over = Arc::new(AtomicBool::new(false));
    nodes.follower().call("SET id 0");
    let workers = [0, 0, 1, 1].map(|follower| {
        let (mut client, is_over) = (nodes.client(nodes.followers[follower]), is_over.clone());
        let rounds = (0..1_000_000).take_while(move |_| !is_over.load(Ordering::Relaxed));
        thread::spawn(move || Vec::from_iter(rounds.map(|_| client.call("INCR id").as_u64().unwrap())))
    });
    let until_more = async |mut client: Client| {
        let wanted = client.call("INCRBY id 0").as_u64().unwrap() + 20;
        until(async || client.call("INCRBY id 0").as_u64().filter(|id| *id > wanted), async || "no ids".into()).await;
    };
    until_more(nodes.follower()).await;
    change(nodes).await;
    until_more(nodes.follower()).await;
    is_over.store(true, Ordering::Relaxed);
    let ids = workers.map(|worker| worker.join().unwrap()).concat();
    assert_eq!(BTreeSet::from_iter(ids.clone()), (1..=ids.len() as u64).collect());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for new primaries"]
async fn drain_and_stop_leave_no_command_in_doubt() {
    let mut nodes = OrderedNodes::start(&[ALL]).await;
    take_ids_through(&mut nodes, async |nodes| nodes.cluster.nodes[nodes.primary].drain()).await;
    nodes.client(nodes.primary).expect_error("INCR id", "-READONLY");
    nodes.cluster.restart(nodes.primary).await;
    nodes.find_primary().await;
    take_ids_through(&mut nodes, async |nodes| {
        let primary = &mut nodes.cluster.nodes[nodes.primary];
        primary.signal(Signal::TERM);
        assert!(primary.ended().await.success());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for new primaries"]
async fn command_in_doubt_closes_its_connection_and_is_not_repeated() {
    let mut nodes = OrderedNodes::start(&[ALL]).await;
    let mut client = nodes.follower();
    client.call("RPUSH log first");
    nodes.cluster.nodes[nodes.primary].freeze().await;
    client.send(&encode("LLEN log; RPUSH log doubtful; PING; RPUSH log never"));
    assert_eq!([client.next_reply(), client.next_reply()], [Some(json!(1)), None]);
    assert_eq!(nodes.batches(nodes.followers[0], "in-doubt").await, 1);
    nodes.follower().expect("RPUSH log second; LRANGE log 0 -1", json!([2, ["first", "second"]]));
    nodes.cluster.nodes[nodes.primary].signal(Signal::CONT);
    // The old primary finds the command when it thaws, and must not run it after the client's later writes.
    nodes.find_primary().await;
    nodes.cluster.until_converged().await;
    nodes.follower().expect("LRANGE log 0 -1", json!([["first", "second"]]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for a state transfer"]
async fn client_that_gives_up_at_a_node_far_behind_takes_no_job() {
    let mut nodes = OrderedNodes::start(&[ALL, SHORT_LOG, ("CAUSEWAY_STATE_MAX_BYTES_PER_SECOND", "20000")]).await;
    let [behind, other] = nodes.followers;
    nodes.cluster.nodes[behind].crash();
    let mut producer = nodes.client(nodes.primary);
    for _ in 0..28 {
        producer.call(&format!("RPUSH jobs{}", format!(" {}", "j".repeat(8 << 10)).repeat(32)));
    }
    for node in [nodes.primary, other] {
        nodes.cluster.api(node).until_trimmed(SHORT_LOG_BYTES).await;
    }
    nodes.cluster.nodes[behind] = nodes.cluster.launches[behind].start();
    let node = &nodes.cluster.nodes[behind];
    until_named(node, |_| true).await;
    node.api.until_metric("causeway_state_transfer_receiving", |transfers| transfers > 0.0).await;
    let mut worker = nodes.follower();
    worker.send(&encode("LPOP jobs"));
    worker.stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(worker.next_reply(), None);
    assert_eq!(producer.call("RPUSH jobs last"), 28 * 32 + 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for new primaries"]
async fn node_that_no_peer_can_call_writes_on() {
    let nodes = OrderedNodes::linked(&[ALL]).await;
    let [deaf, other] = nodes.followers;
    nodes.cluster.links[&(nodes.primary, deaf)].cut();
    nodes.cluster.links[&(other, deaf)].cut();
    for node in [deaf, other, nodes.primary] {
        assert!(!is_error(&first_reply(&nodes, node, &format!("SADD sites {node}")).await));
    }
    nodes.cluster.heal();
    nodes.cluster.until_converged().await;
    assert_eq!(nodes.follower().call("SCARD sites"), 3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for new primaries"]
async fn minority_refuses_only_ordered_writes() {
    let settings = [("CAUSEWAY_REDIS_ORDERED", "0"), MAJORITY];
    let mut nodes = OrderedNodes::linked(&settings).await;
    let lonely = nodes.primary;
    nodes.client(lonely).call("INCR id");
    nodes.cluster.cut_off(lonely);
    assert_error(&first_reply(&nodes, lonely, "SET lock mine NX").await, "-NOREPLICAS");
    nodes.client(lonely).expect("GET id; SELECT 1; INCR local", json!(["1", "+OK", 1]));
    nodes.cluster.api(lonely).set("by-http", "1").await;
    first_reply(&nodes, nodes.followers[0], "DEL nothing").await;
    assert_eq!(nodes.follower().call("INCR id"), 2);
    nodes.cluster.heal();
    nodes.find_primary().await;
    assert_eq!(nodes.client(lonely).call("INCR id"), 3);
}
