//! No command holds up other clients for longer than it must, and the slow log shows those that did.

use causeway_testkit::redis::ordered::{ALL, OrderedNodes};
use causeway_testkit::redis::{
    Client, DELETE_SCANNED, RedisNode, assert_error, encode, fill, read_long_array, strings,
};
use causeway_testkit::until;
use serde_json::json;

#[tokio::test]
async fn endless_reads_in_pipelines_with_writes_hold_nobody_up() {
    const READERS: usize = 8;
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    fill(&mut client, "SADD s", "#", 10_000);
    let endless = format!("SINTERCARD 50000{}", " s".repeat(50_000));
    let mut readers = [(); READERS].map(|()| node.client());
    for (reader, read) in readers.iter_mut().zip([endless.clone(), format!("MULTI; {endless}; EXEC")].iter().cycle()) {
        reader.send(&encode(&format!("INCR begun; {read}; INCR ended")));
    }
    let have_begun = async || (client.call("INCRBY begun 0") == READERS).then_some(());
    until(have_begun, async || "a reader has not begun".into()).await;
    assert_eq!(node.process.api.get("/livez").await.status, 200);
    client.expect("SET a 1; DBSIZE; KEYS a; GET ended", json!(["+OK", 3, ["a"], null]));
}

#[tokio::test]
async fn a_long_read_in_a_pipeline_leaves_the_writer_and_keeps_its_place() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let ops = async || node.process.api.metric("causeway_commit_ops_sum").await.unwrap();
    fill(&mut client, "SADD s", "#", 5_000);
    for read in ["SMEMBERS s", "MULTI; SMEMBERS s; EXEC"] {
        let before = ops().await;
        let replies = client.pipeline(&format!("SADD s new; {read}; SREM s new"));
        let [added, .., members, removed] = &replies[..] else { panic!("{replies:?}") };
        assert_eq!([added, removed], [1, 1]);
        assert_eq!(strings(if members[0].is_array() { &members[0] } else { members }).len(), 5_001);
        assert_eq!(ops().await - before, 2.0);
    }
}

#[tokio::test]
async fn a_read_leaves_the_writer_once_its_reply_has_over_2_mib() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let alone = r#"causeway_redis_request_duration_seconds_count{command="mget"}"#;
    for (bytes, batches_of_its_own) in [(2 << 20, 0.0), ((2 << 20) + 1, 1.0)] {
        client.call(&format!("SET large {}", "v".repeat(bytes)));
        assert!(client.call("SET a 1; MGET large a") == json!(["v".repeat(bytes), "1"]));
        assert_eq!(node.process.api.metric(alone).await.unwrap_or(0.0), batches_of_its_own);
    }
}

#[tokio::test]
async fn time_limit_of_a_script_holds_inside_a_command() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_SCRIPT_MS", "50")]).await;
    let mut client = node.client();
    fill(&mut client, "SADD s", "#", 20_000);
    // Without the limit, each would take longer than the client waits.
    for command in ["'SUNION'", "'SINTER'", "'ZUNION', 7000", "'ZINTERSTORE', 'to', 7000"] {
        let script = format!("local s = {{}} for i = 1, 7000 do s[i] = 's' end redis.pcall({command}, unpack(s))");
        assert_error(&client.script(&script), "CAUSEWAY_MAX_SCRIPT_MS");
    }
}

/// The kit sets this limit to a minute, and the client would give up before the node refuses the transaction.
const FIVE_SECONDS: (&str, &str) = ("CAUSEWAY_MAX_SCRIPT_MS", "5000");

/// Sends writes, and a transaction that does not end in time, as one pipeline. Each may run only once.
fn expect_one_overdue_transaction(mut client: Client, mut primary: Client, before: &str) {
    fill(&mut client, "SADD s", "#", 10_000);
    let endless = format!("SINTERSTORE to{}; ", " s".repeat(2_000)).repeat(10);
    let replies = client.pipeline(&format!("{before}; MULTI; INCR n; {endless}EXEC; INCR n"));
    let [.., refusal, last] = &replies[..] else { panic!("{replies:?}") };
    assert_error(refusal, "-EXECABORT Transaction discarded because it ran for 5s");
    assert_eq!([&replies[0], last], [1, 2]);
    let slow = primary.call("SLOWLOG GET -1");
    assert_eq!(slow.as_array().unwrap().iter().filter(|entry| entry[3][0] == "EXEC").count(), 1);
}

#[tokio::test]
#[ignore = "takes long"]
async fn transaction_over_its_time_runs_once_in_a_pipeline() {
    let node = RedisNode::start(&[FIVE_SECONDS]).await;
    expect_one_overdue_transaction(node.client(), node.client(), "INCR n");
}

#[tokio::test]
#[ignore = "takes long"]
async fn transaction_over_its_time_runs_once_at_the_primary() {
    // A long reply ends the first op, so the transaction follows along in the same entry.
    for before in ["INCR n".to_owned(), format!("INCR n; SET long {} GET; GETEX long", "v".repeat(17_000))] {
        let nodes = OrderedNodes::start(&[ALL, FIVE_SECONDS]).await;
        expect_one_overdue_transaction(nodes.follower(), Client::connect(nodes.ports[nodes.primary]), &before);
    }
}

#[tokio::test]
async fn scan_in_a_script_sees_the_keys_that_it_has_changed() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    fill(&mut client, "MSET", "cache:# v", 3_000);
    let changes =
        "redis.call('MSET', 'a', 1, 'cache:', 1, 'cache:z', 1, 'z', 1) redis.call('DEL', 'cache:000000000007')";
    assert_eq!(client.script(&format!("{changes} {DELETE_SCANNED}")), 3_001);
    client.expect("KEYS *", json!([["a", "z"]]));
}

#[tokio::test]
async fn unread_large_reply_keeps_out_no_smaller_ones() {
    let node = RedisNode::start(&[]).await;
    let [mut client, mut stalled, mut next] = [(); 3].map(|()| node.client());
    client.call(&format!("SET v {}", "v".repeat(1 << 20)));
    let read = |mebibytes| encode(&format!("MGET{}", " v".repeat(mebibytes)));
    stalled.send(&read(70));
    stalled.stream.peek(&mut [0]).unwrap();
    next.send(&read(20));
    client.send(&read(15));
    assert_eq!(read_long_array(&mut client), 15);
    assert_eq!(client.script("return #('x'):rep(2e7)"), 20_000_000, "the large turn is free");
    assert_eq!([read_long_array(&mut stalled), read_long_array(&mut next)], [70, 20]);
}

#[tokio::test]
async fn slow_log_shows_a_refused_script_and_the_commands_of_a_transaction() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_SCRIPT_MS", "20")]).await;
    let mut client = node.client();
    assert_error(&client.script("while true do end"), "CAUSEWAY_MAX_SCRIPT_MS");
    assert_eq!(client.call("SLOWLOG GET 1")[0][3], json!(["EVAL", "while true do end", "0"]));
    client.call("CONFIG SET slowlog-log-slower-than 0; MULTI; SET a 1; GET a; EXEC");
    assert_eq!(client.call("SLOWLOG GET 1")[0][3], json!(["EXEC", "SET", "a", "1", "GET", "a"]));
}

#[tokio::test]
async fn only_an_admin_sees_the_arguments_or_ends_the_connections_of_other_tokens() {
    let tokens =
        ["app --scope read,write", "other --scope read,write", "monitor --scope status", "admin --scope admin"];
    let (node, issued) = RedisNode::with_tokens(tokens).await;
    let [mut app, mut other, mut monitor, mut admin] = issued.each_ref().map(|token| node.client_with(token));
    admin.call("CONFIG SET slowlog-log-slower-than 0");
    app.call(&format!("AUTH {}; APPEND k secret", issued[0].token));
    for (client, sees_name, sees_value) in
        [(&mut app, true, true), (&mut other, false, false), (&mut monitor, true, false), (&mut admin, true, true)]
    {
        let log = client.call("SLOWLOG GET -1").to_string();
        let sees = ["APPEND", "secret", &issued[0].token].map(|text| log.contains(text));
        assert_eq!(sees, [sees_name, sees_value, false]);
    }
    for client in [&mut other, &mut monitor] {
        client.expect_error("SLOWLOG RESET", "NOPERM");
        client.expect_error("CONFIG SET slowlog-log-slower-than 1", "NOPERM");
        client.expect("CLIENT KILL TYPE normal", json!([0]));
    }
    admin.expect("CLIENT KILL USER app", json!([1]));
    assert_eq!(app.next_reply(), None);
}
