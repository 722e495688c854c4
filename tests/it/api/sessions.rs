//! Sessions: every node respects the context of a client.

use std::time::{Duration, Instant};

use causeway_protocol::causality::{CausalContext, Incarnation, NodeId, Origin};
use causeway_protocol::format::context;
use causeway_testkit::until;
use serde_json::json;

use crate::local::{Cluster, LONG_WAIT, Node, Setup};

#[tokio::test]
async fn a_client_reads_its_own_write_at_another_node() {
    let cluster = Cluster::of(2).await;
    for turn in 0..20 {
        let (here, there) = (&cluster.nodes[turn % 2], &cluster.nodes[(turn + 1) % 2]);
        let value = turn.to_string();
        let context = here.put("key", &value).await;
        let headers = [("Causal-Context", &*context), LONG_WAIT];
        assert_eq!(there.get_with("/read?key=key", &headers).await.body, value);
        assert_eq!(there.get_with("/keys", &headers).await.json()["keys"][0]["key"], "key");
    }
}

#[tokio::test]
async fn lagging_node_waits_then_lists_missing_ops() {
    let cluster = Cluster::of(2).await;
    cluster.link(0, 1, false);
    let context = cluster.nodes[0].put("key", "value").await;
    let node = &cluster.nodes[1];
    let headers = [("Causal-Context", &*context), ("Prefer", "wait=0.3")];
    let started = Instant::now();
    for reply in [
        node.get_with("/read?key=key", &headers).await,
        node.get_with("/keys", &headers).await,
        node.set("", json!({"key": "other"}), &headers).await,
        node.set("?replaces=held", json!({"key": "other"}), &headers).await,
    ] {
        reply.assert_unavailable("context-not-reached");
        let lacking = reply.json()["lacking"].clone();
        assert_eq!(lacking.as_array().unwrap().len(), 1, "{lacking}");
        assert_eq!((&lacking[0]["wanted"], &lacking[0]["have"]), (&json!(1), &json!(0)));
        assert_eq!(lacking[0]["obtainable"], true, "node 0 has not been heard of since");
        assert!(lacking[0]["origin"].as_str().unwrap().starts_with("0."));
    }
    assert!(started.elapsed() >= Duration::from_millis(4 * 300));
    // Without the context, the node answers at once. The refused requests wrote nothing.
    assert_eq!(node.get("/read?key=key").await.status, 404);

    cluster.link(0, 1, true);
    let reply = node.get_with("/read?key=key", &[("Causal-Context", &context), LONG_WAIT]).await;
    assert_eq!(reply.body, "value");
}

#[tokio::test]
async fn a_wait_ends_as_soon_as_the_context_is_reached() {
    let cluster = Cluster::of(2).await;
    cluster.link(0, 1, false);
    let context = cluster.nodes[0].put("key", "value").await;
    let headers = [("Causal-Context", &*context), LONG_WAIT];
    let (reply, ()) = tokio::join!(cluster.nodes[1].get_with("/read?key=key", &headers), async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        cluster.link(0, 1, true);
    });
    assert_eq!((reply.status, &*reply.body), (200, "value"));
}

#[tokio::test]
async fn lost_ops_are_reported_as_unobtainable() {
    let cluster = Cluster::of(2).await;
    let lost = Origin::new(NodeId(1), Incarnation(0xdead)).dot(7);
    let context = context::encode(&CausalContext::of_state([lost].into_iter().collect()));
    let headers = [("Causal-Context", &*context), ("Prefer", "wait=0")];
    let read = async || cluster.nodes[0].get_with("/read?key=key", &headers).await;
    let unobtainable = async || {
        let reply = read().await;
        reply.assert_problem(503, "context-not-reached");
        let problem = reply.json();
        assert_eq!(problem["lacking"][0]["origin"], "1.000000000000dead");
        // Before the node has heard from its peer, it can't know that the peer lacks the op, too.
        (problem["lacking"][0]["obtainable"] == false).then_some(problem)
    };
    let problem = until(unobtainable, async || read().await.body).await;
    assert!(problem["detail"].as_str().unwrap().contains("can supply"), "{problem}");
}

#[tokio::test]
async fn future_context_is_reported_as_not_reached() {
    let node = Node::alone(Setup::default()).await;
    let context = context::decode(&node.put("key", "value").await).unwrap();
    let last = context.wait.entries().next().unwrap();
    let future = context::encode(&CausalContext::of_state([last.origin.dot(last.counter + 1)].into_iter().collect()));
    let headers = [("Causal-Context", &*future), ("Prefer", "wait=0")];
    let reply = node.get_with("/read?key=key", &headers).await;
    reply.assert_problem(503, "context-not-reached");
    assert_eq!(reply.json()["lacking"][0]["have"], 1);
}

/// The server limits the wait that a client asks for.
#[tokio::test]
async fn wait_is_capped_at_the_maximum() {
    let node = Node::alone_with(|setup| setup.http.max_wait = Duration::from_millis(50)).await;
    let lost = Origin::new(NodeId(9), Incarnation(9)).dot(9);
    let context = context::encode(&CausalContext::of_state([lost].into_iter().collect()));
    let headers = [("Causal-Context", &*context), ("Prefer", "wait=86400")];
    assert_eq!(node.get_with("/read?key=key", &headers).await.status, 503);
}
