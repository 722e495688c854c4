//! The metrics and tracing helpers for clients' requests that the HTTP port and the Redis port share.

use causeway_protocol::replica::TraceContext;
use opentelemetry::trace::{SpanContext, SpanId, TraceFlags, TraceId, TraceState};
use prometheus::{Histogram, IntCounter, IntCounterVec, Opts, Registry};
use tracing::Span;

use crate::register::{counter, counter_by, histogram};

/// The upper bounds of the latency buckets, in seconds: from a read in memory to the longest wait.
pub const SECONDS: [f64; 15] =
    [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 30.0];

pub(crate) const WAITS_HELP: &str = "Commands of the Redis protocol that had to wait for memory, by limit.";

/// The metrics that both ports share. Cheap to clone.
#[derive(Clone, Debug)]
pub struct RequestMetrics {
    pub writes: Histogram,
    pub refused_bodies: IntCounter,
    pub refused_answers: IntCounter,
    pub delayed_bodies: IntCounter,
    pub delayed_answers: IntCounter,
    pub access_denied: IntCounterVec,
}

impl RequestMetrics {
    pub fn register(registry: &Registry) -> Self {
        let writes = Opts::new(
            "causeway_write_duration_seconds",
            "Time from accepting a client's write until it was durable and visible on this node.",
        );
        let refused = Opts::new(
            "causeway_overload_refusals_total",
            "Requests rejected because the node was overloaded, by limit.",
        );
        let delayed = Opts::new("causeway_overload_waits_total", WAITS_HELP);
        let denied =
            Opts::new("causeway_client_refusals_total", "Requests of clients that access control rejected, by reason.");
        Self {
            writes: histogram(registry, writes, &SECONDS),
            refused_bodies: counter(registry, refused.clone().const_label("limit", "bodies")),
            refused_answers: counter(registry, refused.const_label("limit", "answers")),
            delayed_bodies: counter(registry, delayed.clone().const_label("limit", "bodies")),
            delayed_answers: counter(registry, delayed.const_label("limit", "answers")),
            access_denied: counter_by(registry, denied, "reason", &[]),
        }
    }
}

pub fn trace_context(span: &SpanContext) -> TraceContext {
    TraceContext {
        trace_id: span.trace_id().to_bytes(),
        span_id: span.span_id().to_bytes(),
        flags: span.trace_flags().to_u8(),
    }
}

/// Converts a trace context to OpenTelemetry's type. The result is marked as remote: its span belongs to another node, or to an
/// earlier process of this one.
pub fn span_context(trace: &TraceContext) -> SpanContext {
    SpanContext::new(
        TraceId::from_bytes(trace.trace_id),
        SpanId::from_bytes(trace.span_id),
        TraceFlags::new(trace.flags),
        true,
        TraceState::default(),
    )
}

/// Records the first key of a request in its span. A long key is truncated.
pub fn record_key(span: &Span, key: &[u8]) {
    const MAX_BYTES: usize = 256;
    span.record("causeway.key", &*String::from_utf8_lossy(&key[..key.len().min(MAX_BYTES)]));
}
