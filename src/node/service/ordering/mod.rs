//! The writes of ordered databases. [`causeway_consensus`] decides where they run and when clients get their replies; [`host`]
//! gives it the components of this node.
//!
//! The Redis port [opens](OrderedWrites::open) a write and passes it a batch. The [`BatchRunner`] of the primary runs the batch.
//!
//! Promise: a batch runs at most once for each call. If the node can't tell whether the batch has run, the outcome says so.

mod host;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use causeway_consensus::{ConsensusGroup, GroupNetwork, RunMode, WriteRoute};
use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::forwarding::{BatchOutcome, ForwardedBatch};
use causeway_protocol::format::group::reports::{GroupState, GroupStatus, WritesWithoutQuorum};
use causeway_protocol::format::role::OrderedSettings;
use causeway_protocol::replica::View;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
pub(crate) use host::NodeHost;
use parking_lot::Mutex;
use tokio::sync::{RwLock, RwLockReadGuard};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::health::NodeHealth;
use super::roles::{OrderedRole, Roles};
use super::without_quorum::WithoutQuorumTracker;
use crate::admission::SubmitError;
use crate::channels::views::Views;
use crate::peers::catch_up::StalledJoin;

/// The pause before the caller sends a batch again that was declined, and so has not run. Also how often a node that is stopping
/// checks whether other nodes still depend on it.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// A node that stops has `RESIGN_TIMEOUT` to hand the role of primary over, and `STOP_TIMEOUT` for the handover and its clients'
/// last writes together. The whole stop then takes less than the ten seconds after which Docker kills a container.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(3);
const STOP_TIMEOUT: Duration = Duration::from_secs(4);

/// Runs batches at the primary.
pub trait BatchRunner: Send + Sync {
    /// See [`GroupHost::run`](causeway_consensus::GroupHost::run).
    fn run(self: Arc<Self>, batch: ForwardedBatch, mode: RunMode) -> BoxFuture<'static, BatchOutcome>;
}

#[derive(Default)]
struct RunnerSlot(OnceLock<Weak<dyn BatchRunner>>);

impl RunnerSlot {
    fn run(&self, batch: ForwardedBatch, mode: RunMode) -> BoxFuture<'static, BatchOutcome> {
        match self.0.get().and_then(Weak::upgrade) {
            Some(runner) => runner.run(batch, mode),
            None => async { BatchOutcome::Declined }.boxed(),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum OrderRefusal {
    #[error(transparent)]
    Unwritable(#[from] SubmitError),
    #[error("there is no quorum: no majority of the nodes follows a primary (CAUSEWAY_REDIS_ORDERED_MAJORITY)")]
    NoMajority,
    #[error("this node is new, has no primary, and still lacks the writes of a peer")]
    Joining,
    #[error("there are two Raft groups, and only the other one accepts writes: see the finding group-blocked")]
    SecondGroup,
    #[error(transparent)]
    NotJoined(#[from] StalledJoin),
}

pub struct OrderedWrites {
    views: Arc<Views>,
    health: Arc<NodeHealth>,
    roles: Arc<Roles>,
    runner: Arc<RunnerSlot>,
    /// The writes that this node has run without a quorum. The owner records them.
    pub(crate) without_quorum: Arc<Mutex<WithoutQuorumTracker>>,
    /// Each write of this node's clients holds a read lock. A node that stops takes the write lock, and never releases it.
    gate: RwLock<()>,
    pub(crate) lacks_setting: AtomicBool,
}

/// A client's ordered write, with its [`WriteRoute`], which says which node will run it.
pub struct OrderedWrite<'a> {
    group: &'a ConsensusGroup,
    route: WriteRoute,
    is_forwarded: bool,
    _gate: RwLockReadGuard<'a, ()>,
}

impl OrderedWrites {
    pub(crate) fn new(views: Arc<Views>, health: Arc<NodeHealth>, roles: Arc<Roles>) -> Self {
        Self {
            views,
            health,
            roles,
            runner: Arc::default(),
            without_quorum: Arc::default(),
            gate: RwLock::default(),
            lacks_setting: false.into(),
        }
    }

    /// Whether `CAUSEWAY_REDIS_ORDERED` is unset, although the node's ordered writes may have required a quorum before this start.
    /// The operator may have dropped the setting by mistake, so the node reports a finding.
    pub fn lacks_setting(&self) -> bool {
        self.lacks_setting.load(Ordering::Relaxed)
    }

    pub fn settings(&self) -> Option<OrderedSettings> {
        self.roles.ordered().map(|ordered| ordered.settings)
    }

    /// Whether this node's settings declare the database as ordered, even if no group exists yet.
    pub fn is_ordered(&self, database: usize) -> bool {
        self.settings().is_some_and(|ordered| ordered.has(database))
    }

    pub fn group(&self) -> Option<&ConsensusGroup> {
        self.roles.ordered().map(|ordered| &*ordered.group)
    }

    /// Returns `None` without ordered databases.
    pub fn status(&self) -> Option<GroupStatus> {
        Some(self.group()?.views().borrow().status.clone())
    }

    /// Returns `None` if this node has not written without a quorum since its start.
    pub fn writes_without_quorum(&self) -> Option<WritesWithoutQuorum> {
        self.without_quorum.lock().counts.clone()
    }

    /// Whether ordered writes must go through [`Self::open`], because this node has peers or is in a group.
    pub fn is_shared(&self) -> bool {
        self.group().is_some_and(|group| !self.views.latest().links.is_empty() || group.report().group.is_some())
    }

    /// Whether clients should use another node, because this one is partitioned or far behind.
    pub fn is_unavailable(&self) -> bool {
        self.group().is_some_and(|group| group.views().borrow().is_unavailable)
    }

    /// Whether this node's disk is full, and a peer with free space may soon take over as the primary.
    pub fn gives_way_for_capacity(&self) -> bool {
        self.health.has_capacity().is_err() && self.group().is_some_and(ConsensusGroup::may_have_successor)
    }

    pub fn set_runner(&self, runner: Weak<dyn BatchRunner>) {
        self.runner.0.get_or_init(|| runner);
    }

    /// Takes part in the group. Never returns.
    pub async fn keep_ordering(&self, network: Arc<dyn GroupNetwork>) {
        let Some(group) = self.group() else { return std::future::pending().await };
        let mut changes = group.views();
        let announcing = async {
            while changes.changed().await.is_ok() {
                self.roles.choose(|_| {});
            }
        };
        tokio::join!(group.run(network), announcing);
    }

    /// Waits until it is known which node runs a client's ordered write (the write's *route*). This node must have ordered
    /// databases.
    pub async fn open(&self) -> Result<OrderedWrite<'_>, OrderRefusal> {
        /// How often a waiting write checks the node's health again. A change of the health does not wake the write.
        const CHECK_INTERVAL: Duration = Duration::from_millis(250);
        let OrderedRole { group, settings } = self.roles.ordered().expect("only an ordered database forwards");
        let mut changes = None;
        loop {
            let gate = self.gate.read().await;
            self.health.check_writable()?;
            let route = group.route();
            if let Some(runner) = self.runner_on(route, settings.needs_majority)? {
                let is_forwarded = runner != self.roles.own();
                if is_forwarded {
                    self.health.check_takes_ops()?;
                }
                return Ok(OrderedWrite { group, route, is_forwarded, _gate: gate });
            }
            drop(gate);
            match &mut changes {
                // Subscribes to changes of the group only once the write has to wait, because most writes never do.
                None => changes = Some(group.views()),
                Some(views) => _ = timeout(CHECK_INTERVAL, views.changed()).await,
            }
        }
    }

    /// Returns the node that runs an ordered write, according to `route`; `None` if the write must wait.
    fn runner_on(&self, route: WriteRoute, needs_majority: bool) -> Result<Option<NodeId>, OrderRefusal> {
        match route {
            WriteRoute::Primary(leader) => Ok(Some(leader.voter.node)),
            WriteRoute::WithoutQuorum(voter) => Ok(Some(voter.node)),
            WriteRoute::Local => Ok(Some(self.roles.own())),
            WriteRoute::Wait | WriteRoute::Refuse => {
                self.health.check_join()?;
                self.health.check_takes_ops()?;
                let is_blocked = || self.group().is_some_and(|group| group.views().borrow().is_blocked);
                match route {
                    WriteRoute::Refuse if is_blocked() => Err(OrderRefusal::SecondGroup),
                    WriteRoute::Refuse if needs_majority => Err(OrderRefusal::NoMajority),
                    WriteRoute::Refuse => Err(OrderRefusal::Joining),
                    _ => Ok(None),
                }
            }
        }
    }

    /// Returns the databases whose expired values only the primary reaps. Returns none if there is no group, or while this node
    /// writes without a quorum. The node then reaps these values itself, as in other databases, because a dead member could
    /// otherwise keep the cluster without a primary, and so stop all reaping.
    pub(crate) fn removed_by_primary(&self) -> OrderedSettings {
        let awaits_primary = |status: GroupStatus| match status.group_state {
            GroupState::Searching | GroupState::Led => true,
            GroupState::Partitioned => !status.voters.is_empty(),
            GroupState::WithoutQuorum | GroupState::Unordered | GroupState::Alone => false,
        };
        self.settings().filter(|_| self.status().is_some_and(awaits_primary)).unwrap_or_default()
    }

    /// Prepares the node to stop, so that no ordered write has an unknown outcome. Call this while peers can still reach this node.
    /// Afterwards, the ordered writes of its clients wait forever.
    pub async fn resign(&self) {
        let Some(group) = self.group().filter(|_| !self.views.latest().links.is_empty()) else { return };
        group.resign();
        self.roles.resign();
        let deadline = Instant::now() + STOP_TIMEOUT;
        let _ = timeout(RESIGN_TIMEOUT, self.until_replaced(group)).await;
        std::mem::forget(timeout_at(deadline, self.gate.write()).await);
    }

    /// Waits until the clients of other nodes no longer depend on this node, and the reachable peers have all ops that it wrote.
    async fn until_replaced(&self, group: &ConsensusGroup) {
        let has_successor = || self.views.latest().links.iter().any(|link| link.unreachable_since.is_none());
        while group.is_needed() && has_successor() {
            sleep(RETRY_PAUSE).await;
        }
        let own: VersionVector = self.views.latest().vector.entries_of(self.roles.own()).collect();
        let all_have =
            |view: &View| view.links.iter().all(|link| link.unreachable_since.is_some() || view.has(link, &own));
        self.views.until(RESIGN_TIMEOUT, all_have).await;
    }
}

impl OrderedWrite<'_> {
    pub fn is_forwarded(&self) -> bool {
        self.is_forwarded
    }

    /// Runs a batch at the primary, and waits until the replies may be sent to the client. Batches travel to the primary in
    /// *bundles*. If the future `unwanted` resolves before the batch is in a bundle, the outcome is `Declined`.
    pub async fn run(self, batch: ForwardedBatch, unwanted: impl Future<Output = ()>) -> BatchOutcome {
        let Self { group, route, _gate: gate, .. } = self;
        let outcome = group.submit(route, batch, unwanted).await;
        drop(gate);
        if outcome == BatchOutcome::Declined {
            sleep(RETRY_PAUSE).await;
        }
        outcome
    }
}
