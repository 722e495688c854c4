//! A simulated network for the choice of the primary, with one-way cuts, frozen nodes, late reports and clients.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{CLAIM_DELAY_MS, Fitness, RoleChoice};
use crate::causality::NodeId;
use crate::format::role::{ClientAddress, RoleReport, SentinelDemand};
use crate::replica::{LinkId, MonoMs};

const ROUND_MS: u64 = 50;
/// The pause between two calls to a peer, and the timeout after which the peer is unreachable.
const PAUSE_MS: u64 = 250;
const SILENCE_MS: u64 = 2_000;

/// A node's request for one peer's `RoleReport`, from which the nodes choose the primary.
#[derive(Clone)]
#[expect(clippy::large_enum_variant, reason = "a network has few calls")]
enum RoleCall {
    Asking { since: u64 },
    Answered { report: RoleReport, arrival: u64 },
}

/// A simulated Sentinel client. It asks any node for the primary, connects a moment later, and stays until it is dismissed.
#[derive(Clone, Copy, Debug)]
enum SentinelUser {
    Asking,
    Connecting { node: usize, arrival: u64 },
    Connected { node: usize, dismissals: u64 },
}

pub(super) struct Network {
    pub(super) nodes: Vec<RoleChoice>,
    pub(super) fitness: Vec<Fitness>,
    pub(super) frozen: Vec<bool>,
    /// The broken links: the calls of the first node of a pair don't reach the second.
    pub(super) cuts: BTreeSet<(usize, usize)>,
    /// How late a report can arrive.
    pub(super) max_delay_ms: u64,
    pub(super) random: fastrand::Rng,
    seed: u64,
    calls: BTreeMap<(usize, usize), RoleCall>,
    clients: Vec<SentinelUser>,
    now: u64,
}

impl Network {
    /// Returns nodes that have just started, without clients.
    pub(super) fn starting(size: usize, seed: u64) -> Self {
        Self {
            nodes: (0..size).map(|id| started(id, size)).collect(),
            fitness: vec![Fitness::Serving; size],
            frozen: vec![false; size],
            cuts: BTreeSet::new(),
            max_delay_ms: 100,
            random: fastrand::Rng::with_seed(seed),
            seed,
            calls: pairs(size).map(|pair| (pair, RoleCall::Asking { since: 0 })).collect(),
            clients: Vec::new(),
            now: 0,
        }
    }

    /// Returns a network whose clients are at the primary, node 0.
    pub(super) fn new(size: usize, seed: u64) -> Self {
        let mut network = Self::starting(size, seed);
        network.run(2 * CLAIM_DELAY_MS);
        network.clients = vec![SentinelUser::Asking; 8];
        network.run(2 * CLAIM_DELAY_MS);
        assert_eq!(network.primaries(), vec![Some(0); size]);
        network
    }

    pub(super) fn run(&mut self, ms: u64) {
        let size = self.nodes.len();
        let mut calls: Vec<_> = pairs(size).filter(|(from, _)| !self.frozen[*from]).collect();
        for _ in 0..ms / ROUND_MS {
            self.now += ROUND_MS;
            self.random.shuffle(&mut calls);
            calls.iter().for_each(|(from, to)| self.advance_call(*from, *to));
            (0..size).for_each(|node| self.decide(node));
            for client in 0..self.clients.len() {
                self.clients[client] = self.advance_client(self.clients[client]);
            }
        }
    }

    fn decide(&mut self, node: usize) {
        if !self.frozen[node] {
            self.nodes[node].decide(MonoMs(self.now), self.fitness[node]);
        }
    }

    fn advance_call(&mut self, from: usize, to: usize) {
        let is_reached = !self.cuts.contains(&(from, to)) && !self.frozen[to];
        let answer = match &self.calls[&(from, to)] {
            RoleCall::Asking { since } if *since <= self.now && is_reached => {
                self.decide(to);
                let arrival = self.now + self.random.u64(..=self.max_delay_ms);
                self.calls.insert((from, to), RoleCall::Answered { report: self.nodes[to].report().clone(), arrival });
                return;
            }
            RoleCall::Asking { since } if since + SILENCE_MS <= self.now => None,
            RoleCall::Answered { report, arrival } if *arrival <= self.now => Some(report.clone()),
            _ => return,
        };
        let distance = Duration::from_millis(from.abs_diff(to) as u64);
        self.nodes[from].hear(LinkId(to - usize::from(to > from)), answer.map(|report| (report, distance)));
        self.decide(from);
        self.calls.insert((from, to), RoleCall::Asking { since: self.now + PAUSE_MS });
    }

    fn advance_client(&mut self, client: SentinelUser) -> SentinelUser {
        let asked = self.random.usize(..self.nodes.len());
        match client {
            SentinelUser::Asking if !self.frozen[asked] => {
                self.nodes[asked].record_demand(SentinelDemand::Primary);
                let Some(primary) = &self.nodes[asked].directory().primary else { return client };
                SentinelUser::Connecting { node: primary.node as usize, arrival: self.now + self.random.u64(..300) }
            }
            SentinelUser::Connecting { node, arrival } if arrival <= self.now => {
                SentinelUser::Connected { node, dismissals: self.nodes[node].directory().dismissals }
            }
            SentinelUser::Connected { node, dismissals } if dismissals != self.nodes[node].directory().dismissals => {
                SentinelUser::Asking
            }
            _ => client,
        }
    }

    /// Returns the primary that each node names in the end, and checks that nothing changes any more.
    pub(super) fn settle(&mut self) -> Vec<Option<u32>> {
        let [earlier, later] = [20_000, 10_000].map(|ms| {
            self.run(ms);
            self.nodes.iter().map(|node| (node.report().clone(), node.directory().clone())).collect::<Vec<_>>()
        });
        assert_eq!(earlier, later, "seed {}, with the cuts {:?}", self.seed, self.cuts);
        self.primaries()
    }

    pub(super) fn primaries(&self) -> Vec<Option<u32>> {
        self.nodes.iter().map(|node| node.report().primary).collect()
    }

    pub(super) fn dismissals(&self) -> Vec<u64> {
        self.nodes.iter().map(|node| node.directory().dismissals).collect()
    }

    pub(super) fn assert_clients_at(&self, primary: usize) {
        let is_there =
            |client: &SentinelUser| matches!(client, SentinelUser::Connected { node, .. } if *node == primary);
        assert!(self.clients.iter().all(is_there), "seed {}: not at {primary}: {:?}", self.seed, self.clients);
    }

    pub(super) fn split(&mut self, side: &[usize]) {
        self.cuts = pairs(self.nodes.len()).filter(|(from, to)| side.contains(from) != side.contains(to)).collect();
    }

    pub(super) fn restart(&mut self, id: usize) {
        self.nodes[id] = started(id, self.nodes.len());
        for (_, call) in self.calls.iter_mut().filter(|((from, _), _)| *from == id) {
            *call = RoleCall::Asking { since: self.now };
        }
        for client in &mut self.clients {
            if matches!(client, SentinelUser::Connected { node, .. } if *node == id) {
                *client = SentinelUser::Asking;
            }
        }
    }
}

pub(super) fn pairs(size: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..size * size).map(move |at| (at / size, at % size)).filter(|(from, to)| from != to)
}

pub(super) fn address(id: usize) -> ClientAddress {
    ClientAddress { host: format!("node{id}"), port: 6379 }
}

fn started(id: usize, size: usize) -> RoleChoice {
    let mut node = RoleChoice::new(NodeId(id as u32), size - 1);
    node.advertise(address(id), None);
    node
}
