//! `causeway copy` between nodes. tests/system compares copies with a real Redis.

mod clusters;
mod streams;

use causeway_testkit::free_ports;
use causeway_testkit::redis::copy::{copy, copy_with, linked_cluster, url};
use causeway_testkit::redis::{Client, RedisNode, expect_everywhere};
use causeway_testkit::tokens::issue;
use serde_json::json;

use super::access::{client_with, node_with};

#[tokio::test]
async fn source_that_hides_keys_is_no_empty_source() {
    let narrow = issue(&["narrow", "--scope", "read,write", "--prefix", "db1/"]);
    let ((from, _file), to) = (node_with(&[&narrow]).await, RedisNode::start(&[]).await);
    client_with(&from, &narrow).call("SELECT 1; SET k v");
    let (from, to) = (format!("redis://:{}@127.0.0.1:{}", narrow.token, from.port), url(to.port));
    assert!(copy_with(&[&from, &to]).failed(3).contains("NOPERM"));
    assert!(copy_with(&[&format!("{from}/99"), &to]).failed(3).contains("out of range"));
    assert!(copy_with(&[&format!("{from}/1"), &to]).printed().starts_with("copied 1 key"));
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_within_one_cluster_needs_another_database() {
    let (cluster, ports) = linked_cluster().await;
    Client::connect(ports[0]).call("RPUSH list a b; SELECT 1; SET other v");
    assert!(copy(ports[0], ports[0]).failed(2).contains("hold the same data"));
    let [from, to] = [0, 1].map(|node| url(ports[node]));
    assert!(copy_with(&[&from, &format!("{to}/2")]).failed(2).contains("FROM must name one"));
    copy_with(&[&format!("{from}/0"), &format!("{to}/2")]).printed();
    let replies = json!([["list"], "+OK", ["list"], ["a", "b"]]);
    expect_everywhere(&cluster, ports, "KEYS *; SELECT 2; KEYS *; LRANGE list 0 -1", replies).await;

    cluster.nodes[1].drain();
    copy_with(&[&format!("{to}/0"), &format!("{from}/4")]).printed();
    assert!(copy_with(&[&format!("{from}/0"), &format!("{to}/3")]).failed(3).contains("READONLY"));
    assert!(copy(free_ports::<1>()[0], ports[0]).failed(3).contains("refused"));
    assert!(copy(cluster.launches[0].port, ports[0]).failed(3).contains("does not speak the Redis protocol"));
}
