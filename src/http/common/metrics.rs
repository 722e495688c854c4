//! The metrics of the client API.
//!
//! Clients can't choose labels: each has a fixed set of values. To count a request takes no lock and allocates nothing,
//! except for the first one with its labels.
//!
//! The duration of requests leaves out invalid HTTP, refused connections, the requests of peers, and the files of the console.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use axum::extract::Request;
use axum::http::StatusCode;
use causeway_observability::register;
use causeway_observability::requests::{RequestMetrics, SECONDS};
use futures_util::TryFutureExt;
use prometheus::{Histogram, HistogramVec, Opts, Registry};
use tower::service_fn;

use super::RouteService;
use super::problem::Kind;
use super::routes::{FOR_KEYS, PATHS, route};

/// Any other method or path is counted under this name.
const OTHER: &str = "other";
const METHODS: [&str; 6] = ["GET", "PATCH", "POST", "HEAD", "PUT", "DELETE"];
const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

/// Why access control refuses requests.
const ACCESS_DENIED: [Kind; 4] = [Kind::WrongHost, Kind::CrossOrigin, Kind::NotAuthenticated, Kind::NotAllowed];

/// The metrics of one node's client API. Cheap to clone.
#[derive(Clone, Debug)]
pub struct HttpMetrics(Arc<RequestCounts>);

#[derive(Debug)]
struct RequestCounts {
    registry: Registry,
    requests: HistogramVec,
    /// The histograms of `requests` that are in use. A request finds its own here without a lock.
    found: Vec<OnceLock<Histogram>>,
    shared: RequestMetrics,
}

impl Default for HttpMetrics {
    fn default() -> Self {
        Self::register(&Registry::new())
    }
}

impl HttpMetrics {
    /// Registers the metrics. Each node has a registry of its own.
    pub fn register(registry: &Registry) -> Self {
        let requests = Opts::new(
            "causeway_http_request_duration_seconds",
            "How long the client API took to answer, by route, method and class of status.",
        );
        let shared = RequestMetrics::register(registry);
        // These counters exist from the start.
        ACCESS_DENIED.iter().for_each(|kind| drop(shared.access_denied.with_label_values(&[kind.slug()])));
        let places = (PATHS.len() + 1) * (METHODS.len() + 1) * CLASSES.len();
        Self(Arc::new(RequestCounts {
            registry: registry.clone(),
            requests: register::histogram_by(registry, requests, &["route", "method", "status"], &SECONDS),
            found: (0..places).map(|_| OnceLock::new()).collect(),
            shared,
        }))
    }

    /// Returns the metrics that the Redis protocol counts in, too.
    pub fn shared(&self) -> &RequestMetrics {
        &self.0.shared
    }

    /// Returns the number of answers of the routes for keys. Health checks and monitors don't count.
    pub fn requests_for_keys(&self) -> u64 {
        let by_route = PATHS.iter().zip(self.0.found.chunks((METHODS.len() + 1) * CLASSES.len()));
        let series = by_route.filter(|(path, _)| FOR_KEYS.contains(*path)).flat_map(|(_, series)| series);
        series.filter_map(OnceLock::get).map(Histogram::get_sample_count).sum()
    }

    /// Counts a request that access control refused.
    pub(crate) fn access_denied(&self, kind: Kind) {
        self.0.shared.access_denied.with_label_values(&[kind.slug()]).inc();
    }

    fn answered(&self, asked: RequestLabels, status: StatusCode) {
        let class = (usize::from(status.as_u16()) / 100).clamp(1, CLASSES.len()) - 1;
        let place = (asked.route * (METHODS.len() + 1) + asked.method) * CLASSES.len() + class;
        let found = self.0.found[place].get_or_init(|| {
            let route = PATHS.get(asked.route).unwrap_or(&OTHER);
            let method = METHODS.get(asked.method).unwrap_or(&OTHER);
            self.0.requests.with_label_values(&[route, method, &CLASSES[class]])
        });
        found.observe(asked.began.elapsed().as_secs_f64());
    }

    pub(crate) fn registry(&self) -> &Registry {
        &self.0.registry
    }
}

/// The labels of a request, as indexes of `PATHS` and `METHODS`. The index after the last one means any other.
#[derive(Clone, Copy)]
struct RequestLabels {
    began: Instant,
    route: usize,
    method: usize,
}

impl RequestLabels {
    fn now(request: &Request) -> Self {
        let route = route(request.uri().path()).unwrap_or(PATHS.len());
        let method = METHODS.iter().position(|known| request.method() == *known).unwrap_or(METHODS.len());
        Self { began: Instant::now(), route, method }
    }
}

/// Counts each answer when it is ready. Every request passes through this, so it allocates nothing.
pub(crate) fn counted<B: 'static>(mut inner: impl RouteService<B>, metrics: HttpMetrics) -> impl RouteService<B> {
    service_fn(move |request: Request| {
        let asked = RequestLabels::now(&request);
        let metrics = metrics.clone();
        inner.call(request).inspect_ok(move |response| metrics.answered(asked, response.status()))
    })
}
