//! Messages need this version on every node.

use causeway_testkit::redis::{Client, cluster_with, expect_everywhere, is_error};
use causeway_testkit::until;
use serde_json::json;

use crate::deploy::upgrade::extended::switch;
use crate::deploy::upgrade::{NODES, format_of, previous, until_newest_format};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.2.0"]
async fn publishing_is_refused_until_the_last_node_is_upgraded() {
    let previous = previous();
    let (mut cluster, ports) = cluster_with(|_, launch| launch.of(Some(&previous))).await;
    for node in 0..NODES - 1 {
        switch(&mut cluster, node, None).await;
    }
    cluster.until_acknowledged().await;
    let [mut publisher, mut subscriber] = [ports[0], ports[1]].map(Client::connect);
    subscriber.call("SUBSCRIBE news");
    // Node 0 may not have heard yet that node 1 is upgraded.
    let names_the_peer = async || publisher.pipeline("PUBLISH news a")[0].as_str()?.contains("node 2 at").then_some(());
    until(names_the_peer, async || "no refusal names node 2".into()).await;
    publisher.expect_error("MULTI; SET row 6; PUBLISH news b; EXEC", "messages need the new release");
    let replies = publisher.pipeline("INCR row; PUBLISH news c; INCR row");
    assert_eq!([&replies[0], &replies[2]], [1, 2]);
    expect_everywhere(&cluster, ports, "GET row", json!(["2"])).await;
    assert_eq!(format_of(&cluster.launches[0], 0), format_of(&cluster.launches[2], 2));

    switch(&mut cluster, 2, None).await;
    let mut last = Client::connect(ports[2]);
    last.call("SUBSCRIBE news");
    let works = async || publisher.pipeline("PUBLISH news d").pop().filter(|reply| !is_error(reply));
    until(works, async || "messages are still refused".into()).await;
    assert_eq!([subscriber.reply(), last.reply()], [(); 2].map(|()| json!(["message", "news", "d"])));
    // Release 0.2.0 can't read the message in the log, so it must refuse the directory.
    for node in [0, 2] {
        until_newest_format(&cluster.launches[node], node).await;
    }
}
