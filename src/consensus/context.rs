//! What all parts of the crate share for the life of the process, in a group or not.

use std::collections::BTreeSet;
use std::future::pending;
use std::panic::resume_unwind;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::group::calls::{self, GroupAnswer, GroupRequest};
use causeway_protocol::format::group::reports::GroupStatus;
use causeway_protocol::replica::View;
use causeway_util::budget::Account;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;

use crate::roll_call::HeardPeers;
use crate::{CallFailure, GroupHost, GroupNetwork, WriteRoute};

/// How long a call may make no progress. The receiver holds it for at most [`HOLD`].
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node waits for the ops that a call needs. Then it answers, and the caller tries again.
pub(crate) const HOLD: Duration = Duration::from_secs(1);
/// A contact, an acknowledgement or an applied entry proves something for so long.
pub(crate) const FRESH: Duration = Duration::from_secs(1);

/// The slowest disk that does not count as hung.
const DISK_BYTES_PER_SECOND: f64 = (2 << 20) as f64;
/// More bytes are not encoded or decoded on the group's thread, which must send heartbeats.
const MAX_INLINE_BYTES: usize = 256 << 10;

#[derive(Clone, Debug)]
pub struct GroupOptions {
    pub node: NodeId,
    /// This node's URL. Only members whose own list lacks this node use it.
    pub address: String,
    /// The other configured nodes, in order: the id if it is known, and the URL.
    pub peers: Vec<(Option<NodeId>, String)>,
    pub removed: BTreeSet<NodeId>,
    /// Whether a node that is cut off refuses writes.
    pub needs_majority: bool,
    /// The log keeps the entries of one to two such periods, or of this many bytes each.
    pub log_period: Duration,
    pub log_bytes: usize,
    /// Committed ops claim their memory here.
    pub account: Arc<Account>,
    /// Random bits, new for every start.
    pub seed: u64,
}

impl GroupOptions {
    /// Returns the defaults for a node without peers.
    pub fn new(node: NodeId, seed: u64) -> Self {
        Self {
            node,
            address: String::new(),
            peers: Vec::new(),
            removed: BTreeSet::new(),
            needs_majority: false,
            log_period: Duration::from_secs(30),
            log_bytes: 32 << 20,
            account: Account::unlimited(),
            seed,
        }
    }
}

/// The decisions that the rest of the node follows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupView {
    pub route: WriteRoute,
    pub status: GroupStatus,
    /// Whether the node has voted and caught up since its start, or has found that no primary admits it.
    pub is_ready: bool,
    /// Whether clients should use another node: this one refuses ordered writes, or has been behind its primary for five seconds.
    pub is_unavailable: bool,
}

pub(crate) struct GroupContext {
    pub(crate) options: GroupOptions,
    pub(crate) host: Arc<dyn GroupHost>,
    pub(crate) network: OnceLock<Arc<dyn GroupNetwork>>,
    pub(crate) peers: Mutex<HeardPeers>,
    pub(crate) view: watch::Sender<GroupView>,
    /// Lets the driver decide before its next tick.
    pub(crate) wake: Notify,
    replica: watch::Receiver<Arc<View>>,
    random: Mutex<fastrand::Rng>,
}

impl GroupContext {
    pub(crate) fn new(options: GroupOptions, host: Arc<dyn GroupHost>) -> Self {
        Self {
            peers: Mutex::new(HeardPeers::new(&options)),
            random: Mutex::new(fastrand::Rng::with_seed(options.seed)),
            replica: host.views(),
            network: OnceLock::new(),
            view: watch::Sender::default(),
            wake: Notify::new(),
            options,
            host,
        }
    }

    pub(crate) fn random(&self) -> u64 {
        self.random.lock().u64(..)
    }

    pub(crate) fn route(&self) -> WriteRoute {
        self.view.borrow().route
    }

    /// Returns what the replica has committed.
    pub(crate) fn durable(&self) -> Arc<View> {
        self.replica.borrow().clone()
    }

    /// Waits for a condition on the replica's view; for ever, if the node has ended.
    pub(crate) async fn until_durable(&self, condition: impl Fn(&View) -> bool) {
        if self.replica.clone().wait_for(|view| condition(view)).await.is_err() {
            pending().await
        }
    }

    pub(crate) async fn until_has(&self, ops: &VersionVector) {
        self.until_durable(|view| view.includes(ops)).await;
    }

    /// Waits for a condition on the [synced ops](View::synced_vector), and lets the node sync meanwhile.
    pub(crate) async fn until_synced(&self, condition: impl Fn(&View) -> bool) {
        let holds_or_syncs = |view: &View| {
            let holds = condition(view);
            if !holds && view.synced.is_some() {
                self.host.sync();
            }
            holds
        };
        self.until_durable(holds_or_syncs).await;
    }

    pub(crate) async fn until_on_disk(&self, ops: &VersionVector) {
        self.until_synced(|view| view.ancestry.includes(view.synced_vector(), ops)).await;
    }

    /// Returns the URL of a node by this node's list, or else `fallback`.
    pub(crate) fn url_of<'a>(&'a self, node: NodeId, fallback: &'a str) -> &'a str {
        self.peers.lock().link_to(node).map_or(fallback, |link| &self.options.peers[link.0].1)
    }

    /// Sends a request that has about so many bytes.
    pub(crate) async fn call(
        &self,
        url: &str,
        request: GroupRequest,
        bytes: usize,
        timeout: Duration,
    ) -> Result<GroupAnswer, CallFailure> {
        self.call_encoded(url, encode(request, bytes).await, timeout).await
    }

    pub(crate) async fn call_encoded(
        &self,
        url: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<GroupAnswer, CallFailure> {
        let answer = self.network.get().ok_or(CallFailure::NotDelivered)?.call(url, request, timeout).await?;
        compute(answer.len(), move || calls::decode_answer(&answer)).await.map_err(|_| CallFailure::Unanswered)
    }
}

pub(crate) async fn encode(request: GroupRequest, bytes: usize) -> Bytes {
    compute(bytes, move || calls::encode_request(&request)).await.into()
}

/// Does work on so many bytes, on another thread if they are many.
pub(crate) async fn compute<T: Send + 'static>(bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> T {
    if bytes <= MAX_INLINE_BYTES {
        return work();
    }
    match spawn_blocking(work).await.map_err(|error| error.try_into_panic()) {
        Ok(result) => result,
        Err(Ok(panic)) => resume_unwind(panic),
        // The runtime ends.
        Err(Err(_)) => pending().await,
    }
}

/// Returns how long a node may take to write so many bytes.
pub(crate) fn disk_timeout(bytes: usize) -> Duration {
    CALL_TIMEOUT + Duration::from_secs_f64(bytes as f64 / DISK_BYTES_PER_SECOND)
}
