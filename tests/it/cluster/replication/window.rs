//! Several pushes on a long link, and acknowledgements that must not wait for a regular digest.

use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use causeway_node::Views;
use causeway_protocol::causality::Dot;
use causeway_protocol::format::message;
use causeway_replication::CALL;
use causeway_testkit::{HANG_TIMEOUT, until};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::node::{Node, Plan, pass_on, until_equal};
use crate::local::spawn_server;

const DELAY: Duration = Duration::from_millis(20);

/// A push with ops that the test holds back. Dropping it makes it fail.
struct HeldPush {
    counters: Vec<u64>,
    release: oneshot::Sender<()>,
}

/// Two nodes. The pushes of the first take a long link.
struct DistantPair {
    nodes: [Node; 2],
    held: mpsc::UnboundedReceiver<HeldPush>,
    _plan: Plan,
}

async fn plan_without_digests(nodes: usize) -> Plan {
    let mut plan = Plan::of(nodes, true).await;
    for setup in &mut plan.setups {
        setup.digest_interval_ms = 3_600_000;
        setup.senders.progress_timeout = 2 * HANG_TIMEOUT;
    }
    plan
}

/// Starts a relay to the port `target`, and returns its own port.
async fn relay(target: u16, held: mpsc::UnboundedSender<HeldPush>) -> u16 {
    let carry = move |headers: HeaderMap, body: Bytes| async move {
        sleep(DELAY).await;
        let counters: Vec<u64> = message::decode_push(&body).unwrap().ops.iter().map(|op| op.dot.counter).collect();
        if !counters.is_empty() {
            let (release, released) = oneshot::channel();
            if held.send(HeldPush { counters, release }).is_err() || released.await.is_err() {
                return Err(StatusCode::BAD_GATEWAY);
            }
        }
        Ok(pass_on(target, CALL, headers, body).await)
    };
    spawn_server(Router::new().route(CALL, post(carry))).await
}

impl DistantPair {
    async fn start() -> Self {
        let mut plan = plan_without_digests(2).await;
        let far = plan.start_one(1).await;
        let (holder, held) = mpsc::unbounded_channel();
        plan.setups[0].peers[0].1 = relay(far.port, holder).await;
        // No link leads back, so only answers acknowledge ops.
        let near = plan.setups[0].start().await;
        Self { nodes: [near, far], held, _plan: plan }
    }

    async fn next_push(&mut self) -> HeldPush {
        timeout(HANG_TIMEOUT, self.held.recv()).await.expect("no further push came").unwrap()
    }

    /// Writes three ops, and holds back the push of each.
    async fn three_pushes(&mut self) -> Vec<HeldPush> {
        let mut pushes = Vec::new();
        for counter in 1..=3 {
            self.nodes[0].api.set("key", "value").await;
            let push = self.next_push().await;
            assert_eq!(push.counters, [counter]);
            pushes.push(push);
        }
        pushes
    }

    async fn assert_acknowledged(&self) {
        let [near, far] = &self.nodes;
        assert_eq!(near.handle.views().durable_on(last_op(near), 2, HANG_TIMEOUT).await.len(), 2);
        assert_eq!(far.handle.view().received_ops, 3);
    }
}

fn last_op(node: &Node) -> Dot {
    node.vector().entries().next().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn pushes_that_overtake_each_other_are_acknowledged() {
    let mut pair = DistantPair::start().await;
    for (index, push) in pair.three_pushes().await.into_iter().rev().enumerate() {
        let waiting = || pair.nodes[1].handle.view().waiting_ops;
        until(async || (waiting() == index).then_some(()), async || format!("{} ops wait", waiting())).await;
        push.release.send(()).unwrap();
    }
    pair.assert_acknowledged().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_does_not_wait_for_later_pushes() {
    let mut pair = DistantPair::start().await;
    let mut pushes = pair.three_pushes().await;
    drop(pushes.remove(0));
    let retry = pair.next_push().await;
    assert_eq!(retry.counters, [1, 2, 3]);
    retry.release.send(()).unwrap();
    pair.assert_acknowledged().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_for_an_op_of_another_node_asks_the_third() {
    let plan = plan_without_digests(3).await;
    let nodes = plan.start_linked().await;
    nodes[0].api.set("key", "value").await;
    until_equal(&nodes, 2).await;
    let ops = [last_op(&nodes[0])];
    nodes[1].handle.views().until_peers_have(&ops, 2, HANG_TIMEOUT).await;
    assert_eq!(Views::peers_with(&nodes[1].handle.view(), &ops), 2);
}
