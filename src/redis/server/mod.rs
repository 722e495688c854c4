//! The settings and the state that all connections of a port share. Commands read and change this state, so no module here
//! knows a command: statistics and metrics find one by its index in the command table.

mod cursors;
pub(crate) mod forwarding;
pub(crate) mod metrics;
pub(crate) mod missing;
pub(crate) mod sentinel;
pub(crate) mod slow_log;
pub(crate) mod stats;

use std::sync::Arc;
use std::time::Instant;

use causeway_net::listen::{ListenOptions, ListenerMetrics};
use causeway_net::security::auth::ClientAccess;
use causeway_net::shards::Sharding;
use causeway_node::NodeHandle;
use causeway_observability::sampler::RequestSampler;
use causeway_status::Inspector;
use causeway_util::budget::{Budget, Reservation};

use self::cursors::ScanCursors;
use self::forwarding::Forwarding;
use self::metrics::RedisMetrics;
use self::missing::MissingNames;
use self::sentinel::MasterNames;
use self::slow_log::SlowLog;
use self::stats::ServerStats;
use crate::clients::ClientRegistry;
use crate::clients::monitors::Monitors;
use crate::clients::slow_readers::SlowReaders;
use crate::error;
use crate::limits::RedisLimits;
use crate::limits::memory::ALLOWANCE_BYTES;
use crate::limits::permit::PermitQueues;
use crate::pubsub::Broker;
use crate::scripts::Scripts;
use crate::tracking::TrackingTable;

#[derive(Clone, Debug)]
pub struct RedisOptions {
    pub limits: RedisLimits,
    /// The memory budget for the commands of all clients.
    pub bodies: Arc<Budget>,
    /// The memory budget for the replies to all clients.
    pub answers: Arc<Budget>,
    /// The memory limit for subscriptions and unread messages. Two separate budgets each have half this size: one for the keys of
    /// `CLIENT TRACKING`, and one for unread invalidations and `MONITOR` lines.
    pub pubsub_bytes: usize,
    /// The port that `INFO` names.
    pub port: u16,
    /// Whether the port speaks TLS.
    pub tls: bool,
    /// Whether the port acts only as a Sentinel. It then serves no keys, and delivers only the pub/sub messages that the node
    /// itself publishes.
    pub only_sentinel: bool,
    /// `None` if the cluster is not a shard.
    pub sharding: Option<Arc<Sharding>>,
    pub master_names: MasterNames,
    pub clients: ClientAccess,
    /// Whether only a token with the scope `admin` may empty a database that is no cache.
    pub flush_needs_admin: bool,
    /// Whether a node without tokens accepts any user name in `AUTH`.
    pub allows_anonymous: bool,
    /// Decides which batches get a span. With `None`, no batch gets one.
    pub sampler: Option<RequestSampler>,
    /// Whether the tracing span of a batch includes the name of the batch's first key.
    pub traces_keys: bool,
    pub metrics: Arc<RedisMetrics>,
}

pub(crate) struct ServerState {
    pub(crate) node: NodeHandle,
    pub(crate) inspector: Inspector,
    pub(crate) options: RedisOptions,
    pub(crate) cursors: ScanCursors,
    pub(crate) permits: PermitQueues,
    pub(crate) forwarding: Forwarding,
    pub(crate) slow_log: SlowLog,
    pub(crate) missing: Arc<MissingNames>,
    pub(crate) scripts: Scripts,
    pub(crate) slow_readers: SlowReaders,
    pub(crate) broker: Arc<Broker>,
    pub(crate) tracking: Arc<TrackingTable>,
    pub(crate) monitors: Monitors,
    pub(crate) unread_notices: Arc<Budget>,
    pub(crate) clients: ClientRegistry,
    pub(crate) stats: ServerStats,
    pub(crate) max_connections: usize,
    pub(crate) listener: ListenerMetrics,
    /// A random id in `INFO`, by which monitoring tools notice a restart.
    pub(crate) run_id: u128,
    pub(crate) started: Instant,
}

impl ServerState {
    /// `commands` is the number of rows in the command table.
    pub(crate) fn new(
        node: NodeHandle,
        inspector: Inspector,
        options: RedisOptions,
        listener: &ListenOptions,
        commands: usize,
    ) -> Self {
        let tracking = Arc::new(TrackingTable::new(options.pubsub_bytes / 2));
        let broker = Broker::start(options.pubsub_bytes, tracking.clone(), options.metrics.dropped_subscribers.clone());
        Self {
            forwarding: Forwarding::new(&node),
            permits: PermitQueues::new(node.memory_pool().clone()),
            node,
            inspector,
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
            stats: ServerStats::new(commands),
            max_connections: listener.max_connections,
            listener: listener.metrics.clone(),
            run_id: fastrand::u128(..),
            started: Instant::now(),
        }
    }

    /// Returns the server mode for `INFO` and `HELLO`.
    pub(crate) fn mode(&self) -> &'static str {
        match self.options {
            RedisOptions { only_sentinel: true, .. } => "sentinel",
            RedisOptions { sharding: Some(_), .. } => "cluster",
            _ => "standalone",
        }
    }

    /// Reserves memory that a connection keeps between commands. `purpose` completes the error message "there is no
    /// room …".
    pub(crate) fn reserve(&self, bytes: usize, purpose: &str) -> error::Result<Reservation> {
        let mut reservation = self.options.bodies.new_reservation(ALLOWANCE_BYTES);
        reservation.resize(bytes);
        if !reservation.fits() {
            self.options.metrics.shared.refused_bodies.inc();
            let setting = "CAUSEWAY_MAX_BODIES_BYTES";
            return Err(error::refusal("OOM", format!("there is no memory {purpose} ({setting})")).by_limit(setting));
        }
        Ok(reservation)
    }
}
