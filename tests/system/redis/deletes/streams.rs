//! Ten million entries pass through a capped stream and its group, at one of three nodes.

use causeway_testkit::redis::{Client, SMALL_CACHE, cluster, expect_everywhere};
use causeway_testkit::scaled;
use serde_json::json;

use super::queues::job;
use crate::redis::usage::{LOG_BYTES, assert_flat};

const ENTRIES: usize = 10_000_000;
const CAP: usize = 10_000;
const BATCH: usize = 500;
/// A node that kept 8 bytes of each later entry would exceed this.
const MAX_GROWTH_MIB: usize = 48;

/// Adds, reads and acknowledges entries.
fn pass_batch(client: &mut Client, batch: usize) {
    let add = |at| format!("XADD s MAXLEN ~ {CAP} * job {}", job(batch * BATCH + at));
    let added = client.pipeline(&Vec::from_iter((0..BATCH).map(add)).join("; "));
    let read = client.call("XREADGROUP GROUP workers worker STREAMS s >");
    let ids = Vec::from_iter(read[0][1].as_array().unwrap().iter().map(|entry| entry[0].as_str().unwrap()));
    assert_eq!(added, ids);
    client.expect(&format!("XACK s workers {}; WAIT 2 0", ids.join(" ")), json!([BATCH, 2]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn endurance_capped_stream_keeps_memory_and_disk_flat() {
    let (cluster, ports) = cluster(&[SMALL_CACHE, ("CAUSEWAY_LOG_MAX_BYTES", &LOG_BYTES.to_string())]).await;
    let mut client = Client::connect(ports[0]);
    client.call("XGROUP CREATE s workers 0 MKSTREAM");
    assert_flat(&cluster, MAX_GROWTH_MIB, scaled(ENTRIES) / BATCH, |batch| pass_batch(&mut client, batch)).await;

    let length = client.call("XLEN s").as_u64().unwrap() as usize;
    assert!((CAP..2 * CAP).contains(&length), "the stream has {length} entries");
    expect_everywhere(&cluster, ports, "XLEN s; XPENDING s workers - + 1", json!([length, []])).await;
}
