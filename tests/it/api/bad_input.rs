//! Bad input: every invalid request gets the documented answer and changes nothing.

mod cases;
mod good;

use std::time::Duration;

use cases::Case;
use causeway_http::{HttpLimits, HttpOptions};
use causeway_net::listen::ListenOptions;
use causeway_testkit::Answer;
use causeway_testkit::raw::{self, SET};
use causeway_util::budget::Budget;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::local::{DEADLINE, Node, Setup, document};

/// Starts a node with small limits and two keys; returns a context token of its state.
async fn node() -> (Node, String) {
    let limits =
        HttpLimits { key_bytes: 64, value_bytes: 1000, request_bytes: 20_000, entries: 50, ..HttpLimits::default() };
    let (bodies, body_timeout) = (Budget::new(1 << 20), Duration::from_millis(300));
    let http = HttpOptions { limits, bodies, body_timeout, ..HttpOptions::default() };
    let listen = ListenOptions { idle_timeout: Duration::from_secs(2), ..ListenOptions::default() };
    let node = Node::alone(Setup { http, listen, ..Setup::default() }).await;
    let used = [("Idempotency-Key", cases::USED_KEY)];
    assert_eq!(node.set("", json!({"kept": "as it is"}), &used).await.status, 200);
    let token = node.put("other", "too").await;
    (node, token)
}

/// Returns everything that a client can see of a node's state.
async fn state(node: &Node) -> (String, String) {
    let keys = node.get("/keys?limit=1000").await;
    let read = node.get("/read?key=kept&resolve=all").await;
    (keys.body, read.body)
}

/// Sends bytes, closes the sending side, and reads the answer; returns `None` if there is none.
async fn ask(node: &Node, bytes: &[u8]) -> Option<Answer> {
    let mut stream = raw::connect(node.port).await;
    // If the server has already closed the connection, its answer can still be read.
    let _ = stream.write_all(bytes).await;
    let _ = stream.shutdown().await;
    let answer = raw::rest(&mut stream).await;
    (!answer.is_empty()).then(|| raw::parse(&answer))
}

/// Sends the request of a case, and checks the answer against the case and against the documentation.
async fn check(node: &Node, case: &Case) {
    let name = case.name;
    let answer = ask(node, &case.bytes).await.unwrap_or_else(|| panic!("{name}: no answer"));
    assert_eq!(answer.status, case.status, "{name}: {answer:?}");
    let request = String::from_utf8_lossy(&case.bytes);
    let [method, target, ..] = request.split(' ').collect::<Vec<_>>()[..] else { panic!("{name}: no request line") };
    document().await.check_answer(method, target.trim_start_matches("http://x"), &answer);
    let Some(kind) = case.problem else {
        return;
    };
    assert!(document().await.problems().any(|problem| problem == (kind, case.status.into())), "{name}");
    assert_eq!(answer.header("content-type"), Some("application/problem+json"), "{name}: {answer:?}");
    assert_eq!(answer.header("cache-control"), Some("no-store"), "{name}");
    if answer.body.is_empty() && method == "HEAD" {
        return;
    }
    let problem = answer.json();
    assert_eq!(problem["type"], format!("/problems/{kind}"), "{name}: {problem}");
    assert_eq!(problem["status"], case.status, "{name}: {problem}");
    assert!(problem["title"].as_str().is_some_and(|title| !title.is_empty()), "{name}: {problem}");
    assert!(problem["detail"].as_str().is_some_and(|detail| !detail.is_empty()), "{name}: {problem}");
    assert!(problem["detail"].as_str().unwrap().contains(case.says), "{name}: {problem}");
    for (member, value) in &case.members {
        assert_eq!(problem[member], *value, "{name}: {problem}");
    }
    for (header, value) in &case.headers_back {
        assert_eq!(answer.header(header), Some(*value), "{name}: {answer:?}");
    }
}

#[tokio::test]
async fn bad_requests_get_documented_errors_and_change_nothing() {
    let (node, token) = node().await;
    let before = state(&node).await;
    let cases = cases::all(&token);
    assert!(cases.len() >= 60, "{}", cases.len());
    for case in &cases {
        check(&node, case).await;
        assert_eq!(state(&node).await, before, "{} changed something", case.name);
    }
}

/// Problems that no single request can cause. `api.rs` and its other modules test those that can be caused otherwise.
const NOT_BY_INPUT: [&str; 18] = [
    "not-authenticated",
    "not-allowed",
    "wrong-shard",
    "too-many-siblings",
    "not-supported-yet",
    "collection-too-large",
    "internal",
    "outcome-unknown",
    "storage-unreadable",
    "context-not-reached",
    "overloaded",
    "catching-up",
    "disk-stalled",
    "draining",
    "read-only",
    "too-many-incarnations",
    "stopping",
    "insufficient-storage",
];

#[tokio::test]
async fn every_documented_problem_has_a_case() {
    let (_, token) = node().await;
    let cases = cases::all(&token);
    for (kind, _) in document().await.problems() {
        let elsewhere = NOT_BY_INPUT.contains(&kind) || kind == "body-too-slow";
        assert!(elsewhere || cases.iter().any(|case| case.problem == Some(kind)), "{kind} has no case");
    }
}

#[tokio::test]
async fn notes_in_the_manual_name_real_problems() {
    let rows = include_str!("../../../docs/http/api.md").lines().filter_map(|line| line.strip_prefix("| `/problems/"));
    let rows = Vec::from_iter(rows);
    assert!(rows.len() > 10, "{rows:?}");
    for row in rows {
        let names = |(kind, status)| row.starts_with(&format!("{kind}` | {status} |"));
        assert!(document().await.problems().any(names), "{row}");
    }
}

#[tokio::test]
async fn unusual_valid_requests_are_accepted() {
    let (node, token) = node().await;
    for case in good::good(&token) {
        check(&node, &case).await;
    }
}

#[tokio::test]
async fn truncated_or_altered_context_gets_400() {
    let (node, token) = node().await;
    let before = state(&node).await;
    let mut tokens: Vec<String> = (0..token.len()).map(|end| token[..end].to_owned()).collect();
    for at in 0..token.len() {
        let other = if token.as_bytes()[at] == b'A' { "B" } else { "A" };
        tokens.push(format!("{}{other}{}", &token[..at], &token[at + 1..]));
    }
    for token in tokens {
        let reply = node.get_with("/read?key=kept", &[("Causal-Context", &token)]).await;
        assert_eq!((reply.status, &*reply.problem()), (400, "bad-context"), "{token}");
        let reply = node.set("", json!({"kept": "changed"}), &[("Causal-Context", &token)]).await;
        assert_eq!((reply.status, &*reply.problem()), (400, "bad-context"), "{token}");
    }
    assert_eq!(state(&node).await, before);
}

#[tokio::test]
async fn slow_body_gets_408_and_connection_closes() {
    let (node, _) = node().await;
    let before = state(&node).await;
    for head in ["content-length: 40\r\n\r\n{\"values\"", "transfer-encoding: chunked\r\n\r\n3\r\n{\"v\r\n"] {
        let mut stream = raw::begin(node.port, format!("{SET}{head}")).await;
        // The client sends nothing more and keeps the connection open, so only the server can end it.
        let answer = raw::parse(&raw::rest(&mut stream).await);
        answer.assert_problem(408, "body-too-slow");
        assert_eq!(answer.header("connection"), Some("close"));
    }
    assert_eq!(state(&node).await, before);
}

/// A client with `Expect: 100-continue` gets a refusal at once, or sends its body.
#[tokio::test]
async fn expect_100_continue_is_honoured() {
    let (node, _) = node().await;
    let head = |length: usize| format!("{SET}expect: 100-continue\r\ncontent-length: {length}\r\n\r\n");
    let mut stream = raw::begin(node.port, head(30_000)).await;
    assert_eq!(raw::parse(&raw::rest(&mut stream).await).status, 413);

    let body = br#"{"values": {"asked": "first"}}"#;
    let mut stream = raw::begin(node.port, head(body.len())).await;
    let mut line = [0; 25];
    stream.read_exact(&mut line).await.unwrap();
    assert_eq!(&line, b"HTTP/1.1 100 Continue\r\n\r\n");
    stream.write_all(body).await.unwrap();
    stream.shutdown().await.unwrap();
    assert_eq!(raw::parse(&raw::rest(&mut stream).await).status, 200);
    assert_eq!(node.get("/read?key=asked").await.body, "first");
}

#[tokio::test]
async fn invalid_http_affects_only_its_connection() {
    let (node, _) = node().await;
    let before = state(&node).await;
    let long_line = format!("GET /read?key={} HTTP/1.1\r\nhost: x\r\n\r\n", "k".repeat(70_000));
    let long_header = format!("GET /read?key=kept HTTP/1.1\r\nhost: x\r\nx: {}\r\n\r\n", "v".repeat(200_000));
    let many_headers = format!("GET /read?key=kept HTTP/1.1\r\nhost: x\r\n{}\r\n", "a: b\r\n".repeat(200));
    let broken: [(&str, &[u8], &[u16]); 12] = [
        ("no request at all", b"hello\r\n\r\n", &[400]),
        ("a TLS greeting", b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", &[400]),
        ("HTTP/2 from the start", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &[400, 0]),
        ("a version that is none", b"GET /read?key=kept HTTP/9.9\r\nhost: x\r\n\r\n", &[400]),
        ("a space in the path", b"GET /read?key=a b HTTP/1.1\r\nhost: x\r\n\r\n", &[400]),
        ("a header without a colon", b"GET /read?key=kept HTTP/1.1\r\nhost x\r\n\r\n", &[400]),
        ("a zero byte in a header", b"GET /read?key=kept HTTP/1.1\r\nx: \0\r\n\r\n", &[400]),
        ("two lengths", b"PATCH /set HTTP/1.1\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\n{}", &[400]),
        ("a length that is none", b"PATCH /set HTTP/1.1\r\ncontent-length: many\r\n\r\n{}", &[400]),
        ("a request line that is too long", long_line.as_bytes(), &[431]),
        ("a header that is too long", long_header.as_bytes(), &[431]),
        ("too many headers", many_headers.as_bytes(), &[431]),
    ];
    for (name, bytes, allowed) in broken {
        let answer = ask(&node, bytes).await;
        let status = answer.as_ref().map_or(0, |answer| answer.status);
        assert!(allowed.contains(&status), "{name}: {answer:?}");
        assert_eq!(state(&node).await, before, "{name} changed something");
    }
}

/// The server closes connections whose request head never ends or never starts.
#[tokio::test]
async fn a_head_that_is_too_slow_loses_its_connection() {
    let (node, _) = node().await;
    for beginning in ["", "GET /read?key=kept HTTP/1.1\r\nhost: x\r\n"] {
        let mut stream = raw::begin(node.port, beginning).await;
        let mut rest = Vec::new();
        tokio::time::timeout(DEADLINE, stream.read_to_end(&mut rest)).await.expect("closed by the server").unwrap();
        assert!(rest.is_empty(), "{rest:?}");
    }
}

/// The server refuses a far too large body during the upload, and the client can read the refusal.
#[tokio::test]
async fn oversized_body_is_refused_during_upload() {
    let (node, _) = node().await;
    for length in [None, Some(3_000_000)] {
        let framing = length.map_or("transfer-encoding: chunked".to_owned(), |n: usize| format!("content-length: {n}"));
        let head = format!("{SET}{framing}\r\n\r\n");
        let (mut reader, mut writer) = raw::connect(node.port).await.into_split();
        let sending = tokio::spawn(async move {
            writer.write_all(head.as_bytes()).await?;
            for _ in 0..300 {
                let part = " ".repeat(10_000);
                let part = if length.is_none() { format!("{:x}\r\n{part}\r\n", part.len()) } else { part };
                writer.write_all(part.as_bytes()).await?;
            }
            std::io::Result::Ok(writer)
        });
        raw::parse(&raw::rest(&mut reader).await).assert_problem(413, "request-too-large");
        // The server may have cut the upload off. That does not matter here.
        let _ = sending.await.unwrap();
    }
}
