//! Exports spans, and logs once when they don't reach the collector.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use causeway_net::security::secrets::clean_pem;
use opentelemetry_otlp::tonic_types::transport::{Certificate, ClientTlsConfig, Identity};
use opentelemetry_otlp::{WithExportConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use prometheus::IntCounter;

use super::spans::LEFT_OUT;
use super::{TelemetryError, TraceOptions};

/// Added to the warning about a failed export. If the endpoint is an HTTP/1.1 port, the errors don't name that cause: they say
/// "frame with invalid size" or "broken pipe".
const REMEDY: &str = "OTEL_EXPORTER_OTLP_ENDPOINT must name a collector's port for OTLP over gRPC, usually 4317. A node \
                      does not speak OTLP over HTTP, usually at 4318";

/// Makes an exporter to a collector. It does not connect yet.
pub(super) fn connect(traces: &TraceOptions) -> Result<opentelemetry_otlp::SpanExporter, TelemetryError> {
    let exporter = opentelemetry_otlp::SpanExporter::builder()
        .with_tonic()
        .with_endpoint(&traces.endpoint)
        .with_timeout(traces.timeout);
    let exporter = match traces.endpoint.starts_with("http://") {
        true => exporter,
        false => exporter.with_tls_config(tls(traces)?),
    };
    exporter.build().map_err(|error| TelemetryError::Exporter(error.to_string()))
}

fn tls(traces: &TraceOptions) -> Result<ClientTlsConfig, TelemetryError> {
    let read = |path: &str| {
        fs::read(path).map(|pem| clean_pem(&pem)).map_err(|error| TelemetryError::Exporter(format!("{path}: {error}")))
    };
    let config = match &traces.authority {
        Some(path) => ClientTlsConfig::new().ca_certificate(Certificate::from_pem(read(path)?)),
        None => ClientTlsConfig::new().with_native_roots(),
    };
    Ok(match &traces.identity {
        Some((certificate, key)) => config.identity(Identity::from_pem(read(certificate)?, read(key)?)),
        None => config,
    })
}

/// Whether spans reach the collector.
#[derive(Debug)]
pub(super) struct ExportHealth {
    pub(super) failing: AtomicBool,
    /// Spans lost since exports began to fail.
    pub(super) lost: AtomicU64,
    /// Spans lost since the start.
    pub(super) all_lost: IntCounter,
}

impl ExportHealth {
    pub(super) fn is_failing(&self) -> bool {
        self.failing.load(Ordering::Relaxed)
    }

    fn record(&self, spans: u64, outcome: &OTelSdkResult) {
        match outcome {
            Ok(()) => {
                if self.failing.swap(false, Ordering::Relaxed) {
                    let lost = self.lost.swap(0, Ordering::Relaxed);
                    tracing::info!(lost, "the trace collector is reachable again; {lost} spans were lost");
                }
            }
            Err(error) => {
                self.lost.fetch_add(spans, Ordering::Relaxed);
                self.all_lost.inc_by(spans);
                if !self.failing.swap(true, Ordering::Relaxed) {
                    tracing::warn!(%error, "can't export traces to the collector; nothing else is affected. {REMEDY}");
                }
            }
        }
    }
}

/// An exporter that records its outcomes.
#[derive(Debug)]
pub(super) struct WatchedExporter<E> {
    pub(super) inner: E,
    pub(super) health: Arc<ExportHealth>,
}

impl<E: SpanExporter> SpanExporter for WatchedExporter<E> {
    async fn export(&self, mut batch: Vec<SpanData>) -> OTelSdkResult {
        batch.retain(|span| span.attributes.iter().all(|attribute| attribute.key.as_str() != LEFT_OUT));
        if batch.is_empty() {
            return Ok(());
        }
        let spans = batch.len() as u64;
        let outcome = self.inner.export(batch).await;
        self.health.record(spans, &outcome);
        outcome
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.inner.set_resource(resource);
    }
}
