//! How a real process deals with its limit of open files.

use causeway_testkit::{HANG_TIMEOUT, Launch, free_ports};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

async fn connect(port: u16) -> TcpStream {
    TcpStream::connect(("127.0.0.1", port)).await.unwrap()
}

/// A process can often open only a few hundred files unless it raises the limit, and every connection needs one.
#[tokio::test(flavor = "multi_thread")]
async fn connections_leave_file_descriptors_for_storage() {
    let directory = TempDir::new().unwrap();
    let [port] = free_ports();
    let lower = ["sh", "-c", "ulimit -S -n 100; exec \"$0\" \"$@\""].map(str::to_owned);
    let launch = Launch::by_arguments(directory.path(), 0, port, &[port]).under(lower.to_vec());
    let process = launch.start_ready().await;
    let mut open = Vec::new();
    for _ in 0..300 {
        open.push(connect(port).await);
    }
    for key in 0..10 {
        process.api.set(&key.to_string(), "value").await;
    }
    drop(open);
}

/// If a process can't open enough files for all connections, the node accepts fewer connections.
#[tokio::test(flavor = "multi_thread")]
async fn connections_over_the_descriptor_limit_get_503() {
    let directory = TempDir::new().unwrap();
    let [port] = free_ports();
    let lower = ["sh", "-c", "ulimit -n 600; exec \"$0\" \"$@\""].map(str::to_owned);
    let launch = Launch::by_arguments(directory.path(), 0, port, &[port]).under(lower.to_vec());
    let process = launch.start_ready().await;
    assert!(process.log().contains("88 connections may be open at once"), "{}", process.log());
    process.api.set("key", "value").await;
    let mut open = Vec::new();
    for _ in 0..120 {
        open.push(connect(port).await);
    }
    let mut one_more = connect(port).await;
    one_more.write_all(b"GET /livez HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
    let mut answer = String::new();
    timeout(HANG_TIMEOUT, one_more.read_to_string(&mut answer)).await.unwrap().unwrap();
    assert!(answer.starts_with("HTTP/1.1 503 ") && answer.contains("retry-after: 1\r\n"), "{answer}");
    // This client's own connection is one of the first.
    process.api.set("key", "changed").await;
    drop(open);
}
