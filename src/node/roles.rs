//! Which nodes the Sentinel names `nearest` and `primary` stand for. docs/redis/failover.md describes them for users.
//!
//! A node with a [`ClientAddress`] or ordered databases asks each peer for its [`RoleReport`] several times a second;
//! `replication` makes the calls. [`causeway_protocol::roles`] has the rule. Its results are the [`Directory`], from which the Redis port
//! answers, and the routing of [ordered writes](super::ordering). Nothing is stored.

use std::sync::atomic::Ordering;
use std::time::Duration;

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::role::{ClientAddress, RoleReport, SentinelDemand};
use causeway_protocol::replica::LinkId;
use causeway_protocol::roles::{Directory, Fitness, HeldOps, RoleChoice};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{NodeHandle, ServiceState};

pub(super) struct Roles {
    pub(super) choice: Mutex<RoleChoice>,
    directory: watch::Sender<Directory>,
}

impl Roles {
    pub(super) fn new(own: NodeId, peers: usize) -> Self {
        Self { choice: Mutex::new(RoleChoice::new(own, peers)), directory: watch::Sender::default() }
    }
}

impl NodeHandle {
    /// Sets the addresses by which clients reach this node. The node then takes part in the choice of the primary.
    pub fn advertise(&self, redis: ClientAddress, sentinel: Option<ClientAddress>) {
        self.choose_roles(|choice| choice.advertise(redis, sentinel));
    }

    /// Passes on a peer's report and how long it took; `None` if the peer does not answer.
    pub fn heard_role(&self, link: LinkId, answer: Option<(RoleReport, Duration)>) {
        self.choose_roles(|choice| choice.hear(link, answer));
    }

    /// Returns the report for this node's peers.
    pub fn role_report(&self) -> RoleReport {
        self.choose_roles(|_| {})
    }

    /// Returns the directory for a client that asks for these names.
    pub fn directory(&self, demand: SentinelDemand) -> Directory {
        self.choose_roles(|choice| choice.note_demand(demand));
        self.shared.roles.directory.borrow().clone()
    }

    /// The receiver sees a change of the node's [`ServiceState`] only after the next call of a method of this module.
    pub fn watch_directory(&self) -> watch::Receiver<Directory> {
        self.shared.roles.directory.subscribe()
    }

    pub fn is_primary(&self) -> bool {
        self.role_report().claims()
    }

    fn fitness(&self) -> Fitness {
        match self.service_state() {
            _ if self.shared.ordering.has_resigned.load(Ordering::Relaxed) => Fitness::Unfit,
            ServiceState::Serving => Fitness::Serving,
            ServiceState::ReadOnly if !self.is_draining() => Fitness::ReadOnly,
            ServiceState::CatchingUp if self.shared.began_new => Fitness::Joining,
            ServiceState::CatchingUp => Fitness::CatchingUp,
            ServiceState::ReadOnly | ServiceState::Draining => Fitness::Unfit,
        }
    }

    /// Applies the rule after `change`, publishes the directory, and returns this node's report.
    pub(super) fn choose_roles(&self, change: impl FnOnce(&mut RoleChoice)) -> RoleReport {
        let mut choice = self.shared.roles.choice.lock();
        change(&mut choice);
        let before = choice.report().primary;
        let now = self.mono_time();
        choice.decide(now, self.fitness());
        let view = self.view();
        choice.set_lagging(self.is_receiving_state() || view.read_only || self.shared.disk_reserve.refuses_peers());
        choice.hand_over(now, HeldOps { vector: &view.vector, ancestry: &view.ancestry });
        let routing = choice.routing();
        self.shared.ordering.routing.send_if_modified(|old| std::mem::replace(old, routing.clone()) != *routing);
        let (report, directory) = (choice.report(), choice.directory());
        if let Some(primary) = report.primary.filter(|primary| Some(*primary) != before) {
            tracing::info!(term = report.term, "node {primary} is the primary");
        }
        self.shared.roles.directory.send_if_modified(|published| {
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
