//! The writes of ordered databases. [`causeway_protocol::roles`] decides where they run and when they are answered; this module waits.
//!
//! The Redis port [opens](OrderedWrites::open) a write and passes it a batch. At the primary, the [`BatchRunner`]
//! runs the batch. At another node, it becomes a [`BundleItem`]; `replication` takes items to the peer in [`bundles`].
//!
//! Promise: a batch runs at most once for each call. If the node can't tell whether it has, the outcome says so.

mod bundles;

use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

pub use bundles::BundleItem;
use bundles::{BundleItemKind, QueuedBatch};
use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::forwarding::{BatchOutcome, ForwardedBatch};
use causeway_protocol::format::role::OrderedSettings;
use causeway_protocol::replica::{LinkId, View};
use causeway_protocol::roles::{ReplyVerdict, Route, WriteTicket};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{RwLock, RwLockReadGuard, mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::versions::peer_without_roles;
use super::{NodeHealth, Roles, StalledJoin, SubmitError, Views};

/// The pause before a node asks a peer again that has declined.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How long a node that stops takes at most to pass its role on, and in all, with its clients' last writes. The whole stop
/// then stays under Docker's ten seconds.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(3);
const STOP_TIMEOUT: Duration = Duration::from_secs(4);
/// A node that lacks more of the primary's ops forwards no write. It applies so many in about a second.
const MAX_LACKED_OPS: u64 = 100_000;
/// How many items wait for one peer. More clients wait for a place.
const MAX_QUEUED_ITEMS: usize = 1_024;

/// Runs batches at the primary.
pub trait BatchRunner: Send + Sync {
    /// Returns when all that the batch has read or written is durable.
    fn run(self: Arc<Self>, batch: ForwardedBatch) -> Pin<Box<dyn Future<Output = BatchOutcome> + Send>>;
}

#[derive(Debug, thiserror::Error)]
pub enum OrderRefusal {
    #[error(transparent)]
    Unwritable(#[from] SubmitError),
    #[error("no majority of the nodes follows a primary (CAUSEWAY_REDIS_ORDERED_MAJORITY)")]
    NoMajority,
    #[error("ordered databases need the new release on every node, but node {0} has an older one: upgrade it")]
    OlderPeer(u32),
    #[error(transparent)]
    NotJoined(#[from] StalledJoin),
}

pub struct OrderedWrites {
    own: NodeId,
    views: Arc<Views>,
    health: Arc<NodeHealth>,
    roles: Arc<Roles>,
    settings: OnceLock<OrderedSettings>,
    runner: OnceLock<Weak<dyn BatchRunner>>,
    /// For each link.
    items: OnceLock<Vec<mpsc::Sender<BundleItem>>>,
    /// Each write of this node's clients shares it. A node that stops takes it for good.
    gate: RwLock<()>,
}

/// A write that delays a change of the primary until it is dropped.
pub struct OrderedWrite<'a> {
    writes: &'a OrderedWrites,
    ticket: WriteTicket,
    /// `None` if this node is the primary.
    primary: Option<LinkId>,
    _gate: Option<RwLockReadGuard<'a, ()>>,
}

impl OrderedWrites {
    pub(super) fn new(own: NodeId, views: Arc<Views>, health: Arc<NodeHealth>, roles: Arc<Roles>) -> Self {
        let (settings, runner, items, gate) = Default::default();
        Self { own, views, health, roles, settings, runner, items, gate }
    }

    /// Turns ordered databases on. `boot` are random bits of this process.
    pub fn enable(&self, settings: OrderedSettings, boot: u64) {
        self.settings.get_or_init(|| settings);
        self.roles.choose(|choice| choice.order(settings, boot));
    }

    pub fn settings(&self) -> Option<OrderedSettings> {
        self.settings.get().copied()
    }

    pub fn set_runner(&self, runner: Weak<dyn BatchRunner>) {
        self.runner.get_or_init(|| runner);
    }

    /// Returns the items for each peer, in the configured order. Only the first caller gets any.
    pub fn bundle_items(&self) -> Vec<mpsc::Receiver<BundleItem>> {
        let (senders, receivers) = self.views.latest().links.iter().map(|_| mpsc::channel(MAX_QUEUED_ITEMS)).unzip();
        self.items.get_or_init(|| senders);
        receivers
    }

    /// Waits until there is a primary for a client's write.
    pub async fn open(&self) -> Result<OrderedWrite<'_>, OrderRefusal> {
        /// Not each reason for a refusal changes the routing.
        const CHECK_INTERVAL: Duration = Duration::from_millis(250);
        let mut routing = self.roles.watch_routing();
        loop {
            let gate = self.gate.read().await;
            self.check_takes_part()?;
            match self.try_open(Some(gate)) {
                Ok(write) if !write.primary.is_some_and(|link| self.is_far_behind(link)) => return Ok(write),
                Err(Route::NoMajority) => return Err(OrderRefusal::NoMajority),
                Err(Route::OlderPeer(node)) => return Err(OrderRefusal::OlderPeer(node)),
                Ok(_) | Err(_) => {}
            }
            let _ = timeout(CHECK_INTERVAL, routing.changed()).await;
        }
    }

    /// Whether a reply would have to wait long for the primary's ops. Its client could time out meanwhile, and lose a job
    /// that the primary has taken for it.
    fn is_far_behind(&self, primary: LinkId) -> bool {
        let view = self.views.latest();
        let theirs = view.links[primary.0].vector.iter().flat_map(VersionVector::entries);
        let lacked =
            theirs.map(|last| last.counter.saturating_sub(view.ancestry.covered_up_to(&view.vector, last.origin)));
        lacked.fold(0, u64::saturating_add) > if self.health.is_receiving_state() { 0 } else { MAX_LACKED_OPS }
    }

    fn check_takes_part(&self) -> Result<(), OrderRefusal> {
        self.health.check_writable()?;
        self.health.check_join()?;
        if self.health.refuses_peers() && self.roles.routing().route != Route::Here {
            // The write could not come back from the primary.
            self.health.has_room().map_err(SubmitError::from)?;
        }
        peer_without_roles(&self.views.latest()).map_or(Ok(()), |node| Err(OrderRefusal::OlderPeer(node.0)))
    }

    fn try_open<'a>(&'a self, gate: Option<RwLockReadGuard<'a, ()>>) -> Result<OrderedWrite<'a>, Route> {
        let mut choice = self.roles.lock();
        if choice.is_stale(self.views.mono_time()) {
            return Err(Route::Wait);
        }
        let route = choice.routing().route;
        let primary = if let Route::Peer(link) = route { Some(link) } else { None };
        Ok(OrderedWrite { writes: self, ticket: choice.open_write().ok_or(route)?, primary, _gate: gate })
    }

    /// Prepares a stop that leaves no ordered write in doubt. Peers must still reach this node. Afterwards, its clients'
    /// ordered writes wait for ever.
    pub async fn resign(&self) {
        if self.settings().is_none() || self.views.latest().links.is_empty() {
            return;
        }
        self.roles.resign();
        let deadline = Instant::now() + STOP_TIMEOUT;
        let _ = timeout(RESIGN_TIMEOUT, self.until_replaced()).await;
        std::mem::forget(timeout_at(deadline, self.gate.write()).await);
    }

    /// Waits until no node follows this one, and the peers have its ops.
    async fn until_replaced(&self) {
        while self.roles.lock().is_followed() {
            sleep(RETRY_PAUSE).await;
        }
        let own: VersionVector = self.views.latest().vector.entries_of(self.own).collect();
        let all_have = |view: &View| view.links.iter().all(|link| link.away_since.is_some() || view.has(link, &own));
        self.views.until(RESIGN_TIMEOUT, all_have).await;
    }
}

impl OrderedWrite<'_> {
    pub fn is_forwarded(&self) -> bool {
        self.primary.is_some()
    }

    /// Runs a batch at the primary, and waits until the client may have the replies.
    /// If `unwanted` is ready while the batch still waits for a bundle, it counts as declined.
    pub async fn run(self, batch: ForwardedBatch, unwanted: impl Future<Output = ()>) -> BatchOutcome {
        let outcome = match self.primary {
            Some(link) => self.forward(link, batch, unwanted).await,
            None => {
                let outcome = self.run_here(batch).await;
                if outcome.has_replies() && !self.until_witnessed().await { BatchOutcome::InDoubt } else { outcome }
            }
        };
        drop(self);
        if outcome == BatchOutcome::Declined {
            sleep(RETRY_PAUSE).await;
        }
        outcome
    }

    async fn forward(&self, link: LinkId, batch: ForwardedBatch, unwanted: impl Future<Output = ()>) -> BatchOutcome {
        let queued = Arc::new(QueuedBatch::new(batch));
        let mut outcome = pin!(async {
            let (reply, outcome) = oneshot::channel();
            self.send(link, BundleItemKind::Batch(queued.clone(), reply)).await;
            outcome.await.unwrap_or(BatchOutcome::InDoubt)
        });
        tokio::select! {
            biased;
            () = unwanted => if queued.take().is_some() { BatchOutcome::Declined } else { outcome.await },
            outcome = &mut outcome => outcome,
        }
    }

    async fn run_here(&self, batch: ForwardedBatch) -> BatchOutcome {
        match self.writes.runner.get().and_then(Weak::upgrade) {
            Some(runner) => runner.run(batch).await,
            None => BatchOutcome::Declined,
        }
    }

    /// If nobody takes items, this one is dropped, and so is its sender.
    async fn send(&self, link: LinkId, kind: BundleItemKind) {
        if let Some(items) = self.writes.items.get() {
            let _ = items[link.0].send(BundleItem { ticket: self.ticket, kind }).await;
        }
    }

    /// Returns whether the primary may reply.
    async fn until_witnessed(&self) -> bool {
        let mut changes = self.writes.roles.watch_routing();
        loop {
            let routing = changes.borrow_and_update().clone();
            match routing.without_witness(self.ticket) {
                ReplyVerdict::Send => return true,
                ReplyVerdict::GiveUp => return false,
                ReplyVerdict::Wait => {}
            }
            let mut requests: FuturesUnordered<_> =
                routing.witnesses.into_iter().map(|link| self.until_confirmed_by(link)).collect();
            tokio::select! {
                biased;
                Some(()) = requests.next() => return true,
                _ = changes.changed() => {}
            }
        }
    }

    async fn until_confirmed_by(&self, witness: LinkId) {
        loop {
            let (reply, confirmation) = oneshot::channel();
            self.send(witness, BundleItemKind::Witness(reply)).await;
            if confirmation.await.is_ok() {
                return;
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

impl Drop for OrderedWrite<'_> {
    fn drop(&mut self) {
        self.writes.roles.lock().close_write(self.ticket);
    }
}
