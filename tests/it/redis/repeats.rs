//! Libraries repeat pipelines after some refusals, and after a lost connection. No write of such a pipeline has run.

use std::thread;

use causeway_net::listen::WireProtocol;
use causeway_testkit::redis::{Client, RedisNode, assert_error, encode, start_with_full_disk, with_port};
use causeway_testkit::{Launch, free_port};
use causeway_util::budget::Budget;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, duplex};
use tokio::sync::oneshot;

use super::faults::{connect, line};
use crate::local::{Node, Setup};
use crate::repo::corpus::redis::{IN_MEMORY, WIDE, exchange, server, server_with};

/// Sends two increments, the second without its end, and returns the reply of the first.
fn begin_pipeline(client: &mut Client) -> serde_json::Value {
    client.send(b"INCR n\r\nINCR");
    client.reply()
}

fn end_pipeline(client: &mut Client) -> serde_json::Value {
    client.send(b" n\r\n");
    client.reply()
}

#[tokio::test]
async fn load_makes_connections_wait() {
    const CLIENTS: usize = 12;
    const ROUNDS: usize = 4;
    let limits = [
        ("CAUSEWAY_MAX_ANSWERS_BYTES", "1048576"),
        ("CAUSEWAY_MAX_BODIES_BYTES", "1048576"),
        ("CAUSEWAY_MAX_REQUEST_BYTES", "1048576"),
        ("CAUSEWAY_MAX_ENTRIES", "10"),
        ("CAUSEWAY_MAX_WAITING", "3"),
        ("CAUSEWAY_MAX_WAITING_BYTES", "1048576"),
    ];
    let (node, value) = (RedisNode::start(&limits).await, "v".repeat(600_000));
    node.client().call(&format!("SET large {value}"));
    let pipeline = format!("GET large; INCR n; SET other {value}; INCR n; APPEND large w; INCR n");
    thread::scope(|scope| {
        for mut client in [(); CLIENTS].map(|()| node.client()) {
            let pipeline = &pipeline;
            scope.spawn(move || (0..ROUNDS).map(|_| client.call(pipeline)).count());
        }
    });
    let pipelines = CLIENTS * ROUNDS;
    node.client().expect("GET n; STRLEN large", json!([(3 * pipelines).to_string(), value.len() + pipelines]));
}

#[tokio::test]
async fn a_large_reply_waits_until_another_is_read() {
    let (node, _) = Node::with_faults(Setup::default()).await;
    let (answers, value) = (Budget::new(50_000), "v".repeat(60_000));
    let server = server_with(node.handle.clone(), WIDE, Budget::new(1 << 20), answers);
    exchange(&server, &encode(&format!("SET large {value}"))[..]).await;
    let (mut slow, mut waiting) = (connect(&server), connect(&server));
    slow.write_all(b"GET large\n").await.unwrap();
    assert_eq!(line(&mut slow).await, "$60000");
    waiting.write_all(b"GET large\nINCR n\n").await.unwrap();
    assert_eq!(exchange(&server, &b"INCR n\n"[..]).await, ":1\r\n");
    assert_eq!(line(&mut slow).await, value);
    let replies = [line(&mut waiting).await, line(&mut waiting).await, line(&mut waiting).await];
    assert_eq!(replies, ["$60000", &value, ":2"]);
}

#[tokio::test]
async fn transactions_that_fill_the_memory_together_all_finish() {
    let (node, _) = Node::with_faults(Setup::default()).await;
    let server = server_with(node.handle.clone(), WIDE, Budget::new(100_000), Budget::new(1 << 20));
    let commands = encode(&format!("MULTI; {}INCR n; EXEC", format!("SET a {}; ", "v".repeat(20_000)).repeat(10)));
    // All tasks share this thread, so the transactions grow side by side.
    let transaction = async |_| {
        let mut connection = connect(&server);
        connection.write_all(&commands).await.unwrap();
        connection.shutdown().await.unwrap();
        connection.read_to_end(&mut Vec::new()).await.unwrap();
    };
    futures_util::future::join_all((0..8).map(transaction)).await;
    assert_eq!(exchange(&server, &b"GET n\n"[..]).await, "$1\r\n8\r\n");
}

#[tokio::test]
async fn a_command_over_the_limit_is_skipped() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_REQUEST_BYTES", "100000")]).await;
    let mut client = node.client();
    let large = [format!("SET big {}", "v".repeat(20 << 20)), format!("DEL{}", " k".repeat(100_000))];
    for (command, round) in large.iter().zip(1..) {
        let replies = client.pipeline(&format!("INCR n; {command}; INCR n; MULTI; INCR n; {command}; EXEC"));
        assert_eq!([&replies[0], &replies[2]], [2 * round - 1, 2 * round]);
        for refusal in [&replies[1], &replies[5]] {
            assert_error(refusal, "-ERR over the limit of 100000 bytes in a command (CAUSEWAY_MAX_REQUEST_BYTES)");
        }
        assert_error(&replies[6], "-EXECABORT");
    }
}

#[tokio::test]
async fn readonly_means_that_no_write_of_the_pipeline_runs() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    assert_eq!(begin_pipeline(&mut client), 1);
    node.process.api.set_draining(true).await;
    assert_error(&end_pipeline(&mut client), "-ERR this node is being drained");

    assert_error(&begin_pipeline(&mut client), "-READONLY");
    node.process.api.set_draining(false).await;
    assert_error(&end_pipeline(&mut client), "-READONLY");
    assert_eq!(client.call("INCR n"), 2);
}

#[tokio::test]
async fn a_full_disk_is_not_a_refusal_that_libraries_repeat() {
    let port = free_port();
    let _node = start_with_full_disk(&with_port(Launch::temporary(), port)).await;
    Client::connect(port).expect_error("SET a 1", "-OOM");
}

#[tokio::test]
async fn a_closing_connection_finishes_a_pipeline_that_has_written() {
    let (node, _) = Node::with_faults(Setup::default()).await;
    let server = server(node.handle.clone(), WIDE);
    let ((near, far), (close, closing)) = (duplex(1 << 10), oneshot::channel());
    tokio::spawn(async move { server.serve(far, IN_MEMORY, async { closing.await.unwrap() }).await });
    let mut connection = BufReader::new(near);
    connection.write_all(b"INCR n\nINCR").await.unwrap();
    assert_eq!(line(&mut connection).await, ":1");
    close.send(()).unwrap();
    connection.write_all(b" n\nWAIT 1 0\n").await.unwrap();
    let mut rest = String::new();
    connection.read_to_string(&mut rest).await.unwrap();
    assert!(rest.starts_with(":2\r\n-ERR the node closes") && rest.lines().count() == 2, "{rest}");
}

#[tokio::test]
async fn a_removed_token_does_not_close_a_pipeline_that_has_written() {
    let (node, [kept, revoked]) =
        RedisNode::with_tokens(["kept --scope read,write", "revoked --scope read,write"]).await;
    let mut client = node.client_with(&revoked);
    assert_eq!(begin_pipeline(&mut client), 1);
    node.revoke(&revoked, &[&kept]).await;
    assert_error(&end_pipeline(&mut client), "-NOPERM");
    client.expect_error("INCR n", "-NOAUTH");
    assert_eq!(node.client_with(&kept).call("GET n"), "1");
}
