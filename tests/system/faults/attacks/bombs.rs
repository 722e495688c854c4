//! Requests that are cheap to send and expensive to handle: heads with many headers, endless bodies, compressed data,
//! and JSON that is deep, long or unusual. The node refuses each as documented, its memory stays bounded, and it stores
//! nothing.

use std::fs;
use std::process::Command;

use causeway_replication::{CALL, GROUP_CALL, HELLO_CALL, REPORT_CALL, ROLE_CALL, TRANSFER_CALL};
use causeway_testkit::{Answer, Launch, Process, free_ports, raw};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::task::JoinSet;

const MIB: usize = 1 << 20;

/// The limits of one body, and of all bodies together.
const BODY_BYTES: usize = 16 * MIB;
const BODIES_BYTES: usize = 32 * MIB;

/// How many copies of each request are sent at once to measure memory.
const TIMES: usize = 4;

/// The most memory that these requests may add, a fifth of the bytes sent: for bodies, whose buffers double while the
/// old buffer still exists, and for unescaped texts, in as many bodies as the node parses at a time.
const MOST_GROWTH: usize = 6 * BODIES_BYTES;

/// A request and the expected answer.
struct Bomb {
    name: &'static str,
    head: String,
    body: Body,
    status: u16,
    /// The last part of the problem's type; empty if the request does not reach the API.
    problem: &'static str,
}

#[derive(Clone)]
enum Body {
    Bytes(Vec<u8>),
    /// Repeats this text for ever.
    Endless(String),
}

fn bomb(name: &'static str, head: &str, body: Body, status: u16, problem: &'static str) -> Bomb {
    Bomb { name, head: head.to_owned(), body, status, problem }
}

const SET: &str = "PATCH /set HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-type: application/json\r\n";
const READ: &str = "POST /read HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-type: application/json\r\n";
const CHUNKED: &str = "transfer-encoding: chunked\r\n\r\n";

/// The request line and the headers that every request needs.
fn line(line: &str) -> String {
    format!("{line} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n")
}

/// Heads that every path of every port refuses.
fn heads(path: &str) -> Vec<Bomb> {
    let post = line(&format!("POST {path}"));
    let none = Body::Bytes(Vec::new());
    let many: String = (0..10_000).map(|number| format!("x{number}: y\r\n")).collect();
    vec![
        bomb("10,000 headers", &format!("{post}{many}\r\n"), none.clone(), 431, ""),
        bomb("10,000 times one header", &format!("{post}{}\r\n", "a: b\r\n".repeat(10_000)), none.clone(), 431, ""),
        bomb("a header of a MiB", &format!("{post}x: {}\r\n\r\n", "y".repeat(MIB)), none.clone(), 431, ""),
        bomb("a name of a MiB", &format!("{post}{}: y\r\n\r\n", "x".repeat(MIB)), none.clone(), 431, ""),
        bomb("a head without an end", &post, Body::Endless("x: y\r\n".into()), 431, ""),
        bomb("a path of a MiB", &format!("{}\r\n", line(&format!("POST {path}?{}", "x".repeat(MIB)))), none, 431, ""),
    ]
}

/// Bodies that are refused for their length, framing or encoding.
fn framing() -> Vec<Bomb> {
    let none = Body::Bytes(Vec::new());
    let of = |header: &str| format!("{SET}{header}\r\n");
    let chunked = |start: &str| format!("{SET}{CHUNKED}{start}");
    let endless = |piece: &str, times| Body::Endless(piece.repeat(times));
    let large = "request-too-large";
    let encoding = "unsupported-content-encoding";
    let zip = zipped();
    let zip_length = format!("content-length: {}\r\n", zip.len());
    let zip_headers = format!("content-encoding: gzip\r\n{zip_length}");
    let zipped = Body::Bytes(zip);
    let chunks = |text: &str| Body::Endless(format!("{:x}\r\n{text}\r\n", text.len()));
    vec![
        bomb("a body without an end", &chunked(""), chunks(&" ".repeat(10_000)), 413, large),
        bomb("keys without an end", &format!("{READ}{CHUNKED}"), chunks(&"\"key\",".repeat(1000)), 413, large),
        bomb("a length of 16 EiB", &of("content-length: 18446744073709551615\r\n"), none.clone(), 431, ""),
        bomb("a length of 8 EiB", &of("content-length: 9223372036854775807\r\n"), none.clone(), 413, large),
        bomb("a length of 17 MiB", &of("content-length: 17825792\r\n"), none, 413, large),
        bomb("a chunk with an extension without an end", &chunked("1;x="), endless("y", 1000), 400, "bad-body"),
        bomb("trailers without an end", &chunked("2\r\n{}\r\n0\r\n"), endless("x: y\r\n", 100), 400, "bad-body"),
        bomb("zeros, compressed", &of(&zip_headers), zipped.clone(), 415, encoding),
        bomb("the same on its way", &of("transfer-encoding: gzip, chunked\r\n"), chunks("{}"), 415, encoding),
        bomb("the same without saying so", &of(&zip_length), zipped, 422, "bad-utf8"),
    ]
}

/// 64 MiB of zeros, compressed to 64 KiB.
fn zipped() -> Vec<u8> {
    let output = Command::new("sh").args(["-c", "head -c 67108864 /dev/zero | gzip -9"]).output().unwrap();
    assert!(output.status.success() && (1_000..MIB).contains(&output.stdout.len()), "{output:?}");
    output.stdout
}

/// Large JSON bodies that the API refuses.
fn json() -> Vec<Bomb> {
    let set = |name, body: String, status, problem| {
        bomb(name, &format!("{SET}content-length: {}\r\n\r\n", body.len()), Body::Bytes(body.into()), status, problem)
    };
    let value = |value: String| format!("{{\"values\": {{\"key\": {value}}}}}");
    let values = |entries: String| format!("{{\"values\": {{\"first\": null{entries}}}}}");
    let fill = |unit: &str| unit.repeat((BODY_BYTES - 100) / unit.len());
    let many = |count: usize| (0..count).map(|number| format!(",\"{number}\":null")).collect::<String>();
    let half = BODY_BYTES / 2 - 100;
    let deep = value(format!("{}{}", "[".repeat(half), "]".repeat(half)));
    let keys: String = (0..1_000_000).map(|number| format!(",\"{number}\"")).collect();
    let read = format!("{{\"keys\": [\"first\"{keys}]}}");
    let read_head = format!("{READ}content-length: {}\r\n\r\n", read.len());
    vec![
        set("arrays in arrays", deep, 422, "wrong-type"),
        set("arrays that are not closed", value(fill("[")), 400, "not-json"),
        set("objects in objects", value(fill("{\"\":")), 400, "not-json"),
        set("a million keys", values(many(1_000_000)), 413, "too-many-entries"),
        set("a million times one key", values(",\"a\":null".repeat(1_000_000)), 413, "too-many-entries"),
        set("as many times one key as there may be keys", values(",\"a\":null".repeat(99_999)), 422, "duplicate-key"),
        set("a million fields", format!("{{\"a\": 1{}}}", many(1_000_000)), 422, "unknown-field"),
        set("a field that is twice as long", format!("{{\"{}\": 1}}", fill("a")), 422, "unknown-field"),
        set("a number with millions of digits", value(fill("7")), 422, "wrong-type"),
        set("a fraction with millions of digits", value(format!("0.{}", fill("7"))), 422, "wrong-type"),
        set("a number with an exponent", value(format!("1e{}", fill("9"))), 422, "wrong-type"),
        set("a key of escapes", format!("{{\"values\": {{\"{}\": null}}}}", fill("\\u0000")), 413, "key-too-long"),
        set("a value of escapes", value(format!("\"{}\"", fill("\\n"))), 413, "value-too-long"),
        set("blanks", fill(" "), 400, "not-json"),
        bomb("a read of a million keys", &read_head, Body::Bytes(read.into()), 413, "too-many-entries"),
    ]
}

/// Requests to the peer port by an attacker who does not know the secret.
fn to_peers() -> Vec<Bomb> {
    let none = Body::Bytes(Vec::new());
    let mut bombs = heads(CALL);
    for path in [CALL, TRANSFER_CALL, REPORT_CALL, ROLE_CALL, GROUP_CALL, HELLO_CALL] {
        let post = format!("{}content-type: application/vnd.causeway.replication\r\n", line(&format!("POST {path}")));
        let refused = |name, headers: &str, body| {
            bomb(name, &format!("{post}{headers}\r\n"), body, 401, "peer-not-authenticated")
        };
        bombs.extend([
            // No body follows, and the node does not wait for one.
            refused("64 MiB", "content-length: 67108864\r\n", none.clone()),
            refused("8 EiB", "content-length: 9223372036854775807\r\n", none.clone()),
            refused("chunks without an end", "transfer-encoding: chunked\r\n", Body::Endless("1\r\nx\r\n".repeat(100))),
            refused("zeros, compressed", "content-encoding: gzip\r\ncontent-length: 65536\r\n", Body::Bytes(zipped())),
        ]);
    }
    bombs
}

/// Sends a request, and reads at the same time.
async fn throw(port: u16, head: String, body: Body) -> Answer {
    let (mut reader, mut writer) = raw::connect(port).await.into_split();
    let sending = tokio::spawn(async move {
        writer.write_all(head.as_bytes()).await?;
        match body {
            Body::Bytes(bytes) => writer.write_all(&bytes).await?,
            Body::Endless(piece) => {
                let piece = piece.repeat(100_000 / piece.len() + 1);
                loop {
                    writer.write_all(piece.as_bytes()).await?;
                }
            }
        }
        std::io::Result::Ok(writer)
    });
    let answer = raw::rest(&mut reader).await;
    // The node may have closed the connection early.
    let _ = sending.await.unwrap();
    raw::parse(&answer)
}

struct Target {
    node: Process,
    peers: u16,
    _directory: TempDir,
}

impl Target {
    async fn start() -> Self {
        let directory = TempDir::new().unwrap();
        let secret = directory.path().join("secret");
        fs::write(&secret, "the secret of the cluster, which nobody else knows").unwrap();
        let [clients, peers] = free_ports();
        let launch = Launch::by_environment(directory.path(), 0, clients, &[(0, peers)])
            .with("CAUSEWAY_PEER_LISTEN", &format!("127.0.0.1:{peers}"))
            .with_path("CAUSEWAY_SECRET_FILE", &secret)
            .with("CAUSEWAY_MAX_REQUEST_BYTES", &BODY_BYTES.to_string())
            .with("CAUSEWAY_MAX_VALUE_BYTES", &MIB.to_string())
            .with("CAUSEWAY_MAX_BODIES_BYTES", &BODIES_BYTES.to_string());
        let node = launch.start_ready().await;
        node.api.set("kept", "as it is").await;
        Self { node, peers, _directory: directory }
    }

    /// The node's data, and the length of its log.
    async fn state(&self) -> (Value, String, String, Option<f64>) {
        let api = &self.node.api;
        let (keys, kept) = (api.get("/keys").await.body, api.get("/read?key=kept&resolve=all").await.body);
        (api.status().await["vector"].clone(), keys, kept, api.metric("causeway_log_ops").await)
    }

    /// Sends each request alone and checks its answer. Then sends all at once; now the node may also be overloaded.
    async fn withstands(&self, port: u16, bombs: Vec<Bomb>) {
        let (before, memory) = (self.state().await, self.node.most_memory());
        for Bomb { name, head, body, status, problem } in &bombs {
            let answer = throw(port, head.clone(), body.clone()).await;
            assert_eq!(answer.status, *status, "{name}: {}", answer.body);
            assert!(answer.body.len() < 16 << 10, "{name}: {}", answer.body);
            assert!(problem.is_empty() || answer.problem() == *problem, "{name}: {}", answer.body);
        }
        let mut thrown = JoinSet::new();
        for Bomb { name, head, body, status, .. } in bombs.iter().flat_map(|bomb| std::iter::repeat_n(bomb, TIMES)) {
            let (name, status, thrown_one) = (*name, *status, throw(port, head.clone(), body.clone()));
            thrown.spawn(async move { (name, status, thrown_one.await) });
        }
        while let Some(answer) = thrown.join_next().await {
            let (name, status, Answer { status: found, body, .. }) = answer.unwrap();
            let overloaded = body.contains("/problems/overloaded") || body.contains("/problems/body-too-slow");
            assert!(found == status || overloaded, "{name}: {found} {body}");
        }
        // The kernel's numbers are approximate.
        let grown = self.node.most_memory().saturating_sub(memory);
        assert!(grown < MOST_GROWTH, "{} MiB more", grown / MIB);
        assert_eq!(self.state().await, before, "something has changed");
        self.node.api.set("kept", "as it is").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a flood"]
async fn client_port_refuses_bombs_in_bounded_memory() {
    let target = Target::start().await;
    target.withstands(target.node.port, heads("/read?key=kept")).await;
    target.withstands(target.node.port, framing()).await;
    target.withstands(target.node.port, json()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a flood"]
async fn peer_port_refuses_bombs_by_their_headers() {
    let target = Target::start().await;
    target.withstands(target.peers, to_peers()).await;
    let refused = target.node.api.metric("causeway_peer_refusals_total{reason=\"secret-missing\"}").await;
    assert_eq!(refused, Some(24.0 * (1 + TIMES) as f64));
}
