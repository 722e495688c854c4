//! What a node reports during a partition: the cluster, acknowledgements of writes, waiting ops, and conflicts.

use std::collections::BTreeSet;

use causeway_testkit::{Cluster, send_ok};
use serde_json::{Value, json};

use crate::local::Node;

fn node(cluster: &Value, id: usize) -> &Value {
    &cluster["nodes"][id]
}

fn link(cluster: &Value, from: usize, to: u32) -> &Value {
    let links = node(cluster, from)["facts"]["links"].as_array().unwrap();
    links.iter().find(|link| link["to"] == to).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_healthy_cluster_is_seen_from_every_node() {
    let cluster = Cluster::linked().await;
    cluster.api(0).set("k", "v").await;
    cluster.until_equal(1).await;
    for api in [0, 1, 2].map(|id| cluster.api(id)) {
        let all_well = |seen: &Value| {
            (0..3).all(|id| {
                let facts = &node(seen, id)["facts"];
                let links = facts["links"].as_array().cloned().unwrap_or_default();
                facts["keys"] == 1 && links.len() == 2 && links.iter().all(|link| link["up_to_date"] == true)
            })
        };
        let seen = api.until_shows("/cluster", all_well).await;
        assert_eq!(seen["nodes"].as_array().unwrap().len(), 3);
        assert_eq!(seen["nodes"].as_array().unwrap().iter().filter(|node| node["self"] == true).count(), 1);
    }
    let latency = cluster.api(0).until_shows("/latency", |body| {
        body["peers"].as_array().is_some_and(|peers| peers.iter().all(|peer| peer["points"][0]["ops"] == 1))
    });
    assert_eq!(latency.await["step_ms"], 5000);
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_shows_backlog_and_heal_preview() {
    let cluster = Cluster::linked().await;
    cluster.api(0).set("before", "v").await;
    cluster.until_equal(1).await;
    cluster.api(0).until_shows("/cluster", |seen| node(seen, 2)["facts"]["keys"] == 1).await;
    cluster.isolate(2);
    let dot = cluster.api(0).set("during", "v").await.dot();
    cluster.api(0).set("during", "again").await;
    cluster.api(2).set("during", "there").await;

    let is_behind = |link: &Value| !link["away_since"].is_null() && link["ops_to_ship"] == 2;
    let seen = cluster.api(0).until_shows("/cluster", |seen| is_behind(link(seen, 0, 2))).await;
    assert!(link(&seen, 0, 2)["why"].is_string(), "{seen}");
    assert!(link(&seen, 0, 1)["away_since"].is_null(), "{seen}");
    assert!(!link(&seen, 0, 2)["oldest_waiting"].is_null() && link(&seen, 0, 2)["bytes_to_ship"].as_u64().unwrap() > 0);
    let seen = cluster.api(0).until_shows("/cluster", |seen| node(seen, 2)["age_ms"].as_u64() > Some(1_000)).await;
    assert_eq!(node(&seen, 2)["facts"]["keys"], 1, "what it told last, and how old that is");

    let pending = cluster.api(0).get("/pending?peer=2").await.json();
    assert_eq!((&pending["ops"], &pending["keys"][0]["key"]), (&json!(2), &json!("during")));
    assert_eq!(pending["keys"].as_array().unwrap().len(), 1);

    let path = format!("/writes/{dot}");
    let receipt = cluster.api(1).until_shows(&path, |receipt| node(receipt, 1)["has"] == true).await;
    assert_eq!((&receipt["node"], &receipt["keys"]), (&json!(0), &json!(["during"])));
    assert!(node(&receipt, 0)["visible_at"].is_string() && node(&receipt, 1)["visible_at"].is_string(), "{receipt}");
    assert_eq!((&node(&receipt, 2)["has"], &node(&receipt, 2)["blocked_by"]["kind"]), (&json!(false), &json!("away")));

    cluster.heal();
    cluster.until_equal(4).await;
    let receipt = cluster.api(1).until_shows(&path, |receipt| node(receipt, 2)["visible_at"].is_string()).await;
    assert!(node(&receipt, 2)["blocked_by"].is_null());
    for id in 0..3 {
        let conflicts = cluster.api(id).get("/conflicts").await.json();
        assert_eq!(conflicts["keys"].as_array().unwrap().len(), 1, "{conflicts}");
        assert_eq!((&conflicts["keys"][0]["key"], &conflicts["next"]), (&json!("during"), &Value::Null));
        assert_eq!(conflicts["keys"][0]["siblings"].as_array().unwrap().len(), 2);
    }
    // A write with the context of that answer resolves the conflict on all nodes.
    let seen = cluster.api(1).get("/conflicts").await;
    let write = cluster.api(1).patch("?acks=all", &json!({"during": "settled"}));
    send_ok(write.header("causal-context", seen.header("causal-context").unwrap())).await;
    for id in 0..3 {
        assert_eq!(cluster.api(id).get("/conflicts").await.json()["keys"], json!([]));
    }
}

#[tokio::test]
async fn a_receipt_names_keys_of_any_length() {
    let node = Node::alone_with(|setup| setup.http.limits.key_bytes = 4096).await;
    let keys = ["a", "b"].map(|end| "k".repeat(2000) + end);
    let write = node.set("", json!({&keys[0]: "v", &keys[1]: "v"}), &[]).await.json();
    let receipt = node.get(&format!("/writes/{}", write["dot"].as_str().unwrap())).await.json();
    let named: BTreeSet<&str> = receipt["keys"].as_array().unwrap().iter().map(|key| key.as_str().unwrap()).collect();
    assert_eq!(named, keys.iter().map(String::as_str).collect());
}

#[tokio::test]
async fn full_last_conflict_page_has_no_next() {
    let node = Node::alone_with(|setup| setup.http.limits.answer_bytes = 100).await;
    let empty = node.get("/read?key=k").await.context();
    for value in ["a", "b"] {
        node.set("", json!({"k": value.repeat(60)}), &[("causal-context", &empty)]).await;
    }
    let page = node.get("/conflicts").await.json();
    assert_eq!((&page["keys"][0]["left_out"], &page["next"]), (&json!(1), &Value::Null));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_way_cut_is_reported_per_direction() {
    let cluster = Cluster::linked().await;
    cluster.until_equal(0).await;
    cluster.links[&(0, 1)].cut();
    let one_way = |seen: &Value| !link(seen, 0, 1)["away_since"].is_null() && link(seen, 1, 0)["away_since"].is_null();
    // node2 receives the node reports of both.
    let has_all_reports = |seen: &Value| (0..3).all(|id| node(seen, id)["facts"].is_object());
    cluster.api(2).until_shows("/cluster", |seen| has_all_reports(seen) && one_way(seen)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn receipt_lookup_lists_unreachable_nodes() {
    let cluster = Cluster::linked().await;
    cluster.api(0).set("before", "v").await;
    cluster.until_equal(1).await;
    cluster.isolate(2);
    let dot = cluster.api(0).set("during", "v").await.dot();
    let answer = cluster.api(2).get(&format!("/writes/{dot}")).await;
    assert_eq!((answer.status, &answer.json()["type"]), (404, &json!("/problems/unknown-write")));
    assert_eq!(answer.json()["not_asked"].as_array().unwrap().len(), 2, "{}", answer.body);
    cluster.heal();
    cluster.api(2).until_shows(&format!("/writes/{dot}"), |receipt| node(receipt, 2)["has"] == true).await;
    let (origin, _) = dot.rsplit_once('.').unwrap();
    let answer = cluster.api(2).get(&format!("/writes/{origin}.999")).await;
    assert_eq!((answer.status, &answer.json()["not_asked"]), (404, &json!([])), "{}", answer.body);
}
