//! Siblings: how they arise, how reads show them, and how clients resolve them.

use causeway_http::{HttpOptions, Resolve, router};
use causeway_testkit::{Api, send_ok};
use serde_json::json;

use crate::local::{Cluster, LONG_WAIT, Node, Setup, spawn_server};

/// Returns two connected nodes that both wrote `key` during a partition.
async fn conflict() -> Cluster {
    let cluster = Cluster::of(2).await;
    cluster.link(0, 1, false);
    let left = cluster.nodes[0].put("key", "left").await;
    let right = cluster.nodes[1].put("key", "right").await;
    cluster.heal(&[left, right]).await;
    cluster
}

#[tokio::test]
async fn healed_partition_shows_siblings_in_arrival_order() {
    let cluster = conflict().await;
    for (node, shown, other) in [(0, "right", "left"), (1, "left", "right")] {
        let reply = cluster.nodes[node].get("/read?key=key").await;
        assert_eq!((&*reply.body, reply.header("causeway-siblings")), (shown, Some("2")));
        assert_eq!(cluster.nodes[node].siblings("key").await, [shown, other]);
    }
}

#[tokio::test]
async fn newest_sibling_is_equal_on_all_nodes() {
    let cluster = conflict().await;
    let mut shown = Vec::new();
    for node in &cluster.nodes {
        let reply = node.get("/read?key=key&resolve=newest").await;
        assert_eq!(reply.header("causeway-siblings"), Some("2"));
        // In JSON, the newest sibling comes first.
        let view = node.get_with("/read?key=key&resolve=newest", &[("Accept", "application/json")]).await.json();
        assert_eq!(view["siblings"][0]["value"], reply.body);
        shown.push(reply.body);
    }
    assert_eq!(shown[0], shown[1]);
}

#[tokio::test]
async fn many_keys_resolve_as_one_does() {
    let cluster = conflict().await;
    for node in &cluster.nodes {
        for resolve in ["arrival", "newest"] {
            let one = node.get(&format!("/read?key=key&resolve={resolve}")).await.body;
            let many = node.read_many(&format!("?resolve={resolve}"), json!(["key"])).await.json();
            assert_eq!(many["values"]["key"], one);
        }
    }
}

#[tokio::test]
async fn default_resolution_can_be_newest() {
    let cluster = conflict().await;
    let newest = cluster.nodes[0].get("/read?key=key&resolve=newest").await.body;
    for node in &cluster.nodes {
        let router = router(
            node.handle.clone(),
            node.inspector.clone(),
            HttpOptions { resolve: Resolve::Newest, ..HttpOptions::default() },
        );
        let api = Api::new(spawn_server(router).await);
        assert_eq!(api.get("/read?key=key").await.body, newest);
        assert_eq!(send_ok(api.read_many("", ["key"])).await.json()["values"]["key"], newest);
        let shown = api.get("/read?key=key&resolve=arrival").await.body;
        assert_eq!(shown, node.get("/read?key=key").await.body, "it can still be asked for");
    }
}

#[tokio::test]
async fn write_with_read_context_resolves_siblings_everywhere() {
    let cluster = conflict().await;
    let seen = cluster.nodes[0].get("/read?key=key").await.context();
    let reply = cluster.nodes[0].set("", json!({"key": "settled"}), &[("Causal-Context", &seen)]).await;
    assert_eq!(reply.status, 200);
    cluster.all_reach(&reply.context()).await;
    for node in &cluster.nodes {
        assert_eq!(node.siblings("key").await, ["settled"]);
    }
}

#[tokio::test]
async fn write_without_context_replaces_all_local_siblings() {
    let cluster = conflict().await;
    let context = cluster.nodes[1].put("key", "plain").await;
    cluster.all_reach(&context).await;
    for node in &cluster.nodes {
        assert_eq!(node.siblings("key").await, ["plain"]);
    }
}

#[tokio::test]
async fn context_limits_replacement_unless_replaces_is_held() {
    let node = Node::alone(Setup::default()).await;
    let nothing = node.get("/read?key=key").await.context();
    node.put("key", "unseen").await;
    let with_nothing = [("Causal-Context", &*nothing)];
    node.set("", json!({"key": "beside"}), &with_nothing).await;
    assert_eq!(node.siblings("key").await, ["beside", "unseen"]);
    node.set("?replaces=seen", json!({"key": "also beside"}), &with_nothing).await;
    assert_eq!(node.siblings("key").await, ["also beside", "beside", "unseen"]);
    node.set("?replaces=held", json!({"key": "all gone"}), &with_nothing).await;
    assert_eq!(node.siblings("key").await, ["all gone"]);
}

/// A client that always sends the context of its last write never creates several siblings, and never replaces values
/// that it did not see.
#[tokio::test]
async fn write_context_covers_no_unseen_values() {
    let node = Node::alone(Setup::default()).await;
    let mut mine = node.get("/read?key=key").await.context();
    node.put("key", "someone else's").await;
    for turn in 0..20 {
        let reply = node.set("", json!({"key": format!("mine {turn}")}), &[("Causal-Context", &mine)]).await;
        assert_eq!(reply.status, 200);
        mine = reply.context();
    }
    assert_eq!(node.siblings("key").await, ["mine 19", "someone else's"]);
}

#[tokio::test]
async fn delete_affects_only_seen_values() {
    let node = Node::alone(Setup::default()).await;
    node.put("key", "seen").await;
    let seen = node.get("/read?key=key").await.context();
    let nothing_more = [("Causal-Context", &*seen)];
    node.set("", json!({"key": "beside"}), &[("Causal-Context", &*seen)]).await;
    assert_eq!(node.siblings("key").await, ["beside"], "it replaced what was seen");
    node.set("", json!({"key": null}), &nothing_more).await;
    assert_eq!(node.siblings("key").await, ["beside"], "the delete did not know of it");
    node.set("", json!({"key": null}), &[]).await;
    assert_eq!(node.siblings("key").await, Vec::<String>::new());
}

#[tokio::test]
async fn sibling_limit_refuses_writes_until_resolved() {
    let node = Node::alone(Setup { max_siblings: 2, ..Setup::default() }).await;
    let nothing = node.get("/read?key=key").await.context();
    let with_nothing = [("Causal-Context", &*nothing)];
    for value in ["one", "two"] {
        assert_eq!(node.set("", json!({"key": value}), &with_nothing).await.status, 200);
    }
    let reply = node.set("", json!({"key": "three"}), &with_nothing).await;
    reply.assert_problem(409, "too-many-siblings");
    let problem = reply.json();
    assert_eq!((&problem["key"], &problem["siblings"], &problem["limit"]), (&json!("key"), &json!(2), &json!(2)));
    assert_eq!(node.siblings("key").await, ["two", "one"]);

    let seen = node.get("/read?key=key").await.context();
    assert_eq!(node.set("", json!({"key": "settled"}), &[("Causal-Context", &seen)]).await.status, 200);
    assert_eq!(node.siblings("key").await, ["settled"]);
}

#[tokio::test]
async fn oversized_view_counts_omitted_siblings() {
    let node = Node::alone_with(|setup| setup.http.limits.answer_bytes = 25).await;
    let nothing = node.get("/read?key=key").await.context();
    for letter in ["a", "b", "c", "d"] {
        node.set("", json!({"key": letter.repeat(10)}), &[("Causal-Context", &nothing)]).await;
    }
    let view = node.get("/read?key=key&resolve=all").await.json();
    let values: Vec<_> = view["siblings"].as_array().unwrap().iter().map(|sibling| &sibling["value"]).collect();
    assert_eq!(values, ["dddddddddd", "cccccccccc"]);
    assert_eq!(view["left_out"], 2);
    // The first value is always included, however large it is.
    node.put("large", &"x".repeat(1000)).await;
    assert_eq!(node.siblings("large").await, ["x".repeat(1000)]);
}

#[tokio::test]
async fn arrival_order_survives_a_restart() {
    let node = Node::alone(Setup::default()).await;
    let nothing = node.get("/read?key=key").await.context();
    for value in ["first", "second", "third"] {
        node.set("", json!({"key": value}), &[("Causal-Context", &nothing)]).await;
    }
    let before = node.get("/read?key=key&resolve=all").await.json()["siblings"].clone();
    let node = Node::on(node.stop().await, 0, 1, Setup::default()).await;
    assert_eq!(node.get("/read?key=key").await.body, "third");
    assert_eq!(node.get("/read?key=key&resolve=all").await.json()["siblings"], before);
}

#[tokio::test]
async fn acknowledgements_are_waited_for_as_long_as_asked() {
    let cluster = Cluster::of(3).await;
    let node = &cluster.nodes[0];
    let reply = node.set("?acks=all", json!({"key": "everywhere"}), &[LONG_WAIT]).await;
    assert_eq!((reply.status, &reply.json()["durable_on"]), (200, &json!([0, 1, 2])));

    cluster.link(0, 2, false);
    cluster.link(1, 2, false);
    let reply = node.set("?acks=majority", json!({"key": "on two"}), &[LONG_WAIT]).await;
    assert_eq!((reply.status, &reply.json()["durable_on"]), (200, &json!([0, 1])));
    let reply = node.set("?acks=2", json!({"key": "on two"}), &[LONG_WAIT]).await;
    assert_eq!((reply.status, &reply.json()["durable_on"]), (200, &json!([0, 1])));

    // The node answers when the time is up, and continues to replicate.
    let reply = node.set("?acks=all", json!({"key": "late"}), &[("Prefer", "wait=0.3")]).await;
    assert_eq!(reply.status, 202);
    assert_eq!(reply.json()["durable_on"].as_array().unwrap()[0], 0);
    assert!(reply.json()["durable_on"].as_array().unwrap().len() < 3);
    assert_eq!(reply.json()["context"], reply.context());
    assert_eq!(node.get("/read?key=key").await.body, "late");
    cluster.link(0, 2, true);
    cluster.all_reach(&reply.context()).await;
    assert_eq!(cluster.nodes[2].get("/read?key=key").await.body, "late");

    let reply = node.set("?acks=4", json!({"key": "nowhere"}), &[]).await;
    reply.assert_problem(422, "too-many-acks");
    assert_eq!(reply.json()["limit"], 3);
}
