//! Tests of the HTTP API on nodes in this process, with real stores.

mod backup;
mod bad_input;
mod document;
mod draining;
mod faults;
mod fingerprint;
mod many;
mod repeats;
mod sessions;
mod siblings;
mod spans;
mod values;
mod watch;

use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use reqwest::Method;
use serde_json::{Value, json};

use crate::local::{Node, Setup, checked};

#[tokio::test]
async fn a_key_without_a_value_is_a_plain_404() {
    let node = Node::alone(Setup::default()).await;
    let reply = node.get("/read?key=key1").await;
    assert_eq!((reply.status, &*reply.body), (404, "key not found"));
    assert_eq!(reply.header("content-type"), Some("text/plain; charset=utf-8"));
    assert_eq!(reply.header("cache-control"), Some("no-store"));
    assert_eq!(reply.header("causeway-siblings"), Some("0"));
    assert!(reply.header("causal-context").is_some());
    // The body is the same with `resolve=all`.
    let reply = node.get("/read?key=key1&resolve=all").await;
    assert_eq!((reply.status, &*reply.body), (404, "key not found"));
}

#[tokio::test]
async fn value_is_read_back_byte_for_byte() {
    let node = Node::alone(Setup::default()).await;
    let reply = node.write(json!({"key1": "value1"})).await;
    assert_eq!(reply.header("content-type"), Some("application/json"));
    let answer = reply.json();
    assert_eq!(answer["durable_on"], json!([0]));
    assert_eq!(answer["context"], reply.context());
    let dot: causeway_protocol::causality::Dot = answer["dot"].as_str().unwrap().parse().unwrap();
    assert_eq!((dot.origin.node.0, dot.counter), (0, 1));

    let reply = node.get("/read?key=key1").await;
    assert_eq!((reply.status, &*reply.body), (200, "value1"));
    assert_eq!(reply.header("content-type"), Some("text/plain; charset=utf-8"));
    assert_eq!(reply.header("content-length"), Some("6"));
    assert_eq!(reply.header("cache-control"), Some("no-store"));
    assert_eq!(reply.header("causeway-siblings"), Some("1"));
    assert!(reply.context().len() <= 40, "{}", reply.context());
}

#[tokio::test]
async fn head_matches_get_without_the_body() {
    let node = Node::alone(Setup::default()).await;
    node.put("key1", "value1").await;
    for path in ["/read?key=key1", "/read?key=none", "/read?key=key1&resolve=all", "/keys", "/fingerprint"] {
        let get = node.get(path).await;
        let head = checked(node.request(Method::HEAD, path)).await;
        assert_eq!((head.status, &*head.body), (get.status, ""), "{path}");
        for header in ["content-type", "content-length", "etag", "causal-context", "causeway-siblings"] {
            assert_eq!(head.header(header), get.header(header), "{path}: {header}");
        }
    }
}

#[tokio::test]
async fn write_is_atomic_and_null_deletes() {
    let node = Node::alone(Setup::default()).await;
    node.write(json!({"a": "1", "b": "2", "never": null})).await;
    // One invalid entry prevents the whole write.
    node.set("", json!({"a": "changed", "b": null, "c": 3}), &[]).await.assert_problem(422, "wrong-type");
    assert_eq!(node.get("/read?key=a").await.body, "1");
    assert_eq!(node.get("/read?key=b").await.body, "2");

    node.set("", json!({"a": null, "c": ""}), &[]).await;
    assert_eq!(node.get("/read?key=a").await.status, 404);
    let empty = node.get("/read?key=c").await;
    assert_eq!((empty.status, &*empty.body), (200, ""));
    let keys = node.get("/keys").await.json()["keys"].clone();
    assert_eq!(keys, json!([{"key": "b", "siblings": 1}, {"key": "c", "siblings": 1}]));
}

#[tokio::test]
async fn matching_etag_gets_304() {
    let node = Node::alone(Setup::default()).await;
    node.put("key", "value").await;
    let first = node.get("/read?key=key").await;
    let tag = first.header("etag").unwrap().to_owned();
    for given in [tag.clone(), "*".to_owned(), format!("\"other\", {tag}"), format!("W/{tag}")] {
        let reply = node.get_with("/read?key=key", &[("If-None-Match", &given)]).await;
        assert_eq!((reply.status, &*reply.body), (304, ""), "{given}");
        assert_eq!(reply.header("etag"), Some(&*tag));
        assert_eq!(reply.header("causeway-siblings"), Some("1"));
        assert!(reply.header("causal-context").is_some());
    }
    // Equal values have equal tags, and different values have different ones.
    node.put("key", "value").await;
    assert_eq!(node.get_with("/read?key=key", &[("If-None-Match", &tag)]).await.status, 304);
    node.put("key", "changed").await;
    let reply = node.get_with("/read?key=key", &[("If-None-Match", &tag)]).await;
    assert_eq!((reply.status, &*reply.body), (200, "changed"));
    // JSON and plain text have different tags.
    let json = node.get_with("/read?key=key", &[("Accept", "application/json")]).await;
    assert_ne!(json.header("etag"), reply.header("etag"));
    assert_eq!(node.get_with("/read?key=none", &[("If-None-Match", "*")]).await.status, 404);
}

#[tokio::test]
async fn json_is_served_only_when_preferred() {
    let node = Node::alone(Setup::default()).await;
    node.put("key", "value").await;
    let json = ["application/json", "Application/JSON; charset=utf-8", "text/plain;q=0.5, application/json"];
    let plain = [
        "*/*",
        "text/plain",
        "text/html",
        "text/*, application/json;q=0.5",
        "application/json, text/plain, */*",
        "application/json;q=0.1, text/plain;q=0.2",
        "application/json;q=0",
    ];
    for accept in json {
        let reply = node.get_with("/read?key=key", &[("Accept", accept)]).await;
        assert_eq!(reply.header("content-type"), Some("application/json"), "{accept}");
        assert_eq!(reply.json()["siblings"][0]["value"], "value");
    }
    for accept in plain {
        assert_eq!(node.get_with("/read?key=key", &[("Accept", accept)]).await.body, "value", "{accept}");
    }
}

#[tokio::test]
async fn json_view_shows_value_writer_and_time() {
    let node = Node::alone(Setup::default()).await;
    let written = node.set("", json!({"key": "value"}), &[]).await.json();
    let reply = node.get("/read?key=key&resolve=all").await;
    let view = reply.json();
    assert_eq!((&view["key"], &view["context"]), (&json!("key"), &json!(reply.context())));
    let sibling = &view["siblings"][0];
    assert_eq!((&sibling["value"], &sibling["node"]), (&json!("value"), &json!(0)));
    assert_eq!((&sibling["dot"], &sibling["arrival"]), (&written["dot"], &json!(1)));
    let at = humantime::parse_rfc3339(sibling["written_at"].as_str().unwrap()).unwrap();
    assert!(at.elapsed().unwrap().as_secs() < 60, "{sibling}");
    assert!(view.get("left_out").is_none());
}

#[tokio::test]
async fn health_and_status_describe_the_node() {
    let node = Node::alone_with(|setup| setup.http.revision = Some("1234abc")).await;
    for (path, body) in [("/livez", "ok"), ("/readyz", "ok")] {
        let reply = node.get(path).await;
        assert_eq!((reply.status, &*reply.body), (200, body));
    }
    node.put("key", "value").await;
    let status = node.get("/status").await.json();
    let expected = [
        ("node", json!(0)),
        ("cluster", json!("test")),
        ("version", json!(env!("CARGO_PKG_VERSION"))),
        ("revision", json!("1234abc")),
        ("protocol", json!({"oldest": 8, "newest": 9})),
        ("members", json!(1)),
        ("keys", json!(1)),
        ("read_only", json!(false)),
        ("waiting_requests", json!(0)),
        ("delivery_buffer", json!({"ops": 0, "waits_for": []})),
        ("received_ops", json!({"total": 0, "redundant": 0, "pushes": 0})),
        ("peers", json!([])),
        ("incarnations", json!({"0": 1})),
        ("ancestry", json!({})),
    ];
    for (field, value) in expected {
        assert_eq!(status[field], value, "{status}");
    }
    assert_eq!(status["vector"].as_object().unwrap().values().collect::<Vec<_>>(), [&json!(1)]);
    assert!(status["disk_bytes"].as_u64().unwrap() > 0);
}

#[tokio::test]
async fn restart_keeps_the_data_and_begins_an_incarnation() {
    let node = Node::alone(Setup::default()).await;
    node.put("key", "value").await;
    let first = node.put("key", "changed").await;
    let node = Node::on(node.stop().await, 0, 1, Setup::default()).await;
    let reply = node.get_with("/read?key=key", &[("Causal-Context", &first), ("Prefer", "wait=0")]).await;
    assert_eq!((reply.status, &*reply.body), (200, "changed"));
    let status = node.get("/status").await.json();
    assert_eq!((&status["keys"], &status["siblings"], &status["conflicts"]), (&json!(1), &json!(1), &json!(0)));

    node.put("key", "once more").await;
    let status = node.get("/status").await.json();
    // The vector names only the second incarnation, whose op implies the two ops of the first incarnation.
    let first = causeway_protocol::format::context::decode(&first).unwrap().wait.entries().next().unwrap();
    let [second] = &status["vector"].as_object().unwrap().keys().collect::<Vec<_>>()[..] else { panic!("{status}") };
    assert_eq!(status["incarnations"], json!({"0": 2}));
    assert_eq!(status["ancestry"], json!({ *second: [first.to_string()] }));
}

fn encode(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).collect()
}

#[test]
fn any_text_round_trips() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let node = runtime.block_on(Node::alone(Setup::default()));
    let mut runner = TestRunner::new(Config { cases: 64, failure_persistence: None, ..Config::default() });
    let texts = ("\\PC{1,40}|.{1,40}|[\\x00-\\x1f]{1,8}", ".{0,200}|\\PC{0,200}");
    let outcome = runner.run(&texts, |(key, value)| {
        runtime.block_on(async {
            let reply = node.set("", json!({ &*key: value }), &[]).await;
            prop_assert_eq!(reply.status, 200, "{}", reply.body);
            let query = encode(&key);
            let reply = node.get(&format!("/read?key={query}")).await;
            prop_assert_eq!(&reply.body, &value);
            let many = node.read_many("", json!([key])).await.json();
            prop_assert_eq!(&many["values"][&key], &Value::from(value.clone()));
            let view = node.get(&format!("/read?resolve=all&key={query}")).await.json();
            prop_assert_eq!(&view["siblings"][0]["value"], &Value::from(value));
            Ok(())
        })
    });
    outcome.unwrap();
}
