//! Malicious pages in the browser of a user who can reach a node: they can neither read nor change its data.

use causeway_protocol::format::message;
use causeway_replication::CALL;
use causeway_testkit::{Answer, Launch, Process, send};
use reqwest::Method;
use serde_json::{Value, json};

use crate::local;

const JSON: &str = "application/json";
const WRITE: &str = r#"{"values": {"kept": "changed", "new": "value"}}"#;

/// A request that a malicious page makes the browser send.
struct Attack {
    name: &'static str,
    call: (&'static str, &'static str),
    /// The page's host name, which leads to the node; else the node's own name.
    host: Option<&'static str>,
    origin: Option<&'static str>,
    body: Option<(&'static str, &'static str)>,
    expected: (u16, &'static str),
}

const READ: (&str, &str) = ("GET", "/read?key=kept");
const SET: (&str, &str) = ("PATCH", "/set");
const DRAIN: (&str, &str) = ("PUT", "/draining");
const EVIL: &str = "evil.example:8000";
const EVIL_PAGE: &str = "http://evil.example:8000";

const fn attack(name: &'static str, call: (&'static str, &'static str), expected: (u16, &'static str)) -> Attack {
    Attack { name, call, host: None, origin: None, body: None, expected }
}

fn attacks() -> Vec<Attack> {
    let wrong_host = (421, "wrong-host");
    let cross_origin = (403, "cross-origin");
    let wrong_type = (415, "unsupported-content-type");
    let json = Some((JSON, WRITE));
    let rebound = |name, call| Attack { host: Some(EVIL), ..attack(name, call, wrong_host) };
    let rebound_write = |name, call, body| Attack { origin: Some(EVIL_PAGE), body, ..rebound(name, call) };
    let foreign = |name, call, body| Attack { origin: Some(EVIL_PAGE), body, ..attack(name, call, cross_origin) };
    let typed = |name, call, body| Attack { body: Some(body), ..attack(name, call, wrong_type) };
    vec![
        rebound("DNS rebinding: a read", READ),
        rebound("DNS rebinding: the keys", ("GET", "/keys")),
        rebound("DNS rebinding: a watch", ("GET", "/watch?prefix=")),
        rebound("DNS rebinding: a backup", ("GET", "/backup")),
        rebound("DNS rebinding: the status", ("GET", "/status")),
        rebound_write("DNS rebinding: a write", SET, json),
        rebound_write("DNS rebinding: a drain", DRAIN, Some((JSON, r#"{"draining": true}"#))),
        rebound_write("DNS rebinding: many keys", ("POST", "/read"), Some((JSON, r#"{"keys": ["kept"]}"#))),
        foreign("a write across origins", SET, json),
        foreign("a raw value across origins", ("PUT", "/keys/kept"), Some(("text/plain", "changed"))),
        foreign("a delete across origins", ("DELETE", "/keys/kept"), None),
        foreign("a delete of a prefix across origins", ("DELETE", "/keys?prefix=k"), None),
        foreign("the question whether that may be", ("OPTIONS", "/set"), None),
        foreign("a drain across origins", DRAIN, Some((JSON, r#"{"draining": true}"#))),
        Attack { origin: Some("null"), ..foreign("a write from a sandbox", SET, json) },
        Attack { origin: Some("http://127.0.0.1:1"), ..foreign("a write from another port", SET, json) },
        foreign("a form", ("POST", "/set"), Some(("application/x-www-form-urlencoded", "values=x"))),
        foreign("a form that is read as JSON", ("POST", "/read"), Some(("text/plain", r#"{"keys": ["kept"]}"#))),
        typed("a simple type, of a browser that names no origin", SET, ("text/plain", WRITE)),
        typed("a form's type", SET, ("application/x-www-form-urlencoded", WRITE)),
        typed("a form with files", SET, ("multipart/form-data; boundary=x", WRITE)),
        typed("a type that only begins as JSON's", SET, ("application/jsonx", WRITE)),
        typed("a type beside another", SET, ("text/plain, application/json", WRITE)),
        typed("a drain of a simple type", DRAIN, ("text/plain", r#"{"draining": true}"#)),
        Attack { expected: cross_origin, ..rebound_write("DNS rebinding: as a peer", ("POST", CALL), None) },
        foreign("as a peer, across origins", ("POST", CALL), Some((message::CONTENT_TYPE, ""))),
        Attack { origin: Some("http://localhost"), ..foreign("as a peer, from any page", ("POST", CALL), None) },
    ]
}

async fn run(node: &Process, attack: &Attack) -> Answer {
    let method = Method::from_bytes(attack.call.0.as_bytes()).unwrap();
    let mut request = node.api.request(method, attack.call.1);
    for (name, value) in [("host", attack.host), ("origin", attack.origin)] {
        request = value.into_iter().fold(request, |request, value| request.header(name, value));
    }
    if let Some((kind, body)) = attack.body {
        request = request.header("content-type", kind).body(body);
    }
    send(request).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_pages_cannot_read_or_write() {
    let node = Launch::temporary().start_ready().await;
    node.api.set("kept", "as it is").await;
    let document = local::document().await;
    for attack in attacks() {
        let name = attack.name;
        let answer = run(&node, &attack).await;
        let (status, kind) = attack.expected;
        assert_eq!(answer.status, status, "{name}: {answer:?}");
        assert_eq!(answer.json()["type"], format!("/problems/{kind}"), "{name}");
        assert!(!answer.body.contains("as it is"), "{name}");
        assert!(!answer.headers.keys().any(|header| header.as_str().starts_with("access-control-")), "{name}");
        document.check_answer(attack.call.0, attack.call.1, &answer);
    }
    assert_eq!(node.api.read("kept").await.as_deref(), Some("as it is"));
    assert_eq!(node.api.read("new").await, None);
    assert_eq!(node.api.status().await["draining"], Value::Null);
    for (reason, count) in [("wrong-host", 8.0), ("cross-origin", 10.0)] {
        let series = format!("causeway_client_refusals_total{{reason=\"{reason}\"}}");
        assert_eq!(node.api.metric(&series).await, Some(count), "{reason}");
    }
}

/// A page can load an answer as a script, and the browser sends no `Origin`. Keys and values may be the attacker's.
#[tokio::test(flavor = "multi_thread")]
async fn answers_cannot_be_loaded_as_scripts() {
    let node = Launch::temporary().start_ready().await;
    node.api.set("script", "stolen = 1").await;
    for path in
        ["/read?key=script", "/read?key=none", "/read", "/keys", "/keys/script", "/status", "/metrics", "/nothing", "/"]
    {
        let answer = node.api.get(path).await;
        assert_eq!(answer.header("x-content-type-options"), Some("nosniff"), "{path}: {answer:?}");
        assert_ne!(answer.header("content-type"), Some("text/javascript; charset=utf-8"), "{path}");
    }
}

/// A node answers to every name that is meant for it, and accepts writes from its own page.
#[tokio::test(flavor = "multi_thread")]
async fn allowed_host_names_are_served() {
    let node = Launch::temporary().with("CAUSEWAY_HOSTS", "kv.example.com,.edge").start_ready().await;
    let port = node.port;
    for (host, origin) in [
        (format!("127.0.0.1:{port}"), format!("http://127.0.0.1:{port}")),
        (format!("localhost:{port}"), format!("http://localhost:{port}")),
        ("node0:8000".to_owned(), "http://node0:8000".to_owned()),
        ("node0.edge:8000".to_owned(), "http://node0.edge:8000".to_owned()),
        ("kv.example.com".to_owned(), "https://kv.example.com".to_owned()),
        ("node0:8000".to_owned(), "https://kv.example.com".to_owned()),
    ] {
        let write = node.api.patch("", &json!({"key": &host})).header("host", &host);
        assert_eq!(send(write.header("origin", &origin)).await.unwrap().status, 200, "{host}");
        let read = send(node.api.request(Method::GET, "/read?key=key").header("host", &host)).await.unwrap();
        assert_eq!((read.status, &read.body), (200, &host));
    }
}
