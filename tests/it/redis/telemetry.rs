//! Metrics and spans.

use std::time::Instant;

use causeway_testkit::otlp::{Collector, WHOLE};
use causeway_testkit::redis::ordered::{ORDERED, until_primary_among};
use causeway_testkit::redis::{Client, RedisNode, cluster};
use causeway_testkit::{HANG_TIMEOUT, reading, send_ok};
use reqwest::Method;

#[tokio::test]
async fn command_and_error_metrics_contain_no_client_input() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    for commands in ["SET private 1", "GET private", "MULTI; SET private 2; HLEN private; EXEC", "private"] {
        client.pipeline(commands);
    }
    let shown = node.process.api.get("/metrics").await.body;
    for (series, count) in [
        (r#"causeway_redis_commands_total{command="set"}"#, 2.0),
        (r#"causeway_redis_commands_total{command="exec"}"#, 1.0),
        (r#"causeway_redis_errors_total{code="WRONGTYPE"}"#, 1.0),
        (r#"causeway_redis_errors_total{code="ERR"}"#, 1.0),
        (r#"causeway_redis_request_duration_seconds_count{command="get"}"#, 1.0),
        ("causeway_write_duration_seconds_count", 2.0),
    ] {
        assert_eq!(reading(&shown, series), Some(count), "{series}");
    }
    assert!(!shown.contains("private"));
}

#[tokio::test(flavor = "multi_thread")]
async fn trace_of_a_partitioned_set_reaches_all_nodes() {
    let collector = Collector::bind("127.0.0.1:0").await;
    let settings = [("OTEL_EXPORTER_OTLP_ENDPOINT", &*collector.endpoint()), ("OTEL_BSP_SCHEDULE_DELAY", "50")];
    let (cluster, ports) = cluster(&settings).await;
    cluster.isolate(0);
    let mut client = Client::connect(ports[0]);
    client.expect_error(&format!("SETNX {} 1", "private".repeat(2_000)), "CAUSEWAY_MAX_KEY_BYTES");
    client.call("SET private-key private-value");
    let set = collector.until_named("SET").await;
    assert_eq!((&*set.service, &*set.attributes["db.system.name"]), ("node0", "redis"));
    assert!(set.attributes.contains_key("causeway.dot") && !set.is_error && collector.named("SETNX")[0].is_error);
    assert!(collector.named("apply").is_empty());
    cluster.heal();
    collector.until_trace_has(HANG_TIMEOUT, &set.trace_id, &WHOLE[1..]).await;
    assert!(!format!("{:?}", collector.spans()).contains("private"));
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_write_is_one_trace_with_its_commit_and_all_arrivals() {
    let collector = Collector::bind("127.0.0.1:0").await;
    let settings =
        [ORDERED, ("OTEL_EXPORTER_OTLP_ENDPOINT", &*collector.endpoint()), ("OTEL_BSP_SCHEDULE_DELAY", "50")];
    let (cluster, ports) = cluster(&settings).await;
    let chosen = until_primary_among(&cluster, &[0, 1, 2]).await;
    let [primary, near, third] = [0, 1, 2].map(|offset| format!("node{}", (chosen + offset) % 3));
    assert_eq!(Client::connect(ports[(chosen + 1) % 3]).call("INCR private"), 1);
    let apply = collector.until_named("apply").await;
    let path = [
        (&*near, "INCR"),
        (&primary, "INCR"),
        (&primary, "commit"),
        (&primary, "apply"),
        (&near, "apply"),
        (&third, "apply"),
    ];
    let trace = collector.until_trace_has(HANG_TIMEOUT, &apply.trace_id, &path).await;
    let [request, run, commit, arrivals @ ..] =
        path.map(|(service, name)| trace.iter().find(|span| span.service == service && span.name == name).unwrap());
    assert_eq!(
        (&run.parent_id, &run.attributes["causeway.dot"]),
        (&request.span_id, &request.attributes["causeway.dot"])
    );
    for span in arrivals.into_iter().chain([commit]) {
        assert_eq!(
            (&span.parent_id, &span.attributes["causeway.dot"]),
            (&run.span_id, &run.attributes["causeway.dot"])
        );
        assert!(!span.is_error, "{span:?}");
    }
    // A node that has applied the entry can push the op to the others before they do.
    assert!(arrivals.iter().any(|span| span.attributes["causeway.from"] == chosen.to_string()));
    assert_eq!(collector.named("commit").len(), 1);
    assert!(!format!("{:?}", collector.spans()).contains("private"));
}

#[tokio::test(flavor = "multi_thread")]
async fn flood_of_commands_gets_few_traces_and_leaves_those_of_new_clients() {
    const COMMANDS: usize = 2_000;
    let collector = Collector::bind("127.0.0.1:0").await;
    let began = Instant::now();
    let settings = [("OTEL_EXPORTER_OTLP_ENDPOINT", &*collector.endpoint()), ("OTEL_BSP_SCHEDULE_DELAY", "50")];
    let node = RedisNode::start(&settings).await;
    let mut busy = node.client();
    let mut flood = || (0..COMMANDS).for_each(|_| drop(busy.call("GET key")));
    flood();
    node.client().call("SET key 1");
    flood();
    node.process.api.set("key", "2").await;
    flood();
    let trace_id = "1".repeat(32);
    let traced_read = node.process.api.request(Method::GET, "/read?key=key");
    send_ok(traced_read.header("traceparent", format!("00-{trace_id}-00f067aa0ba902b7-01"))).await;

    for name in ["SET", "PATCH /set", "GET /read"] {
        collector.until_named(name).await;
    }
    let allowed = 100 + began.elapsed().as_millis() as usize / 10;
    assert!((100..=allowed).contains(&collector.named("GET").len()), "{} of {allowed}", collector.named("GET").len());
}
