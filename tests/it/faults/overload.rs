//! Overload: the node refuses requests quickly and says so, its memory stays bounded, and clients that don't take part
//! are served.

use std::sync::atomic::Ordering;
use std::time::Duration;

use causeway_testkit::raw::{self, SET};
use causeway_testkit::{Launch, Process, until, until_answers};
use causeway_util::budget::Budget;
use futures_util::future::join_all;
use reqwest::Method;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use xxhash_rust::xxh3::xxh3_64;

use crate::local::{DEADLINE, Node, Setup, checked};

/// Sends the head of a write whose body has `bytes` bytes.
async fn begin(node: &Node, bytes: usize, expects: bool) -> TcpStream {
    let expect = if expects { "expect: 100-continue\r\n" } else { "" };
    raw::begin(node.port, format!("{SET}{expect}content-length: {bytes}\r\n\r\n")).await
}

/// One more than may always wait.
const MANY: usize = 65;

#[tokio::test]
async fn overloaded_node_refuses_writes_before_their_body() {
    let (node, storage) = Node::with_faults(Setup { max_waiting: 1, ..Setup::default() }).await;
    storage.hold_commits.store(true, Ordering::SeqCst);
    let first = node.set("", json!({"first": "1"}), &[]);
    let others = async {
        node.until_waiting(1).await;
        node.set("", json!({"second": "2"}), &[]).await.assert_unavailable("overloaded");
        // Reads don't wait for commits.
        assert_eq!(node.get("/read?key=first").await.status, 404);
        for expects in [true, false] {
            let refused = raw::answer(&mut begin(&node, 1 << 20, expects).await).await;
            refused.assert_unavailable("overloaded");
            assert_eq!(refused.header("connection"), Some("close"));
        }
        // A retry would not help.
        let refused = raw::answer(&mut begin(&node, (16 << 20) + 1, true).await).await;
        assert_eq!(refused.status, 413, "{refused:?}");
        storage.hold_commits.store(false, Ordering::SeqCst);
    };
    let (first, ()) = tokio::join!(first, others);
    assert_eq!(first.status, 200);
    assert_eq!(node.get("/read?key=second").await.status, 404);
    node.put("second", "2").await;
}

/// Whether the server asks for the body of a write with an `Expect` header.
async fn is_wanted(stream: &mut TcpStream) -> bool {
    let mut beginning = [0; 12];
    timeout(DEADLINE, stream.read_exact(&mut beginning)).await.expect("an answer").unwrap();
    assert!(["HTTP/1.1 100", "HTTP/1.1 503"].map(str::as_bytes).contains(&&beginning[..]), "{beginning:?}");
    beginning.ends_with(b"100")
}

/// A client may announce a body and never send it.
#[tokio::test]
async fn unsent_large_bodies_do_not_block_writes() {
    let node = Node::alone(Setup::default()).await;
    let mut slow = Vec::new();
    // Twice as many bytes as may wait.
    for _ in 0..16 {
        let mut stream = begin(&node, 8 << 20, true).await;
        assert!(is_wanted(&mut stream).await);
        slow.push(stream);
    }
    node.put("large", &"v".repeat(1 << 19)).await;
    assert!(is_wanted(&mut begin(&node, 8 << 20, true).await).await);
}

/// A write of the largest size is admitted among many small ones.
#[tokio::test(flavor = "multi_thread")]
async fn large_write_is_admitted_among_many_small_ones() {
    let (node, storage) = Node::with_faults(Setup::default()).await;
    storage.hold_commits.store(true, Ordering::SeqCst);
    let many = join_all((0..MANY).map(|_| node.set("", json!({"key": "value"}), &[])));
    let large = async {
        node.until_waiting(MANY).await;
        let values: serde_json::Map<_, _> = (0..7).map(|key| (key.to_string(), "v".repeat(1 << 20).into())).collect();
        let write = node.set("", json!(values), &[]);
        let release = async {
            node.until_waiting(MANY + 1).await;
            storage.hold_commits.store(false, Ordering::SeqCst);
        };
        tokio::join!(write, release).0
    };
    let (many, large) = tokio::join!(many, large);
    assert!(large.status == 200 && many.iter().all(|answer| answer.status == 200), "{large:?}");
}

/// A write that waits for its context takes as much memory as one that is still arriving.
#[tokio::test]
async fn writes_that_wait_for_their_context_count_as_bodies() {
    let mut setup = Setup::default();
    setup.http.bodies = Budget::new(10_000);
    let (ahead, node) = (Node::alone(setup.clone()).await, Node::alone(setup).await);
    let context = ahead.put("key", "value").await;
    let value = "v".repeat(6_000);
    let headers = [("causal-context", &*context), ("prefer", "wait=5")];
    let waiting = async {
        loop {
            let reply = node.set("", json!({"waits": value}), &headers).await;
            // The other write may have arrived first.
            if reply.status == 200 || reply.problem() != "overloaded" {
                break reply;
            }
        }
    };
    let other = async || node.set("", json!({"other": value}), &[]).await;
    let refused_other = async || Some(other().await).filter(|reply| reply.status != 200);
    let refused = tokio::select! {
        waited = waiting => panic!("it did not wait: {waited:?}"),
        refused = until(refused_other, async || "what waits is not counted".to_owned()) => refused,
    };
    refused.assert_unavailable("overloaded");
    // A small write still fits. The large one fits when the waiting write is gone.
    node.put("small", "value").await;
    until_answers(200, &other).await;
}

/// Many small entries take much more memory than their bytes.
#[tokio::test]
async fn small_entries_count_by_their_memory_use() {
    let node = Node::alone_with(|setup| setup.http.bodies = Budget::new(100_000)).await;
    let entries =
        |count: usize| (0..count).map(|index| (format!("{index}"), json!(""))).collect::<serde_json::Map<_, _>>();
    assert_eq!(node.set("", entries(500).into(), &[]).await.status, 200);
    assert_eq!(node.set("", entries(5_000).into(), &[]).await.problem(), "overloaded");
    node.put("small", "value").await;
}

/// If bodies that hardly arrive take more than half of the budget for bodies, the node gives up those, and no others.
#[tokio::test]
async fn stalled_bodies_are_evicted_for_others() {
    let node = Node::alone_with(|setup| setup.http.bodies = Budget::new(4 << 20)).await;
    let mut stuck = Vec::new();
    for _ in 0..3 {
        let mut stream = begin(&node, 2 << 20, false).await;
        stream.write_all(&vec![b' '; 1 << 20]).await.unwrap();
        stuck.push(stream);
    }
    let large = json!({"large": "v".repeat(900 << 10), "too": "v".repeat(900 << 10)});
    let taken = async || {
        let reply = node.set("", large.clone(), &[]).await;
        assert!(reply.status == 200 || reply.problem() == "overloaded", "{reply:?}");
        (reply.status == 200).then_some(())
    };
    until(taken, async || "who sends slowly keeps out those who don't".to_owned()).await;
    let mut given_up = 0;
    for mut stream in stuck {
        let mut beginning = [0; 12];
        if timeout(Duration::from_millis(10), stream.read_exact(&mut beginning)).await.is_ok() {
            assert_eq!(&beginning, b"HTTP/1.1 408");
            given_up += 1;
        }
    }
    assert!(given_up > 0);
}

const MIB: usize = 1 << 20;

/// A node with eight values of a MiB, which fit into one answer.
async fn with_large_values(answers_bytes: usize) -> Node {
    let mut setup = Setup::default();
    setup.http.answers = Budget::new(answers_bytes);
    setup.http.limits.answer_bytes = 16 * MIB;
    let node = Node::alone(setup).await;
    for key in 0..8 {
        node.put(&format!("{key}"), &"v".repeat(MIB)).await;
    }
    node
}

async fn ask_for_all(node: &Node) -> TcpStream {
    let body = json!({"keys": (0..8).map(|key| key.to_string()).collect::<Vec<_>>()}).to_string();
    let head = "POST /read HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\n";
    let stream = raw::begin(node.port, format!("{head}content-length: {}\r\n\r\n{body}", body.len())).await;
    stream.readable().await.unwrap();
    stream
}

#[tokio::test]
async fn unread_answers_are_bounded_and_spare_small_reads() {
    let node = with_large_values(25 * MIB).await;
    // Two answers fit. The third is refused, however long the others take.
    let mut slow = vec![ask_for_all(&node).await, ask_for_all(&node).await];
    let keys = json!((0..8).map(|key| key.to_string()).collect::<Vec<_>>());
    node.read_many("", keys.clone()).await.assert_unavailable("overloaded");
    for round in 0..20 {
        node.put("small", &round.to_string()).await;
        assert_eq!(node.get("/read?key=small").await.body, round.to_string());
    }
    // When a slow client disconnects, the node has capacity again.
    slow.pop();
    until_answers(200, async || node.read_many("", keys.clone()).await).await;
}

/// The fingerprints of one bucket can be as large as other answers.
#[tokio::test]
async fn fingerprints_count_toward_the_answer_limit() {
    let node = with_large_values(8 * MIB).await;
    let is_in_first_bucket = |key: &String| xxh3_64(key.as_bytes()) >> 56 == 0;
    let keys = (0..).map(|number| format!("{number:01000}")).filter(is_in_first_bucket);
    let values = keys.take(100).map(|key| (key, json!("")));
    assert_eq!(node.set("", values.collect(), &[]).await.status, 200);
    let slow = ask_for_all(&node).await;
    node.get("/fingerprint?bucket=0").await.assert_problem(503, "overloaded");
    assert_eq!(node.get("/fingerprint").await.status, 200, "of all keys it is short");
    drop(slow);
    until_answers(200, async || node.get("/fingerprint?bucket=0").await).await;
}

/// The node makes only a few answers for many keys at a time, and refuses more than may wait. Other requests don't
/// wait.
#[tokio::test]
async fn multi_key_reads_queue_without_blocking_other_requests() {
    const MANY: usize = 400;
    let (node, storage) = Node::with_faults(Setup::default()).await;
    node.put("key", "value").await;
    storage.hold_snapshots.store(true, Ordering::SeqCst);
    let asking: Vec<_> = (0..MANY).map(|_| tokio::spawn(checked(node.request(Method::GET, "/keys")))).collect();
    // Writes don't wait for them.
    for _ in 0..10 {
        node.put("key", "changed").await;
    }
    let refused = async || {
        node.put("key", "changed again").await;
        (asking.iter().filter(|asked| asked.is_finished()).count() >= MANY - 264).then_some(())
    };
    until(refused, async || "nobody is refused".to_owned()).await;
    storage.hold_snapshots.store(false, Ordering::SeqCst);
    let mut counts = [0, 0];
    for asked in asking {
        let reply = asked.await.unwrap();
        match reply.status {
            200 => counts[0] += 1,
            _ => {
                reply.assert_unavailable("overloaded");
                counts[1] += 1;
            }
        }
    }
    assert!(counts[0] >= 8 && counts[1] >= MANY - 264, "{counts:?}");
}

/// Starts a node with these options of `ulimit`.
async fn start_with_ulimit(limit: &str) -> Process {
    let script = format!("ulimit {limit}; exec \"$0\" \"$@\"");
    Launch::temporary().under(vec!["sh".into(), "-c".into(), script]).start_ready().await
}

/// A process can often open only a few hundred files unless it raises the limit, and every connection needs one.
#[tokio::test(flavor = "multi_thread")]
async fn connections_leave_file_descriptors_for_storage() {
    let process = start_with_ulimit("-S -n 100").await;
    let mut open = Vec::new();
    for _ in 0..300 {
        open.push(raw::connect(process.port).await);
    }
    for key in 0..10 {
        process.api.set(&key.to_string(), "value").await;
    }
    drop(open);
}

/// If a process can't open enough files for all connections, the node accepts fewer connections.
#[tokio::test(flavor = "multi_thread")]
async fn connections_over_the_descriptor_limit_get_503() {
    let process = start_with_ulimit("-n 600").await;
    assert!(process.log().contains("88 connections may be open at once"), "{}", process.log());
    process.api.set("key", "value").await;
    let mut open = Vec::new();
    for _ in 0..120 {
        open.push(raw::connect(process.port).await);
    }
    let mut one_more = raw::begin(process.port, "GET /livez HTTP/1.1\r\nhost: x\r\n\r\n").await;
    raw::answer(&mut one_more).await.assert_unavailable("overloaded");
    // This client's own connection is one of the first.
    process.api.set("key", "changed").await;
    drop(open);
}
