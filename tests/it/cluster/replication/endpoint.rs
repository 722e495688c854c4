//! The replication endpoint: requests of peers, and invalid ones.

use std::sync::Arc;

use causeway_protocol::causality::{Ancestry, Dot, Hlc, Incarnation, NodeId, Origin, VersionVector, WallMs};
use causeway_protocol::format::state_transfer::{self, StateHead};
use causeway_protocol::format::{message, op, siblings};
use causeway_protocol::replica::{Op, PeerState, Push, Rejection};
use causeway_protocol::types::{Entry, Sibling, Siblings};
use causeway_replication::{CALL, TRANSFER_CALL};
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE};
use reqwest::{Method, RequestBuilder};

use super::node::{Node, Plan};

const ORIGIN: Origin = Origin { node: NodeId(1), incarnation: Incarnation(7) };

fn an_op(counter: u64, key: &str) -> Op {
    let entry = Entry::new(key.into(), Some("value".into()), Vec::new());
    Op::new(ORIGIN.dot(counter), Hlc::at(WallMs(1)), vec![entry])
}

fn a_push() -> Push {
    let vector = VersionVector::from_iter([ORIGIN.dot(1)]);
    let sender = PeerState::new(NodeId(1), 1, 1, vector);
    Push { cluster: Arc::from("test"), to: Some(NodeId(0)), sender, ops: Vec::new(), echo: None }
}

fn bytes(push: &Push, ops: &[Op]) -> Vec<u8> {
    message::encode_push(push, &ops.iter().map(op::encode).collect::<Vec<_>>())
}

async fn node() -> (Plan, Node) {
    let plan = Plan::of(2, true).await;
    let node = plan.start_one(0).await;
    (plan, node)
}

fn endless_body() -> reqwest::Body {
    reqwest::Body::wrap_stream(futures_util::stream::pending::<Result<Vec<u8>, std::io::Error>>())
}

fn request(node: &Node) -> RequestBuilder {
    node.api.request(Method::POST, CALL).header(CONTENT_TYPE, message::CONTENT_TYPE)
}

#[tokio::test]
async fn a_push_that_comes_twice_counts_once() {
    let (_plan, node) = node().await;
    for redundant in 0..2 {
        let response = request(&node).body(bytes(&a_push(), &[an_op(1, "key")])).send().await.unwrap();
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()[CONTENT_TYPE], message::CONTENT_TYPE);
        let answer = message::decode_answer(&response.bytes().await.unwrap()).unwrap();
        assert_eq!(answer.redundant, redundant);
        assert_eq!(answer.receiver.vector.entries().collect::<Vec<Dot>>(), [ORIGIN.dot(1)]);
        assert_eq!(node.api.siblings("key").await.len(), 1);
    }
}

#[tokio::test]
async fn a_large_push_gets_in() {
    let (_plan, node) = node().await;
    let mut large = an_op(1, "key");
    large.entries[0].value = Some("v".repeat(20 << 20).into());
    let response = request(&node).body(bytes(&a_push(), &[large])).send().await.unwrap();
    assert_eq!(response.status(), 200);
    assert_eq!(node.api.read("key").await.map(|value| value.len()), Some(20 << 20));
}

#[tokio::test]
async fn invalid_push_is_refused_and_changes_nothing() {
    let (_plan, node) = node().await;
    let ops = [an_op(1, "key")];
    let whole = bytes(&a_push(), &ops);
    let cut_short = whole[..whole.len() - 5].to_vec();
    let mut altered = whole.clone();
    altered[20] ^= 1;
    let cases: Vec<(&str, RequestBuilder, u16)> = vec![
        ("nothing", request(&node), 411),
        ("garbage", request(&node).body("garbage"), 400),
        ("cut short", request(&node).body(cut_short), 400),
        ("altered", request(&node).body(altered), 400),
        ("another type", node.api.request(Method::POST, CALL).body(whole.clone()), 415),
        ("no length", request(&node).body(endless_body()), 411),
        ("too long", request(&node).header(CONTENT_LENGTH, (64 << 20) + 1).body(endless_body()), 413),
        ("another method", node.api.request(Method::GET, CALL), 405),
    ];
    for (case, request, status) in cases {
        assert_eq!(request.send().await.unwrap().status(), status, "{case}");
    }
    let rejections = [
        (Push { cluster: Arc::from("other"), ..a_push() }, 403, Rejection::WrongCluster { actual: Arc::from("test") }),
        (Push { to: Some(NodeId(2)), ..a_push() }, 421, Rejection::Misdirected { actual: NodeId(0) }),
    ];
    for (push, status, expected) in rejections {
        let response = request(&node).body(bytes(&push, &ops)).send().await.unwrap();
        assert_eq!(response.status(), status);
        assert_eq!(response.headers()[CONTENT_TYPE], message::CONTENT_TYPE);
        assert_eq!(message::decode_rejection(&response.bytes().await.unwrap()).unwrap(), expected);
    }
    assert_eq!(node.api.read("key").await, None);
    assert!(node.vector().is_empty());
}

fn a_chunk(push: &Push, after: Option<&str>, keys: &[&str]) -> Vec<u8> {
    let head = StateHead { vector: push.sender.vector.clone(), ancestry: Ancestry::new(), keys: 1 };
    let sibling = Sibling::new(ORIGIN.dot(1), Hlc::at(WallMs(1)), 1, "value".into());
    let siblings = siblings::encode(&Siblings::new(vec![sibling]));
    let keys: Vec<_> = keys.iter().map(|key| ((*key).into(), siblings.clone())).collect();
    let head = after.is_none().then_some(&head);
    state_transfer::encode_chunk(push, 7, after.map(Into::into).as_ref(), head, &keys, true)
}

#[tokio::test]
async fn invalid_chunk_is_refused_and_changes_nothing() {
    let (_plan, node) = node().await;
    let request = || node.api.request(Method::POST, TRANSFER_CALL).header(CONTENT_TYPE, message::CONTENT_TYPE);
    let whole = a_chunk(&a_push(), None, &["a", "b"]);
    let mut altered = whole.clone();
    altered[20] ^= 1;
    let of_other_cluster = Push { cluster: Arc::from("other"), ..a_push() };
    let misdirected = Push { to: Some(NodeId(2)), ..a_push() };
    let cases: Vec<(&str, RequestBuilder, u16)> = vec![
        ("nothing", request(), 411),
        ("a push", request().body(bytes(&a_push(), &[an_op(1, "key")])), 400),
        ("altered", request().body(altered), 400),
        ("unordered", request().body(a_chunk(&a_push(), None, &["b", "a"])), 400),
        ("not behind where it begins", request().body(a_chunk(&a_push(), Some("a"), &["a", "b"])), 400),
        ("another type", node.api.request(Method::POST, TRANSFER_CALL).body(whole), 415),
        ("too long", request().header(CONTENT_LENGTH, (128 << 20) + 1).body(endless_body()), 413),
        ("another method", node.api.request(Method::GET, TRANSFER_CALL), 405),
        ("of another cluster", request().body(a_chunk(&of_other_cluster, None, &["a", "b"])), 403),
        ("for another node", request().body(a_chunk(&misdirected, None, &["a", "b"])), 421),
    ];
    for (case, request, status) in cases {
        assert_eq!(request.send().await.unwrap().status(), status, "{case}");
    }
    assert_eq!(node.api.read("a").await, None);
    assert!(node.vector().is_empty());
}

#[tokio::test]
async fn rejection_names_the_ill_formed_op() {
    let (_plan, node) = node().await;
    let twice = Op { deps: vec![ORIGIN.dot(1)], ..an_op(2, "key") };
    let response = request(&node).body(bytes(&a_push(), &[twice])).send().await.unwrap();
    assert_eq!(response.status(), 400);
    let rejection = message::decode_rejection(&response.bytes().await.unwrap()).unwrap();
    assert!(matches!(rejection, Rejection::Malformed { dot, .. } if dot == ORIGIN.dot(2)), "{rejection}");
}
