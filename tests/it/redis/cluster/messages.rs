//! A message travels in an op, so it has the guarantees, the limits and the trace of a write.

use causeway_testkit::otlp::{Collector, WHOLE};
use causeway_testkit::redis::{
    Client, RedisNode, SHORT_LOG, cluster, cluster_with, heal_by_state_transfer, next_message, until_newer, with_all,
};
use causeway_testkit::{Clocks, HANG_TIMEOUT};
use serde_json::json;

const LATE: &str = "causeway_late_messages_total";

fn subscriber(port: u16) -> Client {
    let mut client = Client::connect(port);
    client.call("SUBSCRIBE news");
    client
}

#[track_caller]
fn expect_heard(subscriber: &mut Client, payloads: &[&str]) {
    for payload in payloads {
        assert_eq!(next_message(subscriber), json!(["news", payload]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_outlasts_a_partition_and_a_restart_of_its_publisher() {
    let (mut cluster, ports) = cluster(&[]).await;
    let [mut near, mut far] = [ports[1], ports[2]].map(subscriber);
    cluster.isolate(2);
    Client::connect(ports[0]).call("PUBLISH news first; MULTI; SET row 7; PUBLISH news second; EXEC");
    expect_heard(&mut near, &["first", "second"]);
    let pending = cluster.api(0).get("/pending?peer=2").await.json();
    assert_eq!([&pending["messages"], &pending["keys"][0]["key"]], [&json!(2), &json!("row")]);
    let receipt = cluster.api(0).get(&format!("/writes/{}", pending["keys"][0]["dot"].as_str().unwrap())).await.json();
    assert!(receipt["messages"].as_u64() >= Some(1), "{receipt}");

    cluster.restart(0).await;
    let mut own = subscriber(ports[0]);
    cluster.heal();
    expect_heard(&mut far, &["first", "second"]);
    assert_eq!(Client::connect(ports[2]).call("GET row"), "7");
    Client::connect(ports[2]).call("PUBLISH news last");
    for subscriber in [&mut own, &mut near, &mut far] {
        expect_heard(subscriber, &["last"]);
    }
    assert_eq!(cluster.api(2).metric(LATE).await, Some(0.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_message_is_dropped_counted_and_traced() {
    let collector = Collector::bind("127.0.0.1:0").await;
    let settings = [("OTEL_EXPORTER_OTLP_ENDPOINT", &*collector.endpoint()), ("OTEL_BSP_SCHEDULE_DELAY", "50")];
    let age_ms = |node| if node == 2 { "1" } else { "60000" };
    let (cluster, ports) =
        cluster_with(|node, launch| with_all(launch, &settings).with("CAUSEWAY_MAX_MESSAGE_AGE_MS", age_ms(node)))
            .await;
    let ([mut here, _, mut there], [_, mut near, mut far]) = (ports.map(Client::connect), ports.map(subscriber));
    cluster.isolate(2);
    here.call("PUBLISH private-channel private-payload");
    here.call("MULTI; SET row 7; PUBLISH news a; PUBLISH news b; EXEC");
    expect_heard(&mut near, &["a", "b"]);
    until_newer(&mut there, &mut here).await;
    cluster.heal();
    cluster.api(2).until_metric(LATE, |late| late == 3.0).await;
    assert_eq!(far.next_reply(), None, "its subscribers learn of the gap");
    let mut far = subscriber(ports[2]);
    assert_eq!(there.call("PUBLISH news own; GET row"), "7");
    expect_heard(&mut far, &["own"]);

    let publish = collector.until(HANG_TIMEOUT, |spans| {
        spans.iter().find(|span| span.name == "PUBLISH" && span.service == "node0").cloned()
    });
    let trace = collector.until_trace_has(HANG_TIMEOUT, &publish.await.trace_id, &WHOLE[1..]).await;
    for (service, name) in &WHOLE[1..] {
        let span = trace.iter().find(|span| span.service == *service && span.name == *name).unwrap();
        assert_eq!(span.attributes["causeway.messages"], "1");
        assert_eq!(span.attributes.contains_key("causeway.late"), *service == "node2", "{span:?}");
    }
    assert!(!format!("{:?}", collector.spans()).contains("private"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn one_wrong_clock_makes_no_message_late() {
    let clocks = Clocks::install();
    let (cluster, ports) = cluster_with(|node, launch| clocks.attach(node, launch)).await;
    let mut subscribers = ports.map(subscriber);
    for seconds in [7_200, -7_200] {
        clocks.set(2, seconds);
        cluster.api(2).until_metric("causeway_clock_offset_seconds", |offset| offset / seconds as f64 > 0.9).await;
        for port in ports {
            Client::connect(port).call("PUBLISH news fresh");
            subscribers.iter_mut().for_each(|subscriber| expect_heard(subscriber, &["fresh"]));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_transfer_disconnects_the_subscribers_of_its_receiver() {
    let (cluster, ports) = cluster(&[SHORT_LOG]).await;
    let ([mut publisher, ..], [_, mut near, mut far]) = (ports.map(Client::connect), ports.map(subscriber));
    cluster.isolate(2);
    publisher.call("PUBLISH news missed");
    heal_by_state_transfer(&cluster).await;
    // A push that was under way during the cut may still bring the message.
    assert_eq!(std::iter::from_fn(|| far.next_reply()).find(|message| message[2] != "missed"), None);
    let mut far = subscriber(ports[2]);
    publisher.call("PUBLISH news later");
    expect_heard(&mut far, &["later"]);
    expect_heard(&mut near, &["missed", "later"]);
}

#[tokio::test]
async fn messages_count_towards_the_limits_of_an_op() {
    let limits = [("CAUSEWAY_MAX_KEY_BYTES", "4"), ("CAUSEWAY_MAX_VALUE_BYTES", "4"), ("CAUSEWAY_MAX_ENTRIES", "3")];
    let node = RedisNode::start(&limits).await;
    let (mut publisher, mut subscriber) = (node.client(), subscriber(node.port));
    publisher.expect_error("PUBLISH newer a", "CAUSEWAY_MAX_KEY_BYTES");
    publisher.expect_error("PUBLISH news large", "CAUSEWAY_MAX_VALUE_BYTES");
    publisher.expect_error("MULTI; MSET a 1 b 1; PUBLISH news a; PUBLISH news b; EXEC", "CAUSEWAY_MAX_ENTRIES");
    // A pipeline becomes several ops.
    publisher.call(&["PUBLISH news kept"; 10].join("; "));
    expect_heard(&mut subscriber, &["kept"; 10]);
    assert_eq!(publisher.call("DBSIZE"), 0);
}

#[tokio::test]
async fn a_watch_shows_only_the_keys_of_ops_with_messages() {
    let node = RedisNode::start(&[]).await;
    let mut events = node.process.api.events("/watch").await;
    events.expect("start").await;
    node.client().call("PUBLISH news private");
    node.client().call("MULTI; PUBLISH news private; SET row 7; EXEC");
    let change = events.expect("change").await;
    assert_eq!(change.json()["entries"][0]["key"], "row");
    assert!(!change.data.contains("private"));
}
