//! Small collections have the order of Redis. `differential` compares each command.

use causeway_testkit::redis::{RedisNode, strings};
use serde_json::json;

#[tokio::test]
async fn limiter_that_reads_fields_by_position_keeps_its_limit() {
    const LIMITER: &[u8] = b"
        if redis.call('EXISTS', 'b') == 0 then redis.call('HSET', 'b', 'tokens', 5, 'filled', 1700000000) end
        local tokens = tonumber(redis.call('HGETALL', 'b')[2])
        if tokens < 1 then return 0 end
        redis.call('HSET', 'b', 'filled', 1700000001, 'tokens', tokens - 1)
        return 1";
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    assert_eq!((0..20).filter(|_| client.ask(&[b"EVAL", LIMITER, b"0"]) == 1).count(), 5);
}

#[tokio::test]
async fn only_small_collections_are_sorted() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let numbers = Vec::from_iter((0..512).map(|number| number.to_string()));
    client.call_in_batches("HSET h", numbers.iter().map(|number| format!("{number} v")));
    client.call_in_batches("SADD s", numbers.iter().rev().cloned());
    client.expect("HKEYS h; SMEMBERS s; SSCAN s 0", json!([numbers, numbers, ["0", numbers]]));
    for commands in ["HSET h 512 v; HKEYS h", "SADD s 512; SMEMBERS s"] {
        let names = strings(&client.call(commands));
        assert!(names.len() == 513 && names.is_sorted(), "{commands}");
    }
    let long = "v".repeat((256 << 10) - 3);
    assert_eq!(client.call(&format!("HSET long z {long} a v; HKEYS long")), json!(["z", "a"]));
    assert_eq!(client.call("HSET long a vv; HKEYS long"), json!(["a", "z"]));
}
