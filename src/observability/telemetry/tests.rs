//! The tests export spans to a collector in memory.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::sync::{Condvar, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use causeway_node::{AdmissionLimit, NoObserver, NodeOptions, PushAttempt};
use causeway_protocol::causality::{Hlc, Incarnation, Origin, WallMs};
use causeway_protocol::replica::*;
use causeway_protocol::types::Entry;
use causeway_storage::{DiskStorage, StoreIdentity};
use opentelemetry::trace::Status;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::SpanData;
use tracing::subscriber::{DefaultGuard, set_default};

use super::attempts::{FAILED_PUSH_INTERVAL, FailedAttempts};
use super::*;

/// A collector in memory. Exports wait while it is closed.
#[derive(Clone, Debug, Default)]
struct Collector(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    spans: Mutex<Vec<SpanData>>,
    closed: Mutex<bool>,
    opened: Condvar,
    /// How long an export takes.
    pause: Duration,
}

impl SpanExporter for Collector {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let closed = self.0.closed.lock().unwrap();
        let max_wait = Duration::from_secs(20);
        let (_closed, waited) = self.0.opened.wait_timeout_while(closed, max_wait, |closed| *closed).unwrap();
        if waited.timed_out() {
            return Err(OTelSdkError::Timeout(max_wait));
        }
        std::thread::sleep(self.0.pause);
        self.0.spans.lock().unwrap().extend(batch);
        Ok(())
    }
}

impl Collector {
    fn named(&self, name: &str) -> Vec<SpanData> {
        self.0.spans.lock().unwrap().iter().filter(|span| span.name == name).cloned().collect()
    }

    fn one(&self, name: &str) -> SpanData {
        let named = self.named(name);
        assert_eq!(named.len(), 1, "{name} among {:?}", self.0.spans.lock().unwrap());
        named.into_iter().next().unwrap()
    }

    fn set_closed(&self, closed: bool) {
        *self.0.closed.lock().unwrap() = closed;
        self.0.opened.notify_all();
    }
}

/// Telemetry, with a subscriber for this thread.
struct TracedNode {
    telemetry: Telemetry,
    observer: Arc<dyn Observer>,
    collector: Collector,
    _subscriber: DefaultGuard,
}

impl TracedNode {
    fn start(collector: Collector) -> Self {
        let options = TraceOptions::new("http://collector");
        let telemetry = Telemetry::with_exporter(NodeId(0), "test", &options, collector.clone()).unwrap();
        let (subscriber, _) = subscriber("off", LogFormat::Json, std::io::sink, telemetry.tracer());
        Self { observer: telemetry.observer(), telemetry, collector, _subscriber: set_default(subscriber) }
    }

    /// Ends telemetry after everything was exported.
    async fn end(self) -> Collector {
        assert!(self.telemetry.shutdown(Duration::from_secs(20)).await);
        self.collector
    }
}

const ORIGIN: Origin = Origin { node: NodeId(0), incarnation: Incarnation(7) };
const LINK: LinkId = LinkId(0);
const PEER: NodeId = NodeId(1);

fn trace(counter: u64, flags: u8) -> TraceContext {
    let mut trace_id = [9; 16];
    trace_id[8..].copy_from_slice(&counter.to_be_bytes());
    TraceContext { trace_id, span_id: [5; 8], flags }
}

fn at(ms: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms)
}

fn visible(counter: u64, accepted_ms: u64, flags: u8, from: Option<NodeId>) -> Visible {
    let entry = Entry::new("k".into(), Some("v".into()), Vec::new());
    let mut op = Op::new(ORIGIN.dot(counter), Hlc::at(WallMs(accepted_ms)), vec![entry]);
    op.trace = Some(trace(counter, flags));
    Visible { op: Arc::new(op), from, received: WallMs(accepted_ms + 5), is_late: false, concurrent_with: None }
}

fn range(first: u64, last: u64) -> OpRange {
    OpRange { origin: ORIGIN, first, last }
}

fn try_at(observer: &dyn Observer, ms: u64, ops: &[OpRange], error: Option<&'static str>) {
    const ADDRESS: &str = "http://node1:7000";
    let span = observer.trying(Some(PEER), ADDRESS, ops);
    observer.tried(&PushAttempt {
        link: LINK,
        node: Some(PEER),
        address: ADDRESS.into(),
        ended: at(ms + 1),
        ops: ops.to_vec(),
        error: error.map(|error_type| (error_type, "connection refused".to_owned())),
        span,
    });
}

fn attributes(span: &SpanData) -> BTreeMap<String, String> {
    span.attributes.iter().map(|pair| (pair.key.to_string(), pair.value.to_string())).collect()
}

fn assert_is_child_of_the_write(span: &SpanData, counter: u64) {
    assert_eq!(span.span_context.trace_id().to_bytes(), trace(counter, 1).trace_id);
    assert_eq!(span.parent_span_id.to_bytes(), [5; 8]);
}

#[tokio::test]
async fn replication_span_records_state_transfer() {
    let node = TracedNode::start(Collector::default());
    for counter in [1, 2] {
        node.observer.visible(&visible(counter, 1_000, 1, None));
    }
    node.observer.acknowledged(PEER, &[range(1, 1)], true, &[]);
    node.observer.acknowledged(PEER, &[range(2, 2)], false, &[]);
    let collector = node.end().await;

    let spans = collector.named("replicate node1");
    let events = |span: &SpanData| span.events.iter().map(|event| event.name.to_string()).collect::<Vec<_>>();
    assert_eq!(events(&spans[0]), ["state-transfer"]);
    assert_eq!(spans[0].events.iter().last().unwrap().timestamp, spans[0].end_time);
    assert_is_child_of_the_write(&spans[0], 1);
    assert!(events(&spans[1]).is_empty());
}

#[tokio::test]
async fn replication_span_lasts_from_acceptance_to_acknowledgement() {
    let node = TracedNode::start(Collector::default());
    node.observer.visible(&visible(1, 1_000, 1, None));
    try_at(&*node.observer, 900, &[], Some("connect"));
    try_at(&*node.observer, 1_400, &[range(1, 1)], Some("connect"));
    try_at(&*node.observer, 1_800, &[range(1, 1)], Some("lookup"));
    try_at(&*node.observer, 2_200, &[range(1, 1)], None);
    node.observer.acknowledged(PEER, &[range(1, 1)], false, &[]);
    let collector = node.end().await;

    let span = collector.one("replicate node1");
    assert_is_child_of_the_write(&span, 1);
    assert_eq!(span.start_time, at(1_001), "not before the request, which may have begun within that millisecond");
    let shown = attributes(&span);
    assert_eq!(shown["causeway.dot"], ORIGIN.dot(1).to_string());
    assert_eq!((&*shown["causeway.peer"], &*shown["causeway.tries"]), ("1", "3"));
    let events: Vec<_> = span.events.iter().map(|event| (&*event.name, event.timestamp)).collect();
    assert_eq!(events, [("try failed", at(1_401)), ("try failed", at(1_801))], "the one before the write is not its");
    assert!(span.events.events[1].attributes.iter().any(|pair| pair.value.as_str() == "lookup"));
}

#[tokio::test]
async fn apply_span_lasts_from_arrival_to_visibility() {
    let node = TracedNode::start(Collector::default());
    node.observer.visible(&visible(3, 1_000, 1, Some(NodeId(2))));
    let collector = node.end().await;
    let span = collector.one("apply");
    assert_is_child_of_the_write(&span, 3);
    assert_eq!(span.start_time, at(1_006));
    assert!(span.end_time > span.start_time);
    assert_eq!(attributes(&span)["causeway.from"], "2");
}

#[tokio::test]
async fn unsampled_ops_have_no_spans() {
    let node = TracedNode::start(Collector::default());
    node.observer.visible(&visible(1, 1_000, 0, None));
    node.observer.visible(&visible(2, 1_000, 0, Some(PEER)));
    try_at(&*node.observer, 1_400, &[range(1, 1)], Some("connect"));
    try_at(&*node.observer, 1_500, &[range(1, 1)], None);
    node.observer.acknowledged(PEER, &[range(1, 1)], false, &[]);
    let collector = node.end().await;
    assert!(collector.0.spans.lock().unwrap().is_empty());
}

#[tokio::test]
async fn after_a_restart_the_spans_come_from_the_log() {
    let directory = tempfile::tempdir().unwrap();
    let identity = StoreIdentity { cluster: "test".to_owned(), node: NodeId(0) };
    let (storage, recovered) = DiskStorage::open(directory.path(), &identity).unwrap();
    let replica = ReplicaOptions::new("test", NodeId(0), Vec::new());
    let admission = AdmissionLimit { requests: 1_000, bytes: 1 << 20, wait: Duration::from_millis(20) };
    let options = NodeOptions::new(replica, Seed { boot: 1, random: 1 }, admission);
    let running = causeway_node::start(options, Arc::new(storage), recovered, Arc::new(NoObserver)).unwrap();
    let mut dots = Vec::new();
    for counter in 1..=600 {
        let mut write = Write::new(vec![("k".into(), Some("v".into()).into())]);
        write.trace = Some(trace(counter, u8::from(counter % 2 == 0)));
        dots.push(running.handle.write(write).await.unwrap().dot);
    }

    let node = TracedNode::start(Collector::default());
    node.telemetry.attach(running.handle.clone());
    node.observer.acknowledged(PEER, &[OpRange { origin: dots[0].origin, first: 1, last: 600 }], false, &[]);
    let collector = node.end().await;
    let spans = collector.named("replicate node1");
    assert_eq!(spans.len(), 300);
    assert_is_child_of_the_write(&spans[0], 2);
    assert_is_child_of_the_write(&spans[299], 600);
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
}

#[tokio::test]
async fn long_partition_exports_bounded_spans() {
    const MINUTES: u64 = 10;
    let node = TracedNode::start(Collector::default());
    let mut written = 0;
    for ms in (0..MINUTES * 60_000).step_by(400) {
        written += 1;
        node.observer.visible(&visible(written, ms, 1, None));
        try_at(&*node.observer, ms, &[range(1, written)], Some("connect"));
    }
    let healed = MINUTES * 60_000;
    try_at(&*node.observer, healed, &[range(1, written)], None);
    node.observer.acknowledged(PEER, &[range(1, written)], false, &[]);
    let collector = node.end().await;

    let (attempts, successes): (Vec<_>, Vec<_>) =
        collector.named("push node1").into_iter().partition(|span| matches!(span.status, Status::Error { .. }));
    assert_eq!(successes.len(), 1);
    assert!((1..=MINUTES as usize * MAX_FAILED_PUSHES_A_MINUTE).contains(&attempts.len()), "{}", attempts.len());
    assert_eq!(attributes(&attempts[0])["error.type"], "connect");
    assert_eq!(attempts[0].status, Status::error("connection refused"));
    assert!(attempts.iter().all(|span| span.links.len() <= 32));

    let replicated = collector.named("replicate node1");
    assert_eq!(replicated.len() as u64, written, "every write has its span");
    let first = &replicated[0];
    assert_eq!(attributes(first)["causeway.tries"], (written + 1).to_string());
    let events: Vec<&str> = first.events.iter().map(|event| &*event.name).collect();
    assert_eq!(events.len(), 9, "the first, the last, and how many between");
    assert_eq!(events[4], "more tries failed");
}

#[tokio::test]
async fn flapping_stays_below_the_stated_number_of_spans() {
    let node = TracedNode::start(Collector::default());
    node.observer.visible(&visible(1, 0, 1, None));
    for ms in (0..60_000).step_by(200) {
        let error = (ms % 400 == 0).then_some("connection-lost");
        let ops = [range(1, 1)];
        try_at(&*node.observer, ms, if error.is_some() { &ops } else { &[] }, error);
    }
    let collector = node.end().await;
    assert_eq!(collector.named("push node1").len(), MAX_FAILED_PUSHES_A_MINUTE);
}

#[tokio::test]
async fn a_burst_larger_than_the_queue_gets_through_whole() {
    let collector = Collector(Arc::new(Shared { pause: Duration::from_millis(10), ..Shared::default() }));
    let node = TracedNode::start(collector);
    (1..=10_000).for_each(|counter| node.observer.visible(&visible(counter, 1_000, 1, None)));
    node.observer.acknowledged(PEER, &[range(1, 10_000)], false, &[]);
    let collector = node.end().await;
    assert_eq!(collector.named("replicate node1").len(), 10_000);
}

#[tokio::test]
async fn hung_collector_blocks_nothing() {
    let collector = Collector::default();
    collector.set_closed(true);
    let node = TracedNode::start(collector);
    for counter in 1..=50_000 {
        node.observer.visible(&visible(counter, 1_000, 1, Some(PEER)));
    }
    assert!(!node.telemetry.shutdown(Duration::from_millis(50)).await, "says that something is left");
    node.collector.set_closed(false);
}

#[test]
fn failed_tries_are_exported_first_then_periodically() {
    let address: Arc<str> = "http://node1:7000".into();
    let mut attempts = FailedAttempts::default();
    let mut shown = Vec::new();
    for ms in (0..600_000).step_by(400) {
        attempts.failed(at(ms), "connect", "refused", &address);
        shown.extend(attempts.should_export(at(ms)).then_some(at(ms)));
    }
    assert_eq!(shown[0], at(0));
    assert!(shown.windows(2).all(|two| two[1] >= two[0] + FAILED_PUSH_INTERVAL));
    let minute = Duration::from_secs(60);
    assert!(shown.windows(MAX_FAILED_PUSHES_A_MINUTE + 1).all(|many| many[many.len() - 1] >= many[0] + minute));
}

#[test]
fn evicted_attempts_are_still_counted() {
    let address: Arc<str> = "http://node1:7000".into();
    let mut attempts = FailedAttempts::default();
    (0..10_000).for_each(|ms| attempts.failed(at(ms), "connect", "refused", &address));
    let whole = attempts.between(at(0), at(20_000));
    assert_eq!((whole.count, whole.first.len(), whole.last.len()), (10_000, 4, 4));
    assert_eq!((whole.first[0].at, whole.last[3].at), (at(0), at(9_999)));
    let recent = attempts.between(at(9_990), at(20_000));
    assert_eq!((recent.count, recent.first.len(), recent.last.len()), (10, 4, 4));
    assert_eq!(attempts.between(at(9_998), at(20_000)).count, 2);
    assert_eq!(attempts.between(at(20_000), at(30_000)), Default::default());
}

const ENDPOINT: (&str, &str) = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://jaeger:4317");

/// Reads these variables, and that of a collector unless they override it.
fn from(variables: &[(&str, &str)]) -> (Option<TraceOptions>, Vec<String>) {
    let variables: BTreeMap<&str, &str> = [&[ENDPOINT], variables].concat().into_iter().collect();
    TraceOptions::from_environment(|name| variables.get(name).map(|value| value.to_string()))
}

#[test]
fn traces_are_off_until_a_collector_is_named() {
    for off in [
        (ENDPOINT.0, ""),
        ("OTEL_SDK_DISABLED", "True"),
        ("OTEL_TRACES_EXPORTER", "None"),
        ("OTEL_TRACES_SAMPLER", "always_off"),
    ] {
        let (options, warnings) = from(&[off]);
        assert!(options.is_none() && warnings.is_empty(), "{off:?}");
    }
    let (options, warnings) = from(&[("OTEL_TRACES_SAMPLER", ""), ("OTEL_BSP_MAX_QUEUE_SIZE", "")]);
    assert_eq!(format!("{:?}", options.unwrap()), format!("{:?}", TraceOptions::new(ENDPOINT.1)));
    assert_eq!(warnings, [""; 0]);
    let (options, _) = from(&[("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://traces:4317")]);
    assert_eq!(options.unwrap().endpoint, "http://traces:4317");
}

#[test]
fn standard_otel_variables_apply() {
    let (options, warnings) = from(&[
        ("OTEL_SERVICE_NAME", "node0"),
        ("OTEL_RESOURCE_ATTRIBUTES", "service.name=other, zone=a%2Cb, service.namespace=mine"),
        ("OTEL_TRACES_EXPORTER", "OTLP"),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "gRPC"),
        ("OTEL_TRACES_SAMPLER", "ParentBased_TraceIdRatio"),
        ("OTEL_TRACES_SAMPLER_ARG", "0.25"),
        ("OTEL_BSP_SCHEDULE_DELAY", "200"),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "100"),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "3000"),
    ]);
    assert_eq!(warnings, [""; 0]);
    let options = options.unwrap();
    assert_eq!(format!("{:?}", options.sampler), "Some(ParentBased(TraceIdRatioBased(0.25)))");
    assert_eq!((options.max_queue, options.max_batch, options.delay), (100, 100, Duration::from_millis(200)));
    assert_eq!(options.timeout, Duration::from_secs(3));
    let resource = resource(NodeId(3), "accounts", &options);
    let attribute = |key: &'static str| resource.get(&key.into()).unwrap().to_string();
    assert_eq!(
        [attribute("service.name"), attribute("zone"), attribute("service.namespace")],
        ["node0", "a,b", "mine"]
    );
    assert_eq!(attribute("service.instance.id"), "3");
    assert!(!attribute("host.name").is_empty());
}

/// OpenTelemetry's specification demands this: a node starts with any values.
#[test]
fn invalid_value_is_ignored_with_a_warning() {
    let bad = [
        ("OTEL_SDK_DISABLED", "yes"),
        ("OTEL_TRACES_EXPORTER", "zipkin"),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "pigeon"),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "10s"),
        ("OTEL_TRACES_SAMPLER", "jaeger_remote"),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "0"),
        ("OTEL_RESOURCE_ATTRIBUTES", "zone"),
        ("OTEL_SPAN_LINK_COUNT_LIMIT", "-1"),
    ];
    let (options, warnings) = from(&bad);
    assert_eq!(format!("{:?}", options.unwrap()), format!("{:?}", TraceOptions::new(ENDPOINT.1)));
    for ((name, value), warning) in bad.iter().zip(&warnings) {
        assert!(warning.starts_with(&format!("{name} is '{value}', and is ignored: expected ")), "{warning}");
    }
    assert_eq!(warnings.len(), bad.len());
    let (options, warnings) = from(&[("OTEL_TRACES_SAMPLER", "traceidratio"), ("OTEL_TRACES_SAMPLER_ARG", "2")]);
    assert_eq!(format!("{:?}", options.unwrap().sampler), "Some(TraceIdRatioBased(1.0))");
    assert_eq!(warnings, ["OTEL_TRACES_SAMPLER_ARG is '2', and is ignored: expected a number from 0 to 1"]);
}

#[test]
fn unsupported_transport_disables_traces() {
    let (options, warnings) = from(&[("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf")]);
    assert!(options.is_none());
    let refusal = "there are no traces: OTLP over http/protobuf is not built in; set OTEL_EXPORTER_OTLP_PROTOCOL=grpc";
    assert!(matches!(&warnings[..], [warning] if warning.starts_with(refusal)), "{warnings:?}");
}

#[test]
fn zero_export_timeout_uses_the_batch_timeout() {
    let timeout = |variables| from(variables).0.unwrap().timeout;
    assert_eq!(timeout(&[("OTEL_EXPORTER_OTLP_TIMEOUT", "0")]), Duration::from_secs(30));
    let both = [("OTEL_EXPORTER_OTLP_TIMEOUT", "0"), ("OTEL_BSP_EXPORT_TIMEOUT", "0")];
    assert!(timeout(&both) > Duration::from_secs(1_000_000));
}
