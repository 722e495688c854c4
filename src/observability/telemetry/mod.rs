//! Telemetry: logs and spans.
//!
//! The code uses the `tracing` library: work in progress has spans, and log lines are events. [`Telemetry::init`] sends the lines
//! to the [`LogQueue`], with the ids of their span. It sends the spans to a collector, if one is configured ([`TraceOptions`]).
//!
//! [`Telemetry`] is also the [`Observer`] of one node. It logs once when a peer becomes unreachable, and once when the peer is
//! back. It continues the trace of a client's write with the spans below. A write is *recorded* if its trace is sampled.
//!
//! - `replicate nodeN`, on the writing node: from the write's acceptance to nodeN's acknowledgement, with the failed
//!   attempts in between as events. The span's data is stored with the op, so a restart loses only the earlier attempts.
//! - `apply`, on every other node: from the op's arrival to its visibility there.
//! - `push nodeN`: one attempt. A push of several writes is one span in the trace of its first recorded write, with links to the
//!   others.
//!   Attempts that delivered recorded writes are all exported. Of the failed ones, the first after a success is
//!   exported, then one every [`attempts::FAILED_PUSH_INTERVAL`], at most [`MAX_FAILED_PUSHES_A_MINUTE`].
//!
//! All these spans are children of the write's own span, not of each other. A span is exported only when it ends, and a span
//! whose parent is never exported looks broken.
//!
//! Guarantees: no request, node or sender waits for telemetry. If a collector is unreachable or slow, spans are lost and one line
//! is logged. Queues are bounded; events that don't fit are counted and logged. Without a collector, no span is made and no op is
//! read. Telemetry must not influence what the node sends to its peers.

mod attempts;
mod environment;
mod exporter;
mod log_queue;
mod logs;
mod observer;
mod recorded;
mod spans;
#[cfg(test)]
mod tests;
mod worker;

use std::sync::Arc;
use std::time::Duration;

pub use attempts::MAX_FAILED_PUSHES_A_MINUTE;
use causeway_node::{NodeHandle, Observer};
use causeway_protocol::causality::NodeId;
pub use environment::TraceOptions;
use exporter::{ExportHealth, WatchedExporter};
pub use log_queue::LogQueue;
pub use logs::{LogFormat, subscriber};
use observer::TelemetryObserver;
use opentelemetry::trace::{Link, SpanKind, TraceId, TracerProvider};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, Sampler, SamplingResult, SdkTracer, SdkTracerProvider, ShouldSample,
    SpanExporter,
};
use prometheus::{IntCounter, Opts, Registry};
use tokio::task::spawn_blocking;
use tracing_subscriber::util::SubscriberInitExt;
use worker::SpanWorker;

use crate::register::VALID;
use crate::sampler::RequestSampler;

/// The instrumentation scope of all spans.
const SCOPE: &str = "causeway";

#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// The exporter rejects its settings.
    #[error("traces: {0}")]
    Exporter(String),
    /// The thread for spans can't be started.
    #[error("traces: {0}")]
    Thread(#[from] std::io::Error),
}

/// The logs and traces of one node.
pub struct Telemetry {
    observer: Arc<TelemetryObserver>,
    /// Two counts of lost spans: those dropped under overload, and those that the collector did not accept.
    lost: [IntCounter; 2],
    spans: Option<ExportPipeline>,
}

/// Counts the spans that were lost for one reason.
fn lost(reason: &str) -> IntCounter {
    let about = Opts::new("causeway_spans_lost_total", "Spans that were not exported, by reason.");
    IntCounter::with_opts(about.const_label("reason", reason)).expect("the name and the label are valid")
}

struct ExportPipeline {
    provider: SdkTracerProvider,
    sampler: RequestSampler,
    worker: SpanWorker,
}

impl Telemetry {
    /// Sets up the logs of this process with a filter such as `info` or `causeway=debug,warn`, and its traces with
    /// OpenTelemetry's variables. Call this once in a process, on a tokio runtime that lasts until the shutdown.
    pub fn init(
        node: NodeId,
        cluster: &str,
        filter: &str,
        format: LogFormat,
        log: Arc<LogQueue>,
    ) -> Result<Self, TelemetryError> {
        let read = |name: &str| Some(std::env::var_os(name)?.to_string_lossy().into_owned());
        let (traces, mut warnings) = TraceOptions::from_environment(read);
        let telemetry = match Self::start(node, cluster, traces) {
            Err(TelemetryError::Exporter(why)) => {
                warnings.push(format!("there are no traces: {why}"));
                Self::start(node, cluster, None)?
            }
            started => started?,
        };
        let (subscriber, filter_warnings) = subscriber(filter, format, log, telemetry.tracer());
        subscriber.init();
        warnings.extend(filter_warnings.iter().map(|warning| format!("CAUSEWAY_LOG: {warning}")));
        warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        Ok(telemetry)
    }

    /// Starts the telemetry of `node`. With `traces`, call this on a tokio runtime that lasts until the shutdown, because the
    /// exporter's connection runs on that runtime.
    pub fn start(node: NodeId, cluster: &str, traces: Option<TraceOptions>) -> Result<Self, TelemetryError> {
        match traces {
            Some(traces) => Self::with_exporter(node, cluster, &traces, exporter::connect(&traces)?),
            None => {
                let lost = ["overload", "collector"].map(lost);
                Ok(Self { observer: Arc::new(TelemetryObserver::new(node, None)), lost, spans: None })
            }
        }
    }

    fn with_exporter(
        node: NodeId,
        cluster: &str,
        traces: &TraceOptions,
        exporter: impl SpanExporter + 'static,
    ) -> Result<Self, TelemetryError> {
        let lost = ["overload", "collector"].map(lost);
        let health = Arc::new(ExportHealth { all_lost: lost[1].clone(), failing: false.into(), lost: 0.into() });
        let exporter = WatchedExporter { inner: exporter, health: health.clone() };
        let provider = provider(resource(node, cluster, traces), traces, exporter);
        let tracer = provider.tracer(SCOPE);
        let (worker, span_queue) =
            SpanWorker::start(node, tracer, provider.clone(), health, traces.max_queue, lost[0].clone())?;
        let spans = Some(ExportPipeline { provider, sampler: RequestSampler::new(traces.sampler.clone()), worker });
        Ok(Self { observer: Arc::new(TelemetryObserver::new(node, Some(span_queue))), lost, spans })
    }

    /// The tracer for `tracing` spans; `None` if there are no traces.
    pub fn tracer(&self) -> Option<SdkTracer> {
        self.spans.as_ref().map(|spans| spans.provider.tracer(SCOPE))
    }

    /// Decides which requests get a span; `None` if there are no traces.
    pub fn sampler(&self) -> Option<RequestSampler> {
        self.spans.as_ref().map(|spans| spans.sampler.clone())
    }

    /// Registers the metrics. Each node needs a registry of its own.
    pub fn register(&self, registry: &Registry) {
        for lost in &self.lost {
            registry.register(Box::new(lost.clone())).expect(VALID);
        }
    }

    /// Returns the counts of the spans that were not exported, one for each reason.
    pub fn lost_spans(&self) -> [IntCounter; 2] {
        self.lost.clone()
    }

    /// The observer for the node and its senders.
    pub fn observer(&self) -> Arc<dyn Observer> {
        self.observer.clone()
    }

    /// Lets telemetry read the node's log, where it finds the ops that were written before a restart.
    pub fn attach(&self, handle: NodeHandle) {
        if let Some(span_queue) = &self.observer.spans {
            span_queue.recorded.attach(handle);
        }
    }

    /// Exports the remaining spans, for at most `timeout`. Returns `false` if some were not exported.
    pub async fn shutdown(self, timeout: Duration) -> bool {
        let Some(ExportPipeline { provider, worker, .. }) = self.spans else { return true };
        // The blocking thread is abandoned after the timeout, so that a slow collector can't delay the shutdown any longer.
        let end = spawn_blocking(move || worker.stop() && provider.shutdown_with_timeout(timeout).is_ok());
        matches!(tokio::time::timeout(timeout, end).await, Ok(Ok(true)))
    }
}

/// The attributes of this process. Those of the environment override those that the node sets.
fn resource(node: NodeId, cluster: &str, traces: &TraceOptions) -> Resource {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let known = [
        KeyValue::new("service.name", "causeway"),
        KeyValue::new("service.namespace", cluster.to_owned()),
        KeyValue::new("service.instance.id", node.to_string()),
        KeyValue::new("host.name", host.clone()),
        // Jaeger assumes that spans with the same `ip` share a clock. It only compares the text, so the host name can serve as `ip`.
        KeyValue::new("ip", host),
    ];
    let configured = traces.resource.iter().map(|(key, value)| KeyValue::new(key.clone(), value.clone()));
    Resource::builder_empty()
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_attributes(known)
        .with_attributes(configured)
        .build()
}

fn provider(resource: Resource, traces: &TraceOptions, exporter: impl SpanExporter + 'static) -> SdkTracerProvider {
    let config = BatchConfigBuilder::default()
        .with_max_queue_size(traces.max_queue)
        .with_max_export_batch_size(traces.max_batch)
        .with_scheduled_delay(traces.delay)
        .build();
    SdkTracerProvider::builder()
        .with_sampler(SampleAll {
            others: Sampler::ParentBased(traces.sampler.clone().unwrap_or(Sampler::AlwaysOn).into()),
        })
        .with_resource(resource)
        .with_span_processor(BatchSpanProcessor::builder(exporter).with_batch_config(config).build())
        .build()
}

/// A sampler that records every server span. A request gets such a span only if [`Telemetry::sampler`] has already sampled it.
#[derive(Clone, Debug)]
struct SampleAll {
    /// The sampler for all spans that are not server spans.
    others: Sampler,
}

impl ShouldSample for SampleAll {
    fn should_sample(
        &self,
        parent: Option<&Context>,
        trace_id: TraceId,
        name: &str,
        kind: &SpanKind,
        attributes: &[KeyValue],
        links: &[Link],
    ) -> SamplingResult {
        let sampler = if *kind == SpanKind::Server { &Sampler::AlwaysOn } else { &self.others };
        sampler.should_sample(parent, trace_id, name, kind, attributes, links)
    }
}
