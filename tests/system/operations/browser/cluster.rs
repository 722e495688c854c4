//! The view of the cluster: links that are cut, the loss of the page's own node, and the primary.

use causeway_testkit::namespace::{block, enter, heal};
use causeway_testkit::redis::ordered::{ORDERED, split, until_primary_among};
use causeway_testkit::redis::{Client, caches, cluster};
use causeway_testkit::{Cluster, until};
use rustix::process::Signal;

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
    browser.until("#verdict", "All is well. 3 nodes, no findings.").await;
    browser.until("#liveness", "live").await;
    assert_eq!(browser.texts("svg.graph .node").await.len(), 3);
    assert_eq!(browser.texts("[aria-labelledby=links-title] tbody tr").await.len(), 6);
    browser.pictures("healthy").await;

    browser.run("window.loaded = 'once'", &[]).await;
    let port = cluster.launches[2].port;
    block(port);
    browser.until("tr[data-key='0>2'] .state.cut", "").await;

    // Only the port of node2 is blocked: messages from node2 still arrive.
    browser.until("[data-key=unreachable] h3", "node2").await;
    browser.until_unfolded(".statement.bad", "the link fails in one direction only").await;
    browser.until("tr[data-key='0>2']", "one way only").await;
    browser.until("tr[data-key='2>0'] .state", "up").await;
    cluster.api(0).set("waiting", "for node2").await;
    browser.until_unfolded(".statement.bad", "1 write (").await;
    browser.until("tr[data-key='0>2']", "1 write").await;
    browser.until(".tile.bad", "2 of 3").await;
    browser.until(".tile.warn", " for node2").await;
    browser.until("#nodes tr[data-key='2']", "unreachable").await;
    browser.pictures("one-way").await;

    heal();
    browser.until("#verdict", "All is well. 3 nodes, no findings.").await;
    assert_eq!(browser.run("return window.loaded", &[]).await, "once", "it was loaded anew");
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn page_reports_lost_node_and_reconnects() {
    let browser = Browser::start().await;
    let mut cluster = Cluster::mesh().await;
    browser.open(&cluster.nodes[0], "/").await;
    browser.until("#verdict", "All is well").await;
    // The stopped node accepts connections and does not answer.
    cluster.nodes[0].signal(Signal::STOP);
    browser.until("#lost", "This page has lost its connection to node0.").await;
    cluster.nodes[0].signal(Signal::CONT);
    browser.until("#announcement", "node0 responds again.").await;
    browser.click("#announcement button", "OK").await;
    browser.until("#verdict", "All is well").await;

    cluster.nodes.remove(0).kill();
    let told = browser.until("#lost", "This page has lost its connection to node0.").await;
    assert!(told.contains("has not responded since ") && told.contains("Retrying"), "{told}");
    browser.until("#liveness", "no connection").await;
    browser.until("#verdict", "Last known: All is well.").await;
    browser.picture("lost").await;

    cluster.put_back(0).await;
    browser.until("#liveness", "live").await;
    browser.until("#announcement", "node0 responds again.").await;
    browser.until("#verdict", "All is well").await;
    assert_eq!(browser.texts("#lost").await, [""], "it is not shown");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn page_shows_the_voters_writes_without_quorum_and_different_settings() {
    let browser = Browser::start().await;
    let (mut cluster, ports) = cluster(&[ORDERED]).await;
    browser.open(&cluster.nodes[0], "/").await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    browser
        .until(
            "#ordered",
            &format!("Databases 0 and 2 are ordered (writes don't require a quorum). The primary is node{primary}."),
        )
        .await;
    browser.until("#ordered", ": node0, node1 and node2.").await;
    browser.until("[aria-labelledby=nodes-title] th", "primary").await;
    browser.until("#verdict", "All is well.").await;

    split(&cluster).await;
    for node in [0, 2] {
        assert_eq!(Client::connect(ports[node]).call("INCR id"), 1);
    }
    browser.until("[data-key=unreachable]", "node2").await;
    browser.picture("apart").await;
    cluster.heal();
    browser.until_unfolded("[data-key=concurrent-ordered-writes] a.key[href='#/keys?key=id']", "id").await;

    cluster.nodes[2].crash();
    cluster.nodes[2] = cluster.launches[2].clone().with(ORDERED.0, "none").start_ready().await;
    browser.until("[data-key=settings-differ]", "node2").await;
    browser.pictures("ordered").await;

    Client::connect(ports[0]).call("SET id 5");
    browser.open(&cluster.nodes[0], "/#/keys?key=id").await;
    browser.until(".held", "written by the primary at ").await;
    browser.click("a.dot", "ordered.").await;
    browser.until(".facts", "ordered by").await;
    assert!(!browser.text().await.contains("node4294967295"));
    browser.picture("ordered-write").await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn nodes_show_their_release_requests_memory_and_free_disk() {
    let browser = Browser::start().await;
    let (cluster, ports) = cluster(&[]).await;
    let cell = |column: &str| format!("[aria-labelledby=nodes-title] tr[data-key='1'] td[data-label='{column}']");
    browser.open(&cluster.nodes[0], "/").await;
    browser.until(&cell("Release"), env!("CARGO_PKG_VERSION")).await;
    browser.until(&cell("Memory"), "iB of ").await;
    browser.until(&cell("Free disk"), "B").await;

    let rate = async || browser.texts(&cell("Requests/s")).await.concat().replace(',', "").parse::<f64>().ok();
    let is_idle = async || (rate().await? == 0.0).then_some(());
    until(is_idle, async || browser.text().await).await;
    let is_busy = async || {
        Client::connect(ports[1]).call("GET a; GET b");
        (rate().await? > 0.0).then_some(())
    };
    until(is_busy, async || browser.text().await).await;
    // The curve leaves the bottom of the chart.
    let is_plotted = async || {
        Client::connect(ports[1]).call("GET a");
        let height = r#"return document.querySelector('.chart [data-key="1"] .curve').getBBox().height"#;
        (browser.run(height, &[]).await.as_f64()? > 0.0).then_some(())
    };
    until(is_plotted, async || browser.text().await).await;
    browser.until("[data-key='Requests per second']", "on 3 nodes").await;
    assert!(!browser.text().await.contains("primary"), "no database is ordered");
    browser.pictures("usage").await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn caches_show_their_size_hits_and_evictions() {
    let browser = Browser::start().await;
    let (cluster, ports) = cluster(&[caches::CACHE, ("CAUSEWAY_REDIS_CACHE_MAX_BYTES", "64MiB")]).await;
    caches::connect(ports[0]).call("SET a 1; MGET a a a b");
    browser.open(&cluster.nodes[0], "/").await;
    let shown = browser.until("#nodes [data-label=Cache]", "% of 4").await;
    assert!(shown.contains("75") && shown.contains("0 keys evicted"), "{shown}");
    assert!(shown.contains("database 1") && shown.contains(" of 64 MiB"), "{shown}");
    assert_eq!(browser.texts("#nodes [data-label=Cache]").await.len(), 3);
    browser.pictures("caches").await;
    browser.assert_no_errors().await;
}
