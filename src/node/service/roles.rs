//! Which nodes the Sentinel names `nearest`, `local` and `primary` stand for. docs/redis/failover.md describes them for users.
//!
//! A node with a [`ClientAddress`] or ordered databases asks each peer for its [`RoleReport`] several times a second; `replication`
//! makes the calls. [`causeway_protocol::roles`] has the rule that chooses the roles. The result is the [`Directory`], from which
//! the Redis port answers Sentinel queries. A role report also carries the node's state as a Raft voter (its *voter report*) for
//! the [consensus group](super::ordering). If there is a group, the group names the primary. Nothing is stored.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use causeway_consensus::{ConsensusGroup, PeerNews};
use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::reports::GroupState;
use causeway_protocol::format::role::{ClientAddress, OrderedSettings, RoleReport, SentinelDemand};
use causeway_protocol::replica::LinkId;
use causeway_protocol::roles::{Directory, Fitness, RoleChoice};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::health::NodeHealth;
use crate::channels::views::Views;

pub struct Roles {
    own: NodeId,
    views: Arc<Views>,
    health: Arc<NodeHealth>,
    choice: Mutex<RoleChoice>,
    directory: watch::Sender<Directory>,
    ordered: OnceLock<OrderedRole>,
    has_resigned: AtomicBool,
}

/// The settings and the consensus group of a node with ordered databases.
pub(crate) struct OrderedRole {
    pub(crate) settings: OrderedSettings,
    pub(crate) group: Arc<ConsensusGroup>,
}

impl Roles {
    pub(crate) fn new(own: NodeId, peers: usize, views: Arc<Views>, health: Arc<NodeHealth>) -> Self {
        Self {
            own,
            views,
            health,
            choice: Mutex::new(RoleChoice::new(own, peers)),
            directory: watch::Sender::default(),
            ordered: OnceLock::new(),
            has_resigned: AtomicBool::new(false),
        }
    }

    pub(crate) fn own(&self) -> NodeId {
        self.own
    }

    pub(crate) fn order(&self, ordered: OrderedRole) {
        let has_peers = !self.views.latest().links.is_empty();
        self.health.awaits_group.store(has_peers, Ordering::Relaxed);
        self.ordered.get_or_init(|| ordered);
        self.choose(|_| {});
    }

    pub(crate) fn ordered(&self) -> Option<&OrderedRole> {
        self.ordered.get()
    }

    /// Sets the addresses by which clients reach this node. The node then takes part in the choice of the primary.
    pub fn advertise(&self, redis: ClientAddress, sentinel: Option<ClientAddress>) {
        self.choose(|choice| choice.advertise(redis, sentinel));
    }

    /// Tells the peers that this node has no Redis port. Their group then does not wait for it.
    pub fn set_http_only(&self) {
        self.choose(RoleChoice::set_http_only);
    }

    /// Passes a peer's role report to the consensus group and to the choice of roles. `answer` has the report and the duration of
    /// the call; it is `None` if the peer did not respond.
    pub fn hear(&self, link: LinkId, answer: Option<(RoleReport, Duration)>) {
        if let Some(ordered) = self.ordered() {
            let news = answer.as_ref().and_then(|(report, took)| Some((self.news_in(report, link)?, *took)));
            ordered.group.hear(link, news);
        }
        self.choose(|choice| choice.hear(link, answer));
    }

    /// Returns what the consensus group learns from a peer's role report. If the report says nothing about the peer as a Raft
    /// voter, the peer either has no ordered databases (it is an *outsider*), or runs a release that is too old. To rule out the
    /// second case, the peer counts as an outsider only once it has responded to a push in this node's protocol.
    fn news_in(&self, report: &RoleReport, link: LinkId) -> Option<PeerNews> {
        if report.node == self.own.0 {
            return None;
        }
        if let Some(voter) = &report.voter {
            return Some(PeerNews::Voter(voter.clone().into()));
        }
        if report.is_http_only {
            return Some(PeerNews::HttpOnly(NodeId(report.node)));
        }
        let has_answered_push = self.views.latest().links[link.0].protocol.is_some();
        has_answered_push.then_some(PeerNews::Outsider(NodeId(report.node)))
    }

    /// Chooses the Sentinel roles again, and returns the report from which this node's peers choose theirs.
    pub fn report(&self) -> RoleReport {
        self.choose(|_| {})
    }

    /// Returns the [`Directory`], which says which node has each role. Also records which Sentinel names a client has asked for.
    pub fn directory(&self, demand: SentinelDemand) -> Directory {
        self.choose(|choice| choice.record_demand(demand));
        self.directory.borrow().clone()
    }

    /// Subscribes to changes of the [`Directory`], which says which node has each Sentinel role. A change of the node's
    /// [health](NodeHealth) reaches the directory only at the next call that chooses the roles again, such as [`Self::report`].
    pub fn watch_directory(&self) -> watch::Receiver<Directory> {
        self.directory.subscribe()
    }

    pub fn is_primary(&self) -> bool {
        self.report().claims()
    }

    /// Makes this node permanently unfit to be the primary.
    pub(crate) fn resign(&self) {
        self.has_resigned.store(true, Ordering::Relaxed);
        self.choose(|_| {});
    }

    /// Runs `change`, and chooses again which node has each Sentinel role. Publishes the result as the [`Directory`], and returns
    /// this node's report for its peers.
    pub(crate) fn choose(&self, change: impl FnOnce(&mut RoleChoice)) -> RoleReport {
        let mut choice = self.choice.lock();
        let before = primary_in_use(choice.report());
        change(&mut choice);
        let now = self.views.mono_time();
        let is_unavailable = self.ordered().is_some_and(|ordered| self.follow_group(ordered, &mut choice));
        let fitness = match self.health.fitness() {
            _ if self.has_resigned.load(Ordering::Relaxed) => Fitness::Unfit,
            Fitness::Serving if is_unavailable => Fitness::Local,
            Fitness::LastResort if is_unavailable => Fitness::LocalLastResort,
            fitness => fitness,
        };
        choice.decide(now, fitness);
        let report = choice.report();
        let directory = choice.directory();
        if let Some(primary) = primary_in_use(report).filter(|primary| Some(*primary) != before) {
            tracing::info!(term = report.term, "node {primary} is the primary");
        }
        self.directory.send_if_modified(|published| {
            let is_new = *published != *directory;
            if shares_address(directory) && !shares_address(published) {
                tracing::warn!(
                    "a peer has the same CAUSEWAY_REDIS_ADVERTISE, so clients get the wrong node: give each its own"
                );
            }
            published.clone_from(directory);
            is_new
        });
        report.clone()
    }

    /// Passes the group's status to `choice`, and its readiness to the node's health. Returns whether clients of ordered
    /// databases should use another node.
    fn follow_group(&self, ordered: &OrderedRole, choice: &mut RoleChoice) -> bool {
        let group = ordered.group.views().borrow().clone();
        choice.appoint(ordered.group.report(), &group.status);
        if group.is_ready {
            self.health.awaits_group.store(false, Ordering::Relaxed);
        }
        group.is_unavailable
    }
}

/// Returns the primary if it matters to clients: the node runs Raft with its peers, or a Sentinel client has asked some node for the
/// name `primary`. Nodes also choose a primary before that, but the log would make a leaderless cluster look as if it had a leader.
fn primary_in_use(report: &RoleReport) -> Option<u32> {
    let runs_raft = report.voter.as_ref().is_some_and(|voter| voter.group_state != GroupState::Alone);
    report.primary.filter(|_| runs_raft || report.demand == SentinelDemand::Primary)
}

fn shares_address(directory: &Directory) -> bool {
    directory.peers.iter().any(|peer| directory.own.as_ref() == Some(&peer.redis))
}
