//! What a node says of itself while it is behind, partitioned, draining or read-only, and which writes it takes alone.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use causeway_testkit::redis::{
    Client, NO_FORWARDING, RedisNode, SHORT_LOG, SHORT_LOG_BYTES, cluster, encode, expect_catching_up, expect_role,
    start_with_full_disk,
};
use causeway_testkit::{Cluster, Launch, Run, ask, free_ports, restore, until, until_answers};
use serde_json::json;
use tempfile::TempDir;

fn back_up(port: u16, options: &[&str]) -> Run {
    let directory = TempDir::new().unwrap();
    ask(port, &[&["backup", directory.path().join("backup").to_str().unwrap()], options].concat())
}

#[tokio::test(flavor = "multi_thread")]
async fn node_says_that_it_is_behind_until_it_has_caught_up_under_load() {
    let (mut cluster, ports) = cluster(&[NO_FORWARDING]).await;
    cluster.nodes[2].crash();
    cluster.api(1).set("session", "ann").await;
    cluster.api(0).until_reads("session", "ann").await;
    cluster.nodes[1].crash();
    cluster.restart(2).await;
    let (api, port) = (cluster.api(2).clone(), cluster.launches[2].port);
    expect_catching_up(&api, port, true).await;
    expect_role(Client::connect(ports[2]), "catching-up", Some("sync"));
    Client::connect(ports[2]).expect("GET session; SET own 1", json!([null, "+OK"]));

    // `--force` only replaces files, and backup jobs pass it.
    assert!(back_up(port, &["--force"]).failed(3).contains("--allow-behind"));
    let allowed = back_up(port, &["--allow-behind"]);
    assert!(allowed.out.contains(": 1 key, ") && allowed.err.contains("may lack data"), "{allowed:?}");

    let (writer, has_caught_up) = (cluster.api(0).clone(), AtomicBool::new(false));
    let load = async {
        while !has_caught_up.load(Ordering::SeqCst) {
            writer.set("load", "v").await;
        }
    };
    let catch_up = async {
        cluster.restart(1).await;
        api.until_status(|status| status["state"] == "serving").await;
        has_caught_up.store(true, Ordering::SeqCst);
    };
    tokio::join!(load, catch_up);
    assert_eq!(api.read("session").await.as_deref(), Some("ann"));
    cluster.until_converged().await;
    expect_catching_up(&api, port, false).await;
    expect_role(Client::connect(ports[2]), "serving", None);
    assert!(back_up(port, &[]).printed().contains(": 3 keys, "));
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_after_a_restart_waits_for_the_missed_write() {
    let (mut cluster, ports) = cluster(&[]).await;
    cluster.nodes[2].crash();
    Client::connect(ports[0]).call("SET session ann");
    cluster.isolate(2);
    let before_start = Instant::now();
    cluster.restart(2).await;
    let mut client = Client::connect(ports[2]);
    client.send(&encode("DEL session"));
    cluster.api(2).status().await;
    cluster.heal();
    let deleted = client.reply();
    // On a busy machine, the wait may be over before the write arrives.
    assert!(deleted == 1 || before_start.elapsed() >= Duration::from_secs(2), "{deleted}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn empty_node_is_catching_up_before_and_during_a_state_transfer() {
    let (mut cluster, ports) = cluster(&[SHORT_LOG, ("CAUSEWAY_STATE_MAX_BYTES_PER_SECOND", "20000")]).await;
    let (mut client, value) = (Client::connect(ports[0]), "v".repeat(8 << 10));
    (0..1_000).for_each(|key| drop(client.call(&format!("SET {key} {value}"))));
    cluster.until_converged().await;
    for node in 0..2 {
        cluster.api(node).until_trimmed(SHORT_LOG_BYTES).await;
    }
    cluster.wipe(2);
    cluster.restart(2).await;
    let (api, port) = (cluster.api(2).clone(), cluster.launches[2].port);
    // The transfer outlasts the time for which a node waits for a silent peer.
    let progress = async || {
        api.get("/read?key=0").await.assert_unavailable("catching-up");
        let status = api.status().await;
        assert_eq!(status["state"], "catching-up");
        status["catching_up"]["bytes"].as_u64().filter(|bytes| *bytes > 140_000)
    };
    until(progress, async || api.status().await.to_string()).await;
    cluster.api(0).until_finding_at("catching-up", &[2]).await;
    assert!(back_up(port, &[]).failed(3).contains("new data directory"));

    cluster.nodes[1].crash();
    cluster.launches[0] = cluster.launches[0].clone().with("CAUSEWAY_STATE_MAX_BYTES_PER_SECOND", "0");
    cluster.restart(0).await;
    api.until_reads("999", &value).await;
    api.until_status(|status| status["state"] == "serving").await;
    assert_eq!(api.status().await["keys"], 1_000);
    api.until_no_finding("catching-up").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn node_whose_packets_vanish_becomes_ready() {
    let (mut cluster, ports) = cluster(&[]).await;
    cluster.api(2).set("own", "1").await;
    cluster.until_converged().await;
    cluster.isolate(2);
    cluster.restart(2).await;
    Client::connect(ports[2]).expect("GET own", json!(["1"]));
    let (api, port) = (cluster.api(2).clone(), cluster.launches[2].port);
    api.until_status(|status| status["state"] == "serving").await;
    expect_catching_up(&api, port, false).await;
    let backup = back_up(port, &[]);
    assert!(backup.code == Some(0) && backup.err.contains("may lack their writes"), "{backup:?}");

    // The node reaches its peers and sees what it lacks, but they can't send it.
    cluster.api(0).set("session", "ann").await;
    cluster.nodes[2].crash();
    (0..2).for_each(|peer| cluster.links[&(2, peer)].heal());
    cluster.restart(2).await;
    let is_stalled = async || api.get("/backup").await.body.contains("does not send them").then_some(());
    until(is_stalled, async || api.status().await.to_string()).await;
    assert_eq!(api.get("/readyz/strict").await.status, 200);
    assert_eq!(api.get("/read?key=session").await.header("causeway-catching-up"), Some("1"));
    assert_eq!(api.status().await["caught_up"], false);
    api.until_finding_at("catch-up-stalled", &[2]).await;
    cluster.heal();
    api.until_reads("session", "ann").await;
    api.until_no_finding("catch-up-stalled").await;
    until_answers(200, async || api.get("/backup").await).await;
}

/// Starts node 0 of three. Nothing listens at the addresses of the others.
async fn without_peers(directory: &Path, data: &Path) -> RedisNode {
    let ports = free_ports::<3>();
    RedisNode::launched(Launch::by_arguments(directory, 0, ports[0], &ports).with_path("CAUSEWAY_DATA_DIR", data)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn bootstrapped_node_without_peers_is_ready_but_gives_no_empty_backup() {
    let [directory, data] = [(); 2].map(|()| TempDir::new().unwrap());
    let node = without_peers(directory.path(), data.path()).await;
    let (api, port) = (&node.process.api, node.launch.port);
    assert!(back_up(port, &[]).failed(3).contains("new data directory"));
    api.bootstrap().await;
    api.until_status(|status| status["state"] == "serving").await;
    expect_catching_up(api, port, false).await;
    expect_role(node.client(), "serving", None);
    let refusal = api.get("/backup").await;
    refusal.assert_unavailable("catching-up");
    assert!(refusal.body.contains("is empty"), "{}", refusal.body);
    assert_eq!(api.get("/backup?allow_behind=true").await.status, 200);
    assert_eq!(api.get("/backup?allow_behind=yes").await.json()["type"], "/problems/bad-parameter");
}

#[tokio::test(flavor = "multi_thread")]
async fn bootstrapped_or_restored_node_takes_all_writes_without_peers() {
    let (source, directory) = (RedisNode::start(&[]).await, TempDir::new().unwrap());
    source.client().call("SET plain text");
    let [file, new, restored] = ["backup", "new", "restored"].map(|name| directory.path().join(name));
    ask(source.launch.port, &["backup", file.to_str().unwrap()]).printed();
    restore(&file, &restored, 0).printed();
    for data in [&new, &restored] {
        let node = without_peers(directory.path(), data).await;
        if *data == new {
            node.process.api.bootstrap().await;
        }
        node.process.api.write(json!({"values": {"lease": "v"}, "ttl": 60})).await;
        let replies = node.client().pipeline("SET session ann EX 60; INCR visits; HSET cart tea 1; SADD tags new");
        assert_eq!(json!(replies), json!(["+OK", 1, 1, 1]), "{data:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn draining_or_full_node_is_no_master_and_answers_reads() {
    let (mut cluster, ports) = cluster(&[]).await;
    Client::connect(ports[0]).call("SET session ann");
    cluster.nodes[0].drain();
    cluster.nodes[1].crash();
    cluster.nodes[1] = start_with_full_disk(&cluster.launches[1]).await;
    for (node, state, problem) in [(0, "draining", "draining"), (1, "read-only", "insufficient-storage")] {
        let refusal = async || (cluster.api(node).get("/readyz/redis").await.status != 200).then_some(());
        until(refusal, async || cluster.nodes[node].log()).await;
        expect_role(Client::connect(ports[node]), state, Some("none"));
        assert_eq!(Client::connect(ports[node]).call("GET session"), "ann");
        assert_eq!(cluster.api(node).status().await["state"], state);
        for path in ["/readyz", "/readyz/strict"] {
            assert_eq!(cluster.api(node).get(path).await.json()["type"], format!("/problems/{problem}"), "{path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_node_is_available_only_while_no_peer_serves() {
    let (mut cluster, ports) = cluster(&[]).await;
    assert_eq!(Client::connect(ports[0]).call("SET session ann; WAIT 2 0"), 2);
    for node in 0..3 {
        cluster.nodes[node].crash();
        cluster.nodes[node] = start_with_full_disk(&cluster.launches[node]).await;
    }
    let expect_status = async |cluster: &Cluster, status| {
        for path in ["/readyz/redis", "/readyz/strict?stand_in=1"] {
            until_answers(status, async || cluster.api(0).get(path).await).await;
        }
    };
    cluster.api(0).until_finding_at("disk-full", &[0, 1, 2]).await;
    expect_status(&cluster, 200).await;
    expect_role(Client::connect(ports[0]), "read-only", None);
    assert_eq!(Client::connect(ports[0]).call("SENTINEL get-master-addr-by-name nearest")[1], ports[0].to_string());

    cluster.restart(2).await;
    expect_status(&cluster, 507).await;
    expect_role(Client::connect(ports[0]), "read-only", Some("none"));
    Client::connect(ports[0]).expect_error("SENTINEL get-master-addr-by-name nearest", "IDONTKNOW");
}
