//! Hashes and sets through HTTP: whole, page by page, and as one key.

use base64::prelude::{BASE64_STANDARD, Engine};
use causeway_testkit::redis::{BINARY, Client, EMPTY, RedisNode, cluster};
use causeway_testkit::{Api, send, send_ok};
use reqwest::Method;
use serde_json::{Value, json};

use crate::local::document;

/// Sends a `GET`, checks the answer against the OpenAPI document, and returns its JSON.
pub(super) async fn get(api: &Api, path: &str, status: u16) -> Value {
    let answer = api.get(path).await;
    assert_eq!(answer.status, status, "{path}: {:.300}", answer.body);
    let header = |name: &str| answer.header(name).map(str::to_owned);
    document().await.check("GET", path.split('?').next().unwrap(), status, header, &answer.body);
    answer.json()
}

/// Returns the elements of each page.
pub(super) async fn pages(api: &Api, query: &str) -> Vec<Vec<Value>> {
    let (mut pages, mut after) = (Vec::new(), String::new());
    for _ in 0..100 {
        let page = get(api, &format!("/elements?{query}{after}"), 200).await;
        pages.push(page["elements"].as_array().unwrap().clone());
        let Some(next) = page["next"].as_str() else { return pages };
        after = format!("&after={next}");
    }
    panic!("the pages don't end");
}

#[tokio::test]
async fn every_read_has_a_collection_in_msgpack() {
    let node = RedisNode::start(&[]).await;
    let api = &node.process.api;
    node.client().call("HSET h f v; RPUSH q b a b; SADD s b a; ZADD z inf a 1.5 b");
    let zset = [&b"\x82\xa1b\xcb"[..], &1.5_f64.to_be_bytes(), b"\xa1a\xcb", &f64::INFINITY.to_be_bytes()].concat();
    let cases: [(_, _, &[u8]); 4] = [
        ("h", "map", b"\x81\xa1f\xa1v"),
        ("q", "list", b"\x93\xa1b\xa1a\xa1b"),
        ("s", "set", b"\x92\xa1a\xa1b"),
        ("z", "zset", &zset),
    ];
    let (mut all_base64, mut listed) = (json!({}), Vec::new());
    for (key, flag, bytes) in cases {
        let plain = api.request(Method::GET, &format!("/read?key={key}")).send().await.unwrap();
        assert_eq!(plain.headers()["content-type"], "application/msgpack", "{flag}");
        assert_eq!(plain.bytes().await.unwrap(), bytes, "{flag}");

        let base64 = json!(BASE64_STANDARD.encode(bytes));
        let sibling = &get(api, &format!("/keys/{key}?values=base64"), 200).await["siblings"][0];
        let flags: Vec<_> = ["map", "set", "zset", "list"].into_iter().filter(|it| sibling.get(it).is_some()).collect();
        assert_eq!((&sibling["base64"], &sibling[flag], flags), (&base64, &json!(true), vec![flag]));
        listed.push(json!({"key": key, "siblings": 1, "base64": base64, flag: true}));
        all_base64[key] = base64;
    }
    let many = send_ok(api.read_many("", ["h", "q", "s", "z"])).await.json();
    assert_eq!([&many["values"], &many["base64"]], [&json!({"h": null, "q": null, "s": null, "z": null}), &all_base64]);
    assert_eq!(get(api, "/keys?values=true", 200).await["keys"], json!(listed));
    assert_eq!(get(api, "/keys?values=true&prefix=q", 200).await["keys"], json!([listed[1]]));
    let as_text = get(api, "/read?key=h&resolve=all", 200).await;
    assert!(as_text["left_out"] == 1 && as_text["remedy"].to_string().contains("values=base64"), "{as_text}");
    assert_eq!(get(api, "/read?key=h&resolve=all&values=base64", 200).await.get("remedy"), None);
    for totals in ["/status", "/fingerprint"] {
        assert_eq!(api.get(totals).await.json()["keys"], 4, "{totals}");
    }
}

#[tokio::test]
async fn elements_are_text_or_base64() {
    let node = RedisNode::start(&[]).await;
    let api = &node.process.api;
    node.client().call(&format!("HSET h {EMPTY} {EMPTY} ü {BINARY} {BINARY} v; EXPIREAT h 4102444800; SADD s m"));
    let mut page = get(api, "/elements?key=h", 200).await;
    page.as_object_mut().unwrap().remove("context").unwrap();
    let elements = json!([
        {"name": "", "value": ""},
        {"name": "ü", "base64": "/wANCg=="},
        {"name_base64": "/wANCg==", "value": "v"},
    ]);
    let expires_at = "2100-01-01T00:00:00.000Z";
    assert_eq!(page, json!({"type": "hash", "count": 3, "expires_at": expires_at, "elements": elements, "next": null}));
    assert_eq!(json!(pages(api, "key=h&limit=1").await.concat()), elements);
    assert_eq!(pages(api, "key=s").await, [[json!({"name": "m"})]]);
    assert_eq!(pages(api, "key=s&values=base64").await, [[json!({"name_base64": "bQ=="})]]);

    let none = get(api, "/elements?key=none", 200).await;
    assert_eq!((&none["type"], &none["count"], &none["elements"]), (&Value::Null, &json!(0), &json!([])));
    assert_eq!(get(api, "/elements?key=s&type=hash", 409).await["type"], "/problems/not-a-collection");
}

#[tokio::test]
async fn pages_have_each_element_once_while_others_change() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    let long = "x".repeat(50_000);
    let mut members: Vec<_> = (0..250).map(|at| format!("{}{at:03}", if at % 50 == 0 { &long } else { "" })).collect();
    client.call(&format!("SADD s {}; SADD s2 other", members.join(" ")));
    let all = pages(api, "key=s").await;
    assert_eq!(all.iter().map(Vec::len).collect::<Vec<_>>(), [100, 100, 50]);
    let mut names: Vec<_> = pages(api, "key=s&limit=3").await.concat().iter().map(|it| it["name"].clone()).collect();
    names.sort_by_key(Value::to_string);
    members.sort();
    assert!(names == members, "{} names", names.len());

    let first = get(api, "/elements?key=s&limit=2", 200).await;
    client.call("SREM s 001 002 003; SADD s 000");
    let next = format!("/elements?key=s&limit=1&after={}", first["next"].as_str().unwrap());
    assert_eq!(get(api, &next, 200).await["elements"], json!([{"name": "004"}]));
    assert_eq!(get(api, &format!("{next}&type=hash"), 400).await["parameter"], "after");
    client.call("DEL s");
    assert_eq!(get(api, &next, 200).await["next"], Value::Null);
}

#[tokio::test]
async fn reverse_pages_are_the_pages_backwards() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    for count in [5, 300] {
        for at in 1..=count {
            client.call(&format!(
                "HSET h f{at} v; SADD s m{at}; ZADD z {} m{at}; LPUSH l e{at}; XADD x * f v{at}",
                at % 3
            ));
        }
        for key in ["h", "s", "z", "l", "x"] {
            let mut backwards = pages(api, &format!("key={key}&limit=4&reverse=true")).await.concat();
            backwards.reverse();
            assert!(backwards.len() >= count && backwards == pages(api, &format!("key={key}")).await.concat(), "{key}");
        }
    }
}

#[tokio::test]
async fn match_reads_a_limited_number_of_names_for_each_page() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    client.call_in_batches("HSET h", (0..15_000).map(|at| format!("f{at:05} v")));
    client.call("SADD s ab b ac; ZADD z 2 ab 0 b 1 ac; RPUSH l a");
    let names = async |query| {
        let names = |page: &Vec<Value>| Vec::from_iter(page.iter().map(|element| element["name"].clone()));
        json!(Vec::from_iter(pages(api, query).await.iter().map(names)))
    };
    assert_eq!(names("key=h&match=*14999").await, json!([[], ["f14999"]]));
    assert_eq!(names("key=h&match=f1499[89]&limit=1&reverse=true").await, json!([["f14999"], ["f14998"], []]));
    assert_eq!(
        [names("key=s&match=a*").await, names("key=z&match=a*").await],
        [json!([["ab", "ac"]]), json!([["ac", "ab"]])]
    );
    assert_eq!(get(api, "/elements?key=l&match=a", 409).await["type"], "/problems/not-a-collection");
}

#[tokio::test(flavor = "multi_thread")]
async fn details_have_the_losing_values_of_fields() {
    let (cluster, ports) = cluster(&[]).await;
    Client::connect(ports[0]).call("HSET h count 1");
    cluster.until_converged().await;
    cluster.cut_all();
    for (port, value) in ports.into_iter().zip([BINARY, "same", "same"]) {
        Client::connect(port).call(&format!("HSET h field {value}; HINCRBY h count 1"));
    }
    cluster.heal();
    cluster.until_converged().await;
    let [count, field] = &pages(cluster.api(1), "key=h&details=true").await[0][..] else { panic!("not two fields") };
    assert_eq!(count, &json!({"name": "count", "value": "4"}));
    let [hidden] = &field["hidden"].as_array().unwrap()[..] else { panic!("{field}") };
    assert_eq!([&field["value"], &hidden["base64"], &hidden["node"]], [&json!("same"), &json!("/wANCg=="), &json!(0)]);
    assert_eq!(pages(cluster.api(1), "key=h").await[0][1].get("hidden"), None);
}

#[tokio::test]
async fn a_collection_over_the_limit_is_read_only_in_pages() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    for field in 0..9 {
        client.call(&format!("HSET large {field} {}", "v".repeat(1_000_000)));
    }
    client.call("SET a 1; HSET small f v");
    let many = send(api.read_many("", ["a", "large"])).await.unwrap();
    for refusal in [get(api, "/keys/large", 409).await, many.json()] {
        assert_eq!((&refusal["type"], &refusal["key"]), (&json!("/problems/collection-too-large"), &json!("large")));
        assert!(refusal["detail"].as_str().unwrap().contains("GET /elements"), "{refusal}");
    }
    let listed = get(api, "/keys?values=true", 200).await;
    let marked = json!({"key": "large", "siblings": 1, "base64": "", "map": true, "too_large": true});
    assert_eq!((&listed["keys"][1], &listed["next"]), (&marked, &json!("large")));
    assert_eq!(get(api, "/keys?values=true&after=large", 200).await["keys"][0]["base64"], "gaFmoXY=");
    assert_eq!(get(api, "/keys/large?values=base64", 200).await["siblings"][0]["too_large"], true);
    assert_eq!(pages(api, "key=large").await.iter().map(Vec::len).collect::<Vec<_>>(), [8, 1]);
}

#[tokio::test]
async fn http_touches_replaces_and_deletes_a_collection() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    client.call("HSET c/h a 1 b 2; SADD c/s x; SADD c/t y");
    assert_eq!(api.write(json!({"touch": ["c/h"], "ttl": 9_000})).await.json()["missing"], json!([]));
    assert!((8_000..=9_000).contains(&client.call("TTL c/h").as_i64().unwrap()));
    send(api.patch_body("", &json!({"add": {"c/s": 1}}))).await.unwrap().assert_problem(409, "not-a-counter");

    let seen = api.get("/keys").await.context();
    client.call("HSET c/h c 3");
    send(api.request(Method::DELETE, "/keys/c/h").header("causal-context", seen)).await.unwrap();
    assert_eq!(client.call("HGETALL c/h"), json!(["c", "3"]), "a delete takes only the fields in its context");
    api.set("c/s", "text").await;
    assert_eq!(client.call("GET c/s"), "text");

    let delete = async || send(api.request(Method::DELETE, "/keys?prefix=c/")).await.unwrap().json();
    assert_eq!(delete().await["deleted"], 3);
    assert_eq!(delete().await["dot"], Value::Null);
    client.expect("DBSIZE; SADD c/s z; SMEMBERS c/s", json!([0, 1, ["z"]]));
}

#[tokio::test]
async fn the_fingerprint_changes_with_elements_alone() {
    let node = RedisNode::start(&[]).await;
    let api = &node.process.api;
    node.client().call("SADD s x");
    let first = api.get("/fingerprint").await.json();
    node.client().call("SADD s y");
    let before = api.get("/fingerprint").await.json();
    // The context covers `x`, but not the sibling in the record of the key.
    let delete = api.request(Method::DELETE, "/keys/s").header("causal-context", first["context"].as_str().unwrap());
    send_ok(delete).await;
    let after = api.get("/fingerprint").await.json();
    assert_ne!(after["fingerprint"], before["fingerprint"]);
    assert_eq!(after["keys"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_collections_are_one_value_for_each_type() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut first, mut second, _] = ports.map(Client::connect);
    first.call("SADD emptied x y");
    cluster.until_converged().await;
    cluster.isolate(0);
    first.call("HSET merged a 1; SADD mixed x; SREM emptied x; ZADD ranked 1 a");
    second.call("HSET merged b 2; HSET mixed f v; SREM emptied y; RPUSH ranked x");
    cluster.heal();
    cluster.until_converged().await;
    for api in [cluster.api(0), cluster.api(2)] {
        let keys =
            [("merged", 1), ("mixed", 2), ("ranked", 2)].map(|(key, count)| json!({"key": key, "siblings": count}));
        assert_eq!(get(api, "/keys", 200).await["keys"], json!(keys));
        assert_eq!(api.read("emptied").await, None);
        assert_eq!(get(api, "/elements?key=merged", 200).await["count"], 2);
        let conflicts = get(api, "/conflicts?values=base64", 200).await;
        let [mixed, ranked] = &conflicts["keys"].as_array().unwrap()[..] else { panic!("{conflicts}") };
        let mut values: Vec<_> = mixed["siblings"].as_array().unwrap().iter().map(|it| it["base64"].clone()).collect();
        values.sort_by_key(Value::to_string);
        assert_eq!(values, ["gaFmoXY=", "kaF4"]);
        assert_eq!(get(api, "/elements?key=mixed", 200).await["type"], "hash");
        assert_eq!(pages(api, "key=mixed&type=set").await, [[json!({"name": "x"})]]);

        let siblings = ranked["siblings"].as_array().unwrap();
        assert_eq!(["zset", "list"].map(|flag| siblings.iter().filter(|it| it[flag] == true).count()), [1, 1]);
        assert_eq!(pages(api, "key=ranked&type=zset").await, [[json!({"name": "a", "score": 1.0})]]);
        assert_eq!(pages(api, "key=ranked&type=list").await, [[json!({"value": "x"})]]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_waits_for_its_context() {
    let (cluster, ports) = cluster(&[]).await;
    cluster.isolate(0);
    Client::connect(ports[0]).call("SADD s x");
    let written = get(cluster.api(0), "/elements?key=s", 200).await;
    let read = async |wait: &str| {
        let request = cluster.api(1).request(Method::GET, "/elements?key=s").header("prefer", wait);
        send(request.header("causal-context", written["context"].as_str().unwrap())).await.unwrap().json()
    };
    assert_eq!(read("wait=0").await["type"], "/problems/context-not-reached");
    cluster.heal();
    assert_eq!(read("wait=30").await["elements"], written["elements"]);
}

#[tokio::test]
async fn elements_need_a_token_that_reads_the_key() {
    let tokens = ["reader --scope read --prefix cart/", "writer --scope write"];
    let (node, [reader, writer]) = RedisNode::with_tokens(tokens).await;
    node.client_with(&writer).call("SADD cart/7 tea; SADD other secret");
    let cases = [
        (&*reader.token, "cart/7", 200),
        (&reader.token, "other", 403),
        (&writer.token, "cart/7", 403),
        ("x", "cart/7", 401),
    ];
    for (token, key, status) in cases {
        let request = node.process.api.request(Method::GET, &format!("/elements?key={key}")).bearer_auth(token);
        let answer = send(request).await.unwrap();
        assert_eq!((answer.status, answer.json().get("elements").is_some()), (status, status == 200), "{key}");
    }
}
