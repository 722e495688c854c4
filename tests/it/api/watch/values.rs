//! Watches of one key, and the events of bytes, expiries and counters.

use serde_json::json;

use super::open;
use crate::api::values::patch;
use crate::local::{Cluster, Node, Setup};

#[tokio::test]
async fn key_watch_ignores_longer_keys_and_touches() {
    let node = Node::alone(Setup::default()).await;
    let mut watch = open(&node, "?key=k").await;
    watch.expect("start").await;
    let written = patch(&node, json!({"base64": {"k": "/w==", "k2": ""}, "ttl": 3600}), &[]).await;
    let expires_at = written.header("causeway-expires");
    let entry = json!({"key": "k", "value": null, "base64": "/w==", "expires_at": expires_at, "replaces": []});
    assert_eq!(watch.expect("change").await.json()["entries"], json!([entry]));
    patch(&node, json!({"touch": ["k"], "values": {"k2": "v"}, "ttl": null}), &[]).await;
    node.put("k", "next").await;
    assert_eq!(watch.expect("change").await.json()["entries"][0]["value"], "next");
}

#[tokio::test]
async fn counter_events_carry_the_running_sum() {
    let cluster = Cluster::of(2).await;
    let first = patch(&cluster.nodes[0], json!({"add": {"n": 1}}), &[]).await.context();
    cluster.all_reach(&first).await;
    let node = &cluster.nodes[1];
    patch(node, json!({"add": {"a": 100, "n": 10}}), &[]).await;
    node.set("", json!({"n": null}), &[("causal-context", &first)]).await;
    node.set("", json!({"n": null}), &[]).await;
    let mut watch = open(node, "?key=n&after=0").await;
    watch.expect("start").await;
    for sum in [Some("1"), Some("11"), Some("10"), None] {
        let entry = &watch.expect("change").await.json()["entries"][0];
        assert_eq!((entry["value"].as_str(), entry["counter"] == true), (sum, sum.is_some()));
    }
}

/// A client that keeps values by their dots must not end up with a sum for each node.
#[tokio::test]
async fn the_event_of_an_add_replaces_the_previous_sum() {
    let cluster = Cluster::of(2).await;
    let mut watch = open(&cluster.nodes[0], "?key=n").await;
    watch.expect("start").await;
    let mut copy = Vec::new();
    for node in [0, 1, 1, 0] {
        cluster.all_reach(&patch(&cluster.nodes[node], json!({"add": {"n": 1}}), &[]).await.context()).await;
        let change = watch.expect("change").await.json();
        copy.retain(|dot| !change["entries"][0]["replaces"].as_array().unwrap().contains(dot));
        assert!(copy.is_empty(), "{change} leaves {copy:?}");
        copy.push(change["dot"].clone());
    }
}
