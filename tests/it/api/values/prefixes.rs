//! Lists of values, and deletes of prefixes.

use serde_json::{Value, json};

use super::{delete, patch, write_expired};
use crate::local::{Node, Setup};

/// Follows `next`, and returns the keys of each page, separated by blanks.
async fn pages(node: &Node, path: &str) -> Vec<String> {
    let (mut pages, mut after) = (Vec::new(), String::new());
    loop {
        let page = node.get(&format!("{path}{after}")).await.json();
        let keys: Vec<_> = page["keys"].as_array().unwrap().iter().map(|key| key["key"].as_str().unwrap()).collect();
        pages.push(keys.join(" "));
        assert!(pages.len() < 10, "{pages:?}");
        let Some(next) = page["next"].as_str() else { return pages };
        after = format!("&after={next}");
    }
}

/// Deletes the prefix `p/` once. Returns `deleted` and `more`.
async fn delete_some(node: &Node, headers: &[(&str, &str)]) -> (u64, bool) {
    let answer = delete(node, "/keys?prefix=p/", headers).await.json();
    (answer["deleted"].as_u64().unwrap(), answer["more"].as_bool().unwrap())
}

#[tokio::test]
async fn a_list_has_values_of_every_kind_on_request() {
    let node = Node::alone(Setup::default()).await;
    patch(&node, json!({"values": {"a": "hi"}, "base64": {"b": "/w=="}}), &[]).await;
    let added = patch(&node, json!({"add": {"c": 7}, "ttl": 3600}), &[]).await;
    let expected = json!([
        {"key": "a", "siblings": 1, "value": "hi"},
        {"key": "b", "siblings": 1, "base64": "/w=="},
        {"key": "c", "siblings": 1, "value": "7", "counter": true, "expires_at": added.header("causeway-expires")},
    ]);
    assert_eq!(node.get("/keys?values=true&resolve=newest").await.json()["keys"], expected);
    assert_eq!(
        node.get("/keys?values=base64").await.json()["keys"][0],
        json!({"key": "a", "siblings": 1, "base64": "aGk="})
    );
    assert_eq!(node.get("/keys").await.json()["keys"][2], json!({"key": "c", "siblings": 1}));
}

#[tokio::test]
async fn pages_with_values_are_limited_in_bytes() {
    let node = Node::alone_with(|setup| setup.http.limits.answer_bytes = 4).await;
    node.set("", json!({"a": "12", "b": "34", "c": "too long", "d": "5"}), &[]).await;
    assert_eq!(pages(&node, "/keys?values=true").await, ["a b", "c", "d"]);
    assert_eq!(pages(&node, "/keys?values=false").await, ["a b c d"]);
}

#[tokio::test]
async fn pages_are_full_despite_expired_values_and_bytes() {
    let node = Node::alone(Setup::default()).await;
    let nothing = node.get("/keys").await.context();
    let beside = [("causal-context", &*nothing)];
    let expired: Value =
        (0..150).map(|index| format!("a{index}")).chain(["d".into(), "z".into()]).map(|key| (key, "v")).collect();
    for _ in 0..2 {
        patch(&node, json!({"base64": {"a": "/w==", "b": "/w=="}, "values": {"c": "v"}}), &beside).await;
        write_expired(&node, expired.clone(), &beside).await;
    }
    node.set("", json!({"d": "live"}), &beside).await;
    assert_eq!(pages(&node, "/keys?limit=2").await, ["a b", "c d"]);
    assert_eq!(pages(&node, "/conflicts?limit=2").await, ["a b", "c"]);
}

#[tokio::test]
async fn a_prefix_is_deleted_in_steps_with_its_expired_values() {
    let node = Node::alone_with(|setup| setup.http.limits.entries = 2).await;
    for key in ["p", "p/1", "p/2", "p/3", "q"] {
        node.put(key, "v").await;
    }
    write_expired(&node, json!({"p/4": "v"}), &[]).await;
    assert_eq!(delete_some(&node, &[]).await, (2, true));
    assert_eq!(delete_some(&node, &[]).await, (1, false));
    assert!(node.handle.snapshot().unwrap().siblings("p/4").unwrap().is_empty());
    assert_eq!(pages(&node, "/keys?").await, ["p q"]);
}

#[tokio::test]
async fn a_delete_with_a_context_spares_unseen_values_and_ends() {
    let node = Node::alone_with(|setup| setup.http.limits.entries = 2).await;
    let nothing = node.get("/keys").await.context();
    node.set("", json!({"p/1": "seen", "p/2": "seen"}), &[]).await;
    let context = node.put("p/3", "seen").await;
    node.set("", json!({"p/0": "unseen", "p/1": "unseen"}), &[("causal-context", &nothing)]).await;
    let seen = [("causal-context", &*context)];
    assert_eq!(delete_some(&node, &seen).await, (2, true));
    assert_eq!(delete_some(&node, &seen).await, (1, false));
    let unchanged = json!({"dot": null, "context": context, "durable_on": [], "deleted": 0, "more": false});
    assert_eq!(delete(&node, "/keys?prefix=p/", &seen).await.json(), unchanged);
    assert_eq!(node.siblings("p/1").await, ["unseen"]);
    assert_eq!(delete(&node, "/keys?prefix=p/&replaces=held", &seen).await.json()["deleted"], 2);
}

#[tokio::test]
async fn prefix_delete_respects_the_request_size_limit() {
    let node = Node::alone_with(|setup| setup.http.limits.request_bytes = 1000).await;
    for index in 0..3 {
        node.put(&format!("p/{index:0400}"), "v").await;
    }
    assert_eq!(delete_some(&node, &[]).await, (2, true));
}
