//! Ordered databases: the whole Redis port at a node that is not the primary.

mod blocking;
mod limits;
mod parts;
mod timeouts;

use std::collections::BTreeSet;
use std::thread;

use causeway_testkit::redis::ordered::{ALL, ORDERED, OrderedNodes};
use causeway_testkit::redis::{Client, RedisNode, assert_error, encode};
use causeway_testkit::tokens::{self, issue};
use causeway_testkit::{turn_for_load, until};
use rustix::process::Signal;
use serde_json::json;
use tempfile::NamedTempFile;

#[tokio::test]
async fn ids_locks_pops_and_watches_are_exact_at_all_nodes() {
    const ROUNDS: usize = 30;
    let _turn = turn_for_load().await;
    let nodes = OrderedNodes::start(&[ALL]).await;
    nodes.follower().call_in_batches("RPUSH jobs", (1..=6 * ROUNDS).map(|job| job.to_string()));
    nodes.follower().call("SET watched 0; WAIT 2 0");
    let work = |mut client: Client| {
        let round = |round| {
            let mut replies = client.pipeline(&format!("INCR id; LPOP jobs; SET lock{round} x NX"));
            // Also a write that has changed nothing brings the primary's state.
            assert_eq!(client.call(&format!("GET lock{round}")), "x");
            let seen: u64 = client.call("WATCH watched; GET watched").as_str().unwrap().parse().unwrap();
            replies.push(client.call(&format!("MULTI; SET watched {}; EXEC", seen + 1)));
            replies
        };
        (0..ROUNDS).map(round).collect::<Vec<_>>()
    };
    let threads = [0, 0, 1, 1, 2, 2].map(|node| nodes.client(node)).map(|client| thread::spawn(move || work(client)));
    let rounds = threads.map(|thread| thread.join().unwrap()).concat();
    for command in 0..2 {
        let numbers = rounds.iter().map(|replies| replies[command].to_string().trim_matches('"').parse().unwrap());
        assert_eq!(numbers.collect::<BTreeSet<usize>>(), (1..=rounds.len()).collect());
    }
    assert_eq!(rounds.iter().filter(|replies| replies[2] == "+OK").count(), ROUNDS);
    let committed = rounds.iter().filter(|replies| replies[3].is_array()).count();
    assert!(committed > 0);
    assert_eq!(nodes.follower().call("GETEX watched"), committed.to_string());
}

#[tokio::test]
async fn only_steps_that_may_write_to_an_ordered_database_are_forwarded() {
    let nodes = OrderedNodes::start(&[ORDERED]).await;
    let local = [
        "GET a; MULTI; GET a; EXEC; EVAL_RO return(1) 0; PUBLISH channel text",
        "SELECT 1; MSET a 1 b 2 c 3; MOVE c 3; EVAL return(1) 0",
        "SELECT 3; FLUSHDB; MULTI; SELECT 0; GET a; EXEC",
    ];
    for commands in local {
        assert_eq!(nodes.forwarded_by(commands).await, 0, "{commands}");
    }
    let ordered = [
        "GET x; MULTI; INCR x; EXEC; GET x",
        "SELECT 1; SET fresh 1; MOVE fresh 2; SET after 1",
        "SELECT 1; COPY b b DB 0",
        "SELECT 1; MULTI; SELECT 2; INCR fresh; EXEC",
        "SELECT 1; EVAL redis.pcall('SELECT',2)redis.call('INCR','fresh') 0",
        "MOVE x 1",
    ];
    for commands in ordered {
        assert_eq!(nodes.forwarded_by(commands).await, 1, "{commands}");
    }
    let mut client = nodes.follower();
    client.expect("MGET b x; SELECT 1; MGET fresh after x", json!([["2", null], "+OK", [null, "1", "1"]]));
    assert_eq!(client.call("MULTI; SELECT 2; DEL none; EXEC; GET fresh"), "3");
    assert_eq!(nodes.forwarded_by("SELECT 1; FLUSHALL").await, 1);
    client.expect("DBSIZE; SELECT 1; DBSIZE", json!([0, "+OK", 0]));

    let own = format!("causeway_node:{}", nodes.followers[0]);
    assert!(client.pipeline("SELECT 0; INCR n; INFO; INCR n")[2].as_str().unwrap().contains(&own));
    client.expect_error("MULTI; INCR n; CLIENT KILL TYPE normal; EXEC", "send CLIENT outside");
    client.expect("INCR n; WAIT 2 0", json!([3, 2]));
    assert_eq!(nodes.client(nodes.followers[1]).call("GET n"), "3");
}

#[tokio::test]
async fn scripts_belong_to_the_node_that_loaded_them() {
    let nodes = OrderedNodes::start(&[ALL]).await;
    let mut client = nodes.follower();
    let call = client.loaded("return(redis.call('INCR','n'))");
    assert_eq!(client.call(&format!("MULTI; {call}; {call}; EXEC")), json!([1, 2]));
    nodes.client(nodes.primary).call("SCRIPT FLUSH");
    assert_eq!(client.call(&call), 3);
    client.expect_error(&format!("SCRIPT FLUSH; {call}"), "-NOSCRIPT");
    let replies = client.pipeline(&format!("{call}; EVAL return(redis.call('INCR','n')) 0; {call}"));
    assert_error(&replies[0], "-NOSCRIPT");
    assert_eq!(replies[1..], [4, 5]);
    client.expect_error(&format!("SCRIPT DEBUG YES; {call}"), "no debugger");
}

#[tokio::test]
async fn rights_of_a_token_hold_at_a_primary_that_lacks_it() {
    let mut nodes = OrderedNodes::start(&[ALL]).await;
    let [shop, reader] = [("shop", "read,write"), ("reader", "read")]
        .map(|(name, scope)| issue(&[name, "--scope", scope, "--prefix", "cart/"]));
    let (file, node) = (NamedTempFile::new().unwrap(), nodes.followers[0]);
    tokens::write(file.path(), &[&shop, &reader]);
    let launch = &mut nodes.cluster.launches[node];
    *launch = launch.clone().with_path("CAUSEWAY_TOKENS_FILE", file.path());
    nodes.cluster.restart(node).await;
    let mut client = nodes.follower();
    client.expect_error("INCR cart/1", "-NOAUTH");
    let replies = client.pipeline(&format!("AUTH {}; INCR cart/1; INCR other; INCR cart/1", shop.token));
    assert_error(&replies[2], "the token 'shop' does not cover");
    assert_eq!([&replies[1], &replies[3]], [1, 2]);
    client.expect_error("EVAL return(redis.call('GET','other')) 0", "-NOPERM");
    client.expect_error(&format!("AUTH {}; INCR cart/1", reader.token), "lacks the scope 'write'");
    assert_eq!(client.call("EVAL return(redis.call('GET','cart/1')) 0"), "2");
    nodes.client(nodes.primary).expect("KEYS *", json!([["cart/1"]]));
}

#[tokio::test]
async fn node_without_peers_orders_its_writes_itself() {
    let node = RedisNode::start(&[ALL]).await;
    node.client().expect("INCR id; INCR id", json!([1, 2]));
    assert!(node.process.terminate().await.success());
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_stops_still_takes_the_ops_that_its_clients_wait_for() {
    let mut nodes = OrderedNodes::linked(&[ALL]).await;
    let [stopping, other] = nodes.followers;
    let (mut client, mut reader) = (nodes.follower(), nodes.client(nodes.primary));
    nodes.cluster.links[&(nodes.primary, stopping)].cut();
    nodes.cluster.links[&(other, stopping)].cut();
    client.send(&encode("SET a 1"));
    until(async || (reader.call("GET a") == "1").then_some(()), async || "the write has not run".into()).await;
    let process = &nodes.cluster.nodes[stopping];
    process.signal(Signal::TERM);
    process.until_logged("stopping").await;
    nodes.cluster.heal();
    assert_eq!(client.reply(), "+OK");
    assert!(nodes.cluster.nodes[stopping].ended().await.success());
}
