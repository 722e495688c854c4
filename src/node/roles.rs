//! Which nodes the Sentinel names `nearest` and `primary` stand for. docs/redis/failover.md describes them for users.
//!
//! A node with a [`ClientAddress`] asks each peer for its [`RoleReport`] several times a second; `replication` makes the
//! calls. [`choice`] has the rule. Its result is the [`Directory`], from which the Redis port answers. Nothing is
//! stored, and no write depends on it.

mod choice;
#[cfg(test)]
mod tests;

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use self::choice::{RoleChoice, claims};
use super::{NodeHandle, ServiceState};
use crate::causality::NodeId;
use crate::format::role::{ClientAddress, RoleReport, SentinelDemand};
use crate::replica::{LinkId, MonoMs};

/// What a node tells Sentinel clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Directory {
    /// This node's configured address.
    pub own: Option<ClientAddress>,
    pub is_serving: bool,
    /// The peer that stands for `nearest` while this node does not serve.
    pub substitute: Option<ClientAddress>,
    /// The last known primary.
    pub primary: Option<Primary>,
    /// The addresses of the peers that answer, in the configured order.
    pub peers: Vec<ClientAddress>,
    /// Counts the moments at which this node's clients must ask a Sentinel again.
    pub dismissals: u64,
}

impl Directory {
    fn shares_address(&self) -> bool {
        self.own.as_ref().is_some_and(|own| self.peers.contains(own))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Primary {
    pub address: ClientAddress,
    pub term: u64,
    /// Whether it has lost the role, and no other node has taken it yet.
    pub is_down: bool,
}

pub(super) struct Roles {
    choice: Mutex<RoleChoice>,
    directory: watch::Sender<Directory>,
}

impl Roles {
    pub(super) fn new(own: NodeId, peers: usize) -> Self {
        Self { choice: Mutex::new(RoleChoice::new(own, peers)), directory: watch::Sender::default() }
    }
}

impl NodeHandle {
    /// Sets the address by which clients reach this node. The node then takes part in the choice of the primary.
    pub fn advertise(&self, address: ClientAddress) {
        self.choose_roles(|choice| choice.own.address = Some(address));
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
        self.choose_roles(|choice| choice.own.demand = choice.own.demand.max(demand));
        self.shared.roles.directory.borrow().clone()
    }

    /// The receiver sees a change of the node's [`ServiceState`] only after the next call of a method of this module.
    pub fn watch_directory(&self) -> watch::Receiver<Directory> {
        self.shared.roles.directory.subscribe()
    }

    pub fn is_primary(&self) -> bool {
        claims(&self.role_report())
    }

    /// Applies the rule after `change`, publishes the directory, and returns this node's report.
    pub(super) fn choose_roles(&self, change: impl FnOnce(&mut RoleChoice)) -> RoleReport {
        let mut choice = self.shared.roles.choice.lock();
        change(&mut choice);
        let (before, now) = (choice.own.primary, MonoMs(self.shared.epoch.elapsed().as_millis() as u64));
        choice.decide(now, self.service_state() == ServiceState::Serving);
        if let Some(primary) = choice.own.primary.filter(|primary| Some(*primary) != before) {
            tracing::info!(term = choice.own.term, "node {primary} is the primary for Sentinel clients");
        }
        self.shared.roles.directory.send_if_modified(|published| {
            let is_new = *published != choice.directory;
            if choice.directory.shares_address() && !published.shares_address() {
                tracing::warn!(
                    "a peer has the same CAUSEWAY_REDIS_ADVERTISE, so clients get the wrong node: give each its own"
                );
            }
            published.clone_from(&choice.directory);
            is_new
        });
        choice.own.clone()
    }
}
