//! The commands for people: what they print, where, and their exit codes.

mod backup;
mod certificates;
mod collections;
mod findings;
mod follow;
mod init;
mod secret;
mod token;
mod values;
mod verify;

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::thread;

use axum::Router;
use axum::http::Uri;
use axum::response::Redirect;
use causeway_protocol::causality::Dot;
use causeway_testkit::{Cluster, Launch, Process, Run, ask, free_ports, run, run_with, run_with_variables, until};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::local::spawn_server;

/// A single node, its port, and its directory.
async fn alone() -> (Process, u16, TempDir) {
    let directory = TempDir::new().unwrap();
    let launch = Launch::alone(directory.path());
    (launch.start_ready().await, launch.port, directory)
}

/// Configures a node without peers on this data directory.
fn on(data: &Path, node: u32) -> Launch {
    let [port] = free_ports();
    Launch::by_environment(data.parent().unwrap(), node, port, &[(node, port)]).with_path("CAUSEWAY_DATA_DIR", data)
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_follow_the_redirects_of_a_proxy() {
    let (_node, port, _directory) = alone().await;
    let redirect =
        move |uri: Uri, _body: String| async move { Redirect::permanent(&format!("http://127.0.0.1:{port}{uri}")) };
    let proxy = spawn_server(Router::new().fallback(redirect)).await;
    ask(proxy, &["set", "key=value"]).printed();
    assert_eq!(ask(proxy, &["get", "key"]).printed().trim_end(), "value");
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_conflicts_and_receipts_are_listed() {
    let (node, port, _directory) = alone().await;
    let before = node.api.get("/read?key=none").await.context();
    let many = (0..1_001).map(|key| (format!("many/{key:04}"), json!("v"))).collect();
    node.api.patch("", &Value::Object(many)).send().await.unwrap();
    let listed = ask(port, &["keys", "many/"]).printed();
    assert_eq!((listed.lines().count(), listed.lines().last()), (1_001, Some("many/1000")));

    let odd = "a/b?c\n";
    let first = ask(port, &["set", odd, "one"]).printed();
    ask(port, &["set", odd, "two", "--context", &before]).printed();
    assert_eq!(ask(port, &["keys", "a"]).printed(), "a/b?c\\n\n");
    let key: Value = serde_json::from_str(&ask(port, &["keys", "a", "--json"]).printed()).unwrap();
    assert_eq!(key, json!({"key": odd, "siblings": 2}));
    let conflicts = ask(port, &["conflicts"]).printed();
    assert!(conflicts.lines().count() == 3 && conflicts.contains("one") && conflicts.contains("two"), "{conflicts}");

    let receipt = ask(port, &["receipt", first.trim()]).printed();
    assert!(receipt.lines().nth(1).unwrap().starts_with("0     yes     20"), "{receipt}");
    let unknown = ask(port, &["receipt", "no/dot?"]).failed(3);
    assert!(unknown.contains("responded with 400"), "{unknown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn get_prints_the_value_that_was_set() {
    let (node, port, _directory) = alone().await;
    let dot = ask(port, &["set", "greeting", "hello"]).printed();
    let dot: Dot = dot.strip_suffix('\n').unwrap().parse().unwrap();
    assert_eq!((dot.origin.node.0, dot.counter), (0, 1));
    assert_eq!(ask(port, &["get", "greeting"]).printed(), "hello", "nothing is added");

    ask(port, &["set", "a=1", "b=x=y", "--delete", "greeting"]).printed();
    assert_eq!(node.api.read("b").await.as_deref(), Some("x=y"));
    let message = ask(port, &["get", "greeting"]).failed(1);
    assert_eq!(message, "causeway: key not found: 'greeting'\n");

    let url = format!("127.0.0.1:{port}");
    let bytes = "two\nlines, ü\n\n".as_bytes();
    run_with(&["set", "--node", &url, "text", "-"], bytes).printed();
    assert_eq!(run(&["get", "text", "--node", &format!("http://{url}/")]).printed().as_bytes(), bytes);

    let named = ["set", "a", "3", "--idempotency-key", "order-4711"];
    let dot = ask(port, &named).printed();
    let again = ask(port, &named);
    assert_eq!((again.code, again.out), (Some(0), dot));
    assert!(again.err.contains("was already applied"), "{}", again.err);

    let json: Value = serde_json::from_str(&ask(port, &["set", "a", "2", "--json"]).printed()).unwrap();
    assert_eq!(json["durable_on"], json!([0]));
    let read: Value = serde_json::from_str(&ask(port, &["get", "a", "--json"]).printed()).unwrap();
    assert_eq!(read["siblings"][0]["dot"], json["dot"]);
    assert_eq!(read["siblings"][0]["value"], "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn get_reports_and_lists_siblings() {
    let cluster = Cluster::linked().await;
    let ports: Vec<u16> = cluster.launches.iter().map(|launch| launch.port).collect();
    cluster.cut_all();
    ask(ports[0], &["set", "key", "first\n\u{1b}[2J"]).printed();
    ask(ports[1], &["set", "key", "second"]).printed();
    cluster.heal();
    cluster.until_equal(2).await;

    let plain = ask(ports[0], &["get", "key"]);
    assert_eq!((plain.code, &*plain.out), (Some(0), "second"));
    assert!(plain.err.contains("the key has 2 siblings") && plain.err.contains("--all"), "{plain:?}");

    let all = ask(ports[0], &["get", "key", "--all"]).printed();
    let lines: Vec<&str> = all.lines().collect();
    assert_eq!(lines.len(), 3, "{all}");
    assert!(lines[0].starts_with("WRITTEN AT") && lines[0].ends_with("VALUE"), "{all}");
    assert!(lines[1].ends_with("  second") && lines[2].ends_with(r"  first\n\u{1b}[2J"), "{all}");

    let newest = |port: u16| ask(port, &["get", "key", "--newest"]).out;
    assert_eq!(newest(ports[0]), "second");
    assert_eq!(newest(ports[1]), "second");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_context_file_makes_a_session_across_nodes() {
    let cluster = Cluster::linked().await;
    let ports: Vec<u16> = cluster.launches.iter().map(|launch| launch.port).collect();
    let file = cluster.directory.path().join("context");
    let file = file.to_str().unwrap();
    for turn in 0..6 {
        let value = turn.to_string();
        ask(ports[turn % 3], &["set", "key", &value, "--context-file", file]).printed();
        let there = ["get", "key", "--context-file", file, "--wait", "20"];
        assert_eq!(ask(ports[(turn + 1) % 3], &there).printed(), value);
    }
    cluster.until_equal(6).await;
    // `--context` takes the file's content. A node that lacks these writes refuses the request and says so.
    cluster.cut_all();
    ask(ports[0], &["set", "key", "unheard", "--context-file", file]).printed();
    let token = fs::read_to_string(file).unwrap();
    let message = ask(ports[1], &["get", "key", "--context", token.trim(), "--wait", "0.1"]).failed(3);
    assert!(message.contains("responded with 503") && message.contains("omit the context"), "{message}");
    assert!(message.contains("of origin 0.") && message.contains("may still arrive"), "{message}");
    assert!(message.contains("--wait"), "{message}");
    // A truncated file, as a full disk leaves it.
    fs::write(file, &token[..token.len() / 2]).unwrap();
    let message = ask(ports[0], &["get", "key", "--context-file", file]).failed(3);
    assert!(message.contains("responded with 400") && message.contains(file), "{message}");
    assert_eq!(ask(ports[1], &["get", "key"]).printed(), "5", "without it every node answers");
}

#[tokio::test(flavor = "multi_thread")]
async fn too_few_acks_print_the_dot_and_fail() {
    let directory = TempDir::new().unwrap();
    let ports = free_ports::<2>();
    let _node = Launch::by_arguments(directory.path(), 0, ports[0], &ports).start_ready().await;
    let run = ask(ports[0], &["set", "key", "value", "--acks", "all", "--wait", "0.1"]);
    assert_eq!(run.code, Some(1), "{run:?}");
    assert!(run.out.trim_end().parse::<Dot>().is_ok(), "{run:?}");
    assert!(run.err.contains("on disk at node 0"), "{run:?}");
    assert_eq!(ask(ports[0], &["get", "key"]).printed(), "value");
}

/// The tests of `cluster::members` cover lists that differ.
#[tokio::test(flavor = "multi_thread")]
async fn members_fails_for_a_node_that_never_answered() {
    let [launch, _absent] = Launch::pair();
    let node = launch.start_ready().await;
    let run = ask(node.port, &["members"]);
    assert_eq!((run.code, &*run.err), (Some(1), "causeway: node 1 has never responded\n"), "{run:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn node_is_chosen_by_option_or_environment() {
    let (_node, port, _directory) = alone().await;
    let [nobody] = free_ports();
    // The first reachable node answers.
    ask(port, &["set", "key", "value"]).printed();
    assert_eq!(run(&["get", "key", "--node", &format!("{nobody},{port}")]).printed(), "value");
    assert_eq!(run(&["get", "key", "--node", &nobody.to_string(), "--node", &port.to_string()]).printed(), "value");
    let by_variable = |name: &str, value: String| run_with_variables(&["get", "key"], &[(name, &value)]);
    assert_eq!(by_variable("CAUSEWAY_NODE", format!("http://127.0.0.1:{port}")).printed(), "value");
    assert_eq!(by_variable("CAUSEWAY_LISTEN", format!("0.0.0.0:{port}")).printed(), "value");

    let message = ask(nobody, &["get", "key"]).failed(3);
    assert!(message.contains(&format!("no response from http://127.0.0.1:{nobody}: ")), "{message}");
    assert!(message.contains("refused") && message.contains("--node"), "{message}");
    let message = by_variable("CAUSEWAY_LISTEN", "nowhere".to_owned());
    assert_eq!(message.code, Some(2), "{message:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn refusal_prints_the_error_of_the_node() {
    let (_node, port, _directory) = alone().await;
    let message = ask(port, &["set", &format!("{}=value", "k".repeat(9000))]).failed(3);
    assert!(
        message.contains(&format!("http://127.0.0.1:{port}/set responded with 413: A key is too long: ")),
        "{message}"
    );
    assert!(message.contains("8192"), "{message}");
    let message = ask(port, &["get", "key", "--context", "nonsense"]).failed(3);
    assert!(message.contains("responded with 400: Invalid causal context: "), "{message}");
    let message = ask(port, &["set", "key", "value", "--acks", "9"]).failed(3);
    assert!(message.contains("responded with 422: "), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sibling_limit_error_suggests_a_remedy() {
    let launch = Launch::temporary().with("CAUSEWAY_MAX_SIBLINGS", "2");
    let (_node, port) = (launch.start_ready().await, launch.port);
    let file = launch.directory.join("session");
    let file = file.to_str().unwrap();
    ask(port, &["set", "other=x", "--context-file", file]).printed();
    let old = fs::read_to_string(file).unwrap();
    for value in ["1", "2"] {
        ask(port, &["set", "key", value, "--context", old.trim()]).printed();
    }
    let message = ask(port, &["set", "key=3", "--context-file", file]).failed(3);
    assert!(message.contains("responded with 409") && message.contains("--context-file"), "{message}");
    // The message recommends this.
    assert_eq!(ask(port, &["get", "key", "--context-file", file]).out, "2");
    ask(port, &["set", "key=3", "--context-file", file]).printed();
    assert_eq!(ask(port, &["get", "key"]).printed(), "3");
}

#[test]
fn invalid_arguments_fail_before_any_request() {
    for (arguments, why) in [
        (&["get", "key", "--node", "ftp://node1"][..], "nodes speak http"),
        (&["get", "key", "--node", "https://node1"], "--ca-file or CAUSEWAY_TLS_CA_FILE"),
        (&["set", "key"], "'key' is not KEY=VALUE"),
        (&["set", "a=1", "a=2"], "'a' is given twice"),
        (&["get", "key", "--context", "a b"], "not a context"),
        (&["verify", "--node", "8000"], "at least two"),
        (&["get", ""], "a key is empty"),
        (&["set", "=value"], "a key is empty"),
        (&["set", "--delete", ""], "a key is empty"),
        (&["set", "a=1", "--replaces", "seen"], "--context-file"),
        (&["set", "a=1", "--replaces", "seen", "--context-file", "/nowhere/at/all"], "--context-file"),
        (&["verify", "--node", "8000,8001,http://127.0.0.1:8000/"], "the same node twice: http://127.0.0.1:8000;"),
    ] {
        let message = run(arguments).failed(2);
        assert!(message.contains(why), "{arguments:?}: {message}");
    }
    for arguments in [
        &["get"][..],
        &["set"],
        &["get", "key", "--wait", "-1"],
        &["completions", "cmd"],
        &["get", "a", "b"],
        &["set", "a=1", "--acks", "most"],
        &["set", "a=1", "--acks", "0"],
    ] {
        let run = run(arguments);
        assert_eq!((run.code, &*run.out), (Some(2), ""), "{arguments:?}: {run:?}");
    }
}

#[test]
fn no_arguments_print_usage_hints() {
    let said = run(&[]);
    assert_eq!(said.code, Some(2));
    for hint in ["CAUSEWAY_NODE_ID is not set", "causeway 0 8000 8000", "causeway --help"] {
        assert!(said.err.contains(hint), "{said:?}");
    }
}

#[tokio::test]
async fn first_start_logs_new_store_and_its_path() {
    let launch = Launch::temporary();
    let node = launch.start_ready().await;
    assert!(node.log().contains(launch.directory.to_str().unwrap()));
    node.terminate().await;
    let again = launch.start_ready().await;
    assert_eq!(again.times_logged("starts with an empty store"), 1, "only the first start says so");
}

#[test]
fn mistyped_command_gets_a_suggestion() {
    for (arguments, word, tip) in [
        (&["statsu"][..], "statsu", Some("status")),
        (&["gett", "key", "--node", "8000"], "gett", Some("get")),
        (&["serve"], "serve", Some("causeway 0 8000 8000")),
        (&["Version"], "Version", Some("--version")),
        (&["health"], "health", Some("healthcheck")),
        (&["ls"], "ls", Some("keys")),
        (&["install"], "install", None),
        (&["xyzzy", "a", "b"], "xyzzy", None),
    ] {
        let Run { code, out, err } = run(arguments);
        assert_eq!((code, &*out), (Some(2), ""), "{arguments:?}: {err}");
        assert!(err.contains(&format!("there is no command '{word}'")) && !err.contains("<PEER_PORTS>\n"), "{err}");
        assert_eq!(tip.is_some(), err.contains("tip: "), "{err}");
        assert!(tip.is_none_or(|tip| err.contains(&format!("'{tip}'"))), "{err}");
    }
    assert_eq!(run(&["help", "get"]).code, Some(0));
}

/// A server that is no node, and gives every request this answer.
fn stranger(head: &'static str, body: &'static str) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut head_in = BufReader::new(stream.try_clone().unwrap()).lines();
            while head_in.next().is_some_and(|line| line.is_ok_and(|line| !line.is_empty())) {}
            let length = body.len();
            write!(stream, "HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}").unwrap();
        }
    });
    port
}

#[test]
fn answer_from_a_non_node_is_an_error() {
    let page = stranger("200 OK\r\ncontent-type: text/html", "<!doctype html>\n");
    for arguments in [
        &["get", "key"][..],
        &["get", "key", "--all"],
        &["set", "a=1"],
        &["status", "--json"],
        &["status", "--watch"],
        &["watch"],
    ] {
        let message = ask(page, arguments).failed(3);
        assert!(message.contains("not a Causeway response: "), "{arguments:?}: {message}");
    }
    let nothing = stranger("404 Not Found\r\ncauseway-siblings: 0", "");
    assert!(ask(nothing, &["get", "key"]).failed(3).contains("not a Causeway response: "));
}

#[test]
fn shells_get_their_completions() {
    for shell in ["bash", "zsh", "fish"] {
        let script = run(&["completions", shell]).printed();
        for part in ["causeway", "verify", "context-file"] {
            assert!(script.contains(part), "{shell}: {part}");
        }
    }
}

#[test]
fn help_lists_exit_codes() {
    for command in ["get", "set", "status", "members", "drain", "watch", "verify"] {
        let help = run(&[command, "--help"]).printed();
        assert!(help.contains("Exit codes: 0 ") && help.contains("CAUSEWAY_NODE"), "{help}");
    }
}

/// Waits until another process can open a data directory that this one has closed. A child that any test has started meanwhile
/// shares the lock until it runs its program.
async fn until_unlocked(data: &Path) {
    let lock = fs::File::open(data.join("lock")).unwrap();
    until(async || lock.try_lock().ok(), async || format!("{} stays locked", data.display())).await;
    // Unlike closing the file, this also ends the lock for such children.
    lock.unlock().unwrap();
}
