//! The state that all components of the crate share for the life of the process, whether or not the node is in a group.

use std::future::pending;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::calls::{self, GroupAnswer, GroupCall, GroupRequest, RelayCall};
use causeway_protocol::replica::View;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;

use crate::host::{CallFailure, GroupHost, GroupNetwork};
use crate::options::GroupOptions;
use crate::paths::CallPath;
use crate::reports::HeardPeers;
use crate::view::{GroupView, WriteRoute};

/// The timeout for a call that makes no progress. It exceeds [`DEPENDENCY_TIMEOUT`], for which the receiver may delay its
/// response.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node waits for the ops on which a call depends. After this timeout the node responds, and the caller retries.
pub(crate) const DEPENDENCY_TIMEOUT: Duration = Duration::from_secs(1);
/// How long an event counts as recent, such as a call from the primary, an acknowledgement, or the application of an entry.
pub(crate) const FRESH: Duration = Duration::from_secs(1);

/// The write rate that timeouts assume for a disk. A disk that writes more slowly counts as hung.
const DISK_BYTES_PER_SECOND: f64 = (2 << 20) as f64;
/// Larger messages are encoded and decoded on another thread, because the group's thread must send heartbeats.
const MAX_INLINE_BYTES: usize = 256 << 10;

pub(crate) struct GroupContext {
    pub(crate) options: GroupOptions,
    pub(crate) host: Arc<dyn GroupHost>,
    pub(crate) network: OnceLock<Arc<dyn GroupNetwork>>,
    pub(crate) peers: Mutex<HeardPeers>,
    pub(crate) view: watch::Sender<GroupView>,
    /// Wakes the [driver](crate::driver) before its next tick is due.
    pub(crate) wake: Notify,
    /// Whether this node, as a new primary, must wait before it proposes entries, because it still lacks some writes that
    /// [ran without a quorum](crate::rules::side).
    pub(crate) awaits_side: watch::Sender<bool>,
    /// Whether this node has relayed a call since the *driver*, the task that makes its decisions about the group, last ran.
    pub(crate) has_relayed: AtomicBool,
    /// Whether this node may still lack ops that it [showed before a crash](crate::recovery).
    pub(crate) is_recovering: watch::Sender<bool>,
    is_suspended: AtomicBool,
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
            awaits_side: watch::Sender::new(false),
            has_relayed: AtomicBool::new(false),
            is_recovering: watch::Sender::new(false),
            is_suspended: AtomicBool::new(true),
            options,
            host,
        }
    }

    pub(crate) fn random(&self) -> u64 {
        self.random.lock().u64(..)
    }

    /// Whether this node takes no part in a group. That is so if the node is removed from the cluster, or gives way to a
    /// [second group](crate::rules::rivalry). A node is also suspended just after its start, until the peers have had time to
    /// report a removal or a second group.
    pub(crate) fn is_suspended(&self) -> bool {
        self.is_suspended.load(Ordering::Relaxed)
    }

    pub(crate) fn set_suspended(&self, is_suspended: bool) {
        self.is_suspended.store(is_suspended, Ordering::Relaxed);
    }

    /// Whether this node may exchange the group's calls with `node`: this node is not [suspended](Self::is_suspended), and `node`
    /// is not removed from the cluster.
    pub(crate) fn talks_to(&self, node: NodeId) -> bool {
        !self.is_suspended() && !self.options.removed.contains(&node)
    }

    pub(crate) fn route(&self) -> WriteRoute {
        self.view.borrow().route
    }

    /// Returns the replica's view as of its last commit.
    pub(crate) fn replica_view(&self) -> Arc<View> {
        self.replica.borrow().clone()
    }

    /// Waits until the replica's view meets `condition`. Never returns if the node stops first.
    pub(crate) async fn until_view(&self, condition: impl Fn(&View) -> bool) {
        if self.replica.clone().wait_for(|view| condition(view)).await.is_err() {
            pending().await
        }
    }

    pub(crate) async fn until_has(&self, ops: &VersionVector) {
        self.until_view(|view| view.includes(ops)).await;
    }

    /// Waits until the [synced ops](View::synced_vector) meet `condition`. Meanwhile, asks the host to sync any unsynced ops.
    pub(crate) async fn until_synced(&self, condition: impl Fn(&View) -> bool) {
        let holds_or_syncs = |view: &View| {
            let holds = condition(view);
            if !holds && view.synced.is_some() {
                self.host.sync();
            }
            holds
        };
        self.until_view(holds_or_syncs).await;
    }

    pub(crate) async fn until_on_disk(&self, ops: &VersionVector) {
        self.until_synced(|view| view.has_synced_all(ops)).await;
    }

    /// Makes the replica push its ops at once, if a reachable peer may lack some of `ops`. The ops of the group don't count, because
    /// Raft delivers them.
    pub(crate) fn hurry_with(&self, ops: &VersionVector) {
        let view = self.replica_view();
        let pushed = || ops.entries().filter(|dot| dot.origin.node != NodeId::GROUP);
        let has = |vector: &VersionVector| pushed().all(|dot| view.ancestry.covers(vector, dot));
        if view.links.iter().any(|link| link.unreachable_since.is_none() && !link.vector.as_ref().is_some_and(has)) {
            self.host.hurry();
        }
    }

    /// Sends a request. `address` is the receiver's URL, which is used only if the receiver is not in this node's configured list.
    /// `bytes` is the request's approximate size: a large request is encoded on another thread.
    pub(crate) async fn call(
        &self,
        address: &str,
        request: GroupRequest,
        bytes: usize,
        timeout: Duration,
    ) -> Result<GroupAnswer, CallFailure> {
        let target = request.to.node;
        self.call_encoded(target, address, encode(request, bytes).await, timeout).await
    }

    /// Sends an encoded request to `target`, either directly or through a relay. [`paths`](crate::paths) chooses between the two.
    pub(crate) async fn call_encoded(
        &self,
        target: NodeId,
        address: &str,
        request: Vec<Bytes>,
        timeout: Duration,
    ) -> Result<GroupAnswer, CallFailure> {
        let path = self.peers.lock().path_to(target);
        let answer = match path {
            CallPath::Direct => self.send(target, address, request, timeout).await,
            CallPath::Through(relay) => {
                let request = request.concat();
                let bytes = request.len();
                let call = RelayCall { target, timeout_ms: timeout.as_millis() as u64, request: request.into() };
                let [from, to] = [self.options.node, relay].map(|node| VoterId { node, ..VoterId::default() });
                let request = GroupRequest { from, to, group: None, call: GroupCall::Relay(call) };
                self.send(relay, "", encode(request, bytes).await, timeout).await
            }
        };
        let answer = match answer {
            Ok(answer) => decode(answer).await,
            Err(failure) => Err(failure),
        };
        answer.inspect_err(|_| self.peers.lock().failed_paths.record(target, path))
    }

    /// Forwards the request of another node to a peer in this node's configured list, and returns the encoded response.
    pub(crate) async fn relay(&self, from: NodeId, RelayCall { target, timeout_ms, request }: RelayCall) -> Vec<u8> {
        if !self.talks_to(from) || !self.talks_to(target) || self.peers.lock().link_to(target).is_none() {
            return calls::encode_answer(&GroupAnswer::RelayNotDelivered);
        }
        self.has_relayed.store(true, Ordering::Relaxed);
        match self.send(target, "", vec![Vec::from(request).into()], Duration::from_millis(timeout_ms)).await {
            Ok(answer) => answer,
            Err(CallFailure::NotDelivered) => calls::encode_answer(&GroupAnswer::RelayNotDelivered),
            Err(CallFailure::Unanswered) => calls::encode_answer(&GroupAnswer::RelayUnanswered),
        }
    }

    /// Calls the node `to` at its configured URL, or at `address` if it is not in this node's configured list.
    async fn send(
        &self,
        to: NodeId,
        address: &str,
        request: Vec<Bytes>,
        timeout: Duration,
    ) -> Result<Vec<u8>, CallFailure> {
        let url = self.peers.lock().link_to(to).map_or(address, |link| &self.options.peers[link.0].1);
        self.network.get().ok_or(CallFailure::NotDelivered)?.call(url, request, timeout).await
    }
}

async fn decode(answer: Vec<u8>) -> Result<GroupAnswer, CallFailure> {
    match compute(answer.len(), move || calls::decode_answer(&answer)).await {
        Ok(GroupAnswer::RelayNotDelivered) => Err(CallFailure::NotDelivered),
        Ok(GroupAnswer::RelayUnanswered) | Err(_) => Err(CallFailure::Unanswered),
        Ok(answer) => Ok(answer),
    }
}

pub(crate) async fn encode(request: GroupRequest, bytes: usize) -> Vec<Bytes> {
    compute(bytes, move || calls::encode_request(&request)).await
}

/// Runs `work`. If it handles more than [`MAX_INLINE_BYTES`], it runs on a blocking thread.
pub(crate) async fn compute<T: Send + 'static>(bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> T {
    if bytes <= MAX_INLINE_BYTES {
        return work();
    }
    match spawn_blocking(work).await.map_err(|error| error.try_into_panic()) {
        Ok(result) => result,
        Err(Ok(panic)) => resume_unwind(panic),
        // The task was cancelled, because the runtime is shutting down.
        Err(Err(_)) => pending().await,
    }
}

/// Returns how long a node may take to write `bytes` to its disk.
pub(crate) fn disk_timeout(bytes: usize) -> Duration {
    CALL_TIMEOUT + Duration::from_secs_f64(bytes as f64 / DISK_BYTES_PER_SECOND)
}
