//! Each finding appears with its cause, and disappears with it. If a cause is hard to provoke, the test that provokes it
//! elsewhere also checks its finding.

mod conflicts;
mod defaults;
mod partitions;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use causeway_status::FindingKind;
use causeway_testkit::redis::caches::CACHE;
use causeway_testkit::redis::ordered::{MAJORITY, split, until_primary_among};
use causeway_testkit::redis::{Client, RedisNode, cluster, with_all};
use causeway_testkit::{Launch, ask, send, send_ok, tokens, tree, until};
use futures_util::future::join_all;
use reqwest::Method;
use serde_json::{Value, json};

const ORDERED: (&str, &str) = ("CAUSEWAY_REDIS_ORDERED", "2");

#[track_caller]
fn assert_about(finding: &Value, database: u32, keys: &[&str], count: u64) {
    let shown = json!([finding["database"], finding["keys"], finding["count"]]);
    assert_eq!(shown, json!([database, keys, count]), "{finding}");
    assert!(finding["message"].as_str().unwrap().contains(&format!("atabase {database}")), "{finding}");
}

#[track_caller]
fn assert_says(text: &Value, part: &str) {
    assert!(text.as_str().is_some_and(|text| text.contains(part)), "{text}");
}

#[test]
fn each_kind_has_an_alert() {
    let alerts = include_str!("../../../deploy/prometheus/alerts.yml");
    let manual = include_str!("../../../docs/help/troubleshooting.md");
    let excluded = alerts.split("kind!~\"").skip(1).flat_map(|rest| rest.split('"').next().unwrap().split('|'));
    let has_own_alert = |kind: &&str| {
        let (_, alerts) = manual.split_once(&format!("| `{kind}` | Causeway")).unwrap_or_else(|| panic!("{kind}"));
        !alerts.starts_with("Finding")
    };
    let kinds = FindingKind::ALL.iter().map(|kind| kind.name());
    assert_eq!(BTreeSet::from_iter(excluded), kinds.filter(has_own_alert).collect());
}

#[test]
fn tests_wait_for_each_kind_and_for_no_unknown_one() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    let files = ["it", "system"].into_iter().flat_map(|program| tree(&tests.join(program)));
    let sources = files.filter(|file| file.extension().is_some_and(|extension| extension == "rs"));
    let source = String::from_iter(sources.map(|file| fs::read_to_string(file).unwrap()));
    let kinds_given_to = |function: &str| {
        let call = format!(".{function}(\"");
        BTreeSet::from_iter(source.split(&call).skip(1).map(|rest| rest.split('"').next().unwrap()))
    };
    let awaited = ["until_finding", "until_finding_at", "until_finding_says"].into_iter().flat_map(kinds_given_to);
    let kinds = BTreeSet::from_iter(FindingKind::ALL.iter().map(|kind| kind.name()));
    assert_eq!(BTreeSet::from_iter(awaited), kinds);
    assert_eq!(&kinds_given_to("until_no_finding") - &kinds, BTreeSet::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn layout_is_healthy_until_an_operator_interferes() {
    let (mut cluster, ports) = cluster(&[CACHE, ORDERED, MAJORITY]).await;
    until_primary_among(&cluster, &[0, 1, 2]).await;
    for port in ports {
        let work = format!("SET session{port} ann; SELECT 1; SET page {port}; SELECT 2; RPUSH jobs a; LPOP jobs");
        Client::connect(port).call(&work);
    }
    assert_eq!(cluster.api(1).set("db1/page", "text").await.json().get("warning"), None);
    cluster.until_converged().await;
    cluster.until_healthy().await;
    let verdict = cluster.api(1).get("/findings").await.json();
    assert_eq!(json!([verdict["node"], verdict["cluster"], verdict["members"]]), json!([1, "causeway", 3]));

    cluster.api(2).set_draining(true).await;
    let draining = cluster.api(0).until_finding_at("draining", &[2]).await;
    assert_eq!(cluster.api(2).until_finding("draining").await["message"], draining["message"]);
    cluster.api(2).set_draining(false).await;
    cluster.until_healthy().await;

    let writer = cluster.api(1);
    for write in [
        writer.patch("", &json!({"db2/lock": "stolen", "local": "value"})),
        writer.request(Method::DELETE, "/keys?prefix=db2/lock"),
        writer.request(Method::PUT, "/keys/db2/lock").body("stolen"),
        writer.request(Method::DELETE, "/keys/db2/lock"),
    ] {
        let answer = send_ok(write).await;
        assert!(answer.json()["warning"].as_str().is_some_and(|text| text.contains("ordered")), "{answer:?}");
    }
    assert_about(&writer.until_finding("http-write-to-ordered").await, 2, &["db2/lock"], 4);
    assert_eq!(cluster.api(0).until_finding_at("http-write-to-ordered", &[1]).await["keys"], json!(["db2/lock"]));

    cluster.nodes[1..].iter_mut().for_each(|node| node.crash());
    let unreachable = cluster.api(0).until_finding_says("unreachable", "writes outside its ordered databases").await;
    assert_says(&unreachable["remedy"], "list a new node for each that you remove");
    let no_majority = cluster.api(0).until_finding_at("no-majority", &[0]).await;
    assert_eq!(no_majority["severity"], "critical");
    assert_says(&no_majority["remedy"], "docs/redis/recovery.md");
    cluster.restart(1).await;
    cluster.restart(2).await;
    cluster.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_leaves_incidents_with_their_databases_and_keys() {
    let (mut cluster, ports) = cluster(&[ORDERED]).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    until_primary_among(&cluster, &[0, 1, 2]).await;
    here.call("RPUSH jobs a b");
    cluster.until_converged().await;
    split(&cluster).await;
    here.call("LPOP jobs; SELECT 3; APPEND log here; SELECT 2; INCR id");
    there.call("LPOP jobs; SELECT 3; APPEND log there; SELECT 2; INCR id");
    cluster.api(1).until_finding_at("unreachable", &[2]).await;

    cluster.heal();
    cluster.until_converged().await;
    let witness = cluster.api(1);
    witness.until_no_finding("unreachable").await;
    for (finding, database, key) in [
        (witness.until_finding_at("double-pops", &[0, 2]).await, 0, "jobs"),
        (witness.until_finding("lost-updates").await, 3, "db3/log"),
        (witness.until_finding("concurrent-ordered-writes").await, 2, "db2/id"),
    ] {
        assert_about(&finding, database, &[key], 1);
        humantime::parse_rfc3339(finding["since"].as_str().unwrap()).unwrap();
    }

    here.call("SELECT 3; DEL log");
    cluster.until_converged().await;
    for node in 0..3 {
        cluster.restart(node).await;
    }
    cluster.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_setting_that_differs_is_named() {
    let others = [
        ("CAUSEWAY_REDIS_ORDERED", "2,3"),
        MAJORITY,
        ("CAUSEWAY_REDIS_CACHE", "1,4"),
        ("CAUSEWAY_REDIS_CACHE_MAX_BYTES", "64MiB"),
        ("CAUSEWAY_MAX_KEY_BYTES", "100"),
        ("CAUSEWAY_MAX_VALUE_BYTES", "999"),
        ("CAUSEWAY_MAX_REQUEST_BYTES", "9999"),
        ("CAUSEWAY_MAX_RESULT_BYTES", "65536"),
        ("CAUSEWAY_MAX_ENTRIES", "7"),
        ("CAUSEWAY_MAX_SIBLINGS", "9"),
    ];
    let (mut cluster, _) = cluster(&[CACHE, ORDERED]).await;
    cluster.nodes[2].crash();
    cluster.nodes[2] = with_all(cluster.launches[2].clone(), &others).start_ready().await;
    for node in [0, 2] {
        for (setting, _) in others {
            cluster.api(node).until_finding_says("settings-differ", setting).await;
        }
        let findings = cluster.api(node).findings().await;
        assert_eq!(findings.iter().filter(|finding| finding["kind"] == "settings-differ").count(), others.len());
    }
    cluster.restart(2).await;
    cluster.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_that_fails_and_keeps_restarting_is_named() {
    let [launch, failing] = Launch::pair();
    let node = launch.start_ready().await;
    let mut peer = failing.start_ready().await;
    // A node notices a peer's restart only in the answer to a push, so the test causes a push after each restart.
    let until_peer_answers = async || {
        let dot = node.api.set("key", "value").await.dot();
        node.api.until_shows(&format!("/writes/{dot}"), |receipt| receipt["nodes"][1]["has"] == true).await;
        node.api.until_peer(1, |peer| peer["up_to_date"] == true).await;
    };
    until_peer_answers().await;
    failing.delete_data_in_use(1).await;
    assert_eq!(node.api.until_finding_at("read-only", &[1]).await["severity"], "critical");
    for restart in 1..=3 {
        assert!(node.api.findings().await.iter().all(|finding| finding["kind"] != "restarts"), "before {restart}");
        peer.kill();
        peer = failing.start_ready().await;
        until_peer_answers().await;
    }
    node.api.until_no_finding("read-only").await;
    node.api.until_finding_at("restarts", &[1]).await;
    node.kill();
    launch.start_ready().await.api.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn incidents_go_after_their_time() {
    let settings = [("CAUSEWAY_INCIDENT_MS", "1000"), ("CAUSEWAY_MAX_WAITING", "1"), ("CAUSEWAY_MAX_ENTRIES", "2")];
    let node = RedisNode::start(&settings).await;
    let api = &node.process.api;
    let keep_provoking = async {
        loop {
            node.client().pipeline("DEL a b c");
            join_all((0..8).map(|_| send(api.patch("", &json!({"key": "value"}))))).await;
        }
    };
    let see_both = async {
        api.until_finding_at("overloaded", &[0]).await;
        api.until_finding_at("limit-refusals", &[0]).await;
    };
    tokio::select! {
        () = see_both => {}
        () = keep_provoking => {}
    }
    api.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn token_needs_the_scope_and_sees_only_keys_that_it_may_read() {
    let [all, shop, monitor, reader] = [
        "all --scope read,write,status",
        "shop --scope read,status --prefix db2/shop/",
        "monitor --scope status",
        "reader --scope read,write",
    ]
    .map(|arguments| tokens::issue(&Vec::from_iter(arguments.split(' '))));
    let launch = Launch::temporary().with("CAUSEWAY_MAX_VALUE_BYTES", "1");
    let file = launch.directory.join("tokens");
    tokens::write(&file, &[&all, &shop, &monitor, &reader]);
    let node = RedisNode::launched(launch.with_path("CAUSEWAY_TOKENS_FILE", &file)).await;
    let api = &node.process.api;
    let ask = async |token: &str| send(api.request(Method::GET, "/findings").bearer_auth(token)).await.unwrap();
    assert_eq!(api.get("/findings").await.status, 401);
    assert_eq!(ask(&reader.token).await.status, 403);

    node.client_with(&all).pipeline("SELECT 2; SET shop/cart too-long; SET wages/ann too-long");
    for (issued, sees) in [(&all, [true, true]), (&shop, [true, false]), (&monitor, [false, false])] {
        let has_both = async || Some(ask(&issued.token).await.body).filter(|body| body.contains(r#""count":2"#));
        let body = until(has_both, async || ask(&issued.token).await.body).await;
        assert_eq!(["shop/cart", "wages/ann"].map(|key| body.contains(key)), sees, "{body}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_is_partitioned_has_one_finding() {
    let (cluster, _) = cluster(&[]).await;
    cluster.isolate(0);
    cluster.api(0).until_peer(1, |peer| peer["away_since"].is_string()).await;
    cluster.api(0).until_peer(2, |peer| peer["away_since"].is_string()).await;
    let finding = &cluster.api(0).until_only_findings(&["unreachable"]).await[0];
    assert_eq!(finding["message"], "Node 0 is partitioned from all its peers, and still accepts writes.");
    assert_eq!(finding["nodes"], json!([1, 2]));
    assert!(ask(cluster.nodes[0].port, &["status"]).printed().contains("detail: The last error for http://"));
    cluster.api(1).until_finding_says("unreachable", "Node 0 is unreachable from nodes 1 and 2.").await;
    cluster.api(0).set_draining(true).await;
    cluster.api(0).until_finding_says("unreachable", "Node 0 is partitioned from all its peers.").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn monitor_of_redis_programs_ignores_only_conflicts() {
    let (cluster, ports) = cluster(&[]).await;
    cluster.isolate(0);
    for port in &ports[..2] {
        Client::connect(*port).call(&format!("SET key {port}"));
    }
    cluster.heal();
    cluster.until_converged().await;
    let finding = &cluster.api(0).until_only_findings(&["conflicts"]).await[0];
    assert_says(&finding["remedy"], "Redis clients already see the newest value");
    let check = |options: &[&str]| ask(cluster.nodes[0].port, &[&["status", "--check"], options].concat());
    assert_eq!([check(&[]).code, check(&["--ignore", "conflicts"]).code], [Some(1), Some(0)]);
    cluster.api(0).set_draining(true).await;
    assert!(check(&["--ignore", "restarts, Conflicts"]).err.ends_with("1 finding: draining\n"));
    let misspelled = check(&["--ignore", "conflicts,draining,restart"]);
    assert!(misspelled.code == Some(0) && misspelled.err.contains("did you mean restarts?"), "{misspelled:?}");
    assert_eq!(check(&["--ignore", "conflicts,draining"]).err, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn last_of_two_nodes_is_not_told_a_setting_that_stops_it() {
    let [one, other] = Launch::pair().map(RedisNode::launched);
    let (node, peer) = tokio::join!(one, other);
    node.client().call("INCR id");
    peer.process.kill();
    node.process.api.until_status(|status| status["ordered"]["group"]["standing"] == "apart").await;
    node.client().call("INCR id");
    node.process.api.until_only_findings(&["unreachable"]).await;
    node.process.kill();

    let process = peer.launch.start_ready().await;
    Client::connect(peer.port).call("INCR id");
    let _node = node.launch.start_ready().await;
    let finding = process.api.until_finding("concurrent-ordered-writes").await;
    assert_says(&finding["remedy"], "add a third one first");
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_node_names_only_its_removal() {
    let (mut cluster, _) = cluster(&[ORDERED]).await;
    until_primary_among(&cluster, &[0, 1, 2]).await;
    let peers = [0, 1].map(|node| format!("{node}=http://127.0.0.1:{}", cluster.launches[node].port)).join(",");
    for node in [0, 1] {
        let settings = [("CAUSEWAY_PEERS", &*peers), ("CAUSEWAY_REMOVED", "2")];
        cluster.launches[node] = with_all(cluster.launches[node].clone(), &settings);
        cluster.restart(node).await;
    }
    cluster.api(2).until_status(|status| status["ordered"]["group"]["standing"] == "cut-off").await;
    cluster.api(2).until_only_findings(&["removed"]).await;
}
