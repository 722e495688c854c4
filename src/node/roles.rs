//! Which nodes the Sentinel names `nearest` and `primary` stand for. docs/redis/failover.md describes them for users.
//!
//! A node with a [`ClientAddress`] or ordered databases asks each peer for its [`RoleReport`] several times a second;
//! `replication` makes the calls. [`causeway_protocol::roles`] has the rule. Its results are the [`Directory`], from which the Redis port
//! answers, and the routing of [ordered writes](super::ordering). Nothing is stored.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::role::{ClientAddress, RoleReport, SentinelDemand};
use causeway_protocol::replica::LinkId;
use causeway_protocol::roles::{Directory, Fitness, HeldOps, RoleChoice, Routing};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::health::NodeHealth;
use super::views::Views;

pub struct Roles {
    views: Arc<Views>,
    health: Arc<NodeHealth>,
    choice: Mutex<RoleChoice>,
    directory: watch::Sender<Directory>,
    routing: watch::Sender<Routing>,
    has_resigned: AtomicBool,
}

impl Roles {
    pub(super) fn new(own: NodeId, peers: usize, views: Arc<Views>, health: Arc<NodeHealth>) -> Self {
        let (directory, routing, has_resigned) = Default::default();
        Self { views, health, choice: Mutex::new(RoleChoice::new(own, peers)), directory, routing, has_resigned }
    }

    /// Sets the addresses by which clients reach this node. The node then takes part in the choice of the primary.
    pub fn advertise(&self, redis: ClientAddress, sentinel: Option<ClientAddress>) {
        self.choose(|choice| choice.advertise(redis, sentinel));
    }

    /// Passes on a peer's report and how long it took; `None` if the peer does not answer.
    pub fn hear(&self, link: LinkId, answer: Option<(RoleReport, Duration)>) {
        self.choose(|choice| choice.hear(link, answer));
    }

    /// Returns the report for this node's peers.
    pub fn report(&self) -> RoleReport {
        self.choose(|_| {})
    }

    /// Returns the directory for a client that asks for these names.
    pub fn directory(&self, demand: SentinelDemand) -> Directory {
        self.choose(|choice| choice.note_demand(demand));
        self.directory.borrow().clone()
    }

    /// The receiver sees a change of the node's [health](NodeHealth) only after the next call of a method of this module.
    pub fn watch_directory(&self) -> watch::Receiver<Directory> {
        self.directory.subscribe()
    }

    pub fn is_primary(&self) -> bool {
        self.report().claims()
    }

    pub fn routing(&self) -> Routing {
        self.routing.borrow().clone()
    }

    pub(super) fn watch_routing(&self) -> watch::Receiver<Routing> {
        self.routing.subscribe()
    }

    /// The routing does not change while the result exists.
    pub(super) fn lock(&self) -> MutexGuard<'_, RoleChoice> {
        self.choice.lock()
    }

    /// Makes this node unfit to be the primary, for good.
    pub(super) fn resign(&self) {
        self.has_resigned.store(true, Ordering::Relaxed);
        self.choose(|_| {});
    }

    /// Applies the rule after `change`, publishes the directory, and returns this node's report.
    pub(super) fn choose(&self, change: impl FnOnce(&mut RoleChoice)) -> RoleReport {
        let mut choice = self.choice.lock();
        change(&mut choice);
        let before = choice.report().primary;
        let now = self.views.mono_time();
        let has_resigned = self.has_resigned.load(Ordering::Relaxed);
        choice.decide(now, if has_resigned { Fitness::Unfit } else { self.health.fitness() });
        let view = self.views.latest().clone();
        choice.set_lagging(self.health.is_receiving_state() || view.read_only || self.health.refuses_peers());
        choice.hand_over(now, HeldOps { vector: &view.vector, ancestry: &view.ancestry });
        let routing = choice.routing();
        self.routing.send_if_modified(|old| std::mem::replace(old, routing.clone()) != *routing);
        let (report, directory) = (choice.report(), choice.directory());
        if let Some(primary) = report.primary.filter(|primary| Some(*primary) != before) {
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
}

fn shares_address(directory: &Directory) -> bool {
    directory.peers.iter().any(|peer| directory.own.as_ref() == Some(&peer.redis))
}
