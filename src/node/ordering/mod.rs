//! The writes of ordered databases. [`causeway_protocol::roles`] decides where they run and when they are answered; this module waits.
//!
//! The Redis port [opens](NodeHandle::open_ordered_write) a write and passes it a batch. At the primary, the [`BatchRunner`]
//! runs the batch. At another node, it becomes a [`BundleItem`]; `replication` takes items to the peer in [`bundles`].
//!
//! Promise: a batch runs at most once for each call. If the node can't tell whether it has, the outcome says so.

mod bundles;

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

pub use bundles::BundleItem;
use bundles::{BundleItemKind, QueuedBatch};
use causeway_protocol::causality::VersionVector;
use causeway_protocol::format::forwarding::{BatchOutcome, ForwardedBatch};
use causeway_protocol::format::role::OrderedSettings;
use causeway_protocol::replica::{LinkId, LinkView, View};
use causeway_protocol::roles::{ReplyVerdict, Route, Routing, WriteTicket};
use causeway_protocol::types::MinProtocol;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{RwLock, RwLockReadGuard, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{NodeHandle, StalledJoin, SubmitError};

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

#[derive(Default)]
pub(super) struct OrderedWrites {
    settings: OnceLock<OrderedSettings>,
    pub(super) routing: watch::Sender<Routing>,
    runner: OnceLock<Weak<dyn BatchRunner>>,
    /// For each link.
    items: OnceLock<Vec<mpsc::Sender<BundleItem>>>,
    pub(super) has_resigned: AtomicBool,
    /// Each write of this node's clients shares it. A node that stops takes it for good.
    gate: RwLock<()>,
}

/// A write that delays a change of the primary until it is dropped.
pub struct OrderedWrite<'a> {
    node: &'a NodeHandle,
    ticket: WriteTicket,
    /// `None` if this node is the primary.
    primary: Option<LinkId>,
    _gate: Option<RwLockReadGuard<'a, ()>>,
}

impl NodeHandle {
    /// Turns ordered databases on. `boot` are random bits of this process.
    pub fn order(&self, settings: OrderedSettings, boot: u64) {
        self.shared.ordering.settings.get_or_init(|| settings);
        self.choose_roles(|choice| choice.order(settings, boot));
    }

    pub fn ordered_settings(&self) -> Option<OrderedSettings> {
        self.shared.ordering.settings.get().copied()
    }

    pub fn routing(&self) -> Routing {
        self.shared.ordering.routing.borrow().clone()
    }

    pub fn set_batch_runner(&self, runner: Weak<dyn BatchRunner>) {
        self.shared.ordering.runner.get_or_init(|| runner);
    }

    /// Returns the items for each peer, in the configured order. Only the first caller gets any.
    pub fn bundle_items(&self) -> Vec<mpsc::Receiver<BundleItem>> {
        let (senders, receivers) = (1..self.members().count).map(|_| mpsc::channel(MAX_QUEUED_ITEMS)).unzip();
        self.shared.ordering.items.get_or_init(|| senders);
        receivers
    }

    /// Waits until there is a primary for a client's write.
    pub async fn open_ordered_write(&self) -> Result<OrderedWrite<'_>, OrderRefusal> {
        /// Not each reason for a refusal changes the routing.
        const CHECK_INTERVAL: Duration = Duration::from_millis(250);
        let mut routing = self.shared.ordering.routing.subscribe();
        loop {
            let gate = self.shared.ordering.gate.read().await;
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
        let view = self.shared.view.borrow();
        let theirs = view.links[primary.0].vector.iter().flat_map(VersionVector::entries);
        let lacked =
            theirs.map(|last| last.counter.saturating_sub(view.ancestry.covered_up_to(&view.vector, last.origin)));
        lacked.fold(0, u64::saturating_add) > if self.is_receiving_state() { 0 } else { MAX_LACKED_OPS }
    }

    fn check_takes_part(&self) -> Result<(), OrderRefusal> {
        self.check_writable()?;
        self.check_join()?;
        if self.shared.disk_reserve.refuses_peers() && self.routing().route != Route::Here {
            // The write could not come back from the primary.
            self.has_room().map_err(SubmitError::from)?;
        }
        // The first releases have no role reports.
        let is_older = |link: &&LinkView| {
            link.away_since.is_none() && link.protocol.is_some_and(|spoken| spoken.newest < MinProtocol::V5 as u32)
        };
        let older = self.shared.view.borrow().links.iter().filter(is_older).find_map(|link| link.node);
        older.map_or(Ok(()), |node| Err(OrderRefusal::OlderPeer(node.0)))
    }

    fn try_open<'a>(&'a self, gate: Option<RwLockReadGuard<'a, ()>>) -> Result<OrderedWrite<'a>, Route> {
        let mut choice = self.shared.roles.choice.lock();
        if choice.is_stale(self.mono_time()) {
            return Err(Route::Wait);
        }
        let route = choice.routing().route;
        let primary = if let Route::Peer(link) = route { Some(link) } else { None };
        Ok(OrderedWrite { node: self, ticket: choice.open_write().ok_or(route)?, primary, _gate: gate })
    }

    /// Prepares a stop that leaves no ordered write in doubt. Peers must still reach this node. Afterwards, its clients'
    /// ordered writes wait for ever.
    pub async fn resign(&self) {
        if self.ordered_settings().is_none() || self.members().count == 1 {
            return;
        }
        self.shared.ordering.has_resigned.store(true, Ordering::Relaxed);
        let deadline = Instant::now() + STOP_TIMEOUT;
        let _ = timeout(RESIGN_TIMEOUT, self.until_replaced()).await;
        std::mem::forget(timeout_at(deadline, self.shared.ordering.gate.write()).await);
    }

    /// Waits until no node follows this one, and the peers have its ops.
    async fn until_replaced(&self) {
        self.choose_roles(|_| {});
        while self.shared.roles.choice.lock().is_followed() {
            sleep(RETRY_PAUSE).await;
        }
        let own: VersionVector = self.view().vector.entries_of(self.members().own).collect();
        let all_have = |view: &View| view.links.iter().all(|link| link.away_since.is_some() || view.has(link, &own));
        self.until(RESIGN_TIMEOUT, all_have).await;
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
        match self.node.shared.ordering.runner.get().and_then(Weak::upgrade) {
            Some(runner) => runner.run(batch).await,
            None => BatchOutcome::Declined,
        }
    }

    /// If nobody takes items, this one is dropped, and so is its sender.
    async fn send(&self, link: LinkId, kind: BundleItemKind) {
        if let Some(items) = self.node.shared.ordering.items.get() {
            let _ = items[link.0].send(BundleItem { ticket: self.ticket, kind }).await;
        }
    }

    /// Returns whether the primary may reply.
    async fn until_witnessed(&self) -> bool {
        let mut changes = self.node.shared.ordering.routing.subscribe();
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
        self.node.shared.roles.choice.lock().close_write(self.ticket);
    }
}
