//! Commands with bytes, expiries, counters and prefixes.

use causeway_testkit::{Launch, ask, back_up, causeway, restore, run, run_with, until};
use serde_json::Value;

use super::follow::{Following, rows};
use super::{alone, on};

const BYTES: &[u8] = b"\xff\x00\x1bA";
const BYTES_SHOWN: &str = r"\xff\x00\x1bA";

/// Runs a command whose arguments have no spaces, and returns its output.
#[track_caller]
fn printed(port: u16, line: &str) -> String {
    ask(port, &line.split(' ').collect::<Vec<_>>()).printed()
}

fn json_of(port: u16, line: &str) -> Value {
    serde_json::from_str(&printed(port, &format!("{line} --json"))).unwrap()
}

fn set_bytes(port: u16, key: &str, options: &[&str]) {
    run_with(&[&["set", key, "-", "--node", &port.to_string()], options].concat(), BYTES).printed();
}

fn expiry(port: u16, key: &str) -> Option<String> {
    json_of(port, &format!("get {key}"))["siblings"][0]["expires_at"].as_str().map(str::to_owned)
}

async fn until_expired(port: u16, key: &str) {
    let is_gone = async || (ask(port, &["get", key]).code == Some(1)).then_some(());
    until(is_gone, async || format!("{key} does not expire")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_touch_changes_the_expiry_and_names_missing_keys() {
    let (_node, port, _directory) = alone().await;
    printed(port, "set session/9 ada --ttl 30m");
    let first = expiry(port, "session/9");
    printed(port, "touch session/9 --ttl 1h");
    assert!(first.is_some() && first < expiry(port, "session/9"));
    let partly = ask(port, &["touch", "session/9", "none", "--ttl", "unlimited"]);
    assert_eq!((partly.code, &*partly.err), (Some(1), "causeway: key not found: 'none'\n"));
    assert_eq!(expiry(port, "session/9"), None);
    printed(port, "touch session/9 --ttl 0.001");
    until_expired(port, "session/9").await;
    for wrong in ["touch k", "touch k k --ttl 1", "set k v --ttl 0", "add k 1.5", "delete", "delete k --prefix p"] {
        assert_eq!(ask(port, &wrong.split(' ').collect::<Vec<_>>()).code, Some(2), "{wrong}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn output_labels_counters_bytes_and_expiries() {
    let (node, port, _directory) = alone().await;
    let before = node.api.get("/read?key=none").await.context();
    assert_eq!(printed(port, "add k 10"), "10\n");
    assert_eq!(printed(port, "add k -12 --ttl 1h"), "-2\n");
    assert_eq!(printed(port, "add k2"), "1\n");
    let end = expiry(port, "k").unwrap();
    set_bytes(port, "k", &["--context", &before]);
    assert!(ask(port, &["add", "k"]).failed(3).contains("responded with 409"));

    assert_eq!(causeway().args(["get", "k", "--node", &port.to_string()]).output().unwrap().stdout, BYTES);
    assert_eq!(json_of(port, "get k")["left_out"], 1);
    for line in ["get k --base64", "conflicts --base64"] {
        assert_eq!(json_of(port, line)["siblings"][0]["base64"], "/wAbQQ==");
    }
    for (line, head) in [("get k --all", "WRITTEN AT"), ("conflicts", "KEY")] {
        let values: Vec<_> = rows(&printed(port, line), head).iter().map(|row| row[3..].to_vec()).collect();
        assert_eq!(values, [["never", "bytes", BYTES_SHOWN], [&end, "counter", "-2"]], "{line}");
    }
    let listed = rows(&printed(port, "keys k --values"), "KEY");
    assert_eq!(listed, [["k", "2", "never", "bytes", BYTES_SHOWN], ["k2", "1", "never", "counter", "1"]]);

    printed(port, "delete k k2");
    let watch = Following::start(port, &["watch", "--key", "k", "--after", "0"]);
    watch.until(|lines| lines.len() >= 4).await;
    let shown: Vec<_> = watch.lines().iter().map(|line| line.splitn(3, "  ").last().unwrap().to_owned()).collect();
    let (sum, bytes) = (format!("k (counter) (expires {end}) = -2"), format!("k (bytes) = {BYTES_SHOWN}"));
    assert_eq!(shown, ["k (counter) = 10", &sum, &bytes, "k deleted"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn prefix_is_deleted_in_several_writes() {
    let node = Launch::temporary().with("CAUSEWAY_MAX_ENTRIES", "2").start_ready().await;
    let port = node.port;
    printed(port, "set cart/1=a cart/2=b");
    printed(port, "set cart/3=c carts=stays");
    assert!(ask(port, &["delete", "--prefix", ""]).failed(2).contains("empty prefix"));
    assert_eq!(printed(port, "delete --prefix cart/"), "deleted 3 keys\n");
    assert_eq!(json_of(port, "delete --prefix cart/")["deleted"], 0);
    assert_eq!(printed(port, "keys"), "carts\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_restores_every_kind_of_value() {
    let (_node, port, directory) = alone().await;
    set_bytes(port, "bytes", &["--ttl", "1d"]);
    printed(port, "set renewed=a unlimited=b --ttl 1h");
    printed(port, "touch renewed --ttl 2h");
    printed(port, "touch unlimited --ttl unlimited");
    printed(port, "add sum -7 --ttl 1h");
    printed(port, "set expired c --ttl 0.001");
    until_expired(port, "expired").await;

    let (file, data) = (directory.path().join("backup"), directory.path().join("restored"));
    back_up(port, &file);
    restore(&file, &data, 7).printed();
    let launch = on(&data, 7);
    let (_restored, restored) = (launch.start_ready().await, launch.port);
    assert!(run(&["verify", "--node", &format!("{port},{restored}")]).printed().starts_with("equal: 2 nodes"));
    let listed = printed(restored, "keys --values --json");
    assert_eq!((listed.lines().count(), &listed), (4, &printed(port, "keys --values --json")));
    assert_eq!(printed(restored, "add sum 10"), "3\n");
    assert_eq!(expiry(restored, "sum"), expiry(port, "sum"));
}
