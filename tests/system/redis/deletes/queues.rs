//! Node 0 deletes a queue of a million jobs while node 1 pushes. The tests print waits and costs, but don't judge them.

use std::time::{Duration, Instant};

use causeway_testkit::redis::{BusyClient, Client, cluster, expect_everywhere, strings};
use causeway_testkit::{Api, Process, WORK_TIMEOUT, scaled, until_within};
use serde_json::json;
use xxhash_rust::xxh3::xxh3_128;

use crate::redis::usage::{LOG_BYTES, disk_bytes};

const JOBS: usize = 1_000_000;
/// The documented bound for a node with little live data. The jobs take more than twice as much.
const MAX_DISK_BYTES: usize = (68 << 20) + LOG_BYTES;

#[derive(Clone, Copy, PartialEq)]
enum Remover {
    Connected,
    Partitioned,
}

/// Returns 192 bytes that compress badly.
pub(super) fn job(number: usize) -> String {
    (0..6).map(|part| format!("{:032x}", xxh3_128(&(6 * number + part).to_le_bytes()))).collect()
}

/// Prints how long pushes and pops at both ends take, and the node's CPU time with its background work. The queue stays as it is.
fn print_cost(when: &str, node: &Process, port: u16) {
    const ROUNDS: u32 = 500;
    let mut client = Client::connect(port);
    let before = node.cpu_time();
    let began = Instant::now();
    for _ in 0..ROUNDS {
        for end in ["L", "R"] {
            client.call(&format!("{end}PUSH q probe"));
            assert_eq!(client.call(&format!("{end}POP q")), "probe");
        }
    }
    let [time, cpu_time] = [began.elapsed(), node.cpu_time() - before].map(|all| all / (2 * ROUNDS));
    eprintln!("a push and a pop {when}: {time:?}, with {cpu_time:?} of CPU time");
}

fn start_bystanders(ports: [u16; 3]) -> [BusyClient; 3] {
    ports.map(|port| BusyClient::start(port, &format!("SET unrelated{port} #")))
}

fn print_waits(when: &str, bystanders: [BusyClient; 3]) {
    let waits = bystanders.map(|client| client.stop().longest_wait);
    eprintln!("longest wait of a client at each node {when}: {waits:?}");
}

async fn until_space_returns(api: &Api) {
    let is_small = async || {
        tokio::time::sleep(Duration::from_millis(250)).await;
        (1..MAX_DISK_BYTES).contains(&disk_bytes(api).await).then_some(())
    };
    let describe = async || format!("{} uses {} bytes", api.url(""), disk_bytes(api).await);
    until_within(WORK_TIMEOUT, is_small, describe).await;
}

/// `delete` must remove all that its node has seen, except for the first `kept` jobs.
async fn check_delete(delete: &str, kept: usize, remover: Remover) {
    let (mut cluster, ports) = cluster(&[("CAUSEWAY_LOG_MAX_BYTES", &LOG_BYTES.to_string())]).await;
    let mut client = Client::connect(ports[0]);
    let jobs = scaled(JOBS);
    for first in (0..jobs).step_by(10_000) {
        client.call_in_batches("RPUSH q", (first..first + 10_000).map(job));
        client.call("WAIT 2 0");
    }
    print_cost("before", &cluster.nodes[0], ports[0]);
    eprintln!("disk before: {} MiB", disk_bytes(cluster.api(0)).await >> 20);
    cluster.until_equal(1).await;
    if remover == Remover::Partitioned {
        cluster.isolate(0);
    }

    let bystanders = start_bystanders(ports);
    let pusher = BusyClient::start(ports[1], "RPUSH q #");
    let seen = strings(&client.call(&format!("MULTI; LRANGE q {jobs} -1; {delete}; EXEC"))[0]);
    if remover == Remover::Connected {
        client.call("WAIT 2 0");
    }
    let pushed = pusher.stop().rounds;
    print_waits("during the removal", bystanders);
    if remover == Remover::Connected {
        cluster.until_equal(1).await;
    }
    print_cost("right after", &cluster.nodes[0], ports[0]);

    cluster.restart(0).await;
    // Any node that starts without its peers lets clients wait for these at first.
    Client::connect(ports[0]).call("PING");
    let bystanders = start_bystanders(ports);
    until_space_returns(cluster.api(0)).await;
    cluster.heal();
    until_space_returns(cluster.api(1)).await;
    until_space_returns(cluster.api(2)).await;
    print_waits("until the space returned", bystanders);
    eprintln!("disk after: {} MiB", disk_bytes(cluster.api(0)).await >> 20);

    let unseen = (seen.len()..pushed).map(|round| round.to_string());
    let left = Vec::from_iter((0..kept).map(job).chain(unseen));
    expect_everywhere(&cluster, ports, "LLEN q; LRANGE q 0 -1", json!([left.len(), left])).await;
    print_cost("at the end", &cluster.nodes[0], ports[0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn long_del_is_exact_and_frees_the_disk() {
    check_delete("DEL q", 0, Remover::Connected).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn endurance_del_at_a_partitioned_node_is_exact_and_frees_the_disk() {
    check_delete("DEL q", 0, Remover::Partitioned).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn endurance_trim_is_exact_and_frees_the_disk() {
    check_delete("LTRIM q 0 9", 10, Remover::Connected).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn endurance_trim_at_a_partitioned_node_is_exact_and_frees_the_disk() {
    check_delete("LTRIM q 0 9", 10, Remover::Partitioned).await;
}
