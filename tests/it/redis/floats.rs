//! Float increments of several nodes add up. The amounts are quarters, so their sums are exact.

use causeway_testkit::redis::{Client, cluster, expect_everywhere};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn float_increments_of_all_nodes_add_up() {
    let (mut cluster, ports) = cluster(&[]).await;
    Client::connect(ports[0]).call("SET set 10.5; INCRBY counted 10; HSET h set 10.5; HINCRBY h counted 10; WAIT 2 0");
    cluster.cut_off(0);
    cluster.cut_off(1);
    for (port, amount) in ports.into_iter().zip([0.25, -1.5, 4.0]) {
        let mut client = Client::connect(port);
        for name in ["new", "set", "counted"].repeat(2) {
            client.call(&format!("INCRBYFLOAT {name} {amount}; HINCRBYFLOAT h {name} {amount}"));
        }
    }
    let reads = "MGET new set counted; HMGET h new set counted";
    let sums = ["5.5", "16", "15.5"];
    expect_everywhere(&cluster, ports, reads, json!([sums, sums])).await;
    cluster.restart(1).await;
    expect_everywhere(&cluster, ports, reads, json!([sums, sums])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removal_takes_only_the_float_increments_that_it_saw() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut here, mut there, _] = ports.map(Client::connect);
    let increments = "INCRBYFLOAT deleted #; INCRBYFLOAT set #; HINCRBYFLOAT h deleted #; HINCRBYFLOAT h set #";
    there.call(&increments.replace('#', "100.5"));
    there.call("WAIT 2 0");
    cluster.cut_off(0);
    here.call("DEL deleted; SET set 7.5; HDEL h deleted; HSET h set 7.5");
    there.call(&increments.replace('#', "0.25"));
    let sums = ["0.25", "7.75"];
    expect_everywhere(&cluster, ports, "MGET deleted set; HMGET h deleted set", json!([sums, sums])).await;
}
