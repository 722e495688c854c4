//! The Redis protocol: a second way to the same keys. `docs/redis/overview.md` describes it for users.
//!
//! A [`connection`] reads bytes from its [`socket`], and [`framing`] cuts them into requests. The [`pipeline`] looks each
//! up in the table of [`commands`], and queues those between `MULTI` and `EXEC`. Commands that arrived together run as one
//! [`batch`], on a [`Keyspace`](causeway_protocol::types::Keyspace) that collects their net effect. Only waiting is async: parsing, running and
//! encoding are plain functions.
//!
//! A batch that only reads uses a snapshot, and usually finishes in one call. Any other batch first [needs](retry) a resource,
//! which the [`executor`] acquires: a thread, a [`permit`], memory, or the primary. A batch that may write is a transaction of the
//! node. It becomes one op, or joins a [`shared_op`]. [`forwarding`] takes the writes of ordered databases to the primary.
//!
//! Messages travel in ops, too, and reach subscribers through [`pubsub`]. [`tracking`] and [`monitor`] send [`notices`].
//! The port also answers as a Redis Sentinel ([`sentinel`]). The node can have a second port that is only a Sentinel.
//! If the cluster is a shard, the port answers as a master of a Redis Cluster, and sends clients to the owners of other [`slots`].
//!
//! Invariants:
//! - A reply is sent only when all that its command read or wrote is durable, or stored in a cache.
//! - A command writes only to its keyspace and to a copy of its session, so a batch can be refused or run again. The few others
//!   (`SCRIPT`, `CLIENT KILL`, …) do no harm if they run twice.
//! - No long read runs on a thread that serves connections, nor on a writer unless its transaction writes.
//! - Memory is bounded ([`memory`]). Load makes a connection wait, but not for long behind [`slow_readers`].
//! - If a reply makes a library send a pipeline again, no write of that pipeline has run ([`client_retries`]).
//! - This crate does not decide anything about causality.

mod batch;
mod byte_queue;
mod call;
mod client_retries;
mod clients;
mod commands;
mod connection;
mod cursors;
mod element_list;
mod error;
mod executor;
mod forwarding;
mod framing;
mod limits;
mod memory;
mod missing;
mod monitor;
mod notices;
mod numbers;
mod permit;
mod pipeline;
mod plan;
mod pubsub;
mod reply;
mod retry;
pub mod scripts;
mod sentinel;
mod shared_op;
mod slots;
mod slow_log;
mod slow_readers;
mod socket;
mod stats;
mod step_runner;
mod telemetry;
#[cfg(test)]
mod tests;
mod tracking;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use causeway_net::listen::{ConnectionRefusal, Endpoints, ListenOptions, ListenerMetrics, WireProtocol};
use causeway_net::security::auth::ClientAccess;
use causeway_net::shards::Sharding;
use causeway_node::NodeHandle;
use causeway_util::budget::{Budget, Lease};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
pub use limits::RedisLimits;
use opentelemetry_sdk::trace::Sampler;
pub use sentinel::MasterNames;
pub use telemetry::RedisMetrics;
use tokio::io::{AsyncRead, AsyncWrite};

use self::clients::ClientRegistry;
use self::cursors::ScanCursors;
use self::forwarding::Forwarding;
use self::memory::ALLOWANCE_BYTES;
use self::missing::MissingNames;
use self::monitor::Monitors;
use self::permit::PermitQueues;
use self::pubsub::Broker;
use self::scripts::Scripts;
use self::slow_log::SlowLog;
use self::slow_readers::SlowReaders;
use self::stats::ServerStats;
use self::tracking::TrackingTable;

#[derive(Clone, Debug)]
pub struct RedisOptions {
    pub limits: RedisLimits,
    /// The memory budget for the commands of all clients.
    pub bodies: Arc<Budget>,
    /// The memory budget for the replies to all clients.
    pub answers: Arc<Budget>,
    /// The memory limit for subscriptions and unread messages. Tracked keys and unread notices each have a separate budget of
    /// half this size.
    pub pubsub_bytes: usize,
    /// The port that `INFO` names.
    pub port: u16,
    /// Whether the port is only a Sentinel: it has no keys, and no messages but the node's own.
    pub only_sentinel: bool,
    /// `None` if the cluster is no shard.
    pub sharding: Option<Arc<Sharding>>,
    pub master_names: MasterNames,
    pub clients: ClientAccess,
    /// Whether only a token with the scope `admin` may empty a database that is no cache.
    pub flush_needs_admin: bool,
    /// Whether a node without tokens accepts any user name in `AUTH`.
    pub allows_anonymous: bool,
    /// Decides which batches get a span. With `None`, no batch gets one.
    pub sampler: Option<Sampler>,
    /// Whether a span names its first key.
    pub traces_keys: bool,
    pub metrics: Arc<RedisMetrics>,
}

/// Serves the Redis protocol on the connections of a listener. Cheap to clone.
#[derive(Clone)]
pub struct RedisServer(Arc<ServerState>);

struct ServerState {
    node: NodeHandle,
    options: RedisOptions,
    cursors: ScanCursors,
    permits: PermitQueues,
    forwarding: Forwarding,
    slow_log: SlowLog,
    missing: Arc<MissingNames>,
    scripts: Scripts,
    slow_readers: SlowReaders,
    broker: Arc<Broker>,
    tracking: Arc<TrackingTable>,
    monitors: Monitors,
    unread_notices: Arc<Budget>,
    clients: ClientRegistry,
    stats: ServerStats,
    max_connections: usize,
    listener: ListenerMetrics,
    /// A random id in `INFO`, by which monitoring tools notice a restart.
    run_id: u128,
    started: Instant,
}

impl ServerState {
    /// Returns the mode for `INFO` and `HELLO`.
    fn mode(&self) -> &'static str {
        match self.options {
            RedisOptions { only_sentinel: true, .. } => "sentinel",
            RedisOptions { sharding: Some(_), .. } => "cluster",
            _ => "standalone",
        }
    }

    /// Counts memory that a connection keeps between commands. `purpose` completes the error message "there is no room …".
    fn lease(&self, bytes: usize, purpose: &str) -> error::Result<Lease> {
        let mut lease = self.options.bodies.lease(ALLOWANCE_BYTES);
        lease.resize(bytes);
        if !lease.fits() {
            self.options.metrics.shared.refused_bodies.inc();
            let setting = "CAUSEWAY_MAX_BODIES_BYTES";
            return Err(error::refusal("OOM", format!("there is no room {purpose} ({setting})")).by_limit(setting));
        }
        Ok(lease)
    }
}

impl RedisServer {
    /// `listener` must be the options of the listener that will accept this server's connections.
    pub fn new(node: NodeHandle, options: RedisOptions, listener: &ListenOptions) -> Self {
        let tracking = Arc::new(TrackingTable::new(options.pubsub_bytes / 2));
        let broker = Broker::start(options.pubsub_bytes, tracking.clone(), options.metrics.dropped_subscribers.clone());
        let state = Arc::new(ServerState {
            forwarding: Forwarding::new(&node),
            permits: PermitQueues::new(node.account().clone()),
            node,
            slow_readers: SlowReaders::new(options.answers.clone()),
            unread_notices: Budget::new(options.pubsub_bytes / 2),
            options,
            tracking,
            monitors: Monitors::default(),
            cursors: ScanCursors::new(),
            slow_log: SlowLog::new(),
            missing: Arc::default(),
            scripts: Scripts::default(),
            broker,
            clients: ClientRegistry::default(),
            stats: ServerStats::new(),
            max_connections: listener.max_connections,
            listener: listener.metrics.clone(),
            run_id: fastrand::u128(..),
            started: Instant::now(),
        });
        if !state.options.only_sentinel {
            state.node.messages().set_sink(state.broker.clone());
            state.node.ordering().set_runner(Arc::<ServerState>::downgrade(&state));
        }
        Self(state)
    }

    /// Tells Sentinel clients of each change, until the node has ended.
    pub async fn keep_announcing(self) {
        sentinel::keep_announcing(self.0).await;
    }
}

impl WireProtocol for RedisServer {
    fn refusal(why: ConnectionRefusal) -> String {
        match why {
            // Libraries recognize this text.
            ConnectionRefusal::TooMany => "-ERR max number of clients reached\r\n".to_owned(),
            ConnectionRefusal::TlsNeeded => {
                "-ERR this port speaks TLS: use rediss:// or redis-cli --tls\r\n".to_owned()
            }
        }
    }

    async fn serve(
        &self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin + Send,
        endpoints: Endpoints,
        closing: impl Future<Output = ()> + Send,
    ) {
        let registration = self.0.clients.register(endpoints);
        let client = &registration.entry;
        // `FuturesUnordered` polls `closing` only after that future has woken the task, and not for each command.
        let mut closing = FuturesUnordered::from_iter([closing]);
        let mut serving = connection::serve(&self.0, client, &mut stream);
        poll_fn(|context| {
            client.register_task(context);
            if closing.poll_next_unpin(context) == Poll::Ready(Some(())) {
                client.close();
            }
            // An error means that the client is gone or too slow. A log line for each would flood the log.
            if client.has_ended() { Poll::Ready(()) } else { serving.poll_unpin(context).map(drop) }
        })
        .await;
    }
}
