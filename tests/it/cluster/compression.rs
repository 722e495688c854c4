//! Compressed pushes and chunks, and the counts of each peer's traffic.

use std::fs;
use std::time::Duration;

use causeway_protocol::format::message::CONTENT_TYPE;
use causeway_replication::{CALL, TRANSFER_CALL};
use causeway_testkit::redis::{Client, SHORT_LOG, distant_cluster, heal_by_state_transfer, with_all, write_sessions};
use causeway_testkit::{Cluster, Launch, send};
use reqwest::Method;

const SESSIONS: usize = 5_000;

fn with_secret(launch: Launch) -> Launch {
    let file = launch.directory.join("secret");
    fs::create_dir_all(&launch.directory).unwrap();
    fs::write(&file, "8f3c1a7be2d94056a1c4f7e90b3d6258c9e1f4a7b0d3c6e9f2a5b8d1e4c70a3f").unwrap();
    launch.with_path("CAUSEWAY_SECRET_FILE", &file)
}

/// Starts nodes that have learnt that their links are long.
async fn distant_nodes(change: impl Fn(u32, Launch) -> Launch) -> (Cluster, [u16; 3]) {
    let (cluster, ports) = distant_cluster(Duration::from_millis(10), change).await;
    for port in ports.repeat(5) {
        Client::connect(port).call("INCR hello; WAIT 2 0");
    }
    (cluster, ports)
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_is_compressed_unless_the_sender_turns_that_off() {
    let setting = |id| ("CAUSEWAY_PEER_COMPRESSION", if id == 1 { "0" } else { "1" });
    let (cluster, ports) = distant_nodes(|id, launch| {
        with_all(with_secret(launch), &[setting(id), ("CAUSEWAY_FORWARD_AFTER_MS", "600000")])
    })
    .await;
    for port in &ports[..2] {
        write_sessions(&mut Client::connect(*port), SESSIONS);
    }
    cluster.until_converged().await;
    let [compressed, plain] = [0, 1].map(|from| cluster.links[&(from, 2)].request_bytes());
    assert!(compressed * 2 < plain, "{compressed} and {plain} bytes");

    for (name, from, to) in [("sent", 0, 2), ("received", 2, 0), ("received", 1, 0)] {
        let carried =
            || (cluster.links[&(from, to)].request_bytes() + cluster.links[&(to, from)].answer_bytes()) as f64;
        let series = format!("causeway_peer_{name}_bytes_total{{peer=\"node{}\"}}", from + to);
        cluster.api(0).until_metric(&series, |counted| (0.85..1.15).contains(&(counted / carried()))).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn state_is_compressed() {
    let (cluster, ports) = distant_nodes(|_, launch| with_all(launch, &[SHORT_LOG])).await;
    cluster.isolate(2);
    write_sessions(&mut Client::connect(ports[0]), SESSIONS);
    heal_by_state_transfer(&cluster).await;
    cluster.until_converged().await;
    let unpacked = cluster.api(2).metric("causeway_state_transfer_received_bytes_total").await.unwrap() as usize;
    let carried = cluster.links[&(0, 2)].request_bytes() + cluster.links[&(1, 2)].request_bytes();
    assert!(carried < unpacked * 3 / 4, "{carried} of {unpacked} bytes");
}

/// Returns a Zstandard frame with `blocks` blocks of 128 KiB of zeros. Its header claims the content size `stated`, which need
/// not be true (RFC 8878, section 3.1.1).
fn zeros(blocks: usize, stated: Option<u64>) -> Vec<u8> {
    const MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
    const WINDOW: u8 = 0x58;
    let mut frame = [&MAGIC[..], &[if stated.is_some() { 0xc0 } else { 0 }, WINDOW]].concat();
    frame.extend(stated.into_iter().flat_map(u64::to_le_bytes));
    frame.extend((1..=blocks).flat_map(|block| [2 | u8::from(block == blocks), 0, 0x10, 0]));
    frame
}

#[tokio::test]
async fn body_that_unpacks_to_more_than_the_limit_is_refused() {
    const LIMIT: u64 = 16 << 20;
    const BLOCKS_OF_16_GIB: usize = 128 << 10;
    let cap = ["sh", "-c", "ulimit -d 4000000 && exec \"$0\" \"$@\""].map(str::to_owned).into();
    let node = Launch::temporary().under(cap).start_ready().await;
    let guarded = with_secret(Launch::temporary()).start_ready().await;
    let before = node.most_memory();
    let cases = [
        (&node, zeros(128, Some(LIMIT)), 400, "checksum"),
        (&node, zeros(129, Some(LIMIT + 1)), 413, "at most"),
        (&node, zeros(BLOCKS_OF_16_GIB, Some(16 << 30)), 413, "at most"),
        (&node, zeros(BLOCKS_OF_16_GIB, None), 413, "at most"),
        (&node, zeros(BLOCKS_OF_16_GIB, Some(LIMIT)), 400, "can't be unpacked"),
        (&node, zeros(128, Some(LIMIT)).repeat(1_000), 400, "can't be unpacked"),
        (&guarded, zeros(129, Some(LIMIT + 1)), 401, "peer-not-authenticated"),
    ];
    for (path, (node, body, status, text)) in itertools::iproduct!([CALL, TRANSFER_CALL], cases) {
        let answer =
            send(node.api.request(Method::POST, path).header("content-type", CONTENT_TYPE).body(body)).await.unwrap();
        assert!(answer.status == status && answer.body.contains(text), "{path}: {answer:?}");
    }
    assert!(node.most_memory() - before < 8 * LIMIT as usize);
    node.api.set("k", "v").await;
}
