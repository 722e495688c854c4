//! Faults of a node: each gets its specific error, and everything that still works continues.

use std::sync::atomic::Ordering;

use causeway_testkit::raw::{self, SET};
use causeway_testkit::until_answers;
use causeway_util::budget::Budget;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::local::{DEADLINE, Node, Setup};

#[tokio::test]
async fn unreadable_record_is_never_a_missing_key() {
    let (node, storage) = Node::with_faults(Setup::default()).await;
    storage.damage_snapshots.store(true, Ordering::SeqCst);
    for reply in [
        node.get("/read?key=key").await,
        node.get("/read?key=key&resolve=all").await,
        node.get("/keys").await,
        node.get("/fingerprint").await,
        node.read_many("", json!(["key"])).await,
        node.read_many("?resolve=all", json!(["key"])).await,
    ] {
        reply.assert_problem(500, "storage-unreadable");
        assert!(reply.json()["detail"].as_str().unwrap().contains("checksum"));
        assert!(reply.json().get("trace_id").is_none(), "there is no trace");
    }
}

#[tokio::test]
async fn read_failure_refuses_only_the_affected_write() {
    let (node, storage) = Node::with_faults(Setup::default()).await;
    node.put("key", "value").await;
    storage.fail_reads.store(true, Ordering::SeqCst);
    node.set("", json!({"key": "changed"}), &[]).await.assert_problem(500, "storage-unreadable");
    assert_eq!(node.get("/read?key=key").await.problem(), "storage-unreadable");
    storage.fail_reads.store(false, Ordering::SeqCst);
    assert_eq!(node.siblings("key").await, ["value"]);
    node.put("key", "changed").await;
}

#[tokio::test]
async fn failed_commit_is_reported_as_read_only() {
    let (node, storage) = Node::with_faults(Setup::default()).await;
    node.put("key", "value").await;
    storage.fail_commits.store(true, Ordering::SeqCst);
    node.set("", json!({"key": "unknown"}), &[]).await.assert_problem(500, "outcome-unknown");
    storage.fail_commits.store(false, Ordering::SeqCst);
    node.set("", json!({"key": "refused"}), &[]).await.assert_problem(503, "read-only");
    node.get("/readyz").await.assert_problem(503, "read-only");
    // The refusal does not wait for the body.
    let head = format!("{SET}expect: 100-continue\r\ncontent-length: {}\r\n\r\n", 1 << 20);
    raw::answer(&mut raw::begin(node.port, head).await).await.assert_problem(503, "read-only");
    // The node is still alive and answers reads and `/status`.
    assert_eq!(node.get("/livez").await.status, 200);
    assert_eq!(node.get("/read?key=key").await.body, "value");
    assert_eq!(node.get("/status").await.json()["read_only"], true);
}

#[tokio::test]
async fn panic_fails_only_its_own_request() {
    let (node, storage) = Node::with_faults(Setup::default()).await;
    node.put("key", "value").await;
    storage.panic_on_reads.store(true, Ordering::SeqCst);
    for reply in [node.get("/read?key=key").await, node.get("/keys").await, node.read_many("", json!(["key"])).await] {
        reply.assert_problem(500, "internal");
        assert!(!reply.body.contains("told to panic"), "what is inside stays inside: {}", reply.body);
    }
    storage.panic_on_reads.store(false, Ordering::SeqCst);
    assert_eq!(node.get("/read?key=key").await.body, "value");
}

#[tokio::test]
async fn request_bodies_share_a_memory_limit() {
    let mut setup = Setup::default();
    (setup.http.bodies, setup.http.limits.request_bytes, setup.http.limits.entries) = (Budget::new(496), 400, 1);
    let node = Node::alone(setup).await;
    let large = json!({"key": "v".repeat(300)});
    node.write(large.clone()).await;
    let coming = raw::begin(node.port, format!("{SET}content-length: 400\r\n\r\n{}", " ".repeat(399))).await;
    until_answers(503, async || node.set("", large.clone(), &[]).await).await.assert_unavailable("overloaded");
    drop(coming);
    // Refused and incomplete bodies no longer count towards the limit.
    until_answers(200, async || node.set("", large.clone(), &[]).await).await;
}

#[tokio::test]
async fn a_client_that_goes_away_leaves_nothing_behind() {
    let (node, storage) = Node::with_faults(Setup { max_waiting: 1, ..Setup::default() }).await;
    storage.hold_commits.store(true, Ordering::SeqCst);
    let body = r#"{"values": {"key": "of one who left"}}"#;
    let stream = raw::begin(node.port, format!("{SET}content-length: {}\r\n\r\n{body}", body.len())).await;
    node.until_waiting(1).await;
    drop(stream);
    storage.hold_commits.store(false, Ordering::SeqCst);
    node.until_waiting(0).await;
    // The node had accepted the write, so it was made, and the node still works.
    assert_eq!(node.get("/read?key=key").await.body, "of one who left");
}

#[tokio::test]
async fn a_refusal_does_not_end_the_connection() {
    let node = Node::alone(Setup::default()).await;
    let mut stream = raw::connect(node.port).await;
    for (path, status) in
        [("/read", "400"), ("/none", "404"), ("/set", "405"), ("/read?key=key", "404"), ("/livez", "200")]
    {
        let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = [0; 4096];
        let mut length = 0;
        while !complete(&answer[..length]) {
            let read = tokio::time::timeout(DEADLINE, stream.read(&mut answer[length..])).await.unwrap().unwrap();
            assert!(read > 0, "{path}: closed");
            length += read;
        }
        assert_eq!(&answer[9..12], status.as_bytes(), "{path}");
    }
}

/// Returns whether an answer with a content length is complete.
fn complete(answer: &[u8]) -> bool {
    let text = String::from_utf8_lossy(answer);
    let Some((head, body)) = text.split_once("\r\n\r\n") else { return false };
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    body.len() == length.parse::<usize>().unwrap()
}

#[tokio::test]
async fn connection_over_the_limit_gets_503() {
    let node = Node::alone_with(|setup| setup.listen.max_connections = 2).await;
    let mut held = vec![raw::connect(node.port).await, raw::connect(node.port).await];
    node.get("/read?key=key").await.assert_unavailable("overloaded");
    held.pop();
    // The server needs a moment to notice the closed connection.
    until_answers(404, async || node.get("/read?key=key").await).await;
}
