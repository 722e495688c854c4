//! A node that is behind announces no expiry that its backlog renews.

use std::time::{Duration, SystemTime};

use causeway_testkit::redis::events::Listener;
use causeway_testkit::{until_cluster_time, until_reaping_ran};
use rustix::process::Signal;

use super::Outage;

const EVENTS: (&str, &str) = ("CAUSEWAY_REDIS_NOTIFY_KEYSPACE_EVENTS", "Ex");

/// Lets the backlog arrive slowly for a while, and returns the events of a subscriber of node 0 until `expired abandoned`.
async fn events_during_a_backlog(outage: &Outage, mut listener: Listener) -> Vec<String> {
    for _ in 0..3 {
        until_reaping_ran(outage.cluster.api(0)).await;
    }
    outage.heal();
    outage.cluster.until_converged().await;
    let events = std::iter::from_fn(|| listener.next_event()).take_while(|event| event != "expired abandoned");
    events.chain(["expired abandoned".to_owned()]).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn restarted_node_announces_no_expiry_that_its_backlog_renews() {
    let mut outage = Outage::start(&[EVENTS]).await;
    outage.cluster.nodes[0].crash();
    outage.write_backlog(2);
    for command in ["SET renewed 1 EX 60", "SET renewed 2 EX 60", "SET abandoned 1 EX 600", "EXPIRE renewed 3000000"] {
        outage.client(2).call(command);
    }
    outage.clocks.set_all(3_600);
    outage.cluster.restart(0).await;
    let listener = Listener::connect(outage.ports[0]);
    assert_eq!(events_during_a_backlog(&outage, listener).await, ["expired abandoned"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn restarted_node_announces_no_expiry_while_its_backlog_pauses() {
    let mut outage = Outage::start(&[EVENTS]).await;
    outage.client(2).call("SET renewed 1 EX 60; SET abandoned 1 EX 600; WAIT 2 0");
    outage.crash_majority();
    outage.write_backlog(2);
    outage.client(2).call("EXPIRE renewed 3000000");
    outage.restart_majority().await;
    let listener = Listener::connect(outage.ports[0]);
    outage.cluster.api(0).until_peer(2, |peer| peer["up_to_date"] == true).await;
    outage.cluster.isolate(2);
    until_reaping_ran(outage.cluster.api(0)).await;
    outage.clocks.set_all(3_600);
    until_cluster_time(outage.cluster.api(0), SystemTime::now() + Duration::from_secs(3_602)).await;
    assert_eq!(events_during_a_backlog(&outage, listener).await, ["expired abandoned"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn thawed_node_announces_no_expiry_that_its_backlog_renews() {
    let outage = Outage::start(&[EVENTS]).await;
    let listener = Listener::connect(outage.ports[0]);
    let mut tracker = outage.client(0);
    outage.client(2).call("SET renewed 1 EX 60; SET overwritten 1 EX 60; SET abandoned 1 EX 600");
    outage.cluster.until_converged().await;
    tracker.call("HELLO 3; CLIENT TRACKING ON; GET abandoned");
    outage.cluster.nodes[0].freeze().await;
    outage.write_backlog(2);
    outage.client(2).call("EXPIRE renewed 3000000; SET overwritten 2");
    outage.clocks.set_all(3_600);
    outage.cluster.nodes[0].signal(Signal::CONT);
    assert_eq!(tracker.reply()[">"][0], "invalidate", "a client must not cache a key that the node hides");
    assert_eq!(events_during_a_backlog(&outage, listener).await, ["expired abandoned"]);
}
