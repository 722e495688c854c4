//! What the console needs to browse a node: searches and details of keys, groups of streams, and the usage of nodes.

use causeway_testkit::redis::caches::CACHE;
use causeway_testkit::redis::ordered::{ORDERED, split};
use causeway_testkit::redis::{BINARY, Client, EMPTY, RedisNode, SMALL_CACHE, cluster, measured, strings};
use causeway_testkit::tokens::{self, Issued, issue};
use causeway_testkit::{Answer, Api, Events, send, until};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::collections::get;
use crate::local::document;

fn keys_of(page: &Value) -> Vec<String> {
    page["keys"].as_array().unwrap().iter().map(|listed| listed["key"].as_str().unwrap().to_owned()).collect()
}

/// Returns the keys of each page.
async fn search(api: &Api, query: &str) -> Vec<Vec<String>> {
    let (mut pages, mut after) = (Vec::new(), String::new());
    loop {
        let page = get(api, &format!("/keys?{query}&after={after}"), 200).await;
        pages.push(keys_of(&page));
        let Some(next) = page["next"].as_str() else { return pages };
        after = utf8_percent_encode(next, NON_ALPHANUMERIC).to_string();
    }
}

async fn get_as(api: &Api, issued: &Issued, path: &str) -> Answer {
    let answer = send(api.request(Method::GET, path).bearer_auth(&issued.token)).await.unwrap();
    document().await.check_answer("GET", path, &answer);
    answer
}

#[tokio::test]
async fn details_have_the_type_size_and_expiry() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    client.call("SET a grüß EXAT 4102444800; INCRBY b -12; HSET c f 1 g 2; SADD d m; ZADD e 1 m 2 n 3 o; RPUSH f x x");
    client.call("EXPIREAT f 4102444800; XADD g 1 f v; XGROUP CREATE g readers 0; PFADD h x");
    let expires_at = "2100-01-01T00:00:00.000Z";
    let expected = json!([
        {"key": "a", "siblings": 1, "type": "string", "bytes": 6, "expires_at": expires_at},
        {"key": "b", "siblings": 1, "type": "counter", "bytes": 3},
        {"key": "c", "siblings": 1, "type": "hash", "count": 2},
        {"key": "d", "siblings": 1, "type": "set", "count": 1},
        {"key": "e", "siblings": 1, "type": "zset", "count": 3},
        {"key": "f", "siblings": 1, "type": "list", "count": 2, "expires_at": expires_at},
        {"key": "g", "siblings": 1, "type": "stream", "count": 1},
        {"key": "h", "siblings": 1, "type": "hyperloglog", "bytes": client.call("STRLEN h"), "estimate": 1},
    ]);
    assert_eq!(get(api, "/keys?details=true", 200).await["keys"], expected);
    let with_value = &get(api, "/keys?details=true&values=true&limit=1", 200).await["keys"][0];
    assert_eq!((&with_value["value"], &with_value["bytes"]), (&json!("grüß"), &json!(6)));
    let plain = get(api, "/keys?details=false&limit=1", 200).await;
    assert_eq!((&plain["keys"], plain.get("database_kind")), (&json!([{"key": "a", "siblings": 1}]), None));
}

#[tokio::test]
async fn details_do_not_read_long_values() {
    const BYTES: usize = 2 << 20;
    let node = RedisNode::start(&[SMALL_CACHE]).await;
    let api = &node.process.api;
    for key in ["a", "b", "c"] {
        api.set(key, &String::from_iter(std::iter::repeat_with(fastrand::alphanumeric).take(BYTES))).await;
    }
    api.write(json!({"touch": ["b"], "ttl": 9_000})).await;
    let (answer, read) = measured(&node.process, async || api.get("/keys?details=true").await).await;
    let page = answer.json();
    assert_eq!([0, 1, 2].map(|index| &page["keys"][index]["bytes"]), [&json!(BYTES); 3]);
    assert!(read < BYTES, "the list read {read} bytes");
}

#[tokio::test]
async fn search_finds_what_the_redis_port_finds() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    for (database, stored_prefix) in [(0, ""), (1, "db1/"), (12, "db12/")] {
        client.call(&format!("SELECT {database}; MSET user:1:cart 1 user:2:name 1 user:33:cart 1 a*b 1 db 1 zé 1"));
        for pattern in ["*", "user:*:cart", "user:?:*", "user:[^1]*", r"a\*b", "z??", "db*", "user", "["] {
            let mut expected = strings(&client.ask(&[b"KEYS", pattern.as_bytes()]));
            expected.iter_mut().for_each(|name| name.insert_str(0, stored_prefix));
            let encoded = utf8_percent_encode(pattern, NON_ALPHANUMERIC);
            let found = search(api, &format!("database={database}&match={encoded}&limit=2")).await.concat();
            assert_eq!(found, expected, "{pattern} in database {database}");
        }
    }
    assert_eq!(search(api, "database=0").await.concat().len(), 6);
    assert_eq!(search(api, "match=*cart").await, [["user:1:cart", "user:33:cart"]]);
    assert_eq!(search(api, "database=1&match=*cart&prefix=db1/user:3").await, [["db1/user:33:cart"]]);
    for query in ["database=2", "database=1&prefix=user", "database=0&prefix=db1/", "match=a*&prefix=user", "match="] {
        assert!(search(api, query).await.concat().is_empty(), "{query}");
    }
}

#[tokio::test]
async fn patterns_match_the_names_of_escaped_keys() {
    let node = RedisNode::start(&[]).await;
    let api = &node.process.api;
    node.client().call(&format!("MSET {BINARY} 1 {EMPTY} 1 db1/a 1; SELECT 1; SET a 1"));
    assert_eq!(search(api, "match=%1AFF*").await, [["\u{1a}FF\0\r\n"]]);
    assert_eq!(search(api, "match=????").await, [["\u{1a}FF\0\r\n"]]);
    assert_eq!(search(api, "match=db1/*").await, [["db1\u{1a}2Fa"]]);
    assert_eq!(search(api, "match=").await, [["\u{1a}empty"]]);
}

#[tokio::test]
async fn search_reads_a_limited_number_of_keys_for_each_page() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    client.call("SET a 1; SET z 1; SELECT 3");
    client.call_in_batches("MSET", (0..25_000).map(|number| format!("k{number:05} 1")));
    let pages = search(api, "database=3&match=*9999").await;
    assert_eq!(pages, [vec!["db3/k09999"], vec!["db3/k19999"], vec![]]);
    assert_eq!(search(api, "database=3&match=k2499[89]").await, [["db3/k24998", "db3/k24999"]]);
    assert_eq!(search(api, "database=0").await, [["a", "z"]], "other databases cost nothing");
    let costly = search(api, &format!("database=3&match=*{}", "?".repeat(2_047))).await;
    assert!(costly.len() > 2 * pages.len(), "a long pattern counts more: {} pages", costly.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn page_names_the_kind_of_its_database() {
    let (cluster, _) = cluster(&[ORDERED, CACHE]).await;
    for (database, kind) in ["ordered", "cache", "ordered", "local"].into_iter().enumerate() {
        cluster.api(0).until_shows(&format!("/keys?database={database}"), |page| page["database_kind"] == kind).await;
    }
}

#[tokio::test]
async fn groups_have_the_numbers_of_xinfo() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    client.call("XADD s 1 f v; XADD s 2 f v; XADD s 3 f v; XADD s 4 f v; XADD bare 1 f v; SET text v; HSET hash f v");
    client.call(&format!("XGROUP CREATE s mail 0; XGROUP CREATE s {BINARY} $; XGROUP CREATECONSUMER s mail idle"));
    client.call("XREADGROUP GROUP mail ann COUNT 3 STREAMS s >; XACK s mail 1");
    let mail = json!({"name": "mail", "consumers": 2, "pending": 2, "lag": 1, "last_id": "3-0"});
    let binary = json!({"name_base64": "/wANCg==", "consumers": 0, "pending": 0, "lag": 0, "last_id": "4-0"});
    for (query, groups, more) in [
        ("key=s", json!([mail, binary]), false),
        ("key=s&limit=2", json!([mail, binary]), false),
        ("key=s&limit=1", json!([mail]), true),
        ("key=bare", json!([]), false),
        ("key=none", json!([]), false),
    ] {
        let list = get(api, &format!("/groups?{query}"), 200).await;
        assert_eq!((&list["groups"], &list["more"]), (&groups, &json!(more)), "{query}");
    }
    client.call("XADD s 5 f v; XADD s 6 f v; XDEL s 5");
    assert_eq!(get(api, "/groups?key=s", 200).await["groups"][0]["lag"], Value::Null);
    for key in ["text", "hash"] {
        assert_eq!(get(api, &format!("/groups?key={key}"), 409).await["type"], "/problems/not-a-collection");
    }
}

#[tokio::test]
async fn token_must_cover_all_keys_that_a_search_reads() {
    let (node, [root, shop, ops]) = RedisNode::with_tokens([
        "root --scope read,write",
        "shop --scope read --prefix cart/ --prefix db2/",
        "ops --scope status",
    ])
    .await;
    let api = &node.process.api;
    node.client_with(&root).call("XADD cart/1 1 f v; XADD private 1 f v; SELECT 2; SET a 1");
    for (query, key) in [("match=cart/*", "cart/1"), ("match=*1&prefix=cart/", "cart/1"), ("database=2", "db2/a")] {
        assert_eq!(keys_of(&get_as(api, &shop, &format!("/keys?{query}")).await.json()), [key], "{query}");
    }
    for query in ["database=0", "database=1&match=cart/*", "match=cart*", "match=*", "match=[c]art/*", "match=db2/*"] {
        get_as(api, &shop, &format!("/keys?{query}")).await.assert_problem(403, "not-allowed");
    }
    let beside = get_as(api, &shop, "/keys?match=private&prefix=cart/").await.json();
    assert_eq!((&beside["keys"], &beside["next"]), (&json!([]), &Value::Null));

    assert_eq!(get_as(api, &shop, "/groups?key=cart/1").await.status, 200);
    get_as(api, &shop, "/groups?key=private").await.assert_problem(403, "not-allowed");
    get_as(api, &ops, "/groups?key=cart/1").await.assert_problem(403, "not-allowed");
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_shows_the_usage_of_each_node() {
    let (cluster, ports) = cluster(&[]).await;
    let of_peer = |shown: &Value| shown["nodes"][1]["facts"]["usage"].clone();
    let before = of_peer(&cluster.api(0).until_shows("/cluster", |shown| of_peer(shown).is_object()).await);
    assert_eq!(before["requests"], 0, "health checks and status requests don't count");
    Client::connect(ports[1]).call("SET a 1; GET a; PING");
    cluster.api(1).set("b", "1").await;
    cluster.api(1).read("none").await;
    cluster.api(0).until_shows("/cluster", |shown| of_peer(shown)["requests"] == 5).await;

    let shown = get(cluster.api(0), "/cluster", 200).await;
    assert_eq!(shown["nodes"][0]["facts"]["usage"]["requests"], 0, "replication does not count");
    let usage = of_peer(&shown);
    assert!(usage["measured"].as_str() > before["measured"].as_str(), "{usage}");
    for field in ["memory_bytes", "max_memory_bytes", "free_disk_bytes"] {
        assert!(usage[field].as_u64() > Some(1 << 20), "{usage}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_ordered_writes_name_only_keys_that_the_token_may_read() {
    let (mut cluster, ports) = cluster(&[ORDERED]).await;
    let all = issue(&["all", "--scope", "status,read"]);
    let shop = issue(&["shop", "--scope", "status,read", "--prefix", "cart/"]);
    let ops = issue(&["ops", "--scope", "status,write"]);
    let file = NamedTempFile::new().unwrap();
    tokens::write(file.path(), &[&all, &shop, &ops]);
    for node in &cluster.nodes {
        node.api.until_status(|status| status["ordered"]["group"]["voters"] == json!([0, 1, 2])).await;
    }
    split(&cluster).await;
    cluster.launches[0] = cluster.launches[0].clone().with_path("CAUSEWAY_TOKENS_FILE", file.path());
    cluster.restart(0).await;
    let api = cluster.api(0);
    let is_led = async || get_as(api, &all, "/status").await.json()["ordered"]["group"]["standing"] == "led";
    until(async || is_led().await.then_some(()), async || cluster.nodes[0].log()).await;

    let has_write = async || (get_as(api, &all, "/read?key=id").await.status == 200).then_some(());
    Client::connect(ports[1]).call("INCR id");
    until(has_write, async || cluster.nodes[0].log()).await;
    Client::connect(ports[2]).call("MSET cart/1 a private b");
    cluster.heal();
    let named = |report: &Value| report["ordered"]["two_primaries"]["keys"].clone();
    let is_noticed = async || {
        let nodes = &get_as(api, &all, "/cluster").await.json()["nodes"];
        (0..3).all(|node| named(&nodes[node]["facts"]).is_array()).then_some(())
    };
    until(is_noticed, async || cluster.nodes[0].log()).await;

    for (issued, keys) in [(&all, json!(["cart/1", "private"])), (&shop, json!(["cart/1"])), (&ops, json!([]))] {
        assert_eq!(named(&get_as(api, issued, "/status").await.json()), keys);
        let request = api.request(Method::GET, "/cluster/events").bearer_auth(&issued.token);
        let mut events = Events::open(request).await.unwrap().unwrap();
        let (first, second) = (events.expect("cluster").await.json(), events.expect("cluster").await.json());
        for shown in [get_as(api, issued, "/cluster").await.json(), first, second] {
            assert_eq!([0, 1].map(|node| named(&shown["nodes"][node]["facts"])), [keys.clone(), keys.clone()]);
        }
    }
}
