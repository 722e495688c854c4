//! The page loses its node, and finds it again.

use causeway_testkit::Cluster;
use rustix::process::Signal;

use super::driver::Browser;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn page_reports_lost_node_and_reconnects() {
    let browser = Browser::start().await;
    let mut cluster = Cluster::mesh().await;
    browser.open(&cluster.nodes[0], "/").await;
    browser.until("#verdict", "All is well").await;
    // The stopped node accepts connections and does not answer.
    cluster.nodes[0].signal(Signal::STOP);
    browser.until("#lost", "This page has lost node0.").await;
    cluster.nodes[0].signal(Signal::CONT);
    browser.until("#announcement", "node0 answers again.").await;
    browser.click("#announcement button", "OK").await;
    browser.until("#verdict", "All is well").await;

    cluster.nodes.remove(0).kill();
    let told = browser.until("#lost", "This page has lost node0.").await;
    assert!(told.contains("It has not answered since ") && told.contains("Trying again"), "{told}");
    browser.until("#liveness", "no connection").await;
    browser.until("#verdict", "Last known: All is well.").await;
    browser.picture("lost").await;

    let node0 = cluster.launches[0].start_ready().await;
    cluster.nodes.insert(0, node0);
    browser.until("#liveness", "live").await;
    browser.until("#announcement", "node0 answers again.").await;
    browser.until("#verdict", "All is well").await;
    assert_eq!(browser.texts("#lost").await, [""], "it is not shown");
}
