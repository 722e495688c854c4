//! The metrics of the client API.
//!
//! Each label has a fixed set of values, so clients can't create new series. Counting a request takes no lock and allocates
//! nothing, except for the first request with a given combination of labels.
//!
//! The histogram of request durations excludes invalid HTTP, rejected connections, the requests of peers, and the files of the
//! console.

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

/// Why access control rejects requests.
const ACCESS_DENIED: [Kind; 4] = [Kind::WrongHost, Kind::CrossOrigin, Kind::NotAuthenticated, Kind::NotAllowed];

/// The metrics of one node's client API. Cheap to clone.
#[derive(Clone, Debug)]
pub struct HttpMetrics(Arc<RequestCounts>);

#[derive(Debug)]
struct RequestCounts {
    registry: Registry,
    requests: HistogramVec,
    /// Caches the histogram of `requests` for each combination of labels, so that a request finds its histogram without a lock.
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
            "How long the client API took to respond, by route, method and status class.",
        );
        let shared = RequestMetrics::register(registry);
        // Creates these series now, so that scrapes show 0 before the first rejection.
        ACCESS_DENIED.iter().for_each(|kind| drop(shared.access_denied.with_label_values(&[kind.slug()])));
        let places = (PATHS.len() + 1) * (METHODS.len() + 1) * CLASSES.len();
        Self(Arc::new(RequestCounts {
            registry: registry.clone(),
            requests: register::histogram_by(registry, requests, &["route", "method", "status"], &SECONDS),
            found: (0..places).map(|_| OnceLock::new()).collect(),
            shared,
        }))
    }

    /// Returns the metrics that the HTTP port shares with the Redis port.
    pub fn shared(&self) -> &RequestMetrics {
        &self.0.shared
    }

    /// Returns how many requests the routes for keys have served. Health checks and monitoring routes don't count.
    pub fn requests_for_keys(&self) -> u64 {
        let by_route = PATHS.iter().zip(self.0.found.chunks((METHODS.len() + 1) * CLASSES.len()));
        let series = by_route.filter(|(path, _)| FOR_KEYS.contains(*path)).flat_map(|(_, series)| series);
        series.filter_map(OnceLock::get).map(Histogram::get_sample_count).sum()
    }

    /// Counts a request that access control rejected.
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

/// The labels of a request, as indexes into `PATHS` and `METHODS`. An index past the end means [`OTHER`].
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

/// Wraps a service, and records the duration of each request when its response is ready. This layer is on the hot path, so it
/// allocates nothing.
pub(crate) fn counted<B: 'static>(mut inner: impl RouteService<B>, metrics: HttpMetrics) -> impl RouteService<B> {
    service_fn(move |request: Request| {
        let asked = RequestLabels::now(&request);
        let metrics = metrics.clone();
        inner.call(request).inspect_ok(move |response| metrics.answered(asked, response.status()))
    })
}
