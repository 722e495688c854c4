//! What `WAIT` and `WAITAOF` cover.

use causeway_testkit::redis::ordered::OrderedNodes;
use causeway_testkit::redis::{Client, RedisNode, caches, cluster};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn wait_covers_what_a_write_has_read() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut first, mut second] = [ports[0]; 2].map(Client::connect);
    second.expect("SET k 1; WAIT 2 0", json!(["+OK", 2]));
    cluster.isolate(0);
    first.call("DEL k");
    second.expect("GET k; WAIT 2 0", json!([null, 2]));
    second.expect("DEL k; WAIT 1 50; WAITAOF 1 1 50", json!([0, 0, [1, 0]]));
    cluster.heal();
    second.expect("WAIT 2 0; WAITAOF 1 2 0", json!([2, [1, 2]]));
    assert_eq!(Client::connect(ports[1]).call("EXISTS k"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn waits_count_the_disks_with_a_forwarded_write() {
    let mut nodes = OrderedNodes::start(&[]).await;
    let mut client = nodes.follower();
    client.expect("SET k 1; WAIT 2 0; DEL none; WAITAOF 1 2 0", json!(["+OK", 2, 0, [1, 2]]));
    nodes.cluster.nodes[nodes.followers[1]].crash();
    client.expect("SET k 2; WAIT 1 0; WAIT 2 50", json!(["+OK", 1, 1]));
}

#[tokio::test]
async fn waitaof_waits_until_a_write_to_a_cache_is_on_the_disk() {
    let node = RedisNode::start(&[caches::CACHE]).await;
    let mut client = caches::connect(node.port);
    for _ in 0..20 {
        client.expect("SET k 1; WAITAOF 1 0 0", json!(["+OK", [1, 0]]));
    }
    assert_eq!(client.call("MULTI; SET k 2; WAITAOF 1 0 0; EXEC"), json!(["+OK", [0, 0]]));
}
