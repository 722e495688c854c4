//! While reads of files are slow, background work keeps up with clients, and no request costs more than its size explains.

use std::time::{Duration, Instant};

use causeway_testkit::redis::{Client, RedisNode};
use causeway_testkit::usage::read_bytes;
use causeway_testkit::{Clocks, Launch, SlowDisk, WORK_TIMEOUT, until_within};
use itertools::Itertools;

use super::slow_reads::{KEYS, LOCAL, cold_node, connect, on_disk, sent};

/// Writes so many hundred new keys, which lie scattered over the store.
fn set_expiring_keys(client: &mut Client, hundreds: usize, seconds: u32) {
    let value = "v".repeat(1_000);
    for _ in 0..hundreds {
        client.call(&(0..100).map(|_| format!("SET key{} {value} EX {seconds}", fastrand::u64(..))).join("; "));
    }
}

/// The client overwrites keys that are only in files, so each of its writes needs a read.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler and libfaketime"]
async fn removal_keeps_up_with_a_client() {
    const STORED: usize = 20_000;
    let (disk, clocks) = (SlowDisk::install(), Clocks::install());
    // The caches must hold the keys of one batch.
    let launch = on_disk(&disk, clocks.attach(0, Launch::temporary())).with("CAUSEWAY_CACHE_BYTES", "8Mi");
    let node = RedisNode::launched(launch).await;
    let (api, mut client) = (&node.process.api, connect(node.port, LOCAL));
    set_expiring_keys(&mut client, STORED / 100, 3_600);
    client.call_in_batches("MSET", (0..STORED).map(|key| format!("lasting{key} {}", "v".repeat(1_000))));
    disk.set_delay(Duration::from_millis(10));
    clocks.set_all(86_400);
    let mut written = 0;
    let are_removed = async || {
        client.call(&(0..100).map(|_| format!("SET lasting{} w EX 86400", fastrand::usize(..STORED))).join("; "));
        written += 100;
        (api.metric("causeway_expired_keys_total").await == Some(STORED as f64) || written > STORED).then_some(())
    };
    until_within(WORK_TIMEOUT, are_removed, async || node.process.log()).await;
    let removed = api.metric("causeway_expired_keys_total").await.unwrap();
    println!("{removed} keys were removed during {written} writes");
    assert!(removed >= written as f64 / 2.0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn pipeline_of_long_values_reads_each_about_once() {
    const VALUES: u64 = 500;
    const BYTES: u64 = 16 << 10;
    let disk = SlowDisk::install();
    let value = "v".repeat(BYTES as usize);
    let node = cold_node(&disk, &(0..VALUES).map(|key| format!("SET long{key} {value}")).join("; ")).await;
    let before = read_bytes(node.process.id()).unwrap();
    let replies = connect(node.port, LOCAL).pipeline(&(0..VALUES).map(|key| format!("GET long{key}")).join("; "));
    assert!(replies.iter().all(|reply| *reply == value));
    let read = read_bytes(node.process.id()).unwrap() - before;
    assert!(read < 8 * VALUES * BYTES, "the node has read {read} bytes");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn requests_that_wait_for_the_read_pool_stay_within_the_memory() {
    let disk = SlowDisk::install();
    let node = cold_node(&disk, "PING").await;
    let api = &node.process.api;
    let command = format!("MGET k0000 k1000 k2000 k3000 {}", (0..KEYS).map(|key| key % 10).join(" "));
    disk.hang();
    let _clients = Vec::from_iter((0..900).map(|_| sent(node.port, LOCAL, &command)));
    api.until_finding("disk-stalled").await;
    let mib = node.process.most_memory() >> 20;
    assert!(mib < 200, "the node took {mib} MiB");
}

/// A key is due 61 s after its write. The test first measures the top rate, and then paces the client.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler; takes minutes"]
async fn endurance_expiring_keys_level_off_at_half_of_the_top_rate() {
    let disk = SlowDisk::install();
    let node = RedisNode::launched(disk.attach(Launch::temporary().with("CAUSEWAY_CACHE_BYTES", "32Mi"))).await;
    let (api, mut client) = (&node.process.api, node.client());
    disk.set_delay(Duration::from_millis(1));
    let began = Instant::now();
    set_expiring_keys(&mut client, 3_000, 1);
    let interval = 2 * began.elapsed() / 3_000;
    let (mut ticks, mut stored) = (tokio::time::interval(interval), Vec::new());
    for _ in 0..8 {
        for _ in 0..Duration::from_secs(30).div_duration_f64(interval) as usize {
            ticks.tick().await;
            set_expiring_keys(&mut client, 1, 1);
        }
        stored.push(api.metric("causeway_keys").await.unwrap());
    }
    println!("at {:.0} writes a second, the node has stored {stored:?} keys", 100.0 / interval.as_secs_f64());
    assert!(stored[7] < 1.1 * stored[..5].iter().copied().fold(0.0, f64::max), "{stored:?}");
}
