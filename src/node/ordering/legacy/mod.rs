//! Ordered writes under tenures, while a peer may run release 0.4.0. [`causeway_protocol::roles::legacy`] decides where they run and
//! when they are answered; this module waits.
//!
//! At the primary, the runner runs a batch. At another node, it becomes a [`BundleItem`]; `replication` takes items to the peer in
//! [`bundles`].

mod bundles;

use std::pin::pin;
use std::sync::{Arc, OnceLock};

pub use bundles::BundleItem;
use bundles::{BundleItemKind, QueuedBatch};
use causeway_consensus::RunMode;
use causeway_protocol::causality::VersionVector;
use causeway_protocol::format::forwarding::{BatchOutcome, ForwardedBatch};
use causeway_protocol::replica::LinkId;
use causeway_protocol::roles::legacy::{ReplyVerdict, Route, WriteTicket};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use super::{OrderRefusal, RETRY_PAUSE, RunnerSlot};
use crate::{NodeHealth, Roles, Views};

/// A node that lacks more of the primary's ops forwards no write. It applies so many in about a second.
const MAX_LACKED_OPS: u64 = 100_000;
/// How many items wait for one peer. More clients wait for a place.
const MAX_QUEUED_ITEMS: usize = 1_024;

pub struct TenureWrites {
    views: Arc<Views>,
    health: Arc<NodeHealth>,
    roles: Arc<Roles>,
    runner: Arc<RunnerSlot>,
    /// For each link.
    items: OnceLock<Vec<mpsc::Sender<BundleItem>>>,
}

/// A write that delays a change of the primary until it is dropped.
pub(super) struct TenureWrite<'a> {
    writes: &'a TenureWrites,
    ticket: WriteTicket,
    /// `None` if this node is the primary.
    primary: Option<LinkId>,
}

impl TenureWrites {
    pub(super) fn new(views: Arc<Views>, health: Arc<NodeHealth>, roles: Arc<Roles>, runner: Arc<RunnerSlot>) -> Self {
        Self { views, health, roles, runner, items: OnceLock::new() }
    }

    /// Returns the items for each peer, in the configured order. Only the first caller gets any.
    pub fn bundle_items(&self) -> Vec<mpsc::Receiver<BundleItem>> {
        let (senders, receivers) = self.views.latest().links.iter().map(|_| mpsc::channel(MAX_QUEUED_ITEMS)).unzip();
        self.items.get_or_init(|| senders);
        receivers
    }

    /// Opens a client's write. Returns `None` if it must wait.
    pub(super) fn open(&self) -> Result<Option<TenureWrite<'_>>, OrderRefusal> {
        if self.roles.watch_routing().borrow().route != Route::Here {
            self.health.check_takes_ops()?;
        }
        match self.try_open(true) {
            Ok(write) => Ok(Some(write).filter(|write| !write.primary.is_some_and(|link| self.is_far_behind(link)))),
            Err(Route::NoMajority) => Err(OrderRefusal::NoMajority),
            Err(Route::OlderPeer(node)) => Err(OrderRefusal::OlderPeer(node)),
            Err(_) => Ok(None),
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

    fn try_open(&self, is_for_own_client: bool) -> Result<TenureWrite<'_>, Route> {
        let mut choice = self.roles.lock();
        if choice.is_stale(self.views.mono_time()) || (is_for_own_client && choice.routing().is_retiring) {
            return Err(Route::Wait);
        }
        let route = choice.routing().route;
        let primary = if let Route::Peer(link) = route { Some(link) } else { None };
        Ok(TenureWrite { writes: self, ticket: choice.open_write().ok_or(route)?, primary })
    }
}

impl TenureWrite<'_> {
    pub(super) fn is_forwarded(&self) -> bool {
        self.primary.is_some()
    }

    pub(super) async fn run(self, batch: ForwardedBatch, unwanted: impl Future<Output = ()>) -> BatchOutcome {
        match self.primary {
            Some(link) => self.forward(link, batch, unwanted).await,
            None => {
                let outcome = self.run_here(batch).await;
                if outcome.has_replies() && !self.until_witnessed().await { BatchOutcome::InDoubt } else { outcome }
            }
        }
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
        self.writes.runner.run(batch, RunMode::Direct).await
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

impl Drop for TenureWrite<'_> {
    fn drop(&mut self) {
        self.writes.roles.lock().close_write(self.ticket);
    }
}
