//! A node logs one line when a state changes, and none for each attempt or refusal.

use std::fs::File;
use std::io::Write;
use std::sync::Arc;

use causeway_protocol::causality::{Hlc, Incarnation, NodeId, Origin, VersionVector, WallMs};
use causeway_protocol::format::{frame, message, op};
use causeway_protocol::replica::{Op, PeerState, Protocol, Push};
use causeway_protocol::types::Entry;
use causeway_replication::CALL;
use causeway_testkit::namespace::{SmallDisk, enter_mounts};
use causeway_testkit::{Launch, Process, send, until};
use futures_util::future::join_all;
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::scrape;

/// The log lines whose message contains `part`, without those of findings.
fn lines(node: &Process, part: &str) -> Vec<Value> {
    let lines = node.log().lines().map(|line| serde_json::from_str::<Value>(line).unwrap()).collect::<Vec<_>>();
    let events = lines.into_iter().filter(|line| line["finding"].is_null());
    events.filter(|line| line["message"].as_str().unwrap().contains(part)).collect()
}

async fn until_logged(node: &Process, part: &str) -> Value {
    until(async || lines(node, part).pop(), async || format!("'{part}' is not in:\n{}", node.log())).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn overload_start_and_end_are_logged() {
    let node = Launch::temporary().with("CAUSEWAY_MAX_WAITING", "1").start_ready().await;
    let mut refused = 0;
    while refused < 20 {
        let values = json!({"key": "value"});
        let answers = join_all((0..32).map(|_| send(node.api.patch("", &values)))).await;
        for answer in answers.into_iter().map(Result::unwrap).filter(|answer| answer.status != 200) {
            assert_eq!((answer.status, &answer.json()["type"]), (503, &"/problems/overloaded".into()));
            refused += 1;
        }
    }
    let began = until_logged(&node, "overloaded: too many requests wait for the disk").await;
    assert_eq!(began["level"], "WARN");
    let ended = until_logged(&node, "no longer overloaded").await;
    assert_eq!(ended["refused"], refused);
    assert_eq!(lines(&node, "overloaded").len(), 2, "one line a change:\n{}", node.log());
    let shown = scrape(&node.api).await;
    assert_eq!(shown.get("causeway_overload_refusals_total", &[("limit", "waiting")]), f64::from(refused));
}

const ORIGIN: Origin = Origin { node: NodeId(1), incarnation: Incarnation(7) };

/// A push from node 1, which does not exist and claims to have five ops.
fn push(number: u64) -> Push {
    let sender = PeerState::new(NodeId(1), 1, number, VersionVector::from_iter([ORIGIN.dot(5)]));
    Push { cluster: Arc::from("causeway"), to: Some(NodeId(0)), sender, ops: Vec::new(), echo: None }
}

fn encoded_op(counter: &u64) -> Vec<u8> {
    let entries = vec![Entry::new(format!("k{counter}").into(), Some("v".into()), Vec::new())];
    op::encode(&Op::new(ORIGIN.dot(*counter), Hlc::at(WallMs(1)), entries))
}

#[tokio::test(flavor = "multi_thread")]
async fn full_delivery_buffer_and_recovery_are_logged_once() {
    let [launch, _absent] = Launch::pair();
    let node = launch.with("CAUSEWAY_MAX_DELIVERY_BUFFER_OPS", "2").start_ready().await;
    let send_push = async |counters: &[u64]| {
        let request = node.api.request(Method::POST, CALL).header(CONTENT_TYPE, message::CONTENT_TYPE);
        let ops: Vec<_> = counters.iter().map(encoded_op).collect();
        let body = message::encode_push(&push(counters[0]), &ops);
        assert_eq!(request.body(body).send().await.unwrap().status(), 200);
    };
    send_push(&[2, 3]).await;
    assert_eq!(scrape(&node.api).await.sum("causeway_delivery_buffer_ops"), 2.0);
    assert!(lines(&node, "the delivery buffer").is_empty(), "it is full, and nothing was refused");
    for _ in 0..3 {
        send_push(&[4, 5]).await;
    }
    let full = until_logged(&node, "the delivery buffer is full").await;
    assert_eq!((&full["level"], &full["ops"]), (&"WARN".into(), &2.into()));
    assert!(full["waits_for"].as_str().unwrap().starts_with(&ORIGIN.dot(1).to_string()), "{full}");
    node.api.until_finding_at("delivery-buffer-full", &[0]).await;
    send_push(&[1]).await;
    node.api.until_no_finding("delivery-buffer-full").await;
    until_logged(&node, "the delivery buffer is no longer full").await;
    assert_eq!(lines(&node, "the delivery buffer").len(), 2, "one line a change:\n{}", node.log());
    assert_eq!(scrape(&node.api).await.sum("causeway_delivery_buffer_ops"), 0.0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace"]
async fn low_disk_space_is_logged_before_commits_fail() {
    if !enter_mounts() {
        return;
    }
    const SIZE: u64 = 128 << 20;
    let directory = TempDir::new().unwrap();
    let mounted_at = directory.path().join("mounted");
    let _small = SmallDisk::mount(&mounted_at, SIZE);
    let launch = Launch::alone(directory.path()).with("CAUSEWAY_MIN_FREE_BYTES", "0");
    let node = launch.with_path("CAUSEWAY_DATA_DIR", &mounted_at.join("data")).start_ready().await;
    let ballast = mounted_at.join("ballast");
    let free = scrape(&node.api).await.sum("causeway_disk_free_bytes") as usize;
    File::create(&ballast).unwrap().write_all(&vec![1; free - (10 << 20)]).unwrap();
    node.api.until_finding_at("disk-low", &[0]).await;
    node.until_finding_logged("disk-low", 1).await;
    node.api.set("key", "value").await;
    std::fs::remove_file(&ballast).unwrap();
    node.api.until_healthy().await;
    assert_eq!(node.until_finding_logged("disk-low", 2).await.len(), 2, "one line a change");
    assert_eq!(scrape(&node.api).await.sum("causeway_read_only"), 0.0);
}

/// Nodes of later versions, and forgotten nodes of old ones, may try again and again.
#[tokio::test(flavor = "multi_thread")]
async fn incompatible_peer_is_refused_and_logged_once() {
    let [launch, _absent] = Launch::pair();
    let node = launch.start_ready().await;
    let refused = async |body: Vec<u8>| {
        let request = node.api.request(Method::POST, CALL).header(CONTENT_TYPE, message::CONTENT_TYPE);
        let answer = send(request.body(body)).await.unwrap();
        assert_eq!(answer.status, 400, "{}", answer.body);
        // A node of any version can show plain text.
        assert_ne!(answer.header("content-type"), Some(message::CONTENT_TYPE));
        answer.body
    };
    for _ in 0..3 {
        let newer_frame = frame::seal(9, |bytes| bytes.extend_from_slice(b"who knows"));
        assert_eq!(refused(newer_frame).await, "push has version 9, the newest known here is 1");
        let mut push = push(1);
        push.sender.protocol = Protocol { oldest: 10, newest: 11 };
        let why = refused(message::encode_push(&push, &[] as &[Vec<u8>])).await;
        assert!(why.starts_with("node 1 speaks versions 10 to 11 of the protocol, this node versions 8 to 9"), "{why}");
    }
    until_logged(&node, "rejecting a message from a peer of another version: push has version 9").await;
    until_logged(&node, "rejecting a message from a peer of another version: node 1 speaks").await;
    assert_eq!(lines(&node, "another version").len(), 2, "one line each:\n{}", node.log());
}

/// A node logs one line when a peer is unreachable, however often it tries, and one when the peer is back.
#[tokio::test(flavor = "multi_thread")]
async fn unreachable_peer_is_logged_once() {
    let [first, second] = Launch::pair();
    let node = first.start_ready().await;
    let tries = async || {
        let shown = scrape(&node.api).await;
        (shown.get("causeway_pushes_total", &[("outcome", "connect")]) >= 8.0).then_some(())
    };
    until(tries, async || node.log()).await;
    assert_eq!(until_logged(&node, "peer node1 is unreachable").await["error.type"], "connect");
    let _other = second.start_ready().await;
    until_logged(&node, "is reachable again after").await;
    assert_eq!(lines(&node, "peer node1").len(), 2, "one line a change:\n{}", node.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_that_is_late_causes_a_warning_only_if_it_stays_unreachable() {
    let [launch, peer] = Launch::pair();
    let [lonely, _absent] = Launch::pair();
    let lonely = lonely.start_ready().await;
    let node = launch.with("CAUSEWAY_CONSOLE_URL", "http://shop.example").start_ready().await;
    node.until_logged("peer node1 is unreachable; it may still be starting").await;
    let _peer = peer.start_ready().await;
    node.until_logged("the console is at http://shop.example").await;
    assert_eq!(
        node.times_logged(r#""level":"WARN""#),
        node.times_logged("has been unreachable since"),
        "{}",
        node.log()
    );
    lonely.until_logged("has been unreachable since this node's start").await;
    assert_eq!(lines(&lonely, "").iter().filter(|line| line["level"] == "WARN").count(), 1);
}
