//! Binary values, expiries and counters meet release 0.1.0, which does not know them: its nodes, its directories and its
//! commands.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use causeway_testkit::{Cluster, HANG_TIMEOUT, KillOnDrop, back_up, causeway_at, send, send_ok, until};
use reqwest::Method;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::{
    NEWEST_FORMAT, NODES, expect_refused_downgrade, identity_of, previous, switch, switch_all, until_newest_format,
};

/// The first version of the protocol with extended values.
pub(super) const PROTOCOL: u32 = 3;

/// The end of the message about a key record of a newer version.
const NEWER_RECORD: &str = ", the newest known here is 1";

/// Checks that a node refuses each kind of extended write because of the peer `older`. Returns the problems.
pub(super) async fn refusals(cluster: &Cluster, node: usize, older: usize) -> Vec<Value> {
    let api = cluster.api(node);
    let requests = [
        api.patch_body("", &json!({"values": {"refused": "v"}, "ttl": 60})),
        api.patch_body("", &json!({"base64": {"refused": "/w=="}})),
        api.patch_body("", &json!({"values": {"refused": "v"}, "add": {"visits": 1}})),
        api.patch_body("", &json!({"touch": ["refused"], "ttl": 60})),
        api.request(Method::PUT, "/keys/refused").body(vec![0xff]),
        api.request(Method::PUT, "/keys/refused?ttl=60").body("v"),
    ];
    let mut problems = Vec::new();
    for request in requests {
        let answer = send(request).await.unwrap();
        answer.assert_problem(409, "not-supported-yet");
        let problem = answer.json();
        assert_eq!(problem["address"], cluster.api(older).url(""));
        problems.push(problem);
    }
    assert_eq!(api.read("refused").await, None);
    problems
}

/// Waits until node 0 has stored that this many of its peers are upgraded.
async fn until_stored(cluster: &Cluster, upgraded: usize) {
    let versions = || identity_of(&cluster.launches[0], 0).peer_versions;
    let stored =
        async || (versions().values().filter(|version| **version >= PROTOCOL).count() == upgraded).then_some(());
    until(stored, async || format!("{:?}", versions())).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.1.0"]
async fn peer_version_is_remembered_across_restarts() {
    let mut cluster = Cluster::mesh_with(|_, launch| launch.of(Some(&previous()))).await;
    switch(&mut cluster, 0, None).await;
    switch(&mut cluster, 1, None).await;
    until_stored(&cluster, 1).await;
    cluster.nodes[2].crash();
    cluster.restart(0).await;
    refusals(&cluster, 0, 2).await;

    switch(&mut cluster, 2, None).await;
    until_stored(&cluster, 2).await;
    cluster.nodes[2].crash();
    cluster.restart(0).await;
    cluster.api(0).write(json!({"add": {"visits": 1}})).await;
    cluster.restart(2).await;
    cluster.api(2).until_reads("visits", "1").await;
}

/// Takes a backup of node 0, and restores it with the previous release. Returns the message if that fails.
fn restore_with_previous(cluster: &Cluster) -> Result<(), String> {
    let directory = TempDir::new().unwrap();
    back_up(cluster.launches[0].port, &directory.path().join("file"));
    let arguments = ["restore", "file", "--data-dir", "data", "--node-id", "0"];
    let restore = causeway_at(&previous()).current_dir(&directory).args(arguments).output().unwrap();
    assert_eq!(directory.path().join("data/identity").exists(), restore.status.success());
    if restore.status.success() { Ok(()) } else { Err(String::from_utf8(restore.stderr).unwrap()) }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.1.0"]
async fn downgrade_works_until_the_first_extended_write() {
    let mut cluster = Cluster::mesh_with(|_, launch| launch.of(Some(&previous()))).await;
    switch_all(&mut cluster).await;
    let api = cluster.api(0);
    let before = api.set("cart/1", "tea").await;
    for letter in ["a", "b", "c", "d"] {
        let put = api.request(Method::PUT, "/keys/large").header("causal-context", before.context());
        send_ok(put.body(letter.repeat(256 << 10))).await;
    }
    assert_eq!(send(api.request(Method::DELETE, "/keys?prefix=cart/")).await.unwrap().json()["deleted"], 1);
    let siblings = api.siblings("large").await;
    assert_eq!(siblings.len(), 4);
    cluster.until_converged().await;
    assert_eq!(restore_with_previous(&cluster), Ok(()));
    // One node stops cleanly, and the others are killed.
    cluster.nodes[0].signal(Signal::TERM);
    cluster.nodes[0].ended().await;
    for program in [Some(&*previous()), None] {
        for node in 0..NODES {
            switch(&mut cluster, node, program).await;
            assert!(cluster.api(node).siblings("large").await == siblings, "node {node} of {program:?}");
            cluster.until_converged().await;
        }
    }

    // Node 2 started last, so it has heard no older peer in this run.
    cluster.until_acknowledged().await;
    cluster.api(2).write(json!({"add": {"visits": 1}})).await;
    cluster.until_converged().await;
    let message = restore_with_previous(&cluster).unwrap_err();
    assert!(message.contains(NEWER_RECORD), "{message}");
    for node in 0..NODES {
        until_newest_format(&cluster.launches[node], node).await;
        cluster.nodes[node].crash();
        expect_refused_downgrade(&cluster.launches[node], NEWEST_FORMAT, 4).await;
        cluster.restart(node).await;
        assert_eq!(cluster.api(node).read("visits").await.as_deref(), Some("1"));
    }
}

/// Starts nodes of this version, with one key of each kind.
async fn cluster_with_all_kinds() -> Cluster {
    let cluster = Cluster::mesh().await;
    cluster.until_acknowledged().await;
    let api = cluster.api(0);
    let before = api.write(json!({"values": {"session": "ann"}, "ttl": 3_600})).await;
    api.write(json!({"touch": ["session"], "ttl": 7_200})).await;
    api.write(json!({"base64": {"bytes": "/wD+", "mixed": "/wD+"}, "add": {"visits": 3}})).await;
    let sibling = api.patch("", &json!({"mixed": "text"})).header("causal-context", before.context());
    send_ok(sibling).await;
    cluster.api(1).write(json!({"add": {"visits": 4}})).await;
    cluster.until_converged().await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.1.0"]
async fn the_commands_of_the_previous_release_work_with_extended_values() {
    let cluster = cluster_with_all_kinds().await;
    let nodes = cluster.nodes.iter().map(|node| node.api.url("")).collect::<Vec<_>>().join(",");
    let command = |line: &str| {
        let mut command = causeway_at(&previous());
        command.args(line.split(' ')).args(["--node", &nodes]);
        command
    };
    assert_eq!(command("get bytes").output().unwrap().stdout, [0xff, 0, 0xfe]);
    // The exception: `backup` checks every record that it saves.
    let backup = command("backup -").output().unwrap();
    assert!(!backup.status.success() && String::from_utf8_lossy(&backup.stderr).contains(NEWER_RECORD), "{backup:?}");
    for (line, expected) in [
        ("get session", "ann"),
        ("get visits", "7"),
        ("get mixed --all", "text"),
        ("status", "CONFLICTS"),
        ("members", "NODE"),
        ("verify", "equal: 3 nodes, 4 keys"),
        ("set bytes=replaced", "0."),
        ("get bytes", "replaced"),
    ] {
        let output = command(line).output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && printed.contains(expected), "{line}: {output:?}");
    }

    let mut watch = KillOnDrop(command("watch --after 0").stdout(Stdio::piped()).spawn().unwrap());
    let lines = BufReader::new(watch.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let reading = spawn_blocking(|| lines.take_while(|line| !line.ends_with("bytes = replaced")).collect::<Vec<_>>());
    let printed = timeout(HANG_TIMEOUT, reading).await.unwrap().unwrap().join("\n");
    for change in ["session = ann", "visits = 7", "mixed = text"] {
        assert_eq!(printed.matches(change).count(), 1, "{printed}");
    }
}
