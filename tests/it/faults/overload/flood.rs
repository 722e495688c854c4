//! How a real process deals with its limit of open files.

use causeway_testkit::{Launch, Process, raw};

/// Starts a node with these options of `ulimit`.
async fn start(limit: &str) -> Process {
    let script = format!("ulimit {limit}; exec \"$0\" \"$@\"");
    Launch::temporary().under(vec!["sh".into(), "-c".into(), script]).start_ready().await
}

/// A process can often open only a few hundred files unless it raises the limit, and every connection needs one.
#[tokio::test(flavor = "multi_thread")]
async fn connections_leave_file_descriptors_for_storage() {
    let process = start("-S -n 100").await;
    let mut open = Vec::new();
    for _ in 0..300 {
        open.push(raw::connect(process.port).await);
    }
    for key in 0..10 {
        process.api.set(&key.to_string(), "value").await;
    }
    drop(open);
}

/// If a process can't open enough files for all connections, the node accepts fewer connections.
#[tokio::test(flavor = "multi_thread")]
async fn connections_over_the_descriptor_limit_get_503() {
    let process = start("-n 600").await;
    assert!(process.log().contains("88 connections may be open at once"), "{}", process.log());
    process.api.set("key", "value").await;
    let mut open = Vec::new();
    for _ in 0..120 {
        open.push(raw::connect(process.port).await);
    }
    let mut one_more = raw::begin(process.port, "GET /livez HTTP/1.1\r\nhost: x\r\n\r\n").await;
    raw::answer(&mut one_more).await.assert_unavailable("overloaded");
    // This client's own connection is one of the first.
    process.api.set("key", "changed").await;
    drop(open);
}
