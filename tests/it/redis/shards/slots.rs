//! A directory keeps its slots.

use causeway_testkit::redis::RedisNode;
use causeway_testkit::redis::shards::SHARDS;
use causeway_testkit::{Launch, back_up, restore};
use serde_json::json;

const NONE: &str = "";
const ALL: &str = "causeway=a:1/0-16383";
const FIRST_HALF: &str = "causeway=a:1/0-8191,two=a:2/8192-16383";
const SECOND_HALF: &str = "one=a:1/0-8191,causeway=a:2/8192-16383";

/// Starts the node with a map, runs commands, and kills it.
async fn start(launch: &Launch, map: &str, commands: &str) {
    RedisNode::launched(launch.clone().with(SHARDS, map)).await.client().call(commands);
}

async fn assert_refused(launch: &Launch, map: &str, owned: &str) {
    let log = launch.clone().with(SHARDS, map).failed_start().await;
    assert!(log.contains(&format!("holds the slots {owned}, but")), "{log}");
}

#[tokio::test]
async fn addresses_may_change_but_slots_may_not() {
    let launch = Launch::temporary();
    start(&launch, FIRST_HALF, "PING").await;
    for map in [NONE, ALL, SECOND_HALF, "causeway=a:1/0-8190,two=a:2/8191-16383"] {
        assert_refused(&launch, map, "0-8191").await;
    }
    start(&launch, "causeway=b:5/0-8191,two=b:6/8192-9000,three=b:7/9001-16383", "SET b 1").await;
}

#[tokio::test]
async fn cluster_with_keys_and_no_record_owns_all_slots() {
    let launch = Launch::temporary();
    start(&launch, NONE, "SET a 1").await;
    assert!(!launch.data_dir(0).join("slots").exists());
    assert_refused(&launch, FIRST_HALF, "0-16383").await;
    start(&launch, ALL, "GET a").await;
    start(&launch, NONE, "GET a").await;

    let empty = Launch::temporary();
    start(&empty, NONE, "PING").await;
    start(&empty, FIRST_HALF, "PING").await;
}

#[tokio::test]
async fn restored_node_takes_the_slots_of_its_first_start() {
    let source = RedisNode::start(&[(SHARDS, FIRST_HALF)]).await;
    source.client().call("SET b kept");
    let backup = source.launch.directory.join("backup");
    back_up(source.launch.port, &backup);
    for (first, owned, second) in [(FIRST_HALF, "0-8191", NONE), (NONE, "0-16383", FIRST_HALF)] {
        let launch = Launch::temporary();
        restore(&backup, &launch.data_dir(0), 0).printed();
        RedisNode::launched(launch.clone().with(SHARDS, first)).await.client().expect("GET b", json!(["kept"]));
        assert_refused(&launch, second, owned).await;
    }
}
