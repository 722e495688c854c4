//! The findings in `status`, and the warnings of commands that write.

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use causeway_testkit::redis::cluster;
use causeway_testkit::redis::ordered::{MAJORITY, ORDERED, until_primary_among};
use causeway_testkit::{ask, until};
use serde_json::{Value, json};

use super::alone;
use super::follow::Following;
use crate::local::{document, spawn_server};

const HEALTHY: &str = "The cluster is healthy.";
const TABLES: &str = "\n\ncluster 'causeway' as node 0 knows it";

#[tokio::test(flavor = "multi_thread")]
async fn ended_findings_and_primaries_are_listed_on_request() {
    let (cluster, _) = cluster(&[ORDERED]).await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    let (api, port) = (cluster.api(primary), cluster.nodes[primary].port);
    let unreachable = (primary + 1) % 3;
    let history = async || {
        let answer = api.get("/findings?history=true").await;
        document().await.check("GET", "/findings", 200, |name| answer.header(name).map(str::to_owned), &answer.body);
        answer.json()["history"].take()
    };
    let partitions = async || {
        let ended = history().await["findings"].as_array().unwrap().clone();
        Vec::from_iter(ended.into_iter().filter(|ended| ended["finding"]["kind"] == "unreachable"))
    };
    cluster.until_healthy().await;
    let earlier = partitions().await.len();
    cluster.isolate(unreachable);
    api.until_lasting_finding("unreachable").await;
    assert_eq!(partitions().await.len(), earlier);
    cluster.heal();
    api.until_healthy().await;

    let [ended] = &partitions().await[earlier..] else { panic!("{}", history().await) };
    assert_eq!(ended["finding"]["nodes"], json!([unreachable]));
    assert!(ended["began"].as_str() < ended["ended"].as_str(), "{ended}");
    // On a busy machine, the node can lose its primary for a moment.
    let listed_primary = async || {
        let current = api.status().await["primary"].take();
        (history().await["primaries"].as_array()?.last()?["node"] == current).then_some(current)?.as_u64()
    };
    let primary = until(listed_primary, async || history().await.to_string()).await;
    assert_eq!(api.get("/findings").await.json().get("history"), None);
    let listed = ask(port, &["status", "--history"]).printed();
    let rows = [format!("unreachable  Node {unreachable} is unreachable"), format!("Node {primary} is the primary.")];
    assert!(rows.iter().all(|row| listed.contains(row)), "{listed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn history_has_each_short_partition() {
    let (cluster, _) = cluster(&[]).await;
    let api = cluster.api(0);
    cluster.until_acknowledged().await;
    cluster.until_healthy().await;
    for _ in 0..5 {
        cluster.isolate(1);
        let peer = api.until_peer(1, |peer| peer["away_since"].is_string()).await;
        cluster.heal();
        api.until_healthy().await;
        let is_this_partition = |past: &Value| {
            past["finding"]["kind"] == "unreachable"
                && past["finding"]["nodes"] == json!([1])
                && past["ended"].as_str() >= peer["away_since"].as_str()
        };
        let has_it = |verdict: &Value| verdict["history"]["findings"].as_array().unwrap().iter().any(is_this_partition);
        api.until_shows("/findings?history=true", has_it).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn status_begins_with_the_findings_and_check_fails_for_any() {
    let (node, port, _directory) = alone().await;
    node.api.until_healthy().await;
    let healthy = ask(port, &["status", "--check"]).printed();
    assert!(healthy.starts_with(&format!("{HEALTHY}{TABLES}")) && !healthy.contains("primary"), "{healthy}");
    let watch = Following::start(port, &["status", "--watch"]);
    watch.until(|lines| lines.first().is_some_and(|line| line == HEALTHY)).await;

    ask(port, &["drain"]);
    let finding = node.api.until_finding("draining").await;
    let text = ask(port, &["status"]).printed();
    let (findings, _) = text.split_once(TABLES).unwrap();
    assert!(findings.starts_with("WARNING   draining\n"), "{text}");
    for field in ["message", "effect", "remedy"] {
        assert!(findings.contains(finding[field].as_str().unwrap()), "{text}");
    }
    let checked = ask(port, &["status", "--check"]);
    assert_eq!((checked.code, &*checked.err), (Some(1), "causeway: the cluster has 1 finding: draining\n"));
    assert!(checked.out.starts_with(findings), "{checked:?}");
    // The reports in `/cluster` may be a moment older than the findings.
    let reports = async || node.api.get("/cluster").await.body;
    until(async || reports().await.contains(r#""draining":true"#).then_some(()), reports).await;
    let json = ask(port, &["status", "--check", "--json"]);
    assert_eq!((json.code, json.err), (checked.code, checked.err));
    assert_eq!(serde_json::from_str::<Value>(&json.out).unwrap()["nodes"][0]["facts"]["draining"], true);
    watch.until(|lines| lines.iter().any(|line| line.starts_with("WARNING"))).await;

    ask(port, &["drain", "--undo"]).printed();
    node.api.until_healthy().await;
    ask(port, &["status", "--check", "--json"]).printed();
    watch.until(|lines| lines.iter().skip_while(|line| !line.starts_with("WARNING")).any(|line| line == HEALTHY)).await;
    assert_eq!(ask(port, &["status", "--check", "--watch"]).code, Some(2));
}

/// A proxy may pass on `/cluster`, but not `/findings`.
#[tokio::test(flavor = "multi_thread")]
async fn status_without_findings_shows_the_tables_and_check_gives_no_verdict() {
    let (node, _, _directory) = alone().await;
    for (status, why) in
        [(StatusCode::NOT_FOUND, "responded with 404"), (StatusCode::BAD_GATEWAY, "responded with 502")]
    {
        let cluster = node.api.get("/cluster").await.body;
        let port = spawn_server(Router::new().route("/cluster", get(cluster)).fallback(status)).await;
        let text = ask(port, &["status"]).printed();
        assert!(text.split_once(TABLES).unwrap().0.contains(why), "{text}");
        ask(port, &["status", "--json"]).printed();
        for arguments in [&["status", "--check"][..], &["status", "--check", "--json"]] {
            let checked = ask(port, arguments);
            assert!(checked.code == Some(3) && checked.err.contains(why), "{checked:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn write_to_a_database_with_the_majority_setting_warns() {
    let (cluster, _) = cluster(&[("CAUSEWAY_REDIS_ORDERED", "2"), MAJORITY]).await;
    let port = cluster.nodes[0].port;
    ask(port, &["set", "lock", "local"]).printed();
    for command in ["set db2/lock stolen", "touch db2/lock --ttl 1h", "add db2/id --json", "delete db2/lock"] {
        let written = ask(port, &Vec::from_iter(command.split(' ')));
        assert_eq!((written.code, written.out.lines().count()), (Some(0), 1), "{written:?}");
        assert!(written.err.starts_with("causeway: warning: ") && written.err.contains("ordered"), "{written:?}");
    }
    let text = ask(port, &["status"]).printed();
    for part in ["http-write-to-ordered, 4 times", " db2/lock\n", "\nordered: database 2 ("] {
        assert!(text.contains(part), "{text}");
    }
}
