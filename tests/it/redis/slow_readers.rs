//! A client that reads slowly, or only after it has sent all, keeps no modest client waiting.

use std::io::{Read, Write};
use std::thread;

use causeway_testkit::redis::{Client, RedisNode, encode, read_long_array};

const MIB: usize = 1 << 20;
const WAITED: &str = r#"causeway_overload_waits_total{limit="answers"}"#;
const DISCONNECTED: &str = "unread replies kept others waiting";

async fn node_with_values(settings: &[(&str, &str)]) -> RedisNode {
    let node = RedisNode::start(settings).await;
    node.client().call(&format!("MSET large {} small {}", "v".repeat(MIB), "v".repeat(100_000)));
    node
}

/// Asks for a reply of so many MiB, and does not read it yet.
fn ask_for(node: &RedisNode, mebibytes: usize) -> Client {
    let mut client = node.client();
    client.send(&encode(&format!("MGET{}", " large".repeat(mebibytes))));
    client
}

/// Like [`ask_for`], and waits until the node holds the reply.
fn hold(node: &RedisNode, mebibytes: usize) -> Client {
    let client = ask_for(node, mebibytes);
    client.stream.peek(&mut [0]).unwrap();
    client
}

/// Returns so many pairs of a write and a read of 100 KB, and their replies.
fn pairs(count: usize) -> (Vec<u8>, Vec<u8>) {
    let value = "v".repeat(100_000);
    (
        encode(&format!("SET k {value}; GET k")).repeat(count),
        format!("+OK\r\n$100000\r\n{value}\r\n").repeat(count).into(),
    )
}

/// Reads no reply before all commands are sent, as redis-py does.
fn expect_pairs(node: &RedisNode, count: usize) {
    let (mut client, (commands, expected)) = (node.client(), pairs(count));
    client.send(&commands);
    let mut replies = vec![0; expected.len()];
    client.stream.read_exact(&mut replies).unwrap();
    assert!(replies == expected);
}

#[tokio::test]
async fn small_reply_passes_large_ones_that_wait() {
    let node = node_with_values(&[]).await;
    let readers = [(); 5].map(|()| ask_for(&node, 15));
    node.process.api.until_metric(WAITED, |waited| waited > 0.0).await;

    assert_eq!(node.client().call("GET small").as_str().map(str::len), Some(100_000));
    let readers = readers.map(|mut reader| thread::spawn(move || read_long_array(&mut reader)));
    assert_eq!(readers.map(|reader| reader.join().unwrap()), [15; 5]);
}

#[tokio::test]
async fn client_that_holds_more_than_its_share_is_closed_for_a_modest_one() {
    let node = node_with_values(&[]).await;
    let [mut greedy, mut other, mut overdraft] = [26, 20, 50].map(|mebibytes| hold(&node, mebibytes));

    assert_eq!(read_long_array(&mut ask_for(&node, 10)), 10);
    node.process.until_logged(DISCONNECTED).await;
    assert!(node.process.log().contains("CAUSEWAY_MAX_ANSWERS_BYTES"));
    let mut rest = Vec::new();
    // The connection may be reset or end.
    drop(greedy.stream.read_to_end(&mut rest));
    assert!(rest.len() < 26 * MIB);
    assert_eq!([read_long_array(&mut other), read_long_array(&mut overdraft)], [20, 50]);
}

#[tokio::test]
#[ignore = "takes long"]
async fn pipeline_of_100_mb_each_way_is_sent_before_any_reply_is_read() {
    expect_pairs(&RedisNode::start(&[]).await, 1_000);
}

#[tokio::test]
#[ignore = "takes long"]
async fn pipeline_without_capacity_is_logged_and_gives_way_to_a_shorter_one() {
    let node = RedisNode::start(&[]).await;
    let mut greedy = node.client().stream;
    greedy.set_write_timeout(None).unwrap();
    let greedy = thread::spawn(move || greedy.write_all(&pairs(2_000).0));
    node.process.until_logged("its pipeline has no memory left").await;

    expect_pairs(&node, 400);
    node.process.until_logged(DISCONNECTED).await;
    assert!(greedy.join().unwrap().is_err());
}
