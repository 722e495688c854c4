//! The thread that makes spans, so that no request and no op waits for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime};

use causeway_node::PushAttempt;
use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::replica::{LinkId, OpRange};
use causeway_util::background::PanicGuard;
use causeway_util::throttle::Throttle;
use opentelemetry_sdk::trace::{SdkTracer, SdkTracerProvider};
use prometheus::IntCounter;

use super::attempts::FailedAttempts;
use super::exporter::ExportHealth;
use super::observer::SpanQueue;
use super::recorded::{RecordedOps, SampledOp};
use super::spans::{LEFT_OUT, Spans, time};

/// How many events of the node, such as an op that became visible, may wait for this thread to make their spans. Each event is
/// small, whatever the ops contain.
const MAX_EVENTS: usize = 16_384;

/// The least time between two log lines about lost events.
const LOST_LOG_INTERVAL: Duration = Duration::from_secs(60);

pub(super) enum SpanEvent {
    Applied { op: SampledOp, from: NodeId, received: WallMs, is_late: bool, at: SystemTime },
    Acknowledged { peer: NodeId, ops: Vec<OpRange>, by_state: bool, at: SystemTime },
    Tried(Box<PushAttempt>),
    Stop,
}

/// The running thread.
pub(super) struct SpanWorker {
    events: SyncSender<SpanEvent>,
    thread: JoinHandle<()>,
}

impl SpanWorker {
    pub(super) fn start(
        node: NodeId,
        tracer: SdkTracer,
        provider: SdkTracerProvider,
        health: Arc<ExportHealth>,
        queue: usize,
        lost: IntCounter,
    ) -> std::io::Result<(Self, SpanQueue)> {
        let (events, inbox) = sync_channel(MAX_EVENTS);
        let span_queue = SpanQueue { recorded: Arc::default(), events: events.clone(), lost: lost.clone() };
        let state = SpanWorkerState {
            spans: Spans { node, tracer },
            backpressure: ExportBackpressure { provider, health, burst: queue / 4, since: 0 },
            recorded: span_queue.recorded.clone(),
            lost: LostEvents { count: lost, logged: 0, lines: Throttle::new(LOST_LOG_INTERVAL) },
            peers: BTreeMap::new(),
            links: BTreeMap::new(),
        };
        let thread = thread::Builder::new().name("spans".to_owned()).spawn(move || state.run(&inbox))?;
        Ok((Self { events, thread }, span_queue))
    }

    /// Processes the queued events and ends the thread. Returns `false` if the thread failed.
    pub(super) fn stop(self) -> bool {
        self.events.send(SpanEvent::Stop).is_ok() && self.thread.join().is_ok()
    }
}

struct SpanWorkerState {
    spans: Spans,
    backpressure: ExportBackpressure,
    recorded: Arc<RecordedOps>,
    lost: LostEvents,
    /// The link to each node.
    peers: BTreeMap<NodeId, LinkId>,
    links: BTreeMap<LinkId, FailedAttempts>,
}

impl SpanWorkerState {
    fn run(mut self, inbox: &Receiver<SpanEvent>) {
        let _guard = PanicGuard::new("the thread for spans");
        for event in inbox {
            match event {
                SpanEvent::Applied { op, from, received, is_late, at } => {
                    self.spans.apply(&op, from, received, is_late, at);
                    self.backpressure.record();
                }
                SpanEvent::Acknowledged { peer, ops, by_state, at } => self.acknowledged(peer, &ops, by_state, at),
                SpanEvent::Tried(tried) => self.tried(&tried),
                SpanEvent::Stop => return,
            }
            self.lost.log();
        }
    }

    fn acknowledged(&mut self, peer: NodeId, ops: &[OpRange], by_state: bool, at: SystemTime) {
        let attempts = self.peers.get(&peer).and_then(|link| self.links.get(link));
        for op in ops.iter().flat_map(|range| self.recorded.in_range(*range)) {
            let between = attempts.map(|attempts| attempts.between(time(op.accepted), at)).unwrap_or_default();
            self.spans.replicate(&op, peer, &between, by_state, at);
            self.backpressure.record();
        }
    }

    fn tried(&mut self, tried: &PushAttempt) {
        if let Some(node) = tried.node {
            self.peers.insert(node, tried.link);
        }
        let attempts = self.links.entry(tried.link).or_default();
        let ops: u64 = tried.ops.iter().map(OpRange::count).sum();
        let is_exported = match &tried.error {
            None => {
                attempts.succeeded();
                ops > 0
            }
            Some((error_type, message)) => {
                tried.span.record("error.type", error_type).record("otel.status_description", message);
                attempts.failed(tried.ended, error_type, message, &tried.address);
                !tried.span.is_disabled() && attempts.should_export(tried.ended)
            }
        };
        match is_exported {
            true => tried.span.record("causeway.ops", ops as i64),
            false => tried.span.record(LEFT_OUT, true),
        };
        self.backpressure.record();
    }
}

/// Makes this thread wait for the exporter after a fixed number of spans. Otherwise a burst, as when a peer catches up, would
/// overflow the exporter's queue, which drops the excess. The wait delays no request, because nothing waits for this thread.
struct ExportBackpressure {
    provider: SdkTracerProvider,
    health: Arc<ExportHealth>,
    burst: usize,
    since: usize,
}

impl ExportBackpressure {
    fn record(&mut self) {
        self.since += 1;
        // Does not wait while exports fail, because the spans are lost anyway.
        if self.since >= self.burst && !self.health.is_failing() {
            // Ignore an error, because [`ExportHealth`] has already logged it.
            let _ = self.provider.force_flush();
            self.since = 0;
        }
    }
}

/// Logs that events got no spans because this thread's queue was full, at most once in [`LOST_LOG_INTERVAL`].
struct LostEvents {
    count: IntCounter,
    /// How many of the lost events a log line has already reported.
    logged: u64,
    lines: Throttle,
}

impl LostEvents {
    fn log(&mut self) {
        let lost = self.count.get() - self.logged;
        if lost > 0 && self.lines.allows() {
            self.logged += lost;
            tracing::warn!(lost, "spans can't keep up with the load: the node dropped {lost} events");
        }
    }
}
