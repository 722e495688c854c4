//! The same keys and the same memory through both protocols.

mod browsing;
mod collections;
mod ranked;
mod watch;

use causeway_testkit::redis::{BINARY, RedisNode, assert_error, default_cluster};
use causeway_testkit::{ask, send, send_ok, until};
use reqwest::Method;
use serde_json::{Value, json};

#[tokio::test]
async fn http_and_redis_read_each_others_writes() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    api.write(json!({"values": {"db3/a": "grüß"}, "base64": {"bytes": "/wA="}, "add": {"n": 5}, "ttl": 9_000})).await;
    client.expect("SELECT 3; GET a; SELECT 0; GET bytes; INCR n", json!(["+OK", "grüß", "+OK", r"\xff\x00", 6]));
    assert!((8_000..=9_000).contains(&client.call("TTL n").as_i64().unwrap()));
    api.write(json!({"add": {"n": 1}})).await;
    assert_eq!(client.call("GET n"), "7");

    client.call(&format!("HSET h a 1 b {BINARY} c 3; HDEL h c; SELECT 15; SET s ann EXAT 4102444800; SELECT 0"));
    let answer = api.get("/keys/db15/s").await;
    assert_eq!((&*answer.body, answer.header("causeway-expires")), ("ann", Some("2100-01-01T00:00:00.000Z")));
    let map = api.request(Method::GET, "/keys/h").send().await.unwrap();
    assert_eq!(map.headers()["content-type"], "application/msgpack");
    assert_eq!(map.bytes().await.unwrap(), b"\x82\xa1a\xa11\xa1b\xc4\x04\xff\0\r\n"[..]);

    assert_eq!(api.get("/keys?prefix=h&values=true").await.json()["keys"][0]["map"], true);

    client.call("HDEL h a b; PEXPIRE bytes 1");
    until(async || api.read("bytes").await.is_none().then_some(()), async || "it does not expire".into()).await;
    client.expect("GET bytes; KEYS *", json!([null, ["n"]]));
    assert_eq!(api.read("h").await, None);
    assert_eq!(api.get("/keys?prefix=h").await.json()["keys"], json!([]));
}

#[tokio::test]
async fn http_serves_an_expiry_beyond_its_own_limit() {
    let node = RedisNode::start(&[]).await;
    node.client().expect("SET a 1 PXAT 9223372036854775807; PEXPIRETIME a", json!(["+OK", i64::MAX]));
    for path in ["/keys/a", "/read?key=a&resolve=all", "/keys?values=true", "/fingerprint", "/status"] {
        assert_eq!(node.process.api.get(path).await.status, 200, "{path}");
    }
}

#[tokio::test]
async fn a_transaction_is_one_event_and_a_renewal_is_none() {
    let node = RedisNode::start(&[]).await;
    let mut events = node.process.api.events("/watch").await;
    let mut client = node.client();
    let mut next_change = async || {
        while let Some(event) = events.next().await.unwrap() {
            if event.name == "change" {
                let brief = |entry: &Value| json!([entry["key"], entry["value"], entry["base64"]]);
                return event.json()["entries"].as_array().unwrap().iter().map(brief).collect::<Value>();
            }
        }
        panic!("the watch ended")
    };
    for command in ["MULTI", "SET a 1", "APPEND a 2", "HSET h f v", "INCR n", "INCRBY n 4", "EXEC"] {
        client.call(command);
    }
    assert_eq!(next_change().await, json!([["a", "12", null], ["h", null, "gaFmoXY="], ["n", "5", null]]));
    client.call("SET a 12 EX 9000; EXPIRE h 9000");
    client.call("MULTI; HDEL h f; DEL n; INCR n; EXEC");
    assert_eq!(next_change().await, json!([["h", null, null], ["n", "1", null]]));
}

#[tokio::test]
async fn the_body_of_an_http_request_is_not_run() {
    let node = RedisNode::start(&[]).await;
    for method in ["POST", "PUT", "GET"] {
        let mut client = node.client();
        client.send(format!("{method} / HTTP/1.1\r\nHost: localhost\r\n\r\nSET a 1\r\n").as_bytes());
        assert_error(client.last_replies().last().unwrap(), "not HTTP");
    }
    assert_eq!(node.client().call("DBSIZE"), 0);
}

#[tokio::test]
async fn both_ports_share_the_memory_for_bodies() {
    const LIMIT: usize = 2 << 20;
    let limits = [
        ("CAUSEWAY_MAX_BODIES_BYTES", &*LIMIT.to_string()),
        ("CAUSEWAY_MAX_REQUEST_BYTES", "1048576"),
        ("CAUSEWAY_MAX_ENTRIES", "100"),
    ];
    let node = RedisNode::start(&limits).await;
    let write =
        async |bytes: usize| send(node.process.api.patch("", &json!({"k": "v".repeat(bytes)}))).await.unwrap().status;
    assert_eq!(write(LIMIT / 4).await, 200);

    // Open transactions take all the memory that the Redis port gets.
    let command = format!("MULTI; SET k {}", "v".repeat(LIMIT / 32));
    let mut holders = Vec::new();
    while node.process.api.metric(r#"causeway_overload_waits_total{limit="bodies"}"#).await == Some(0.0) {
        assert!(holders.len() < 64, "no connection has waited for memory");
        holders.push(node.client());
        holders.last_mut().unwrap().call(&command);
    }
    assert!(holders.len() >= 32, "{}", holders.len());
    assert_eq!(write(LIMIT / 4).await, 503, "together the ports would exceed the limit");
    assert_eq!(write(LIMIT / 16).await, 200, "the Redis port leaves room for HTTP");

    drop(holders);
    until(async || (write(LIMIT / 4).await == 200).then_some(()), async || "the memory is not freed".into()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_of_a_prefix_takes_only_the_database_that_it_names() {
    let (cluster, _) = default_cluster(&[]).await;
    let keys = ["db_host", "db1/page", "db10/cart", "db2/id"];
    let api = cluster.api(0);
    for (query, left, spared) in [
        ("prefix=db", keys[1..].to_vec(), json!([1, 10, 2])),
        ("prefix=db1", keys.to_vec(), json!([1, 10])),
        ("prefix=db1/", vec!["db_host", "db10/cart", "db2/id"], Value::Null),
        ("prefix=db2", keys.to_vec(), json!([2])),
        ("prefix=db&database=0", keys[1..].to_vec(), Value::Null),
        ("prefix=db&database=1", vec!["db_host", "db10/cart", "db2/id"], Value::Null),
        ("prefix=db&database=2", keys[..3].to_vec(), Value::Null),
        ("prefix=db2/i", keys[..3].to_vec(), Value::Null),
    ] {
        send_ok(api.patch("", &keys.iter().map(|key| (*key, "1")).collect())).await;
        let answer = send_ok(api.request(Method::DELETE, &format!("/keys?{query}"))).await.json();
        assert_eq!(answer["spared_databases"], spared, "{query}");
        for key in keys {
            assert_eq!(api.read(key).await.is_some(), left.contains(&key), "{query}: {key}");
        }
    }
    for (query, remedy) in [("prefix=cart&database=2", "with db2/"), ("prefix=db2/&database=0", "without db2/")] {
        let answer = send(api.request(Method::DELETE, &format!("/keys?{query}"))).await.unwrap();
        assert!(answer.status == 400 && answer.body.contains(remedy), "{}", answer.body);
    }
    api.set("db2/id", "1").await;
    let port = cluster.launches[0].port;
    assert!(ask(port, &["delete", "--prefix", "db"]).err.contains("--database 2 deletes them"));
    assert_eq!(ask(port, &["delete", "--prefix", "db", "--database", "2"]).out, "deleted 1 key\n");
}
