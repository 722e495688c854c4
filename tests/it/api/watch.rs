//! `GET /watch` on nodes in this process. tests/system tests it with processes under faults.

mod mirror;

use std::sync::atomic::Ordering;
use std::time::Duration;

use causeway_http::{HttpLimits, HttpOptions};
use causeway_protocol::causality::Dot;
use causeway_protocol::format::context;
use causeway_storage::{BatchLimit, Storage};
use causeway_testkit::{Events, Launch, copy_directory, until};
use futures_util::future::join_all;
use reqwest::Method;
use serde_json::{Value, json};

use super::values::patch;
use crate::local::{Cluster, DEADLINE, Node, Setup, checked};

/// Opens a watch. `query` starts with `?` or is empty.
async fn open(node: &Node, query: &str) -> Events {
    node.api.events(&format!("/watch{query}")).await
}

/// Does the same, and skips the event `start`.
async fn started(node: &Node, query: &str) -> Events {
    let mut watch = open(node, query).await;
    watch.expect("start").await;
    watch
}

async fn open_with(node: &Node, query: &str, last_event_id: &str) -> Events {
    let request = node.request(Method::GET, &format!("/watch{query}")).header("last-event-id", last_event_id);
    Events::open(request).await.unwrap().unwrap()
}

/// Returns the cursor behind this op, at this position of the node's log.
fn cursor(node: &Node, position: u64, dot: &str) -> String {
    format!("{position}-{dot}-{}", node.handle.disk().log_id())
}

#[tokio::test]
async fn watch_streams_new_changes_of_its_prefix() {
    let node = Node::alone(Setup::default()).await;
    let before = node.set("", json!({"a/1": "before"}), &[]).await.json();
    let first = before["dot"].as_str().unwrap();
    let mut watch = open(&node, "?prefix=a/").await;
    let start = watch.expect("start").await;
    assert_eq!(start.json(), json!({"node": 0, "context": before["context"]}));
    assert_eq!(start.cursor(), cursor(&node, 1, first));

    let second = node.write(json!({"a/1": "changed"})).await.dot();
    let change = watch.expect("change").await;
    let written_at = node.get("/read?key=a/1&resolve=all").await.json()["siblings"][0]["written_at"].clone();
    let entry = json!({"key": "a/1", "value": "changed", "replaces": [first]});
    let expected = json!({"dot": second, "node": 0, "written_at": written_at, "trace_id": null, "entries": [entry]});
    assert_eq!(change.json(), expected);
    assert_eq!(change.cursor(), cursor(&node, 2, &second));

    // A watch reports only the keys with its prefix, and nothing for writes without such keys.
    node.write(json!({"b": "x", "a": "x"})).await;
    let several = node.write(json!({"a/2": "2", "b": "y", "a/1": null, "a/3": ""})).await.dot();
    let change = watch.expect("change").await;
    let entries = json!([
        {"key": "a/1", "value": null, "replaces": [second]},
        {"key": "a/2", "value": "2", "replaces": []},
        {"key": "a/3", "value": "", "replaces": []},
    ]);
    assert_eq!((&change.json()["dot"], &change.json()["entries"]), (&json!(several), &entries));
    assert_eq!(change.cursor(), cursor(&node, 4, &several));
}

#[tokio::test]
async fn change_names_replaced_dots_and_trace() {
    let node = Node::alone(Setup::default()).await;
    let mut watch = open(&node, "").await;
    assert_eq!(watch.expect("start").await.cursor(), "0");
    let empty = node.get("/read?key=k").await.context();
    let mut siblings = Vec::new();
    for value in ["one", "two"] {
        let reply = node.set("", json!({"k": value}), &[("causal-context", &empty)]).await;
        siblings.push(reply.json()["dot"].clone());
        assert_eq!(watch.expect("change").await.json()["entries"][0]["replaces"], json!([]));
    }
    let trace = "0af7651916cd43dd8448eb211c80319c";
    let traced = [("traceparent", &*format!("00-{trace}-b7ad6b7169203331-01"))];
    node.set("", json!({"k": "\"both\"\nline\u{2028}\r"}), &traced).await;
    let change = watch.expect("change").await.json();
    assert_eq!(change["entries"][0]["replaces"], json!(siblings));
    assert_eq!(change["entries"][0]["value"], "\"both\"\nline\u{2028}\r");
    assert_eq!(change["trace_id"], trace);
    let not_recorded = [("traceparent", &*format!("00-{trace}-b7ad6b7169203331-00"))];
    let reply = node.set("", json!({"k": "v"}), &not_recorded).await;
    assert_eq!(watch.expect("change").await.json()["trace_id"], Value::Null);
    let path = format!("/writes/{}", reply.dot());
    assert_eq!(node.get(&path).await.json()["trace_id"], Value::Null);
}

#[tokio::test]
async fn watch_resumes_from_cursor_across_restarts() {
    let mut node = Node::alone(Setup::default()).await;
    let mut watch = open(&node, "?prefix=k").await;
    let mut ids = vec![watch.expect("start").await.cursor().to_owned()];
    let mut told = Vec::new();
    for number in 0..6 {
        node.write(json!({ format!("k{number}"): "v", "other": "v" })).await;
        let change = watch.expect("change").await;
        ids.push(change.cursor().to_owned());
        told.push(change);
    }
    for restarted in [false, true] {
        for (index, id) in ids.iter().enumerate() {
            let by_query = open(&node, &format!("?prefix=k&after={id}")).await;
            let by_header = open_with(&node, "?prefix=k", id).await;
            let by_both = open_with(&node, "?prefix=k&after=0", id).await;
            for mut watch in [by_query, by_header, by_both] {
                assert_eq!(watch.expect("start").await.cursor(), id);
                for expected in &told[index..] {
                    assert_eq!(watch.expect("change").await, *expected, "after {id}, restarted: {restarted}");
                }
            }
        }
        drop(open(&node, "").await);
        node = Node::on(node.stop().await, 0, 1, Setup::default()).await;
    }
}

/// The log is longer than the cache of decoded ops, so the node reads its start from the store.
#[tokio::test]
async fn watch_replays_a_long_log_then_follows() {
    let node = Node::alone(Setup::default()).await;
    let key = |number: u64| format!("{}{number}", if number.is_multiple_of(7) { "k" } else { "other" });
    let write =
        async |number| (node.write(json!({ key(number): "v" })).await.dot().parse::<Dot>().unwrap(), key(number));
    let mut written = Vec::new();
    for first in (0..1500).step_by(100) {
        written.extend(join_all((first..first + 100).map(write)).await);
    }
    written.sort();
    let mut all = started(&node, "?after=0").await;
    let mut some = started(&node, "?after=0&prefix=k").await;
    let mut new = started(&node, "?prefix=k").await;
    for number in 1500..1530 {
        written.push(write(number).await);
    }
    for (watch, prefix, from) in [(&mut all, "", 0), (&mut some, "k", 0), (&mut new, "k", 1500)] {
        for (dot, key) in written[from..].iter().filter(|(_, key)| key.starts_with(prefix)) {
            let change = watch.expect("change").await.json();
            assert_eq!((&change["dot"], &change["entries"][0]["key"]), (&json!(dot.to_string()), &json!(key)));
        }
    }
}

#[tokio::test]
async fn idle_watch_gets_cursor_events() {
    let node = Node::alone_with(|setup| setup.http.watch_keep_alive = Duration::from_millis(20)).await;
    let mut watch = started(&node, "?prefix=k").await;
    let silent = watch.expect("cursor").await;
    assert_eq!((silent.cursor(), &*silent.data), ("0", "{}"));
    let last = node.write(json!({"other": "v"})).await.dot();
    let cursor = cursor(&node, 1, &last);
    while watch.expect("cursor").await.cursor() != cursor {}
    // A watch that resumes at this cursor need not read that op again.
    node.write(json!({"k": "v"})).await;
    let mut resumed = open(&node, &format!("?prefix=k&after={cursor}")).await;
    assert_eq!(resumed.expect("start").await.cursor(), cursor);
    assert!(resumed.expect("change").await.cursor().starts_with("2-"));
}

#[tokio::test]
async fn head_returns_at_once_and_uses_no_watch_slot() {
    let node = Node::alone_with(|setup| setup.http.limits.watchers = 1).await;
    for _ in 0..3 {
        let head = checked(node.request(Method::HEAD, "/watch?prefix=k")).await;
        assert_eq!((head.status, head.header("content-type")), (200, Some("text/event-stream")));
        assert_eq!((head.header("cache-control"), head.header("content-length")), (Some("no-store"), None));
        assert_eq!(head.header("x-accel-buffering"), Some("no"), "nginx passes events on at once");
    }
    open(&node, "").await.expect("start").await;
}

#[tokio::test]
async fn past_the_limit_a_watch_is_refused_until_another_ends() {
    let limits = HttpLimits { watchers: 2, ..HttpLimits::default() };
    // Without keep-alives, no failed write tells the node that a client has left.
    let http = HttpOptions { limits, watch_keep_alive: Duration::from_secs(3_600), ..HttpOptions::default() };
    let node = Node::alone(Setup { http, ..Setup::default() }).await;
    let (mut kept, dropped) = (open(&node, "").await, open(&node, "").await);
    let refused = node.get("/watch").await;
    refused.assert_unavailable("overloaded");
    assert_eq!(refused.json()["limit"], 2);
    drop(dropped);
    let request = || node.request(Method::GET, "/watch").timeout(DEADLINE);
    let mut opened = until(async || Events::open(request()).await.unwrap().ok(), async || "no room".to_owned()).await;
    assert_eq!(opened.expect("start").await.cursor(), kept.expect("start").await.cursor());
}

#[tokio::test]
async fn half_of_the_connections_may_be_watches() {
    const WATCHES: usize = 1_030;
    causeway_net::listen::raise_open_files();
    let node = Launch::temporary().with("CAUSEWAY_MAX_CONNECTIONS", &(2 * WATCHES).to_string()).start_ready().await;
    let mut watches = Vec::new();
    for number in 0..WATCHES {
        watches.push(node.api.events(&format!("/watch?prefix={number}/")).await);
    }
    let refused = node.api.get("/watch").await;
    refused.assert_unavailable("overloaded");
    assert_eq!(refused.json()["limit"], WATCHES);
    node.api.set("7/key", "v").await;
    watches[7].expect("start").await;
    assert_eq!(watches[7].expect("change").await.json()["entries"][0]["key"], "7/key");
}

/// Watches begin and end while the keys are written, and their prefixes overlap.
#[tokio::test]
async fn each_watch_gets_exactly_the_changes_of_its_keys() {
    const KEYS: [&str; 6] = ["a", "ab", "abc", "ac", "b", "other"];
    let node = Node::alone(Setup::default()).await;
    let mut random = fastrand::Rng::with_seed(1);
    // Each watch has the keys of the changes that it has yet to report.
    let mut watches: Vec<(Events, &str, bool, Vec<&str>)> = Vec::new();
    for _ in 0..400 {
        let key = KEYS[random.usize(..KEYS.len())];
        match random.u8(..10) {
            0 => watches.push((started(&node, &format!("?prefix={key}")).await, key, false, Vec::new())),
            1 => watches.push((started(&node, &format!("?key={key}")).await, key, true, Vec::new())),
            2..=4 if !watches.is_empty() => {
                let (mut events, watched, _, mut expected) = watches.swap_remove(random.usize(..watches.len()));
                // No other change may come before this last one.
                node.put(watched, "last").await;
                expected.push(watched);
                record_write(&mut watches, watched);
                for key in expected {
                    assert_eq!(events.expect("change").await.json()["entries"][0]["key"], key, "watching {watched}");
                }
            }
            _ => {
                node.put(key, "v").await;
                record_write(&mut watches, key);
            }
        }
    }
}

fn record_write<'a>(watches: &mut [(Events, &str, bool, Vec<&'a str>)], key: &'a str) {
    for (_, watched, is_exact, expected) in watches {
        expected.extend((key == *watched || (!*is_exact && key.starts_with(*watched))).then_some(key));
    }
}

#[tokio::test]
async fn cursor_of_another_log_is_gone() {
    let node = Node::alone(Setup::default()).await;
    let first = node.write(json!({"k": "1"})).await.dot();
    let other = Node::on_disk(1, 1, Setup::default()).await;
    let of_other = other.write(json!({"k": "1"})).await.dot();
    let mut gone: Vec<String> = [2, 3, u64::MAX].map(|position| cursor(&node, position, &first)).into();
    gone.extend([cursor(&node, 1, &of_other), cursor(&other, 1, &of_other), cursor(&other, 1, &first)]);
    for cursor in gone {
        let reply = node.get(&format!("/watch?after={cursor}")).await;
        assert_eq!((reply.status, &*reply.problem()), (410, "cursor-gone"), "{cursor}");
        let reply = node.get_with("/watch?after=0", &[("last-event-id", &cursor)]).await;
        assert_eq!((reply.status, &*reply.problem()), (410, "cursor-gone"), "{cursor}");
    }
    // The same holds for a volume that was restored from a copy and has received other writes since.
    let directory = node.stop().await;
    let copy = tempfile::tempdir().unwrap();
    copy_directory(directory.path(), copy.path());
    let node = Node::on(directory, 0, 1, Setup::default()).await;
    let lost = node.write(json!({"k": "2"})).await.dot();
    node.stop().await;
    let node = Node::on(copy, 0, 1, Setup::default()).await;
    let known = format!("/watch?after={}", cursor(&node, 2, &lost));
    assert_eq!(node.get(&known).await.problem(), "cursor-gone");
    node.write(json!({"k": "other"})).await;
    assert_eq!(node.get(&known).await.problem(), "cursor-gone");
    open(&node, &format!("?after={}", cursor(&node, 1, &first))).await.expect("start").await;
}

/// Both nodes first wrote a key and then received the same op, so it has the same position in both logs.
#[tokio::test]
async fn foreign_cursor_is_gone_despite_a_matching_op() {
    let cluster = Cluster::of(3).await;
    cluster.link_all(false);
    cluster.nodes[0].put("a", "v").await;
    cluster.nodes[1].put("b", "v").await;
    let reply = cluster.nodes[2].set("", json!({"k": "v"}), &[]).await;
    let same = reply.dot();
    let context = context::decode(&reply.context()).unwrap();
    let mut cursors = Vec::new();
    for to in [0, 1] {
        let node = &cluster.nodes[to];
        cluster.link(2, to, true);
        node.handle.views().reached(&context.wait, DEADLINE).await.unwrap();
        cluster.link(2, to, false);
        let mut watch = started(node, "?after=0&prefix=k").await;
        let cursor = watch.expect("change").await.cursor().to_owned();
        assert!(cursor.starts_with(&format!("2-{same}")), "{cursor}");
        cursors.push(cursor);
    }
    for (node, cursor) in [(0, &cursors[1]), (1, &cursors[0])] {
        let reply = cluster.nodes[node].get(&format!("/watch?after={cursor}")).await;
        assert_eq!((reply.status, &*reply.problem()), (410, "cursor-gone"), "{cursor} at {node}");
        let own = &cursors[node];
        assert_eq!(open(&cluster.nodes[node], &format!("?after={own}")).await.expect("start").await.cursor(), own);
    }
}

#[tokio::test]
async fn stop_closes_watches_with_a_reason() {
    let node = Node::alone_with(|setup| setup.listen.stop_grace = DEADLINE).await;
    let mut watches = Vec::new();
    for _ in 0..5 {
        watches.push(started(&node, "").await);
    }
    // `stop` waits for the watches, and panics if connections must be cut.
    let stopped = tokio::spawn(node.stop());
    for watch in &mut watches {
        let closed = watch.expect("closed").await;
        assert_eq!((closed.json(), closed.id), (json!({"reason": "stopping"}), None));
        watch.expect_end().await;
    }
    stopped.await.unwrap();
}

/// This many events of almost 2 MiB exceed all buffers between node and client.
const VALUES: usize = 8;

#[tokio::test]
#[ignore = "takes long"]
async fn slow_watcher_is_closed_and_can_resume() {
    let node = Node::alone_with(|setup| setup.http.watch_timeout = Duration::from_millis(20)).await;
    // JSON escapes each byte of this value as six bytes.
    let value = "\u{1}".repeat(300 << 10);
    for number in 0..VALUES {
        node.put(&number.to_string(), &value).await;
    }
    let mut pause = Duration::from_millis(200);
    loop {
        let mut watch = open(&node, "?after=0").await;
        tokio::time::sleep(pause).await;
        let start = watch.expect("start").await;
        let (mut told, mut last) = (0, start.cursor().to_owned());
        let mut closed = None;
        while let (true, Some(event)) = (closed.is_none() && told < VALUES, watch.next().await.unwrap()) {
            match &*event.name {
                "change" => (told, last) = (told + 1, event.cursor().to_owned()),
                "closed" => closed = Some(event),
                other => panic!("{other}"),
            }
        }
        let Some(closed) = closed else {
            // The client was not slow enough.
            pause *= 2;
            assert!(pause < DEADLINE);
            continue;
        };
        assert_eq!(closed.json(), json!({"reason": "too-slow"}));
        watch.expect_end().await;
        // The client can resume there without a gap.
        let key = told.to_string();
        let mut resumed = started(&node, &format!("?prefix={key}&after={last}")).await;
        assert_eq!(resumed.expect("change").await.json()["entries"][0]["key"], key);
        return;
    }
}

#[tokio::test]
async fn no_event_is_ahead_of_the_keys() {
    let http = HttpOptions { watch_keep_alive: Duration::from_millis(50), ..HttpOptions::default() };
    let (node, storage) = Node::with_faults(Setup { http, ..Setup::default() }).await;
    node.put("visible", "1").await;
    storage.hold_written_commits.store(true, Ordering::SeqCst);
    let watching = async {
        let is_logged = async || storage.disk().ops_after(1, BatchLimit { ops: 1, bytes: 1 }).unwrap().pop();
        until(is_logged, async || "the second op is not in the log".into()).await;
        let mut watch = open(&node, "?after=0").await;
        let mut names = Vec::new();
        for _ in 0..3 {
            names.push(watch.next().await.unwrap().unwrap().name);
        }
        storage.hold_written_commits.store(false, Ordering::SeqCst);
        names
    };
    let (_, names) = tokio::join!(node.put("logged", "2"), watching);
    assert_eq!(names[1..], ["change", "cursor"]);
}

#[tokio::test]
async fn key_watch_ignores_longer_keys_and_touches() {
    let node = Node::alone(Setup::default()).await;
    let mut watch = started(&node, "?key=k").await;
    let written = patch(&node, json!({"base64": {"k": "/w==", "k2": ""}, "ttl": 3600}), &[]).await;
    let expires_at = written.header("causeway-expires");
    let entry = json!({"key": "k", "value": null, "base64": "/w==", "expires_at": expires_at, "replaces": []});
    assert_eq!(watch.expect("change").await.json()["entries"], json!([entry]));
    patch(&node, json!({"touch": ["k"], "values": {"k2": "v"}, "ttl": null}), &[]).await;
    node.put("k", "next").await;
    assert_eq!(watch.expect("change").await.json()["entries"][0]["value"], "next");
}

#[tokio::test]
async fn counter_events_carry_the_running_sum() {
    let cluster = Cluster::of(2).await;
    let first = patch(&cluster.nodes[0], json!({"add": {"n": 1}}), &[]).await.context();
    cluster.all_reach(&first).await;
    let node = &cluster.nodes[1];
    patch(node, json!({"add": {"a": 100, "n": 10}}), &[]).await;
    node.set("", json!({"n": null}), &[("causal-context", &first)]).await;
    node.set("", json!({"n": null}), &[]).await;
    let mut watch = started(node, "?key=n&after=0").await;
    for sum in [Some("1"), Some("11"), Some("10"), None] {
        let entry = &watch.expect("change").await.json()["entries"][0];
        assert_eq!((entry["value"].as_str(), entry["counter"] == true), (sum, sum.is_some()));
    }
}

/// A client that keeps values by their dots must not end up with a sum for each node.
#[tokio::test]
async fn the_event_of_an_add_replaces_the_previous_sum() {
    let cluster = Cluster::of(2).await;
    let mut watch = started(&cluster.nodes[0], "?key=n").await;
    let mut copy = Vec::new();
    for node in [0, 1, 1, 0] {
        cluster.all_reach(&patch(&cluster.nodes[node], json!({"add": {"n": 1}}), &[]).await.context()).await;
        let change = watch.expect("change").await.json();
        copy.retain(|dot| !change["entries"][0]["replaces"].as_array().unwrap().contains(dot));
        assert!(copy.is_empty(), "{change} leaves {copy:?}");
        copy.push(change["dot"].clone());
    }
}
