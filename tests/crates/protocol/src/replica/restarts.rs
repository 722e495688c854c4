//! Nodes that restart many times, with a write each time, while another node is unreachable.

use causeway_protocol::causality::{CausalContext, NodeId, Origin};
use causeway_protocol::format;
use causeway_protocol::replica::*;

use super::world::World;
use crate::node::TestNode;

/// Restarts a node and writes to it. Then the two reachable nodes exchange their ops.
fn restart_and_write(world: &mut World, node: usize, value: usize) {
    world.restart(node);
    world.write(node, &[(["a", "b"][node], Some(&value.to_string()))], Replaces::Held);
    for _ in 0..100 {
        (0..2).for_each(|id| world.persist(id));
        if world.deliver(0).is_none() {
            world.tick(TICK_MS);
        }
        let [first, second, _] = &world.nodes[..] else { unreachable!("three nodes") };
        if first.vector() == second.vector() && first.replica.checkpoint().vector == second.replica.checkpoint().vector
        {
            world.effects.clear();
            return;
        }
    }
    panic!("the two don't tell each other: {:?}", world.vectors());
}

/// Three nodes. The last one is unreachable while the others restart `restarts` times. If `met`, it has their first writes.
fn check_catch_up_after_restarts(restarts: usize, met: bool) {
    let mut world = World::new(3, |_| {});
    if met {
        (0..2).for_each(|node| restart_and_write(&mut world, node, 0));
        world.settle();
    }
    world.cut = [(0, 2), (1, 2), (2, 0), (2, 1)].into();
    for value in 1..=restarts {
        (0..2).for_each(|node| restart_and_write(&mut world, node, value));
    }
    world.batch_ops = 512;
    world.cut.clear();
    world.settle();
    let lives = restarts + usize::from(met);
    for node in &world.nodes {
        let view = node.replica.view();
        assert_eq!(view.vector.len(), 2, "one entry a node: {}", view.vector);
        assert_eq!(view.incarnations(), [(NodeId(0), lives), (NodeId(1), lives)].into());
        for key in ["a", "b"] {
            let texts = Vec::from_iter(values(node, key).into_iter().map(|(_, text)| text));
            assert_eq!(texts, [restarts.to_string()], "{key}");
        }
    }
    // Once all nodes have sent their peer states, none seems to lack anything.
    for _ in 0..200 {
        while world.deliver(0).is_some() {}
        world.tick(TICK_MS);
    }
    let view = world.nodes[0].replica.view();
    assert!(view.links.iter().all(|link| view.lacks(link).is_empty()), "{:?}", view.links);
}

#[test]
fn new_peer_catches_up_on_a_thousand_restarts() {
    check_catch_up_after_restarts(1_000, false);
}

#[test]
fn absent_peer_catches_up_on_a_thousand_restarts() {
    check_catch_up_after_restarts(1_000, true);
}

#[test]
fn node_past_incarnation_limit_refuses_only_writes() {
    let mut world = World::new(2, |options| options.max_incarnations = 3);
    for value in ["1", "2", "3"] {
        assert!(!world.nodes[0].replica.view().out_of_incarnations);
        world.restart(0);
        world.write(0, &[("a", Some(value))], Replaces::Held);
        world.settle();
    }
    world.write(0, &[("a", Some("in the last life"))], Replaces::Held);
    world.settle();
    assert!(!world.nodes[0].replica.view().out_of_incarnations, "the last goes on");
    world.restart(0);
    assert!(world.nodes[0].replica.view().out_of_incarnations);
    world.effects.clear();
    world.write(0, &[("a", Some("refused"))], Replaces::Held);
    let refused = world.effects.iter().any(|(_, effect)| {
        let refused = Err(WriteError::TooManyIncarnations { limit: 3 });
        matches!(effect, Effect::Written { outcome, .. } if *outcome == refused)
    });
    assert!(refused, "{:?}", world.effects);
    // The node still takes its peers' writes, and its own earlier writes reach them.
    world.write(1, &[("b", Some("new"))], Replaces::Held);
    world.settle();
    for node in &world.nodes {
        assert_eq!(node.records.of("a").latest().unwrap().value, "in the last life".into());
        assert_eq!(node.records.of("b").latest().unwrap().value, "new".into());
    }
}

fn encoded_context(node: &TestNode) -> String {
    format::context::encode(&CausalContext::of_state(node.vector()))
}

/// Returns the origins and values of a key.
fn values(node: &TestNode, key: &str) -> Vec<(Origin, String)> {
    node.records.of(key).iter().map(|sibling| (sibling.dot.origin, sibling.value.text().unwrap().to_owned())).collect()
}

/// All three nodes restart and write, and the last one is partitioned meanwhile. Vectors and contexts stay as small as after
/// the first restart, and each node knows all incarnations and no more.
fn check_sizes_after_restarts(restarts: usize) {
    const KEYS: [&str; 3] = ["a", "b", "c"];
    let mut world = World::new(3, |_| {});
    world.batch_ops = 4_096;
    world.cut = [(0, 2), (1, 2), (2, 0), (2, 1)].into();
    let lengths = |world: &World| Vec::from_iter(world.nodes.iter().map(|node| encoded_context(node).len()));
    let mut first_lengths = None;
    for value in 1..=restarts {
        for (node, key) in KEYS.into_iter().enumerate() {
            world.restart(node);
            world.set(node, key, &value.to_string());
            world.deliver_all();
        }
        first_lengths.get_or_insert_with(|| lengths(&world));
        world.pass(TICK_MS);
        world.effects.clear();
        assert!(world.nodes[0].vector().len() <= 2 && world.nodes[2].vector().len() == 1, "{:?}", world.vectors());
    }
    assert_eq!(Some(lengths(&world)), first_lengths, "each node has met as many nodes as at first");
    world.cut.clear();
    assert!(world.until_equal() < 10_000);
    let first = &world.nodes[0];
    for node in &world.nodes {
        let view = node.replica.view();
        assert_eq!((view.vector.len(), encoded_context(node)), (3, encoded_context(first)));
        assert_eq!(node.records.keys.len(), KEYS.len());
        assert_eq!(KEYS.map(|key| values(node, key)), KEYS.map(|key| values(first, key)));
        assert!(view.incarnations().into_values().all(|lives| lives == restarts), "{:?}", view.incarnations());
    }
}

#[test]
fn restarts_do_not_grow_vectors_or_contexts() {
    check_sizes_after_restarts(300);
}

#[test]
#[ignore = "takes long"]
fn ten_thousand_restarts_do_not_grow_vectors_or_contexts() {
    check_sizes_after_restarts(10_000);
}
