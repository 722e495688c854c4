//! The default limits admit what caches bring.

use causeway_testkit::redis::RedisNode;
use causeway_testkit::send;
use reqwest::Method;

const MIB: usize = 1 << 20;

#[tokio::test]
async fn the_largest_key_and_value_pass_both_ports() {
    let node = RedisNode::start(&[]).await;
    let (mut client, key, value) = (node.client(), "é".repeat(4 << 10), "v".repeat(8 * MIB));
    assert_eq!(client.call(&format!("SET {key} {value}; STRLEN {key}")), value.len());
    assert!(node.process.api.read(&key).await == Some(value.clone()));
    node.process.api.set(&key, &value.replace('v', "w")).await;
    assert_eq!(client.call(&format!("GETRANGE {key} -2 -1")), "ww");
    client.expect_error(&format!("APPEND {key} w"), "8388608 bytes in a value");
    client.expect_error(&format!("SET {key}k v"), "8192 bytes in a key");
}

#[tokio::test]
async fn large_values_have_fewer_siblings() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_SIBLINGS", "4")]).await;
    let empty = node.process.api.get("/read?key=k").await;
    let put = async |bytes| {
        let request = node.process.api.request(Method::PUT, "/keys/k").body(vec![b'v'; bytes]);
        send(request.header("causal-context", empty.header("causal-context").unwrap())).await.unwrap()
    };
    assert_eq!([put(2 * MIB).await.status, put(2 * MIB).await.status], [200, 200]);
    assert_eq!(put(2 * MIB).await.json()["limit"], 2);
    assert_eq!(put(MIB).await.status, 200);
}
