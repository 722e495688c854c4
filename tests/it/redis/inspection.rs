//! What a node tells of its keys, and of commands that it lacks.

use causeway_testkit::redis::{RealRedis, RedisNode};

#[tokio::test]
async fn memory_usage_grows_with_the_value() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let value = "v".repeat(1_000);
    client.call(&format!("SET text {}; RPUSH list {value}", value.repeat(100)));
    client.call_in_batches("HSET hash", (0..2_000).map(|field| format!("{field} {value}")));
    for (key, bytes) in [("text", 100_000), ("list", 1_000), ("hash", 2_000_000), ("hash SAMPLES 0", 2_000_000)] {
        let usage = client.call(&format!("MEMORY USAGE {key}")).as_u64().unwrap();
        assert!((bytes..bytes * 6 / 5).contains(&usage), "{key}: {usage}");
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn encodings_change_at_the_sizes_of_redis() {
    let (node, redis) = (RedisNode::start(&[]).await, RealRedis::start(&[]).await);
    let mut writes = ["SET k -7", "SET k 07", "INCR k", "SADD k x", "RPUSH k 1"].map(String::from).to_vec();
    for size in [44, 45, 64, 65, 128, 129, 512, 513] {
        let (text, pairs) = ("v".repeat(size), String::from_iter((0..size).map(|at| format!(" {at} {at}"))));
        writes.extend(["SET k", "HSET k f", "ZADD k 1"].map(|command| format!("{command} {text}")));
        writes.extend(["HSET k", "ZADD k"].map(|command| format!("{command}{pairs}")));
        let members = String::from_iter((1..size).map(|at| format!(" {at}")));
        writes.extend(["SADD k 0", "SADD k x"].map(|command| format!("{command}{members}")));
        writes.push(format!("SADD k {text}"));
    }
    writes.extend([8_000, 8_200].map(|size| format!("RPUSH k {}", "v".repeat(size))));
    for write in writes {
        let [ours, theirs] =
            [node.client(), redis.client()].map(|mut it| it.call(&format!("DEL k; {write}; OBJECT ENCODING k")));
        assert_eq!(ours, theirs, "{write}");
    }
}

#[tokio::test]
async fn each_missing_command_is_logged_once_up_to_a_limit() {
    let (node, [issued]) = RedisNode::with_tokens(["all --scope read,write"]).await;
    node.client().expect_error("STRANGER", "unknown command");
    let mut client = node.client_with(&issued);
    client.pipeline("HEXPIRE private; hexpire private; CLIENT PAUSE 1; EVAL redis.pcall('FCALL') 0; GET");
    client.expect_error("CLIENT MAINT_NOTIFICATIONS ON", "unknown subcommand");
    client.pipeline(&issued.token);
    for (first, second) in ('a'..='z').flat_map(|first| ('a'..='e').map(move |second| (first, second))) {
        client.pipeline(&format!("module.{first}{second}"));
    }
    node.process.until_logged("no more than 100").await;
    let log = node.process.log().to_uppercase();
    let counts =
        ["HEXPIRE", "CLIENT PAUSE", "FCALL", "MODULE.", "MAINT_", "STRANGER", "PRIVATE", &issued.token.to_uppercase()];
    assert_eq!(counts.map(|text| log.matches(text).count()), [1, 1, 1, 97, 0, 0, 0, 0]);
}
