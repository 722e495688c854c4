//! The Redis protocol, which serves the same keys as HTTP. `docs/redis/overview.md` describes it for users.
//!
//! Each module imports only those above it in this table.
//!
//! | module | content |
//! |---|---|
//! | [`retry`], [`error`] | the reasons why a batch runs again; the errors of commands |
//! | [`limits`] | the limits of time and memory, and the permits that grant more of them |
//! | [`wire`] | RESP: parsing of requests, and encoding of replies |
//! | [`clients`] | the open connections, and their sessions |
//! | [`tracking`], [`pubsub`] | invalidations for client-side caches; pub/sub |
//! | [`scripts`] | the Lua compiler and interpreter |
//! | [`server`] | the state that all connections share, and the announcements to Sentinel clients |
//! | [`commands`] | the command table, and a function for each command |
//! | [`exec`] | admission and execution of batches |
//! | [`socket`] | buffered reads and writes of one connection |
//! | [`forwarding`] | sends the writes of ordered databases to the primary, and receives them there |
//! | [`connection`] | the loop that serves one client |
//!
//! A connection parses the bytes of its socket into *steps*. A step is a command or a whole transaction, and has one reply.
//! Steps that arrived together run as one *batch*, on a [`Keyspace`](causeway_protocol::types::Keyspace) that collects their
//! net effect. A batch that only reads uses a snapshot, and usually finishes in one call. A batch that may write is a transaction
//! of the node, and becomes at most one op. Only waiting is async: parsing, running and encoding are plain functions.
//!
//! The port also answers as a Redis Sentinel, and the node can have a second port that is only a Sentinel. If the cluster is a
//! shard, the port answers as a master of a Redis Cluster, and redirects clients to the owners of other slots.
//!
//! Invariants:
//! - A reply is sent only when all that its command read or wrote is durable, or stored in a cache.
//! - A command writes only to its keyspace and to a copy of its session, so a batch can be refused or run again. The
//!   few other commands (`SCRIPT`, `CLIENT KILL`, …) do no harm if they run twice.
//! - No long read runs on a thread that serves connections, nor on a writer unless its transaction writes.
//! - Memory is bounded ([`limits::memory`]). Load makes a connection wait, but not for long behind [slow readers](clients::slow_readers).
//! - If a reply makes a library send a pipeline again, no write of that pipeline has run (`connection/client_retries.rs`).
//! - This crate does not decide anything about causality.

mod clients;
mod commands;
mod connection;
mod error;
mod exec;
mod forwarding;
mod limits;
mod pubsub;
mod retry;
pub mod scripts;
mod server;
mod socket;
mod tracking;
mod wire;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use causeway_net::listen::{ConnectionRefusal, Endpoints, ListenOptions, WireProtocol};
use causeway_node::NodeHandle;
use causeway_observability::requests::RequestMetrics;
use causeway_status::Inspector;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use prometheus::Registry;
use tokio::io::{AsyncRead, AsyncWrite};

use self::commands::COMMANDS;
pub use self::limits::RedisLimits;
pub use self::server::RedisOptions;
pub use self::server::metrics::RedisMetrics;
pub use self::server::sentinel::MasterNames;
use self::server::{ServerState, sentinel};

impl RedisMetrics {
    pub fn register(registry: &Registry, shared: RequestMetrics) -> Self {
        Self::new(registry, shared, COMMANDS.len())
    }
}

/// Serves the Redis protocol on the connections of a listener. Cheap to clone.
#[derive(Clone)]
pub struct RedisServer(Arc<ServerState>);

impl RedisServer {
    /// `listener` must be the options of the listener that will accept this server's connections.
    pub fn new(node: NodeHandle, inspector: Inspector, options: RedisOptions, listener: &ListenOptions) -> Self {
        let state = Arc::new(ServerState::new(node, inspector, options, listener, COMMANDS.len()));
        if !state.options.only_sentinel {
            state.node.messages().set_sink(state.broker.clone());
            state.node.ordering().set_runner(Arc::<ServerState>::downgrade(&state));
        }
        Self(state)
    }

    /// Notifies Sentinel clients of each change of roles, until the node stops.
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
            // Ignore an error of the connection. It only means that the client is gone or too slow, which is too common to log.
            if client.has_ended() { Poll::Ready(()) } else { serving.poll_unpin(context).map(drop) }
        })
        .await;
    }
}
