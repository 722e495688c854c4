//! Makes a server span for each sampled request, and returns the trace context for writes.

use std::sync::Arc;
use std::time::Instant;

use axum::extract::Request;
use axum::http::{HeaderMap, Method};
use axum::response::Response;
use causeway_net::listen::AfterPause;
use causeway_observability::requests::{self, trace_context};
use causeway_observability::sampler::RequestSampler;
use causeway_protocol::causality::Dot;
use causeway_protocol::replica::TraceContext;
use futures_util::future::Either;
use futures_util::{FutureExt as _, TryFutureExt as _};
use opentelemetry::Context;
use opentelemetry::propagation::{Extractor, TextMapPropagator};
use opentelemetry::trace::{FutureExt, SpanContext, TraceContextExt};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tower::service_fn;
use tracing::field::{Empty, display};
use tracing::{Instrument, Span, info_span};
use tracing_opentelemetry::OpenTelemetrySpanExt;

use super::RouteService;
use super::options::HttpOptions;
use super::routes::{self, PATHS};

/// The header that names a client's trace.
const TRACE_PARENT: &str = "traceparent";

/// The routes that never get a span. Probes, scrapers and the console poll them, so their spans would flood the traces. The console
/// marks its other reads as not sampled, and the default sampler and the `parentbased_*` ones then create no span for them either.
const UNTRACED: [&str; 11] = [
    routes::LIVEZ,
    routes::READYZ,
    routes::READYZ_STRICT,
    routes::READYZ_REDIS,
    routes::METRICS,
    routes::STATUS,
    routes::CLUSTER,
    routes::CLUSTER_EVENTS,
    routes::LATENCY,
    routes::PENDING,
    routes::WRITES,
];

/// Decides which requests get a span, and makes it.
#[derive(Debug)]
pub(crate) struct Tracing {
    pub(crate) sampler: RequestSampler,
    /// `http` or `https`.
    pub(crate) scheme: &'static str,
}

impl Tracing {
    /// Returns the span of a request. It continues the client's trace if there is one.
    fn span(&self, request: &Request, parent: Option<Context>) -> Span {
        let method = known_method(request.method());
        let route = routes::route(request.uri().path()).map(|index| PATHS[index]);
        let name = [method.unwrap_or("HTTP"), route.unwrap_or_default()].join(" ");
        // The span omits keys and the query string. They may be private, and more people can see the traces than the store.
        let path = if route == Some(routes::KEY) { routes::KEY } else { request.uri().path() };
        let span = info_span!(
            "request",
            otel.name = name.trim_end(),
            otel.kind = "server",
            otel.status_code = Empty,
            http.request.method = method.unwrap_or("_OTHER"),
            http.request.method_original = method.is_none().then(|| request.method().as_str()),
            http.response.status_code = Empty,
            http.route = route,
            url.path = path,
            url.scheme = self.scheme,
            error.type = Empty,
            causeway.dot = Empty,
            causeway.key = Empty,
        );
        if let Some(parent) = parent {
            // `set_parent` fails if nothing collects spans, and the parent is then not needed.
            let _ = span.set_parent(parent);
        }
        span
    }
}

/// Puts a span around the requests that are sampled. The others pass unchanged.
pub(crate) fn traced<B: 'static>(mut inner: impl RouteService<B>, tracing: Arc<Tracing>) -> impl RouteService<B> {
    service_fn(move |request: Request| {
        if routes::route(request.uri().path()).is_some_and(|route| UNTRACED.contains(&PATHS[route])) {
            return Either::Left(inner.call(request));
        }
        let parent = remote_context(request.headers());
        let is_write = matches!(*request.method(), Method::PATCH | Method::PUT | Method::DELETE);
        let is_write_after_pause = is_write && request.extensions().get::<AfterPause>().is_some();
        if tracing.sampler.is_sampled(parent.as_ref(), is_write_after_pause, Instant::now()) {
            let span = tracing.span(&request, parent);
            let answered = span.in_scope(|| inner.call(request)).inspect_ok(record_status);
            return Either::Right(answered.instrument(span).boxed());
        }
        match parent {
            // The request gets no span here, but a write that it makes must still carry the client's trace context.
            Some(parent) => Either::Right(inner.call(request).with_context(parent).boxed()),
            None => Either::Left(inner.call(request)),
        }
    })
}

fn record_status<B>(response: &Response<B>) {
    let status = response.status();
    let span = Span::current();
    span.record("http.response.status_code", i64::from(status.as_u16()));
    if status.is_server_error() {
        span.record("error.type", status.as_str());
        span.record("otel.status_code", "ERROR");
    }
}

/// Returns the trace context for a write: the request's span, or the client's span if the request has none.
pub(crate) fn of_write(headers: &HeaderMap) -> Option<TraceContext> {
    let span = current().or_else(|| Some(remote_context(headers)?.span().span_context().clone()))?;
    Some(trace_context(&span))
}

/// Records the dot of the request's write in its span.
pub(crate) fn record_dot(dot: Dot) {
    Span::current().record("causeway.dot", display(dot));
}

/// Records the first key of the request in its span, if the operator has allowed that.
pub(crate) fn record_key(options: &HttpOptions, key: Option<&str>) {
    if let Some(key) = key.filter(|_| options.traces_keys) {
        requests::record_key(&Span::current(), key.as_bytes());
    }
}

/// Returns the id of the current request's trace, if it has one.
pub(crate) fn trace_id() -> Option<String> {
    current().map(|span| span.trace_id().to_string())
}

fn current() -> Option<SpanContext> {
    Some(Context::map_current(|context| context.span().span_context().clone())).filter(SpanContext::is_valid)
}

/// Returns the client's span, if the headers name one.
fn remote_context(headers: &HeaderMap) -> Option<Context> {
    if !headers.contains_key(TRACE_PARENT) {
        return None;
    }
    let context = TraceContextPropagator::new().extract_with_context(&Context::new(), &HeaderCarrier(headers));
    context.has_active_span().then_some(context)
}

struct HeaderCarrier<'a>(&'a HeaderMap);

impl Extractor for HeaderCarrier<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.to_str().ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(|name| name.as_str()).collect()
    }
}

fn known_method(method: &Method) -> Option<&'static str> {
    const KNOWN: [&str; 9] = ["GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH"];
    KNOWN.into_iter().find(|known| method == known)
}
