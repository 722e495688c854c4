//! The findings in `status`, and the warnings of commands that write.

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use causeway_testkit::redis::RedisNode;
use causeway_testkit::{Launch, ask, until};
use serde_json::Value;

use super::alone;
use super::follow::Following;
use crate::local::spawn_server;

const HEALTHY: &str = "The cluster is healthy.";
const TABLES: &str = "\n\ncluster 'causeway' as node 0 knows it";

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

/// `cargo test` builds no release 0.5.0, so a server here answers like it.
#[tokio::test(flavor = "multi_thread")]
async fn status_without_findings_shows_the_tables_and_check_gives_no_verdict() {
    let (node, _, _directory) = alone().await;
    for (status, why) in [(StatusCode::NOT_FOUND, "has no route /findings"), (StatusCode::BAD_GATEWAY, "answered 502")]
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
async fn write_to_an_ordered_database_warns() {
    let node = RedisNode::launched(Launch::temporary().with("CAUSEWAY_REDIS_ORDERED", "2")).await;
    let port = node.process.port;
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
