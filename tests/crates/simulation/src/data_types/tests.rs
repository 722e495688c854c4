//! A batch of generated scenarios, and some in which release 0.3.0 loses or repeats writes, although all nodes and clocks are healthy.

use causeway_checker::data_types::RedisCommand::{self, Del, Expire, IncrBy, Put, Raise, Ranked, Read, Remove};
use causeway_checker::data_types::ValueKind::{Hash, List, Set};
use causeway_checker::data_types::{RankedCommand, Release, Scalar, Side};
use causeway_protocol::types::{KeyStates, NameRange};

use super::scenario::Move::DeliverEverywhere;
use super::scenario::{Forms, KeyCall, KeyCommand, Layout, Move, TypesScenario};
use super::{MONTH_MS, SmallCluster, play};
use crate::Suite;

const A: usize = 0;
const B: usize = 1;
const PAUSE_MS: u64 = 10;

fn transaction(node: usize, commands: &[(usize, RedisCommand)]) -> Move {
    let commands = commands.iter().map(|(key, command)| (*key, (*command).into())).collect();
    Move::Request { node, call: KeyCall::Commands(commands), commits: true }
}

fn on_one_key(node: usize, commands: &[RedisCommand]) -> Move {
    transaction(node, &Vec::from_iter(commands.iter().map(|command| (0, *command))))
}

fn push(name: usize) -> RedisCommand {
    Ranked(List, RankedCommand::Push(Side::Last, name))
}

fn add_member(name: usize) -> RedisCommand {
    Put(Set, name, Scalar::Member)
}

fn broken_property(forms: Forms, moves: &[Move]) -> Option<&'static str> {
    let layout = Layout { forms, ..Layout::default() };
    let moves = moves.iter().map(|next| (PAUSE_MS, next.clone())).collect();
    let (_, report) = play(&TypesScenario { seed: 0, layout, moves }, false);
    report.violations.first().map(|violation| violation.property)
}

fn assert_passes(moves: &[Move]) {
    assert_eq!(broken_property(Forms::OldAtFirst(Release::V0_3), moves), None, "old forms");
    assert_eq!(broken_property(Forms::New, moves), None, "new forms");
}

fn assert_schedules_pass(suite: Suite, seeds: u64) {
    for seed in 0..seeds {
        assert_eq!(suite.play(seed, None, false).1.violations, [], "seed {seed} of {suite:?}");
    }
}

#[test]
fn generated_scenarios_pass() {
    assert_schedules_pass(Suite::Types, 60);
    assert_schedules_pass(Suite::HyperLogLogs, 20);
    assert_schedules_pass(Suite::Invalidations, 60);
    assert_schedules_pass(Suite::Mixed, 60);
}

/// Mutation testing relies on this batch.
#[test]
#[ignore = "takes long"]
fn more_generated_scenarios_pass() {
    let count = std::env::var("CAUSEWAY_TEST_SCHEDULES").map_or(300, |count| count.parse().expect("a number"));
    assert_schedules_pass(Suite::Types, count);
    assert_schedules_pass(Suite::HyperLogLogs, 100);
    assert_schedules_pass(Suite::Invalidations, 300);
    assert_schedules_pass(Suite::Mixed, 300);
}

#[test]
fn delete_of_several_lists_keeps_a_concurrent_push() {
    let moves = [
        transaction(A, &[(0, push(0)), (0, push(1)), (1, push(0)), (1, push(1))]),
        DeliverEverywhere,
        transaction(B, &[(1, push(2))]),
        transaction(A, &[(0, Read), (0, Del), (1, Read), (1, Del)]),
    ];
    assert_passes(&moves);
    // Release 0.3.0 loses the concurrent push. The oracle must report that loss if it is not told that the release is old.
    assert_eq!(broken_property(Forms::OldInSecret(Release::V0_3), &moves), Some("nothing-lost"));
}

#[test]
fn delete_of_a_hash_with_many_former_fields_undoes_increments() {
    let moves = [
        on_one_key(A, &[Raise(Hash, 0, 1), Raise(Hash, 1, 2), Raise(Hash, 2, 4)]),
        DeliverEverywhere,
        on_one_key(B, &[Remove(Hash, 0), Remove(Hash, 1)]),
        on_one_key(B, &[Read, Del]),
        on_one_key(A, &[Raise(Hash, 2, 8)]),
    ];
    assert_passes(&moves);
}

#[test]
fn concurrent_members_of_an_expired_set_both_stay() {
    let moves = [
        on_one_key(A, &[add_member(0), add_member(1), add_member(2), Expire(PAUSE_MS)]),
        DeliverEverywhere,
        on_one_key(A, &[add_member(3)]),
        on_one_key(B, &[add_member(0)]),
    ];
    assert_passes(&moves);
}

#[test]
fn last_pop_after_a_large_delete_keeps_a_concurrent_push() {
    let moves = [
        on_one_key(A, &[push(0), push(1), push(2)]),
        on_one_key(A, &[Del]),
        DeliverEverywhere,
        on_one_key(B, &[push(3)]),
        DeliverEverywhere,
        on_one_key(B, &[push(4)]),
        on_one_key(A, &[Ranked(List, RankedCommand::Pop(Side::First))]),
    ];
    assert_passes(&moves);
}

/// A copy of a list keeps the positions of its elements. So the positions that one op creates must differ even between lists.
#[test]
fn copied_element_does_not_hide_another_of_the_same_op() {
    let moves = [
        transaction(A, &[(0, push(0)), (1, push(1))]),
        DeliverEverywhere,
        transaction(B, &[(1, Ranked(List, RankedCommand::Replace(0, Scalar::Text(1))))]),
        Move::Request { node: A, call: KeyCall::Commands(vec![(0, KeyCommand::Copy { to: 1 })]), commits: true },
    ];
    assert_eq!(broken_property(Forms::New, &moves), None);
}

/// An increment reads and writes its whole record, so the record must not grow with the restarts.
#[test]
fn numbers_have_few_siblings_after_many_restarts() {
    let layout = Layout::default();
    let mut cluster = SmallCluster::new(&TypesScenario { seed: 0, layout, moves: Vec::new() }, false);
    for round in 0..20 {
        let node = round % 2;
        let increments = transaction(node, &[(0, IncrBy(1 << round)), (1, Raise(Hash, 0, 1 << (20 + round)))]);
        for next in [increments, Move::Restart(node), DeliverEverywhere] {
            cluster.make(&next).expect("the oracle agrees");
        }
    }
    let volume = &cluster.nodes[A].volume;
    let (_, field) = volume.elements("k1", &NameRange::all()).flatten().next().expect("the hash has a field");
    for record in [volume.siblings("k0").expect("no record is damaged"), field] {
        assert_eq!((record.len(), record.unpacked_len()), (3, 20));
    }
    cluster.finish().expect("the oracle agrees");
}

#[test]
fn node_with_a_busy_link_hears_its_peer_again() {
    let layout = Layout { keys: 1, ..Layout::default() };
    let mut cluster = SmallCluster::new(&TypesScenario { seed: 0, layout, moves: Vec::new() }, false);
    for round in 0..20 {
        cluster.make(&on_one_key(A, &[IncrBy(1 << round), Expire(PAUSE_MS)])).expect("the oracle agrees");
    }
    cluster.hear_peers(A, None, true).expect("the oracle agrees");
    cluster.time += MONTH_MS;
    cluster.hear_and_remove(A, None, true).expect("the oracle agrees");
    assert!(cluster.nodes[A].volume.is_empty());
}
