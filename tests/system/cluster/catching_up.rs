//! A node that is behind catches up in one state transfer, however long that takes. If it can't, a finding says why.

use std::time::Duration;

use causeway_testkit::redis::rejoin::Rejoin;
use causeway_testkit::redis::{Client, SHORT_LOG, SHORT_LOG_BYTES, cluster_with, with_all};
use causeway_testkit::{Cluster, Launch, SlowDisk, cluster_time, until_cluster_time};

const SLOW: Duration = Duration::from_millis(2);

async fn expect_one_transfer(rejoin: Rejoin) {
    let outcome = rejoin.run(|launch| launch).await;
    println!("{outcome:?}");
    assert_eq!(outcome.transfers, 1, "{outcome:?}");
    assert!(outcome.written_bytes > SHORT_LOG_BYTES, "the log has never reached its limit: {outcome:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler; takes long"]
async fn wiped_node_rejoins_in_one_transfer_under_load() {
    expect_one_transfer(Rejoin { logs: 20, is_wiped: true, read_delay: Duration::ZERO }).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler; takes long"]
async fn long_rejoin_of_a_wiped_node_with_slow_reads() {
    expect_one_transfer(Rejoin { logs: 20, is_wiped: true, read_delay: SLOW }).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler; takes long"]
async fn long_rejoin_of_a_busy_node_with_slow_reads() {
    expect_one_transfer(Rejoin { logs: 20, is_wiped: false, read_delay: SLOW }).await;
}

/// Returns a cluster whose node 2 is down, and has 20 MB of keys that the others have deleted. Their logs lack that delete.
async fn with_node_behind(change: impl Fn(u32, Launch) -> Launch) -> (Cluster, Client) {
    let (mut cluster, ports) = cluster_with(|node, launch| change(node, with_all(launch, &[SHORT_LOG]))).await;
    let mut client = Client::connect(ports[0]);
    client.call_in_batches("MSET", (0..20_000).map(|key| format!("old{key} {}", "v".repeat(1_000))));
    cluster.until_converged().await;
    cluster.nodes[2].crash();
    client.call("FLUSHALL");
    (0..100).for_each(|key| write_noise(&mut client, key));
    for node in 0..2 {
        cluster.api(node).until_trimmed(SHORT_LOG_BYTES).await;
    }
    (cluster, client)
}

/// Writes 100 KB that can't be compressed.
fn write_noise(client: &mut Client, key: usize) {
    let value = Vec::from_iter(std::iter::repeat_with(|| fastrand::u8(..)).take(100_000));
    assert_eq!(client.ask(&[b"SET", format!("z{key}").as_bytes(), &value]), "+OK");
}

/// The receiver merges all its old keys with the first chunk.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler; takes minutes"]
async fn chunk_that_takes_over_two_minutes_ends_no_transfer() {
    let disk = SlowDisk::install();
    let on_disk =
        |launch| disk.attach(with_all(launch, &[("CAUSEWAY_MEMORY_BYTES", "256Mi"), ("CAUSEWAY_CACHE_BYTES", "1Mi")]));
    let (mut cluster, _) = with_node_behind(|node, launch| if node == 2 { on_disk(launch) } else { launch }).await;
    cluster.isolate(2);
    cluster.restart(2).await;
    disk.set_delay(Duration::from_millis(500));
    cluster.heal();
    cluster.nodes[2].until_logged("a state transfer begins").await;
    let began = cluster_time(cluster.api(0)).await;
    for seconds in (20..=140).step_by(20) {
        until_cluster_time(cluster.api(0), began + Duration::from_secs(seconds)).await;
    }
    assert_eq!(cluster.api(2).status().await["catching_up"]["keys"], 0, "the first chunk is done already");
    disk.set_delay(Duration::ZERO);
    cluster.until_converged().await;
    let logs = String::from_iter(cluster.nodes.iter().map(|node| node.log()));
    assert_eq!(
        [logs.matches("a state transfer begins").count(), logs.matches(" was aborted: ").count()],
        [1, 0],
        "{logs}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn finding_has_the_rates_of_a_transfer_that_is_slower_than_the_clients() {
    let narrow = |_, launch: Launch| launch.with("CAUSEWAY_STATE_MAX_BYTES_PER_SECOND", "100000");
    let (mut cluster, mut client) = with_node_behind(narrow).await;
    cluster.restart(2).await;
    let writing = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(100));
        for _ in 0..1_000 {
            ticks.tick().await;
            write_noise(&mut client, 0);
        }
        panic!("the finding does not come");
    };
    let finding = tokio::select! {
        finding = cluster.api(0).until_finding_says("catch-up-too-slow", "node 2 can't catch up") => finding,
        never = writing => never,
    };
    assert!(finding["message"].as_str().unwrap().contains(" MiB/s, and clients write "), "{finding}");
}
