//! Blocking pops wait at their own node, and take their element at the primary.

use std::collections::BTreeSet;

use causeway_testkit::redis::ordered::{ALL, OrderedNodes};
use causeway_testkit::redis::{Client, until_blocked};
use serde_json::json;

use crate::redis::blocking::waiters;

#[tokio::test]
async fn each_element_goes_to_one_waiter_of_any_node() {
    let nodes = OrderedNodes::start(&[ALL]).await;
    let mut waiting = Vec::new();
    for port in nodes.ports {
        waiting.extend(waiters(port, ["BLPOP q 0", "BRPOP other q 0", "BLPOP q other 0", "BRPOP q 0"]).await);
    }
    for jobs in ["a", "b c d e f", "g", "h i j k l m"] {
        nodes.follower().call(&format!("RPUSH q {jobs}"));
    }
    let mut taken: BTreeSet<_> = waiting.iter_mut().map(|client| client.reply()[1].to_string()).collect();
    let left = nodes.follower().call("LPOP q 9");
    taken.extend(left.as_array().unwrap().iter().map(ToString::to_string));
    assert_eq!((taken.len(), left.as_array().unwrap().len()), (13, 1));
}

#[tokio::test]
async fn one_element_costs_one_attempt_of_the_first_waiter() {
    let nodes = OrderedNodes::start(&[ALL]).await;
    let node = nodes.followers[0];
    let [gone, mut first, mut second, mut third] = waiters(nodes.ports[node], ["BZPOPMIN z 0; INCR served"; 4]).await;
    drop(gone);
    until_blocked(&mut nodes.follower(), 3).await;
    let before = nodes.batches(node, "forwarded").await;
    let mut producer = nodes.client(nodes.primary);
    producer.call("SET z text");
    producer.call("DEL z");
    for (waiter, number) in [&mut first, &mut second, &mut third].into_iter().zip(1..) {
        producer.call("ZADD z 1 job");
        assert_eq!([waiter.reply(), waiter.reply()], [json!(["z", "job", "1"]), json!(number)]);
    }
    // Under load, the `INCR` can be a batch of its own. If all waiters tried for each element, there would be more.
    assert!((3..6).contains(&(nodes.batches(node, "forwarded").await - before)));
    first.expect("INCR served; BLPOP none 0.01; INCR served", json!([4, "*-1", 5]));
}

#[tokio::test]
async fn waiters_outlast_their_primary() {
    let mut nodes = OrderedNodes::start(&[ALL]).await;
    let [mut one] = waiters(nodes.ports[nodes.followers[0]], ["BLMOVE q taken LEFT LEFT 0"]).await;
    let [mut other] = waiters(nodes.ports[nodes.followers[1]], ["BLMOVE q taken LEFT LEFT 0"]).await;
    nodes.cluster.restart(nodes.primary).await;
    nodes.find_primary().await;
    nodes.follower().call("RPUSH q a b");
    assert_ne!(one.reply(), other.reply());
    assert_eq!([&mut one, &mut other].map(|client: &mut Client| client.call("LPOP q")), [json!(null), json!(null)]);
}
