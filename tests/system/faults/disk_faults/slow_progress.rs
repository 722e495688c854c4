//! While reads of files are slow, background work keeps up with clients, and no request costs more than its size explains.

use std::time::{Duration, Instant};

use causeway_testkit::redis::{Client, RedisNode};
use causeway_testkit::usage::cpu_time;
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
async fn reaping_keeps_up_with_a_client() {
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
#[ignore = "takes long"]
async fn values_of_16_kib_cost_no_more_in_a_long_pipeline() {
    const VALUES: usize = 500;
    let node = RedisNode::start(&[("CAUSEWAY_SLOW_READS", "1"), ("CAUSEWAY_CACHE_BYTES", "1Mi")]).await;
    let (mut client, value) = (node.client(), "v".repeat(16 << 10));
    client.call(&(0..VALUES).map(|key| format!("SET long{key} {value}")).join("; "));
    let [in_short, in_long] = [10, VALUES].map(|length| {
        let before = cpu_time(node.process.id()).unwrap();
        for keys in &(0..VALUES).cycle().take(20 * VALUES).chunks(length) {
            let replies = client.pipeline(&keys.map(|key| format!("GET long{key}")).join("; "));
            assert!(replies.iter().all(|reply| *reply == value));
        }
        cpu_time(node.process.id()).unwrap() - before
    });
    assert!(in_long < 4 * in_short, "{in_long:?} of CPU time in long pipelines, and {in_short:?} in short ones");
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
///
/// The write of a new key reads no file, but reaping the key does. So reaping reaches only about a third of the top rate.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler; takes minutes"]
async fn endurance_expiring_keys_level_off_at_a_fifth_of_the_top_rate() {
    let disk = SlowDisk::install();
    let node = RedisNode::launched(disk.attach(Launch::temporary().with("CAUSEWAY_CACHE_BYTES", "32Mi"))).await;
    let (api, mut client) = (&node.process.api, node.client());
    disk.set_delay(Duration::from_millis(1));
    let began = Instant::now();
    set_expiring_keys(&mut client, 3_000, 1);
    let interval = 5 * began.elapsed() / 3_000;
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
