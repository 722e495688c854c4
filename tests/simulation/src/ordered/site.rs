//! One node: its disk, the faults that act on it, and its process with the real replica and the real choice of the primary.

use causeway_checker::data_types::Millis;
use causeway_checker::ordered::OpBits;
use causeway_protocol::causality::{NodeId, VersionVector, WallMs};
use causeway_protocol::format::role::OrderedSettings;
use causeway_protocol::replica::{Append, MonoMs, Now, Replica, ReplicaOptions, Seed, View};
use causeway_protocol::roles::{Fitness, HeldOps, RoleChoice};
use causeway_protocol::types::{Keyspace, MinProtocol};

use super::calls::PeerCall;
use super::commands::LIMITS;
use super::shell::{BundleTask, ClientTask};
use crate::machine::replica_options;
use crate::volume::Volume;

const EPOCH_MS: Millis = 1_800_000_000_000;

#[derive(Default)]
pub(super) struct SimulatedSite {
    pub(super) volume: Volume,
    pub(super) durable: OpBits,
    pub(super) process: Option<SiteProcess>,
    pub(super) frozen_until: Millis,
    pub(super) powerless_until: Millis,
    pub(super) late_until: Millis,
}

impl SimulatedSite {
    /// Returns what its readers see.
    pub(super) fn keyspace(&self, now: Millis) -> Keyspace<'_> {
        Keyspace::new(&self.volume, LIMITS, WallMs(EPOCH_MS + now))
    }
}

/// What a process that has started awaits of one peer, as in the node's `catch_up.rs`.
#[derive(Clone, PartialEq)]
pub(super) enum CatchUpGoal {
    Answer,
    PeerAway,
    Ops { boot: u64, vector: VersionVector, until: Millis },
}

/// A clean stop that is under way.
#[derive(Clone, Copy)]
pub(super) struct Resignation {
    /// Its place among the disruptions of the history.
    pub(super) fault: usize,
    pub(super) is_replaced: bool,
    pub(super) deadline: Millis,
}

pub(super) struct SiteProcess {
    pub(super) boot: u64,
    pub(super) started: Millis,
    pub(super) replica: Replica,
    /// As of the last commit.
    pub(super) view: View,
    pub(super) staged: Vec<Append>,
    /// The durable and the staged ops.
    pub(super) ops: OpBits,
    /// The peers' pushes that wait for an answer.
    pub(super) pushes: Vec<PeerCall>,
    pub(super) choice: RoleChoice,
    pub(super) decided: Millis,
    /// For each link, whether the last call for a role report has failed.
    pub(super) has_failed: Vec<bool>,
    /// For each link; empty once the process has caught up.
    pub(super) goals: Vec<CatchUpGoal>,
    pub(super) clients: Vec<ClientTask>,
    pub(super) bundles: Vec<BundleTask>,
    pub(super) drains_until: Millis,
    pub(super) resignation: Option<Resignation>,
    pub(super) wakes_at: Millis,
}

impl SiteProcess {
    pub(super) fn new(id: NodeId, nodes: usize, site: &SimulatedSite, boot: u64, now: Millis) -> Self {
        let options = ReplicaOptions { dot_cache_bytes: 0, ..replica_options(id, nodes) };
        let mut replica = Replica::new(options, Seed { boot, random: !boot }, site.volume.recover());
        replica.set_writable(MinProtocol::V5);
        Self {
            boot,
            started: now,
            view: replica.view(),
            replica,
            staged: Vec::new(),
            ops: site.durable,
            pushes: Vec::new(),
            choice: RoleChoice::new(id, nodes - 1),
            decided: now,
            has_failed: vec![false; nodes - 1],
            goals: vec![CatchUpGoal::Answer; nodes - 1],
            clients: Vec::new(),
            bundles: Vec::new(),
            drains_until: 0,
            resignation: None,
            wakes_at: 0,
        }
    }

    pub(super) fn order(&mut self, needs_majority: bool) {
        self.choice.order(OrderedSettings { databases: 0b11, needs_majority }, self.boot);
    }

    pub(super) fn clocks(&self, now: Millis) -> Now {
        Now { mono: MonoMs(now - self.started), wall: WallMs(EPOCH_MS + now) }
    }

    pub(super) fn held(&self) -> HeldOps<'_> {
        HeldOps { vector: &self.view.vector, ancestry: &self.view.ancestry }
    }

    fn is_catching_up(&mut self, now: Millis) -> bool {
        let is_open = |goal: &CatchUpGoal| match goal {
            CatchUpGoal::Answer => true,
            CatchUpGoal::PeerAway => false,
            CatchUpGoal::Ops { vector, until, .. } => {
                now < *until && !self.view.ancestry.includes(&self.view.vector, vector)
            }
        };
        let is_catching_up = self.goals.iter().any(is_open);
        if !is_catching_up && self.goals.iter().any(|goal| *goal != CatchUpGoal::PeerAway) {
            self.goals.clear();
        }
        is_catching_up
    }

    pub(super) fn is_stale(&self, now: Millis) -> bool {
        self.choice.is_stale(self.clocks(now).mono)
    }

    pub(super) fn decide(&mut self, now: Millis) {
        let is_catching_up = self.is_catching_up(now);
        let fitness = if now < self.drains_until || self.resignation.is_some() {
            Fitness::Unfit
        } else if is_catching_up {
            Fitness::CatchingUp
        } else {
            Fitness::Serving
        };
        let mono = self.clocks(now).mono;
        self.choice.decide(mono, fitness);
        self.choice.hand_over(mono, HeldOps { vector: &self.view.vector, ancestry: &self.view.ancestry });
        self.decided = now;
    }

    pub(super) fn describe(&self) -> String {
        let (report, routing) = (self.choice.report(), self.choice.routing());
        let tenure = routing.ticket.map(|ticket| ticket.tenure);
        format!(
            "node{}{} reaches {:?}, names {:?}, follows {}: {:?}, {} witnesses",
            report.node,
            if report.is_serving { "" } else { " (unfit)" },
            report.reached.as_deref().unwrap_or_default(),
            report.primary,
            tenure.map_or("none".to_owned(), |it| format!("{}.{:02x}.{}", it.node, it.boot as u8, it.term)),
            routing.route,
            routing.witnesses.len()
        )
    }
}
