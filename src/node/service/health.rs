//! What this node can do for clients at the moment: for writes, health checks, and the choice of the primary.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use causeway_protocol::roles::Fitness;
use causeway_storage::DiskWaits;
use tokio::sync::watch;
use tokio::time::timeout;

use super::loading::Loading;
use crate::admission::{Admission, SubmitError};
use crate::channels::views::Views;
use crate::limits::disk_reserve::{DiskReserveReached, Spender};
use crate::peers::catch_up::{CatchUp, CatchUpStatus, StalledJoin};
use crate::peers::state_transfer::Transfers;

/// Right after the start, a request waits at most this long for the node to finish loading.
const LOADING_WAIT: Duration = Duration::from_millis(400);
/// A recovery takes up to ten seconds in a partition, but can't end while the disk is full. After this time, the node serves
/// requests anyway, so that clients can delete keys.
const RECOVERY_WAIT: Duration = Duration::from_secs(15);

/// What a node can do for clients. If several states apply, the node reports the one that comes last in this enum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceState {
    /// The node accepts writes, and has caught up or is unable to catch up.
    Serving,
    /// The disk hangs. Writes wait for it, and reads go on.
    Stalled,
    /// The node is loading, may lack writes from before its start, or has ordered databases and is not a voter in their group yet.
    CatchingUp,
    Draining,
    /// A commit has failed, the node's id has reached its limit of incarnations, the disk reserve is reached, the node is
    /// removed, or its [slots differ](NodeHealth::slots_differ) from a peer's.
    ReadOnly,
}

impl ServiceState {
    pub const ALL: [Self; 5] = [Self::Serving, Self::Stalled, Self::CatchingUp, Self::Draining, Self::ReadOnly];

    pub fn name(self) -> &'static str {
        match self {
            Self::Serving => "serving",
            Self::Stalled => "stalled",
            Self::CatchingUp => "catching-up",
            Self::Draining => "draining",
            Self::ReadOnly => "read-only",
        }
    }
}

pub struct NodeHealth {
    pub(crate) views: Arc<Views>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) disk_waits: Arc<DiskWaits>,
    pub(crate) catch_up: watch::Receiver<CatchUpStatus>,
    pub(crate) transfers: Arc<Transfers>,
    /// Whether the node still waits for its Raft group. A node with ordered databases does so from its start until it [is
    /// ready](causeway_consensus::GroupView::is_ready).
    pub(crate) awaits_group: AtomicBool,
    /// Whether the node is a new member of a shard, and has not compared its slots with its peers' yet.
    pub(crate) awaits_peer_check: AtomicBool,
    /// Caches that loading has ended, so that requests need not read the view. Loading never begins again.
    pub(crate) has_loaded: AtomicBool,
    /// The number of running recoveries of ordered writes that the store has lost in a crash.
    pub(crate) recoveries: watch::Sender<usize>,
    /// Caches that all recoveries have ended. They begin only at the node's start.
    pub(crate) has_recovered: AtomicBool,
    pub(crate) addresses: Arc<[String]>,
}

impl NodeHealth {
    pub fn state(&self) -> ServiceState {
        match self.state_of_store() {
            ServiceState::Serving if self.awaits_group() => ServiceState::CatchingUp,
            ServiceState::Serving if self.disk_stall().is_some() => ServiceState::Stalled,
            state => state,
        }
    }

    /// Returns how long the node has been waiting for its disk, if that is over [the limit](causeway_storage::MAX_DISK_WAIT).
    pub fn disk_stall(&self) -> Option<Duration> {
        self.disk_waits.stall()
    }

    pub fn awaits_group(&self) -> bool {
        self.awaits_group.load(Ordering::Relaxed)
    }

    /// Returns the [`ServiceState`], but ignores whether the node still waits for its Raft group, and whether its disk is stalled.
    /// The group detects a stalled disk with its own watchdog.
    fn state_of_store(&self) -> ServiceState {
        let view = self.views.latest().clone();
        let is_excluded = self.is_removed() || self.slots_differ();
        if view.read_only || view.out_of_incarnations || self.has_capacity().is_err() || is_excluded {
            ServiceState::ReadOnly
        } else if self.is_draining() {
            ServiceState::Draining
        } else if self.catch_up() == CatchUp::UnderWay || self.is_joining() || self.awaits_peer_check() {
            ServiceState::CatchingUp
        } else {
            ServiceState::Serving
        }
    }

    /// Whether the node is fit to be the group's primary. A node that had caught up stays fit while it [catches up
    /// again](Self::catches_up_again) with another peer. That may take long on a slow link, and the group need not wait for it,
    /// because Raft has its own log.
    pub(crate) fn serves_group(&self) -> bool {
        match self.state_of_store() {
            ServiceState::CatchingUp => self.catches_up_again(),
            state => state == ServiceState::Serving,
        }
    }

    /// Returns what the node can do for clients, apart from ordered writes.
    pub fn fitness(&self) -> Fitness {
        let is_leaving = || self.is_draining() || self.is_removed();
        let may_lack_data = || self.is_joining() || self.awaits_peer_check() || self.slots_differ();
        match self.state() {
            ServiceState::Serving => Fitness::Serving,
            ServiceState::Stalled => Fitness::LastResort,
            ServiceState::CatchingUp if self.catches_up_again() => Fitness::LastResort,
            ServiceState::ReadOnly if !is_leaving() && !may_lack_data() => Fitness::LastResort,
            ServiceState::CatchingUp | ServiceState::ReadOnly | ServiceState::Draining => Fitness::Unfit,
        }
    }

    /// Returns the reason why the node takes no write at all, if there is one.
    pub fn check_writable(&self) -> Result<(), SubmitError> {
        self.admission.check_writable()
    }

    /// Checks whether the disk has space for writes.
    pub fn has_capacity(&self) -> Result<(), DiskReserveReached> {
        self.admission.disk_reserve.take(0, Spender::ClientWrite)
    }

    /// Fails if the disk is too full to store ops from peers. A write that this node forwards to the primary comes back as an op
    /// from a peer, so the node could not apply it.
    pub(crate) fn check_takes_ops(&self) -> Result<(), SubmitError> {
        if self.admission.disk_reserve.refuses_peers() { Ok(self.has_capacity()?) } else { Ok(()) }
    }

    /// Whether the node has left the service, because its peers agree that it is removed.
    pub fn is_removed(&self) -> bool {
        self.views.latest().agreed_removals.has_this_node()
    }

    pub fn is_draining(&self) -> bool {
        self.admission.check_not_draining().is_err()
    }

    pub fn is_fenced(&self) -> bool {
        self.admission.is_fenced.load(Ordering::SeqCst)
    }

    /// Whether this node began with a new data directory, and a peer owns other slots. Its shard map is then probably wrong.
    pub fn slots_differ(&self) -> bool {
        self.admission.slots_differ.load(Ordering::SeqCst)
    }

    /// Keeps the node [catching up](ServiceState::CatchingUp) until it has compared its slots with its peers', or ends that wait.
    pub fn set_awaits_peer_check(&self, awaits: bool) {
        self.awaits_peer_check.store(awaits, Ordering::SeqCst);
    }

    fn awaits_peer_check(&self) -> bool {
        self.awaits_peer_check.load(Ordering::SeqCst)
    }

    /// Whether a state transfer to this node is in progress. This is only an atomic load.
    pub fn is_receiving_state(&self) -> bool {
        self.transfers.is_receiving_state()
    }

    pub fn catch_up(&self) -> CatchUp {
        self.catch_up.borrow().state
    }

    /// Whether the node had caught up, and is now catching up again because another peer has responded for the first time.
    pub fn catches_up_again(&self) -> bool {
        let CatchUpStatus { state, was_done, .. } = *self.catch_up.borrow();
        was_done && state == CatchUp::UnderWay && !self.is_loading()
    }

    /// Whether the node has created its data directory, and may still lack the cluster's data.
    pub fn is_loading(&self) -> bool {
        if self.has_loaded.load(Ordering::Acquire) {
            return false;
        }
        let is_loading = self.views.latest().is_loading;
        self.has_loaded.fetch_or(!is_loading, Ordering::Release);
        is_loading
    }

    pub fn check_loaded(&self) -> Result<(), Loading> {
        if !self.is_loading() {
            return Ok(());
        }
        let catch_up = self.catch_up();
        Err(Loading::of(&self.views.latest(), &self.addresses, catch_up))
    }

    /// Like [`check_loaded`](Self::check_loaded), but during the first 2 s after the start, waits briefly for the loading to end.
    /// So a new cluster whose nodes start together rejects no request.
    pub async fn until_loaded(&self) -> Result<(), Loading> {
        if let Some(left) = self.views.start_wait_left().filter(|_| self.is_loading()) {
            Box::pin(self.views.until(left.min(LOADING_WAIT), |view| !view.is_loading)).await;
        }
        self.check_loaded()
    }

    /// Whether this node seems to have the data of the wrong cluster: a peer belongs to another cluster, and this node has never
    /// caught up with any peer since its data directory was created.
    pub fn is_foreign(&self) -> bool {
        self.catch_up.borrow().is_new && self.views.latest().links.iter().any(|link| link.foreign.is_some())
    }

    /// Whether the node is loading or [foreign](Self::is_foreign), or has never caught up and may lack ops of a reachable peer.
    pub(crate) fn is_joining(&self) -> bool {
        let CatchUpStatus { state, is_new, .. } = *self.catch_up.borrow();
        (is_new && state.is_behind()) || self.is_loading() || self.is_foreign()
    }

    pub fn check_join(&self) -> Result<(), StalledJoin> {
        match *self.catch_up.borrow() {
            CatchUpStatus { state: CatchUp::Stalled(peer), is_new: true, .. } => Err(StalledJoin { peer }),
            _ => Ok(()),
        }
    }

    /// Whether reads may miss writes that a peer made some time ago: while the node loads or catches up after its start, and during
    /// any state transfer to this node.
    pub fn expects_older_writes(&self) -> bool {
        self.catch_up().is_behind() || self.is_receiving_state() || self.is_loading()
    }

    /// After a crash, waits until the node again has all ordered writes that it had shown. Call this before any client reads or
    /// writes keys.
    pub async fn until_recovered(&self) {
        if self.has_recovered.load(Ordering::Acquire) {
            return;
        }
        let mut recoveries = self.recoveries.subscribe();
        let _ = Box::pin(timeout(RECOVERY_WAIT, recoveries.wait_for(|count| *count == 0))).await;
        self.has_recovered.store(true, Ordering::Release);
    }

    /// Waits while the node is catching up, but only during the first 2 s after its start. A loading node waits less.
    pub async fn wait_for_catch_up(&self) {
        self.until_recovered().await;
        let Ok(()) = self.until_loaded().await else { return };
        let Some(left) = self.views.start_wait_left() else { return };
        let mut status = self.catch_up.clone();
        // After the timeout, or if the node has stopped, the request goes on with the data that the node has.
        let _ = timeout(left, status.wait_for(|status| status.state != CatchUp::UnderWay)).await;
    }
}
