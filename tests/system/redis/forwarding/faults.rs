//! What clients see when the primary goes.

use std::collections::BTreeSet;
use std::net::Shutdown;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use causeway_replication::GROUP_CALL;
use causeway_testkit::redis::ordered::{
    ALL, MAJORITY, ORDERED, OrderedNodes, first_reply, until_named, until_primary_among,
};
use causeway_testkit::redis::{Client, SHORT_LOG, SHORT_LOG_BYTES, assert_error, encode, with_all, with_port};
use causeway_testkit::{Launch, send, until};
use reqwest::Method;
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
async fn command_at_a_frozen_primary_runs_once_at_the_next() {
    let mut nodes = OrderedNodes::start(&[ALL]).await;
    let mut client = nodes.follower();
    client.call("RPUSH log first");
    nodes.cluster.nodes[nodes.primary].freeze().await;
    client.expect("RPUSH log second; RPUSH log third", json!([2, 3]));
    // The old primary finds the commands when it thaws.
    nodes.cluster.nodes[nodes.primary].signal(Signal::CONT);
    nodes.find_primary().await;
    nodes.cluster.until_converged().await;
    client.expect("LRANGE log 0 -1", json!([["first", "second", "third"]]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for new primaries"]
async fn command_in_doubt_closes_its_connection_and_is_not_repeated() {
    let nodes = OrderedNodes::linked(&[ALL]).await;
    let (mut client, node) = (nodes.follower(), nodes.followers[0]);
    client.call("RPUSH log first");
    let link = &nodes.cluster.links[&(node, nodes.primary)];
    link.hold(GROUP_CALL);
    client.send(&encode("LLEN log; RPUSH log doubtful"));
    until(async || (link.held_requests() > 0).then_some(()), async || "the write is not sent".into()).await;
    nodes.cluster.isolate(node);
    assert_eq!([client.next_reply(), client.next_reply()], [Some(json!(1)), None]);
    assert_eq!(nodes.batches(node, "in-doubt").await, 1);
    nodes.follower().expect("RPUSH log apart; LRANGE log 0 -1", json!([2, ["first", "apart"]]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for a state transfer"]
async fn node_far_behind_is_no_master_and_its_client_that_gives_up_takes_no_job() {
    let mut nodes = OrderedNodes::start(&[ORDERED, SHORT_LOG, ("CAUSEWAY_STATE_MAX_BYTES_PER_SECOND", "20000")]).await;
    let [behind, other] = nodes.followers;
    nodes.cluster.nodes[behind].crash();
    let mut producer = nodes.client(nodes.primary);
    // The group's log could bring ordered writes, but not the local ones on which these depend.
    for _ in 0..28 {
        producer.call(&format!("SELECT 1; RPUSH ballast{}", format!(" {}", "b".repeat(8 << 10)).repeat(32)));
    }
    producer.call("SELECT 0; RPUSH jobs first");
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
    assert_eq!(producer.call("RPUSH jobs last"), 2);
    until(async || (nodes.follower().call("ROLE")[0] == "slave").then_some(()), async || node.log()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for new primaries"]
async fn node_that_no_peer_can_call_writes_by_itself() {
    let mut nodes = OrderedNodes::linked(&[ALL]).await;
    let [deaf, other] = nodes.followers;
    nodes.cluster.links[&(nodes.primary, deaf)].cut();
    nodes.cluster.links[&(other, deaf)].cut();
    assert_eq!(first_reply(&nodes, deaf, "DEL nothing").await, 0);
    assert_eq!([other, nodes.primary, deaf].map(|node| nodes.client(node).call("INCR id"))[..2], [1, 2]);
    nodes.cluster.heal();
    nodes.find_primary().await;
    nodes.cluster.until_converged().await;
    assert_eq!(nodes.client(deaf).call("INCR id"), 4);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for new primaries"]
async fn minority_refuses_only_ordered_writes() {
    let settings = [("CAUSEWAY_REDIS_ORDERED", "0"), MAJORITY];
    let mut nodes = OrderedNodes::linked(&settings).await;
    let lonely = nodes.primary;
    nodes.client(lonely).call("INCR id");
    nodes.cluster.isolate(lonely);
    assert_error(&first_reply(&nodes, lonely, "SET lock mine NX").await, "-NOREPLICAS");
    nodes.client(lonely).expect("GET id; SELECT 1; INCR local", json!(["1", "+OK", 1]));
    nodes.cluster.api(lonely).set("by-http", "1").await;
    first_reply(&nodes, nodes.followers[0], "DEL nothing").await;
    assert_eq!(nodes.follower().call("INCR id"), 2);
    nodes.cluster.heal();
    nodes.find_primary().await;
    assert_eq!(nodes.client(lonely).call("INCR id"), 3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for new primaries"]
async fn slow_script_at_a_partitioned_primary_holds_up_no_local_one() {
    const SLOW: &str = "for i = 1, 2000000 do end return redis.call('INCR', 'n')";
    let nodes = OrderedNodes::linked(&[("CAUSEWAY_REDIS_ORDERED", "0"), MAJORITY]).await;
    let lonely = nodes.primary;
    let [mut ordered, mut local] = [(); 2].map(|()| nodes.client(lonely));
    nodes.cluster.isolate(lonely);
    ordered.send(format!("EVAL \"{SLOW}\" 0\r\n").as_bytes());
    nodes.cluster.nodes[lonely].until_logged("rejects writes to ordered databases").await;
    local.call("SELECT 1");
    assert_eq!(local.script(SLOW), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for new primaries"]
async fn restarted_node_is_not_ready_while_it_can_not_vote() {
    let mut nodes = OrderedNodes::linked(&[ALL, MAJORITY]).await;
    let node = nodes.followers[0];
    nodes.cluster.nodes[node].crash();
    for peer in [nodes.primary, nodes.followers[1]] {
        nodes.cluster.links[&(peer, node)].hold(GROUP_CALL);
    }
    nodes.cluster.nodes[node] = nodes.cluster.launches[node].start();
    nodes.cluster.nodes[node].until_logged("rejects writes to ordered databases").await;
    let is_ready =
        async || send(nodes.cluster.api(node).request(Method::GET, "/readyz/strict")).await.unwrap().status == 200;
    assert!(!is_ready().await);
    nodes.cluster.heal();
    until(async || is_ready().await.then_some(()), async || nodes.cluster.nodes[node].log()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for new primaries"]
async fn node_that_removes_a_running_majority_waits_until_that_stops() {
    let mut nodes = OrderedNodes::start(&[ALL]).await;
    assert_eq!(nodes.client(0).call("INCR id"), 1);
    let old = &nodes.cluster.launches[0];
    let alone = with_port(Launch::by_arguments(&old.directory, 0, old.port, &[old.port]), nodes.ports[0]);
    nodes.cluster.nodes[0].crash();
    until_primary_among(&nodes.cluster, &[1, 2]).await;
    nodes.cluster.nodes[0] = with_all(alone, &[ALL, ("CAUSEWAY_REMOVED", "1,2")]).start();
    nodes.cluster.nodes[0].until_logged("but still run").await;
    assert_eq!(nodes.cluster.nodes[0].times_logged("leaves its Raft group"), 0);
    nodes.cluster.nodes[1].crash();
    nodes.cluster.nodes[0].until_logged("leaves its Raft group").await;
    assert_eq!(first_reply(&nodes, 0, "INCR id").await, 2);
}
