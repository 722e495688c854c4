//! Sorted sets, lists and streams through HTTP, and their order after a state transfer and a restore.

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use causeway_testkit::redis::{
    BINARY, Client, EMPTY, RedisNode, SHORT_LOG, cluster, expect_everywhere, heal_by_state_transfer,
};
use causeway_testkit::{Api, send};
use reqwest::Method;
use serde_json::{Value, json};

use super::collections::{get, pages};

#[tokio::test]
async fn members_come_by_score_with_their_scores() {
    let node = RedisNode::start(&[]).await;
    let api = &node.process.api;
    node.client().call(&format!("ZADD z inf a 1e300 b 0.1 {BINARY} 0.1 c -0 {EMPTY} -2 e -inf f"));
    let elements = json!([
        {"name": "f", "infinite_score": "-Infinity"},
        {"name": "e", "score": -2.0},
        {"name": "", "score": 0.0},
        {"name": "c", "score": 0.1},
        {"name_base64": "/wANCg==", "score": 0.1},
        {"name": "b", "score": 1e300},
        {"name": "a", "infinite_score": "Infinity"},
    ]);
    let page = get(api, "/elements?key=z", 200).await;
    assert_eq!([&page["type"], &page["count"], &page["elements"]], [&json!("zset"), &json!(7), &elements]);
    assert_eq!(json!(pages(api, "key=z&type=zset&limit=1").await.concat()), elements);
    assert_eq!(pages(api, "key=z&values=base64").await[0][1], json!({"name_base64": "ZQ==", "score": -2.0}));
    assert_eq!(get(api, "/elements?key=z&type=set", 409).await["type"], "/problems/not-a-collection");
}

#[tokio::test]
async fn a_list_comes_in_order_without_names() {
    let node = RedisNode::start(&[]).await;
    let api = &node.process.api;
    node.client().call(&format!("RPUSH q b {BINARY} b; LPUSH q {EMPTY}; LINSERT q AFTER b a"));
    let elements = json!([{"value": ""}, {"value": "b"}, {"value": "a"}, {"base64": "/wANCg=="}, {"value": "b"}]);
    let page = get(api, "/elements?key=q", 200).await;
    assert_eq!([&page["type"], &page["count"], &page["elements"]], [&json!("list"), &json!(5), &elements]);
    assert_eq!(json!(pages(api, "key=q&type=list&limit=1").await.concat()), elements);
    assert_eq!(pages(api, "key=q&values=base64").await[0][1], json!({"base64": "Yg=="}));
}

#[tokio::test]
async fn a_cursor_outlives_its_element() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    let long = "x".repeat(50_000);
    client.call(&format!("ZADD z 1 d 2 {long} 3 b 4 a; RPUSH q 1 2 3 4"));
    let mut rests = Vec::new();
    for key in ["z", "q"] {
        let first = get(api, &format!("/elements?key={key}&limit=2"), 200).await;
        rests.push(format!("/elements?key={key}&after={}", first["next"].as_str().unwrap()));
    }
    client.call(&format!("ZREM z {long}; ZADD z 0 b 5 d; LPOP q 3; LPUSH q 0; RPUSH q 5"));
    let members = json!([{"name": "a", "score": 4.0}, {"name": "d", "score": 5.0}]);
    assert_eq!(get(api, &rests[0], 200).await["elements"], members);
    assert_eq!(get(api, &rests[1], 200).await["elements"], json!([{"value": "4"}, {"value": "5"}]));
    assert_eq!(get(api, &format!("{}&type=list", rests[0]), 400).await["parameter"], "after");

    // No element has these positions.
    for (address, count) in [(&b"\x08"[..], 3), (b"\x08\x00", 3), (b"\x08\xff", 0)] {
        let page = get(api, &format!("/elements?key=q&after={}", BASE64_URL_SAFE_NO_PAD.encode(address)), 200).await;
        assert_eq!(page["elements"].as_array().unwrap().len(), count);
    }
}

#[tokio::test]
async fn http_touches_replaces_and_deletes_a_sorted_set_and_a_list() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    client.call("ZADD z 1 a 2 b; RPUSH q a b");
    assert_eq!(api.write(json!({"touch": ["z", "q"], "ttl": 9_000})).await.json()["missing"], json!([]));
    for key in ["z", "q"] {
        assert!((8_000..=9_000).contains(&client.call(&format!("TTL {key}")).as_i64().unwrap()));
    }
    let seen = api.get("/keys").await.context();
    client.call("ZADD z 3 c; RPUSH q c");
    send(api.patch("", &json!({"z": null, "q": null})).header("causal-context", seen)).await.unwrap();
    client.expect("ZRANGE z 0 -1; LRANGE q 0 -1", json!([["c"], ["c"]]));

    api.write(json!({"values": {"z": "text", "q": null}})).await;
    client.expect("GET z; EXISTS q; DEL z; ZADD z 9 d; ZRANGE z 0 -1", json!(["text", 0, 1, 1, ["d"]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn order_survives_transfer_restart_and_backup() {
    let (mut cluster, ports) = cluster(&[SHORT_LOG]).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    let long = "n".repeat(2_000);
    here.call("ZADD z 1 raised 2 removed 3 moved 4 kept; RPUSH q popped a c; HSET h z 1 y 1 x 1");
    here.call_in_batches("ZADD many", (0..3_000).map(|member| format!("-{member} {member}")));
    cluster.until_converged().await;
    cluster.isolate(2);
    here.call(&format!("ZINCRBY z 10 raised; ZREM z removed; ZADD z 5 {long}; LPOP q; LINSERT q AFTER a b"));
    there.call("ZINCRBY z 0.5 raised; ZADD z -inf moved; RPUSH q d e");
    here.call("HSET h q 1 both 1; HDEL h y; HSET h y 2");
    there.call("HSET h both 2 c 1; HINCRBY h z 1");
    heal_by_state_transfer(&cluster).await;
    cluster.until_converged().await;
    there.call("HSET h a 1 both 3");

    let reads = "ZRANGE z 0 -1 WITHSCORES; LRANGE q 0 -1; HKEYS h; ZRANGE many 0 -1";
    let many: Value = (0..3_000).rev().map(|member| member.to_string()).collect();
    let scores = ["moved", "-inf", "kept", "4", &long, "5", "raised", "11.5"];
    let replies = json!([scores, ["a", "b", "c", "d", "e"], ["z", "x", "both", "q", "c", "y", "a"], many]);
    expect_everywhere(&cluster, ports, reads, replies.clone()).await;
    for node in 0..3 {
        cluster.restart(node).await;
    }
    expect_everywhere(&cluster, ports, reads, replies.clone()).await;
    let report = cluster.verify(&[]);
    assert!(report.starts_with("equal: 3 nodes, 5 keys"), "{report}");

    let restored = RedisNode::restored_copy_of(&cluster.launches[2], &[]).await;
    let (api, mut client) = (&restored.process.api, restored.client());
    client.expect(reads, replies);
    let members = pages(api, "key=many&limit=1000").await.concat();
    assert!(Value::from_iter(members.iter().map(|member| member["name"].clone())) == many);
    let fingerprint = async |api: &Api| api.get("/fingerprint").await.json()["fingerprint"].clone();
    assert_eq!(fingerprint(api).await, fingerprint(cluster.api(0)).await);

    client.call("ZADD z 20 moved; LPUSH q first; RPUSH q last");
    let replies = json!([["kept", long, "raised", "moved"], ["first", "a", "b", "c", "d", "e", "last"]]);
    client.expect("ZRANGE z 0 -1; LRANGE q 0 -1", replies);
    assert_eq!(client.call("HSET h b 1; HKEYS h")[7], "b");
}

#[tokio::test]
async fn a_stream_shows_only_its_entries_and_exists_without_any() {
    let node = RedisNode::start(&[]).await;
    let api = &node.process.api;
    node.client().call(&format!(
        "XADD s 9 f a f b; XADD s 10 f {BINARY}; XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >"
    ));
    let entries = json!([{"name": "9-0", "fields": ["f", "a", "f", "b"]}, {"name": "10-0", "fields_base64": ["Zg==", "/wANCg=="]}]);
    let page = get(api, "/elements?key=s", 200).await;
    assert_eq!([&page["type"], &page["count"], &page["elements"]], [&json!("stream"), &json!(2), &entries]);
    assert_eq!(json!(pages(api, "key=s&type=stream&limit=1").await.concat()), entries);
    for (deleted, bytes) in [(10, &b"\x81\xa39-0\x94\xa1f\xa1a\xa1f\xa1b"[..]), (9, b"\x80")] {
        node.client().call(&format!("XDEL s {deleted}"));
        let sibling = &get(api, "/keys/s?values=base64", 200).await["siblings"][0];
        assert_eq!([&sibling["stream"], &sibling["base64"]], [&json!(true), &json!(BASE64_STANDARD.encode(bytes))]);
    }
    api.request(Method::DELETE, "/keys/s").send().await.unwrap().error_for_status().unwrap();
    node.client().expect("XADD s 1 f v; XINFO GROUPS s", json!(["1-0", []]));
}
