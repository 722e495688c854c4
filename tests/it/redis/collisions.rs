//! The address of a long name has its first 256 bytes and its hash. Two names with one address never share a value.

use causeway_testkit::redis::{Client, RedisNode, assert_error};
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_128;

/// Returns two names of 512 bytes with the same first 256 bytes and the same XXH3-128.
///
/// XXH3 adds up each word of 8 bytes, and the product of its halves after an XOR with a public constant. If the low half
/// equals the constant, the product is 0. So two such words of one lane can swap their high halves.
fn colliding_names() -> [Vec<u8>; 2] {
    let names = [(b'a', b'b'), (b'b', b'a')].map(|(one, other)| {
        let mut name = vec![b'n'; 512];
        name[256..261].copy_from_slice(&[0xcb, 0x79, 0xe6, 0x4e, one]);
        name[320..325].copy_from_slice(&[0x82, 0x5a, 0xd0, 0x7d, other]);
        name
    });
    assert_eq!(xxh3_128(&names[0]), xxh3_128(&names[1]));
    names
}

/// Sends a command in which `FIRST` and `SECOND` stand for the two names.
fn ask(client: &mut Client, command: &str) -> Value {
    let [first, second] = colliding_names();
    let words = command.split(' ').map(|word| match word {
        "FIRST" => &first[..],
        "SECOND" => &second[..],
        _ => word.as_bytes(),
    });
    client.ask(&Vec::from_iter(words))
}

/// After `write`, expects these replies to `lookups`, both before and after the `refused` writes.
async fn check_names_stay_apart(write: &str, refused: &str, lookups: &str, replies: Value) {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let look_up = |client: &mut Client| Value::from_iter(lookups.split("; ").map(|command| ask(client, command)));
    assert_eq!(ask(&mut client, write), 1);
    assert_eq!(look_up(&mut client), replies, "{lookups}");
    for command in refused.split("; ") {
        let reply = ask(&mut client, command);
        assert_error(&reply, "-ERR");
        assert_error(&reply, "same hash");
        assert_eq!(look_up(&mut client), replies, "after {command}");
    }
    assert_eq!(client.call("KEYS *"), json!(["k"]), "a refused command writes nothing");
    client.call("DEL k");
    assert_eq!(ask(&mut client, &write.replace("FIRST", "SECOND")), 1);
}

#[tokio::test]
async fn colliding_fields_share_no_value() {
    let refused =
        "HSET k SECOND 2; HSETNX k SECOND 2; HINCRBY k SECOND 2; HINCRBYFLOAT k SECOND 0.5; HSET both FIRST 1 SECOND 2";
    let lookups = "HGET k SECOND; HEXISTS k SECOND; HSTRLEN k SECOND; HDEL k SECOND; HMGET k FIRST SECOND; HLEN k";
    check_names_stay_apart("HSET k FIRST 1", refused, lookups, json!([null, 0, 0, 0, ["1", null], 1])).await;
}

#[tokio::test]
async fn colliding_members_of_a_set_stay_apart() {
    let refused = "SADD k SECOND; SADD both FIRST SECOND";
    let lookups = "SISMEMBER k SECOND; SREM k SECOND; SMOVE k other SECOND; SMISMEMBER k FIRST SECOND; SCARD k";
    check_names_stay_apart("SADD k FIRST", refused, lookups, json!([0, 0, 0, [1, 0], 1])).await;
}

#[tokio::test]
async fn colliding_members_share_no_score() {
    let refused = "ZADD k 2 SECOND; ZINCRBY k 2 SECOND; ZADD both 1 FIRST 2 SECOND";
    let lookups = "ZSCORE k SECOND; ZRANK k SECOND; ZREM k SECOND; ZMSCORE k FIRST SECOND; ZCARD k";
    check_names_stay_apart("ZADD k 1 FIRST", refused, lookups, json!([null, null, 0, ["1", null], 1])).await;
}
