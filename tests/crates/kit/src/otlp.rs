//! An OpenTelemetry collector for tests: receives OTLP over gRPC and keeps the spans in memory.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{TraceService, TraceServiceServer};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::trace::v1 as proto;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Certificate, Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status};

use crate::HANG_TIMEOUT;
use crate::authority::{Authority, Issued};

/// Attributes with their values as text.
pub type Attributes = BTreeMap<String, String>;

/// A span as it arrived, with ids in lower-case hex.
#[derive(Clone, Debug)]
pub struct Span {
    pub service: String,
    pub name: String,
    pub trace_id: String,
    pub span_id: String,
    /// Empty if the span has no parent.
    pub parent_id: String,
    pub start: SystemTime,
    pub end: SystemTime,
    pub attributes: Attributes,
    pub events: Vec<SpanEvent>,
    /// (trace, span)
    pub links: Vec<(String, String)>,
    pub is_error: bool,
}

#[derive(Clone, Debug)]
pub struct SpanEvent {
    pub name: String,
    pub at: SystemTime,
    pub attributes: Attributes,
}

impl Span {
    pub fn duration(&self) -> Duration {
        self.end.duration_since(self.start).unwrap()
    }
}

/// The spans in the complete trace of a write: node0 of three accepted it, and all nodes have it.
pub const WHOLE: [(&str, &str); 5] = [
    ("node0", "PATCH /set"),
    ("node0", "replicate node1"),
    ("node0", "replicate node2"),
    ("node1", "apply"),
    ("node2", "apply"),
];

/// A running collector, which ends on drop.
pub struct Collector {
    pub address: SocketAddr,
    spans: watch::Receiver<Arc<Vec<Span>>>,
    server: JoinHandle<()>,
}

impl Collector {
    /// Listens on an address; port 0 means any free port.
    pub async fn bind(address: &str) -> Self {
        Self::served_by(Server::builder(), address).await
    }

    /// Does the same with TLS, for clients with a certificate of this authority.
    pub async fn over_tls(own: &Issued, clients: &Authority) -> Self {
        let tls = ServerTlsConfig::new()
            .identity(Identity::from_pem(&own.certificate, &own.key))
            .client_ca_root(Certificate::from_pem(clients.pem()));
        Self::served_by(Server::builder().tls_config(tls).unwrap(), "127.0.0.1:0").await
    }

    async fn served_by(mut server: Server, address: &str) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap();
        let (sender, spans) = watch::channel(Arc::default());
        let service = TraceServiceServer::new(Intake { spans: sender });
        let serving = server.add_service(service).serve_with_incoming(TcpIncoming::from(listener));
        let server = tokio::spawn(async move { serving.await.unwrap() });
        Self { address, spans, server }
    }

    /// Returns the value for `OTEL_EXPORTER_OTLP_ENDPOINT` on this machine.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.address.port())
    }

    pub fn spans(&self) -> Arc<Vec<Span>> {
        self.spans.borrow().clone()
    }

    pub fn trace(&self, trace_id: &str) -> Vec<Span> {
        self.spans().iter().filter(|span| span.trace_id == trace_id).cloned().collect()
    }

    pub fn named(&self, name: &str) -> Vec<Span> {
        self.spans().iter().filter(|span| span.name == name).cloned().collect()
    }

    /// Waits until `condition` returns a value for the received spans. Panics after `timeout`.
    pub async fn until<T>(&self, timeout: Duration, mut condition: impl FnMut(&[Span]) -> Option<T>) -> T {
        let mut spans = self.spans.clone();
        let deadline = Instant::now() + timeout;
        loop {
            let now = spans.borrow_and_update().clone();
            if let Some(value) = condition(&now) {
                return value;
            }
            let more = tokio::time::timeout_at(deadline.into(), spans.changed()).await;
            assert!(matches!(more, Ok(Ok(()))), "gave up after {timeout:?}; spans: {:#?}", summary(&now));
        }
    }

    pub async fn until_named(&self, name: &str) -> Span {
        self.until(HANG_TIMEOUT, |spans| spans.iter().find(|span| span.name == name).cloned()).await
    }

    /// Waits until a trace has at least one of each of these spans, given as (service, name).
    pub async fn until_trace_has(&self, timeout: Duration, trace_id: &str, wanted: &[(&str, &str)]) -> Vec<Span> {
        let complete = |spans: &[Span]| {
            let trace: Vec<Span> = spans.iter().filter(|span| span.trace_id == trace_id).cloned().collect();
            let has = |(service, name): &(&str, &str)| {
                trace.iter().any(|span| span.service == *service && span.name == *name)
            };
            wanted.iter().all(has).then_some(trace)
        };
        self.until(timeout, complete).await
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        self.server.abort();
    }
}

fn summary(spans: &[Span]) -> Vec<(&str, &str, &str)> {
    spans.iter().map(|span| (&*span.trace_id, &*span.service, &*span.name)).collect()
}

struct Intake {
    spans: watch::Sender<Arc<Vec<Span>>>,
}

#[tonic::async_trait]
impl TraceService for Intake {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let mut arrived = Vec::new();
        for resource in request.into_inner().resource_spans {
            let attributes = attributes(&resource.resource.map(|resource| resource.attributes).unwrap_or_default());
            let service = attributes.get("service.name").cloned().unwrap_or_default();
            let spans = resource.scope_spans.into_iter().flat_map(|scope| scope.spans);
            arrived.extend(spans.map(|span| read(&service, span)));
        }
        self.spans.send_modify(|spans| Arc::make_mut(spans).extend(arrived));
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

fn read(service: &str, span: proto::Span) -> Span {
    let event = |event: proto::span::Event| SpanEvent {
        name: event.name,
        at: time(event.time_unix_nano),
        attributes: attributes(&event.attributes),
    };
    Span {
        service: service.to_owned(),
        name: span.name,
        trace_id: hex(&span.trace_id),
        span_id: hex(&span.span_id),
        parent_id: hex(&span.parent_span_id),
        start: time(span.start_time_unix_nano),
        end: time(span.end_time_unix_nano),
        attributes: attributes(&span.attributes),
        events: span.events.into_iter().map(event).collect(),
        links: span.links.iter().map(|link| (hex(&link.trace_id), hex(&link.span_id))).collect(),
        is_error: span.status.is_some_and(|status| status.code() == StatusCode::Error),
    }
}

fn attributes(pairs: &[KeyValue]) -> Attributes {
    pairs.iter().map(|pair| (pair.key.clone(), text(pair.value.as_ref()))).collect()
}

fn text(value: Option<&AnyValue>) -> String {
    match value.and_then(|value| value.value.as_ref()) {
        Some(Value::StringValue(text)) => text.clone(),
        Some(Value::IntValue(number)) => number.to_string(),
        Some(Value::DoubleValue(number)) => number.to_string(),
        Some(Value::BoolValue(value)) => value.to_string(),
        other => format!("{other:?}"),
    }
}

fn time(unix_nano: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_nanos(unix_nano)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
