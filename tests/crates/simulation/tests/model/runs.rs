//! The bounds that are explored, and wrong variants of the model that must break a property.
//!
//! Bounds multiply: one more write makes ten times the states. So each run is large in one dimension and small in the
//! others. Ignored tests take minutes: `cargo test --release --test model -- --ignored`.

use std::collections::BTreeSet;

use stateright::{Checker, HasDiscoveries, Model};

use crate::state::{EventBudget, Names};
use crate::truth::{COUNTED, COVERED, DELETED, DOTS, REPLACED, SIBLINGS};
use crate::{Bounds, Change, Variant};

/// Nodes with different ids.
const TWO: &[u32] = &[0, 1];
const THREE: &[u32] = &[0, 1, 2];
/// Two processes with the same node id, and another node.
const TWO_OWNERS: &[u32] = &[0, 0, 1];

/// How many of the shapes a write may have: give one key a value; also delete it; also give both keys values.
const VALUES: usize = 1;
const DELETES: usize = 2;
const BOTH_KEYS: usize = 3;

fn bounds(nodes: &[u32], shapes: usize, [writes, crashes, restores]: [usize; 3]) -> Bounds {
    let all = vec![vec![(0, Change::Set)], vec![(0, Change::Delete)], vec![(0, Change::Set), (1, Change::Set)]];
    let shapes = all.into_iter().take(shapes).collect();
    let is_reduced = nodes != TWO_OWNERS;
    let left = EventBudget { writes, crashes, restores };
    let nodes = nodes.to_vec();
    Bounds { nodes, shapes, clients: 1, is_reduced, left, names: Names::Ascending, variant: Variant::Right }
}

const SESSION: &[Change] = &[Change::Set, Change::Touch, Change::Delete];
const COUNTER: &[Change] = &[Change::Add, Change::Delete];

/// Bounds in which writes without a context make these changes to one key.
fn one_key(nodes: &[u32], changes: &[Change], events: [usize; 3]) -> Bounds {
    let shapes = changes.iter().map(|change| vec![(0, *change)]).collect();
    Bounds { shapes, clients: 0, ..bounds(nodes, 0, events) }
}

/// Visits every state, breadth first, and checks all properties.
fn explore(bounds: Bounds) {
    judge(bounds.clone().checker().spawn_bfs().join(), &bounds);
}

/// Like `explore`, but depth first, which keeps far fewer states in memory.
fn explore_long(bounds: Bounds) {
    judge(bounds.clone().checker().spawn_dfs().join(), &bounds);
}

fn judge(checker: impl Checker<Bounds>, bounds: &Bounds) {
    checker.assert_properties();
    assert!(checker.is_done(), "not explored completely: {bounds:?}");
    println!("{} states, {} steps deep at most: {bounds:?}", checker.unique_state_count(), checker.max_depth());
}

#[test]
fn three_nodes_write_and_delete_both_keys() {
    explore(bounds(THREE, BOTH_KEYS, [3, 0, 0]));
}

/// The other runs skip states that differ only in the names of nodes. This one visits all.
#[test]
fn three_nodes_without_symmetry_reduction() {
    explore(Bounds { is_reduced: false, ..bounds(THREE, VALUES, [3, 0, 0]) });
}

#[test]
fn three_nodes_make_four_writes() {
    explore(bounds(THREE, VALUES, [4, 0, 0]));
}

#[test]
fn three_nodes_write_touch_and_delete() {
    explore(one_key(THREE, SESSION, [4, 0, 0]));
}

#[test]
fn three_nodes_add_and_delete() {
    explore(one_key(THREE, COUNTER, [4, 0, 0]));
}

#[test]
fn counters_survive_crashes_restored_and_copied_volumes() {
    explore(one_key(TWO, COUNTER, [3, 1, 1]));
    explore(one_key(TWO_OWNERS, COUNTER, [3, 1, 0]));
}

#[test]
fn two_clients_carry_contexts() {
    explore(Bounds { clients: 2, ..bounds(THREE, DELETES, [3, 0, 0]) });
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes a minute without --release")]
fn three_nodes_crash_and_come_back_from_copies() {
    explore(bounds(THREE, VALUES, [3, 1, 1]));
    explore(Bounds { names: Names::Descending, ..bounds(THREE, VALUES, [3, 1, 1]) });
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes a minute without --release")]
fn three_nodes_crash_during_writes_and_deletes() {
    explore(bounds(THREE, BOTH_KEYS, [3, 1, 0]));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes two minutes without --release")]
fn two_nodes_write_on_after_crash_and_restore() {
    explore(bounds(TWO, VALUES, [4, 1, 1]));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes a minute without --release")]
fn two_processes_share_a_node_id() {
    explore(bounds(TWO_OWNERS, VALUES, [3, 1, 0]));
    explore(Bounds { names: Names::Descending, ..bounds(TWO_OWNERS, VALUES, [3, 1, 0]) });
}

#[test]
#[ignore = "takes minutes"]
fn endurance_three_nodes_write_delete_and_write_both_keys_more() {
    explore_long(bounds(THREE, BOTH_KEYS, [4, 0, 0]));
}

#[test]
#[ignore = "takes minutes"]
fn endurance_three_nodes_crash_and_come_back_from_copies() {
    explore_long(bounds(THREE, BOTH_KEYS, [3, 1, 1]));
    explore_long(bounds(THREE, VALUES, [4, 1, 1]));
}

#[test]
#[ignore = "takes minutes"]
fn endurance_two_processes_share_a_node_id() {
    explore_long(bounds(TWO_OWNERS, VALUES, [4, 1, 0]));
    explore_long(bounds(TWO_OWNERS, VALUES, [3, 1, 1]));
}

/// Checks that a wrong variant of the model breaks the property that it should break, and prints the steps to it.
#[track_caller]
fn must_break(property: &'static str, variant: Variant, mut bounds: Bounds) {
    bounds.variant = variant;
    let until = HasDiscoveries::AllOf(BTreeSet::from([property]));
    let checker = bounds.checker().finish_when(until).spawn_bfs().join();
    let steps = checker.discovery(property).map(|path| path.into_actions());
    let Some(steps) = steps else { panic!("{variant:?} does not break '{property}'") };
    println!("{variant:?}: {steps:?}");
}

#[test]
fn each_wrong_variant_breaks_its_property() {
    must_break(REPLACED, Variant::TokenCoversVector, bounds(TWO, VALUES, [3, 0, 0]));
    must_break(COVERED, Variant::FoldingDropsAllOlder, bounds(TWO, VALUES, [3, 0, 1]));
    must_break(DOTS, Variant::IncarnationSurvivesCrash, bounds(TWO, VALUES, [3, 1, 0]));
    must_break(DOTS, Variant::IncarnationSurvivesCrash, bounds(TWO, VALUES, [3, 0, 1]));
    must_break(DELETED, Variant::RenewalWritesAgain, one_key(TWO, SESSION, [3, 0, 0]));
    must_break(COUNTED, Variant::SumIsTakenOver, one_key(TWO, COUNTER, [3, 0, 1]));
    must_break(SIBLINGS, Variant::DependenciesAreIgnored, bounds(THREE, VALUES, [2, 0, 0]));
}
