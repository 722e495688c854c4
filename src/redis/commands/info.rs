//! `INFO`, with the fields of Redis for which the node has a real value. As with `/metrics`, the measurements need the
//! scope `status`. Libraries call it whenever they connect, so it reads nothing from the disk.
//!
//! `blocked_clients` counts the connections in `WAIT`, a blocking pop or a blocking read of a stream. `keyspace_hits` and
//! `keyspace_misses` count the keys that commands read, except in scans, `SINTER` and the like. Of the writes, `GETEX`,
//! `GETDEL` and `GETSET` count. `causeway_boot` and `causeway_peers` have the random ids of this process and of its peers'
//! processes.

use std::fmt::{Display, Write};

use causeway_net::security::auth::Scope;
use causeway_node::NodeHandle;
use causeway_observability::usage::{self, CpuTime};
use causeway_protocol::types::KeyCount;
use causeway_protocol::types::key_name::DATABASES;

use super::{COMMANDS, Call, config, replication, sentinel};
use crate::error::Result;
use crate::pubsub::Topic;
use crate::wire::REDIS_VERSION;
use crate::wire::reply::Reply;

type Section = (&'static str, fn(&Call, &mut InfoText));

/// `INFO` shows this section only if the client names it, or asks for all sections.
const NOT_BY_DEFAULT: &str = "Commandstats";

const SECTIONS: [Section; 11] = [
    ("Server", server),
    ("Clients", clients),
    ("Memory", memory),
    ("Persistence", persistence),
    ("Stats", stats),
    ("Replication", |call, text| {
        replication::info_fields(call).into_iter().for_each(|(name, value)| text.field(name, value));
    }),
    ("CPU", cpu),
    (NOT_BY_DEFAULT, commands),
    ("Errorstats", errors),
    ("Cluster", |call, text| text.field("cluster_enabled", u8::from(call.server.options.sharding.is_some()))),
    ("Keyspace", keyspace),
];

const SENTINEL_SECTIONS: [Section; 4] = [
    ("Server", server),
    ("Clients", clients),
    ("CPU", cpu),
    ("Sentinel", |call, text| {
        sentinel::info_fields(call).into_iter().for_each(|(name, value)| text.field(name, value))
    }),
];

struct InfoText {
    text: String,
    /// Whether the client has the scope `status`.
    shows_status: bool,
}

impl InfoText {
    fn field(&mut self, name: impl Display, value: impl Display) {
        write!(self.text, "{name}:{value}\r\n").expect("writing to memory can't fail");
    }

    /// Adds a field that needs the scope `status`.
    fn status(&mut self, name: impl Display, value: impl Display) {
        if self.shows_status {
            self.field(name, value);
        }
    }

    fn status_bytes(&mut self, name: &str, bytes: Option<u64>) {
        let Some(bytes) = bytes else { return };
        self.status(name, bytes);
        self.status(format_args!("{name}_human"), for_people(bytes));
    }
}

fn for_people(bytes: u64) -> String {
    let (unit, shift) = if bytes < 1 << 30 { ('M', 20) } else { ('G', 30) };
    if bytes == 0 { "0B".to_owned() } else { format!("{:.2}{unit}", bytes as f64 / f64::from(1 << shift)) }
}

pub(super) fn info(call: &mut Call) -> Result<Reply> {
    let is_named = |name: &str| call.args.clone().any(|wanted| wanted.eq_ignore_ascii_case(name.as_bytes()));
    let wants_all = is_named("all") || is_named("everything");
    let wants_default = call.args.len() == 0 || is_named("default");
    let mut info = InfoText { text: String::new(), shows_status: call.session.has(Scope::Status) };
    let sections: &[Section] = if call.server.options.only_sentinel { &SENTINEL_SECTIONS } else { &SECTIONS };
    for &(title, add_fields) in sections {
        if wants_all || (wants_default && title != NOT_BY_DEFAULT) || is_named(title) {
            let gap = if info.text.is_empty() { "" } else { "\r\n" };
            info.text.extend([gap, "# ", title, "\r\n"]);
            add_fields(call, &mut info);
        }
    }
    Ok(Reply::Verbatim(info.text))
}

fn server(Call { server, keys, .. }: &Call, text: &mut InfoText) {
    let uptime = server.started.elapsed().as_secs();
    text.field("redis_version", REDIS_VERSION);
    text.field("redis_mode", server.mode());
    text.field("server_name", "causeway");
    text.field("causeway_version", env!("CARGO_PKG_VERSION"));
    text.field("causeway_node", server.node.members().own);
    membership(&server.node, text);
    let system = rustix::system::uname();
    let os = [system.sysname(), system.release(), system.machine()].map(|word| word.to_string_lossy());
    text.status("os", os.join(" "));
    text.field("arch_bits", usize::BITS);
    text.status("process_id", std::process::id());
    text.field("run_id", format_args!("{:040x}", server.run_id));
    text.field("tcp_port", server.options.port);
    text.field("server_time_usec", keys.now().0 * 1_000);
    text.field("uptime_in_seconds", uptime);
    text.field("uptime_in_days", uptime / (24 * 60 * 60));
}

/// Adds the fields from which `causeway copy` learns whether two nodes belong to the same cluster, which kinds of databases they
/// have, and whether this node may lack writes.
fn membership(node: &NodeHandle, text: &mut InfoText) {
    let links = &node.view().links;
    let peers = links.iter().zip(node.contacts().peer_boots());
    let peers: Vec<_> = peers.map(|(link, boot)| format!("{}={}", or_unknown(link.node), or_unknown(boot))).collect();
    let sync = if node.health().expects_older_writes() {
        "behind"
    } else if !links.is_empty() && links.iter().all(|link| link.unreachable_since.is_some()) {
        "cut-off"
    } else {
        "ok"
    };
    text.field("causeway_cluster", &node.members().cluster);
    text.field(
        "causeway_databases",
        Vec::from_iter((0..DATABASES.len()).map(|number| kind_of(node, number))).join(","),
    );
    text.field("causeway_boot", node.contacts().own_boot());
    text.field("causeway_peers", peers.join(","));
    text.field("causeway_sync", sync);
    text.field("causeway_complete_ms", node.view().horizon.map_or(0, |horizon| horizon.all.0));
}

fn kind_of(node: &NodeHandle, database: usize) -> &'static str {
    if node.caches().configured().has(database) {
        "cache"
    } else if node.view().named_sessions.has(database) {
        "session"
    } else if node.ordering().settings().is_some_and(|ordered| ordered.has(database)) {
        "ordered"
    } else {
        "active-active"
    }
}

fn or_unknown(value: Option<impl Display>) -> String {
    value.map_or_else(|| "?".to_owned(), |value| value.to_string())
}

fn clients(Call { server, .. }: &Call, text: &mut InfoText) {
    let open = server.clients.all();
    text.status("connected_clients", open.len());
    text.field("maxclients", server.max_connections);
    text.status("blocked_clients", open.iter().filter(|entry| entry.activity().is_blocked).count());
    text.status("tracking_clients", server.tracking.counts()[0]);
}

fn memory(call @ Call { server, .. }: &Call, text: &mut InfoText) {
    let process = usage::status();
    // `used_memory` must come first: `redis-cli --stat` takes the first field whose name begins with that text.
    text.status_bytes("used_memory", process.resident_bytes);
    text.status_bytes("used_memory_rss", process.resident_bytes);
    text.status_bytes("used_memory_peak", process.peak_resident_bytes);
    text.status("number_of_cached_scripts", server.scripts.cache.count());
    text.status_bytes("used_memory_scripts", Some(server.scripts.cache.memory_bytes()));
    let (max_bytes, policy) = config::eviction(call);
    text.status_bytes("causeway_cache_size", server.node.caches().report().map(|report| report.bytes));
    text.field("maxmemory", max_bytes);
    text.field("maxmemory_human", for_people(max_bytes));
    text.field("maxmemory_policy", policy);
}

fn persistence(Call { server, .. }: &Call, text: &mut InfoText) {
    text.field("loading", u8::from(server.node.health().is_loading()));
    text.field("async_loading", 0);
    text.field("rdb_bgsave_in_progress", 0);
    text.field("aof_enabled", 1);
    text.field("aof_rewrite_in_progress", 0);
    text.status("aof_last_write_status", if server.node.view().read_only { "err" } else { "ok" });
}

fn stats(Call { server, .. }: &Call, text: &mut InfoText) {
    let stats = &server.stats;
    let metrics = &server.options.metrics;
    text.field("total_connections_received", server.clients.total());
    text.status("total_commands_processed", metrics.calls());
    text.status("total_net_input_bytes", stats.received_bytes.get());
    text.status("total_net_output_bytes", stats.sent_bytes.get());
    text.status("rejected_connections", server.listener.refused_connections());
    text.status("expired_keys", server.node.view().expired_keys);
    text.field("evicted_keys", server.node.caches().report().map_or(0, |report| report.evicted_keys));
    text.status("keyspace_hits", stats.hits.get());
    text.status("keyspace_misses", stats.misses.get());
    for (name, topic) in [
        ("pubsub_channels", Topic::Channel),
        ("pubsub_patterns", Topic::Pattern),
        ("pubsubshard_channels", Topic::ShardChannel),
    ] {
        text.status(name, server.broker.registry().names(topic).len());
    }
    text.status("tracking_total_keys", server.tracking.counts()[1]);
    text.status("total_error_replies", metrics.errors_by_code().values().sum::<u64>());
}

fn cpu(_: &Call, text: &mut InfoText) {
    let Some(CpuTime { user, system }) = usage::cpu_time() else { return };
    for (name, time) in [("used_cpu_sys", system), ("used_cpu_user", user)] {
        text.status(name, format_args!("{:.6}", time.as_secs_f64()));
    }
}

fn commands(Call { server, .. }: &Call, text: &mut InfoText) {
    for spec in COMMANDS.iter() {
        let calls = server.options.metrics.calls_of(spec.index());
        let micros = server.stats.time_of(spec.index()).as_micros();
        if calls > 0 {
            let values = format_args!("calls={calls},usec={micros},usec_per_call={:.2}", micros as f64 / calls as f64);
            text.status(format_args!("cmdstat_{}", spec.name), values);
        }
    }
}

fn errors(Call { server, .. }: &Call, text: &mut InfoText) {
    for (code, count) in server.options.metrics.errors_by_code() {
        text.status(format_args!("errorstat_{code}"), format_args!("count={count}"));
    }
}

/// Adds the section `Keyspace`. A client without the scope `status` sees only the databases in which it may call `DBSIZE`.
fn keyspace(call: &Call, text: &mut InfoText) {
    let may_count = |database: usize| call.session.has(Scope::Read) && call.covers(DATABASES[database]);
    for (database, count) in call.server.node.key_counter().recent().into_iter().flatten().enumerate() {
        let KeyCount { keys, expiring, mean_ttl_ms } = count;
        if keys > 0 && (text.shows_status || may_count(database)) {
            let values = format_args!("keys={keys},expires={expiring},avg_ttl={mean_ttl_ms}");
            text.field(format_args!("db{database}"), values);
        }
    }
}
