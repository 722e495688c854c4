//! The client API. `docs/http-api.md` describes it for users.
//!
//! This module checks each request against all limits, calls the [`NodeHandle`], and answers with text. A refusal is a
//! problem with a stable `type` ([`problem::Kind`] lists them all). The request changed nothing, unless the problem
//! says otherwise.
//!
//! Invariants:
//! - An answer's values and causal context are from one snapshot, taken after the node has reached the requested state.
//! - Unknown parameters, fields and conditions could change the meaning of a request, so they are refused.
//! - Memory is bounded.
//! - This module does not decide anything about causality, know how anything is stored, or talk to peers.

mod access;
mod access_control;
mod answers;
mod backup;
pub mod bodies;
mod body;
mod cluster;
mod conflicts;
mod draining;
mod fingerprint;
mod headers;
mod hosts;
mod json;
mod keys;
mod latency;
mod many;
mod metrics;
mod openapi;
mod paging;
mod pending;
mod problem;
mod query;
mod read;
mod routes;
mod session;
mod set;
mod spans;
mod sse;
mod status;
#[cfg(test)]
mod tests;
mod tokens;
mod view;
mod watch;
mod writes;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::header::X_CONTENT_TYPE_OPTIONS;
use axum::http::{HeaderValue, Method, Uri};
use axum::response::{IntoResponse, Response};
use opentelemetry::Context;
use opentelemetry_sdk::trace::Sampler;
use tokio::sync::{Semaphore, watch as channel};
use tower::ServiceBuilder;
use tower_http::catch_panic::CatchPanicLayer;
use tower_http::set_header::SetResponseHeaderLayer;

pub use hosts::AllowedHosts;
pub use metrics::HttpMetrics;
pub use view::Resolve;

use crate::node::NodeHandle;
use crate::security::auth::ClientAccess;
use answers::AnswerMemory;
use openapi::Document;
use problem::{Kind, Problem};
use tokens::StateTokens;
use watch::WatchedLog;

/// Limits of requests and answers.
#[derive(Clone, Debug)]
pub struct HttpLimits {
    /// Bytes of a key in a write. Reads have no such limit: a longer key may have come from another node.
    pub key_bytes: usize,
    /// Bytes of a value in a write.
    pub value_bytes: usize,
    /// Bytes of a request's body.
    pub request_bytes: usize,
    /// Keys that one request writes or reads.
    pub entries: usize,
    /// Bytes of values in an answer with several values. The first one is always included. The answer names the keys
    /// whose values were left out.
    pub answer_bytes: usize,
    /// Keys on a page of `/keys` or `/conflicts`.
    pub page_keys: usize,
    /// Concurrent watches.
    pub watchers: usize,
    /// Bytes of all request bodies in memory. A body counts from its arrival until its request is processed.
    pub bodies_bytes: usize,
    /// Bytes of all large answers in memory. An answer counts until its client has taken it.
    pub answers_bytes: usize,
}

impl Default for HttpLimits {
    fn default() -> Self {
        Self {
            key_bytes: 1024,
            value_bytes: 1024 * 1024,
            request_bytes: 8 * 1024 * 1024,
            entries: 10_000,
            answer_bytes: 8 * 1024 * 1024,
            page_keys: 1000,
            watchers: 1024,
            bodies_bytes: 96 * 1024 * 1024,
            answers_bytes: 64 * 1024 * 1024,
        }
    }
}

/// Options of the client API.
#[derive(Clone, Debug)]
pub struct HttpOptions {
    pub limits: HttpLimits,
    /// How long a request's body may take to arrive.
    pub body_timeout: Duration,
    /// How long a request waits for a context or for acknowledgements if it does not say.
    pub default_wait: Duration,
    /// The longest wait that a request can ask for. A longer one is cut to this.
    pub max_wait: Duration,
    /// How long a watch waits for a client that reads nothing, before the watch ends.
    pub watch_patience: Duration,
    /// How long a watch may be silent before it sends its cursor.
    pub watch_keep_alive: Duration,
    /// How long a backup waits for a client that reads nothing, before the backup ends.
    pub backup_patience: Duration,
    /// Becomes true when the node is stopping. Streams then end.
    pub stopping: Option<channel::Receiver<bool>>,
    /// The source revision that this program was built from, if known.
    pub revision: Option<&'static str>,
    /// The URL of a trace, for the console. `{trace_id}` in it stands for the trace's id.
    pub traces_url: Option<String>,
    /// Which of several siblings a read shows if the request does not say.
    pub resolve: Resolve,
    /// The host names that the node answers to.
    pub hosts: AllowedHosts,
    /// The tokens that clients need, if any.
    pub clients: ClientAccess,
    /// Decides which requests get a span. Without it, none does.
    pub sampler: Option<Sampler>,
    /// Whether the listener speaks TLS.
    pub tls: bool,
    /// The metrics of the client API, and the registry that `/metrics` shows.
    pub metrics: HttpMetrics,
}

impl Default for HttpOptions {
    fn default() -> Self {
        Self {
            limits: HttpLimits::default(),
            body_timeout: Duration::from_secs(30),
            default_wait: Duration::from_secs(2),
            max_wait: Duration::from_secs(30),
            watch_patience: Duration::from_secs(30),
            watch_keep_alive: Duration::from_secs(15),
            backup_patience: Duration::from_secs(60),
            stopping: None,
            revision: None,
            traces_url: None,
            resolve: Resolve::Arrival,
            hosts: AllowedHosts::default(),
            clients: ClientAccess::default(),
            sampler: None,
            tls: false,
            metrics: HttpMetrics::default(),
        }
    }
}

/// The state that all requests share.
struct App {
    node: NodeHandle,
    options: HttpOptions,
    /// Bytes of request bodies in memory.
    bodies: AtomicUsize,
    answers: AnswerMemory,
    tokens: StateTokens,
    /// Permits for streams of cluster events.
    cluster_watchers: Arc<Semaphore>,
    /// Permits for walks over the whole store.
    walks: Arc<Semaphore>,
    /// Permits for backups.
    backups: Arc<Semaphore>,
    /// Permits for watches.
    watchers: Arc<Semaphore>,
    watched_log: WatchedLog,
    run: watch::RunId,
    document: Document,
}

type SharedApp = State<Arc<App>>;

/// Returns the router of a node's client API.
pub fn app(node: NodeHandle, options: HttpOptions) -> Router {
    let scheme = if options.tls { "https" } else { "http" };
    let tracing = options.sampler.clone().map(|sampler| spans::Tracing { sampler, scheme });
    let metrics = options.metrics.clone();
    let door = access_control::layer(options.hosts.clone(), options.clients.clone(), metrics.clone());
    let state = Arc::new(App {
        document: Document::new(&options, node.members().count),
        node,
        bodies: AtomicUsize::new(0),
        answers: AnswerMemory::new(options.limits.answers_bytes, metrics.clone()),
        tokens: StateTokens::new(),
        cluster_watchers: Arc::new(Semaphore::new(cluster::MAX_WATCHERS)),
        walks: Arc::new(Semaphore::new(fingerprint::MAX_WALKS)),
        backups: Arc::new(Semaphore::new(backup::MAX_BACKUPS)),
        watchers: Arc::new(Semaphore::new(options.limits.watchers)),
        watched_log: WatchedLog::default(),
        run: watch::RunId::new(),
        options,
    });
    let routes = routes::routes().with_state(state).layer(door);
    finish(routes, tracing, metrics)
}

/// Adds the layers that all routes share. Panics become problems inside the request's span, so that it shows them.
fn finish(routes: Router, tracing: Option<spans::Tracing>, metrics: HttpMetrics) -> Router {
    let panics = CatchPanicLayer::custom(|_| {
        tracing::error!("a request hit a bug in this server");
        // The panic's message is on standard error already. It is not for clients.
        Problem::new(Kind::Internal, "the request hit a bug in this server; whether it changed anything is unknown")
            .into_response()
    });
    // Browsers must not run an answer as a script: others choose the keys and values in it, and any page can load it.
    let no_sniff = SetResponseHeaderLayer::overriding(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    // The layers are combined into one, because the router allocates a box per request for each layer.
    let around = ServiceBuilder::new().layer(no_sniff);
    match tracing {
        Some(tracing) => routes.layer(around.layer(metrics::layer(metrics)).layer(spans::layer(tracing)).layer(panics)),
        None => routes.layer(around.layer(metrics::layer(metrics)).layer(panics)),
    }
}

/// Runs `work`, which may read much from the disk, on a blocking thread, as part of the request's trace.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, Problem> + Send + 'static) -> Result<T, Problem> {
    let context = Context::current();
    let traced = move || {
        let _trace = context.attach();
        work()
    };
    tokio::task::spawn_blocking(traced).await.unwrap_or_else(|_| {
        Err(Problem::new(Kind::Internal, "the request hit a bug in this server; it changed nothing"))
    })
}

async fn unknown_path(uri: Uri) -> Problem {
    let detail = format!("there is nothing at '{}'; /openapi.json lists what there is", problem::shown(uri.path()));
    Problem::new(Kind::NotFound, detail)
}

async fn wrong_method(method: Method, uri: Uri) -> Response {
    // The router adds `Allow`.
    let detail = format!("{} does not take {}", uri.path(), problem::shown(method.as_str()));
    Problem::new(Kind::MethodNotAllowed, detail).into_response()
}
