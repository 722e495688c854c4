//! Writes that compare the stored value. The comparison with Redis 8 has their replies.

use causeway_testkit::redis::Client;
use causeway_testkit::redis::ordered::OrderedNodes;
use causeway_testkit::redis::{RedisNode, number, start_with_full_disk};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn compare_and_set_loses_no_update_at_three_nodes() {
    const ATTEMPTS: usize = 100;
    let nodes = OrderedNodes::start(&[]).await;
    nodes.client(nodes.primary).call("SET n 0; WAIT 2 0");
    let increment = |mut client: Client| {
        let succeeds = |_: &usize| {
            let old = number(&client.call("GET n"));
            client.call(&format!("SET n {} IFEQ {old}", old + 1)) == "+OK"
        };
        (0..ATTEMPTS).filter(succeeds).count()
    };
    let successes: usize = std::thread::scope(|scope| {
        let clients = [0, 1, 2].map(|node| nodes.client(node)).map(|client| scope.spawn(move || increment(client)));
        clients.map(|client| client.join().unwrap()).iter().sum()
    });
    let commands = format!("DELEX n IFNE {successes}; DELIFEQ n other; DELIFEQ n {successes}");
    assert!(successes > 0);
    nodes.follower().expect(&commands, json!([0, 0, 1]));
}

#[tokio::test]
async fn comparison_needs_the_scope_read() {
    let (node, [writer]) = RedisNode::with_tokens(["writer --scope write"]).await;
    let mut client = node.client_with(&writer);
    client.call("SET k v");
    for command in ["SET k w IFEQ v", "SET k w IFNE x", "DELEX k IFEQ v", "DELEX k IFNE x", "DELIFEQ k v"] {
        client.expect_error(command, "lacks the scope 'read'");
    }
    assert_eq!(client.call("DELEX k"), 1);
}

#[tokio::test]
async fn conditional_deletes_work_on_a_full_disk() {
    let node = RedisNode::start(&[]).await;
    node.client().call("MSETEX 2 a 1 b 2 EX 9000; HSET h f v");
    node.process.terminate().await;
    let _process = start_with_full_disk(&node.launch).await;
    let mut client = Client::connect(node.port);
    client.expect_error("SET a 2 IFEQ 1", "OOM");
    client.expect_error("MSETEX 1 c 3", "OOM");
    client.expect("DELEX a IFEQ 1; DELIFEQ b 2; HGETDEL h FIELDS 1 f; DBSIZE", json!([1, 1, ["v"], 0]));
}
