//! A cache beside a member whose clock is wrong.

use causeway_testkit::Clocks;
use causeway_testkit::redis::caches::{CACHE, connect, until_size};
use causeway_testkit::redis::{cluster_with, with_all};
use itertools::Itertools;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn hot_keys_stay_beside_a_clock_that_is_ahead_and_the_log_names_its_node() {
    let clocks = Clocks::install();
    clocks.set(1, 90);
    let settings = [CACHE, ("CAUSEWAY_REDIS_CACHE_MAX_BYTES", "1MiB")];
    let (cluster, ports) = cluster_with(|id, launch| clocks.attach(id, with_all(launch, &settings))).await;
    let [mut reader, mut writer, _] = ports.map(connect);
    let value = "v".repeat(1_000);
    reader.call(&(0..200).map(|key| format!("SET hot{key} {value}")).join("; "));
    let read_hot_keys = format!("EXISTS {}", (0..200).map(|key| format!("hot{key}")).join(" "));
    for round in 0..200 {
        writer.call(&format!("{}; WAIT 2 0", (0..16).map(|key| format!("SET cold{round}-{key} {value}")).join("; ")));
        assert_eq!(reader.call(&read_hot_keys), 200, "in round {round}");
        // If node 0 fell behind, its peers would evict, too. They don't know which keys are read.
        for port in ports {
            until_size(port, |bytes| bytes <= 1 << 20).await;
        }
    }
    for node in &cluster.nodes {
        node.until_logged("At node 1, the clock is ").await;
        node.api.until_finding_at("wrong-clock", &[1]).await;
    }
}
