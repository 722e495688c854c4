//! What commands and routes cost, in bytes read from files and in requests. A restored copy of a node has its keys in tables.

use std::fs;
use std::os::unix::fs::FileExt;

use causeway_testkit::redis::{Client, EMPTY, RedisNode, SMALL_CACHE, cluster, measured};
use causeway_testkit::{send, until};
use reqwest::Method;
use serde_json::{Value, json};

const VALUE_BYTES: usize = 256 << 10;
const KEYS: usize = 24;

fn large(key: usize) -> String {
    format!("{key:08}").repeat(VALUE_BYTES / 8)
}

fn write_large(client: &mut Client) {
    (0..KEYS).for_each(|key| drop(client.call(&format!("SET k{key} {}", large(key)))));
}

/// Expects these replies, for which the node must read less than one large value.
async fn expect_cheap(node: &RedisNode, commands: &str, replies: Value) {
    let ((), bytes) = measured(&node.process, async || node.client().expect(commands, replies)).await;
    assert!(bytes < VALUE_BYTES, "{commands:.60} read {bytes} bytes");
}

/// Runs all that needs no value, and so deletes the keys.
async fn check_reads_no_value(node: &RedisNode) {
    let (mut client, api) = (node.client(), &node.process.api);
    let other = "x".repeat(600);
    expect_cheap(node, "DBSIZE; EXISTS k0 k1 no; TOUCH k0; TYPE k0; TTL k0", json!([KEYS, 2, 1, "+string", -1])).await;
    let replies = json!([VALUE_BYTES, ["k0"], ["0", ["k0"]]]);
    expect_cheap(node, "STRLEN k0; KEYS k0*; SCAN 0 MATCH k0* TYPE string", replies).await;
    expect_cheap(node, "EXPIRE k1 1000; EXPIRE k1 9 GT; PERSIST k1; TTL k1", json!([1, 0, 1, -1])).await;
    expect_cheap(node, "SET k2 v NX; SETNX k2 v; MSETNX k2 v; SET k2 v XX KEEPTTL", json!([null, 0, 0, "+OK"])).await;
    expect_cheap(node, &format!("SET k3 v; SET k4 {other} EX 1000; MSET k5 v"), json!(["+OK", "+OK", "+OK"])).await;
    expect_cheap(node, "RENAMENX k3 k6; COPY k3 k6; RENAME k3 k6", json!([0, 0, "+OK"])).await;
    expect_cheap(node, "WATCH k7; MULTI; DEL k7; EXEC", json!(["+OK", "+OK", "+QUEUED", [1]])).await;
    expect_cheap(node, "DEL k8 k9; UNLINK k10; EXPIRE k11 0", json!([2, 1, 1])).await;
    let routes = [
        (Method::GET, "/keys?limit=100", 200),
        (Method::GET, "/elements?key=k0", 409),
        (Method::PUT, "/keys/k12", 200),
        (Method::DELETE, "/keys/k13", 200),
        (Method::DELETE, "/keys?prefix=k1", 200),
    ];
    for (method, path, status) in routes {
        let (answer, bytes) = measured(&node.process, async || send(api.request(method, path)).await.unwrap()).await;
        assert!(answer.status == status && bytes < VALUE_BYTES, "{path} read {bytes} bytes: {}", answer.status);
    }
    // The measure does see a value that is needed.
    let (value, bytes) = measured(&node.process, async || client.call("EXPIRE k0 1000; GET k0")).await;
    assert!(value == large(0) && bytes >= VALUE_BYTES, "GET read {bytes} bytes");
    let rest = async || client.pipeline("HGET k0 f; SADD k0 m; RANDOMKEY; KEYS *; SCAN 0; FLUSHALL; DBSIZE");
    let (replies, bytes) = measured(&node.process, rest).await;
    assert!(replies[6] == 0 && bytes < VALUE_BYTES, "{replies:?} read {bytes} bytes");
}

#[tokio::test]
async fn what_needs_no_value_reads_none() {
    let node = RedisNode::start(&[SMALL_CACHE]).await;
    write_large(&mut node.client());
    let with_tables = RedisNode::restored_copy_of(&node.launch, &[SMALL_CACHE]).await;
    check_reads_no_value(&node).await;
    check_reads_no_value(&with_tables).await;
}

/// Returns a node whose cache of keys is too small for the value of `bitmap`, and that value. It is all zeros but for its
/// `MARKS`, and its last page is short.
async fn with_bitmap() -> (RedisNode, Vec<u8>) {
    let node = RedisNode::start(&[]).await;
    let mut bitmap = vec![0; (4 << 20) + 100];
    MARKS.into_iter().for_each(|at| bitmap[at..at + 4].copy_from_slice(b"<$$>"));
    node.client().ask(&[b"SET", b"bitmap", &bitmap]);
    (node, bitmap)
}

/// The second lies across the border of two pages.
const MARKS: [usize; 3] = [0, (1 << 20) - 2, (4 << 20) + 96];

#[tokio::test]
async fn a_part_of_a_large_string_is_read_without_the_rest() {
    let (source, bitmap) = with_bitmap().await;
    let with_tables = RedisNode::restored_copy_of(&source.launch, &[("CAUSEWAY_CACHE_BYTES", "64MiB")]).await;
    let [_, middle, last] = MARKS;
    let bit = middle * 8;
    for node in [&source, &with_tables] {
        let mut client = node.client();
        assert_eq!(client.call("BITCOUNT bitmap"), 3 * 13);
        let bits = format!("GETBIT bitmap {}; GETBIT bitmap {}; GETBIT bitmap 99999999", bit + 1, bit + 2);
        expect_cheap(node, &bits, json!([0, 1, 0])).await;
        let ranges = format!("GETRANGE bitmap {middle} {}; GETRANGE bitmap -3 9999999", middle + 3);
        expect_cheap(node, &ranges, json!(["<$$>", "$$>"])).await;
        let fields = format!("BITFIELD_RO bitmap GET u16 {} GET u8 4 GET u16 {}", bit + 8, last * 8 + 24);
        expect_cheap(node, &fields, json!([[0x2424, 0xc2, 0x3e00]])).await;
        let counts = format!("BITCOUNT bitmap -4 -1; BITCOUNT bitmap {} {} BIT", bit + 3, bit + 26);
        expect_cheap(node, &counts, json!([13, 8])).await;
        expect_cheap(node, &format!("BITPOS bitmap 1; BITPOS bitmap 1 {}", middle - 9_000), json!([2, bit + 2])).await;
        let others = "EVAL return(redis.call('GETRANGE','bitmap',1,2)) 0; EXPIRE bitmap 999; GETBIT bitmap 2";
        expect_cheap(node, others, json!(["$$", 1, 1])).await;
        assert!(client.call("GETRANGE bitmap 0 -1").as_str().unwrap().as_bytes() == bitmap);
        client.expect("SETBIT bitmap 2 0; GETBIT bitmap 2", json!([1, 0]));
        client.expect("GETBIT bitmap 2; BITCOUNT bitmap", json!([0, 3 * 13 - 1]));
        let now_ms = client.time_ms();
        client.call(&format!("PEXPIREAT bitmap {}", now_ms + 100));
        client.until_after(now_ms + 100).await;
        client.expect("GETBIT bitmap 3; GETRANGE bitmap 0 1", json!([0, ""]));
    }
}

#[tokio::test]
async fn a_damaged_part_of_a_large_string_is_an_error() {
    let (node, bitmap) = with_bitmap().await;
    let mut client = node.client();
    assert_eq!(client.call("GETRANGE bitmap 0 3"), "<$$>");
    let files = fs::read_dir(node.launch.data_dir(0).join("store/keys/large")).unwrap();
    let path = files.map(|file| file.unwrap().path()).next().unwrap();
    let start = fs::read(&path).unwrap().windows(4).position(|window| window == &bitmap[..4]).unwrap();
    fs::File::options().write(true).open(&path).unwrap().write_all_at(b"!", (start + MARKS[2]) as u64).unwrap();
    assert_eq!(client.call("GETRANGE bitmap 0 3"), "<$$>");
    client.expect_error("GETRANGE bitmap -4 -1", "does not match its checksum");
}

#[tokio::test]
async fn a_value_that_was_not_read_is_not_lost() {
    let source = RedisNode::start(&[SMALL_CACHE]).await;
    write_large(&mut source.client());
    for node in [&RedisNode::restored_copy_of(&source.launch, &[SMALL_CACHE]).await, &source] {
        let mut client = node.client();
        client.call("MULTI; EXPIRE k0 1000; APPEND k0 x; EXPIRE k1 1000; RENAME k1 moved; PERSIST moved; EXEC");
        assert!(client.call("GET k0") == large(0) + "x" && client.call("GET moved") == large(1));
        assert!(client.call("EXPIRE k2 1000; PERSIST k2; GETEX k2 EX 1000") == large(2));
        client.expect(&format!("SET k3 {EMPTY} EX 1000; STRLEN k3; STRLEN k2"), json!(["+OK", 0, VALUE_BYTES]));
        assert_eq!(client.call(&format!("SET k4 {} EX 1000; GETRANGE k4 0 7", large(5))), "00000005");
        // The same value with an expiry is a renewal, which keeps the dot.
        let before = node.process.api.siblings("k5").await;
        assert_eq!(client.call(&format!("SET k5 {} EX 1000; PERSIST k5", large(5))), 1);
        assert!(node.process.api.siblings("k5").await == before);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_applies_a_touch_or_a_delete_without_the_value() {
    let (cluster, ports) = cluster(&[SMALL_CACHE]).await;
    let mut client = Client::connect(ports[0]);
    write_large(&mut client);
    assert_eq!(client.call("WAIT 2 0"), 2);
    let work = async || client.call("EXPIRE k0 1000; DEL k1 k2; SET k3 v; FLUSHALL; WAIT 2 0");
    let (peers, bytes) = measured(&cluster.nodes[1], work).await;
    assert!(peers == 2 && bytes < VALUE_BYTES, "the peer read {bytes} bytes");
}

#[tokio::test]
async fn a_key_with_a_damaged_value_can_be_listed_overwritten_and_deleted() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    write_large(&mut client);
    fs::remove_dir_all(node.launch.data_dir(0).join("store/keys/large")).unwrap();
    client.expect_error("GET k0", "damaged");
    assert_eq!(node.process.api.get("/keys").await.json()["keys"].as_array().unwrap().len(), KEYS);
    client.expect("DEL k0; EXISTS k0 k1; KEYS k0*", json!([1, 1, []]));
    // The same value would be a renewal, if the node could read it.
    assert!(client.call(&format!("SET k1 {} EX 1000", large(1))) == "+OK");
    assert_eq!(send(node.process.api.request(Method::DELETE, "/keys?prefix=k2")).await.unwrap().json()["deleted"], 5);
    client.expect("FLUSHALL; DBSIZE", json!(["+OK", 0]));
}

#[tokio::test]
async fn a_page_reads_at_most_one_value_more_than_it_shows() {
    let node = RedisNode::start(&[SMALL_CACHE]).await;
    let mut client = node.client();
    client.call_in_batches("MSET", (0..200).map(|key| format!("a{key} v")));
    (0..64).for_each(|key| drop(client.call(&format!("SET k{key} {}", large(key)))));
    let get = async |path| measured(&node.process, async || node.process.api.get(path).await.json()).await;
    let (page, bytes) = get("/keys?values=true&limit=1000").await;
    let shown = page["keys"].as_array().unwrap().len() - 200;
    assert!(page["keys"][200]["value"] == large(0) && shown < 60, "{shown}");
    assert!(bytes < (shown + 2) * VALUE_BYTES, "{bytes} bytes for {shown} values");
}

#[tokio::test]
async fn dbsize_reads_no_keys_not_even_in_a_transaction() {
    let source = RedisNode::start(&[]).await;
    source.client().call_in_batches("MSET", (0..4_000).map(|key| format!("{key} {}", "v".repeat(1_000))));
    source.client().call("SELECT 3; SET a 1 EX 1000; HSET h f v; INCR n");
    let node = RedisNode::restored_copy_of(&source.launch, &[SMALL_CACHE]).await;
    let mut client = node.client();
    assert_eq!(client.call("DBSIZE"), 4_000);
    let ends = client.time_ms() + 500;
    let work = async || {
        let replies = client.call("MULTI; DEL 1 2; DBSIZE; SET 3 v; SET new v; DBSIZE; EXEC");
        assert_eq!(replies, json!([2, 3_998, "+OK", "+OK", 3_999]));
        client.call(&format!("PEXPIREAT 4 {ends}"));
        client.until_after(ends).await;
        client.expect("DBSIZE; SELECT 3; DBSIZE; HDEL h f; DBSIZE", json!([3_998, "+OK", 3, 1, 2]));
    };
    let ((), bytes) = measured(&node.process, work).await;
    assert!(bytes < 400_000, "{bytes} bytes of 4,000,000 were read");
}

#[tokio::test]
async fn a_transaction_counts_the_keys_that_it_sees() {
    let node = RedisNode::start(&[]).await;
    let writers = [0, 1, 2].map(|writer| {
        let mut client = node.client();
        std::thread::spawn(move || {
            for round in 0..60 {
                let write = if writer == 0 { "PING".to_owned() } else { format!("SET {writer}/{round} v") };
                let replies = client.call(&format!("DEL {writer}/{}; MULTI; {write}; DBSIZE; KEYS *; EXEC", round / 2));
                assert_eq!(replies[1], replies[2].as_array().unwrap().len());
            }
        })
    });
    writers.into_iter().for_each(|writer| writer.join().unwrap());
}

#[tokio::test]
async fn a_scan_gets_past_expired_keys_in_few_requests() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    for first in (0..12_000).step_by(500) {
        client.call(&Vec::from_iter((first..first + 500).map(|key| format!("SET e{key} v PX 1"))).join("; "));
    }
    let now = client.time_ms();
    client.call("MSET a 1 e5a 1 z 1");
    client.until_after(now + 1).await;
    let (mut cursor, mut found, mut requests) = (Value::from("0"), Vec::new(), 0);
    while requests == 0 || cursor != "0" {
        let page = client.call(&format!("SCAN {}", cursor.as_str().unwrap()));
        found.extend(page[1].as_array().unwrap().clone());
        (cursor, requests) = (page[0].clone(), requests + 1);
        assert!(requests <= 2, "still at {found:?}");
    }
    assert_eq!(found, ["a", "e5a", "z"]);
}

#[tokio::test]
async fn summary_of_pending_entries_reads_few_of_them() {
    let source = RedisNode::start(&[]).await;
    let mut client = source.client();
    client.call("XGROUP CREATE s g $ MKSTREAM");
    for round in 0..40 {
        client.script("for _ = 1, 1000 do redis.call('XADD', 's', '*', 'f', 'v') end");
        client.call(&format!("XREADGROUP GROUP g consumer{} STREAMS s >", round % 2));
    }
    let node = RedisNode::restored_copy_of(&source.launch, &[SMALL_CACHE]).await;
    let cost = async |command: &str| measured(&node.process, async || node.client().call(command)).await.1;
    let of_all = cost("XPENDING s g IDLE 100000000 - + 1").await;
    for command in ["XPENDING s g", "XINFO CONSUMERS s g"] {
        // The store counts the elements of a collection in the background.
        let is_cheap = async || (cost(command).await < of_all / 4).then_some(());
        until(is_cheap, async || format!("{command} reads {} of {of_all} bytes", cost(command).await)).await;
    }
    assert_eq!(node.client().call("XPENDING s g")[3], json!([["consumer0", "20000"], ["consumer1", "20000"]]));
}
