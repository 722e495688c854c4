//! Server spans, and the trace context that is stored with an op.

use std::io::{self, Write};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use causeway_observability::sampler::RequestSampler;
use causeway_observability::telemetry::{LogFormat, subscriber};
use causeway_protocol::causality::Dot;
use causeway_protocol::format;
use causeway_protocol::replica::{OpRange, TraceContext};
use causeway_storage::BatchLimit;
use causeway_testkit::Answer;
use opentelemetry::Context;
use opentelemetry::trace::{SpanKind, Status, TracerProvider};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, Span, SpanData, SpanProcessor};
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tracing::Dispatch;
use tracing::dispatcher::{DefaultGuard, set_default};

use crate::local::{Faulty, Node, Setup, runtime_with};

#[derive(Clone, Debug, Default)]
struct Spans(Arc<Mutex<Vec<SpanData>>>);

impl SpanProcessor for Spans {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        self.0.lock().unwrap().push(span);
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

impl Spans {
    fn take(&self) -> Vec<SpanData> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

fn attribute(span: &SpanData, name: &str) -> Option<String> {
    let found = span.attributes.iter().find(|attribute| attribute.key.as_str() == name);
    found.map(|attribute| attribute.value.as_str().into_owned())
}

struct Traced {
    node: Node,
    storage: Arc<Faulty>,
    spans: Spans,
    _subscriber: DefaultGuard,
}

/// Starts a node on this thread, and collects the spans of the requests that `sampler` selects.
async fn traced(sampler: Sampler) -> Traced {
    let spans = Spans::default();
    let _subscriber = set_default(&logged(&spans, io::sink));
    let mut setup = Setup::default();
    setup.http.sampler = Some(RequestSampler::Configured(sampler));
    let (node, storage) = Node::with_faults(setup).await;
    Traced { node, storage, spans, _subscriber }
}

/// Returns a subscriber that collects spans and logs errors.
fn logged<W: Write + 'static>(spans: &Spans, writer: impl Fn() -> W + Send + Sync + 'static) -> Dispatch {
    let provider = SdkTracerProvider::builder().with_span_processor(spans.clone()).build();
    Dispatch::new(subscriber("error", LogFormat::Json, writer, Some(provider.tracer("causeway"))).0)
}

/// Returns the trace context that is stored with the op of a write.
fn stored(node: &Node, write: &Answer) -> Option<TraceContext> {
    let dot: Dot = write.dot().parse().unwrap();
    let range = OpRange { origin: dot.origin, first: dot.counter, last: dot.counter };
    let ops = node.handle.disk().ops(&[range], BatchLimit { ops: 1, bytes: 1 << 20 }).unwrap();
    format::op::decode(&ops[0].bytes).unwrap().trace
}

const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

#[tokio::test]
async fn a_write_is_a_server_span_that_its_op_remembers() {
    let traced = traced(Sampler::AlwaysOn).await;
    let reply = traced.node.set("", json!({"key": "value"}), &[("traceparent", PARENT)]).await;
    let [span] = &traced.spans.take()[..] else { panic!("one request, one span") };
    assert_eq!((&*span.name, &span.span_kind), ("PATCH /set", &SpanKind::Server));
    assert_eq!(span.span_context.trace_id().to_string(), "0af7651916cd43dd8448eb211c80319c");
    assert_eq!(span.parent_span_id.to_string(), "b7ad6b7169203331");
    assert_eq!(span.status, Status::Unset);
    for (name, value) in [
        ("http.request.method", "PATCH"),
        ("http.route", "/set"),
        ("url.path", "/set"),
        ("url.scheme", "http"),
        ("http.response.status_code", "200"),
        ("causeway.dot", &reply.dot()),
    ] {
        assert_eq!(attribute(span, name).as_deref(), Some(value), "{name}");
    }
    let trace = stored(&traced.node, &reply).unwrap();
    assert_eq!(trace.trace_id, span.span_context.trace_id().to_bytes());
    assert_eq!(trace.span_id, span.span_context.span_id().to_bytes());
    assert!(trace.is_sampled());
}

#[tokio::test]
async fn unsampled_trace_is_propagated_unsampled() {
    let traced = traced(Sampler::ParentBased(Box::new(Sampler::AlwaysOn))).await;
    let unsampled = PARENT.replace("-01", "-00");
    let reply = traced.node.set("", json!({"key": "value"}), &[("traceparent", &unsampled)]).await;
    assert!(traced.spans.take().is_empty());
    let trace = stored(&traced.node, &reply).unwrap();
    assert!(!trace.is_sampled());
    assert_eq!(trace.trace_id[..2], [0x0a, 0xf7]);
}

#[tokio::test]
async fn new_traces_are_sampled_and_parent_traces_continue() {
    let few = |ratio| Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(ratio)));
    let none = traced(few(0.0)).await;
    let reply = none.node.set("", json!({"key": "value"}), &[]).await;
    assert!(none.spans.take().is_empty());
    assert_eq!(stored(&none.node, &reply), None);
    let reply = none.node.set("", json!({"key": "value"}), &[("traceparent", PARENT)]).await;
    assert_eq!(none.spans.take().len(), 1);
    assert!(stored(&none.node, &reply).unwrap().is_sampled());
    drop(none);

    let half = traced(few(0.5)).await;
    for _ in 0..200 {
        half.node.get("/read?key=key").await;
    }
    let begun = half.spans.take().len();
    assert!((50..150).contains(&begun), "{begun} of 200, where half were to be expected");
}

/// A broken `traceparent` is ignored. Otherwise its request would be recorded more often than others.
#[tokio::test]
async fn invalid_traceparent_is_ignored() {
    const BROKEN: [&str; 4] = [
        "",
        "00-0-0-01",
        "00-00000000000000000000000000000000-b7ad6b7169203331-01",
        "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331",
    ];
    for (ratio, spans) in [(0.0, 0), (1.0, BROKEN.len())] {
        let traced = traced(Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(ratio)))).await;
        for broken in BROKEN {
            traced.node.get_with("/read?key=key", &[("traceparent", broken)]).await;
        }
        assert_eq!(traced.spans.take().len(), spans);
    }
}

#[tokio::test]
async fn span_records_method_and_scheme() {
    let spans = Spans::default();
    let _subscriber = set_default(&logged(&spans, io::sink));
    let mut setup = Setup::default();
    (setup.http.sampler, setup.http.tls) = (Some(RequestSampler::new(None)), true);
    let node = Node::alone(setup).await;
    node.request(Method::from_bytes(b"FETCH").unwrap(), "/read").send().await.unwrap();
    let [span] = &spans.take()[..] else { panic!("one request, one span") };
    assert_eq!(span.name, "HTTP /read");
    for (name, value) in
        [("http.request.method", "_OTHER"), ("http.request.method_original", "FETCH"), ("url.scheme", "https")]
    {
        assert_eq!(attribute(span, name).as_deref(), Some(value), "{name}");
    }
}

#[tokio::test]
async fn spans_are_named_by_route_and_skip_probes() {
    let traced = traced(Sampler::AlwaysOn).await;
    traced.node.get("/read?key=secret").await;
    traced.node.read_many("", json!(["secret"])).await;
    traced.node.get("/keys?prefix=secret").await;
    traced.node.get("/nothing/secret").await;
    let probes = ["/livez", "/readyz", "/readyz/strict", "/metrics"];
    for path in
        probes.into_iter().chain(["/status", "/cluster", "/latency", "/pending?peer=1", "/writes/0.0000000000000001.1"])
    {
        traced.node.get(path).await;
    }
    let spans = traced.spans.take();
    let names: Vec<&str> = spans.iter().map(|span| &*span.name).collect();
    assert_eq!(names, ["GET /read", "POST /read", "GET /keys", "GET"]);
    for span in &spans[..3] {
        assert!(span.attributes.iter().all(|attribute| !attribute.value.as_str().contains("secret")), "{span:?}");
    }
    // A missing key or path is not a server error.
    assert!(spans.iter().all(|span| span.status == Status::Unset));
    assert!(spans.iter().all(|span| span.parent_span_id == opentelemetry::SpanId::INVALID));
}

#[tokio::test]
async fn a_failure_can_be_looked_up_by_its_trace() {
    let traced = traced(Sampler::AlwaysOn).await;
    traced.storage.fail_reads.store(true, Ordering::SeqCst);
    let failed = traced.node.get("/read?key=key").await;
    traced.storage.panic_on_reads.store(true, Ordering::SeqCst);
    let panicked = traced.node.get("/read?key=key").await;
    let spans = traced.spans.take();
    assert_eq!(spans.len(), 2);
    for (reply, span) in [failed, panicked].iter().zip(&spans) {
        assert_eq!(reply.status, 500);
        assert_eq!(reply.json()["trace_id"], span.span_context.trace_id().to_string());
        assert_eq!(span.status, Status::error(""), "the status code says it all");
        assert_eq!(attribute(span, "error.type").as_deref(), Some("500"));
    }
    let refused = traced.node.get("/read").await;
    assert!(refused.json().get("trace_id").is_none(), "that is the client's mistake");
}

#[test]
fn request_logs_carry_trace_and_span_ids() {
    let (spans, log) = (Spans::default(), NamedTempFile::new().unwrap());
    let writer = Arc::new(log.reopen().unwrap());
    // The node reads the store on other threads, which need the subscriber, too.
    let runtime = runtime_with(logged(&spans, move || writer.clone()));
    let mut setup = Setup::default();
    setup.http.sampler = Some(RequestSampler::Configured(Sampler::ParentBased(Box::new(Sampler::AlwaysOff))));
    let requests = async {
        let (node, storage) = Node::with_faults(setup).await;
        storage.fail_reads.store(true, Ordering::SeqCst);
        node.get("/read?key=key").await;
        let traced = [("traceparent", PARENT)];
        node.get_with("/read?key=key", &traced).await;
        node.get_with("/keys", &traced).await;
        node.set("", json!({"key": "value"}), &traced).await;
        storage.panic_on_reads.store(true, Ordering::SeqCst);
        node.get_with("/read?key=key", &traced).await;
    };
    runtime.block_on(runtime.spawn(requests)).unwrap();
    let log = std::fs::read_to_string(log.path()).unwrap();
    let lines: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(lines[0].get("trace_id").is_none(), "the first request had no trace");
    let logged: Vec<_> = lines[1..].iter().map(|line| (line["trace_id"].as_str(), line["span_id"].as_str())).collect();
    let spans: Vec<_> = spans.take().iter().map(|span| span.span_context.span_id().to_string()).collect();
    assert_eq!(spans.len(), 4);
    let wanted: Vec<_> = spans.iter().map(|span| (Some(&PARENT[3..35]), Some(&**span))).collect();
    assert_eq!(logged, wanted, "{log}");
}

#[tokio::test]
async fn op_carries_client_trace_without_a_tracer() {
    let node = Node::alone(Setup::default()).await;
    let reply = node.set("", json!({"key": "value"}), &[("traceparent", PARENT)]).await;
    let trace = stored(&node, &reply).unwrap();
    assert_eq!((trace.span_id[0], trace.flags), (0xb7, 1));
    for broken in ["", "00-0-0-01", "00-00000000000000000000000000000000-b7ad6b7169203331-01"] {
        let reply = node.set("", json!({"key": "value"}), &[("traceparent", broken)]).await;
        assert_eq!(stored(&node, &reply), None, "{broken}");
    }
}

#[tokio::test]
async fn a_span_does_not_show_the_key_in_a_path() {
    let traced = traced(Sampler::AlwaysOn).await;
    traced.node.request(Method::PUT, "/keys/session/private").send().await.unwrap();
    let [span] = &traced.spans.take()[..] else { panic!("one request, one span") };
    assert_eq!(span.name, "PUT /keys/{key}");
    assert!(attribute(span, "causeway.dot").is_some() && !format!("{span:?}").contains("private"), "{span:?}");
}
