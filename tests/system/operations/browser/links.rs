//! Links on the page: up, cut, or cut in one direction.

use causeway_testkit::Cluster;
use causeway_testkit::namespace::{block, enter, heal};

use super::driver::Browser;

/// `iptables` cuts the link as a broken network would: packets are not even acknowledged.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn a_cut_link_shows_without_a_reload() {
    if !enter() {
        return;
    }
    let browser = Browser::start().await;
    let cluster = Cluster::mesh().await;
    browser.open(&cluster.nodes[0], "/").await;
    browser.until("#verdict", "All is well. 3 nodes, every link up, nothing waits.").await;
    browser.until("#liveness", "live").await;
    assert_eq!(browser.texts("svg.graph .node").await.len(), 3);
    assert_eq!(browser.texts("[aria-labelledby=links-title] tbody tr").await.len(), 6);
    browser.pictures("healthy").await;

    browser.run("window.loaded = 'once'", &[]).await;
    let port = cluster.launches[2].port;
    block(port);
    browser.until("tr[data-key='0>2'] .state.cut", "").await;

    // Only the port of node2 is blocked: messages from node2 still arrive.
    browser.until("#verdict", "node2 can't be reached from here").await;
    browser.until("tr[data-key='0>2']", "one way only").await;
    browser.until("tr[data-key='2>0'] .state", "up").await;
    cluster.api(0).set("waiting", "for node2").await;
    browser.until(".statement.bad", "1 write (").await;
    browser.until("tr[data-key='0>2']", "1 write").await;
    browser.pictures("one-way").await;

    heal();
    browser.until("#verdict", "All is well. 3 nodes, every link up, nothing waits.").await;
    assert_eq!(browser.run("return window.loaded", &[]).await, "once", "it was loaded anew");
    browser.assert_no_errors().await;
}
