//! A state transfer carries binary values, expiries and counters, and merges them with those of the receiver.

use causeway_testkit::redis::SHORT_LOG_BYTES;
use causeway_testkit::{Clocks, Cluster};
use serde_json::json;

use super::Written;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn bytes_expiries_and_counters_of_both_sides_are_merged() {
    let clocks = Clocks::install();
    let mut cluster = Cluster::linked_with(|node, launch| {
        clocks.attach(node, launch).with("CAUSEWAY_LOG_MAX_BYTES", &SHORT_LOG_BYTES.to_string())
    })
    .await;
    cluster.until_acknowledged().await;
    let (sender, receiver) = (cluster.api(0), cluster.api(2));
    sender.write(json!({"values": {"here": "ann", "there": "bob", "logged-out": "eve"}, "ttl": 3_600})).await;
    sender.write(json!({"add": {"visits": 1}})).await;
    receiver.write(json!({"add": {"visits": 10}})).await;
    cluster.until_converged().await;

    cluster.cut_off(2);
    Written::default().many(sender, "meanwhile", 28).await;
    sender.write(json!({"values": {"logged-out": null}, "base64": {"bytes": "/wD+"}, "add": {"visits": 100}})).await;
    sender.write(json!({"values": {"short": "joe"}, "add": {"rate": 1}, "ttl": 3_600})).await;
    sender.write(json!({"touch": ["here"], "ttl": null})).await;
    let renewal = receiver.write(json!({"touch": ["there", "logged-out"], "ttl": 86_400})).await;
    receiver.write(json!({"add": {"visits": 1_000}})).await;
    cluster.api(1).until_reads("short", "joe").await;
    for node in &cluster.nodes[..2] {
        node.api.until_trimmed(SHORT_LOG_BYTES).await;
    }
    cluster.heal();
    receiver.until_metric("causeway_state_transfer_adoptions_total", |transfers| transfers > 0.0).await;
    cluster.until_converged().await;
    cluster.restart(2).await;

    for api in cluster.nodes.iter().map(|node| &node.api) {
        assert_eq!(api.read("visits").await.as_deref(), Some("1111"));
        assert_eq!(api.read("logged-out").await, None);
        assert_eq!(api.get("/read?key=bytes&resolve=all&values=base64").await.json()["siblings"][0]["base64"], "/wD+");
        for (key, expires) in [("here", None), ("there", renewal.header("causeway-expires"))] {
            let answer = api.get(&format!("/keys/{key}")).await;
            assert_eq!((answer.status, answer.header("causeway-expires")), (200, expires), "{key}");
        }
    }

    // Drained nodes remove nothing, so the receiver must find `short` and `rate` in the state that it got.
    for node in &cluster.nodes[..2] {
        node.drain();
    }
    clocks.set_all(3 * 3_600);
    cluster.api(2).until_metric("causeway_expired_keys_total", |removed| removed == 2.0).await;
    cluster.until_converged().await;
    assert_eq!(cluster.api(2).status().await["keys"], 28 + 4);
}
