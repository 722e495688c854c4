//! The choice of the primary, on the simulated [`Network`].

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use super::Fitness::{LastResort, LocalLastResort, Serving, Unfit};
use super::network::{Network, address, pairs};
use crate::format::role::SentinelDemand;

const SEEDS: u64 = 60;

fn networks(sizes: &[usize]) -> impl Iterator<Item = (Network, usize)> {
    (0..SEEDS).zip(sizes.iter().cycle()).map(|(seed, size)| (Network::new(*size, seed), *size))
}

#[test]
fn nodes_that_start_together_make_one_claim() {
    for seed in 0..SEEDS {
        let mut network = Network::starting(3, seed);
        let mut claimants = BTreeSet::new();
        let starts = [(); 3].map(|()| network.random.u8(..30));
        for round in 0..120 {
            network.fitness = starts.iter().map(|start| if round >= *start { Serving } else { Unfit }).collect();
            network.run(50);
            claimants.extend(network.primaries().into_iter().flatten());
        }
        assert_eq!(claimants.len(), 1, "seed {seed}: {starts:?}");
    }
}

#[test]
fn primary_that_was_partitioned_or_frozen_does_not_take_the_role_back() {
    for (mut network, size) in networks(&[2, 3, 5]) {
        if network.random.bool() {
            network.split(&[0]);
        } else {
            network.frozen[0] = true;
        }
        assert_eq!(network.settle()[1..], vec![Some(1); size - 1]);
        network.split(&[]);
        network.frozen[0] = false;
        network.max_delay_ms = 900;
        assert_eq!(network.settle(), vec![Some(1); size]);
        assert_eq!(network.dismissals()[1..], vec![0; size - 1]);
        network.assert_clients_at(1);
    }
}

#[test]
fn node_that_was_frozen_during_a_switch_leaves_the_role_where_it_is() {
    for (mut network, _) in networks(&[3]) {
        network.frozen[0] = true;
        let moment = network.random.u64(1_500..3_000);
        network.run(moment);
        // Of two claims that never met, neither node can tell which is newer.
        if network.nodes[1].report().claims() {
            network.settle();
        }
        network.frozen[1] = true;
        assert_eq!(network.settle()[2], Some(2));
        network.frozen[1] = false;
        assert_eq!(network.settle()[1..], [Some(2); 2]);
    }
}

#[test]
fn larger_side_keeps_its_primary_and_says_so() {
    for (mut network, _) in networks(&[5]) {
        network.split(&[3, 4]);
        assert_eq!(network.settle(), [0, 0, 0, 3, 3].map(Some));
        let is_down: Vec<_> = network.nodes[3].directory().peers.iter().map(|peer| peer.is_down).collect();
        assert_eq!(is_down, [true, true, true, false]);
        network.split(&[]);
        assert_eq!(network.settle(), [Some(0); 5]);
        assert_eq!(network.dismissals()[..3], [0; 3]);
        let reminders: Vec<_> = network.nodes.iter().map(|node| node.directory().reminders).collect();
        assert_eq!(reminders, [1, 0, 0, 0, 0]);
    }
}

#[test]
fn primary_that_nobody_reaches_follows_the_majority() {
    for (mut network, size) in networks(&[3, 5]) {
        network.cuts = (1..size).map(|from| (from, 0)).collect();
        assert_eq!(network.settle(), vec![Some(1); size]);
        network.assert_clients_at(1);
    }
}

#[test]
fn clients_that_waited_for_a_starting_node_go_on_to_the_primary() {
    for (mut network, _) in networks(&[3]) {
        network.restart(0);
        network.frozen[0] = true;
        network.settle();
        network.assert_clients_at(0);
        network.frozen[0] = false;
        assert_eq!(network.settle(), [Some(1); 3]);
        assert_eq!(network.dismissals()[1..], [0; 2]);
        network.assert_clients_at(1);
    }
}

#[test]
fn clients_are_at_the_next_primary_three_seconds_after_a_drain() {
    for (mut network, _) in networks(&[2, 3, 5]) {
        network.fitness[0] = Unfit;
        network.run(3_000);
        network.assert_clients_at(1);
    }
}

#[test]
fn node_that_stops_serving_names_its_fastest_peer() {
    let mut network = Network::new(4, 0);
    network.fitness[0] = Unfit;
    assert_eq!(network.settle(), [Some(1); 4]);
    assert_eq!(network.nodes[0].directory().substitute, Some(address(1)));
    network.fitness[1] = Unfit;
    network.settle();
    network.fitness[1] = Serving;
    assert_eq!(network.settle(), [Some(2); 4]);
    assert_eq!(network.nodes[0].directory().substitute, Some(address(2)), "the substitute stays");
    network.fitness.fill(Unfit);
    assert_eq!(network.settle(), [None; 4]);
    assert!(network.nodes.iter().all(|node| node.directory().primary.as_ref().unwrap().is_down));
}

#[test]
fn read_only_nodes_stand_in_until_one_serves() {
    for (mut network, _) in networks(&[3]) {
        network.fitness = vec![Unfit, LastResort, LastResort];
        assert_eq!(network.settle(), [Some(1); 3]);
        assert_eq!([0, 1, 2].map(|node| network.nodes[node].directory().is_available), [false, true, true]);
        network.assert_clients_at(1);
        network.fitness[2] = Serving;
        assert_eq!(network.settle(), [Some(2); 3]);
        assert_eq!(network.nodes[1].directory().substitute, Some(address(2)));
        network.assert_clients_at(2);
    }
}

#[test]
fn read_only_node_without_a_majority_stands_for_local_until_a_peer_serves() {
    let mut network = Network::new(3, 0);
    for (peer, serves_locally) in [(Unfit, true), (Serving, false)] {
        network.fitness = vec![LocalLastResort, peer, Unfit];
        network.settle();
        let directory = network.nodes[0].directory();
        assert_eq!((directory.is_available, directory.serves_locally), (false, serves_locally));
    }
}

#[test]
fn without_sentinel_clients_nobody_is_dismissed() {
    let mut network = Network::starting(3, 0);
    assert_eq!(network.settle(), [Some(0); 3]);
    network.fitness[0] = Unfit;
    assert_eq!((network.settle(), network.dismissals()), (vec![Some(1); 3], vec![0; 3]));
}

/// Checks that the role comes to rest, and that each serving node then reaches its primary.
fn assert_rest(network: &mut Network) {
    for (id, primary) in network.settle().into_iter().enumerate() {
        if network.fitness[id] == Serving && !network.frozen[id] {
            let primary = primary.unwrap() as usize;
            assert!(network.fitness[primary] == Serving && network.nodes[primary].report().claims());
            assert!(!network.frozen[primary] && !network.cuts.contains(&(id, primary)));
        }
    }
}

/// Enumerates the ways to cut the links of a network, and tries one in every `stride`.
fn check_one_way_cuts(size: usize, stride: usize) {
    for pattern in (0..1 << pairs(size).count()).step_by(stride) {
        let mut network = Network::new(size, pattern);
        network.cuts = pairs(size).enumerate().filter(|(bit, _)| pattern >> bit & 1 == 1).map(|it| it.1).collect();
        assert_rest(&mut network);
    }
}

#[test]
fn role_rests_under_one_way_cuts() {
    check_one_way_cuts(3, 1);
}

#[test]
fn any_network_settles_and_a_whole_one_agrees() {
    check_random_faults(18);
}

#[test]
#[ignore = "takes long"]
fn role_rests_in_more_networks() {
    check_one_way_cuts(4, 7);
    check_random_faults(5 * SEEDS);
}

fn check_random_faults(seeds: u64) {
    for seed in 0..seeds {
        let size = 2 + seed as usize % 6;
        let mut network = Network::new(size, seed);
        network.max_delay_ms = network.random.u64(..900);
        for _ in 0..10 * size {
            let node = network.random.usize(..size);
            let other = (node + network.random.usize(1..size)) % size;
            match network.random.u8(..10) {
                0 => {
                    network.restart(node);
                    // No node stores the demand. If all restart between a client's question and its connection, only
                    // the next question brings it back.
                    network.nodes[node].record_demand(SentinelDemand::Primary);
                }
                1 => network.fitness[node] = network.random.choice([Serving, Serving, LastResort, Unfit]).unwrap(),
                2 => network.frozen[node] ^= true,
                _ => network.cuts = &network.cuts ^ &[(node, other)].into(),
            }
            let lasts = network.random.u64(..1_500);
            network.run(lasts);
        }
        assert_rest(&mut network);
        network.split(&[]);
        network.frozen.fill(false);
        network.fitness[0] = Serving;
        let named = network.settle();
        assert_eq!(named, vec![named[0]; size], "seed {seed}");
        network.assert_clients_at(named[0].unwrap() as usize);
    }
}
