//! Random schedules of four nodes that in the end can reach each other only along a chain; and the traffic of a healthy
//! mesh.

use std::collections::BTreeSet;

use causeway_protocol::replica::*;
use proptest::prelude::*;

use super::steps::{COMMON_WEIGHT, Step, common_step, expected, held, play};
use super::world::World;

const NODES: usize = 4;

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        COMMON_WEIGHT => common_step(NODES),
        6 => (0..NODES, 0..2usize).prop_map(|(node, key)| Step::Write { node, key, delete: false, second: false }),
        1 => (0..NODES, 0..NODES).prop_map(|(from, to)| Step::Cut { from, to }),
        2 => (0..NODES).prop_map(|node| Step::Restart { node, writes: true }),
        1 => (0..NODES).prop_map(|node| Step::FailCommit { node }),
        1 => (0..NODES).prop_map(|node| Step::RestoreDisk { node, writes: true }),
    ]
}

/// A node has capacity for one waiting op. Only addresses are configured, and peers are asked in turn as in a large cluster.
fn addresses_only(options: &mut ReplicaOptions) {
    options.max_waiting_ops = 1;
    options.digests_per_interval = 1;
    options.peers.iter_mut().for_each(|peer| *peer = None);
}

fn by_name(options: &mut ReplicaOptions) {
    options.max_waiting_ops = 1;
}

/// Cuts all connections except those along the chain.
fn leave_chain(world: &mut World, chain: &[usize]) {
    let open: BTreeSet<_> = chain.windows(2).flat_map(|pair| [(pair[0], pair[1]), (pair[1], pair[0])]).collect();
    let all = (0..NODES).flat_map(|from| (0..NODES).map(move |to| (from, to)));
    world.cut = all.filter(|ends| !open.contains(ends)).collect();
}

proptest! {
    #![proptest_config(crate::cases::few())]

    #[test]
    fn chain_topology_converges(
        steps in proptest::collection::vec(step(), 1..150),
        chain in Just((0..NODES).collect::<Vec<_>>()).prop_shuffle(),
        named: bool,
    ) {
        let mut world = World::new(NODES, if named { by_name } else { addresses_only });
        play(&mut world, &steps);
        // Restart the nodes that a failed commit made read-only.
        for node in 0..NODES {
            if world.nodes[node].replica.view().read_only {
                world.restart(node);
            }
        }
        leave_chain(&mut world, &chain);
        let healed_at = world.now_ms;
        world.settle();
        let took_ms = world.now_ms - healed_at;
        prop_assert!(took_ms < 15_000, "{} ms", took_ms);
        let expected = expected(&world);
        for node in 0..NODES {
            prop_assert_eq!(&held(&world, node), &expected, "node {}", node);
        }
        // After one more write on each node, every vector has one entry for each node, despite all restarts.
        world.cut.clear();
        for node in 0..NODES {
            world.write(node, &[("a", Some("last"))], Replaces::Held);
            world.settle();
        }
        prop_assert!(world.nodes[0].vector().len() == NODES, "{}", world.nodes[0].vector());
    }
}

/// Each message takes one tick.
#[test]
fn in_a_healthy_mesh_ops_arrive_once() {
    let mut world = World::new(5, |_| ());
    world.settle();
    let mut random = fastrand::Rng::with_seed(7);
    for _ in 0..2_000 {
        let under_way = world.messages.len();
        (0..under_way).for_each(|_| drop(world.deliver(0)));
        for node in 0..5 {
            if random.u8(..8) == 0 {
                world.write(node, &[("a", Some("v"))], Replaces::Held);
            }
            if random.u8(..3) > 0 {
                world.persist(node);
            }
        }
        world.tick(TICK_MS);
    }
    let received: u64 = world.nodes.iter().map(|node| node.replica.view().received_ops).sum();
    let redundant: u64 = world.nodes.iter().map(|node| node.replica.view().redundant_ops).sum();
    assert!(received > 1_000, "{received}");
    assert!(redundant * 20 <= received, "{redundant} of {received} ops were there before");
}

const MANY: usize = 24;

fn many_nodes() -> World {
    let mut world = World::new(MANY, |_| ());
    for node in 0..MANY {
        world.set(node, "a", "v");
        // The nodes did not all start at once.
        world.tick(35);
    }
    world.until_equal();
    world.pass(5_000);
    world
}

/// In a large cluster, idle peers are asked less often.
#[test]
fn large_cluster_bridges_a_cut_link_quickly() {
    for idle_ms in [0, 400, 1_100, 1_300] {
        let mut world = many_nodes();
        world.pass(idle_ms);
        world.cut.insert((0, MANY - 1));
        world.set(0, "a", "w");
        let took_ms = world.until_equal();
        assert!((500..1_500).contains(&took_ms), "{took_ms} ms");
    }
}

#[test]
fn many_nodes_catch_up_within_a_second_of_a_heal() {
    for cut_ms in [100, 800, 2_000, 9_000] {
        let mut world = many_nodes();
        let sides = (0..MANY).flat_map(|from| (0..MANY).map(move |to| (from, to)));
        world.cut = sides.filter(|(from, to)| (*from < MANY / 2) != (*to < MANY / 2)).collect();
        for node in [3, MANY - 3] {
            world.set(node, "a", "w");
        }
        world.pass(cut_ms);
        world.cut.clear();
        let took_ms = world.until_equal();
        assert!(took_ms < 1_000, "{took_ms} ms after {cut_ms} ms");
    }
}
