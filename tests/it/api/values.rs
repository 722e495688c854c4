//! Bytes, expiries and counters. [`prefixes`] lists and deletes them by prefix.

mod counters;
mod prefixes;

use causeway_testkit::{Answer, until};
use reqwest::Method;
use serde_json::{Value, json};

use crate::local::{Cluster, Node, Setup, succeed};

/// Sends `PATCH /set` with a whole body, and expects success.
pub(super) async fn patch(node: &Node, body: Value, headers: &[(&str, &str)]) -> Answer {
    succeed(node.api.patch_body("", &body), headers).await
}

async fn put(node: &Node, path: &str, value: &[u8], headers: &[(&str, &str)]) -> Answer {
    succeed(node.request(Method::PUT, path).body(value.to_vec()), headers).await
}

async fn delete(node: &Node, path: &str, headers: &[(&str, &str)]) -> Answer {
    succeed(node.request(Method::DELETE, path), headers).await
}

/// Returns `Causeway-Expires` in milliseconds.
fn expiry(reply: &Answer) -> u64 {
    let at = humantime::parse_rfc3339(reply.header("causeway-expires").unwrap()).unwrap();
    at.duration_since(std::time::UNIX_EPOCH).unwrap().as_millis() as u64
}

/// Writes values with the shortest time to live, and waits until they have expired.
async fn write_expired(node: &Node, values: Value, headers: &[(&str, &str)]) {
    let end = expiry(&patch(node, json!({"values": values, "ttl": 0.001}), headers).await);
    until(async || (node.handle.cluster_time().0 > end).then_some(()), async || "time stands still".to_owned()).await;
}

#[tokio::test]
async fn raw_body_is_stored_unchanged() {
    let node = Node::alone(Setup::default()).await;
    let (text, binary) = ("text/plain; charset=utf-8", "application/octet-stream");
    let largest = vec![0x80; 1 << 20];
    let values: [(&[u8], _); 4] =
        [(b"", text), (b"\xef\xbb\xbf<b>\r\n", text), (b"\xff\xfeh\0i\0", binary), (&largest, binary)];
    for (value, kind) in values {
        put(&node, "/keys/k", value, &[("content-type", "text/html; charset=utf-16")]).await;
        for path in ["/keys/k", "/read?key=k"] {
            let head = succeed(node.request(Method::HEAD, path), &[]).await;
            assert_eq!((head.header("content-type"), head.header("causeway-expires")), (Some(kind), None));
            assert_eq!(node.request(Method::GET, path).send().await.unwrap().bytes().await.unwrap(), value);
            assert_eq!(node.get_with(path, &[("if-none-match", head.header("etag").unwrap())]).await.status, 304);
        }
    }
}

#[tokio::test]
async fn the_key_is_the_whole_rest_of_the_path() {
    let node = Node::alone(Setup::default()).await;
    for (path, key) in [("a+b", "a+b"), ("/a//b/", "/a//b/"), ("a%2F%20%3F%2541", "a/ ?%41"), ("%C3%BC", "ü")] {
        let path = format!("/keys/{path}");
        put(&node, &path, b"v", &[]).await;
        assert_eq!(node.get("/keys").await.json()["keys"], json!([{"key": key, "siblings": 1}]));
        assert_eq!(node.get(&path).await.body, "v");
        delete(&node, &path, &[]).await;
        assert_eq!(node.get(&path).await.status, 404);
    }
    let metrics = node.get("/metrics").await.body;
    assert!(metrics.contains(r#"_count{method="DELETE",route="/keys/{key}",status="2xx"} 4"#), "{metrics}");
}

#[tokio::test]
async fn json_has_bytes_only_as_base64() {
    let node = Node::alone(Setup::default()).await;
    let nothing = node.get("/keys").await.context();
    patch(&node, json!({"base64": {"bytes": "/w==", "mixed": "aGk=", "text": "aGk="}}), &[]).await;
    put(&node, "/keys/mixed", b"\xfe", &[("causal-context", &nothing)]).await;
    let keys = json!(["bytes", "mixed", "text"]);

    let plain = node.read_many("", keys.clone()).await.json();
    assert_eq!(plain["values"], json!({"bytes": null, "mixed": null, "text": "hi"}));
    assert_eq!(plain["base64"], json!({"bytes": "/w==", "mixed": "/g=="}));
    assert_eq!(node.read_many("?values=base64", keys.clone()).await.json()["base64"]["text"], "aGk=");

    let mut all = node.read_many("?resolve=all", keys).await.json();
    assert!(all["keys"][0].as_object_mut().unwrap().remove("remedy").is_some());
    assert_eq!(all["keys"][0], json!({"key": "bytes", "siblings": [], "left_out": 1}));
    assert_eq!((&all["keys"][1]["siblings"][0]["value"], &all["keys"][1]["left_out"]), (&json!("hi"), &json!(1)));
    assert_eq!(all.get("left_out"), None, "a client would ask for these keys again and again");

    let siblings = &node.get("/keys/mixed?values=base64").await.json()["siblings"];
    assert_eq!([&siblings[0]["base64"], &siblings[1]["base64"]], ["/g==", "aGk="]);
    assert_eq!(siblings[1].get("value"), None);
    assert_eq!(node.get("/conflicts?values=base64").await.json()["keys"][0]["siblings"], *siblings);
}

#[tokio::test]
async fn a_touch_changes_only_the_expiry() {
    let node = Node::alone(Setup::default()).await;
    let written = put(&node, "/keys/k?ttl=3600", b"v", &[]).await;
    assert_eq!(expiry(&node.get("/keys/k").await), expiry(&written));
    assert_eq!((written.json().get("missing"), written.json().get("values")), (None, None));

    let touched = patch(&node, json!({"touch": ["k", "none"], "ttl": 86_400}), &[]).await;
    assert_eq!(touched.json()["missing"], json!(["none"]));
    assert!(expiry(&touched) > expiry(&written) + 80_000_000);
    let sibling = &node.get("/keys/k?resolve=all").await.json()["siblings"][0];
    assert_eq!(
        (sibling["expires_at"].as_str(), &sibling["dot"]),
        (touched.header("causeway-expires"), &written.json()["dot"])
    );

    assert_eq!(patch(&node, json!({"touch": ["k"], "ttl": null}), &[]).await.json()["missing"], json!([]));
    let read = node.get("/keys/k").await;
    assert_eq!((&*read.body, read.header("causeway-expires")), ("v", None));
}

#[tokio::test]
async fn no_read_shows_an_expired_value() {
    let node = Node::alone(Setup::default()).await;
    write_expired(&node, json!({"k": "v"}), &[]).await;
    for path in ["/keys/k", "/read?key=k", "/read?key=k&resolve=all"] {
        assert_eq!(node.get(path).await.status, 404, "{path}");
    }
    assert_eq!(node.read_many("", json!(["k"])).await.json()["values"], json!({"k": null}));
    assert_eq!(
        node.read_many("?resolve=all", json!(["k"])).await.json()["keys"],
        json!([{"key": "k", "siblings": []}])
    );
    assert_eq!(patch(&node, json!({"touch": ["k"], "ttl": 60}), &[]).await.json()["missing"], json!(["k"]));
}

#[tokio::test]
async fn partitioned_adds_read_as_one_sum() {
    let cluster = Cluster::of(2).await;
    cluster.link(0, 1, false);
    let left = patch(&cluster.nodes[0], json!({"add": {"n": i64::MAX}}), &[]).await;
    let right = patch(&cluster.nodes[1], json!({"add": {"n": 3}}), &[]).await;
    cluster.heal(&[left.context(), right.context()]).await;
    for node in &cluster.nodes {
        let read = node.get("/keys/n").await;
        assert_eq!((&*read.body, read.header("causeway-siblings")), ("9223372036854775810", Some("1")));
        assert_eq!(node.get("/keys/n?resolve=all").await.json()["siblings"][0]["counter"], true);
        assert_eq!(node.get("/conflicts").await.json()["keys"], json!([]));
    }
}

#[tokio::test]
async fn a_repeated_add_gets_its_first_answer() {
    let node = Node::alone(Setup::default()).await;
    let (body, once) = (json!({"add": {"n": 5}, "ttl": 3600}), [("idempotency-key", "first")]);
    let first = patch(&node, body.clone(), &once).await;
    let second = patch(&node, json!({"add": {"n": -7}}), &[]).await;
    assert_eq!((&second.json()["values"], expiry(&second)), (&json!({"n": "-2"}), expiry(&first)));
    let again = patch(&node, body, &once).await;
    assert_eq!((&again.json()["values"], expiry(&again)), (&json!({"n": "5"}), expiry(&first)));
    assert_eq!(node.get("/keys/n").await.body, "-2");
}
