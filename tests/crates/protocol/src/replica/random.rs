//! Random schedules. Messages are lost, delayed and duplicated, connections cut and nodes restarted. In the end all
//! nodes must hold the same, and it must be what the ops say.

use std::collections::BTreeSet;

use causeway_protocol::causality::{Ancestry, Dot, VersionVector};
use causeway_protocol::replica::*;
use causeway_protocol::types::Siblings;
use proptest::prelude::*;

use super::steps::{COMMON_WEIGHT, KEYS, Step, common_step, expected, held, play};
use super::world::World;

const NODES: usize = 3;

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        COMMON_WEIGHT => common_step(NODES),
        6 => (0..NODES, 0..2usize, proptest::bool::weighted(0.2), any::<bool>())
            .prop_map(|(node, key, delete, second)| Step::Write { node, key, delete, second }),
        3 => (0..NODES, 0..2usize).prop_map(|(node, key)| Step::WriteSeen { node, key }),
        2 => (0..NODES).prop_map(|node| Step::Read { node }),
        1 => (0..8usize).prop_map(|pick| Step::Duplicate { pick }),
        1 => (0..NODES).prop_map(|node| Step::RestoreDisk { node, writes: false }),
    ]
}

/// Steps that also trim logs, even if peers still need the trimmed ops.
fn trimming_step() -> impl Strategy<Value = Step> {
    prop_oneof![15 => step(), 1 => (0..NODES, 0..4usize).prop_map(|(node, keep)| Step::Trim { node, keep })]
}

fn small_buffer(options: &mut ReplicaOptions) {
    options.max_waiting_ops = 3;
}

/// Plays a schedule, heals the network, and checks the values of all nodes. Also returns the ops that all must have.
fn play_and_heal(steps: &[Step]) -> (World, BTreeSet<Dot>) {
    let mut world = World::new(NODES, small_buffer);
    let gone = play(&mut world, steps);
    world.cut.clear();
    world.settle();
    let expected = expected(&world);
    for node in 0..NODES {
        assert_eq!(held(&world, node), expected, "node {node}");
        assert_eq!(world.nodes[node].replica.view().totals.keys, expected.len() as u64);
    }
    let durable = &acknowledged(&world) - &gone;
    (world, durable)
}

/// Returns every dot that was acknowledged to a client.
fn acknowledged(world: &World) -> BTreeSet<Dot> {
    let written = world.effects.iter().filter_map(|(_, effect)| match effect {
        Effect::Written { outcome: Ok(written), .. } => Some(written.dot),
        _ => None,
    });
    written.collect()
}

proptest! {
    #![proptest_config(crate::cases::few())]

    #[test]
    fn all_nodes_end_equal_with_nothing_lost(steps in proptest::collection::vec(step(), 1..120)) {
        let (world, durable) = play_and_heal(&steps);
        for node in 0..NODES {
            let log: BTreeSet<Dot> = world.nodes[node].log.iter().map(|op| op.dot).collect();
            prop_assert_eq!(log.len(), world.nodes[node].log.len(), "an op was applied twice");
            prop_assert_eq!(&durable - &log, BTreeSet::new(), "acknowledged writes are missing on {}", node);
            prop_assert!(in_causal_order(&world, node), "node {} applied an op before one it depends on", node);
        }
    }

    #[test]
    fn nodes_converge_without_loss_despite_trimming(steps in proptest::collection::vec(trimming_step(), 1..120)) {
        let (world, durable) = play_and_heal(&steps);
        for node in 0..NODES {
            prop_assert_eq!(&durable - &world.included(node), BTreeSet::new(), "acknowledged writes are missing on {}", node);
        }
    }

    /// Merging two states must give the same as delivering the ops of each side to the other.
    #[test]
    fn a_merge_of_states_equals_the_delivery_of_their_ops(steps in proptest::collection::vec(step(), 1..80)) {
        let mut world = World::new(NODES, small_buffer);
        for (index, step) in steps.iter().enumerate() {
            match *step {
                Step::Write { node, key, delete, .. } => {
                    world.write(node, &[(KEYS[key], (!delete).then_some(index.to_string().as_str()))], Replaces::Held);
                }
                Step::Tick { .. } => world.tick(40),
                Step::Cut { from, to } => { world.cut.insert((from, to)); }
                _ => { world.persist_all(); world.deliver(0); }
            }
        }
        world.persist_all();
        let states: Vec<_> = world.nodes.iter().map(|node| (node.records.clone(), node.vector())).collect();
        world.cut.clear();
        world.settle();
        let ancestry = &world.nodes[0].replica.view().ancestry;
        for key in KEYS {
            let state = |node: usize| (states[node].0.of(key), states[node].1.clone());
            let merge = |left: (Siblings, VersionVector), right: (Siblings, VersionVector)| {
                let merge = StateMerge::new(&left.1, 0, &right.1, ancestry);
                (merge.merge(&left.0, &right.0), merge.vector().clone())
            };
            let dots = |state: &(Siblings, VersionVector)| state.0.iter().map(|sibling| sibling.dot).collect::<BTreeSet<_>>();
            let left = merge(merge(state(0), state(1)), state(2));
            let right = merge(state(0), merge(state(1), state(2)));
            prop_assert_eq!(dots(&left), dots(&right), "associative");
            prop_assert_eq!(dots(&merge(state(0), state(1))), dots(&merge(state(1), state(0))), "commutative");
            prop_assert_eq!(&merge(state(0), state(0)), &state(0), "idempotent");
            let delivered = held(&world, 0).remove(key).unwrap_or_default();
            prop_assert_eq!(dots(&left), delivered, "merge and delivery agree");
            prop_assert_eq!(&left.1, &world.nodes[0].vector());
        }
    }
}

fn in_causal_order(world: &World, node: usize) -> bool {
    let mut vector = VersionVector::new();
    let mut ancestry = Ancestry::new();
    world.nodes[node].log.iter().all(|op| {
        let previous = (op.dot.counter > 1).then(|| op.dot.origin.dot(op.dot.counter - 1));
        let mut wanted = previous.iter().chain(&op.parents).chain(&op.deps);
        let in_order = wanted.all(|dot| ancestry.covers(&vector, *dot));
        ancestry.insert(op.dot.origin, &op.parents);
        ancestry.advance(&mut vector, op.dot);
        in_order
    })
}

/// A peer with capacity for three waiting ops gets the backlogs of two origins that depend on each other. Refusals must
/// lead to progress, not to a standstill.
#[test]
fn a_full_buffer_delays_but_never_blocks() {
    let mut world = World::new(NODES, small_buffer);
    world.tick(TICK_MS);
    world.cut.extend([(0, 2), (1, 2)]);
    for round in 0..40 {
        world.write(round % 2, &[("a", Some(&round.to_string()))], Replaces::Held);
        (0..20).for_each(|_| {
            world.persist_all();
            world.deliver(0);
        });
        world.tick(TICK_MS);
    }
    world.cut.clear();
    world.cut.insert((0, 2));
    world.settle();
    assert_eq!(world.nodes[2].log.len(), 40);
}
