//! What clients see when the primary goes.

use causeway_testkit::redis::encode;
use causeway_testkit::redis::ordered::{ALL, OrderedNodes};
use causeway_testkit::until;
use rustix::process::Signal;

#[tokio::test(flavor = "multi_thread")]
async fn node_that_stops_still_takes_the_ops_that_its_clients_wait_for() {
    let mut nodes = OrderedNodes::linked(&[ALL]).await;
    let [stopping, other] = nodes.followers;
    let (mut client, mut reader) = (nodes.follower(), nodes.client(nodes.primary));
    nodes.cluster.links[&(nodes.primary, stopping)].cut();
    nodes.cluster.links[&(other, stopping)].cut();
    client.send(&encode("SET a 1"));
    until(async || (reader.call("GET a") == "1").then_some(()), async || "the write has not run".into()).await;
    let process = &nodes.cluster.nodes[stopping];
    process.signal(Signal::TERM);
    until(async || process.log().find("stopping"), async || process.log()).await;
    nodes.cluster.heal();
    assert_eq!(client.reply(), "+OK");
    assert!(nodes.cluster.nodes[stopping].ended().await.success());
}
