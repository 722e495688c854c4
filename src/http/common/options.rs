//! The limits and options of the client API.

use std::sync::Arc;
use std::time::Duration;

use causeway_net::security::auth::ClientAccess;
use causeway_net::shards::Sharding;
use causeway_observability::sampler::RequestSampler;
use causeway_util::budget::Budget;
use tokio::sync::watch;

use super::hosts::AllowedHosts;
use super::metrics::HttpMetrics;
use super::view::Resolve;

/// Limits of requests and responses.
#[derive(Clone, Debug)]
pub struct HttpLimits {
    /// The maximum size of a key in a write. Reads have no such limit, because another node may have written a longer key.
    pub key_bytes: usize,
    /// The maximum size of a value in a write.
    pub value_bytes: usize,
    /// The maximum size of a request body.
    pub request_bytes: usize,
    /// The maximum number of keys that one request writes or reads.
    pub entries: usize,
    /// The maximum total size of the values in a response with several values. The first value is always included. The response
    /// names the keys whose values were left out. A collection over this limit can be read only page by page.
    pub answer_bytes: usize,
    /// The maximum number of keys on a page of `/keys` or `/conflicts`, and of elements on a page of `/elements`.
    pub page_keys: usize,
    /// The maximum number of concurrent watches.
    pub watchers: usize,
}

impl Default for HttpLimits {
    fn default() -> Self {
        Self {
            key_bytes: 8 * 1024,
            value_bytes: 8 * 1024 * 1024,
            request_bytes: 16 * 1024 * 1024,
            entries: 250_000,
            answer_bytes: 8 * 1024 * 1024,
            page_keys: 1000,
            watchers: 1024,
        }
    }
}

#[derive(Clone, Debug)]
pub struct HttpOptions {
    pub limits: HttpLimits,
    /// The memory budget for all request bodies. A body counts from its arrival until its request is processed.
    pub bodies: Arc<Budget>,
    /// The memory budget for all large responses. A response counts until its client has read it.
    pub answers: Arc<Budget>,
    /// How long a request's body may take to arrive.
    pub body_timeout: Duration,
    /// The longest wait that a request can ask for with `Prefer: wait`. A longer wait is reduced to this.
    pub max_wait: Duration,
    /// How long a watch waits for a client that reads nothing, before the watch ends.
    pub watch_timeout: Duration,
    /// How long a watch may be idle before it sends its cursor as a keep-alive.
    pub watch_keep_alive: Duration,
    /// How long a backup waits for a client that reads nothing, before the backup ends.
    pub backup_timeout: Duration,
    /// Becomes true when the node is stopping. Streams then end.
    pub stopping: Option<watch::Receiver<bool>>,
    /// The source revision that this program was built from, if known.
    pub revision: Option<&'static str>,
    /// The URL template for viewing a trace, for the console and for the responses to writes. `{trace_id}` stands for the trace's
    /// id.
    pub traces_url: Option<String>,
    /// Whether the span of a request records the request's first key.
    pub traces_keys: bool,
    /// Which of several siblings a read shows if the request does not say.
    pub resolve: Resolve,
    /// The host names that the node accepts in requests.
    pub hosts: AllowedHosts,
    /// The tokens that clients need, if any.
    pub clients: ClientAccess,
    /// Whether a token needs the scope `admin` to empty a database. Cache databases are exempt.
    pub flush_needs_admin: bool,
    /// The shard map; `None` if the cluster is not a shard.
    pub sharding: Option<Arc<Sharding>>,
    /// Decides which requests get a span. With `None`, no request gets one.
    pub sampler: Option<RequestSampler>,
    /// Whether the listener speaks TLS.
    pub tls: bool,
    /// The metrics of the client API, and the registry that `/metrics` shows.
    pub metrics: HttpMetrics,
}

impl Default for HttpOptions {
    fn default() -> Self {
        Self {
            limits: HttpLimits::default(),
            bodies: Budget::new(96 << 20),
            answers: Budget::new(64 << 20),
            body_timeout: Duration::from_secs(30),
            max_wait: Duration::from_secs(30),
            watch_timeout: Duration::from_secs(30),
            watch_keep_alive: Duration::from_secs(15),
            backup_timeout: Duration::from_secs(60),
            stopping: None,
            revision: None,
            traces_url: None,
            traces_keys: false,
            resolve: Resolve::Arrival,
            hosts: AllowedHosts::default(),
            clients: ClientAccess::default(),
            flush_needs_admin: false,
            sharding: None,
            sampler: None,
            tls: false,
            metrics: HttpMetrics::default(),
        }
    }
}
