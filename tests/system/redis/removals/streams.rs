//! Ten million entries pass through a capped stream and its group, at one of three nodes.

use causeway_testkit::redis::{Client, SMALL_CACHE, cluster, expect_everywhere};
use causeway_testkit::scaled;
use serde_json::json;

use super::queues::{LOG_BYTES, disk_bytes, job};

const ENTRIES: usize = 10_000_000;
const CAP: usize = 10_000;
const BATCH: usize = 500;
/// The disk use rises and falls with compactions, so it is sampled often.
const BATCHES_PER_SAMPLE: usize = 20;
const PERIODS: usize = 10;
/// Buffers and caches fill during these periods.
const WARM_UP_PERIODS: usize = 3;
/// A node that kept 8 bytes of each later entry would exceed this.
const MAX_GROWTH_MIB: usize = 48;

/// The greatest values of each node so far.
#[derive(Clone, Copy, Debug, Default)]
struct UsagePeaks {
    memory_mib: [usize; 3],
    disk_mib: [usize; 3],
}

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
    let batches = scaled(ENTRIES) / PERIODS / BATCH;
    let mut peaks = UsagePeaks::default();
    let mut history = Vec::new();
    for period in 0..PERIODS {
        for batch in period * batches..(period + 1) * batches {
            pass_batch(&mut client, batch);
            if batch.is_multiple_of(BATCHES_PER_SAMPLE) {
                for (node, peak) in peaks.disk_mib.iter_mut().enumerate() {
                    *peak = (disk_bytes(cluster.api(node)).await >> 20).max(*peak);
                }
            }
        }
        peaks.memory_mib = [0, 1, 2].map(|node| cluster.nodes[node].most_memory() >> 20);
        eprintln!("after {} entries: {peaks:?}", (period + 1) * batches * BATCH);
        history.push(peaks);
    }

    let length = client.call("XLEN s").as_u64().unwrap() as usize;
    assert!((CAP..2 * CAP).contains(&length), "the stream has {length} entries");
    expect_everywhere(&cluster, ports, "XLEN s; XPENDING s workers - + 1", json!([length, []])).await;
    let warm = history[WARM_UP_PERIODS - 1];
    for node in 0..3 {
        assert!(peaks.disk_mib[node] > 0, "node {node} does not report its disk use");
        assert!(peaks.memory_mib[node] <= warm.memory_mib[node] + MAX_GROWTH_MIB, "memory: {warm:?}, then {peaks:?}");
        assert!(peaks.disk_mib[node] <= warm.disk_mib[node] + MAX_GROWTH_MIB, "disk: {warm:?}, then {peaks:?}");
    }
}
