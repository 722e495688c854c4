//! The nodes show how far the continuous backup has come, and a dead backup agent is a finding.

use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use causeway_testkit::init::InitDirectory;
use causeway_testkit::{Answer, Api, BackupAgent, Cluster, Launch, ask, run, send};
use reqwest::Method;
use serde_json::{Value, json};

const SETTING: &str = "CAUSEWAY_BACKUP_MAX_AGE_MS";
const METRIC: &str = "causeway_backup_age_seconds";
const HOUR: Duration = Duration::from_secs(3_600);

async fn backup(api: &Api) -> Value {
    api.get("/cluster").await.json()["backup"].clone()
}

async fn until_horizon(api: &Api, horizon: &str) {
    api.until_shows("/cluster", |cluster| cluster["backup"]["horizon"] == horizon).await;
}

async fn is_stale(api: &Api) -> bool {
    api.findings().await.iter().any(|finding| finding["kind"] == "backup-stale")
}

async fn fetch_with_horizon(api: &Api, horizon: &str) -> Answer {
    send(api.request(Method::GET, "/backup/ops").header("causeway-backup-horizon", horizon)).await.unwrap()
}

/// Asks for ops as a backup agent does whose archive has this horizon. Returns the horizon as the nodes show it.
async fn report(api: &Api, horizon: SystemTime) -> String {
    let ms = horizon.duration_since(UNIX_EPOCH).unwrap().as_millis();
    assert_eq!(fetch_with_horizon(api, &ms.to_string()).await.status, 200);
    humantime::format_rfc3339_millis(horizon).to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_the_time_that_max_age_checks() {
    let launch = Launch::temporary();
    let node = launch.start_ready().await;
    assert!(!ask(launch.port, &["status"]).printed().contains("backup"));
    let mut agent = BackupAgent::start(&[launch.port], &[]).await;
    node.api.until_shows("/cluster", |cluster| cluster["backup"]["horizon"].is_string()).await;

    // A backup agent that can't write still asks its node. It can't begin a file either, because a file has its directory's name.
    let moved = agent.archive.with_file_name("moved");
    fs::rename(&agent.archive, &moved).unwrap();
    fs::write(&agent.archive, "").unwrap();
    agent.command.until_noted("is stalled").await;
    let checked = run(&["backup", "--max-age", "1h", moved.to_str().unwrap()]).printed();
    let horizon = checked.split_whitespace().last().unwrap();
    let age = node.api.metric(METRIC).await.unwrap();
    node.api.until_metric(METRIC, |later| later > age + 3.0).await;
    assert_eq!(backup(&node.api).await["horizon"], horizon);
    let status = ask(launch.port, &["status", "--check"]).printed();
    assert!(status.contains(&format!("\ncontinuous backup: has the writes up to {horizon} (")), "{status}");
    agent.command.kill();
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_agent_is_a_finding_at_each_node() {
    let cluster = Cluster::mesh_with(|id, launch| if id == 1 { launch.with(SETTING, "8000") } else { launch }).await;
    let ports = Vec::from_iter(cluster.launches.iter().map(|launch| launch.port));
    cluster.api(0).until_finding_says("backup-stale", "is unknown").await;
    assert!(ask(ports[2], &["status"]).printed().contains("\ncontinuous backup: unknown"));
    assert_eq!(cluster.api(2).metric(METRIC).await, Some(f64::INFINITY));

    let mut agent = BackupAgent::start(&ports[..1], &[]).await;
    cluster.until_healthy().await;
    agent.command.kill();
    for node in &cluster.nodes {
        node.api.until_finding_says("backup-stale", "more than 8 s old").await;
        assert!(node.api.metric(METRIC).await.unwrap() > 8.0);
    }
    assert!(ask(ports[2], &["status", "--check"]).err.contains("backup-stale"));

    agent.restart();
    cluster.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn finding_has_its_threshold_and_outlasts_a_rolling_restart() {
    let mut cluster = Cluster::mesh_with(|_, launch| launch.with(SETTING, "36000000")).await;
    let old = report(cluster.api(0), SystemTime::now() - 11 * HOUR).await;
    for node in 0..3 {
        until_horizon(cluster.api((node + 1) % 3), &old).await;
        cluster.restart(node).await;
        until_horizon(cluster.api(node), &old).await;
        assert!(is_stale(cluster.api(node)).await);
    }

    let young = report(cluster.api(1), SystemTime::now() - 9 * HOUR).await;
    report(cluster.api(2), SystemTime::now() - 12 * HOUR).await;
    for node in &cluster.nodes {
        until_horizon(&node.api, &young).await;
        assert!(!is_stale(&node.api).await);
    }
}

#[tokio::test]
async fn horizon_from_a_clock_that_was_ahead_hides_nothing() {
    let launch = Launch::temporary().with(SETTING, "3600000");
    let node = launch.start_ready().await;
    report(&node.api, SystemTime::now() + 2 * HOUR).await;
    node.api.until_finding_says("backup-stale", "more than 3600 s old").await;
    report(&node.api, SystemTime::now()).await;
    assert!(!is_stale(&node.api).await);
}

#[tokio::test]
async fn only_a_agent_of_this_cluster_counts() {
    let launch = Launch::temporary();
    let node = launch.start_ready().await;
    let same_name = Launch::temporary();
    let other = same_name.start_ready().await;
    other.api.set("k", "v").await;
    let mut agent = BackupAgent::start(&[same_name.port], &[]).await;
    agent.command.kill();
    let archive = agent.archive.to_str().unwrap();
    assert!(ask(launch.port, &["backup", "--follow", archive]).failed(2).contains("shares no write"));
    assert_eq!(send(node.api.request(Method::GET, "/backup/ops")).await.unwrap().status, 200);
    for bad in ["", "soon", "+1", "-1", "1234567890123456"] {
        fetch_with_horizon(&node.api, bad).await.assert_problem(400, "bad-header");
    }
    assert_eq!(backup(&node.api).await, json!({"horizon": null, "age_ms": null, "max_age_ms": null}));
    assert_eq!(fetch_with_horizon(&node.api, "999999999999999").await.status, 200);
    assert!(backup(&node.api).await["horizon"].is_string());
}

#[tokio::test]
async fn steps_of_init_set_the_greatest_age() {
    let (place, ports) = InitDirectory::with_free_ports(&["127.0.0.1"]);
    fs::remove_dir_all(place.path("causeway-backup")).unwrap();
    let tokens = place.read("127.0.0.1/tokens");
    fs::write(place.path("127.0.0.1/tokens"), tokens.lines().next().unwrap()).unwrap();
    let steps = place.init(&["--add-backup"]).out;
    let line = steps.lines().find(|line| line.contains(" = ")).expect(&steps);
    let config = "127.0.0.1/causeway.toml";
    fs::write(place.path(config), place.read(config) + line).unwrap();
    let _node = place.start("127.0.0.1", ports[0]).await;
    let cluster: Value = place.client("causeway status --json").printed().parse().unwrap();
    assert_eq!(cluster["backup"]["max_age_ms"], 300_000);
}
