//! Commands that don't end: `status --watch` and `watch`.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::Arc;
use std::thread;

use causeway_testkit::{Cluster, KillOnDrop, Launch, ask, causeway, until};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::alone;

/// A running command, which is killed when dropped.
pub(super) struct Following {
    _child: KillOnDrop,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Following {
    pub(super) fn start(port: u16, arguments: &[&str]) -> Self {
        let mut command = causeway();
        command.args(arguments).args(["--node", &port.to_string()]);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let out = BufReader::new(child.stdout.take().unwrap());
        let lines = Arc::new(Mutex::new(Vec::new()));
        let read = lines.clone();
        thread::spawn(move || {
            for line in out.lines() {
                read.lock().push(line.unwrap());
            }
        });
        Self { _child: KillOnDrop(child), lines }
    }

    pub(super) fn lines(&self) -> Vec<String> {
        self.lines.lock().clone()
    }

    /// Waits until the lines printed so far are as wanted.
    pub(super) async fn until(&self, wanted: impl Fn(&[String]) -> bool) {
        let holds = async || wanted(&self.lines()).then_some(());
        until(holds, async || format!("not what was wanted:\n{}", self.lines().join("\n"))).await;
    }
}

/// The fields of a table's rows. The table's heading starts with `head`.
pub(super) fn rows(text: &str, head: &str) -> Vec<Vec<String>> {
    let rows = text.lines().skip_while(|line| !line.starts_with(head)).skip(1).take_while(|line| !line.is_empty());
    let fields = |row: &str| {
        row.split("  ").map(|field| field.trim().to_owned()).filter(|field| !field.is_empty()).collect::<Vec<_>>()
    };
    rows.map(fields).collect()
}

/// The state of the link from one node to another, as the table shows it.
fn way(text: &str, from: &str, to: &str) -> String {
    let ways = rows(text, "FROM");
    ways.iter().find(|way| way[0] == from && way[1] == to).map(|way| way[2].clone()).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_every_node_and_link() {
    let cluster = Cluster::linked().await;
    let ports: Vec<u16> = cluster.launches.iter().map(|launch| launch.port).collect();
    cluster.api(0).set("key", "value").await;
    cluster.until_equal(1).await;
    let status = || ask(ports[2], &["status"]).printed();
    let all_up = async || {
        let text = status();
        let ways = rows(&text, "FROM");
        // A node's report may be from just before the write.
        let is_current = rows(&text, "NODE").iter().all(|node| node[3] == "1");
        (is_current && ways.len() == 6 && ways.iter().all(|way| way[2] == "up")).then_some(text)
    };
    let text = until(all_up, async || status()).await;
    assert!(text.contains("\n\ncluster 'causeway' as node 2 knows it, 20"), "{text}");
    let nodes = rows(&text, "NODE");
    assert_eq!(nodes.len(), 3, "{text}");
    for node in nodes {
        assert_eq!((&*node[1], &*node[3], &*node[4]), ("up", "1", "0"), "{text}");
    }
    let json: Value = serde_json::from_str(&ask(ports[1], &["status", "--json"]).printed()).unwrap();
    assert_eq!((&json["node"], json["nodes"].as_array().unwrap().len()), (&1.into(), 3));

    // Cuts a link in one direction only.
    cluster.links[&(0, 2)].cut();
    cluster.api(0).set("key", "another").await;
    let one_way = async || {
        let text = status();
        let is_told = way(&text, "0", "2").starts_with("unreachable ") && way(&text, "2", "0") == "up, one way";
        is_told.then_some(())
    };
    until(one_way, async || status()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_watch_shows_cut_and_heal() {
    let cluster = Cluster::linked().await;
    let port = cluster.launches[0].port;
    let (json, text) =
        (Following::start(port, &["status", "--watch", "--json"]), Following::start(port, &["status", "--watch"]));
    let is_unreachable = |line: &String| {
        let cluster: Value = serde_json::from_str(line).unwrap();
        let links = &cluster["nodes"][0]["facts"]["links"];
        links.as_array().unwrap().iter().any(|link| link["to"] == 2 && !link["away_since"].is_null())
    };
    json.until(|lines| lines.len() > 1 && !is_unreachable(&lines[lines.len() - 1])).await;
    cluster.isolate(2);
    json.until(|lines| is_unreachable(&lines[lines.len() - 1])).await;
    text.until(|lines| lines.iter().any(|line| line.contains("unreachable "))).await;
    cluster.heal();
    json.until(|lines| !is_unreachable(&lines[lines.len() - 1])).await;
    assert!(text.lines().iter().all(|line| !line.contains('\u{1b}')), "it is no terminal: {:?}", text.lines());
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_resumes_after_a_node_crash() {
    let launch = Launch::temporary();
    let port = launch.port;
    let node = launch.start_ready().await;
    let text = Following::start(port, &["watch", "user/", "--after", "0"]);
    let all = Following::start(port, &["watch", "--json", "--after", "0"]);
    ask(port, &["set", "user/1=ann", "other=x"]).printed();
    ask(port, &["set", "user/1", "an\nn"]).printed();
    ask(port, &["set", "--delete", "user/1"]).printed();
    text.until(|lines| lines.len() == 3).await;
    all.until(|lines| lines.len() == 3).await;

    node.kill();
    let _node = launch.start_ready().await;
    ask(port, &["set", "user/2", "bob"]).printed();
    text.until(|lines| lines.len() > 3).await;
    all.until(|lines| lines.len() > 3).await;
    let shown: Vec<String> = text.lines().iter().map(|line| line.splitn(3, "  ").last().unwrap().to_owned()).collect();
    assert_eq!(shown, ["user/1 = ann", r"user/1 = an\nn", "user/1 deleted", "user/2 = bob"]);

    let changes: Vec<Value> = all.lines().iter().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(changes[0]["entries"].as_array().unwrap().len(), 2, "a write is one change");
    assert_eq!(changes[1]["entries"][0]["value"], "an\nn");
    // A cursor continues a watch after any change.
    let cursor = changes[1]["cursor"].as_str().unwrap();
    let rest = Following::start(port, &["watch", "--json", "--after", cursor]);
    rest.until(|lines| lines.len() == 2).await;
    assert_eq!(rest.lines(), all.lines()[2..]);
    assert_eq!(changes[2]["entries"], json!([{"key": "user/1", "value": null, "replaces": [changes[1]["dot"]]}]));
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_cursor_ends_the_watch() {
    let (_node, port, _directory) = alone().await;
    let message = ask(port, &["watch", "--after", "7-3.00c0ffee00c0ffee.7-0123456789abcdef"]).failed(3);
    assert!(message.contains("/watch responded with 410: "), "{message}");
    let message = ask(port, &["watch", "--after", "here"]).failed(3);
    assert!(message.contains("/watch responded with 400: "), "{message}");
}
