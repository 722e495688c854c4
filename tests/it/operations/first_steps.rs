//! What a person meets first: the terminal, the way to a trace, the latest writes, and the checks of common tools.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use causeway_protocol::format::identity;
use causeway_testkit::otlp::Collector;
use causeway_testkit::redis::{RedisNode, encode, fill, is_error};
use causeway_testkit::{Launch, WORK_TIMEOUT, ask, send, send_ok, until_within};
use reqwest::Method;
use serde_json::json;

const TRACES_URL: (&str, &str) = ("CAUSEWAY_TRACES_URL", "http://localhost:16686/trace/{trace_id}");

#[tokio::test]
async fn json_and_problems_are_one_line_and_a_value_is_its_bytes() {
    let node = Launch::temporary().start_ready().await;
    let assert_one_line = |text: String| assert!(text.ends_with("}\n") && text.lines().count() == 1, "{text:?}");
    assert_one_line(node.api.set("key", "{}").await.body);
    for path in ["/status", "/keys", "/read?key=key&resolve=all", "/openapi.json", "/read", "/nowhere"] {
        assert_one_line(node.api.get(path).await.body);
    }
    assert_one_line(send(node.api.request(Method::POST, "/")).await.unwrap().body);
    assert_eq!(node.api.get("/read?key=key").await.body, "{}");
    for command in ["get key", "set key new", "status", "delete --prefix k", "drain --undo"] {
        assert_one_line(ask(node.port, &Vec::from_iter(command.split(' ').chain(["--json"]))).printed());
    }
}

#[tokio::test]
async fn short_log_of_a_start_ends_with_both_addresses() {
    let [first, second] = Launch::pair();
    let first = first.with("CAUSEWAY_LOG_FORMAT", "short").with("CAUSEWAY_CONSOLE_URL", "http://localhost:8000");
    let node = RedisNode::launched(first.with(TRACES_URL.0, TRACES_URL.1).with("CAUSEWAY_MAX_VALUE_BYTES", "1")).await;
    node.process.until_logged("waits for its peers").await;
    let _peer = second.start_ready().await;
    let addresses = " INFO  the console is at http://localhost:8000 and the traces are at http://localhost:16686\n";
    node.process.until_logged(addresses).await;
    assert!(node.process.log().contains(" INFO  causeway runs\n"));

    assert!(is_error(&node.client().ask(&[b"SET", b"a\n\x1b[2J", b"long"])));
    node.process.until_logged(" WARN  a limit rejected").await;
    let log = node.process.log();
    assert!(log.contains(" setting=") && !log.contains('\x1b') && log.lines().all(|line| &line[2..3] == ":"), "{log}");
}

/// `releases.rs` checks that a node does log this for a directory with the data of an older release.
#[tokio::test]
async fn new_node_does_not_log_a_raised_format() {
    const COMPRESSED_FORMAT: u32 = 13;
    let node = RedisNode::start(&[]).await;
    let identity_file = node.launch.data_dir(0).join("identity");
    let stored_format = || identity::decode(&fs::read(&identity_file).unwrap()).unwrap().format;
    // Many tombstones cause a flush, and the first compressed table raises the format.
    let is_raised = async || {
        fill(&mut node.client(), "MSET", "deleted# v", 2_000);
        fill(&mut node.client(), "DEL", "deleted#", 2_000);
        (stored_format() >= COMPRESSED_FORMAT).then_some(())
    };
    until_within(WORK_TIMEOUT, is_raised, async || node.process.log()).await;
    let log_path = node.process.log_path();
    assert!(node.process.terminate().await.success());
    let log = fs::read_to_string(log_path).unwrap();
    assert!(log.contains("causeway runs") && !log.contains("raised the format"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn write_links_to_its_trace_which_names_its_key_by_choice() {
    for (choice, key) in [("", None), ("1", Some("cart")), ("URL", Some("cart")), ("URL0", None)] {
        let collector = Collector::bind("127.0.0.1:0").await;
        let endpoint = ("OTEL_EXPORTER_OTLP_ENDPOINT", &*collector.endpoint());
        let choice = &choice.replace("URL", endpoint.1);
        let node = RedisNode::start(&[
            TRACES_URL,
            endpoint,
            ("OTEL_BSP_SCHEDULE_DELAY", "50"),
            ("CAUSEWAY_TRACE_KEYS", choice),
        ])
        .await;
        let api = &node.process.api;
        let answer = api.set("cart", "tea").await.json();
        api.read("cart").await;
        node.client().call("SET cart jam");
        let trace_id = collector.until_named("PATCH /set").await.trace_id;
        assert_eq!(answer["trace_url"], format!("http://localhost:16686/trace/{trace_id}"));
        for name in ["PATCH /set", "GET /read", "SET"] {
            assert_eq!(collector.until_named(name).await.attributes.get("causeway.key").map(String::as_str), key);
        }
        let unsampled = format!("00-{trace_id}-00f067aa0ba902b7-00");
        let write = api.patch("", &json!({"cart": "tea"})).header("traceparent", unsampled);
        assert_eq!(send_ok(write).await.json().get("trace_url"), None);
    }
    let untraced = RedisNode::start(&[TRACES_URL]).await;
    assert_eq!(untraced.process.api.set_traced("cart", "tea", &"1".repeat(32)).await.json().get("trace_url"), None);
}

#[tokio::test]
async fn watch_can_begin_with_the_latest_writes() {
    let node = Launch::temporary().start_ready().await;
    for key in ["a", "b", "c"] {
        node.api.set(key, "value").await;
    }
    for (query, first) in [("latest=2", "b"), ("latest=3", "a"), ("latest=65535", "a"), ("latest=1&after=0", "a")] {
        let mut events = node.api.events(&format!("/watch?{query}")).await;
        events.expect("start").await;
        assert_eq!(events.expect("change").await.json()["entries"][0]["key"], first, "{query}");
    }
    node.api.get("/watch?latest=65536").await.assert_problem(400, "bad-parameter");
}

#[tokio::test]
async fn health_checks_answer_the_default_request_of_haproxy() {
    let (node, _) = RedisNode::with_tokens(["reader --scope read"]).await;
    let [first, second] = Launch::pair();
    let (drained, _peer) = tokio::join!(first.start_ready(), second.start_ready());
    drained.drain();
    let status = |port, path| {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        write!(stream, "OPTIONS {path} HTTP/1.0\r\n\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer.split(' ').nth(1).unwrap().to_owned()
    };
    let paths = ["/livez", "/readyz", "/readyz/strict"];
    assert_eq!(paths.map(|path| status(node.process.port, path)), ["200"; 3]);
    assert_eq!(paths.map(|path| status(drained.port, path)), ["200", "503", "503"]);
}

#[tokio::test]
async fn exporter_finds_no_latency_events() {
    RedisNode::start(&[]).await.client().expect("LATENCY LATEST; LATENCY HISTOGRAM", json!([[], []]));
}

#[tokio::test]
async fn scripts_get_one_version_in_both_forms() {
    let node = RedisNode::start(&[]).await;
    let versions = node.client().script("return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM}");
    let parts = versions[0].as_str().unwrap().split('.').map(|part| part.parse::<u32>().unwrap());
    assert_eq!(versions[1], parts.fold(0, |number, part| number << 8 | part));
}

#[tokio::test]
async fn change_of_the_connection_holds_for_the_rest_of_its_packet() {
    let node = RedisNode::start(&[]).await;
    let replies = |commands: &str| {
        let mut client = node.client();
        client.send(&encode(&format!("{commands}; QUIT")));
        client.last_replies()
    };
    for change in ["HELLO 2", "MULTI; HELLO 2; EXEC"] {
        replies(&format!("HELLO 3; SUBSCRIBE news; {change}; INCR count"));
        assert_eq!(node.client().call("EXISTS count"), 0, "{change}");
    }
    assert_eq!(replies("CLIENT REPLY SKIP; RESET; PING"), ["+PONG", "+OK"]);
}
