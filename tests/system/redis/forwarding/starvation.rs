//! A node whose clients take all the time of its threads still has its part in the choice of the primary.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use causeway_testkit::redis::ordered::{ALL, until_named, until_primary_among};
use causeway_testkit::redis::{with_all, with_port};
use causeway_testkit::{Authority, Cluster, KillOnDrop, Launch, Process, TlsFiles, free_ports, until};
use tempfile::TempDir;

/// Keeps some threads of a node from their sockets and timers, until the result is dropped. They hold no lock meanwhile.
async fn block_threads(node: &Process, name_prefix: &str) -> Vec<KillOnDrop> {
    let mut tracers = Vec::new();
    for thread in fs::read_dir(format!("/proc/{}/task", node.id())).unwrap().flatten() {
        let read = |file| fs::read_to_string(thread.path().join(file));
        if read("comm").is_ok_and(|name| name.starts_with(name_prefix)) {
            let mut strace = Command::new("strace");
            strace.args(["-q", "-o", "/dev/null", "-e", "inject=/^epoll_p?wait:delay_enter=300s", "-p"]);
            tracers.push(KillOnDrop(strace.arg(thread.file_name()).spawn().expect("this test needs strace")));
            let is_free = || read("status").is_ok_and(|status| status.contains("TracerPid:\t0"));
            until(async || (!is_free()).then_some(()), async || "this test needs the right to trace".into()).await;
        }
    }
    assert!(!tracers.is_empty(), "no thread is named {name_prefix}");
    tracers
}

/// Returns nodes whose peers use the clients' port, their primary, and a follower.
async fn cluster(scheme: &str) -> (Cluster, usize, usize) {
    let (directory, authority) = (TempDir::new().unwrap(), Authority::new("one"));
    let files = TlsFiles::new(directory.path(), "node", &authority.issue(), &[&authority]);
    let secret = directory.path().join("secret");
    fs::write(&secret, "5f1c9a7e3b8d40627c1e9f4a6b2d8035e7a1c4f96b3d0852").unwrap();
    let peers = Vec::from_iter((0..).zip(free_ports::<3>()));
    let launch = |(&(id, port), redis): (&(u32, u16), u16)| {
        let launch = Launch::by_urls(&directory.path().join(id.to_string()), id, port, &peers, scheme);
        let launch = with_all(with_port(launch, redis), &[ALL, ("CAUSEWAY_SECRET_FILE", secret.to_str().unwrap())]);
        if scheme == "https" { files.of(launch, &[authority.pem()]) } else { launch }
    };
    let launches = peers.iter().zip(free_ports::<3>()).map(launch).collect();
    let cluster = Cluster::start(directory, launches, BTreeMap::new()).await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    (cluster, primary, (primary + 1) % 3)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs strace"]
async fn starved_primary_keeps_its_role() {
    for scheme in ["http", "https"] {
        let (mut cluster, primary, follower) = cluster(scheme).await;
        let _blockade = block_threads(&cluster.nodes[primary], "serve-").await;
        // A new process knows only what the primary answers from now on.
        cluster.restart(follower).await;
        for node in &cluster.nodes {
            assert_eq!(until_named(node, |_| true).await, primary, "{scheme}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs strace"]
async fn starved_follower_goes_on_asking() {
    let (mut cluster, primary, follower) = cluster("http").await;
    // These threads send pushes.
    let _blockade = block_threads(&cluster.nodes[follower], "tokio-").await;
    cluster.nodes[primary].crash();
    until_named(&cluster.nodes[follower], |named| named != primary).await;
}
