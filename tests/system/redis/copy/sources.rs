//! Sources that have only a part of the keys, or don't list them.

use causeway_testkit::redis::copy::{assert_stale, copy, copy_with, until_info, url};
use causeway_testkit::redis::{RealRedis, RedisNode};
use serde_json::json;

#[tokio::test]
#[ignore = "needs redis-server 7.0"]
async fn replica_is_complete_only_with_a_link() {
    let master = RealRedis::start(&["--repl-diskless-sync", "no"]).await;
    master.client().call("SET k v; ACL SETUSER default -psync -sync");
    let replica = RealRedis::start(&["--replicaof", "127.0.0.1", &master.port.to_string()]).await;
    let node = RedisNode::start(&[]).await;
    assert_stale(&copy(replica.port, node.port), 0, "copy from the master");

    master.client().call("ACL SETUSER default +psync");
    until_info(replica.port, "master_link_status", |status| status == "up").await;
    assert!(copy(replica.port, node.port).printed().starts_with("copied 1 key"));

    master.client().call("ACL SETUSER default -psync; CLIENT KILL TYPE replica");
    until_info(replica.port, "master_link_status", |status| status == "down").await;
    assert_stale(&copy(replica.port, node.port), 1, "copy from the master");
    assert!(copy(replica.port, master.port).failed(2).contains("FROM is a replica of TO"));
}

/// Starts a Redis in which the second command of each pair answers in place of the first.
async fn redis_replacing(commands: &[(&str, &str)]) -> RealRedis {
    let options = commands.iter().flat_map(|&(old, new)| ["--rename-command", old, "", "--rename-command", new, old]);
    RealRedis::start(&options.collect::<Vec<_>>()).await
}

#[tokio::test]
#[ignore = "needs redis-server 7.0"]
async fn databases_are_found_without_info() {
    let (from, node) = (redis_replacing(&[("INFO", "LOLWUT")]).await, RedisNode::start(&[]).await);
    from.client().call("SET a 0; SELECT 15; SET b 15");
    copy(from.port, node.port).printed();
    node.client().expect("GET a; SELECT 15; GET b", json!(["0", "+OK", "15"]));
    let named = copy_with(&[&format!("{}?db=15", url(from.port)), &url(node.port)]);
    assert!(named.printed().starts_with("copied 1 key "));

    let ignores_select = redis_replacing(&[("INFO", "LOLWUT"), ("SELECT", "ECHO")]).await;
    ignores_select.client().call("SET c 0");
    assert!(copy(ignores_select.port, node.port).printed().starts_with("copied 1 key "));
}
