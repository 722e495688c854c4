//! A small disk that is filled and freed again.

use std::fs;

use causeway_testkit::namespace::{SmallDisk, enter_mounts};
use causeway_testkit::{Disk, Launch, Process, Wrote};

/// How often the disk is filled and freed.
const TIMES: usize = 2;
/// More writes than fit.
const TOO_MANY: usize = 10_000;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace"]
async fn node_recovers_from_full_disk_at_commit() {
    if enter_mounts() {
        fill_and_free(12 << 20, 2 << 20, 3_000).await;
    }
}

/// The engine writes tables beside the commits. Each needs as much free space as a write buffer.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace"]
async fn node_recovers_from_full_disk_at_flush() {
    if enter_mounts() {
        fill_and_free(192 << 20, 40 << 20, 200_000).await;
    }
}

/// Fills a disk of `bytes` bytes, of which the node can use `capacity`, with values of `value_bytes`.
async fn fill_and_free(bytes: u64, capacity: u64, value_bytes: usize) {
    let launch = Launch::temporary();
    let mounted_at = launch.directory.join("mounted");
    let (data, ballast) = (mounted_at.join("data"), mounted_at.join("ballast"));
    let mut disk = Disk::at(launch, data);
    let small = SmallDisk::mount(&mounted_at, bytes);
    disk.check().await;
    for time in 1..=TIMES {
        let node = disk.launch.start_ready().await;
        small.leave(&ballast, capacity);
        let mut wrote = Wrote::Acknowledged;
        let mut count = 0;
        while wrote == Wrote::Acknowledged {
            wrote = disk.write(&node.api, value_bytes).await;
            count += 1;
            assert!(count < TOO_MANY, "the disk never fills up");
        }
        assert_eq!(wrote, Wrote::Unknown, "time {time}");
        told(&mut disk, &node).await;
        node.kill();

        // The disk is still full: the node answers reads, or says why it can't start.
        let mut node = disk.launch.start();
        match node.until_ready_or_ended().await {
            None => assert!(disk.reads(&node.api).await),
            Some(status) => {
                let log = node.log_of_this_start();
                assert!(status.code() == Some(1) && log.contains("No space left on device"), "{status}: {log}");
            }
        }
        let log = node.log();
        assert!(!log.contains("panicked"), "{log}");
        node.kill();
        fs::remove_file(&ballast).unwrap();
        disk.check().await;
    }
}

/// Checks that a node on a full disk says so, refuses writes and answers reads.
async fn told(disk: &mut Disk, node: &Process) {
    assert!(disk.reads(&node.api).await);
    assert_eq!(disk.write(&node.api, 1).await, Wrote::ReadOnly);
    node.api.get("/readyz").await.assert_problem(503, "read-only");
    assert_eq!(node.api.status().await["read_only"], true);
    let log = node.log_of_this_start();
    assert!(log.contains("READ-ONLY") && log.contains("No space left on device"), "{log}");
}
