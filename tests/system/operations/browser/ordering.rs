//! The primary and the ordered databases on the page.

use causeway_testkit::redis::ordered::{ORDERED, split, until_primary_among};
use causeway_testkit::redis::{Client, cluster};

use super::driver::Browser;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn page_shows_the_primary_concurrent_writes_and_different_settings() {
    let browser = Browser::start().await;
    let (mut cluster, ports) = cluster(&[ORDERED]).await;
    browser.open(&cluster.nodes[0], "/").await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    browser.until("#ordered", &format!("0, 2 (writes need no majority). The primary is node{primary}.")).await;
    browser.until("[aria-labelledby=nodes-title] th", "is the primary").await;
    browser.until("#verdict", "All is well.").await;

    split(&cluster).await;
    for node in [0, 2] {
        assert_eq!(Client::connect(ports[node]).call("INCR id"), 1);
    }
    // Node 2 still reaches no peer, so it keeps the role.
    cluster.links[&(0, 2)].heal();
    browser.until("#verdict", "and node2 each act as the primary.").await;
    cluster.heal();
    browser.until("#verdict", "Two primaries have written.").await;
    browser.until(".statement.warn", "node0 got 1 concurrent write,").await;

    cluster.nodes[2].crash();
    cluster.nodes[2] = cluster.launches[2].clone().with(ORDERED.0, "none").start_ready().await;
    browser.until(".statement.warn", "node0 and node1: 0, 2 (writes need no majority). node2: none.").await;
    browser.pictures("ordered").await;
    browser.assert_no_errors().await;
}
