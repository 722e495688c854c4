//! A process's logs and traces, as its environment configures them.

use causeway_testkit::otlp::Collector;
use causeway_testkit::redis::with_all;
use causeway_testkit::{Authority, Launch, Process, TlsFiles};
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

/// Starts the only node of a cluster, with these additional variables.
async fn start(variables: &[(&str, &str)]) -> Process {
    with_all(Launch::temporary(), variables).start_ready().await
}

/// The first log line with this beginning.
fn line(node: &Process, start: &str) -> Value {
    let lines = node.log().lines().map(|line| serde_json::from_str::<Value>(line).unwrap()).collect::<Vec<_>>();
    let found = lines.into_iter().find(|line| line["message"].as_str().unwrap().starts_with(start));
    found.unwrap_or_else(|| panic!("no '{start}' in:\n{}", node.log()))
}

#[tokio::test(flavor = "multi_thread")]
async fn log_lines_carry_their_span_id() {
    let collector = Collector::bind("127.0.0.1:0").await;
    let mut node = start(&[("OTEL_EXPORTER_OTLP_ENDPOINT", &collector.endpoint())]).await;
    node.api.set_draining(true).await;
    node.signal(Signal::TERM);
    assert!(node.ended().await.success());
    for (message, name) in
        [("opening the data", "start"), ("causeway runs", "start"), ("this node is being drained", "PUT /draining")]
    {
        let span = collector.until_named(name).await;
        let line = line(&node, message);
        assert_eq!((&line["trace_id"], &line["span_id"]), (&span.trace_id.into(), &span.span_id.into()), "{line}");
    }
    assert_eq!(collector.named("stop").len(), 1);
    assert!(line(&node, "stopped").get("trace_id").is_none(), "nothing of the stop is left then");
}

#[tokio::test(flavor = "multi_thread")]
async fn spans_go_to_a_collector_over_tls() {
    let directory = TempDir::new().unwrap();
    let authority = Authority::new("traces");
    let collector = Collector::over_tls(&authority.issue(), &authority).await;
    let files = TlsFiles::new(directory.path(), "client", &authority.issue(), &[&authority]);
    // An editor of Windows has saved one of the files.
    let saved = format!("\u{feff}{}", authority.pem().replace('\n', "\r\n"));
    std::fs::write(&files.authorities, Vec::from_iter(saved.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
    let variables = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &*collector.endpoint().replace("http://", "https://")),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", files.authorities.to_str().unwrap()),
        ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", files.certificate.to_str().unwrap()),
        ("OTEL_EXPORTER_OTLP_CLIENT_KEY", files.key.to_str().unwrap()),
        ("OTEL_BSP_SCHEDULE_DELAY", "50"),
    ];
    let node = start(&variables).await;
    node.api.set("key", "value").await;
    collector.until_named("PATCH /set").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_exporter_settings_disable_traces() {
    const NOWHERE: (&str, &str) = ("OTEL_EXPORTER_OTLP_ENDPOINT", "https://127.0.0.1:9");
    for (variable, why) in [
        (("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf"), "OTLP over http/protobuf is not built in"),
        (("OTEL_EXPORTER_OTLP_CERTIFICATE", "/nowhere"), "/nowhere: No such file"),
        (("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://"), "invalid"),
    ] {
        let node = start(&[NOWHERE, variable, ("CAUSEWAY_LOG", "warning")]).await;
        let said = line(&node, "there are no traces: ");
        assert!(said["message"].as_str().unwrap().contains(why) && said["level"] == "WARN", "{said}");
        assert_eq!(line(&node, "CAUSEWAY_LOG: 'warning' is neither")["level"], "WARN");
        assert_eq!(line(&node, "opening the data")["level"], "INFO");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn collector_without_grpc_gets_the_remedy() {
    let http_only = start(&[]).await;
    let endpoint = http_only.api.url("");
    let variables = [("OTEL_EXPORTER_OTLP_ENDPOINT", &*endpoint), ("OTEL_BSP_SCHEDULE_DELAY", "50")];
    let node = start(&variables).await;
    node.until_logged("can't export traces").await;
    assert!(node.log().contains("OTLP over gRPC, usually 4317"), "{}", node.log());
}
