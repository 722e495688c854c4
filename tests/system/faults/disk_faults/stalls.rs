//! System calls on a node's data that hang or exceed a quota for a while. The node says so, and recovers without a restart.

use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::thread;

use causeway_testkit::redis::ordered::{MAJORITY, ORDERED, until_primary_among};
use causeway_testkit::redis::{
    ACTIVE_ACTIVE, Client, RedisNode, caches, cluster, encode, expect_role, with_all, with_port,
};
use causeway_testkit::{Cluster, Process, ask, free_ports, until, until_answers, until_done};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

const HANG: &str = "delay_enter=300s";
const LITTLE_MEMORY: (&str, &str) = ("CAUSEWAY_MEMORY_BYTES", "256Mi");

/// A fault of a running node's system calls, which lasts until this is dropped.
struct CallFault(Child);

impl CallFault {
    /// Injects `fault` into the system calls `calls` of the named thread, or of all threads if `thread` is empty.
    async fn inject(node: &Process, thread: &str, calls: &str, fault: &str) -> Self {
        let mut strace = Command::new("strace");
        strace.args(["-q", "-o", "/dev/null", &format!("--trace={calls}"), &format!("--inject={calls}:{fault}")]);
        if thread.is_empty() {
            strace.args(["-f", "-p", &node.id().to_string()]);
        } else {
            strace.arg("-p").arg(node.threads(thread)[0].file_name().unwrap());
        }
        let fault = Self(strace.spawn().expect("this test needs strace"));
        let is_untraced = |thread: &PathBuf| {
            fs::read_to_string(thread.join("status")).is_ok_and(|status| status.contains("TracerPid:\t0"))
        };
        let is_attached = async || (!node.threads(thread).iter().any(is_untraced)).then_some(());
        until(is_attached, async || "this test needs the right to trace".into()).await;
        fault
    }
}

impl Drop for CallFault {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        let _ = self.0.wait();
    }
}

/// Returns a client that has sent a command, and has not read the reply.
fn sent(port: u16, command: &str) -> Client {
    let mut client = Client::connect(port);
    client.send(&encode(command));
    client
}

async fn until_role(port: u16, role: &str) {
    let has_role = async || Client::connect(port).try_call("ROLE").ok().filter(|reply| reply[0] == role);
    until(has_role, async || format!("the node is no {role}")).await;
}

/// Expects that a node without peers reports its stall, still reads `key`, and recovers when the fault ends.
async fn expect_stall(node: &RedisNode, fault: CallFault) {
    let Process { api, port, .. } = &node.process;
    until_answers(503, async || api.get("/readyz/strict").await).await.assert_problem(503, "disk-stalled");
    assert_eq!(api.until_finding_at("disk-stalled", &[0]).await["severity"], "critical");
    assert_eq!(ask(*port, &["status", "--check"]).code, Some(1));
    assert!(ask(*port, &["healthcheck", "--strict"]).failed(1).contains("disk-stalled"));
    ask(*port, &["healthcheck"]).printed();
    assert_eq!(api.metric("causeway_service_state{state=\"stalled\"}").await, Some(1.0));
    assert_eq!(api.read("key").await.as_deref(), Some("value"));
    node.client().expect("GET key; DBSIZE; SCAN 0", json!(["value", 1, ["0", ["key"]]]));
    expect_role(node.client(), "stalled", None);
    node.process.until_logged("the disk is stalled").await;

    drop(fault);
    api.until_no_finding("disk-stalled").await;
    ask(*port, &["healthcheck", "--strict"]).printed();
    node.process.until_logged("the disk has responded after").await;
    node.client().call("SET key again");
}

async fn node_with_key(settings: &[(&str, &str)]) -> RedisNode {
    let node = RedisNode::start(settings).await;
    node.client().call("SET key value");
    node
}

/// Fills one write buffer of a node with [`LITTLE_MEMORY`]. That starts a flush, but is too little to make commits wait.
fn cause_flush(port: u16) {
    let mut client = Client::connect(port);
    client.call("SELECT 3");
    let value = "v".repeat(1_000);
    for batch in 0..25 {
        client.call_in_batches("MSET", (0..100).map(|number| format!("{batch}-{number} {value}")));
    }
}

#[tokio::test]
#[ignore = "needs strace"]
async fn hung_sync_of_a_commit_is_a_stall() {
    let node = node_with_key(&[caches::CACHE]).await;
    let fault = CallFault::inject(&node.process, "", "fdatasync", HANG).await;
    let mut writer = sent(node.port, "SET key new");
    expect_stall(&node, fault).await;
    assert_eq!(writer.reply(), "+OK");
}

#[tokio::test]
#[ignore = "needs strace"]
async fn hung_sync_of_a_cache_is_a_stall() {
    let node = node_with_key(&[caches::CACHE]).await;
    let fault = CallFault::inject(&node.process, "", "fdatasync", HANG).await;
    let _writer = sent(node.port, "SELECT 1; SET page text");
    expect_stall(&node, fault).await;
}

#[tokio::test]
#[ignore = "needs strace"]
async fn hung_sync_of_the_identity_file_is_a_stall() {
    let (mut cluster, _) = cluster(&[ACTIVE_ACTIVE]).await;
    cluster.until_converged().await;
    let fault = CallFault::inject(&cluster.nodes[0], "", "fsync", HANG).await;
    // A node stores the cache settings of its peers in its identity file.
    cluster.launches[1] = with_all(cluster.launches[1].clone(), &[caches::CACHE]);
    cluster.restart(1).await;
    let api = cluster.api(0);
    assert_eq!(api.until_finding_at("disk-stalled", &[0]).await["severity"], "critical");
    drop(fault);
    api.until_no_finding("disk-stalled").await;
    api.set("key", "value").await;
}

#[tokio::test]
#[ignore = "needs strace"]
async fn hung_sync_of_a_flush_is_a_stall() {
    let node = node_with_key(&[LITTLE_MEMORY]).await;
    let fault = CallFault::inject(&node.process, "flush", "fsync", HANG).await;
    cause_flush(node.port);
    expect_stall(&node, fault).await;
}

#[tokio::test]
#[ignore = "needs strace"]
async fn hung_sync_of_the_list_of_tables_is_a_stall() {
    let node = node_with_key(&[LITTLE_MEMORY]).await;
    // The first compaction only moves tables, so it syncs nothing but their list.
    let fault = CallFault::inject(&node.process, "merge", "fsync", HANG).await;
    let port = node.port;
    let writer = thread::spawn(move || cause_flush(port));
    let api = &node.process.api;
    until_answers(503, async || api.get("/readyz/strict").await).await;
    api.until_finding_at("disk-stalled", &[0]).await;
    drop(fault);
    writer.join().unwrap();
    api.until_no_finding("disk-stalled").await;
}

#[tokio::test]
#[ignore = "needs strace"]
async fn hung_compaction_is_a_stall_once_commits_wait() {
    let node = node_with_key(&[LITTLE_MEMORY]).await;
    let fault = CallFault::inject(&node.process, "merge", "pread64", HANG).await;
    let port = node.port;
    let writer = thread::spawn(move || (0..25).for_each(|_| cause_flush(port)));
    let api = &node.process.api;
    let progress = async || (api.get("/readyz/strict").await.status, api.metric("causeway_log_ops").await);
    until_done(progress, |(status, _)| *status == 503).await;
    expect_stall(&node, fault).await;
    writer.join().unwrap();
}

#[tokio::test]
#[ignore = "needs strace"]
async fn slow_flush_that_advances_is_no_stall() {
    let node = node_with_key(&[LITTLE_MEMORY]).await;
    let _fault = CallFault::inject(&node.process, "flush", "write", "delay_enter=2s:when=1..6").await;
    let list_of_tables = || fs::read(node.launch.data_dir(0).join("store/keys/current")).unwrap();
    let before = list_of_tables();
    cause_flush(node.port);
    let is_flushed = async || {
        assert_eq!(node.process.api.get("/readyz/strict").await.status, 200);
        (list_of_tables() != before).then_some(())
    };
    until(is_flushed, async || "the flush does not end".into()).await;
}

#[tokio::test]
#[ignore = "needs strace"]
async fn hung_check_of_free_space_is_a_stall() {
    let node = node_with_key(&[]).await;
    expect_stall(&node, CallFault::inject(&node.process, "", "statfs", HANG).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs strace"]
async fn hung_sync_of_the_journal_is_a_stall() {
    let (cluster, ports) = cluster(&[ORDERED, MAJORITY]).await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    let follower = (primary + 1) % 3;
    let fault = CallFault::inject(&cluster.nodes[follower], "", "fdatasync", HANG).await;
    // The delete of a missing key makes the follower sync an entry to its journal, but commit no op.
    Client::connect(ports[primary]).call("DEL missing");
    cluster.api(primary).until_finding_at("disk-stalled", &[follower]).await;
    drop(fault);
    cluster.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs strace"]
async fn deposed_primary_with_a_hung_disk_is_no_second_primary() {
    let (cluster, ports) = cluster(&[ORDERED, MAJORITY]).await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    let _fault = CallFault::inject(&cluster.nodes[primary], "", "fdatasync", HANG).await;
    let _writer = sent(ports[primary], "INCR id");
    let others = [(primary + 1) % 3, (primary + 2) % 3];
    let is_stalled = async || {
        let mut kinds = Vec::new();
        for node in &cluster.nodes {
            kinds.extend(node.api.findings().await.into_iter().map(|mut finding| finding["kind"].take()));
        }
        assert!(!kinds.contains(&json!("two-primaries")));
        kinds.contains(&json!("disk-stalled")).then_some(())
    };
    tokio::join!(until(is_stalled, async || "no node finds the stall".into()), until_primary_among(&cluster, &others));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs strace"]
async fn slow_syncs_are_named_and_no_healthy_node_is_blamed() {
    let (cluster, ports) = cluster(&[]).await;
    let fault = CallFault::inject(&cluster.nodes[0], "", "fdatasync", "delay_enter=4s").await;
    // Long enough for a write to count as lagging.
    for round in 0..5 {
        let mut writers = [0, 1].map(|node| sent(ports[node], &format!("SET at{node} {round}")));
        assert!(writers.iter_mut().all(|writer| writer.reply() == "+OK"));
    }
    let _writer = sent(ports[0], "SET last 1");
    for node in 0..2 {
        assert_eq!(cluster.api(node).until_only_findings(&["disk-slow"]).await[0]["nodes"], json!([0]));
    }
    cluster.api(0).until_finding_says("disk-slow", "takes 4 s").await;
    cluster.nodes[0].until_logged("the disk takes 4 s").await;
    drop(fault);
    cluster.api(1).until_no_finding("disk-slow").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs strace"]
async fn stalled_node_leaves_a_balancer_only_while_a_peer_serves() {
    let (cluster, ports) = cluster(&[]).await;
    let probe = async |node| cluster.api(node).get("/readyz/strict?stand_in=1").await;
    let mut faults = vec![CallFault::inject(&cluster.nodes[0], "", "fdatasync", HANG).await];
    Client::connect(ports[1]).call("SET key value");
    until_role(ports[0], "slave").await;
    probe(0).await.assert_problem(503, "disk-stalled");
    cluster.api(1).until_finding_at("disk-stalled", &[0]).await;

    for node in &cluster.nodes[1..] {
        faults.push(CallFault::inject(node, "", "fdatasync", HANG).await);
    }
    let writers = ports.map(|port| sent(port, "INCR count"));
    for (node, port) in ports.into_iter().enumerate() {
        cluster.api(node).until_status(|status| status["state"] == "stalled").await;
        until_role(port, "master").await;
        assert_eq!(probe(node).await.status, 200);
    }
    drop(faults);
    for mut writer in writers {
        assert!(writer.reply().is_number());
    }
    cluster.until_healthy().await;
    cluster.until_converged().await;
    assert_eq!(Client::connect(ports[0]).call("GET count"), "3");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs strace"]
async fn stalled_node_sends_sentinel_clients_away_only_while_a_peer_serves() {
    let ports: [u16; 3] = free_ports();
    let advertising = |id, launch| {
        let port = ports[id as usize];
        with_all(with_port(launch, port), &[ACTIVE_ACTIVE])
            .with("CAUSEWAY_REDIS_ADVERTISE", &format!("localhost:{port}"))
    };
    let mut cluster = Cluster::linked_with(advertising).await;
    cluster.until_acknowledged().await;
    let until_nearest_in = async |wanted: &[u16]| {
        let named = || Client::connect(ports[0]).try_call("SENTINEL get-master-addr-by-name nearest").ok();
        let is_wanted = async || named().filter(|named| wanted.iter().any(|port| named[1] == json!(port.to_string())));
        until(is_wanted, async || format!("node 0 names {:?}", named())).await;
    };
    until_nearest_in(&ports[..1]).await;
    let _fault = CallFault::inject(&cluster.nodes[0], "", "fdatasync", HANG).await;
    let mut idle = Client::connect(ports[0]);
    idle.call("PING");
    let _writer = sent(ports[0], "SET key value");
    until_nearest_in(&ports[1..]).await;
    assert_eq!(idle.next_reply(), None);

    cluster.nodes[1..].iter_mut().for_each(Process::crash);
    until_nearest_in(&ports[..1]).await;
    until_role(ports[0], "master").await;
}

#[tokio::test]
#[ignore = "needs strace"]
async fn flush_goes_on_after_a_full_disk_or_quota() {
    for (error, text) in [("error=ENOSPC", "No space left"), ("error=EDQUOT", "uota exceeded")] {
        let mut node = node_with_key(&[LITTLE_MEMORY]).await;
        let fault = CallFault::inject(&node.process, "flush", "fsync", error).await;
        cause_flush(node.port);
        node.process.until_logged(text).await;
        node.client().call("SET key during");
        drop(fault);
        // More write buffers than a node keeps in memory.
        for _ in 0..5 {
            cause_flush(node.port);
        }
        node.process.crash();
        node.process = node.launch.start_ready().await;
        node.client().expect("GET key; SELECT 3; DBSIZE", json!(["during", "+OK", 2_500]));
    }
}
