//! Another program takes the data directory, or a part of it, away from a running node.

use std::path::Path;
use std::process::Command;

use causeway_testkit::redis::RedisNode;
use causeway_testkit::{Launch, Process, back_up, send, succeed, until};
use serde_json::json;

const CAUSE: &str = "was deleted, moved or replaced under the running node";

/// Starts a node with one key.
async fn start() -> (Launch, Process) {
    let launch = Launch::temporary();
    let node = launch.start_ready().await;
    node.api.set("kept", "value").await;
    (launch, node)
}

fn run_in(directory: &Path, script: &str) {
    succeed(Command::new("sh").args(["-ec", script]).current_dir(directory));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_write_is_acknowledged_without_the_directory() {
    for script in ["rm -r 0", "mv 0 old", "cp -a 0 copy; rm -r 0; mv copy 0", "rm 0/store/log/*"] {
        let (launch, node) = start().await;
        run_in(launch.data_dir(0).parent().unwrap(), script);
        let answer = send(node.api.patch("?acks=all", &json!({"lost": "value"}))).await.unwrap();
        assert!(answer.status >= 500, "{script}: {}", answer.body);
        assert_eq!(node.api.get("/readyz").await.json()["type"], "/problems/read-only", "{script}");
        assert_eq!(node.api.status().await["state"], "read-only", "{script}");
        assert!(node.log().contains(CAUSE), "{script}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_node_notices_each_missing_part() {
    let notices = async |part: &str| {
        let (launch, node) = start().await;
        run_in(&launch.data_dir(0), &format!("rm -r {part}"));
        until(async || (!node.api.is_ready().await).then_some(()), async || node.log()).await;
        assert!(node.log().lines().any(|line| line.contains(part) && line.contains(CAUSE)), "{part}");
    };
    futures_util::future::join_all(["identity", "lock", "store/keys", "store/log"].map(notices)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_its_directory_gives_a_backup() {
    let (launch, node) = start().await;
    let large = "v".repeat(100_000);
    node.api.set("large", &large).await;
    launch.delete_data_in_use(0).await;
    until(async || (!node.api.is_ready().await).then_some(()), async || node.log()).await;
    let backup = launch.directory.join("backup");
    back_up(launch.port, &backup);
    let restored = RedisNode::restored_from(&backup).await;
    restored.client().expect("GET kept; GET large", json!(["value", large]));
}
