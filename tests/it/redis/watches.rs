//! `WATCH` of a key without a value notices a write that a delete has undone.

use causeway_testkit::redis::ordered::until_primary_among;
use causeway_testkit::redis::{Client, RedisNode, default_cluster};
use serde_json::json;

const TRANSACTION: &str = "MULTI; SET result 1; EXEC";

fn check(watcher: &mut Client, other: &mut Client) {
    for changes in
        [&["SET k 1", "DEL k"][..], &["SET k 1; DEL k"], &["HSET k f 1", "HDEL k f"], &["MULTI; INCR k; DEL k; EXEC"]]
    {
        watcher.call("DEL nothing; WATCH k");
        changes.iter().for_each(|change| drop(other.call(change)));
        assert_eq!(watcher.call(TRANSACTION), "*-1", "{changes:?}");
    }
    watcher.call("SET k 1; DEL k; WATCH k");
    other.call("DEL k; SET unwatched 1; DEL unwatched");
    assert_eq!(watcher.call(TRANSACTION), json!(["+OK"]));
}

#[tokio::test]
async fn write_and_delete_abort_the_transaction() {
    let node = RedisNode::start(&[]).await;
    let (mut watcher, mut other) = (node.client(), node.client());
    check(&mut watcher, &mut other);

    watcher.call("WATCH k");
    other.call("SET k 1 PX 1");
    let now = other.time_ms();
    other.until_after(now + 1).await;
    assert_eq!(watcher.call(TRANSACTION), "*-1");
}

#[tokio::test(flavor = "multi_thread")]
async fn write_and_delete_at_another_node_abort_the_transaction() {
    let (cluster, ports) = default_cluster(&[]).await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    check(&mut Client::connect(ports[(primary + 1) % 3]), &mut Client::connect(ports[(primary + 2) % 3]));
}

#[tokio::test]
async fn watch_outlasts_65536_deletes_of_other_keys() {
    let node = RedisNode::start(&[]).await;
    let (mut watcher, mut other) = (node.client(), node.client());
    for (deletes, reply) in [(65_536, json!(["+OK"])), (65_537, json!("*-1"))] {
        watcher.call("WATCH k");
        other.call_in_batches("MSET", (0..deletes).map(|key| format!("{key} 1")));
        other.call_in_batches("DEL", (0..deletes).map(|key| key.to_string()));
        assert_eq!(watcher.call(TRANSACTION), reply);
    }
}
