//! The configuration has four layers: defaults, file, environment, command line. Each overrides the ones before it.
//!
//! [`load`] returns one [`Config`]. `main` splits it into small option structs for the components of the node.
//! [`load`] reports every problem, not only the first. Each problem names the setting as the user wrote it, the value,
//! and what was expected. Parsing is strict: `007` is not 7, and an unknown name is an error.

mod changes;
mod layers;
mod memory;
mod parse;
mod peers;
mod problem;
mod protection;
mod redis;
mod settings;
mod shards;
mod system_memory;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use causeway_net::security::auth::{Secrets, Tokens};
use causeway_net::security::secrets::TlsFiles;
use causeway_net::security::tls::TlsMaterial;
use causeway_net::shards::Sharding;
use causeway_protocol::causality::NodeId;
use causeway_protocol::format::op::MAX_KEY_BYTES;
use causeway_protocol::format::role::OrderedSettings;
use causeway_protocol::types::EventFlags;
pub use changes::ConfigWatch;
use ipnet::IpNet;
pub use layers::ConfigSources;
use layers::MergedValues;
pub use memory::Memory;
pub(crate) use peers::MAX_MEMBERS;
pub use peers::PeerAddress;
pub(crate) use problem::nearest;
pub use problem::{ConfigProblem, ConfigProblems};
pub(crate) use redis::CACHE_BYTES;
pub use redis::SentinelAliases;
pub(crate) use settings::{SETTINGS, Setting};
pub(crate) use shards::{SHARDS_KEY, parse_shard};
pub(crate) use system_memory::usable_bytes;

#[derive(Clone, Debug)]
pub struct Config {
    pub node: NodeId,
    pub cluster: String,
    /// The other configured nodes, in the list's order.
    pub peers: Vec<PeerAddress>,
    /// This node's own URL in the setting `peers`.
    pub own_url: String,
    /// Nodes that were permanently removed from the cluster.
    pub removed: BTreeSet<NodeId>,
    /// The address at which this node serves clients.
    pub listen: SocketAddr,
    /// The address at which this node speaks the Redis protocol, if it does.
    pub redis_listen: Option<SocketAddr>,
    /// The host and the port by which clients reach the Redis port.
    pub redis_advertise: Option<(String, u16)>,
    /// `None` if no database is ordered.
    pub ordered: Option<OrderedSettings>,
    /// Whether the user has set `redis_ordered` explicitly, even if to `none`.
    pub has_ordered_setting: bool,
    pub kinds: redis::DatabaseKinds,
    /// `None` if the cluster is not a shard.
    pub sharding: Option<Arc<Sharding>>,
    /// The limit for the keys and values of all cache databases.
    pub redis_cache_max_bytes: u64,
    /// The address of the Sentinel port, if there is one. At that port, the node acts only as a Redis Sentinel.
    pub sentinel_listen: Option<SocketAddr>,
    /// The host and the port by which clients reach the Sentinel port.
    pub sentinel_advertise: Option<(String, u16)>,
    pub sentinel_aliases: SentinelAliases,
    /// The keyspace notifications that are enabled at startup.
    pub event_flags: EventFlags,
    pub peer_listen: PeerListen,
    pub data_dir: PathBuf,
    /// Whether the node stops when its configuration file has changed.
    pub stops_on_change: bool,
    pub telemetry: TelemetrySettings,
    pub console_url: Option<String>,
    pub memory: Memory,
    pub limits: Limits,
    pub replication: Replication,
    pub waiting: AdmissionBounds,
    /// Whether a read of a key with several siblings returns the one with the latest timestamp, instead of the one that reached
    /// this node last.
    pub shows_newest: bool,
    /// How long a client's connection may be idle, in milliseconds.
    pub keep_alive_ms: u64,
    pub findings: FindingSettings,
    /// How many connections each HTTP listener may have.
    pub max_connections: usize,
    pub redis_max_connections: usize,
    /// The size limit for the data that one Redis command writes, and for its reply.
    pub max_result_bytes: usize,
    pub max_script_ms: u64,
    pub max_script_bytes: usize,
    /// How many bytes the bodies of all requests in progress may have together.
    pub max_bodies_bytes: usize,
    /// How many bytes of large responses may wait for clients to read them.
    pub max_answers_bytes: usize,
    /// How many bytes subscriptions and unread messages may take.
    pub max_pubsub_bytes: usize,
    pub disk: DiskSettings,
    /// The file with the cluster's secrets, and its content at the start.
    pub secrets: Option<(PathBuf, Secrets)>,
    /// The file with the clients' tokens, and its content at the start.
    pub tokens: Option<(PathBuf, Tokens)>,
    /// Whether a token needs the scope `admin` to flush a database, unless that database is a cache.
    pub flush_needs_admin: bool,
    pub allows_anonymous: bool,
    /// The configured files for TLS, and their content at the start.
    pub tls: (TlsFiles, Arc<TlsMaterial>),
    /// Host names that this node accepts in requests, in addition to those that every node accepts.
    pub hosts: Vec<String>,
    /// Problems that do not prevent the start; `main` logs them.
    pub warnings: Vec<String>,
}

impl Config {
    /// Returns the settings that should be equal at all nodes: some limits, and the shard map. The keys are the names of their
    /// environment variables.
    pub fn shared_settings(&self) -> BTreeMap<String, String> {
        let mut limits = vec![
            ("max_key_bytes", self.limits.key_bytes),
            ("max_value_bytes", self.limits.value_bytes),
            ("max_request_bytes", self.limits.request_bytes),
            ("max_result_bytes", self.max_result_bytes),
            ("max_entries", self.limits.entries),
            ("max_siblings", self.limits.siblings),
            ("expiry_wait_ms", self.replication.expiry_wait_ms as usize),
        ];
        if !self.kinds.caches.is_empty() {
            limits.push(("redis_cache_max_bytes", self.redis_cache_max_bytes as usize));
        }
        let map = self.sharding.iter().map(|sharding| (SHARDS_KEY, sharding.map.to_string()));
        let settings = limits.into_iter().map(|(key, value)| (key, value.to_string())).chain(map);
        settings.map(|(key, value)| (layers::variable(key), value)).collect()
    }

    /// Returns the size of the memory pool: how many bytes all requests, replies and ops in flight may use together.
    pub fn memory_pool_bytes(&self) -> usize {
        self.memory.memory_pool_bytes(
            self.limits,
            self.max_result_bytes,
            self.max_bodies_bytes + self.max_answers_bytes,
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogStyle {
    Short,
    Pretty,
    Json,
}

#[derive(Clone, Debug)]
pub struct TelemetrySettings {
    /// The log filter, such as `info` or `causeway=debug,warn`.
    pub log: String,
    pub log_style: LogStyle,
    /// The address of a page that shows a trace; `{trace_id}` in it stands for the trace's id.
    pub traces_url: Option<String>,
    /// Whether the span of a request names its first key.
    pub traces_keys: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct DiskSettings {
    /// The disk reserve: if fewer bytes of the disk are free, the node rejects writes. 0 disables this.
    pub min_free_bytes: u64,
    /// About how many bytes the log may take on disk.
    pub max_log_bytes: u64,
    pub compresses_tables: bool,
    /// The memory for all read caches of the storage. Cache databases have a separate limit, `redis_cache_max_bytes`.
    pub cache_bytes: u64,
    /// Whether the node always uses the read pool for reads of files, and not only after it has measured slow reads.
    pub slow_reads: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct FindingSettings {
    /// How long `GET /findings` lists an *incident* after it last happened. An incident is a finding about past events, for example
    /// that a queue element was delivered to two consumers.
    pub incident_ms: u64,
    /// If the continuous backup is older than this, the node reports a finding. `None` if no backup is expected.
    pub backup_max_age_ms: Option<u64>,
}

/// Where this node serves peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerListen {
    /// At the same address as clients.
    WithClients,
    /// At a separate address.
    Address {
        address: SocketAddr,
        /// If set, the node drops connections whose local address is outside this subnet.
        subnet: Option<IpNet>,
    },
    /// At the addresses that a host name resolves to. The node listens on all interfaces, but drops each connection that arrives at
    /// another local address. This keeps peers on one network, even if the node's address in that network changes.
    Name { host: String, port: u16 },
}

impl fmt::Display for PeerListen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WithClients => f.write_str("with the clients"),
            Self::Address { address, subnet: None } => address.fmt(f),
            Self::Address { address, subnet: Some(subnet) } => write!(f, "{address} in {subnet}"),
            Self::Name { host, port } => write!(f, "{host}:{port}"),
        }
    }
}

/// Limits for client requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The longest key.
    pub key_bytes: usize,
    /// The longest value.
    pub value_bytes: usize,
    /// The longest request body.
    pub request_bytes: usize,
    /// How many keys one HTTP request may name.
    pub entries: usize,
    /// How many siblings a key may have after a write with a causal context.
    pub siblings: usize,
}

/// Limits for requests that wait for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AdmissionBounds {
    /// How many writes and pushes may wait at once.
    pub requests: usize,
    /// How many bytes of keys and values the waiting requests may have together.
    pub bytes: usize,
    /// If all writes wait for the disk longer than this many milliseconds, the node lowers the number of writes that may wait.
    pub ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replication {
    /// If a peer has received no ops of a third node for this long, this node forwards those ops to the peer.
    pub forward_after_ms: u64,
    pub expiry_wait_ms: u64,
    /// How often this node asks an idle peer which ops it has.
    pub digest_interval_ms: u64,
    /// How many ops the delivery buffer may hold. That buffer has the received ops that wait for their dependencies.
    pub delivery_buffer_ops: usize,
    /// The memory limit for the received ops that wait for their dependencies.
    pub delivery_buffer_bytes: usize,
    /// How many bytes per second a state transfer may send to one peer; 0: no limit.
    pub state_bytes_per_second: u64,
    pub compresses: bool,
    /// A peer's message is dropped if it is older than this when it arrives.
    pub max_message_age_ms: u64,
}

/// Reads and checks the whole configuration, including the file that `CAUSEWAY_CONFIG` names.
pub fn load(input: &ConfigSources) -> Result<Config, ConfigProblems> {
    let mut values = MergedValues::collect(input);
    let config = take_config(&mut values, input);
    values.finish(config)
}

fn port_for_peers(peer_listen: &PeerListen, listen: Option<SocketAddr>) -> Option<u16> {
    match peer_listen {
        PeerListen::Address { address, .. } => Some(address.port()),
        PeerListen::Name { port, .. } => Some(*port),
        PeerListen::WithClients => listen.map(|address| address.port()),
    }
}

fn take_data_dir(values: &mut MergedValues, node: Option<NodeId>) -> Option<PathBuf> {
    values.optional_text("data_dir", parse::path)?.or(node.map(|node| default_data_dir(node.0)))
}

fn take_config(values: &mut MergedValues, input: &ConfigSources) -> Option<Config> {
    let node = values.number("node_id", 0..=u32::MAX.into()).map(|id| NodeId(id as u32));
    let cluster = values.text("cluster", parse::name);
    let listen = take_listen(values);
    let data_dir = take_data_dir(values, node);
    let kinds = redis::take_kinds(values, data_dir.as_deref());
    let (redis_listen, redis_advertise) = redis::take_addresses(values);
    let (sentinel_listen, sentinel_advertise) =
        redis::take_sentinel_addresses(values, redis_advertise.as_ref()).unzip();
    let peer_listen = take_peer_listen(values);
    let own_port = peer_listen.as_ref().and_then(|peer_listen| port_for_peers(peer_listen, listen));
    let tls = protection::take_tls(values);
    let protection = protection::take(values);
    if let (Some(protection), Some(tls)) = (&protection, &tls) {
        protection.check(values, listen, redis_listen, sentinel_listen, peer_listen.as_ref(), tls);
    }
    let peers = peers::take(values, node, own_port, tls.as_ref());
    let removed = peers::take_removed(values, node, peers.as_deref());
    let hosts = peers::take_hosts(values, node, peer_listen.as_ref());
    let memory = Memory::take(values, input.memory);
    let limits = take_limits(values, memory);
    Some(Config {
        telemetry: take_telemetry(values, input),
        console_url: values.optional_text("console_url", |url| Ok(url.to_owned())).flatten(),
        memory,
        limits,
        replication: take_replication(values, memory),
        waiting: take_waiting(values, memory),
        stops_on_change: values.switch("stop_on_change").unwrap_or_default(),
        shows_newest: values.text("resolve", parse::resolve).unwrap_or_default(),
        findings: take_findings(values),
        keep_alive_ms: values.limit("keep_alive_ms", 1_000..=3_600_000),
        max_connections: values.limit("max_connections", 16..=1_000_000) as usize,
        redis_listen,
        redis_advertise,
        ordered: redis::take_ordered(values, node, redis_listen.is_some(), peers.as_deref(), kinds),
        has_ordered_setting: !values.is_default("redis_ordered"),
        kinds,
        sharding: shards::take(values, cluster.as_deref()).map(Arc::new),
        redis_cache_max_bytes: values.limit("redis_cache_max_bytes", CACHE_BYTES),
        sentinel_listen,
        sentinel_advertise,
        sentinel_aliases: redis::take_aliases(values).unwrap_or_default(),
        event_flags: take_event_flags(values),
        redis_max_connections: values.limit("redis_max_connections", 16..=1_000_000) as usize,
        max_result_bytes: memory.result_bytes(values, limits.request_bytes),
        max_script_ms: values.limit("max_script_ms", 10..=60_000),
        max_script_bytes: memory.limit(values, "max_script_bytes", 1 << 20..=1 << 30),
        max_bodies_bytes: memory.share(values, "max_bodies_bytes", 1 << 20..=1 << 36),
        max_answers_bytes: memory.share(values, "max_answers_bytes", 1 << 20..=1 << 36),
        max_pubsub_bytes: memory.share(values, "max_pubsub_bytes", 1 << 20..=1 << 36),
        disk: take_disk(values, memory),
        own_url: peers::own_url(values, node, own_port, tls.as_ref()).unwrap_or_default(),
        warnings: std::mem::take(&mut values.warnings),
        // Read every setting before the first `?`, so that the user sees all problems at once.
        node: node?,
        cluster: cluster?,
        peers: peers?,
        removed: removed?,
        listen: listen?,
        peer_listen: peer_listen?,
        data_dir: data_dir?,
        secrets: protection.as_ref()?.secrets.clone(),
        flush_needs_admin: protection.as_ref()?.flush_needs_admin,
        allows_anonymous: protection.as_ref()?.allows_anonymous,
        tokens: protection?.tokens,
        tls: tls?,
        hosts: hosts?,
    })
}

/// Reads only the settings that a health check needs: the address for clients, and the path of the certificate.
pub(crate) fn load_own(input: &ConfigSources) -> Result<(SocketAddr, Option<PathBuf>), ConfigProblems> {
    let mut values = MergedValues::collect(input);
    let listen = take_listen(&mut values);
    let certificate = values.optional_text("tls_cert_file", parse::path);
    values.finish(listen.zip(certificate))
}

fn default_data_dir(node: u32) -> PathBuf {
    PathBuf::from("causeway-data").join(node.to_string())
}

/// The settings that say where a node's data directory is, and to which node and cluster it belongs.
#[derive(Default)]
pub(crate) struct DirectorySettings {
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) node_id: Option<u32>,
    pub(crate) cluster: Option<String>,
}

/// Reads only the settings that a restore needs.
pub(crate) fn load_directory(input: &ConfigSources) -> Result<DirectorySettings, ConfigProblems> {
    if input.file().is_none() {
        let cluster = input.variable("CAUSEWAY_CLUSTER").map(|name| name.to_string_lossy().trim().to_owned());
        return Ok(DirectorySettings { cluster, ..DirectorySettings::default() });
    }
    let mut values = MergedValues::collect(input);
    let node_id = values.optional_limit("node_id", 0..=u32::MAX.into()).map(|id| id as u32);
    let data_dir = values.optional_text("data_dir", parse::path).flatten().or(node_id.map(default_data_dir));
    let cluster = values.optional_text("cluster", parse::name).flatten().filter(|_| !values.is_default("cluster"));
    values.finish(Some(DirectorySettings { data_dir, node_id, cluster }))
}

fn take_listen(values: &mut MergedValues) -> Option<SocketAddr> {
    let parse = if values.has_arguments { parse::port_argument } else { parse::address };
    values.text("listen", parse)
}

fn take_peer_listen(values: &mut MergedValues) -> Option<PeerListen> {
    let listen = values.optional_text("peer_listen", parse::peer_listen)?;
    let subnet = values.optional_text("peer_subnet", parse::subnet)?;
    match (listen.unwrap_or(PeerListen::WithClients), subnet) {
        (listen, None) => Some(listen),
        (PeerListen::Address { address, .. }, subnet) => Some(PeerListen::Address { address, subnet }),
        (PeerListen::WithClients | PeerListen::Name { .. }, Some(_)) => {
            values.invalid("peer_subnet", "that CAUSEWAY_PEER_LISTEN is set too, to ADDRESS:PORT")
        }
    }
}

fn take_telemetry(values: &mut MergedValues, input: &ConfigSources) -> TelemetrySettings {
    let default_style = if input.terminal { LogStyle::Pretty } else { LogStyle::Json };
    TelemetrySettings {
        log: values.text("log", |filter| Ok(filter.to_owned())).unwrap_or_default(),
        log_style: values.optional_text("log_format", parse::log_format).flatten().unwrap_or(default_style),
        traces_keys: take_trace_keys(values, input),
        traces_url: values.optional_text("traces_url", parse::traces_url).flatten(),
    }
}

/// Reads `trace_keys`: whether the trace span of a request includes the request's first key.
///
/// The setting is a boolean, or the URL of a trace collector. A URL means "true, but only if spans go to this collector and the
/// node has no tokens". docker-compose.yml uses the URL form, so that keys stay out of the spans if a user chooses another
/// collector. A boolean can't do that, because Compose 1.29 has no conditional expressions.
fn take_trace_keys(values: &mut MergedValues, input: &ConfigSources) -> bool {
    let Some(url) = values.peek_text("trace_keys").filter(|text| text.contains("://")) else {
        return values.switch("trace_keys").unwrap_or_default();
    };
    let collector =
        input.variable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT").or(input.variable("OTEL_EXPORTER_OTLP_ENDPOINT"));
    collector.is_some_and(|collector| *collector == *url) && values.peek_text("tokens_file").is_none()
}

fn take_findings(values: &mut MergedValues) -> FindingSettings {
    FindingSettings {
        incident_ms: values.limit("incident_ms", 1_000..=604_800_000),
        backup_max_age_ms: values.optional_limit("backup_max_age_ms", 1_000..=31_536_000_000),
    }
}

fn take_event_flags(values: &mut MergedValues) -> EventFlags {
    values.optional_text("redis_notify_keyspace_events", parse::event_flags).flatten().unwrap_or_default()
}

fn take_limits(values: &mut MergedValues, memory: Memory) -> Limits {
    Limits {
        key_bytes: values.limit("max_key_bytes", 1..=MAX_KEY_BYTES as u64) as usize,
        value_bytes: values.limit("max_value_bytes", 1..=32 << 20) as usize,
        request_bytes: values.limit("max_request_bytes", 1 << 10..=128 << 20) as usize,
        entries: memory.limit(values, "max_entries", 1..=4_000_000),
        siblings: values.limit("max_siblings", 1..=10_000) as usize,
    }
}

fn take_disk(values: &mut MergedValues, memory: Memory) -> DiskSettings {
    DiskSettings {
        min_free_bytes: values.limit("min_free_bytes", 0..=1 << 44),
        max_log_bytes: values.limit("log_max_bytes", 4 << 20..=1 << 44),
        compresses_tables: values.switch("table_compression").unwrap_or_default(),
        cache_bytes: memory.spare(values, "cache_bytes", 1 << 20..=1 << 40) as u64,
        slow_reads: values.switch("slow_reads").unwrap_or_default(),
    }
}

fn take_waiting(values: &mut MergedValues, memory: Memory) -> AdmissionBounds {
    AdmissionBounds {
        requests: values.limit("max_waiting", 1..=1_000_000) as usize,
        bytes: memory.limit(values, "max_waiting_bytes", 1 << 20..=1 << 36),
        ms: values.limit("max_waiting_ms", 1..=600_000),
    }
}

fn take_replication(values: &mut MergedValues, memory: Memory) -> Replication {
    Replication {
        forward_after_ms: values.limit("forward_after_ms", 1..=600_000),
        expiry_wait_ms: values.limit("expiry_wait_ms", 1_000..=2_592_000_000),
        digest_interval_ms: values.limit("digest_interval_ms", 10..=600_000),
        max_message_age_ms: values.limit("max_message_age_ms", 1..=86_400_000),
        delivery_buffer_ops: values.limit("max_delivery_buffer_ops", 1..=100_000_000) as usize,
        delivery_buffer_bytes: memory.spare(values, "max_delivery_buffer_bytes", 1 << 20..=1 << 36),
        state_bytes_per_second: values.limit("state_max_bytes_per_second", 0..=1 << 40),
        compresses: values.switch("peer_compression").unwrap_or_default(),
    }
}
