//! The fuzz target `redis`, which needs the server.

use std::future::pending;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use causeway_net::listen::{Endpoints, ListenOptions, WireProtocol};
use causeway_node::{AdmissionLimit, NoObserver, NodeHandle, NodeOptions, RunningNode, start};
use causeway_observability::requests::RequestMetrics;
use causeway_protocol::causality::NodeId;
use causeway_protocol::format::frame;
use causeway_protocol::replica::{ReplicaOptions, Seed};
use causeway_redis::scripts::ScriptLimits;
use causeway_redis::{MasterNames, RedisLimits, RedisMetrics, RedisOptions, RedisServer};
use causeway_status::{Inspector, Recorder, StatusOptions};
use causeway_storage::{DiskStorage, StoreIdentity};
use causeway_util::budget::Budget;
use prometheus::Registry;
use tokio::io::{AsyncRead, AsyncReadExt, join};

pub const WIDE: RedisLimits = RedisLimits {
    key_bytes: 1 << 10,
    value_bytes: 64 << 10,
    request_bytes: 256 << 10,
    entries: 10_000,
    result_bytes: 256 << 10,
    scripts: ScriptLimits { time: Duration::from_millis(20), memory_bytes: 1 << 20 },
};
const NARROW: RedisLimits =
    RedisLimits { key_bytes: 8, value_bytes: 48, request_bytes: 1 << 10, entries: 3, result_bytes: 1 << 10, ..WIDE };

/// The server catches the panic of a command, and answers with an error that has this text.
const PANIC: &str = "hit a bug";

/// The ends of a connection that has no socket.
pub const IN_MEMORY: Endpoints = Endpoints { remote: NOWHERE, local: NOWHERE, descriptor: -1 };
const NOWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// Sends bytes to a new node on one connection. The first byte selects the limits, and where the bytes are split. No
/// command panics, and afterwards another client can delete all keys and write.
pub fn redis(input: &[u8]) {
    let Some((kind, bytes)) = input.split_first() else { return };
    let (first, second) = bytes.split_at(bytes.len() * usize::from(kind >> 1) / 128);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = node(directory.path());
    let server = server(node.handle.clone(), if kind & 1 == 0 { WIDE } else { NARROW });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    let replies = runtime.block_on(exchange(&server, first.chain(second)));
    assert!(!replies.contains(PANIC) || String::from_utf8_lossy(bytes).contains(PANIC), "{replies}");
    assert!(replies.is_empty() || replies.ends_with("\r\n"), "half a reply: {replies}");
    let replies = runtime.block_on(exchange(&server, &b"FLUSHALL\nINCR n\nDBSIZE\n"[..]));
    assert_eq!(replies, "+OK\r\n:1\r\n:1\r\n");
    node.stop();
}

/// Restores a dump, to which this adds the version and the checksum. No command panics, and a restored value can be dumped and restored.
pub fn restore(input: &[u8]) {
    const USES: &str = "COPY k copy\nXINFO STREAM k FULL\nXPENDING k g\nXREADGROUP GROUP g c STREAMS k >\nXAUTOCLAIM k g d 0 0\n\
        XADD k * f v\nXINFO GROUPS k\nZRANGE k 0 -1 WITHSCORES\nLPOP k\nHGETALL k\nSPOP k\nPFCOUNT k\nINCR k\n";
    const AGAIN: &str = "EVAL \"return redis.call('RESTORE', 'again', 0, redis.call('DUMP', 'k'))\" 0\n";
    let payload = frame::seal(1, |bytes| bytes.extend_from_slice(input));
    let head = format!("*4\r\n$7\r\nRESTORE\r\n$1\r\nk\r\n$1\r\n0\r\n${}\r\n", payload.len());
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = node(directory.path());
    let scripts = ScriptLimits { time: Duration::from_secs(600), ..WIDE.scripts };
    let server = server(node.handle.clone(), RedisLimits { result_bytes: 16 << 20, scripts, ..WIDE });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    let ask = |bytes: &[u8]| runtime.block_on(exchange(&server, bytes));
    let reply = ask(&[head.as_bytes(), &payload, b"\r\n"].concat());
    if reply == "+OK\r\n" {
        assert_eq!(ask(AGAIN.as_bytes()), reply);
        let replies = ask(USES.as_bytes());
        assert!(!replies.contains(PANIC) || String::from_utf8_lossy(input).contains(PANIC), "{replies}");
    } else {
        assert_eq!([reply, ask(b"DBSIZE\n")], ["-ERR Bad data format\r\n", ":0\r\n"]);
    }
    node.stop();
}

/// Serves one connection until its bytes end, and returns the replies.
pub async fn exchange(server: &RedisServer, bytes: impl AsyncRead + Unpin + Send) -> String {
    let mut replies = Vec::new();
    server.serve(join(bytes, &mut replies), IN_MEMORY, pending()).await;
    String::from_utf8_lossy(&replies).into_owned()
}

pub fn server(node: NodeHandle, limits: RedisLimits) -> RedisServer {
    server_with(node, limits, Budget::new(1 << 20), Budget::new(1 << 20))
}

pub fn server_with(node: NodeHandle, limits: RedisLimits, bodies: Arc<Budget>, answers: Arc<Budget>) -> RedisServer {
    let registry = Registry::new();
    let metrics = RedisMetrics::register(&registry, RequestMetrics::register(&registry)).into();
    let clients = Default::default();
    let options = RedisOptions {
        limits,
        bodies,
        answers,
        pubsub_bytes: 1 << 20,
        port: 0,
        tls: false,
        only_sentinel: false,
        sharding: None,
        master_names: MasterNames::with_aliases(&[], &[], &[]),
        clients,
        flush_needs_admin: false,
        allows_anonymous: false,
        sampler: None,
        traces_keys: false,
        metrics,
    };
    let inspector = Inspector::new(node.clone(), Recorder::new(StatusOptions::default()));
    RedisServer::new(node, inspector, options, &ListenOptions::default())
}

fn node(directory: &Path) -> RunningNode {
    let identity = StoreIdentity { cluster: "fuzz".to_owned(), node: NodeId(0) };
    let (storage, recovered) = DiskStorage::open(directory, &identity).expect("an empty directory");
    let replica = ReplicaOptions::new("fuzz", NodeId(0), Vec::new());
    let admission = AdmissionLimit { requests: 16, bytes: 64 << 20, wait: Duration::from_secs(20) };
    let options = NodeOptions::new(replica, Seed { boot: 1, random: 2 }, admission);
    start(options, Arc::new(storage), recovered, Arc::new(NoObserver)).expect("two threads")
}
