//! Small collections have the order of Redis. `differential` compares each command.

use causeway_testkit::redis::{
    Client, RedisNode, SHORT_LOG_BYTES, cluster, expect_everywhere, heal_by_state_transfer, strings,
};
use serde_json::json;
use tempfile::TempDir;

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

#[tokio::test(flavor = "multi_thread")]
async fn nodes_agree_on_the_order_after_a_state_transfer_and_a_restore() {
    let (cluster, ports) = cluster(&[("CAUSEWAY_LOG_MAX_BYTES", &SHORT_LOG_BYTES.to_string())]).await;
    let [mut first, _, mut last] = ports.map(Client::connect);
    first.call("HSET h z 1 y 1 x 1; WAIT 2 0");
    cluster.cut_off(2);
    first.call("HSET h q 1 both 1; HDEL h y; HSET h y 2");
    last.call("HSET h both 2 c 1; HINCRBY h z 1");
    heal_by_state_transfer(&cluster, ports).await;
    cluster.until_converged().await;
    last.call("HSET h a 1 both 3");
    let order = json!([["z", "x", "both", "q", "c", "y", "a"]]);
    expect_everywhere(&cluster, ports, "HKEYS h", order.clone()).await;

    let directory = TempDir::new().unwrap();
    let backup = directory.path().join("backup");
    let response = cluster.api(2).request(reqwest::Method::GET, "/backup").send().await.unwrap();
    std::fs::write(&backup, response.bytes().await.unwrap()).unwrap();
    let restored = RedisNode::restored_from(&backup).await;
    restored.client().expect("HKEYS h", order);
    assert_eq!(restored.client().call("HSET h b 1; HKEYS h")[7], "b");
}
