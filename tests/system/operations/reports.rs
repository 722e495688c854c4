//! Reports about a backlog. Monitors and peers ask for them all the time, and their memory is outside the node's memory pool.

use causeway_testkit::redis::{Client, cluster, fill};
use causeway_testkit::usage::memory;

const MEMBERS: usize = 150_000;
/// The bytes of the op fit several times, but its decoded elements don't fit once.
const MAX_GROWTH_BYTES: u64 = 20 << 20;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a large write"]
async fn reports_on_a_large_write_do_not_hold_its_elements() {
    // Memory that the allocator keeps from the write would hide the memory of the reports.
    let (cluster, ports) = cluster(&[("MIMALLOC_PURGE_DELAY", "0")]).await;
    let mut client = Client::connect(ports[0]);
    fill(&mut client, "SADD set", "#", MEMBERS);
    cluster.until_acknowledged().await;
    cluster.isolate(0);
    assert_eq!(client.call("COPY set copy"), 1);
    let pending = cluster.api(0).get("/pending?peer=1").await.json();
    assert_eq!(pending["keys"][0]["key"], "copy");
    let receipt = format!("/writes/{}", pending["keys"][0]["dot"].as_str().unwrap());
    let process = cluster.nodes[0].id();
    for path in ["/status", "/metrics", "/pending?peer=1", &receipt] {
        // This resets the peak to the resident memory.
        std::fs::write(format!("/proc/{process}/clear_refs"), "5").unwrap();
        let before = memory(process).unwrap().peak;
        assert_eq!(cluster.api(0).get(path).await.status, 200);
        let growth = memory(process).unwrap().peak.saturating_sub(before);
        eprintln!("{path} took {} MiB", growth >> 20);
        assert!(growth <= MAX_GROWTH_BYTES);
    }
}
