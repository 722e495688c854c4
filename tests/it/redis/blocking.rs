//! Pops that wait for an element.

use causeway_testkit::redis::{Client, RedisNode, SHORT_LOG, cluster, encode, heal_by_state_transfer, until_blocked};
use serde_json::json;

/// Returns a client for each command. They begin to wait in this order.
pub(super) async fn waiters<const N: usize>(port: u16, commands: [&str; N]) -> [Client; N] {
    let (mut observer, mut clients) = (Client::connect(port), [port; N].map(Client::connect));
    until_blocked(&mut observer, 0).await;
    for (earlier, (client, command)) in clients.iter_mut().zip(commands).enumerate() {
        client.send(&encode(command));
        until_blocked(&mut observer, earlier + 1).await;
    }
    clients
}

#[tokio::test]
async fn waiters_are_served_in_their_order() {
    let node = RedisNode::start(&[]).await;
    let commands =
        ["BLPOP q 0", "BRPOP other q 0", "BLMPOP 0 1 q LEFT COUNT 2", "BLMOVE q to LEFT LEFT 0", "BRPOPLPUSH q to 0"];
    let (mut waiting, mut client) = (waiters(node.port, commands).await, node.client());
    // A newcomer is behind all of them, even in the pipeline that pushes.
    client.expect("RPUSH q a b c d e f g; BLPOP q 0", json!([7, ["q", "e"]]));
    let replies = [json!(["q", "a"]), json!(["q", "g"]), json!(["q", ["b", "c"]]), json!("d"), json!("f")];
    assert_eq!(waiting.each_mut().map(Client::reply), replies);
    client.expect("LRANGE to 0 -1; EXISTS q", json!([["f", "d"], 0]));

    let mut waiting = waiters(node.port, ["BZPOPMIN z 0", "BZPOPMAX z 0", "BZMPOP 0 2 y z MIN COUNT 9; PING"]).await;
    client.call("ZADD z 1 a 2 b 3 c");
    let replies = [json!(["z", "a", "1"]), json!(["z", "c", "3"]), json!(["z", [["b", "2"]]])];
    assert_eq!(waiting.each_mut().map(Client::reply), replies);
    assert_eq!(waiting[2].reply(), "+PONG");
}

#[tokio::test]
async fn client_that_has_gone_takes_no_element() {
    let node = RedisNode::start(&[]).await;
    let [gone, mut stays] = waiters(node.port, ["BLPOP q 0; LPOP q; SET ran 1", "BLPOP q 0"]).await;
    let mut client = node.client();
    drop(gone);
    until_blocked(&mut client, 1).await;
    client.call("RPUSH q a b");
    assert_eq!(stays.reply(), json!(["q", "a"]));
    client.expect("LRANGE q 0 -1; EXISTS ran", json!([["b"], 0]));
}

#[tokio::test]
async fn wait_ends_at_its_timeout_and_never_begins_in_a_transaction() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    client.expect("BLPOP q 0.01; BLMOVE q to LEFT LEFT 0.0001; BZPOPMIN q 0.01", json!(["*-1", "*-1", "*-1"]));
    assert_eq!(client.call("MULTI; BLPOP q 0; BRPOPLPUSH q to 0; BZMPOP 0 1 q MIN; EXEC"), json!([null, null, null]));
    assert_eq!(client.call("EVAL return(redis.call('BLPOP','q',0)) 0"), json!(null));
    // A waiter whose time is over holds up nobody.
    client.expect("RPUSH q a; BLPOP q 0", json!([1, ["q", "a"]]));
    client.expect_error("BLPOP q -1", "timeout is negative");
}

#[tokio::test]
async fn waiter_ignores_other_types_and_fails_on_its_target() {
    let node = RedisNode::start(&[]).await;
    let [mut moves, mut pops, mut sorted] =
        waiters(node.port, ["BLMOVE q text LEFT LEFT 0", "BLPOP q 0", "BZPOPMIN q 0"]).await;
    let mut client = node.client();
    for command in ["MSET q 1 text 1", "DEL q", "ZADD q 1 m"] {
        client.call(command);
    }
    assert_eq!(sorted.reply(), json!(["q", "m", "1"]));
    client.call("RPUSH other a; RENAME other q");
    assert!(moves.reply().to_string().contains("WRONGTYPE"));
    assert_eq!(pops.reply(), json!(["q", "a"]));
}

#[tokio::test]
async fn waiter_ends_with_its_token() {
    let tokens = ["kept --scope read,write,status", "revoked --scope read,write,status"];
    let (node, [kept, revoked]) = RedisNode::with_tokens(tokens).await;
    let [mut client, mut waiter] = [&kept, &revoked].map(|token| node.client_with(token));
    waiter.send(&encode("BLPOP q 0"));
    until_blocked(&mut client, 1).await;
    node.revoke(&revoked, &[&kept]).await;
    client.call("RPUSH q a");
    assert_eq!((waiter.next_reply(), client.call("LLEN q")), (None, json!(1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_get_elements_of_peers_also_by_state_transfer() {
    let (cluster, ports) = cluster(&[SHORT_LOG]).await;
    let [mut first, mut second] = waiters(ports[2], ["BRPOP q 0", "BRPOP q 0"]).await;
    Client::connect(ports[0]).call("LPUSH q a");
    assert_eq!(first.reply(), json!(["q", "a"]));
    cluster.until_converged().await;
    cluster.isolate(2);
    Client::connect(ports[0]).call("LPUSH q b");
    heal_by_state_transfer(&cluster).await;
    assert_eq!(second.reply(), json!(["q", "b"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_hold_no_thread_and_end_with_the_node() {
    const WAITERS: usize = 500;
    let node = RedisNode::start(&[]).await;
    let mut clients = Vec::from_iter((0..WAITERS).map(|_| node.client()));
    clients.iter_mut().for_each(|client| client.send(&encode("BLPOP q 0")));
    until_blocked(&mut node.client(), WAITERS).await;
    let threads = std::fs::read_dir(format!("/proc/{}/task", node.process.id())).unwrap().count();
    assert!(threads < WAITERS / 2, "{threads}");
    node.client().call_in_batches("RPUSH q", (0..WAITERS - 10).map(|job| job.to_string()));
    until_blocked(&mut node.client(), 10).await;
    assert!(node.process.terminate().await.success());
    let mut jobs = Vec::from_iter(clients.iter_mut().filter_map(Client::next_reply).map(|reply| reply[1].to_string()));
    jobs.sort();
    jobs.dedup();
    assert_eq!(jobs.len(), WAITERS - 10);
}
