//! With no setting but the Redis port, writes at different nodes behave as at one server.

mod faults;

use std::collections::BTreeMap;
use std::sync::Barrier;
use std::thread;

use causeway_testkit::redis::{Client, RedisNode, number, with_port};
use causeway_testkit::{Cluster, Launch, free_port, sized, turn_for_load};
use serde_json::{Value, json};
use tempfile::TempDir;

/// Returns how to start the nodes of a cluster, and the Redis ports. Only the first `with_ports` nodes have one.
fn launches(directory: &TempDir, size: u32, with_ports: u32) -> (Vec<Launch>, Vec<u16>) {
    let peers = Vec::from_iter((0..size).map(|id| (id, free_port())));
    let ports = Vec::from_iter((0..with_ports).map(|_| free_port()));
    let launch = |&(id, port): &(u32, u16)| {
        let launch = Launch::by_environment(&directory.path().join(id.to_string()), id, port, &peers).untuned();
        ports.get(id as usize).into_iter().fold(launch, |launch, port| with_port(launch, *port))
    };
    (peers.iter().map(launch).collect(), ports)
}

async fn start(size: u32, with_ports: u32) -> (Cluster, Vec<u16>) {
    let directory = TempDir::new().unwrap();
    let (launches, ports) = launches(&directory, size, with_ports);
    (Cluster::start(directory, launches, BTreeMap::new()).await, ports)
}

/// Runs rounds with a client at each node, and returns the replies of each round. The clients begin each round together. `request`
/// gets the node and the round.
fn race(ports: &[u16], rounds: usize, request: impl Fn(&mut Client, usize, usize) -> Value + Sync) -> Vec<Vec<Value>> {
    let mut clients = Vec::from_iter(ports.iter().map(|port| Client::connect(*port)));
    let (start, request) = (&Barrier::new(ports.len()), &request);
    let run_round = |round| {
        thread::scope(|scope| {
            let threads = Vec::from_iter(clients.iter_mut().enumerate().map(|(node, client)| {
                scope.spawn(move || {
                    start.wait();
                    request(client, node, round)
                })
            }));
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        })
    };
    (0..rounds).map(run_round).collect()
}

/// Reads at each node. The write before the read makes the node show all earlier writes.
fn expect_at_each(ports: &[u16], command: &str, reply: Value) {
    for port in ports {
        assert_eq!(Client::connect(*port).call(&format!("DEL nothing; {command}")), reply, "{command}");
    }
}

fn check_locks(ports: &[u16], rounds: usize) {
    for replies in race(ports, rounds, |client, node, round| client.call(&format!("SET lock{round} {node} NX"))) {
        assert_eq!(replies.iter().filter(|reply| **reply == "+OK").count(), 1, "{replies:?}");
    }
}

fn check_watches(ports: &[u16], rounds: usize) {
    let replies = race(ports, rounds, |client, _, _| {
        let balance = number(&client.call("WATCH balance; GET balance"));
        client.call(&format!("MULTI; SET balance {}; EXEC", balance + 1))
    });
    let commits = replies.concat().iter().filter(|reply| reply.is_array()).count();
    assert!(commits >= rounds, "{commits} commits in {rounds} rounds");
    expect_at_each(ports, "GET balance", json!(commits.to_string()));
}

fn check_changes_of_strings(ports: &[u16], rounds: usize) {
    race(ports, rounds, |client, node, round| {
        let place = round * ports.len() + node;
        client.call(&format!("APPEND log x; SETBIT bits {place} 1"));
        client.call(&format!("SETRANGE range {place} x; BITFIELD field INCRBY u32 0 1"))
    });
    let changes = rounds * ports.len();
    expect_at_each(ports, "STRLEN log", json!(changes));
    expect_at_each(ports, "BITCOUNT bits", json!(changes));
    expect_at_each(ports, "GET range", json!("x".repeat(changes)));
    expect_at_each(ports, "BITFIELD_RO field GET u32 0", json!([changes]));
}

async fn check_races(size: u32, with_ports: u32) {
    let _turn = turn_for_load().await;
    let (_cluster, ports) = start(size, with_ports).await;
    let rounds = sized(20, 100);
    check_locks(&ports, rounds);
    check_watches(&ports, rounds);
    check_changes_of_strings(&ports, rounds);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_lose_no_update() {
    check_races(2, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_lose_no_update() {
    check_races(3, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn five_nodes_lose_no_update() {
    check_races(5, 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_without_a_redis_port_are_not_needed_for_the_order() {
    let _turn = turn_for_load().await;
    let (mut cluster, ports) = start(4, 2).await;
    check_locks(&ports, 10);
    cluster.api(3).until_status(|status| status["keys"] == 10).await;
    cluster.nodes[2].crash();
    cluster.nodes[3].crash();
    check_watches(&ports, 10);
    let group = &cluster.api(0).status().await["ordered"]["group"];
    assert_eq!((&group["standing"], &group["voters"]), (&json!("led"), &json!([0, 1])));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_raft_runs_without_a_second_redis_port() {
    let has_journal = |launch: &Launch, id| launch.data_dir(id).join("group").exists();
    let single = RedisNode::start(&[]).await;
    assert_eq!(single.client().call("INCR id"), 1);
    assert!(!has_journal(&single.launch, 0));
    for with_ports in 0..=2 {
        let (cluster, ports) = start(2, with_ports).await;
        cluster.api(0).set("id", "1").await;
        ports.iter().for_each(|port| drop(Client::connect(*port).call("INCR other")));
        cluster.until_equal(1).await;
        for (id, launch) in (0..).zip(&cluster.launches) {
            assert_eq!(has_journal(launch, id), with_ports == 2, "node {id} beside {with_ports} Redis ports");
        }
    }
}
