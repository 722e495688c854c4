//! The rule on a simulated network, in which each node asks its peers at moments of its own.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::time::Duration;

use super::choice::{CLAIM_DELAY_MS, RoleChoice};
use crate::causality::NodeId;
use crate::format::role::{ClientAddress, SentinelDemand};
use crate::replica::{LinkId, MonoMs};

const ROUND_MS: u64 = 250;
const SEEDS: u64 = 40;

struct Network {
    nodes: Vec<RoleChoice>,
    serving: Vec<bool>,
    /// Pairs of nodes that don't reach each other, the lower id first.
    cuts: BTreeSet<(usize, usize)>,
    now: MonoMs,
    random: fastrand::Rng,
}

impl Network {
    /// Returns nodes that have just started, and are catching up.
    fn starting(size: usize, seed: u64) -> Self {
        let (nodes, random) = ((0..size).map(|id| started(id, size)).collect(), fastrand::Rng::with_seed(seed));
        Self { nodes, serving: vec![false; size], cuts: BTreeSet::new(), now: MonoMs(0), random }
    }

    /// Returns a network that has settled. Clients have asked node 0 for the primary.
    fn new(size: usize, seed: u64) -> Self {
        let mut network = Self { serving: vec![true; size], ..Self::starting(size, seed) };
        network.nodes[0].own.demand = SentinelDemand::Primary;
        network.settle();
        network
    }

    /// Each node asks each peer once, in any order.
    fn round(&mut self) {
        let size = self.nodes.len();
        let mut calls: Vec<_> = (0..size * size).map(|at| (at / size, at % size)).filter(|(a, b)| a != b).collect();
        self.random.shuffle(&mut calls);
        self.now.0 += ROUND_MS;
        for (from, to) in calls {
            self.nodes[to].decide(self.now, self.serving[to]);
            let answer = (self.nodes[to].own.clone(), Duration::from_millis(from.abs_diff(to) as u64));
            let is_reached = !self.cuts.contains(&(from.min(to), from.max(to)));
            self.nodes[from].hear(LinkId(to - usize::from(to > from)), is_reached.then_some(answer));
            self.nodes[from].decide(self.now, self.serving[from]);
        }
    }

    /// Returns the primary that each node names in the end, and checks that nothing changes any more.
    fn settle(&mut self) -> Vec<Option<u32>> {
        let [earlier, later] = [(); 2].map(|()| {
            (0..2 * self.nodes.len() as u64 * CLAIM_DELAY_MS / ROUND_MS).for_each(|_| self.round());
            self.nodes.iter().map(|node| (node.own.clone(), node.directory.clone())).collect::<Vec<_>>()
        });
        assert_eq!(earlier, later, "with the cuts {:?}", self.cuts);
        later.iter().map(|(report, _)| report.primary).collect()
    }

    fn split(&mut self, side: &[usize]) {
        let pairs = (0..self.nodes.len()).flat_map(|high| (0..high).map(move |low| (low, high)));
        self.cuts = pairs.filter(|(low, high)| side.contains(low) != side.contains(high)).collect();
    }

    fn dismissals(&self) -> Vec<u64> {
        self.nodes.iter().map(|node| node.directory.dismissals).collect()
    }
}

fn address(id: usize) -> ClientAddress {
    ClientAddress { host: format!("node{id}"), port: 6379 }
}

fn started(id: usize, size: usize) -> RoleChoice {
    let mut node = RoleChoice::new(NodeId(id as u32), size - 1);
    node.own.address = Some(address(id));
    node
}

#[test]
fn nodes_that_start_together_make_one_claim() {
    for seed in 0..SEEDS {
        let (mut network, mut claimants) = (Network::starting(3, seed), BTreeSet::new());
        let starts = [(); 3].map(|()| network.random.u8(..6));
        for round in 0..24 {
            network.serving = starts.iter().map(|start| round >= *start).collect();
            network.round();
            claimants.extend(network.nodes.iter().filter_map(|node| node.own.primary));
        }
        assert_eq!(claimants.len(), 1, "seed {seed}: {starts:?}");
    }
}

#[test]
fn primary_that_was_cut_off_does_not_take_the_role_back() {
    for (seed, size) in (0..SEEDS).zip([2, 3, 5].into_iter().cycle()) {
        let mut network = Network::new(size, seed);
        assert_eq!(network.settle(), vec![Some(0); size]);
        network.split(&[0]);
        assert_eq!(network.settle(), (0..size).map(|id| Some(id.min(1) as u32)).collect::<Vec<_>>());
        network.split(&[]);
        assert_eq!(network.settle(), vec![Some(1); size]);
        let dismissed: Vec<_> = network.dismissals().iter().map(|count| *count > 0).collect();
        assert_eq!(dismissed, (0..size).map(|id| id == 0).collect::<Vec<_>>(), "seed {seed}");
    }
}

#[test]
fn larger_side_keeps_its_primary() {
    for seed in 0..SEEDS {
        let mut network = Network::new(5, seed);
        network.split(&[3, 4]);
        assert_eq!(network.settle(), [0, 0, 0, 3, 3].map(Some));
        network.split(&[]);
        assert_eq!(network.settle(), [Some(0); 5]);
        assert_eq!(network.dismissals()[..3], [0; 3]);
    }
}

#[test]
fn restarted_node_follows_the_primary_that_it_finds() {
    for seed in 0..SEEDS {
        let mut network = Network::new(3, seed);
        network.split(&[0]);
        network.settle();
        network.nodes[0] = started(0, 3);
        network.split(&[]);
        assert_eq!((network.settle(), network.dismissals()), (vec![Some(1); 3], vec![0; 3]));
    }
}

#[test]
fn node_that_stops_serving_names_its_fastest_peer() {
    let mut network = Network::new(4, 0);
    network.serving[0] = false;
    assert_eq!(network.settle(), [Some(1); 4]);
    assert_eq!(network.nodes[0].directory.substitute, Some(address(1)));
    network.serving[1] = false;
    network.settle();
    network.serving[1] = true;
    assert_eq!(network.settle(), [Some(2); 4]);
    assert_eq!(network.nodes[0].directory.substitute, Some(address(2)), "the substitute stays");
    network.serving.fill(false);
    assert_eq!(network.settle(), [None; 4]);
    assert!(network.nodes.iter().all(|node| node.directory.primary.as_ref().unwrap().is_down));
}

#[test]
fn without_sentinel_clients_nobody_is_dismissed() {
    let mut network = Network { serving: vec![true; 3], ..Network::starting(3, 0) };
    assert_eq!(network.settle(), [Some(0); 3]);
    network.serving[0] = false;
    assert_eq!((network.settle(), network.dismissals()), (vec![Some(1); 3], vec![0; 3]));
}

#[test]
fn any_network_settles_and_a_whole_one_agrees() {
    for seed in 0..SEEDS {
        let size = 2 + seed as usize % 5;
        let mut network = Network::new(size, seed);
        for _ in 0..20 {
            let (one, other) = (network.random.usize(..size), network.random.usize(..size));
            match network.random.u8(..4) {
                0 => network.nodes[one] = started(one, size),
                1 => network.serving[one] ^= one > 0,
                _ => network.cuts = &network.cuts ^ &[(one.min(other), one.max(other))].into(),
            }
            (0..network.random.u8(..6)).for_each(|_| network.round());
        }
        for (id, primary) in network.settle().into_iter().enumerate().filter(|(id, _)| network.serving[*id]) {
            let primary = primary.unwrap() as usize;
            assert!(network.serving[primary] && network.nodes[primary].own.primary == Some(primary as u32));
            assert!(id == primary || !network.cuts.contains(&(id.min(primary), id.max(primary))), "seed {seed}");
        }
        network.split(&[]);
        let named = network.settle();
        assert!(named[0].is_some() && named == vec![named[0]; size], "seed {seed}: {named:?}");
    }
}
