//! Large, long and refused commands run once, too.

use std::thread;

use causeway_testkit::redis::ordered::{ALL, MAJORITY, ORDERED, OrderedNodes, first_reply, until_named};
use causeway_testkit::redis::{Client, assert_error, encode, start_with_full_disk, with_all, with_port};
use causeway_testkit::{Launch, free_ports, turn_for_load};
use serde_json::{Value, json};

#[tokio::test]
async fn commands_and_replies_of_any_size_run_once() {
    let _turn = turn_for_load().await;
    let nodes = OrderedNodes::start(&[ALL]).await;
    for node in [nodes.followers[0], nodes.primary] {
        let mut client = nodes.client(node);
        for kibibytes in [31, 33, 255, 257, 1_100] {
            let job = "j".repeat(kibibytes << 10);
            client.call(&format!("DEL q n; RPUSH q {job} {job} {job} {job} last"));
            let replies = client.pipeline("INCR n; LPOP q; LPOP q; MULTI; LPOP q; INCR n; LPOP q; EXEC; LPOP q");
            let expected = json!([1, job, job, "+OK", "+QUEUED", "+QUEUED", "+QUEUED", [job, 2, job], "last"]);
            assert!(json!(replies) == expected, "{kibibytes} KiB");
        }
    }
    let (mut client, job) = (nodes.follower(), "j".repeat(1 << 20));
    client.call(&format!("RPUSH q {job} {job} {job} last"));
    assert!(client.pipeline("LPOP q 3; LPOP q") == [json!([job, job, job]), json!("last")], "a reply of 3 MiB");
}

#[tokio::test(flavor = "multi_thread")]
async fn pipeline_with_large_replies_is_not_sent_again_for_each() {
    let _turn = turn_for_load().await;
    let nodes = OrderedNodes::linked(&[ALL]).await;
    let link = &nodes.cluster.links[&(nodes.followers[0], nodes.primary)];
    let (mut client, key, value) = (nodes.follower(), "k".repeat(900), "v".repeat(250 << 10));
    client.call(&format!("SET {key} {value}"));
    let pipeline = vec![format!("GETEX {key}"); 60].join("; ");
    let before = link.request_bytes();
    assert!(client.pipeline(&pipeline).iter().all(|reply| *reply == value));
    let sent = link.request_bytes() - before;
    assert!(sent < 12 * pipeline.len(), "{sent} bytes for {}", pipeline.len());
}

#[tokio::test]
async fn follower_with_a_full_disk_takes_no_job() {
    let mut nodes = OrderedNodes::start(&[ALL]).await;
    let full = nodes.followers[0];
    nodes.cluster.nodes[full].crash();
    nodes.cluster.nodes[full] = start_with_full_disk(&nodes.cluster.launches[full]).await;
    until_named(&nodes.cluster.nodes[full], |_| true).await;
    let mut producer = nodes.client(nodes.primary);
    producer.call("RPUSH jobs a");
    // A write is in doubt until the node has refused an op of a peer.
    assert_error(&first_reply(&nodes, full, "DEL nothing").await, "-OOM");
    nodes.follower().expect_error("LPOP jobs", "-OOM");
    // The node falls behind, and so loses its primary. A pop frees space, but it must not run there.
    let has_given_up =
        |status: &Value| matches!(status["ordered"]["group"]["standing"].as_str(), Some("cut-off" | "apart"));
    nodes.cluster.api(full).until_status(has_given_up).await;
    nodes.follower().expect_error("LPOP jobs", "-OOM");
    assert_eq!(producer.call("LPOP jobs"), "a");
}

#[tokio::test]
async fn refusals_and_long_commands_keep_their_place_in_a_pipeline() {
    let _turn = turn_for_load().await;
    let settings = [ALL, ("CAUSEWAY_MAX_ENTRIES", "100"), ("CAUSEWAY_MAX_VALUE_BYTES", "1024")];
    let nodes = OrderedNodes::start(&settings).await;
    let mut client = nodes.follower();
    let replies = client.pipeline("INCR n; SETRANGE a 1024 v; nonsense; LPOP n; MULTI; INCR n; GET; EXEC; INCR n");
    for (at, error) in [(1, "CAUSEWAY_MAX_VALUE_BYTES"), (2, "unknown command"), (3, "WRONGTYPE"), (7, "EXECABORT")] {
        assert_error(&replies[at], error);
    }
    assert_eq!([&replies[0], &replies[8]], [1, 2]);
    let errors = nodes.cluster.api(nodes.followers[0]).metric(r#"causeway_redis_errors_total{code="WRONGTYPE"}"#);
    assert_eq!(errors.await, Some(1.0));

    client.call(&Vec::from_iter((0..1_000).map(|key| format!("SET {key} v"))).join("; "));
    client.expect("INCR n; FLUSHDB; INCR n; DBSIZE", json!([3, "+OK", 1, 1]));

    let slow = b"local n = redis.call('INCR', 'n') for i = 1, 300000 do end return n";
    let clients = [(); 6].map(|()| nodes.follower());
    let threads = clients.map(|mut client| thread::spawn(move || client.ask(&[b"EVAL", slow, b"0"]).as_u64()));
    let mut numbers = threads.map(|thread| thread.join().unwrap().unwrap());
    numbers.sort_unstable();
    assert_eq!(numbers, [2, 3, 4, 5, 6, 7]);
}

#[tokio::test]
#[ignore = "a flood"]
async fn unread_replies_of_the_primary_take_bounded_memory() {
    const MIB: usize = 1 << 20;
    let nodes = OrderedNodes::start(&[ALL, ("CAUSEWAY_MAX_ANSWERS_BYTES", "16Mi")]).await;
    let mut other = nodes.follower();
    other.call(&format!("MSET large {} medium {}", "v".repeat(MIB), "v".repeat(200 << 10)));
    let peaks = || Vec::from_iter(nodes.cluster.nodes.iter().map(|node| node.most_memory()));
    let before = peaks();
    // They ask for 1.2 GB.
    let mut flood = Vec::from_iter((0..100).map(|_| nodes.follower()));
    for (client, command) in flood.iter_mut().zip(["GETEX large", "GETEX medium"].into_iter().cycle()) {
        client.send(&encode(command).repeat(20));
    }
    for id in 1..=300 {
        assert_eq!(other.call("INCR id"), id);
    }
    let growth =
        Vec::from_iter(peaks().into_iter().zip(before).map(|(after, before)| after.saturating_sub(before) / MIB));
    eprintln!("the nodes grew by {growth:?} MiB");
    assert!(growth.iter().all(|growth| *growth < 200), "{growth:?} MiB");
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_that_need_more_capacity_for_their_replies_are_no_overload() {
    let [launch, _absent] = Launch::pair();
    let [port] = free_ports();
    let node = with_all(with_port(launch, port), &[ALL]).start_ready().await;
    node.api.bootstrap().await;
    let mut client = Client::connect(port);
    for _ in 0..20 {
        assert_eq!(client.call("EVAL return(string.rep(1,300000)) 0").as_str().map(str::len), Some(300_000));
    }
    for metric in ["causeway_overload_refusals_total", "causeway_overload_waits_total"] {
        assert_eq!(node.api.metric(&format!("{metric}{{limit=\"answers\"}}")).await, Some(0.0), "{metric}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_write_that_waits_for_a_majority_keeps_no_local_one_waiting() {
    const LARGE: &str = "MULTI; SETRANGE a 6000000 x; SETRANGE b 6000000 x; SETRANGE c 6000000 x; EXEC";
    let nodes = OrderedNodes::linked(&[ORDERED, MAJORITY, ("CAUSEWAY_MAX_SCRIPT_MS", "3000")]).await;
    let [mut local, mut large, mut small] = [nodes.primary; 3].map(|node| nodes.client(node));
    // A long script has the large permit, so the large write gets it only while the small one waits for its commit.
    local.call("SELECT 1");
    local.send(b"EVAL_RO 'while true do end' 0\r\n");
    let api = nodes.cluster.api(nodes.primary);
    api.until_metric("causeway_redis_slow_scripts_total", |scripts| scripts > 0.0).await;
    large.send(&encode(LARGE));
    let later_ms = small.time_ms() + 500;
    small.until_after(later_ms).await;
    nodes.cluster.isolate(nodes.primary);
    small.send(&encode("INCR n"));
    assert_error(&local.reply(), "");
    assert_eq!(local.call(LARGE), json!([6_000_001, 6_000_001, 6_000_001]));
}
