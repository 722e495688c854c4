//! Addresses that don't answer, are swapped, or belong to nodes of other clusters.

use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::http::HeaderMap;
use axum::routing::post;
use causeway_protocol::causality::NodeId;
use causeway_replication::CALL;
use causeway_storage::BatchLimit;
use causeway_testkit::until;

use super::node::{Node, Plan, pass_on, until_equal};
use crate::local::spawn_server;

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_node_catches_up_after_heal() {
    let plan = Plan::of(3, true).await;
    let nodes = plan.start_linked().await;
    plan.isolate(2);
    nodes[0].until_unreachable(1).await;
    nodes[2].until_unreachable(0).await;
    for index in 0..100 {
        nodes[0].api.set(&format!("on0-{index}"), "v").await;
        nodes[2].api.set(&format!("on2-{index}"), "v").await;
    }
    nodes[1].api.until_reads("on0-99", "v").await;
    assert_eq!(nodes[2].api.read("on0-0").await, None, "it is cut off");
    plan.heal();
    until_equal(&nodes, 201).await;
    let back = async || nodes[0].link(1).unreachable_since.is_none().then_some(());
    until(back, async || format!("{:?}", nodes[0].link(1))).await;
}

/// A node receives ops only over connections from its peers, not over those that it opens itself.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_can_only_call_out_gets_nothing() {
    let plan = Plan::of(2, true).await;
    let nodes = plan.start_linked().await;
    plan.way(0, 1).cut();
    nodes[0].until_unreachable(0).await;
    nodes[0].api.set("key", "value").await;
    nodes[1].api.set("called", "out").await;
    nodes[0].api.until_reads("called", "out").await;
    assert_eq!(nodes[1].api.read("key").await, None);
    plan.way(0, 1).heal();
    nodes[1].api.until_reads("key", "value").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_clusters_node_is_refused() {
    let mut plan = Plan::of(2, false).await;
    plan.setups[1].cluster = "other";
    let nodes = plan.start().await;
    nodes[0].api.set("key", "value").await;
    nodes[0].until_failed("wrong-cluster").await;
    nodes[1].until_failed("wrong-cluster").await;
    nodes[0].until_unreachable(0).await;
    assert_eq!(nodes[1].api.read("key").await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_while_a_push_is_built_fails_only_that_push() {
    let plan = Plan::of(2, true).await;
    let nodes = plan.start().await;
    nodes[0].tries.panic_at_next_push();
    nodes[0].api.set("key", "value").await;
    nodes[0].until_failed("unreadable").await;
    nodes[1].api.until_reads("key", "value").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_of_a_sender_is_reported() {
    let plan = Plan::of(2, true).await;
    let nodes = plan.start().await;
    nodes[0].tries.panic_after_next_push();
    nodes[0].api.set("key", "value").await;
    let report = format!("the sender to http://127.0.0.1:{} has panicked", plan.way(0, 1).port);
    tokio::time::timeout(causeway_testkit::HANG_TIMEOUT, causeway_util::background::failure(&report)).await.unwrap();
}

/// Swaps the targets of node0's links, like the addresses of containers that are reconnected in another order.
fn swap(plan: &Plan, first: &Node, second: &Node) {
    plan.way(0, 1).lead_to(first.port);
    plan.way(0, 2).lead_to(second.port);
}

/// Starts three nodes, swaps the two addresses that node0 knows, and writes the key `second` there.
async fn write_after_swap(by_id: bool) -> (Plan, Vec<Node>) {
    let mut plan = Plan::of(3, by_id).await;
    // node1 and node2 can't forward ops.
    plan.setups[1].peers.clear();
    plan.setups[2].peers.clear();
    let nodes = plan.start().await;
    nodes[0].api.set("first", "1").await;
    until_equal(&nodes, 1).await;
    swap(&plan, &nodes[2], &nodes[1]);
    nodes[0].api.set("second", "2").await;
    (plan, nodes)
}

#[tokio::test(flavor = "multi_thread")]
async fn swapped_addresses_get_no_misdirected_ops_and_recover() {
    let (plan, nodes) = write_after_swap(true).await;
    nodes[0].until_failed("misdirected").await;
    nodes[0].until_unreachable(0).await;
    nodes[0].until_unreachable(1).await;
    assert_eq!(nodes[1].api.read("second").await, None);
    assert_eq!(nodes[2].api.read("second").await, None);
    swap(&plan, &nodes[1], &nodes[2]);
    until_equal(&nodes, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn swapped_bare_ports_are_identified_again() {
    let (_plan, nodes) = write_after_swap(false).await;
    until_equal(&nodes, 2).await;
    assert_eq!([nodes[0].link(0).node, nodes[0].link(1).node], [Some(NodeId(2)), Some(NodeId(1))]);
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_connection_is_dropped() {
    let plan = Plan::of(2, true).await;
    let nodes = plan.start_linked().await;
    // The push may take a new connection, so the break must come after it has chosen one.
    let way = plan.way(0, 1);
    way.hold(CALL);
    nodes[0].api.set("second", "2").await;
    until(async || (way.held_requests() > 0).then_some(()), async || "no push".to_owned()).await;
    way.break_connections();
    way.heal();
    nodes[1].api.until_reads("second", "2").await;
    assert!(nodes[0].tries.failed().contains(&"timeout"), "{:?}", nodes[0].tries.failed());
}

/// Only small pushes get through this link in time. If pushes kept their full size, all would time out.
#[tokio::test(flavor = "multi_thread")]
async fn pushes_shrink_until_they_get_through() {
    const WIDTH_BYTES: usize = 20_000;
    let mut plan = Plan::of(2, true).await;
    plan.setups[0].senders.progress_timeout = Duration::from_millis(100);
    plan.setups[0].senders.batch = BatchLimit { ops: 1_000, bytes: 1 << 20 };
    plan.setups[1].peers.clear();
    plan.way(0, 1).cut();
    let nodes = plan.start().await;
    let target = nodes[1].port;
    let narrow = move |headers: HeaderMap, body: Bytes| async move {
        if body.len() > WIDTH_BYTES {
            std::future::pending::<()>().await;
        }
        pass_on(target, CALL, headers, body).await
    };
    plan.way(0, 1).lead_to(spawn_server(Router::new().route(CALL, post(narrow))).await);
    let value = "v".repeat(1_000);
    for index in 0..200 {
        nodes[0].api.set(&format!("key{index}"), &value).await;
    }
    plan.heal();
    until_equal(&nodes, 200).await;
}
