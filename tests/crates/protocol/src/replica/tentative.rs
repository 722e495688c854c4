//! Tentative entries of the consensus group. A tentative entry sees its own ops, and no replica sees them before they are committed.

use std::sync::Arc;

use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::{Input, Op, Seed, TentativeEntry, TermWriter, Write};
use causeway_protocol::types::{Add, Change, Key};

use crate::builders::options;
use crate::node::TestNode;

fn term(seed: u64) -> TermWriter {
    TermWriter::new(Seed { boot: seed, random: seed })
}

fn add(amount: i64) -> Write {
    Write::new(vec![(Key::from("n"), Change::Add(Add::new(amount, None)))])
}

/// Computes a tentative entry with `increments` increments. Returns its ops and their [ids](causeway_protocol::types::OpSettings::id).
fn tentative_ops(node: &mut TestNode, writer: &mut TermWriter, increments: usize) -> (Vec<Arc<Op>>, Vec<u64>) {
    node.replica.set_time(node.now);
    let mut entry = TentativeEntry::begin(&mut node.replica, &node.records, writer).unwrap();
    let mut ids = Vec::new();
    for _ in 0..increments {
        ids.push(entry.layers()[1].op().id);
        entry.write(add(1)).unwrap();
    }
    let ops = entry.take_ops();
    entry.keep();
    (ops, ids)
}

fn commit(node: &mut TestNode, ops: &[Arc<Op>]) {
    node.process(Input::Committed { primary: NodeId(0), ops: ops.to_vec(), may_skip_sync: false });
}

fn sum(node: &TestNode) -> Option<String> {
    node.records.of("n").sum(node.now.wall).map(|sum| sum.to_string())
}

#[test]
fn tentative_entry_changes_the_replica_only_when_it_is_committed() {
    let mut primary = TestNode::new(options(0, 2), 1);
    let (ops, _) = tentative_ops(&mut primary, &mut term(7), 3);
    assert!(primary.staged.is_empty() && primary.replica.checkpoint().vector.is_empty());
    commit(&mut primary, &ops);
    commit(&mut primary, &ops);
    assert_eq!((sum(&primary).as_deref(), primary.log.len()), (Some("3"), 3));
}

#[test]
fn committed_op_waits_for_the_local_writes_that_its_tentative_entry_has_seen() {
    let [mut primary, mut follower] = [0, 1].map(|id| TestNode::new(options(id, 2), id.into()));
    primary.write(add(10));
    let (ops, _) = tentative_ops(&mut primary, &mut term(7), 2);
    commit(&mut follower, &ops);
    assert_eq!(sum(&follower), None);
    follower.receive(&primary);
    assert_eq!(sum(&follower).as_deref(), Some("12"));
}

#[test]
fn ops_of_two_groups_count_as_concurrent_after_a_restart() {
    let [mut here, mut other] = [0, 1].map(|id| TestNode::new(options(id, 2), id.into()));
    let write_in_term = |node: &mut TestNode, seed| {
        let writer = &mut term(seed);
        let mut entry = TentativeEntry::begin(&mut node.replica, &node.records, writer).unwrap();
        entry.write(Write { is_ordered: true, ..add(1) }).unwrap();
        let ops = entry.take_ops();
        commit(node, &ops);
    };
    write_in_term(&mut here, 7);
    write_in_term(&mut other, 8);
    here.restart();
    here.receive(&other);
    write_in_term(&mut here, 9);
    assert_eq!(here.replica.view().two_primaries.map(|counted| counted.writes), Some(1));
}

#[test]
fn next_term_repeats_no_dot_and_no_id_of_a_lost_tentative_entry() {
    let mut primary = TestNode::new(options(0, 2), 1);
    let mut first = term(7);
    let (kept, kept_ids) = tentative_ops(&mut primary, &mut first, 1);
    commit(&mut primary, &kept);
    let (lost, lost_ids) = tentative_ops(&mut primary, &mut first, 1);
    let (next, next_ids) = tentative_ops(&mut primary, &mut term(8), 1);
    assert_eq!(lost[0].dot, kept[0].dot.origin.dot(2));
    assert_eq!((next[0].dot.origin.node, next[0].dot.counter), (NodeId::GROUP, 1));
    assert_ne!(next[0].dot, kept[0].dot);
    assert_eq!(next[0].parents, [kept[0].dot]);
    assert!(kept_ids != lost_ids && lost_ids != next_ids && next_ids != kept_ids);
}

fn can_begin(node: &mut TestNode, writer: &mut TermWriter) -> bool {
    TentativeEntry::begin(&mut node.replica, &node.records, writer).map(TentativeEntry::keep).is_some()
}

/// Returns a primary that has staged the first op of its term, an increment.
fn primary_in_term() -> (TestNode, TermWriter) {
    let (mut primary, mut writer) = (TestNode::new(options(0, 2), 1), term(7));
    let (first, _) = tentative_ops(&mut primary, &mut writer, 1);
    assert!(!can_begin(&mut primary, &mut writer));
    commit(&mut primary, &first);
    (primary, writer)
}

#[test]
fn entry_reads_the_entries_in_flight() {
    let (mut primary, mut writer) = primary_in_term();
    let [first, second] = [2, 3].map(|increments| tentative_ops(&mut primary, &mut writer, increments).0);
    commit(&mut primary, &first);
    let (third, _) = tentative_ops(&mut primary, &mut writer, 4);
    commit(&mut primary, &[second, third].concat());
    assert_eq!(sum(&primary).as_deref(), Some("10"));
}

#[test]
fn local_write_of_a_key_in_flight_makes_the_next_entry_wait() {
    let (mut primary, mut writer) = primary_in_term();
    let (in_flight, _) = tentative_ops(&mut primary, &mut writer, 1);
    primary.write(Write::new(vec![(Key::from("other"), Change::Add(Add::new(1, None)))]));
    assert!(can_begin(&mut primary, &mut writer));
    primary.write(add(10));
    assert!(!can_begin(&mut primary, &mut writer));
    commit(&mut primary, &in_flight);
    assert!(can_begin(&mut primary, &mut writer));
}

#[test]
fn writes_that_allow_it_share_an_op_of_at_most_64_different_keys() {
    let (mut primary, mut writer) = primary_in_term();
    let mut entry = TentativeEntry::begin(&mut primary.replica, &primary.records, &mut writer).unwrap();
    let repeated = [(1, true), (2, true), (1, true), (3, false)];
    for (key, may_share_op) in repeated.into_iter().chain((10..75).map(|key| (key, true))) {
        let change = (Key::from(format!("k{key}")), Change::Add(Add::new(1, None)));
        entry.write(Write { may_share_op, ..Write::new(vec![change]) }).unwrap();
    }
    entry.close_op();
    let ops = entry.take_ops();
    assert_eq!(Vec::from_iter(ops.iter().map(|op| op.entries.len())), [2, 1, 1, 64, 1]);
    commit(&mut primary, &ops);
    assert_eq!(primary.records.of("k1").sum(primary.now.wall).unwrap().to_string(), "2");
}
