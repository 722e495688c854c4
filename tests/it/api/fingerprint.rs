//! `GET /fingerprint`: equal states have equal fingerprints, and the buckets show where states differ.

use std::sync::atomic::Ordering;
use std::time::Duration;

use causeway_testkit::{send, until, until_answers};
use reqwest::Method;
use serde_json::Value;

use crate::local::{Cluster, Node, Setup, succeed};

async fn fingerprint(node: &Node) -> Value {
    succeed(node.request(Method::GET, "/fingerprint"), &[]).await.json()
}

/// Returns the indexes of the buckets that differ.
fn differing(one: &Value, other: &Value) -> Vec<usize> {
    (0..256).filter(|bucket| one["buckets"][bucket] != other["buckets"][bucket]).collect()
}

#[tokio::test]
async fn converged_nodes_have_equal_fingerprints() {
    let cluster = Cluster::of(3).await;
    let [one, other, _] = &cluster.nodes[..] else { unreachable!() };
    assert_eq!(fingerprint(one).await["fingerprint"], fingerprint(other).await["fingerprint"], "of nothing");

    cluster.link_all(false);
    // Write more keys than a node reads at once, and siblings that arrive in a different order on every node.
    let mut contexts = Vec::new();
    for (index, node) in cluster.nodes.iter().enumerate() {
        let values: serde_json::Map<_, _> =
            (0..200).map(|key| (format!("{key}"), format!("by {index}").into())).collect();
        assert_eq!(node.set("", values.into(), &[]).await.status, 200);
        contexts.push(node.put(&format!("only at {index}"), "value").await);
    }
    let apart = (fingerprint(one).await, fingerprint(other).await);
    assert_ne!(apart.0["fingerprint"], apart.1["fingerprint"]);
    assert_eq!(apart.0["keys"], 201);

    cluster.heal(&contexts).await;
    let first = fingerprint(one).await;
    assert_eq!(first["keys"], 203);
    for node in &cluster.nodes {
        let another = fingerprint(node).await;
        for part in ["vector", "keys", "fingerprint", "buckets"] {
            assert_eq!(first[part], another[part], "{part}");
        }
    }
}

#[tokio::test]
async fn a_key_that_differs_is_found_by_its_bucket() {
    let cluster = Cluster::of(2).await;
    let [one, other] = &cluster.nodes[..] else { unreachable!() };
    for key in 0..100 {
        one.put(&format!("key{key}"), "value").await;
    }
    let context = one.put("key100", "value").await;
    cluster.all_reach(&context).await;
    cluster.link(0, 1, false);
    one.put("key7", "another").await;
    let (at_one, at_other) = (fingerprint(one).await, fingerprint(other).await);
    assert_ne!(at_one["fingerprint"], at_other["fingerprint"]);
    assert_ne!(at_one["vector"], at_other["vector"]);
    let buckets = differing(&at_one, &at_other);
    assert_eq!(buckets.len(), 1);

    let path = format!("/fingerprint?bucket={}", buckets[0]);
    let (at_one, at_other) = (one.get(&path).await.json(), other.get(&path).await.json());
    assert_eq!((&at_one["bucket"], &at_one["left_out"]), (&buckets[0].into(), &0.into()));
    let keys = |answer: &Value| answer["keys"].as_array().unwrap().clone();
    let differ: Vec<_> = keys(&at_one).into_iter().filter(|key| !keys(&at_other).contains(key)).collect();
    assert_eq!(differ.len(), 1);
    assert_eq!(differ[0]["key"], "key7");
}

#[tokio::test]
async fn bucket_listing_respects_the_entry_limit() {
    let node = Node::alone_with(|setup| setup.http.limits.entries = 2).await;
    for key in 0..300 {
        node.put(&format!("key{key:03}"), "value").await;
    }
    let (mut keys, mut left_out) = (Vec::new(), 0);
    for bucket in 0..256 {
        let answer = node.get(&format!("/fingerprint?bucket={bucket}")).await.json();
        let shown = answer["keys"].as_array().unwrap();
        assert!(shown.len() == 2 || answer["left_out"] == 0, "{answer}");
        keys.extend(shown.iter().map(|key| key["key"].as_str().unwrap().to_owned()));
        left_out += answer["left_out"].as_u64().unwrap();
    }
    assert!(left_out > 0 && keys.len() as u64 + left_out == 300, "{} and {left_out}", keys.len());
    keys.sort();
    keys.dedup();
    assert_eq!(keys.len() as u64 + left_out, 300, "every key is in one bucket");
}

#[tokio::test]
async fn third_concurrent_request_is_refused_until_a_client_leaves() {
    let (node, storage) = Node::with_faults(Setup::default()).await;
    node.put("key", "value").await;
    storage.hold_snapshots.store(true, Ordering::SeqCst);
    let waiting: Vec<_> = (0..2).map(|_| tokio::spawn(node.request(Method::GET, "/fingerprint").send())).collect();
    let refused = async || {
        // If this request is accepted, it waits like the others. Then give it up and try again.
        send(node.request(Method::GET, "/fingerprint?bucket=1").timeout(Duration::from_millis(200))).await.ok()
    };
    let reply = until(refused, async || "a third is never refused".to_owned()).await;
    reply.assert_unavailable("overloaded");
    assert_eq!(reply.json()["limit"], 2);

    waiting.iter().for_each(|request| request.abort());
    storage.hold_snapshots.store(false, Ordering::SeqCst);
    until_answers(200, async || node.get("/fingerprint").await).await;
}
