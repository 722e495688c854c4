//! The names, attributes and events of spans.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::replica::TraceContext;
use opentelemetry::trace::{Event, Span as _, SpanBuilder, SpanKind, TraceContextExt, Tracer};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::trace::SdkTracer;
use tracing::field::Empty;
use tracing::{Span, info_span};
use tracing_opentelemetry::OpenTelemetrySpanExt;

use super::attempts::{AttemptSummary, FailedAttempt};
use super::recorded::SampledOp;
use crate::requests::span_context;

/// Makes the spans of one node.
pub(super) struct Spans {
    pub(super) node: NodeId,
    pub(super) tracer: SdkTracer,
}

impl Spans {
    /// Makes the span of an op that became visible on this node. `is_late` means that the op came too late for its pub/sub messages
    /// to be delivered. `from` is the node that sent the op. For an op of the Raft group, that can be this node, if it is the
    /// primary.
    pub(super) fn apply(&self, op: &SampledOp, from: NodeId, received: WallMs, is_late: bool, at: SystemTime) {
        let mut attributes = self.attributes(op);
        attributes.push(KeyValue::new("causeway.from", i64::from(from.0)));
        attributes.push(KeyValue::new("causeway.entries", op.entries as i64));
        attributes.extend(is_late.then(|| KeyValue::new("causeway.late", true)));
        let span = SpanBuilder::from_name("apply").with_kind(SpanKind::Consumer).with_attributes(attributes);
        self.emit(&op.trace, span, time(received), at);
    }

    /// Makes the span of an op that this node wrote and a peer has acknowledged. `by_state` means that the peer got the op
    /// through a state transfer.
    pub(super) fn replicate(
        &self,
        op: &SampledOp,
        peer: NodeId,
        attempts: &AttemptSummary,
        by_state: bool,
        at: SystemTime,
    ) {
        let mut attributes = self.attributes(op);
        attributes.push(KeyValue::new("causeway.peer", i64::from(peer.0)));
        attributes.push(KeyValue::new("causeway.tries", attempts.count as i64 + 1));
        let mut events = events(attempts);
        events.extend(by_state.then(|| Event::new("state-transfer", at, Vec::new(), 0)));
        let span = SpanBuilder::from_name(format!("replicate {}", name(peer)))
            .with_kind(SpanKind::Producer)
            .with_attributes(attributes)
            .with_events(events);
        self.emit(&op.trace, span, time(op.accepted), at);
    }

    fn attributes(&self, op: &SampledOp) -> Vec<KeyValue> {
        let mut attributes = vec![
            KeyValue::new("causeway.dot", op.dot.to_string()),
            KeyValue::new("causeway.node", i64::from(self.node.0)),
        ];
        attributes.extend((op.messages > 0).then(|| KeyValue::new("causeway.messages", op.messages as i64)));
        attributes
    }

    /// Makes a span with its start and end, as a child of the write's span.
    fn emit(&self, write: &TraceContext, span: SpanBuilder, start: SystemTime, end: SystemTime) {
        let parent = Context::new().with_remote_span_context(span_context(write));
        // The start may lie after the end, because it comes from another node's clock or from the hybrid logical clock.
        let mut span = self.tracer.build_with_context(span.with_start_time(start.min(end)), &parent);
        span.end_with_timestamp(end);
    }
}

/// Returns the span of a push attempt that begins now. The span belongs to the trace of the first op, and links to the traces of
/// the others. Without ops, returns a disabled span.
pub(super) fn push(own: NodeId, peer: &str, address: &str, ops: &[SampledOp]) -> Span {
    let Some((first, others)) = ops.split_first() else { return Span::none() };
    let span = info_span!(
        parent: None,
        "push",
        otel.name = format!("push {peer}"),
        otel.kind = "client",
        otel.status_description = Empty,
        url.full = address,
        error.type = Empty,
        causeway.node = i64::from(own.0),
        causeway.ops = Empty,
        causeway.left_out = Empty,
    );
    // This fails if the export of traces is off.
    let _ = span.set_parent(Context::new().with_remote_span_context(span_context(&first.trace)));
    others.iter().for_each(|op| span.add_link(span_context(&op.trace)));
    span
}

/// Spans with this attribute are not exported. Whether to export the span of a push depends on how the push ends. A sampler can't
/// decide that, because it runs when the span begins.
pub(super) const LEFT_OUT: &str = "causeway.left_out";

pub(super) fn name(peer: NodeId) -> String {
    format!("node{peer}")
}

/// Converts a wall time to the end of its millisecond. Wall times are rounded down, so a span could otherwise begin before the
/// request that caused it.
pub(super) fn time(wall: WallMs) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(wall.0 + 1)
}

/// Returns span events for the first and the last failed attempts, and one event with the number of attempts in between.
fn events(attempts: &AttemptSummary) -> Vec<Event> {
    let mut events: Vec<Event> = attempts.first.iter().map(failed).collect();
    let left_out = attempts.count - (attempts.first.len() + attempts.last.len()) as u64;
    if let (Some(before), true) = (attempts.first.last(), left_out > 0) {
        let count = vec![KeyValue::new("causeway.tries", left_out as i64)];
        events.push(Event::new("more tries failed", before.at, count, 0));
    }
    events.extend(attempts.last.iter().map(failed));
    events
}

fn failed(failed: &FailedAttempt) -> Event {
    let attributes = vec![
        KeyValue::new("error.type", failed.error_type),
        KeyValue::new("causeway.error.message", failed.message.to_string()),
        KeyValue::new("url.full", failed.address.to_string()),
    ];
    Event::new("try failed", failed.at, attributes, 0)
}
