//! Nodes that push to a node without being in its list: it refuses removed ones and accepts unknown ones.

use std::collections::BTreeSet;

use causeway_protocol::format::message;
use causeway_protocol::format::report::{self, ReportRequest};
use causeway_replication::REPORT_CALL;
use causeway_testkit::{Answer, Api, Config, Group, ask, send, until};
use reqwest::Method;
use serde_json::json;

/// Asks a node for its node report, in the name of node `from`.
async fn asked_by(api: &Api, from: u32) -> Answer {
    let question = ReportRequest { cluster: "causeway".to_owned(), to: None, about: None, from: Some(from) };
    let request = api.request(Method::POST, REPORT_CALL).header("content-type", message::CONTENT_TYPE);
    send(request.body(report::encode_request(&question))).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_node_is_refused_and_its_earlier_writes_survive() {
    let mut group = Group::start(&[0, 1, 2]).await;
    group.api(2).set("drained", "value").await;
    assert!(ask(group.port(2), &["drain", "--wait", "30"]).printed().contains("node 2 is drained"));
    group.run(0, &Config::without(&[0, 1], &[2])).await;
    assert_eq!(group.api(0).read("drained").await.as_deref(), Some("value"));
    let answer = asked_by(group.api(0), 2).await;
    assert_eq!((answer.status, &*answer.body), (403, "node 0 names this node as removed"));
    assert_eq!(asked_by(group.api(0), 1).await.status, 200);
    // node2 still runs, and takes writes again.
    assert_eq!(ask(group.port(2), &["drain", "--undo"]).printed(), "node 2 takes writes\n");
    group.api(2).set("late", "value").await;
    group.api(0).until_reads("late", "value").await;

    let node2 = group.api(2).clone();
    let refusals = "causeway_pushes_total{outcome=\"removed\",peer=\"node0\"}";
    node2.until_metric(refusals, |count| count >= 5.0).await;
    node2.until_peer(0, |peer| peer["why"] == "node 0 names this node as removed").await;
    let log = group.log(2);
    assert_eq!(log.matches("it refuses this node's writes").count(), 1, "{log}");
    let status = ask(group.port(2), &["status"]).printed();
    assert!(status.contains("node 0 names this node as removed"), "{status}");

    // If both other nodes name node2 as removed, its writes reach nobody.
    group.run(1, &Config::without(&[0, 1], &[2])).await;
    node2.until_peer(1, |peer| peer["why"] == "node 1 names this node as removed").await;
    group.api(2).set("alone", "value").await;
    let run = ask(group.port(2), &["drain", "--wait", "1"]).failed(1);
    assert!(run.contains("node 0 (") && run.contains("lacks 1 op ") && run.contains("names this node"), "{run}");
    let kept = ["drained", "late"].map(str::to_owned).into();
    group.stop(2).await;
    group.until_equal(&kept).await;
    assert_eq!(group.api(0).read("alone").await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn unlisted_node_is_accepted_and_reported() {
    let mut group = Group::start(&[0, 1, 2]).await;
    group.api(0).set("old", "value").await;
    group.run(3, &Config::of(&[0, 1, 2, 3])).await;
    group.api(3).set("new", "value").await;
    for id in 0..3 {
        group.api(id).until_reads("new", "value").await;
    }
    let status = group.api(0).status().await;
    assert_eq!((&status["unknown_members"][0]["node"], &status["members"]), (&json!(3), &json!(3)), "{status}");
    assert_eq!(group.api(0).metric("causeway_unknown_members").await, Some(1.0));
    let run = ask(group.port(0), &["members"]);
    assert_eq!(run.code, Some(1), "{run:?}");
    assert!(run.out.contains("3, and nobody lists it") && run.err.contains("the nodes disagree"), "{run:?}");
    // node3 pushes repeatedly, but node0 logs that only once.
    group.api(3).until_metric("causeway_pushes_total{outcome=\"ok\",peer=\"node0\"}", |count| count >= 5.0).await;
    assert_eq!(group.log(0).matches("node 3 pushes to this node and is not in its CAUSEWAY_PEERS").count(), 1);
    assert_eq!(group.api(3).read("old").await, None, "nobody has it in his list yet");

    // If one node lists node3, node3 receives everything.
    group.run(1, &Config::of(&[0, 1, 2, 3])).await;
    group.until_equal(&BTreeSet::from(["old".to_owned(), "new".to_owned()])).await;
    let port = group.port(1);
    let told =
        async || ask(port, &["members"]).out.contains("nodes 0 and 2 do not list 3, nodes 1 and 3 do").then_some(());
    until(told, async || ask(port, &["members"]).out).await;
    for id in [0, 2] {
        group.run(id, &Config::of(&[0, 1, 2, 3])).await;
    }
    let agreed = async || (ask(port, &["members"]).code == Some(0)).then_some(());
    until(agreed, async || ask(port, &["members"]).out).await;
    assert_eq!(group.api(0).status().await["unknown_members"], json!([]));
}
