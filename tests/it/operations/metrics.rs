//! The metrics of real processes, and the lines that they log when a state changes.

mod logs;
mod scrape;

use std::collections::BTreeSet;

use causeway_testkit::pages::section;
use causeway_testkit::redis::{Client, cluster};
use causeway_testkit::{Api, Cluster, send, sized, until};
use reqwest::Method;
use scrape::Scrape;

/// Each metric with its type and labels. Users rely on them, so a released line never changes.
const INTERFACE: &str = include_str!("metrics/interface.txt");
const ACKNOWLEDGED: &str = "causeway_acknowledgement_latency_seconds_count";

async fn scrape(api: &Api) -> Scrape {
    let answer = api.get("/metrics").await;
    assert_eq!(answer.status, 200);
    assert_eq!(answer.header("content-type"), Some("text/plain; version=0.0.4; charset=utf-8"));
    Scrape::parse(&answer.body)
}

/// Waits until a node's metrics are as wanted, and returns them.
async fn until_shows(api: &Api, wanted: impl Fn(&Scrape) -> bool) -> Scrape {
    let shows = async || Some(scrape(api).await).filter(&wanted);
    until(shows, async || api.get("/metrics").await.body).await
}

#[tokio::test(flavor = "multi_thread")]
async fn client_and_peer_activity_is_counted() {
    let cluster = Cluster::linked().await;
    for key in ["a", "b", "c"] {
        cluster.api(0).set(key, "value").await;
        cluster.api(0).read(key).await;
    }
    cluster.api(0).read("none").await;
    send(cluster.api(0).request(Method::DELETE, "/nowhere/at/all")).await.unwrap();
    cluster.until_equal(3).await;

    let both_have_all =
        |shown: &Scrape| ["node1", "node2"].iter().all(|peer| shown.get(ACKNOWLEDGED, &[("peer", peer)]) == 3.0);
    let shown = until_shows(cluster.api(0), both_have_all).await;
    let requests = |method, route, status| {
        let labels = [("method", method), ("route", route), ("status", status)];
        shown.get("causeway_http_request_duration_seconds_count", &labels)
    };
    assert_eq!(requests("PATCH", "/set", "2xx"), 3.0);
    assert_eq!(requests("GET", "/read", "2xx"), 3.0);
    assert_eq!(requests("GET", "/read", "4xx"), 1.0);
    assert_eq!(requests("DELETE", "other", "4xx"), 1.0);
    assert_eq!(shown.sum("causeway_write_duration_seconds_count"), 3.0);
    assert_eq!(shown.sum("causeway_commit_ops_sum"), 3.0);
    assert_eq!(shown.sum("causeway_commit_duration_seconds_count"), shown.sum("causeway_commit_ops_count"));
    assert_eq!(shown.sum("causeway_keys"), 3.0);
    assert_eq!(shown.sum("causeway_siblings"), 3.0);
    assert_eq!(shown.sum("causeway_log_ops"), 3.0);
    assert!(shown.sum("causeway_disk_bytes") >= shown.sum("causeway_log_bytes"));
    assert!(shown.sum("causeway_disk_free_bytes") <= shown.sum("causeway_disk_size_bytes"));
    let revision = causeway_testkit::revision().unwrap_or("unknown".into());
    let build = [("node", "0"), ("version", env!("CARGO_PKG_VERSION")), ("revision", &revision)];
    assert_eq!(shown.get("causeway_build_info", &build), 1.0);
    for peer in ["node1", "node2"] {
        assert!(shown.get("causeway_pushes_total", &[("peer", peer), ("outcome", "ok")]) >= 1.0);
        assert!(shown.get("causeway_pushed_ops_total", &[("peer", peer)]) >= 3.0);
        assert_eq!(shown.get("causeway_peer_to_ship_ops", &[("peer", peer)]), 0.0);
        assert_eq!(shown.get("causeway_peer_away", &[("peer", peer)]), 0.0);
    }

    let shown = scrape(cluster.api(1)).await;
    assert_eq!(shown.sum("causeway_apply_latency_seconds_count"), 3.0);
    assert_eq!(shown.sum("causeway_received_ops_total") - shown.sum("causeway_redundant_ops_total"), 3.0);
    assert!(shown.sum("causeway_received_pushes_total") >= 1.0);
    assert_eq!(shown.sum("causeway_commit_ops_sum"), 3.0);
    assert_eq!(shown.sum("causeway_write_duration_seconds_count"), 0.0, "those of clients only");
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_show_a_partition_until_it_heals() {
    let cluster = Cluster::linked().await;
    cluster.api(0).set("key", "before").await;
    cluster.until_equal(1).await;
    let unreachable = [("peer", "node2")];
    until_shows(cluster.api(0), |shown| shown.get(ACKNOWLEDGED, &unreachable) == 1.0).await;

    cluster.isolate(2);
    cluster.api(0).set("key", "here").await;
    cluster.api(2).set("key", "there").await;
    let is_unreachable = |shown: &Scrape| {
        shown.get("causeway_peer_away", &unreachable) == 1.0
            && shown.get("causeway_peer_to_ship_ops", &unreachable) == 1.0
            && shown.get("causeway_peer_to_ship_oldest_seconds", &unreachable) >= 0.5
    };
    let shown = until_shows(cluster.api(0), is_unreachable).await;
    assert!(shown.get("causeway_peer_to_ship_bytes", &unreachable) > 10.0);
    assert!(shown.get("causeway_peer_since_heard_seconds", &unreachable) >= 0.5);
    assert!(
        shown.get("causeway_pushes_total", &unreachable)
            > shown.get("causeway_pushes_total", &[("peer", "node2"), ("outcome", "ok")])
    );
    assert_eq!(shown.get(ACKNOWLEDGED, &unreachable), 1.0);
    assert_eq!(shown.get("causeway_peer_away", &[("peer", "node1")]), 0.0);

    cluster.heal();
    cluster.until_equal(3).await;
    let is_back = |shown: &Scrape| {
        shown.get("causeway_peer_away", &unreachable) == 0.0
            && shown.get("causeway_peer_to_ship_ops", &unreachable) == 0.0
            && shown.get(ACKNOWLEDGED, &unreachable) == 2.0
    };
    let shown = until_shows(cluster.api(0), is_back).await;
    assert_eq!(shown.get("causeway_peer_to_ship_oldest_seconds", &unreachable), 0.0);
    assert!(
        shown.get("causeway_acknowledgement_latency_seconds_sum", &unreachable) >= 0.5,
        "it took as long as the cut lasted"
    );
    assert_eq!(shown.sum("causeway_conflicts"), 1.0);
}

/// Whatever clients send, there are no new series, and no series contains a key.
#[tokio::test(flavor = "multi_thread")]
async fn labels_contain_no_client_input() {
    let cluster = Cluster::mesh().await;
    let api = cluster.api(0);
    let ask = async |round: usize| {
        api.set(&format!("private-{round}"), "hidden").await;
        api.get(&format!("/read?key=private-{round}")).await;
        for method in ["GET", "PUT", "BREW"] {
            let method: Method = method.parse().unwrap();
            send(api.request(method, &format!("/private-{round}"))).await.unwrap();
        }
        let odd = format!("PRIVATE{round}").parse().unwrap();
        send(api.request(odd, "/set")).await.unwrap();
        api.get("/metrics").await;
    };
    ask(0).await;
    let before = scrape(api).await;
    for round in 1..sized(10, 50) {
        ask(round).await;
    }
    let after = scrape(api).await;
    assert_eq!(before.series(), after.series());
    let text = api.get("/metrics").await.body.to_lowercase();
    assert!(!text.contains("private") && !text.contains("hidden"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_keep_their_names_types_and_labels() {
    let (cluster, redis_ports) = cluster(&[]).await;
    Client::connect(redis_ports[0]).pipeline("GET key; UNKNOWN");
    cluster.api(0).set("key", "value").await;
    cluster.until_equal(1).await;
    let shown = scrape(cluster.api(0)).await;

    let line = |(name, kind): (&String, &String)| {
        Vec::from_iter([name.clone(), kind.clone()].into_iter().chain(shown.labels_of(name))).join(" ")
    };
    assert_eq!(Vec::from_iter(shown.kinds.iter().map(line)), Vec::from_iter(INTERFACE.lines()));
}

#[test]
fn alerts_have_runbooks_and_name_real_metrics() {
    let alerts = include_str!("../../../deploy/prometheus/alerts.yml");
    let page = include_str!("../../../docs/operating/observability.md");
    let details = include_str!("../../../docs/internals/limits-details.md");
    let runbooks = include_str!("../../../docs/help/troubleshooting.md");
    let names: BTreeSet<&str> = alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    assert!(names.len() > 10, "{names:?}");
    let cells = section(runbooks, "## Findings").split(['|', ',']).map(str::trim);
    let listed: BTreeSet<&str> = cells.filter(|cell| cell.starts_with("Causeway")).collect();
    assert_eq!(listed, names, "the alerts of docs/help/troubleshooting.md");
    for rule in alerts.split("- alert: ").skip(1) {
        assert!(rule.contains("runbook: docs/help/troubleshooting.md#findings\n"), "{rule}");
    }
    let is_part = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    for text in [alerts, runbooks, page, details] {
        for word in text.split(|letter| !is_part(letter)).filter(|word| word.starts_with("causeway_")) {
            let name = word.strip_suffix("_bucket").unwrap_or(word);
            assert!(INTERFACE.lines().any(|line| line.split(' ').next() == Some(name)), "{name} is no metric");
        }
    }
}
