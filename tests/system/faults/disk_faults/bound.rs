//! The bound of docs/operating/limits.md on the disk space of a node, for data that came in each way.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use causeway_testkit::redis::{Client, RedisNode, SHORT_LOG_BYTES, cluster, cluster_with};
use causeway_testkit::{Api, Clocks, back_up, incompressible, until_done, until_within};

const MIB: u64 = 1 << 20;
/// What a value counts besides its size, with a key of 8 bytes.
const KEY_BYTES: u64 = 100 + 3 * 8;
const SLACK_BYTES: u64 = 64 * MIB;
/// The log of a node whose peers have all writes.
const MAX_LOG_BYTES: u64 = 256 * MIB;
/// A node hangs if it frees nothing, or does not answer, for this long. The whole work may take longer on a busy machine.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

fn write(client: &mut Client, keys: u64, value_bytes: u64) {
    let pair = |key: &u64| format!(" {} {}", name(*key), incompressible(*key, value_bytes as usize));
    for batch in Vec::from_iter(0..keys).chunks((MIB / value_bytes) as usize) {
        client.call(&format!("MSET{}", String::from_iter(batch.iter().map(pair))));
    }
}

/// Neighbours in time are far apart in order.
fn name(key: u64) -> String {
    format!("{:08x}", (key as u32).wrapping_mul(0x9e37_79b9))
}

async fn disk_bytes(api: &Api) -> u64 {
    api.metric("causeway_disk_bytes").await.unwrap() as u64
}

/// Waits until the node keeps the bound for so many keys, with a log of at most `log_bytes`.
async fn until_bounded(api: &Api, keys: u64, value_bytes: u64, log_bytes: u64) {
    let (before, began) = (disk_bytes(api).await, Instant::now());
    let bound = 2 * keys * (KEY_BYTES + value_bytes) + SLACK_BYTES + log_bytes;
    let mut after = before;
    while after > bound {
        let has_shrunk = async || Some(disk_bytes(api).await).filter(|bytes| *bytes < after);
        let describe = async || format!("{} MiB on disk, not {}", disk_bytes(api).await / MIB, bound / MIB);
        after = until_within(STALL_TIMEOUT, has_shrunk, describe).await;
    }
    let [before, after, bound] = [before, after, bound].map(|bytes| bytes / MIB);
    println!("{keys} keys: from {before} to {after} MiB (bound: {bound}) in {:.0?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes 1 GB"]
async fn space_comes_back_however_the_values_came() {
    const KEYS: u64 = 120;
    let (mut cluster, ports) = cluster(&[("CAUSEWAY_LOG_MAX_BYTES", &SHORT_LOG_BYTES.to_string())]).await;
    // Node 0 writes them while it is partitioned, and the others get them by state transfer.
    cluster.isolate(0);
    for peer in [1, 2] {
        cluster.api(0).until_peer(peer, |peer| !peer["away_since"].is_null()).await;
    }
    write(&mut Client::connect(ports[0]), KEYS, MIB);
    cluster.api(0).until_trimmed(SHORT_LOG_BYTES).await;
    cluster.heal();
    for node in [1, 2] {
        let api = cluster.api(node);
        let progress = async || {
            (api.metric("causeway_state_transfer_received_bytes_total").await, api.metric("causeway_keys").await)
        };
        until_done(progress, |(_, keys)| *keys == Some(KEYS as f64)).await;
    }

    let file = cluster.directory.path().join("all.backup");
    back_up(cluster.launches[0].port, &file);
    let restored = RedisNode::restored_from(&file).await;
    // Replaced values leave no tombstones.
    write(&mut restored.client(), KEYS, 1);

    Client::connect(ports[0]).call("FLUSHALL; WAIT 2 0");
    cluster.restart(2).await;
    for node in cluster.nodes.iter().chain([&restored.process]) {
        until_bounded(&node.api, KEYS, 1, SHORT_LOG_BYTES).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes 1 GB"]
async fn space_comes_back_while_another_client_writes() {
    write_and_delete(30_000, &[("CAUSEWAY_LOG_MAX_BYTES", &SHORT_LOG_BYTES.to_string())], SHORT_LOG_BYTES).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn log_is_empty_ten_minutes_after_the_last_write() {
    let clocks = Clocks::install();
    let (cluster, ports) = cluster_with(|node, launch| clocks.attach(node, launch)).await;
    let mut client = Client::connect(ports[0]);
    write(&mut client, 8, MIB);
    client.call("FLUSHALL; WAIT 2 0");
    clocks.set_all(600);
    for node in &cluster.nodes {
        node.api.until_metric("causeway_disk_bytes", |bytes| bytes <= 2.0 * MIB as f64).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes 5 GB, and takes minutes"]
async fn endurance_space_of_5_gb_comes_back_while_another_client_writes() {
    write_and_delete(625_000, &[], MAX_LOG_BYTES).await;
}

/// Writes values of 8 KB, and deletes three quarters and then the rest.
async fn write_and_delete(keys: u64, settings: &[(&str, &str)], log_bytes: u64) {
    const VALUE_BYTES: u64 = 8_000;
    let node = RedisNode::start(settings).await;
    let (mut client, mut other) = (node.client(), node.client());
    for client in [&client, &other] {
        client.stream.set_read_timeout(Some(STALL_TIMEOUT)).unwrap();
    }
    write(&mut client, keys, VALUE_BYTES);
    other.call("SET other 0");
    let (stop, stopped) = mpsc::channel::<()>();
    let meanwhile = thread::spawn(move || {
        let mut waits = Vec::new();
        while stopped.recv_timeout(Duration::from_millis(10)) == Err(RecvTimeoutError::Timeout) {
            let began = Instant::now();
            other.call(&format!("SET other {}", waits.len()));
            waits.push(began.elapsed());
        }
        waits
    });
    client.call_in_batches("DEL", (0..keys).filter(|key| key % 4 != 0).map(name));
    until_bounded(&node.process.api, keys / 4, VALUE_BYTES, log_bytes).await;
    for key in (0..keys).step_by(keys as usize / 250 + 1) {
        let bytes = if key % 4 == 0 { VALUE_BYTES } else { 0 };
        assert_eq!(client.call(&format!("STRLEN {}", name(key))), bytes, "{key}");
    }
    assert_eq!(client.call("DBSIZE"), keys / 4 + 1);
    client.call("FLUSHALL");
    until_bounded(&node.process.api, 1, VALUE_BYTES, log_bytes).await;
    drop(stop);
    let waits = meanwhile.join().expect("no write was refused");
    println!("{} writes meanwhile; the slowest took {:?}", waits.len(), waits.iter().max().unwrap());
}
