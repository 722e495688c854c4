//! Writes that can't reach the primary at once: their clients go, or their timeouts end.

use std::net::Shutdown;

use causeway_replication::{CALL, GROUP_CALL};
use causeway_testkit::redis::ordered::OrderedNodes;
use causeway_testkit::redis::{Client, encode};
use causeway_testkit::{turn_for_load, until};
use serde_json::json;

use crate::redis::blocking::waiters;

const FIRST_DATABASE: (&str, &str) = ("CAUSEWAY_REDIS_ORDERED", "0");

/// Gives a node an op that no peer gets. Another primary then declines its batches.
fn withhold_op_of(nodes: &OrderedNodes, node: usize) {
    nodes.cluster.links.iter().filter(|((from, _), _)| *from == node).for_each(|(_, link)| link.hold(CALL));
    nodes.client(node).call("SELECT 1; INCR withheld");
}

fn send_at_follower(nodes: &OrderedNodes, commands: &str) -> Client {
    let mut client = nodes.follower();
    client.send(&encode(commands));
    client
}

async fn until_arrived(observer: &mut Client, command: &str, clients: usize) {
    let field = format!("cmd={command}");
    let have_arrived =
        async || (observer.call("CLIENT LIST").as_str()?.matches(&field).count() == clients).then_some(());
    until(have_arrived, async || format!("not all {clients} {command} have arrived")).await;
}

fn half_closed(client: Client) -> Client {
    client.stream.shutdown(Shutdown::Write).unwrap();
    client
}

#[tokio::test(flavor = "multi_thread")]
async fn declined_write_ends_with_its_client() {
    let nodes = OrderedNodes::linked(&[FIRST_DATABASE]).await;
    nodes.follower().call("RPUSH jobs a b c");
    withhold_op_of(&nodes, nodes.followers[0]);
    let mut patient = send_at_follower(&nodes, "LPOP jobs");
    let gone = ["LPOP jobs", "SELECT 1; INCR n; SELECT 0; LPOP jobs; LPOP jobs"]
        .map(|it| half_closed(send_at_follower(&nodes, it)));
    assert_eq!(gone.map(|mut client| json!(client.last_replies())), [json!([]), json!(["+OK", 1, "+OK"])]);
    nodes.cluster.heal();
    assert_eq!([patient.reply(), patient.call("LPOP jobs 9")], [json!("a"), json!(["b", "c"])]);
}

#[tokio::test(flavor = "multi_thread")]
async fn queued_write_is_dropped_only_if_its_client_gives_up() {
    let _turn = turn_for_load().await;
    let nodes = OrderedNodes::linked(&[FIRST_DATABASE]).await;
    let link = &nodes.cluster.links[&(nodes.followers[0], nodes.primary)];
    let mut observer = nodes.follower();
    observer.call("RPUSH jobs a b");
    link.hold(GROUP_CALL);
    nodes.cluster.links[&(nodes.followers[0], nodes.followers[1])].hold(GROUP_CALL);
    // A node has at most 48 bundles in flight, and each of these writes fills one. Small writes could share a bundle.
    let increment = format!("EVAL return(redis.call('INCR','n')) 0 {}", "v".repeat(256 << 10));
    let mut earlier = vec![send_at_follower(&nodes, &increment)];
    until(async || (link.held_requests() > 0).then_some(()), async || "the first write is not sent".into()).await;
    earlier.extend((1..60).map(|_| send_at_follower(&nodes, &increment)));
    until_arrived(&mut observer, "eval", earlier.len()).await;
    let worker = send_at_follower(&nodes, "LPOP jobs");
    until_arrived(&mut observer, "lpop", 1).await;
    let mut forgetful = half_closed(send_at_follower(&nodes, "RPUSH jobs c"));
    let timeout_ms = observer.time_ms() + 1_000;
    observer.until_after(timeout_ms).await;
    let mut under_way = half_closed(earlier.remove(0));
    assert_eq!(half_closed(worker).next_reply(), None);
    nodes.cluster.heal();
    assert_eq!(forgetful.last_replies(), [3]);
    assert!(under_way.last_replies()[0].is_u64() && earlier.iter_mut().all(|client| client.reply().is_u64()));
    assert_eq!(observer.call("INCR n"), 61, "a bundle that is sent again runs once");
    assert_eq!(observer.call("LPOP jobs 9"), json!(["a", "b", "c"]));
}

#[tokio::test]
async fn client_that_closes_after_sending_has_its_writes_run() {
    let nodes = OrderedNodes::start(&[FIRST_DATABASE]).await;
    let (mut client, large) = (nodes.follower(), "v".repeat(300 << 10));
    let sha = client.call(&format!("SET large {large}; SCRIPT LOAD return(redis.call('INCR','n'))"));
    // The script and the large reply each take a second round trip.
    let sender = send_at_follower(&nodes, &format!("EVALSHA {} 0; GETDEL large; INCR n", sha.as_str().unwrap()));
    assert!(json!(half_closed(sender).last_replies()) == json!([1, large, 2]));
    drop(send_at_follower(&nodes, "RPUSH jobs a"));
    assert_eq!(client.call("BLPOP jobs 0"), json!(["jobs", "a"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn woken_pop_times_out_while_the_primary_declines() {
    let nodes = OrderedNodes::linked(&[FIRST_DATABASE]).await;
    let [mut brief, mut patient] = waiters(nodes.ports[nodes.followers[0]], ["BLPOP q 4", "BLPOP q 0"]).await;
    withhold_op_of(&nodes, nodes.followers[0]);
    nodes.client(nodes.primary).call("RPUSH q job");
    assert_eq!(brief.reply(), "*-1");
    nodes.cluster.heal();
    assert_eq!(patient.reply(), json!(["q", "job"]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for new primaries"]
async fn pop_waits_for_a_primary_before_it_calls_a_queue_empty() {
    let mut nodes = OrderedNodes::start(&[FIRST_DATABASE]).await;
    let mut client = nodes.follower();
    client.call("RPUSH q job");
    nodes.cluster.nodes[nodes.primary].crash();
    client.expect("BLPOP q 0.01; BLPOP q 0.01", json!([["q", "job"], "*-1"]));
}
