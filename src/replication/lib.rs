//! The transport between peers: sends and receives ops and other calls over HTTP/1.1.
//!
//! [`router`] serves the calls that peers make. `POST /replication/v1/push` ([`CALL`]) takes ops, `POST /replication/v1/state`
//! ([`TRANSFER_CALL`]) takes chunks of a state transfer, `POST /replication/v1/facts` ([`REPORT_CALL`]) returns the node report,
//! `POST /replication/v1/group` ([`GROUP_CALL`]) takes the calls of the consensus group, and `POST /replication/v1/role`
//! ([`ROLE_CALL`]) returns the role report. If the cluster has a secret, calls are signed ([`causeway_net::security::auth`]), and
//! `POST /replication/v1/hello` ([`HELLO_CALL`]) returns the challenge that signatures need. [`spawn`] starts a sender for each
//! peer. A sender executes the replica's *orders*, each of which asks for one push or chunk. It has several in flight on a
//! high-latency link, and reports the outcome of each. docs/internals/protocol.md describes the messages.
//!
//! Promises: every order is followed by exactly one `answered`, `chunk_answered` or `send_failed`, in bounded time however the
//! network behaves. A connection that failed is never used again, and the next connection resolves the host name again. Ops are
//! sent only to the peer's own address. Memory is bounded on both sides. This crate must not decide what to send or when to
//! retry: the replica does.

mod calls;
mod compression;
mod connection;
mod failure;
mod freeze;
mod group;
mod peer_check;
mod receiver;
mod reports;
mod resolver;
mod roles;
mod sender;
mod state_transfer;
#[cfg(test)]
mod tests;
mod traffic;
mod transport;

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use causeway_net::security::auth::SharedKeyring;
pub use causeway_net::security::guard::HELLO_CALL;
use causeway_net::security::tls::ActiveTls;
use causeway_node::{Observer, RunningNode};
use causeway_protocol::replica::LinkId;
use causeway_status::Inspector;
use causeway_storage::BatchLimit;
use causeway_util::background::watched;
use group::GroupCalls;
pub use receiver::router;
use sender::Sender;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use transport::Transport;

/// The path of the call that carries ops.
pub const CALL: &str = "/replication/v1/push";

/// The path of the call that carries a chunk of a state transfer.
pub const TRANSFER_CALL: &str = "/replication/v1/state";

/// The path of the call that asks for a node report.
pub const REPORT_CALL: &str = "/replication/v1/facts";

/// The path of the call that asks for a *role report*, from which the nodes decide which one is the primary for Sentinel clients.
pub const ROLE_CALL: &str = "/replication/v1/role";

/// The text that marks a connection for the Raft group, or for the calls that choose the primary for Sentinel clients. It is in the
/// connection's first packet, so that the peer can serve the connection on another thread than its clients.
pub const ROLE_MARK: &str = "causeway-roles";

/// The path of the calls between the members of the consensus group.
pub const GROUP_CALL: &str = "/replication/v1/group";

/// How pushes and state transfers are sent.
#[derive(Clone, Debug)]
pub struct SenderOptions {
    /// How long a push may make no progress: the connection accepts no more of its bytes, and no response arrives.
    pub progress_timeout: Duration,
    /// How long a state transfer may make no progress. It counts as progress if the peer reports that it is still processing a
    /// chunk. An open transfer keeps ops in the log. Without this limit, a peer that answers but accepts no chunk would make the
    /// log grow for ever.
    pub stuck_timeout: Duration,
    /// How long an unused connection is kept. The peer must keep it longer, or it could close the connection just as a request is sent.
    pub idle_timeout: Duration,
    /// The size limit of one push, or of one chunk of a state transfer. After a request has stalled, the sender uses smaller ones
    /// until they succeed.
    pub batch: BatchLimit,
    /// The rate limit, in bytes per second, of a state transfer to one peer; `None`: no limit.
    pub state_bytes_per_second: Option<NonZeroU64>,
    /// Whether large pushes and chunks may be compressed.
    pub compresses: bool,
    /// The secrets that sign requests.
    pub keys: SharedKeyring,
    /// The certificates for `https://`: the trusted CAs, and this node's client certificate.
    pub tls: ActiveTls,
    /// The runtime on which the node runs its Raft group, and polls its peers to choose the primary for Sentinel clients. `None`:
    /// the runtime of the senders.
    pub role_runtime: Option<Handle>,
}

impl Default for SenderOptions {
    fn default() -> Self {
        Self {
            progress_timeout: Duration::from_secs(2),
            stuck_timeout: Duration::from_secs(120),
            idle_timeout: Duration::from_secs(30),
            batch: BatchLimit { ops: 4096, bytes: 1 << 20 },
            state_bytes_per_second: NonZeroU64::new(64 << 20),
            compresses: true,
            keys: SharedKeyring::default(),
            tls: ActiveTls::default(),
            role_runtime: None,
        }
    }
}

/// Starts a sender for each peer on the current runtime. Takes the queues of the replica's requests to send (*orders*) from `node`,
/// and the queues of report requests from `inspector`. `urls` (`http://HOST:PORT`, or `https`) are in the configured order. If the
/// node takes part in the choice of the primary, another task polls each peer for its role report. A sender ends when its node
/// stops; dropping the returned set ends all tasks at once.
pub fn spawn(
    urls: &[String],
    node: &mut RunningNode,
    inspector: &Inspector,
    observer: Arc<dyn Observer>,
    options: SenderOptions,
) -> JoinSet<()> {
    let handle = &node.handle;
    let transport = |url: &str| Transport::of(handle, url, &options);
    let mut senders = JoinSet::new();
    senders.spawn(watched("the refresh of node reports", reports::refresh_regularly(inspector.clone())));
    if let Some(check) = peer_check::begin(inspector) {
        senders.spawn(watched("the comparison with the peers of a new node", check));
    }
    for (url, report_requests) in urls.iter().zip(inspector.take_report_requests()) {
        let asking = reports::ask(report_requests, transport(url));
        senders.spawn(watched(format!("the task for node reports of {url}"), asking));
    }
    let role_runtime = options.role_runtime.clone().unwrap_or_else(Handle::current);
    if handle.ordering().settings().is_some() {
        let node = handle.clone();
        let calls = GroupCalls::new(handle.clone(), options.clone(), role_runtime.clone());
        let ordering = async move { node.ordering().keep_ordering(Arc::new(calls)).await };
        senders.spawn_on(watched("the group of the ordered databases", ordering), &role_runtime);
    }
    for (index, (url, orders)) in urls.iter().zip(node.orders.drain(..)).enumerate() {
        if handle.roles().report().takes_part() {
            let asking = roles::keep_asking(LinkId(index), transport(url).marking(ROLE_MARK), handle.clone());
            let asking = watched(format!("the task for role reports of {url}"), asking);
            senders.spawn_on(asking, &role_runtime);
        }
        let sender = Sender::new(LinkId(index), transport(url), handle.clone(), observer.clone());
        senders.spawn(watched(format!("the sender to {url}"), sender.run(orders)));
    }
    senders
}
