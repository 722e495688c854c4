//! The ports of a node: binds them, and gives each its protocol and its limits. This module belongs to the binary, like `main`.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use causeway_cli::config::{Config, PeerListen};
use causeway_http::HttpOptions;
use causeway_http::console;
use causeway_net::listen::{self, ExpressThread, ListenOptions, ListenerEnd, LocalFilter, Workers};
use causeway_net::security::guard::PeerGuard;
use causeway_net::security::tls::ActiveTls;
use causeway_node::NodeHandle;
use causeway_observability::metrics::watches::{LimitWatch, LimitWorker};
use causeway_observability::requests::RequestMetrics;
use causeway_observability::usage;
use causeway_redis::scripts::ScriptLimits;
use causeway_redis::{MasterNames, RedisLimits, RedisMetrics, RedisOptions, RedisServer};
use causeway_status::{Inspector, ProcessUsage};
use causeway_util::background::{Worker, watched};
use causeway_util::budget::Budget;
use futures_util::FutureExt;
use prometheus::Registry;
use rustix::net::sockopt;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::warn;

use super::options::max_op_bytes;
use super::{REQUESTS_GRACE, REVISION, StartError};

pub(super) struct Listeners {
    clients: TcpListener,
    redis: Option<TcpListener>,
    sentinel: Option<TcpListener>,
    /// `None` if peers use the port of the clients.
    peers: Option<(TcpListener, Option<LocalFilter>)>,
}

pub(super) async fn bind(config: &Config) -> Result<Listeners, StartError> {
    let clients = bind_to(config.listen).await?;
    let peers = match &config.peer_listen {
        PeerListen::WithClients => None,
        PeerListen::Address { address, subnet } => Some((bind_to(*address).await?, subnet.map(LocalFilter::Subnet))),
        PeerListen::Name { host, port } => {
            // Listens on all addresses of IPv6 and IPv4, or of IPv4 alone if there is no IPv6.
            let listener = match bind_to((Ipv6Addr::UNSPECIFIED, *port).into()).await {
                Ok(listener) => listener,
                Err(_) => bind_to((Ipv4Addr::UNSPECIFIED, *port).into()).await?,
            };
            Some((listener, Some(LocalFilter::name(host))))
        }
    };
    let redis = bind_with_keepalive(config.redis_listen).await?;
    let sentinel = bind_with_keepalive(config.sentinel_listen).await?;
    Ok(Listeners { clients, redis, sentinel, peers })
}

async fn bind_to(address: SocketAddr) -> Result<TcpListener, StartError> {
    TcpListener::bind(address).await.map_err(|source| StartError::Listen { address, source })
}

/// Connections of the Redis protocol may be idle indefinitely, so TCP keepalive must detect those whose client has vanished.
async fn bind_with_keepalive(address: Option<SocketAddr>) -> Result<Option<TcpListener>, StartError> {
    const IDLE: Duration = Duration::from_secs(300);
    let Some(address) = address else { return Ok(None) };
    let listener = bind_to(address).await?;
    // Accepted connections inherit both options.
    sockopt::set_socket_keepalive(&listener, true)
        .and_then(|()| sockopt::set_tcp_keepidle(&listener, IDLE))
        .map_err(|error| StartError::Listen { address, source: error.into() })?;
    Ok(Some(listener))
}

pub(super) type ListenerTask = JoinHandle<ListenerEnd>;

/// The running components of a node that its listeners use.
pub(super) struct ServerComponents<'a> {
    pub(super) inspector: &'a Inspector,
    pub(super) registry: &'a Registry,
    pub(super) api: HttpOptions,
    /// `None` without a Redis port.
    pub(super) redis: Option<Arc<RedisMetrics>>,
    pub(super) guard: PeerGuard,
    pub(super) tls: ActiveTls,
    pub(super) stop: &'a watch::Sender<bool>,
    pub(super) workers: &'a Arc<Workers>,
}

pub(super) fn serve(
    config: &Config,
    listeners: Listeners,
    components: ServerComponents,
    roles: Option<&ExpressThread>,
) -> Vec<ListenerTask> {
    let ServerComponents { inspector, registry, mut api, redis, guard, tls, stop, workers } = components;
    let node = inspector.node();
    let [[bodies, redis_bodies], [answers, redis_answers]] = port_budgets(config, node, &api);
    api.bodies = bodies;
    api.answers = answers;
    let mut limits = request_limits(inspector.clone(), api.metrics.shared().clone());
    measure_usage(config, inspector, &api, redis.clone());
    let redis = redis.map(|metrics| redis_options(config, &api, redis_bodies, redis_answers, metrics));
    let all_wanted = wanted_connections(config, &listeners);
    let http_connections = max_connections(config.max_connections, all_wanted);
    api.limits.watchers = api.limits.watchers.max(http_connections / 2);
    let mut clients = causeway_http::router(node.clone(), inspector.clone(), api).merge(console::router());
    let peers = causeway_replication::router(node.clone(), inspector.clone(), guard, max_op_bytes(config));
    let mut options = |whose: &'static str, tls, max_connections| {
        let options = ListenOptions { tls, max_connections, ..listen_options(config, registry, workers, whose) };
        limits.push(connection_limit(whose, options.metrics.clone()));
        options
    };
    let shutdown = || {
        let mut stopping = stop.subscribe();
        // An error means that the sender was dropped. That is a stop, too.
        async move { drop(stopping.wait_for(|stop| *stop).await) }
    };
    let mut servers = Vec::new();
    // A dedicated thread serves the peers' calls for Raft and for the choice of the Sentinel primary. It gets its connections from
    // the port that peers use: the peer port if there is one, and otherwise the clients' HTTP port.
    let mut express = roles.cloned();
    match listeners.peers {
        None => clients = clients.merge(peers),
        Some((listener, only_local)) => {
            let options = ListenOptions {
                only_local,
                express: express.take(),
                ..options("peers", tls.peers(), http_connections)
            };
            servers
                .push(tokio::spawn(watched("the port for peers", listen::serve(listener, peers, options, shutdown()))));
        }
    }
    if let Some((listener, redis)) = listeners.redis.zip(redis) {
        let connections = max_connections(config.redis_max_connections, all_wanted);
        if let Some((listener, address)) = listeners.sentinel.zip(config.sentinel_listen) {
            let options = options("sentinel", tls.clients(), connections);
            let sentinel = RedisOptions { port: address.port(), only_sentinel: true, ..redis.clone() };
            let server = RedisServer::new(node.clone(), inspector.clone(), sentinel, &options);
            tokio::spawn(watched("the announcer of the Sentinel port", server.clone().keep_announcing()));
            let serving = listen::serve_protocol(listener, server, options, shutdown());
            servers.push(tokio::spawn(watched("the Sentinel port", serving)));
        }
        let options = options("redis", tls.clients(), connections);
        node.events().set_flags(config.event_flags, |_| true);
        node.events().start_announcing_expired();
        let server = RedisServer::new(node.clone(), inspector.clone(), redis, &options);
        tokio::spawn(watched("the announcer of the Redis port", server.clone().keep_announcing()));
        // The port serves only once the keys are counted, so that a client's first `INFO` has the counts.
        let serving = listen::serve_protocol(listener, server, options, shutdown());
        servers.push(tokio::spawn(watched("the Redis port", node.key_counter().clone().start().then(|()| serving))));
    }
    let options = ListenOptions { express, ..options("clients", tls.clients(), http_connections) };
    servers
        .push(tokio::spawn(watched("the HTTP port", listen::serve(listeners.clients, clients, options, shutdown()))));
    LimitWorker::new(limits, inspector.clone()).spawn();
    servers
}

fn listen_options(config: &Config, registry: &Registry, workers: &Arc<Workers>, whose: &'static str) -> ListenOptions {
    ListenOptions {
        idle_timeout: Duration::from_millis(config.keep_alive_ms),
        stop_grace: REQUESTS_GRACE,
        workers: Some(workers.clone()),
        metrics: listen::ListenerMetrics::register(registry, whose),
        ..ListenOptions::default()
    }
}

/// Tells the inspector how to measure the process's requests and memory for node reports. The number of requests is the sum of
/// existing metric counters, so requests need no extra counter.
fn measure_usage(config: &Config, inspector: &Inspector, api: &HttpOptions, redis: Option<Arc<RedisMetrics>>) {
    let http = api.metrics.clone();
    let max_memory_bytes = config.memory.0;
    inspector.measure_usage_with(move || ProcessUsage {
        requests: http.requests_for_keys() + redis.as_ref().map_or(0, |redis| redis.calls()),
        memory_bytes: usage::status().resident_bytes,
        max_memory_bytes,
    });
}

/// Returns two pairs of budgets: one pair for request bodies, and one for responses. A pair has a budget for the HTTP port and one
/// for the Redis port, which share one limit. If both ports are open, neither may use more than seven eighths of that limit. Each
/// port's budget for bodies is large enough for the largest request.
fn port_budgets(config: &Config, node: &NodeHandle, api: &HttpOptions) -> [[Arc<Budget>; 2]; 2] {
    [(config.max_bodies_bytes, api.limits.largest_request_bytes()), (config.max_answers_bytes, 0)].map(
        |(limit, least)| {
            let reserve = if config.redis_listen.is_some() { limit / 8 } else { 0 };
            node.memory_pool().shared_budgets(limit.max(least + reserve), reserve)
        },
    )
}

/// Open files reserved for the data, for connections to peers, and for connections that are being rejected.
const OTHER_FILES: u64 = 512;

/// Returns the sum of the configured connections of all listeners.
fn wanted_connections(config: &Config, listeners: &Listeners) -> usize {
    let http_ports = 1 + usize::from(listeners.peers.is_some());
    let redis_ports = usize::from(listeners.redis.is_some()) + usize::from(listeners.sentinel.is_some());
    config.max_connections * http_ports + config.redis_max_connections * redis_ports
}

/// Returns how many connections a listener may have: the configured number, or its share if this process may not open
/// enough files for all listeners.
fn max_connections(wanted: usize, all_wanted: usize) -> usize {
    let files = listen::raise_open_files();
    let possible =
        usize::try_from(files.saturating_sub(OTHER_FILES)).unwrap_or(usize::MAX).min(all_wanted) * wanted / all_wanted;
    if possible < wanted {
        warn!("this process may open only {files} files: {possible} connections may be open at once, not {wanted}");
    }
    // Allow a few connections even if the limit on open files leaves none: a node that may run out of files is better than one that
    // rejects everybody.
    wanted.min(possible.max(16))
}

fn request_limits(inspector: Inspector, requests: RequestMetrics) -> Vec<LimitWatch> {
    vec![
        LimitWatch {
            what: "bytes of responses are unread, or requests for many keys are in progress",
            refused: Box::new(move || requests.refused_answers.get()),
        },
        LimitWatch {
            what: "requests wait for the disk",
            refused: Box::new(move || inspector.status().refused_requests),
        },
        LimitWatch {
            what: "bytes of requests are in memory",
            refused: Box::new(move || requests.refused_bodies.get()),
        },
    ]
}

fn connection_limit(whose: &'static str, connections: listen::ListenerMetrics) -> LimitWatch {
    let what = match whose {
        "peers" => "connections of peers are open",
        "redis" => "connections of the Redis protocol are open",
        "sentinel" => "connections of the Sentinel port are open",
        _ => "connections are open",
    };
    LimitWatch { what, refused: Box::new(move || connections.refused_connections()) }
}

pub(super) fn http_options(config: &Config) -> HttpOptions {
    let limits = causeway_http::HttpLimits {
        key_bytes: config.limits.key_bytes,
        value_bytes: config.limits.value_bytes,
        request_bytes: config.limits.request_bytes,
        entries: config.limits.entries,
        ..causeway_http::HttpLimits::default()
    };
    let hosts = causeway_http::AllowedHosts::new(config.hosts.iter().map(String::as_str));
    let traces_url = config.telemetry.traces_url.clone();
    let resolve = if config.shows_newest { causeway_http::Resolve::Newest } else { causeway_http::Resolve::Arrival };
    HttpOptions {
        limits,
        hosts,
        resolve,
        traces_url,
        traces_keys: config.telemetry.traces_keys,
        flush_needs_admin: config.flush_needs_admin,
        sharding: config.sharding.clone(),
        revision: REVISION,
        ..HttpOptions::default()
    }
}

fn redis_options(
    config: &Config,
    api: &HttpOptions,
    bodies: Arc<Budget>,
    answers: Arc<Budget>,
    metrics: Arc<RedisMetrics>,
) -> RedisOptions {
    let causeway_http::HttpLimits { key_bytes, value_bytes, request_bytes, entries, .. } = api.limits;
    let result_bytes = config.max_result_bytes;
    let scripts =
        ScriptLimits { time: Duration::from_millis(config.max_script_ms), memory_bytes: config.max_script_bytes };
    RedisOptions {
        limits: RedisLimits { key_bytes, value_bytes, request_bytes, entries, result_bytes, scripts },
        bodies,
        answers,
        pubsub_bytes: config.max_pubsub_bytes,
        port: config.redis_listen.map_or(0, |address| address.port()),
        tls: api.tls,
        only_sentinel: false,
        sharding: config.sharding.clone(),
        master_names: MasterNames::with_aliases(
            &config.sentinel_aliases.nearest,
            &config.sentinel_aliases.primary,
            &config.sentinel_aliases.local,
        ),
        clients: api.clients.clone(),
        flush_needs_admin: config.flush_needs_admin,
        allows_anonymous: config.allows_anonymous,
        sampler: api.sampler.clone(),
        traces_keys: config.telemetry.traces_keys,
        metrics,
    }
}
