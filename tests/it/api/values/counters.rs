//! Adds that meet a concurrent delete, write or touch.

use causeway_testkit::Answer;
use serde_json::{Value, json};

use super::{delete, expiry, patch};
use crate::local::{Cluster, Node};

/// Starts two nodes that both have an add of 100 to `n` by node 1.
async fn counted() -> Cluster {
    let cluster = Cluster::of(2).await;
    cluster.all_reach(&add(&cluster.nodes[1], 100).await.context()).await;
    cluster
}

async fn add(node: &Node, amount: i64) -> Answer {
    patch(node, json!({"add": {"n": amount}}), &[]).await
}

/// Writes `body` at node 0 while node 1 adds 1. Returns the answer of node 0 when both nodes have both writes.
async fn beside_an_add(cluster: &Cluster, body: Value) -> Answer {
    cluster.link(0, 1, false);
    let (written, added) = (patch(&cluster.nodes[0], body, &[]).await, add(&cluster.nodes[1], 1).await);
    cluster.heal(&[written.context(), added.context()]).await;
    written
}

/// Expects these siblings of `n` on all nodes, in any order. A counter has a `+` before its sum.
async fn expect(cluster: &Cluster, expected: &[&str]) {
    for node in &cluster.nodes {
        let read = node.read_many("?resolve=all", json!(["n"])).await.json();
        let brief =
            |it: &Value| format!("{}{}", if it["counter"] == true { "+" } else { "" }, it["value"].as_str().unwrap());
        let mut shown: Vec<_> = read["keys"][0]["siblings"].as_array().unwrap().iter().map(brief).collect();
        shown.sort();
        assert_eq!(shown, expected);
        let conflicts = node.get("/conflicts").await.json()["keys"].as_array().unwrap().len();
        assert_eq!(conflicts, usize::from(expected.len() > 1));
    }
}

#[tokio::test]
async fn a_delete_undoes_exactly_the_adds_it_had_seen() {
    let cluster = counted().await;
    beside_an_add(&cluster, json!({"values": {"n": null}})).await;
    expect(&cluster, &["+1"]).await;
    assert_eq!(add(&cluster.nodes[1], 2).await.json()["values"]["n"], "3");
}

#[tokio::test]
async fn a_write_stays_beside_the_adds_it_had_not_seen() {
    for value in ["50", "text"] {
        let cluster = counted().await;
        beside_an_add(&cluster, json!({"values": {"n": value}})).await;
        expect(&cluster, &["+1", value]).await;
        cluster.all_reach(&cluster.nodes[0].put("n", "settled").await).await;
        expect(&cluster, &["settled"]).await;
    }
}

#[tokio::test]
async fn a_touch_is_not_lost_to_an_add() {
    let cluster = counted().await;
    let touched = beside_an_add(&cluster, json!({"touch": ["n"], "ttl": 3600})).await;
    expect(&cluster, &["+101"]).await;
    for node in &cluster.nodes {
        assert_eq!(expiry(&node.get("/keys/n").await), expiry(&touched));
    }
}

#[tokio::test]
async fn a_shard_that_the_context_does_not_cover_stays_whole() {
    let cluster = counted().await;
    let seen = add(&cluster.nodes[0], 7).await.context();
    cluster.all_reach(&seen).await;
    cluster.all_reach(&add(&cluster.nodes[1], 1).await.context()).await;
    let written = patch(&cluster.nodes[0], json!({"values": {"n": "50"}}), &[("causal-context", &seen)]).await;
    cluster.all_reach(&written.context()).await;
    expect(&cluster, &["+101", "50"]).await;
}

#[tokio::test]
async fn a_deleted_counter_is_no_key() {
    let cluster = counted().await;
    let node = &cluster.nodes[0];
    let deleted = delete(node, "/keys?prefix=n", &[]).await;
    assert_eq!((&deleted.json()["deleted"], &deleted.json()["more"]), (&json!(1), &json!(false)));
    cluster.all_reach(&deleted.context()).await;
    expect(&cluster, &[]).await;
    for node in &cluster.nodes {
        assert_eq!(node.get("/keys").await.json()["keys"], json!([]));
        for totals in ["/status", "/fingerprint"] {
            assert_eq!(node.get(totals).await.json()["keys"], 0, "{totals}");
        }
        assert_eq!(delete(node, "/keys?prefix=n", &[]).await.json()["dot"], Value::Null, "a tombstone stays");
    }
    assert_eq!(patch(node, json!({"touch": ["n"], "ttl": 60}), &[]).await.json()["missing"], json!(["n"]));
    assert_eq!(add(node, 1).await.json()["values"]["n"], "1");
}
