//! `GET /backup`: its content, and that the node does not wait for clients that don't read it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use causeway_http::HttpOptions;
use causeway_protocol::format::backup::{BackupFrame, BackupReader, CONTENT_TYPE};
use causeway_testkit::until;
use reqwest::Method;
use serde_json::{Value, json};

use crate::local::{Node, Setup};

/// Starts a node with more data than connections and their buffers can hold.
async fn filled(setup: Setup) -> Node {
    let node = Node::alone(setup).await;
    for number in 0..60 {
        node.put(&format!("key{number:02}"), &"v".repeat(512 << 10)).await;
    }
    node
}

/// Asks for a backup, and reads none of it.
async fn backup(node: &Node) -> reqwest::Response {
    node.request(Method::GET, "/backup").send().await.unwrap()
}

#[tokio::test]
async fn backup_is_a_snapshot_at_request_time() {
    let node = filled(Setup::default()).await;
    let mut response = backup(&node).await;
    assert_eq!(response.headers()["content-type"], CONTENT_TYPE);
    assert_eq!(response.headers()["cache-control"], "no-store");
    let mut reader = BackupReader::default();
    reader.add(&response.chunk().await.unwrap().unwrap());
    // Change the data during the backup.
    let vector = node.get("/status").await.json()["vector"].clone();
    node.put("key", "later").await;
    node.set("", json!({"key00": null, "key59": "changed"}), &[]).await;
    let (mut head, mut keys) = (None, Vec::new());
    loop {
        while let Some(part) = reader.next_frame().unwrap() {
            match part {
                BackupFrame::Head(found) => head = Some(found),
                BackupFrame::Keys(found) => keys.extend(found),
                BackupFrame::End(_) => {}
            }
        }
        let Some(more) = response.chunk().await.unwrap() else { break };
        reader.add(&more);
    }
    reader.check_whole().unwrap();
    let head = head.unwrap();
    assert_eq!((&*head.cluster, head.node.0, head.state.keys), ("test", 0, 60));
    let entries = head.state.vector.entries();
    let included: Value = entries.map(|dot| (dot.origin.to_string(), json!(dot.counter))).collect();
    assert_eq!(included, vector);
    assert_eq!(keys.len(), 60);
    for (number, (key, siblings)) in keys.iter().enumerate() {
        assert_eq!(*key.key, format!("key{number:02}"));
        assert!(siblings.len() == 1 && siblings.iter().all(|sibling| sibling.value.size() == 512 << 10), "{key:?}");
    }

    let reply = node.request(Method::HEAD, "/backup").send().await.unwrap();
    assert_eq!((reply.status().as_u16(), &reply.headers()["content-type"]), (200, &response.headers()["content-type"]));
    node.get("/backup?key=k").await.assert_problem(400, "unknown-parameter");
}

#[tokio::test]
async fn third_concurrent_request_is_refused_until_a_client_leaves() {
    let node = filled(Setup::default()).await;
    let first = backup(&node).await;
    let second = backup(&node).await;
    let reply = node.get("/backup").await;
    reply.assert_unavailable("overloaded");
    assert_eq!(reply.json()["limit"], 2);
    drop(first);
    let taken = async || (backup(&node).await.status() == 200).then_some(());
    until(taken, async || "there is never room again".to_owned()).await;
    drop(second);
}

#[tokio::test]
async fn stalled_backup_client_is_disconnected() {
    let http = HttpOptions { backup_timeout: Duration::from_millis(100), ..HttpOptions::default() };
    let node = filled(Setup { http, ..Setup::default() }).await;
    let slow = [backup(&node).await, backup(&node).await];
    let capacity = async || (backup(&node).await.status() == 200).then_some(());
    until(capacity, async || "who takes nothing is waited for".to_owned()).await;
    // A free place shows only that one of the two was disconnected.
    let bodies = futures_util::future::join_all(slow.map(|response| response.bytes())).await;
    assert!(bodies.iter().any(Result::is_err), "a backup that was cut off must not look complete");
}

#[tokio::test]
async fn a_node_that_stops_does_not_wait_for_a_backup() {
    let node = filled(Setup::default()).await;
    let under_way = backup(&node).await;
    let ended = tokio::spawn(under_way.bytes());
    // `stop` panics if the node must cut the backup's connection.
    node.stop().await;
    // The backup must be complete, or fail with an error.
    if let Ok(bytes) = ended.await.unwrap() {
        let mut reader = BackupReader::default();
        reader.add(&bytes);
        while reader.next_frame().unwrap().is_some() {}
        reader.check_whole().unwrap();
    }
}

#[tokio::test]
async fn unreadable_store_fails_the_backup() {
    let (node, storage) = Node::with_faults(Setup::default()).await;
    storage.damage_snapshots.store(true, Ordering::SeqCst);
    node.put("key", "value").await;
    let response = backup(&node).await;
    assert!(response.bytes().await.is_err(), "a backup without what can't be read");
}
