//! State transfer between nodes in this process, over real connections: what users and clients see of it, and what
//! happens if the link is cut or a node is restarted.

use std::num::NonZeroU64;
use std::time::Duration;

use causeway_replication::SenderOptions;
use causeway_storage::{DiskStorage, Storage};
use causeway_testkit::otlp::Collector;
use causeway_testkit::{HANG_TIMEOUT, until};
use reqwest::Method;
use serde_json::Value;

use super::node::{Node, Plan};

const KEYS: usize = 200;
const VALUE_BYTES: usize = 2 << 10;

/// Prepares two nodes. The first has keys that its log no longer contains. A state transfer takes about two seconds, so
/// that a test can look at it.
pub(super) async fn plan() -> Plan {
    let (plan, node) = plan_with_keys().await;
    trim(&node.storage, node.storage.log_sections().last().unwrap().last).await;
    node.stop().await;
    plan
}

/// Prepares two nodes, starts the first and writes the keys there.
async fn plan_with_keys() -> (Plan, Node) {
    let mut plan = Plan::of(2, true).await;
    for setup in &mut plan.setups {
        setup.disk.segment_bytes = 32 << 10;
        setup.senders.state_bytes_per_second = NonZeroU64::new(((KEYS * VALUE_BYTES) / 2) as u64);
    }
    let node = plan.start_one(0).await;
    for key in 0..KEYS {
        node.api.set(&format!("key{key:03}"), &"v".repeat(VALUE_BYTES)).await;
    }
    (plan, node)
}

/// Trims the log up to a position. The store must first flush its keys, which it does in the background.
async fn trim(storage: &DiskStorage, through: u64) {
    let trimmed = async || {
        storage.trim(through).unwrap();
        (storage.log_start() == through).then_some(())
    };
    until(trimmed, async || format!("{:?}", storage.log_sections())).await;
}

/// Waits until a node has received this many keys of a state transfer, but not all; returns what it reports.
async fn until_filling(node: &Node, keys: u64) -> Value {
    node.api.until_status(|status| status["catching_up"]["keys"].as_u64() >= Some(keys)).await["catching_up"].take()
}

/// Waits until both nodes have the same data, including this many other keys.
pub(super) async fn until_same(nodes: &[Node], others: u64) {
    let has_all = |node: &Node| node.handle.view().totals.keys == KEYS as u64 + others;
    let same = async || (nodes.iter().all(has_all) && nodes[0].vector() == nodes[1].vector()).then_some(());
    until(same, async || format!("{}\n{}", nodes[0].api.status().await, nodes[1].api.status().await)).await;
    let mut found = Vec::new();
    for node in nodes {
        let shown = node.api.get("/fingerprint").await.json();
        found.push((shown["keys"].clone(), shown["fingerprint"].clone()));
    }
    assert_eq!(found[0], found[1]);
    for key in ["key000", "key099", "key199"] {
        assert_eq!(nodes[1].api.read(key).await.map(|value| value.len()), Some(VALUE_BYTES), "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_behind_trimmed_logs_gets_state_while_serving() {
    let plan = plan().await;
    let nodes = plan.start().await;
    let (giver, filled) = (&nodes[0], &nodes[1]);
    let found = until_filling(filled, 1).await;
    assert_eq!((&found["peer"], &found["all_keys"]), (&0.into(), &KEYS.into()), "{found}");
    assert!(found["left_seconds"].as_f64().unwrap() > 0.0, "{found}");
    let sending = &giver.api.status().await["peers"][0]["state_transfer"];
    assert_eq!(sending["peer"], 1, "{sending}");

    // Before the transfer ends, its data is invisible. Both nodes accept writes, and reads report the transfer.
    for (path, status) in [("/read?key=key000", 404), ("/keys", 200), ("/conflicts", 200)] {
        let answer = filled.api.get(path).await;
        assert_eq!((answer.status, answer.header("causeway-catching-up")), (status, Some("1")), "{path}");
        assert_eq!(giver.api.get(path).await.header("causeway-catching-up"), None, "{path}");
    }
    filled.api.set("there", "meanwhile").await;
    giver.api.set("here", "meanwhile").await;
    assert_eq!(filled.api.read("there").await.as_deref(), Some("meanwhile"));

    until_same(&nodes, 2).await;
    for node in &nodes {
        for key in ["there", "here"] {
            assert_eq!(node.api.read(key).await.as_deref(), Some("meanwhile"), "{key}");
        }
    }
    let answer = filled.api.get("/read?key=key001").await;
    assert_eq!((answer.status, answer.header("causeway-catching-up")), (200, None));
    assert_eq!(filled.api.status().await["catching_up"], Value::Null);
    giver.api.until_status(|status| status["peers"][0]["state_transfer"].is_null()).await;
    let (sent, received) = (giver.handle.transfers().totals(), filled.handle.transfers().totals());
    assert_eq!((sent.sent_keys, received.received_keys), (KEYS as u64, KEYS as u64));
    assert_eq!((sent.sent_bytes, received.received_bytes), (received.received_bytes, sent.sent_bytes));
    // One transfer was enough. From then on, the nodes send single ops again.
    assert_eq!(filled.handle.view().installations, 1);
    giver.api.set("after", "it").await;
    filled.api.until_reads("after", "it").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn state_transfer_resumes_after_a_cut() {
    let plan = plan().await;
    let nodes = plan.start().await;
    for keys in [1, 60, 120] {
        until_filling(&nodes[1], keys).await;
        plan.isolate(0);
        nodes[0].until_unreachable(0).await;
        plan.heal();
    }
    until_same(&nodes, 0).await;
    let moved = nodes[0].handle.transfers().totals();
    assert!(moved.sent_keys < 2 * KEYS as u64, "it went on where it was: {moved:?}");
    assert_eq!(nodes[1].handle.view().installations, 1);
}

/// The sender's log still has the ops, and it offers these again after the cut.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn state_transfer_to_a_full_node_resumes_after_a_cut() {
    let (mut plan, giver) = plan_with_keys().await;
    // Five eighths of this reserve are free: enough for a state, but not for a peer's ops.
    plan.setups[1].min_free_bytes = giver.storage.disk_space().unwrap().free / 5 * 8;
    let nodes = [giver, plan.start_one(1).await];
    until_filling(&nodes[1], 100).await;
    plan.isolate(0);
    nodes[0].until_unreachable(0).await;
    plan.heal();
    until_same(&nodes, 0).await;
    let moved = nodes[0].handle.transfers().totals();
    assert!(moved.sent_keys < KEYS as u64 + 100, "it went on where it was: {moved:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn state_transfer_survives_restart_of_either_side() {
    for started_again in [0, 1] {
        let plan = plan().await;
        let mut nodes = plan.start().await;
        until_filling(&nodes[1], 60).await;
        nodes.remove(started_again).stop().await;
        nodes.insert(started_again, plan.start_one(started_again).await);
        until_same(&nodes, 0).await;
    }
}

/// During a state transfer, the sender's log keeps all newer ops. That log must not grow for ever.
#[tokio::test(flavor = "multi_thread")]
async fn stuck_state_transfer_does_not_block_trimming() {
    let mut plan = plan().await;
    plan.setups[0].senders.stuck_timeout = Duration::from_secs(2);
    // At this rate, the transfer can't end before the cut.
    plan.setups[0].senders.state_bytes_per_second = NonZeroU64::new(VALUE_BYTES as u64);
    let nodes = plan.start().await;
    until_filling(&nodes[1], 1).await;
    plan.isolate(0);
    trim_new_ops_and_catch_up(plan, nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn declined_state_transfer_does_not_block_trimming() {
    let collector = Collector::bind("127.0.0.1:0").await;
    let mut plan = plan().await;
    plan.setups[0].collector = Some(collector.endpoint());
    // No disk has this much free space.
    plan.setups[1].min_free_bytes = 1 << 44;
    let nodes = plan.start().await;
    // The status shows such a transfer only for a moment.
    assert_eq!(collector.until_named("state-transfer node1").await.attributes["causeway.keys"], "0");
    trim_new_ops_and_catch_up(plan, nodes).await;
}

/// Checks that the first node can trim new ops, and that the second gets them once nothing hinders a transfer.
async fn trim_new_ops_and_catch_up(mut plan: Plan, nodes: Vec<Node>) {
    const MORE: u64 = 40;
    let giver = &nodes[0];
    for key in 0..MORE {
        giver.api.set(&format!("held{key}"), &"v".repeat(VALUE_BYTES)).await;
    }
    trim(&giver.storage, giver.storage.log_sections().last().unwrap().last).await;
    for node in nodes {
        node.stop().await;
    }
    plan.setups[0].senders = SenderOptions::default();
    plan.setups[1].min_free_bytes = 0;
    plan.heal();
    until_same(&plan.start().await, MORE).await;
}

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

#[tokio::test(flavor = "multi_thread")]
async fn write_trace_records_state_transfer() {
    let collector = Collector::bind("127.0.0.1:0").await;
    let mut plan = plan().await;
    for setup in &mut plan.setups {
        setup.collector = Some(collector.endpoint());
        setup.senders.state_bytes_per_second = None;
    }
    let giver = plan.start_one(0).await;
    giver.api.set_traced("traced", "value", TRACE).await;
    let nodes = [giver, plan.start_one(1).await];
    until_same(&nodes, 1).await;
    let trace = collector.until_trace_has(HANG_TIMEOUT, TRACE, &[("node0", "replicate node1")]).await;
    let span = trace.iter().find(|span| span.name == "replicate node1").unwrap();
    let last = span.events.iter().max_by_key(|event| event.at).unwrap();
    assert_eq!((&*last.name, last.at), ("state-transfer", span.end), "{span:#?}");
    let transfer = collector.until_named("state-transfer node1").await;
    assert_ne!(transfer.attributes["causeway.keys"], "0");
    assert!(!transfer.is_error, "{transfer:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn state_transfer_resets_receiver_watches() {
    let plan = plan().await;
    let nodes = plan.start().await;
    let (giver, filled) = (&nodes[0], &nodes[1]);
    until_filling(filled, 1).await;
    filled.api.set("own", "1").await;
    let mut events = filled.api.events("/watch").await;
    let old = events.expect("start").await;
    let reset = events.expect("reset").await;
    assert_eq!((reset.id.as_deref(), &*reset.data), (None, "{}"));
    events.expect_end().await;

    // After a state transfer, cursors of earlier watches are invalid.
    for cursor in ["0", old.cursor()] {
        let refused = filled.api.get(&format!("/watch?after={cursor}")).await;
        assert_eq!((refused.status, &refused.json()["type"]), (410, &"/problems/cursor-gone".into()), "{cursor}");
    }
    // A new watch begins at the installed state, even if no op followed it yet, and can be resumed from there.
    let mut events = filled.api.events("/watch").await;
    let start = events.expect("start").await;
    let context = start.json()["context"].as_str().unwrap().to_owned();
    let read = filled.api.request(Method::GET, "/read?key=key100").header("causal-context", context);
    assert_eq!(read.send().await.unwrap().status(), 200);
    giver.api.set("after", "it").await;
    for events in [&mut events, &mut filled.api.events(&format!("/watch?after={}", start.cursor())).await] {
        let mut change = events.next().await.unwrap().unwrap();
        while change.name == "start" || change.json()["entries"][0]["key"] == "own" {
            change = events.next().await.unwrap().unwrap();
        }
        assert_eq!(change.json()["entries"][0]["key"], "after", "{change:?}");
    }
    // The watches of the sending node continue.
    assert_eq!(giver.handle.view().installations, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn cursor_after_state_transfer_is_valid_until_restart() {
    let plan = plan().await;
    let mut nodes = plan.start().await;
    until_same(&nodes, 0).await;
    let start = nodes[1].api.events("/watch").await.expect("start").await;
    let resume = format!("/watch?after={}", start.cursor());
    nodes[1].api.events(&resume).await.expect("start").await;
    nodes.remove(1).stop().await;
    let again = plan.start_one(1).await;
    assert_eq!(again.api.get(&resume).await.status, 410);
}

#[tokio::test(flavor = "multi_thread")]
async fn cursor_of_trimmed_ops_is_gone() {
    let mut plan = Plan::of(1, true).await;
    plan.setups[0].disk.segment_bytes = 1;
    let node = plan.start_one(0).await;
    let mut events = node.api.events("/watch").await;
    let mut cursors = vec![events.expect("start").await];
    for key in ["a", "b", "c", "d"] {
        node.api.set(key, "1").await;
        cursors.push(events.expect("change").await);
    }
    trim(&node.storage, node.storage.log_sections()[1].last).await;
    let mut answers = Vec::new();
    for cursor in &cursors {
        let request = node.api.request(Method::GET, &format!("/watch?after={}", cursor.cursor()));
        answers.push(request.send().await.unwrap().status().as_u16());
    }
    assert_eq!(answers, [410, 410, 410, 200, 200], "what comes behind `b` is there, `b` itself is not");
    node.api.set("e", "1").await;
    assert_eq!(events.expect("change").await.json()["entries"][0]["key"], "e", "who has come so far goes on");
}
