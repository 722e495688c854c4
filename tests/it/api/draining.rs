//! Draining a node: it waits for writes in progress, and acknowledges no write after it is drained.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use reqwest::Method;
use serde_json::{Value, json};

use crate::local::{Node, Setup, succeed};

async fn put(node: &Node, draining: bool) -> Value {
    succeed(node.api.json_request(Method::PUT, "/draining", &json!({"draining": draining})), &[]).await.json()
}

#[tokio::test]
async fn drain_finishes_pending_writes_and_refuses_new_ones() {
    let (node, storage) = Node::with_faults(Setup::default()).await;
    let node = Arc::new(node);
    storage.hold_commits.store(true, Ordering::SeqCst);
    let writer = node.clone();
    let under_way = tokio::spawn(async move { writer.set("", json!({"key": "under way"}), &[]).await });
    node.until_waiting(1).await;

    let answer = put(&node, true).await;
    assert_eq!((&answer["draining"], &answer["drain"]["writes_under_way"]), (&json!(true), &json!(1)), "{answer}");
    node.set("", json!({"key": "later"}), &[]).await.assert_unavailable("draining");
    assert_eq!(node.get("/readyz").await.problem(), "draining");
    assert!(!under_way.is_finished());

    storage.hold_commits.store(false, Ordering::SeqCst);
    assert_eq!(under_way.await.unwrap().status, 200);
    let drain = node.get("/status").await.json()["draining"].clone();
    assert_eq!((&drain["writes_under_way"], &drain["done"]), (&json!(0), &json!(false)), "nobody else has it: {drain}");
    assert_eq!(node.siblings("key").await, ["under way"]);

    assert_eq!(put(&node, false).await["drain"], Value::Null);
    assert_eq!(node.get("/readyz").await.status, 200);
    node.put("key", "again").await;
}
