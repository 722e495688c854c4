//! A node that requires tokens: without the right one, clients can neither read nor change anything. Also tests how
//! tokens are replaced.

use std::fs;
use std::path::PathBuf;

use causeway_testkit::tokens::{Issued, issue, write};
use causeway_testkit::{
    Answer, Api, Event, Events, HANG_TIMEOUT, Launch, Process, client, run_with_variables, send, send_ok, until,
};
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::Writers;
use crate::local;

struct World {
    node: Process,
    shop: Issued,
    reader: Issued,
    ops: Issued,
    root: Issued,
    path: PathBuf,
}

impl World {
    async fn start() -> Self {
        let launch = Launch::temporary();
        let path = launch.directory.join("tokens");
        let shop = issue(&["shop", "--scope", "read,write", "--prefix", "cart/", "--prefix", "user/"]);
        let reader = issue(&["reader", "--scope", "read"]);
        let ops = issue(&["ops", "--scope", "status"]);
        let root = issue(&["root", "--scope", "read,write,status,admin"]);
        write(&path, &[&shop, &reader, &ops, &root]);
        let node = launch.with_path("CAUSEWAY_TOKENS_FILE", &path).start_ready().await;
        let world = Self { node, shop, reader, ops, root, path };
        let kept = json!({"cart/1": "in reach", "private": "out of reach"});
        set(&world.node.api, &world.root.token, &kept).await;
        world
    }

    async fn ask(&self, token: Option<&str>, method: &str, path: &str, body: Option<&str>) -> Answer {
        send(request(&self.node.api, token, method, path, body)).await.unwrap()
    }
}

fn request(api: &Api, token: Option<&str>, method: &str, path: &str, body: Option<&str>) -> RequestBuilder {
    let mut request = api.request(method.parse().unwrap(), path);
    if let Some(token) = token {
        request = request.bearer_auth(token);
    }
    if let Some(body) = body {
        request = request.header("content-type", "application/json").body(body.to_owned());
    }
    request
}

async fn set(api: &Api, token: &str, values: &Value) {
    send_ok(api.patch("", values).bearer_auth(token)).await;
}

const ONE_OUTSIDE: &str = r#"{"values": {"cart/2": "x", "private": "x"}}"#;
const CALLS: [(&str, &str); 26] = [
    ("GET", "/read?key=private"),
    ("POST", "/read"),
    ("PATCH", "/set"),
    ("GET", "/keys"),
    ("DELETE", "/keys?prefix=p"),
    ("GET", "/keys/private"),
    ("PUT", "/keys/private"),
    ("DELETE", "/keys/private"),
    ("GET", "/watch"),
    ("GET", "/elements?key=private"),
    ("GET", "/conflicts"),
    ("GET", "/fingerprint"),
    ("GET", "/backup"),
    ("GET", "/backup/ops"),
    ("POST", "/backup/keys"),
    ("POST", "/backup/lookup"),
    ("GET", "/writes/0.00c0ffee00c0ffee.7"),
    ("GET", "/status"),
    ("GET", "/cluster"),
    ("GET", "/cluster/events"),
    ("GET", "/pending?peer=1"),
    ("GET", "/latency"),
    ("GET", "/metrics"),
    ("GET", "/draining"),
    ("PUT", "/draining"),
    ("DELETE", "/nothing"),
];

/// Name, token, method, path, body, expected status, and a member that the problem must have.
type Attack<'a> = (&'a str, Option<&'a str>, &'a str, &'a str, Option<&'a str>, u16, &'a str);

/// Requests without a valid token.
fn without_a_token(world: &World) -> Vec<Attack<'_>> {
    let shop = &*world.shop.token;
    let hash = world.shop.line.rsplit(' ').next().unwrap();
    let cut = &shop[..shop.len() - 1];
    let mut attacks = Vec::new();
    for (method, path) in CALLS {
        let body = (method != "GET").then_some(ONE_OUTSIDE);
        for (name, token) in [("none", None), ("a wrong one", Some("x")), ("a hash", Some(hash)), ("cut", Some(cut))] {
            attacks.push((name, token, method, path, body, 401, ""));
        }
    }
    attacks
}

/// Requests that a valid token does not permit.
fn beyond_a_token(world: &World) -> Vec<Attack<'_>> {
    let (shop, reader, ops) = (&*world.shop.token, &*world.reader.token, &*world.ops.token);
    let mut attacks = Vec::new();
    let draining = Some(r#"{"draining": true}"#);
    let one_key = Some(r#"{"keys": ["private"]}"#);
    let two_keys = Some(r#"{"keys": ["cart/1", "private"]}"#);
    let mut attack =
        |token, method, path, body, member| attacks.push(("", Some(token), method, path, body, 403, member));
    attack(reader, "PATCH", "/set", Some(ONE_OUTSIDE), "scope");
    attack(ops, "GET", "/read?key=private", None, "scope");
    attack(ops, "POST", "/read", one_key, "scope");
    attack(ops, "GET", "/keys", None, "scope");
    attack(ops, "GET", "/pending?peer=1", None, "scope");
    attack(ops, "PUT", "/draining", draining, "scope");
    for token in [ops, shop] {
        attack(token, "PUT", "/fence", Some(r#"{"fenced": true}"#), "scope");
    }
    for (method, path, body) in [
        ("GET", "/status", None),
        ("GET", "/metrics", None),
        ("GET", "/cluster/events", None),
        ("GET", "/backup", None),
        ("PUT", "/draining", draining),
    ] {
        attack(reader, method, path, body, "scope");
        attack(shop, method, path, body, "scope");
    }
    attack(shop, "GET", "/read?key=private", None, "key");
    attack(shop, "HEAD", "/read?key=private", None, "");
    attack(shop, "POST", "/read", two_keys, "key");
    attack(shop, "PATCH", "/set", Some(r#"{"values": {"private": null}}"#), "key");
    attack(shop, "PATCH", "/set", Some(ONE_OUTSIDE), "key");
    for body in [r#"{"add": {"n": 0}}"#, r#"{"base64": {"private": ""}}"#, r#"{"touch": ["private"], "ttl": 1}"#] {
        attack(shop, "PATCH", "/set", Some(body), "key");
    }
    for (method, lacks_scope) in [("GET", ops), ("PUT", reader), ("DELETE", reader)] {
        attack(lacks_scope, method, "/keys/cart/1", None, "scope");
        attack(shop, method, "/keys/private", None, "key");
    }
    attack(reader, "DELETE", "/keys?prefix=cart/", None, "scope");
    attack(shop, "DELETE", "/keys?prefix=cart", None, "prefix");
    attack(shop, "GET", "/watch?key=private", None, "key");
    for path in ["/keys", "/keys?prefix=c", "/keys?prefix=private", "/conflicts", "/watch", "/watch?prefix=cart"] {
        attack(shop, "GET", path, None, "prefix");
    }
    for path in ["/fingerprint", "/writes/0.00c0ffee00c0ffee.7", "/pending?peer=1"] {
        attack(shop, "GET", path, None, "");
    }
    attacks
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_token_cannot_read_or_write() {
    let world = World::start().await;
    let document = local::document().await;
    let (shop, ops) = (&*world.shop.token, &*world.ops.token);
    let attacks = without_a_token(&world).into_iter().chain(beyond_a_token(&world));
    for (name, token, method, path, body, status, member) in attacks {
        let answer = world.ask(token, method, path, body).await;
        let shown = format!("{name} {method} {path}: {answer:?}");
        assert_eq!(answer.status, status, "{shown}");
        assert_eq!(answer.header("www-authenticate"), (status == 401).then_some("Bearer"), "{shown}");
        assert!(!answer.body.contains(shop) && !answer.body.contains("reach"), "{shown}");
        document.check_answer(method, path, &answer);
        if method != "HEAD" {
            let kind = if status == 401 { "not-authenticated" } else { "not-allowed" };
            assert_eq!(answer.json()["type"], format!("/problems/{kind}"), "{shown}");
            assert!(member.is_empty() || answer.json()[member].is_string(), "{shown}");
        }
    }
    let root = Some(&*world.root.token);
    let keys = world.ask(root, "GET", "/keys", None).await.json();
    assert_eq!(keys["keys"], json!([{"key": "cart/1", "siblings": 1}, {"key": "private", "siblings": 1}]));
    assert_eq!(world.ask(root, "GET", "/read?key=private", None).await.body, "out of reach");
    assert_eq!(world.ask(root, "GET", "/status", None).await.json()["draining"], Value::Null);
    let metrics = world.ask(Some(ops), "GET", "/metrics", None).await.body;
    assert!(metrics.contains("causeway_client_refusals_total{reason=\"not-authenticated\"} 104\n"), "{metrics}");
    for issued in [&world.shop, &world.reader, &world.ops, &world.root] {
        assert!(!world.node.log().contains(&issued.token) && !metrics.contains(&issued.token));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn valid_token_allows_normal_use() {
    let world = World::start().await;
    let (shop, ops) = (Some(&*world.shop.token), Some(&*world.ops.token));
    let root = Some(&*world.root.token);
    set(&world.node.api, &world.shop.token, &json!({"cart/2": "x", "user/1": "y"})).await;
    for (token, method, path, body) in [
        (None, "GET", "/livez", None),
        (None, "GET", "/readyz", None),
        (None, "GET", "/openapi.json", None),
        (None, "GET", "/", None),
        (shop, "GET", "/read?key=cart/2", None),
        (shop, "POST", "/read", Some(r#"{"keys": ["cart/1", "user/1"]}"#)),
        (shop, "GET", "/keys?prefix=cart/", None),
        (shop, "PUT", "/keys/cart%2F3", Some("x")),
        (shop, "GET", "/keys/cart/3", None),
        (shop, "GET", "/watch?key=cart/3", None),
        (shop, "DELETE", "/keys/cart/3", None),
        (shop, "DELETE", "/keys?prefix=cart/3", None),
        (shop, "GET", "/conflicts?prefix=user/x", None),
        (ops, "GET", "/status", None),
        (ops, "GET", "/cluster", None),
        (ops, "GET", "/draining", None),
        (root, "GET", "/fingerprint", None),
        (root, "GET", "/backup", None),
        (root, "PUT", "/draining", Some(r#"{"draining": false}"#)),
    ] {
        let request = request(&world.node.api, token, method, path, body);
        assert_eq!(request.send().await.unwrap().status(), 200, "{method} {path}");
    }
    // Commands read the token from a variable, or from a file that a variable names.
    let file = world.path.with_file_name("own");
    fs::write(&file, format!("{}\n", world.shop.token)).unwrap();
    for (name, value, code) in [
        ("CAUSEWAY_TOKEN", &*world.shop.token, 0),
        ("CAUSEWAY_TOKEN_FILE", file.to_str().unwrap(), 0),
        ("CAUSEWAY_TOKEN", "causeway_wrong", 3),
        ("CAUSEWAY_TOKEN", "", 3),
    ] {
        let run = run_with_variables(&["get", "cart/1", "--node", &world.node.port.to_string()], &[(name, value)]);
        assert_eq!(run.code, Some(code), "{name}: {run:?}");
        assert!(!run.err.contains("causeway_wrong"), "{run:?}");
    }
}

/// A token is replaced under load. The node accepts both while the file has both, and then refuses the old one.
#[tokio::test(flavor = "multi_thread")]
async fn token_rotation_fails_no_write() {
    let world = World::start().await;
    let next = issue(&["shop", "--scope", "read,write", "--prefix", "cart/"]);
    let write_with = |issued: &Issued| {
        let bearer = HeaderValue::try_from(format!("Bearer {}", issued.token)).unwrap();
        let client = client(&[]).default_headers(HeaderMap::from_iter([(AUTHORIZATION, bearer)]));
        Writers::start(&[Api::at(world.node.api.url(""), client)])
    };
    let read_anew = async |times: usize| {
        let taken = async || (world.node.times_logged("tokens of clients were reloaded") == times).then_some(());
        until(taken, async || world.node.log()).await;
    };
    let with_old = write_with(&world.shop);
    with_old.go_on().await;
    write(&world.path, &[&world.shop, &next, &world.root]);
    read_anew(1).await;
    let with_next = write_with(&next);
    with_next.go_on().await;
    with_old.go_on().await;
    with_old.stop().await;
    write(&world.path, &[&next, &world.root]);
    read_anew(2).await;
    with_next.go_on().await;
    assert_eq!(world.ask(Some(&world.shop.token), "GET", "/read?key=cart/1", None).await.status, 401);
    // An invalid file is ignored and logged.
    fs::write(&world.path, &next.token).unwrap();
    let said = "the file with the tokens of clients has a plaintext token in line 1";
    world.node.until_logged(said).await;
    with_next.go_on().await;
    with_next.stop().await;
    assert!(!world.node.log().contains(&next.token) && !world.node.log().contains(&world.shop.token));
}

/// Reads all events of a stream until it ends.
async fn all_of(mut events: Events) -> Vec<(String, String)> {
    let mut all = Vec::new();
    while let Some(Event { name, data, .. }) = timeout(HANG_TIMEOUT, events.next()).await.expect("an end").unwrap() {
        all.push((name, data));
    }
    all
}

/// A stream ends when its token is withdrawn or loses a permission.
#[tokio::test(flavor = "multi_thread")]
async fn streams_end_when_their_token_is_revoked() {
    let world = World::start().await;
    let watch = async |path: &str, token: &str| {
        let request = world.node.api.request(Method::GET, path).bearer_auth(token);
        Events::open(request).await.unwrap().unwrap()
    };
    let of_shop = watch("/watch?prefix=cart/", &world.shop.token).await;
    let of_reader = watch("/watch?prefix=cart/", &world.reader.token).await;
    let of_ops = watch("/cluster/events", &world.ops.token).await;
    let mut of_root = watch("/watch?prefix=cart/", &world.root.token).await;
    let less = Issued { line: world.shop.line.replace("cart/,", ""), token: world.shop.token.clone() };
    assert_ne!(less.line, world.shop.line);
    write(&world.path, &[&less, &world.root]);
    world.node.until_logged("tokens of clients were reloaded").await;
    set(&world.node.api, &world.root.token, &json!({"cart/2": "secret"})).await;
    let withdrawn = ("closed".to_owned(), r#"{"reason":"token-withdrawn"}"#.to_owned());
    for (events, first) in [(of_shop, "start"), (of_reader, "start"), (of_ops, "cluster")] {
        let all = all_of(events).await;
        assert_eq!((&*all[0].0, all.last()), (first, Some(&withdrawn)), "{all:?}");
        assert!(all.iter().all(|(_, data)| !data.contains("secret")), "{all:?}");
    }
    of_root.expect("start").await;
    of_root.expect("change").await;
}
