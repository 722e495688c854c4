//! All settings, with their defaults and descriptions.

use super::layers::variable;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Setting {
    /// The key in the file. The key `node_id` has the variable `CAUSEWAY_NODE_ID`.
    pub(crate) key: &'static str,
    /// The value if neither the file, the environment nor the command line sets one.
    pub(crate) default: Option<&'static str>,
    /// The description in `causeway settings`.
    pub(crate) about: &'static str,
}

impl Setting {
    pub(crate) fn variable(&self) -> String {
        variable(self.key)
    }
}

pub(crate) const SETTINGS: &[Setting] = &[
    setting("node_id", None, "Id of this node, a whole number"),
    setting("cluster", Some("causeway"), "Name of the cluster; nodes with another name are rejected"),
    setting("peers", None, "All nodes, including this one: 0=http://node0.replication:7000,1=http://... (or https://)"),
    setting("removed", None, "Comma-separated ids of permanently removed nodes; their writes are rejected"),
    setting("listen", Some("127.0.0.1:8000"), "Address and port for clients"),
    setting("redis_listen", None, "Address and port for clients of the Redis protocol [default: none]"),
    setting(
        "redis_advertise",
        None,
        "HOST:PORT by which clients reach the Redis port; turns on the Sentinel name primary",
    ),
    setting(
        "redis_cache",
        None,
        "Databases that evict keys and don't wait for the disk: such as 1 or 1,2 [default: none]",
    ),
    setting(
        "redis_cache_max_bytes",
        Some("1073741824"),
        "Limit for the keys and values of all cache databases together",
    ),
    setting(
        "redis_sessions",
        None,
        "Databases in which a delete wins against concurrent writes, for sessions: such as 3 or 3,4 [default: none]",
    ),
    setting(
        "redis_ordered",
        None,
        "Databases whose writes run at the primary: all, none, or such as 0,2 [default: all]",
    ),
    setting("redis_ordered_majority", Some("0"), "1: these writes require a quorum, and are rejected without one"),
    setting(
        "redis_shards",
        None,
        "All shards, for clients of Redis Cluster: one=localhost:7001/0-8191,two=localhost:7002/8192-16383 [default: none]",
    ),
    setting("sentinel_names", None, "More names for Sentinel clients, such as mymaster=primary,cache=nearest"),
    setting("sentinel_listen", None, "Address and port for a Redis Sentinel without data commands [default: none]"),
    setting("sentinel_advertise", None, "HOST:PORT by which clients reach it [default: the Redis host, with its port]"),
    setting(
        "redis_notify_keyspace_events",
        None,
        "Keyspace notifications, as Redis's flags, such as KEA [default: none]",
    ),
    setting("peer_listen", None, "Address or name, and port, for other nodes [default: the clients' port]"),
    setting("peer_subnet", None, "Accept peers only at local addresses in this range, such as 172.31.0.0/16"),
    setting(
        "secret_file",
        None,
        "File with the cluster's secrets, one per line: the first one signs, all are accepted; reloaded when it changes",
    ),
    setting(
        "tokens_file",
        None,
        "File with the clients' tokens, NAME SCOPES PREFIXES HASH per line: each client needs a token; reloaded when it changes",
    ),
    setting(
        "flush_needs_admin",
        Some("0"),
        "1: only a token with the scope admin may flush a database that is not a cache",
    ),
    setting("tls_cert_file", None, "PEM file with this node's certificate chain; all its ports use TLS"),
    setting("tls_key_file", None, "PEM file with the certificate's key, without a password"),
    setting("tls_ca_file", None, "PEM file with the CA certificates that this node trusts for peers"),
    setting(
        "hosts",
        None,
        "More host names of this node, separated by commas; .edge allows all names that end in it, * any name",
    ),
    setting("insecure", Some("0"), "1: accept connections from other machines even without a secret"),
    setting("allow_anonymous", Some("0"), "1: accept clients from other machines without a token"),
    setting("data_dir", None, "Directory for the data [default: ./causeway-data/ID]"),
    setting(
        "stop_on_change",
        Some("0"),
        "1: stop when the file of CAUSEWAY_CONFIG has changed and is valid, so that a supervisor restarts the node",
    ),
    setting("log", Some("info,lsm_tree=warn"), "Filter for log lines, such as causeway=debug,warn"),
    setting("log_format", None, "short, pretty or json [default: pretty on a terminal]"),
    setting("incident_ms", Some("900000"), "How long an incident, such as a duplicate delivery, remains a finding"),
    setting(
        "backup_max_age_ms",
        None,
        "A continuous backup that is older than this, or unknown, is a finding [default: none]",
    ),
    setting("console_url", None, "URL at which users reach this node's console, for the log"),
    setting(
        "traces_url",
        None,
        "URL for links to traces in the console and in responses, with {trace_id} as a placeholder",
    ),
    setting(
        "trace_keys",
        Some("0"),
        "1: the span of a request names its first key; a collector's URL: only while spans go there",
    ),
    setting(
        "memory_bytes",
        None,
        "Memory that the node may use; the defaults of its caches and budgets scale with it [default: the container's limit, or 1Gi; at most what its parent groups and the host have]",
    ),
    setting("max_key_bytes", Some("8192"), "Maximum size of a key"),
    setting("max_value_bytes", Some("8388608"), "Maximum size of a value"),
    setting(
        "max_request_bytes",
        Some("16777216"),
        "Maximum size of a request body, Redis command or transaction, at most 134217728",
    ),
    setting(
        "max_result_bytes",
        None,
        "Maximum size of the write or reply of a Redis command, transaction or script; by default 83886080, or five times a raised request limit",
    ),
    setting(
        "resolve",
        Some("arrival"),
        "The value that a plain read shows if there are several: arrival (the last to arrive here) or newest",
    ),
    setting(
        "keep_alive_ms",
        Some("120000"),
        "How long a client's connection may be idle; must be longer than in load balancers and connection pools",
    ),
    setting("max_connections", Some("4096"), "Maximum open connections on each HTTP port"),
    setting("redis_max_connections", Some("10240"), "Maximum open connections on the Redis port"),
    setting("max_script_ms", Some("5000"), "Time limit of a Lua script; other writes wait for it"),
    setting("max_script_bytes", Some("100663296"), "Memory limit of a Lua script"),
    setting(
        "min_free_bytes",
        Some("1073741824"),
        "Disk reserve: with less free space, clients can only delete; 0: none",
    ),
    setting(
        "log_max_bytes",
        Some("1073741824"),
        "Approximate size limit of the op log; a node that lacks older writes gets a state transfer",
    ),
    setting(
        "cache_bytes",
        Some("201326592"),
        "Memory for caches: 5/9 for frequently read keys and the versions of written keys, 3/9 for blocks on disk, 1/9 for elements",
    ),
    setting("table_compression", Some("1"), "0: don't begin to compress tables, so that release 0.8.0 can open them"),
    setting(
        "slow_reads",
        Some("0"),
        "1: use the pool for slow reads of files always, and not only after reads were slow",
    ),
    // The remaining settings are for tuning. Few deployments need them.
    setting("max_entries", Some("250000"), "Maximum number of entries in a write"),
    setting("max_siblings", Some("64"), "Maximum siblings of a key after a write with a context"),
    setting("max_waiting", Some("4096"), "Maximum number of requests that may wait for the disk"),
    setting("max_waiting_bytes", Some("67108864"), "Maximum bytes of keys and values that may wait for the disk"),
    setting("max_waiting_ms", Some("250"), "While all writes wait longer than this for the disk, only 64 may wait"),
    setting("max_bodies_bytes", Some("100663296"), "Memory limit for all HTTP bodies and Redis commands in progress"),
    setting(
        "max_answers_bytes",
        Some("67108864"),
        "Memory limit for large responses that HTTP and Redis clients have not read yet",
    ),
    setting(
        "max_pubsub_bytes",
        Some("33554432"),
        "Memory limit for subscriptions and for pub/sub messages that subscribers have not read",
    ),
    setting("state_max_bytes_per_second", Some("67108864"), "Bandwidth limit of each state transfer; 0: none"),
    setting("peer_compression", Some("1"), "0: this node never compresses what it sends to its peers"),
    setting(
        "max_message_age_ms",
        Some("60000"),
        "A pub/sub message from another node is dropped if it arrives later than this",
    ),
    setting(
        "expiry_wait_ms",
        Some("600000"),
        "When disk space is low, how long the removal of expired values waits for an unreachable member",
    ),
    setting("forward_after_ms", Some("500"), "Delay before forwarding a third node's writes that a peer lacks"),
    setting(
        "digest_interval_ms",
        Some("500"),
        "Interval at which idle peers are asked what they have; longer with more than eight peers",
    ),
    setting("max_delivery_buffer_ops", Some("65536"), "Maximum received writes that wait for their dependencies"),
    setting("max_delivery_buffer_bytes", Some("67108864"), "Memory limit for writes that wait for their dependencies"),
];

const fn setting(key: &'static str, default: Option<&'static str>, about: &'static str) -> Setting {
    Setting { key, default, about }
}
