//! What becomes of a node's writes.

use std::time::Duration;

use causeway_protocol::format::group::reports::GroupState::{
    self, Alone, Led, Partitioned, Searching, Unordered, WithoutQuorum,
};

use super::{Row, Scene, voter};
use crate::rules::group_state::{GroupStateRule, OwnCondition};
use crate::rules::side::SideState;
use crate::view::WriteRoute::{self, Refuse, Wait};

/// Returns the group states after 4,999 ms and after 5,000 ms.
fn group_states(rule: &mut GroupStateRule, scene: &Scene, condition: OwnCondition) -> [GroupState; 2] {
    [4_999, 1].map(|ms| scene.judge(|reports| rule.update(Duration::from_millis(ms), condition, reports)))
}

#[test]
fn group_state_without_a_primary_follows_the_peers() {
    let rows: &[Row<[GroupState; 2]>] = &[
        ("no peer answers", |s| s.unreachable = vec![1, 2], [Searching, WithoutQuorum]),
        ("the majority setting", |s| s.isolate().needs_majority = true, [Searching, Partitioned]),
        ("a peer has a primary", |_| {}, [Searching; 2]),
        ("no peers", |s| _ = s.wipe(&[0]).list(&[0], &[0]), [Alone; 2]),
        ("no peers, but a group", |s| _ = s.list(&[0], &[0]), [Searching, WithoutQuorum]),
        ("a peer lacks the setting", |s| s.isolate().wipe(&[0, 1]).outsiders = vec![2], [Unordered; 2]),
        ("a peer has no Redis port", |s| s.isolate().wipe(&[0, 1]).http_only = vec![2], [Searching, WithoutQuorum]),
        ("no peer has a Redis port", |s| s.wipe(&[0]).http_only = vec![1, 2], [Alone; 2]),
        ("another knows of a group", |s| s.isolate().wipe(&[0]).outsiders = vec![2], [Searching, WithoutQuorum]),
    ];
    for (name, change, expected) in rows {
        assert_eq!(
            group_states(&mut GroupStateRule::default(), &Scene::with(change), OwnCondition::default()),
            *expected,
            "{name}"
        );
    }
}

#[test]
fn group_state_follows_the_own_condition() {
    let none = OwnCondition::default();
    let rows = [
        (OwnCondition { has_primary: true, ..none }, [Led; 2]),
        (OwnCondition { is_joining: true, ..none }, [Searching, Partitioned]),
        (OwnCondition { is_blocked: true, ..none }, [Searching, Partitioned]),
        (OwnCondition { is_removed: true, has_primary: true, ..none }, [Partitioned; 2]),
    ];
    for (condition, expected) in rows {
        assert_eq!(
            group_states(&mut GroupStateRule::default(), &Scene::with(|s| _ = s.isolate()), condition),
            expected
        );
    }
}

/// Returns the routes of node 0 after each of these times.
fn routes<const N: usize>(
    rule: &mut GroupStateRule,
    scene: &Scene,
    side: SideState,
    times_ms: [u64; N],
) -> [WriteRoute; N] {
    let condition = OwnCondition { side, ..OwnCondition::default() };
    times_ms.map(|ms| {
        scene.judge(|reports| rule.update(Duration::from_millis(ms), condition, reports));
        rule.route(voter(0), None, side)
    })
}

#[test]
fn node_writes_by_itself_after_ten_seconds_without_a_route() {
    let own = WriteRoute::WithoutQuorum(voter(0));
    let rows: &[Row<[WriteRoute; 3]>] = &[
        ("its side has no writer", |s| s.unreachable = vec![1, 2], [Wait, own, own]),
        ("a peer has a primary", |_| {}, [Wait, own, own]),
        ("the majority setting", |s| s.needs_majority = true, [Refuse; 3]),
    ];
    for (name, change, expected) in rows {
        let routes = routes(&mut GroupStateRule::default(), &Scene::with(change), SideState::NoWriter, [9_999, 1, 100]);
        assert_eq!(routes, *expected, "{name}");
    }
}

#[test]
fn node_with_a_full_disk_writes_by_itself_only_in_a_partition() {
    let full = OwnCondition { refuses_ops: true, ..OwnCondition::default() };
    let partitioned = Scene::with(|s| s.unreachable = vec![1, 2]);
    assert_eq!(group_states(&mut GroupStateRule::default(), &partitioned, full), [Searching, WithoutQuorum]);

    let mut rule = GroupStateRule::default();
    assert_eq!(group_states(&mut rule, &Scene::well(), full), [Searching, Partitioned]);
    assert_eq!(group_states(&mut rule, &Scene::well(), full), [Partitioned; 2]);
    let with_capacity = routes(&mut rule, &Scene::well(), SideState::NoWriter, [9_999, 1]);
    assert_eq!(with_capacity, [Wait, WriteRoute::WithoutQuorum(voter(0))]);
}

#[test]
fn node_waits_for_a_backlog_that_arrives_and_is_no_master_meanwhile() {
    let mut rule = GroupStateRule::default();
    let scene = Scene::with(|s| s.unreachable = vec![1, 2]);
    assert_eq!((routes(&mut rule, &scene, SideState::Backlog, [4_999]), rule.is_far_behind()), ([Wait], false));
    assert_eq!((routes(&mut rule, &scene, SideState::Backlog, [1, 60_000]), rule.is_far_behind()), ([Wait; 2], true));
    assert_eq!(routes(&mut rule, &scene, SideState::NoWriter, [9_999, 1]), [Wait, WriteRoute::WithoutQuorum(voter(0))]);
}

#[test]
fn writes_wait_for_the_primary_when_a_cut_heals_but_only_once() {
    let mut rule = GroupStateRule::default();
    let (writer, route) = (SideState::Writer(voter(1)), WriteRoute::WithoutQuorum(voter(1)));
    assert_eq!(routes(&mut rule, &Scene::with(|s| s.unreachable = vec![1, 2]), writer, [60_000]), [route]);
    assert_eq!(routes(&mut rule, &Scene::well(), writer, [9_999, 1, 100]), [Wait, route, route]);
}
