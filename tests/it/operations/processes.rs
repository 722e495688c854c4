//! Nodes as processes: how they start, stop and crash.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use causeway_testkit::{Api, HANG_TIMEOUT, Launch, Run, free_ports, run, run_with_variables, send, send_ok, until};
use reqwest::Method;
use rustix::process::Signal;
use serde_json::json;
use tempfile::TempDir;

/// Repeats a write with an idempotency key until it is answered. Returns its dot, and whether it had been made before.
async fn write_once(api: &Api, key: &str, nothing_seen: &str) -> (String, bool) {
    let began = Instant::now();
    loop {
        let request = api.patch("", &json!({ key: format!("value of {key}") }));
        let request = request.header("Idempotency-Key", format!("of-{key}")).header("Causal-Context", nothing_seen);
        match send(request).await {
            Ok(answer) if answer.status == 200 => {
                return (answer.dot(), answer.header("idempotency-replayed").is_some());
            }
            other => assert!(began.elapsed() < HANG_TIMEOUT, "{key}: {other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retried_write_is_applied_once_across_kills() {
    let launch = Launch::temporary();
    let mut node = launch.start_ready().await;
    // A write with this context replaces nothing, so a second write of the same key would add a sibling.
    let nothing_seen = node.api.get("/read?key=none").await.context();
    let mut answered = Vec::new();
    for round in 0..4 {
        let stop = Arc::new(AtomicBool::new(false));
        let writers: Vec<_> = (0..8)
            .map(|writer| {
                let (api, stop, nothing_seen) = (node.api.clone(), stop.clone(), nothing_seen.clone());
                tokio::spawn(async move {
                    let mut made = Vec::new();
                    while !stop.load(Ordering::Relaxed) {
                        let key = format!("key-{round}-{writer}-{}", made.len());
                        let (dot, _) = write_once(&api, &key, &nothing_seen).await;
                        made.push((key, dot));
                    }
                    made
                })
            })
            .collect();
        node.api.until_status(|status| status["keys"].as_u64() > Some(200 * (round + 1))).await;
        node.kill();
        node = launch.start_ready().await;
        stop.store(true, Ordering::Relaxed);
        for writer in writers {
            answered.extend(writer.await.unwrap());
        }
    }
    node.kill();
    let node = launch.start_ready().await;
    assert!(answered.len() > 400, "{}", answered.len());
    for (key, dot) in &answered {
        assert_eq!(write_once(&node.api, key, &nothing_seen).await, (dot.clone(), true), "{key}");
        let siblings = node.api.siblings(key).await;
        assert_eq!(siblings, [(format!("value of {key}"), dot.clone())].into(), "made twice");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_process_on_a_directory_is_refused() {
    let launch = Launch::temporary();
    let node = launch.start_ready().await;
    let log = Launch::alone(&launch.directory).failed_start().await;
    assert!(log.contains("in use by another process"), "{log}");
    node.api.set("key", "the first goes on").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_of_another_node_is_refused() {
    let directory = TempDir::new().unwrap();
    let [port] = free_ports();
    let data = directory.path().join("data");
    let launch = |id| Launch::by_arguments(directory.path(), id, port, &[port]).with_path("CAUSEWAY_DATA_DIR", &data);
    let node = launch(0).start_ready().await;
    node.api.set("key", "value").await;
    node.kill();

    let other_cluster = launch(0).with("CAUSEWAY_CLUSTER", "elsewhere");
    for (wrong, why) in
        [(launch(1), "not of node 1 of cluster"), (other_cluster, "not of node 0 of cluster 'elsewhere'")]
    {
        let log = wrong.failed_start().await;
        assert!(log.contains(why), "{log}");
    }
    assert_eq!(launch(0).start_ready().await.api.read("key").await.as_deref(), Some("value"));
}

#[tokio::test(flavor = "multi_thread")]
async fn port_in_use_is_reported() {
    let directory = TempDir::new().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let log = Launch::by_arguments(directory.path(), 0, port, &[port]).failed_start().await;
    assert!(log.contains(&format!("127.0.0.1:{port}")), "{log}");
}

#[test]
fn all_problems_of_a_configuration_are_listed_at_once() {
    let variables = [("CAUSEWAY_NODE_ID", "seven"), ("CAUSEWAY_LISTEN", "here"), ("CAUSEWAY_CLUSTR", "x")];
    let Run { code, err: text, .. } = run_with_variables(&[], &variables);
    assert_eq!(code, Some(2));
    for part in [
        "4 problems in the configuration",
        "CAUSEWAY_CLUSTR is not a setting; did you mean CAUSEWAY_CLUSTER?",
        "CAUSEWAY_NODE_ID is 'seven': expected a whole number",
        "CAUSEWAY_LISTEN is 'here': expected an IP address and a port",
        "CAUSEWAY_PEERS is not set",
    ] {
        assert!(text.contains(part), "{text}");
    }
    let Run { code, err: text, .. } = run(&["zero", "8000", "8000,x"]);
    assert_eq!(code, Some(2));
    assert!(text.contains("ID is 'zero'") && text.contains("PEER_PORTS is 'x'"), "{text}");
}

#[test]
fn help_and_version() {
    let text = run(&["--help"]).printed();
    for part in ["ID", "PORT", "PEER_PORTS", "healthcheck", "CAUSEWAY_PEERS", "CAUSEWAY_CONFIG", "Exit codes"] {
        assert!(text.contains(part), "{text}");
    }
    assert!(text.contains("Check a cluster:\n  status ") && text.lines().count() < 70, "{text}");
    let settings = run(&["settings"]).printed();
    assert!(settings.contains("\nCAUSEWAY_MAX_ENTRIES\n    Maximum number of entries in a write [default: 250000]\n"));
    let revision = causeway_testkit::revision().map(|revision| format!(" ({revision})")).unwrap_or_default();
    let version = format!("causeway {}{revision}\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(run(&["--version"]).printed(), version);
    assert_eq!(run(&["0"]).code, Some(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_health_check_says_whether_the_node_is_ready() {
    let launch = Launch::temporary();
    let check = || run_with_variables(&["healthcheck"], &[("CAUSEWAY_LISTEN", &format!("0.0.0.0:{}", launch.port))]);
    let text = check().failed(1);
    assert!(text.contains(&format!("127.0.0.1:{}", launch.port)), "{text}");
    let _node = launch.start_ready().await;
    assert_eq!(check().code, Some(0));
}

/// The node serves peers on a separate port, at an address that the configuration gives by name.
#[tokio::test(flavor = "multi_thread")]
async fn peer_port_is_closed_to_clients() {
    let directory = TempDir::new().unwrap();
    let [client0, client1, peer0, peer1] = free_ports();
    let peers = [(0, peer0), (1, peer1)];
    let launch = |id: u32, port: u16, peer_port: u16| {
        let own = directory.path().join(id.to_string());
        Launch::by_environment(&own, id, port, &peers).with("CAUSEWAY_PEER_LISTEN", &format!("localhost:{peer_port}"))
    };
    let node0 = launch(0, client0, peer0).start_ready().await;
    let node1 = launch(1, client1, peer1).start_ready().await;
    node0.api.set("key", "value").await;
    node1.api.until_reads("key", "value").await;

    const PUSH: &str = "/replication/v1/push";
    assert_eq!(send(node0.api.request(Method::POST, PUSH)).await.unwrap().status, 404, "there are no peers here");
    assert_eq!(Api::new(peer0).get("/read?key=key").await.status, 404, "there are no clients here");
    // `localhost` is 127.0.0.1, and the node ignores connections to other addresses.
    let mut elsewhere = TcpStream::connect(("127.0.0.2", peer0)).unwrap();
    let mut heard = Vec::new();
    let _ = elsewhere.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n");
    let _ = elsewhere.read_to_end(&mut heard);
    assert_eq!(heard, b"");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_lets_requests_finish() {
    let [launch, _absent] = Launch::pair();
    // A collector that never answers must not delay the stop.
    let collector = TcpListener::bind("127.0.0.1:0").unwrap();
    let collector_url = format!("http://{}", collector.local_addr().unwrap());
    let launch = launch.with("OTEL_EXPORTER_OTLP_ENDPOINT", &collector_url);
    let mut node = launch.start_ready().await;
    // This request waits for a peer that does not run. Its write is on disk already.
    let slow = node.api.patch("?acks=all", &json!({ "slow": "value" })).header("prefer", "wait=1");
    let slow = tokio::spawn(send(slow));
    node.api.until_reads("slow", "value").await;
    node.signal(Signal::TERM);
    let status = node.ended().await;
    assert_eq!(slow.await.unwrap().unwrap().status, 202, "the request under way was answered");
    assert_eq!(status.code(), Some(0));
    assert!(node.log().contains("the last spans were not exported"), "{}", node.log());
    assert_eq!(launch.start_ready().await.api.read("slow").await.as_deref(), Some("value"));
}

#[tokio::test(flavor = "multi_thread")]
async fn stop_is_bounded_and_second_signal_exits_at_once() {
    let [launch, _absent] = Launch::pair();
    for signals in [1, 2] {
        let mut node = launch.start_ready().await;
        let key = format!("key{signals}");
        // This request waits for longer than a stop may take.
        let slow = node.api.patch("?acks=all", &json!({ &key: "value" })).header("prefer", "wait=30");
        let slow = tokio::spawn(send(slow));
        node.api.until_reads(&key, "value").await;
        node.signal(Signal::TERM);
        if signals == 2 {
            node.until_logged("stopping").await;
            node.signal(Signal::TERM);
        }
        let status = node.ended().await;
        assert_eq!(status.code(), Some(1), "a request was cut off: {}", node.log());
        assert!(slow.await.unwrap().is_err());
    }
    let node = launch.start_ready().await;
    assert_eq!(node.api.read("key1").await.as_deref(), Some("value"));
    assert_eq!(node.api.read("key2").await.as_deref(), Some("value"));
}

#[tokio::test(flavor = "multi_thread")]
async fn signals_that_service_managers_send_stop_nothing() {
    let node = Launch::temporary().start_ready().await;
    for signal in [Signal::USR1, Signal::USR2, Signal::HUP] {
        node.signal(signal);
    }
    node.until_logged("SIGHUP").await;
    node.api.set("key", "value").await;
    assert_eq!(node.terminate().await.code(), Some(0));
}

/// A lower limit for all bodies would make a client repeat its request for ever.
#[tokio::test(flavor = "multi_thread")]
async fn largest_request_fits_despite_a_low_body_limit() {
    let launch = Launch::temporary();
    let node =
        launch.with("CAUSEWAY_MAX_BODIES_BYTES", "1048576").with("CAUSEWAY_MAX_ENTRIES", "20000").start_ready().await;
    let values: serde_json::Map<_, _> = (0..20_000).map(|key| (key.to_string(), json!("value"))).collect();
    send_ok(node.api.patch("", &values.into())).await;
}

#[tokio::test]
async fn allocator_frees_soon_and_without_huge_pages_unless_its_variables_differ() {
    let overridden = Launch::temporary().with("MIMALLOC_PURGE_DELAY", "77").with("MIMALLOC_ALLOW_THP", "1");
    let huge_pages = |process: &str| {
        let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
        status.lines().find_map(|line| line.strip_prefix("THP_enabled:")).unwrap().trim() == "1"
    };
    for (launch, delay_ms, has_huge_pages) in [(Launch::temporary(), 10, false), (overridden, 77, huge_pages("self"))] {
        let node = launch.start_ready().await;
        node.until_logged(&format!(r#""purge_delay_ms":{delay_ms},"#)).await;
        assert_eq!(huge_pages(&node.id().to_string()), has_huge_pages);
        let threads = || {
            let tasks = std::fs::read_dir(format!("/proc/{}/task", node.id())).unwrap();
            String::from_iter(tasks.filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok()))
        };
        until(async || threads().contains("purger").then_some(()), async || threads()).await;
    }
}
