//! Runs the examples as programs against three nodes.

use std::process::{Output, Stdio};

use causeway_client::Item;
use causeway_testkit::build_directory;
use futures_util::TryStreamExt;
use futures_util::future::join_all;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::nodes::{Cluster, patient, until};

fn example(name: &str, arguments: &[&str]) -> Command {
    let program = build_directory().join("examples").join(name);
    assert!(program.exists(), "{} is not there: cargo build --examples -p causeway-client", program.display());
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Runs an example and returns the line that it prints.
async fn run(name: &str, arguments: &[&str]) -> String {
    let Output { status, stdout, stderr } = example(name, arguments).output().await.unwrap();
    assert!(status.success(), "{name} {arguments:?}: {}", String::from_utf8_lossy(&stderr));
    String::from_utf8(stdout).unwrap().trim().to_owned()
}

/// Runs an example at all these nodes at once, and returns the lines, sorted.
async fn run_at(name: &str, arguments: &[&str], nodes: &[&str]) -> Vec<String> {
    let mut lines = join_all(nodes.iter().map(async |node| run(name, &[arguments, &[*node]].concat()).await)).await;
    lines.sort();
    lines
}

async fn items(node: &str, prefix: &str) -> Vec<Item> {
    patient([node]).build().unwrap().session().items(prefix).try_collect().await.unwrap()
}

#[tokio::test]
async fn logout_survives_renewals_and_spares_other_sessions() {
    assert!(include_str!("../../examples/session_store.rs").lines().count() <= 40);
    let cluster = Cluster::start().await;
    let all @ [here, there, far] = [0, 1, 2].map(|node| cluster.url(node));
    let pages = async |cookie: &str, nodes: &[&str]| run_at("session_store", &["page", cookie], nodes).await;
    let users = ["ada", "grace", "alan"];
    let mut cookies = Vec::new();
    for (node, user) in users.into_iter().enumerate() {
        cookies.push(run("session_store", &["login", user, all[node]]).await);
        assert_eq!(pages(&cookies[node], &[all[(node + 1) % 3]]).await, [user]);
    }
    cluster.until_equal(0).await;
    let before = items(here, "sessions/").await;
    assert_eq!(before.len(), 3, "one key for each session");

    cluster.isolate(0);
    for (cookie, user) in cookies.iter().zip(users) {
        assert_eq!(pages(cookie, &all).await, [user; 3]);
    }
    let mut renewals = Vec::new();
    for node in all {
        let renewed = items(node, "sessions/").await;
        assert!(before.iter().zip(&renewed).all(|(old, new)| old.expires_at < new.expires_at), "{renewed:?}");
        renewals.extend(renewed);
    }
    run("session_store", &["logout", &cookies[0], here]).await;
    assert_eq!(pages(&cookies[0], &[here]).await, ["logged out"]);
    assert_eq!(pages(&cookies[0], &[there, far]).await, ["ada"; 2], "the other side renews after the log-out");

    cluster.heal();
    cluster.until_equal(0).await;
    for node in all {
        let left = items(node, "sessions/").await;
        assert!(left.len() == 2 && left.iter().all(|session| renewals.contains(session)), "{left:?}");
    }
    for (cookie, expected) in cookies.iter().zip(["logged out", "grace", "alan"]) {
        assert_eq!(pages(cookie, &all).await, [expected; 3]);
    }
}

#[tokio::test]
async fn a_cart_survives_a_partition() {
    let cluster = Cluster::start().await;
    let all @ [here, there, far] = [0, 1, 2].map(|node| cluster.url(node));
    let cart = async |arguments: &[&str]| run("shopping_cart", arguments).await;
    assert_eq!(cart(&["show", here]).await, "nothing");
    cart(&["add", "tea", here, there, far]).await;
    assert_eq!(cart(&["add", "milk", here]).await, "milk, tea");
    cluster.until_equal(0).await;
    cluster.isolate(0);
    // A removal covers what its side sees, not the milk that the other side adds.
    assert_eq!(cart(&["remove", "tea", here]).await, "milk");
    assert_eq!(cart(&["add", "milk", there]).await, "milk x2, tea");
    assert_eq!(cart(&["clear", here]).await, "nothing");
    run_at("shopping_cart", &["add", "jam"], &all.repeat(2)).await;
    cluster.heal();
    cluster.until_equal(0).await;
    assert_eq!(run_at("shopping_cart", &["show"], &all).await, ["jam x6, milk"; 3]);
    assert_eq!(cart(&["clear", far]).await, "nothing");
}

#[tokio::test]
async fn presence_expires_and_a_report_wins_against_leaving() {
    let cluster = Cluster::start().await;
    let all @ [here, there, far] = [0, 1, 2].map(|node| cluster.url(node));
    let presence = async |arguments: &[&str]| run("presence", arguments).await;
    assert_eq!(presence(&["who", far]).await, "nobody");
    for name in ["ada", "alan", "grace"] {
        run_at("presence", &["say", name, "3600"], &all).await;
    }
    cluster.until_equal(0).await;
    cluster.isolate(0);
    presence(&["say", "alan", "1", here]).await;
    presence(&["say", "ada", "3600", here]).await;
    presence(&["leave", "ada", there]).await;
    assert_eq!(presence(&["who", there]).await, "alan, grace");
    cluster.heal();
    cluster.until_equal(0).await;
    let is_gone = async || (run_at("presence", &["who"], &all).await == ["ada, grace"; 3]).then_some(());
    until("the last report of alan expires", is_gone).await;
}

#[tokio::test]
async fn rate_limit_holds_per_side_and_counts_merge() {
    let cluster = Cluster::start().await;
    let all @ [here, there, far] = [0, 1, 2].map(|node| cluster.url(node));
    // The window is nine years long, so that it does not end during the test.
    let requests = async |nodes: &[&str]| run_at("rate_limit", &["ada", "5", "290000000"], nodes).await;
    assert_eq!(requests(&all).await, ["allowed"; 3]);
    cluster.until_equal(0).await;
    cluster.isolate(0);
    for node in [here, there] {
        assert_eq!(requests(&[node; 3]).await, ["allowed", "allowed", "denied"]);
    }
    cluster.heal();
    cluster.until_equal(0).await;
    let counter = items(far, "rates/").await.remove(0);
    assert_eq!((counter.text(), counter.expires_at.is_some()), (Some("9"), true));
    assert_eq!(requests(&all).await, ["denied"; 3]);
}

#[tokio::test]
async fn the_stock_counts_the_sales_of_both_sides() {
    let cluster = Cluster::start().await;
    let all @ [here, there, far] = [0, 1, 2].map(|node| cluster.url(node));
    assert_eq!(run("stock", &["receive", "tea", "2", far]).await, "2");
    cluster.until_equal(0).await;
    cluster.isolate(0);
    for node in [here, there] {
        assert_eq!(run_at("stock", &["sell", "tea"], &[node; 4]).await, ["sold", "sold", "sold out", "sold out"]);
    }
    cluster.heal();
    cluster.until_equal(0).await;
    assert_eq!(run_at("stock", &["show", "tea"], &all).await, ["-2"; 3]);
    assert_eq!(run("stock", &["receive", "tea", "10", here]).await, "8");
}

#[tokio::test]
async fn flags_follow_and_off_wins() {
    let cluster = Cluster::start().await;
    let [here, there, far] = [0, 1, 2].map(|node| cluster.url(node));
    let mut watcher = example("feature_flags", &["follow", far]).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(watcher.stdout.take().unwrap()).lines();
    let mut line = async || lines.next_line().await.unwrap().expect("it goes on");
    let set = async |name: &str, value: &str, node: &str| run("feature_flags", &["set", name, value, node]).await;
    assert_eq!(line().await, "on: none");
    set("checkout", "on", here).await;
    assert_eq!(line().await, "on: checkout");
    set("search", "on", far).await;
    assert_eq!(line().await, "on: checkout, search");
    // All nodes have both flags before the partition.
    cluster.until_equal(0).await;
    cluster.isolate(0);
    set("checkout", "off", here).await;
    set("checkout", "on", there).await;
    assert_eq!(line().await, "on: checkout, search");
    cluster.heal();
    assert_eq!(line().await, "on: search");
    set("checkout", "on", far).await;
    assert_eq!(line().await, "on: checkout, search");
}
