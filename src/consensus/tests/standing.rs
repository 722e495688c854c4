//! What becomes of a node's writes.

use std::time::Duration;

use causeway_protocol::format::group::reports::Standing::{self, Alone, Apart, CutOff, Led, Searching, Unordered};

use super::{Row, Scene, voter};
use crate::rules::side::SideState;
use crate::rules::standing::{OwnCondition, StandingRule};
use crate::view::WriteRoute::{self, Refuse, Wait};

/// Returns the standings after 4,999 ms and after 5,000 ms.
fn standings(rule: &mut StandingRule, scene: &Scene, condition: OwnCondition) -> [Standing; 2] {
    [4_999, 1].map(|ms| scene.judge(|reports| rule.update(Duration::from_millis(ms), condition, reports)))
}

#[test]
fn standing_without_a_primary_follows_the_peers() {
    let rows: &[Row<[Standing; 2]>] = &[
        ("no peer answers", |s| s.away = vec![1, 2], [Searching, Apart]),
        ("the majority setting", |s| s.cut_off().needs_majority = true, [Searching, CutOff]),
        ("a peer has a primary", |_| {}, [Searching; 2]),
        ("no peers", |s| _ = s.wipe(&[0]).list(&[0], &[0]), [Alone; 2]),
        ("no peers, but a group", |s| _ = s.list(&[0], &[0]), [Searching, Apart]),
        ("a peer lacks the setting", |s| s.cut_off().wipe(&[0, 1]).outsiders = vec![2], [Unordered; 2]),
        ("a peer has no Redis port", |s| s.cut_off().wipe(&[0, 1]).http_only = vec![2], [Searching, Apart]),
        ("no peer has a Redis port", |s| s.wipe(&[0]).http_only = vec![1, 2], [Alone; 2]),
        ("another knows of a group", |s| s.cut_off().wipe(&[0]).outsiders = vec![2], [Searching, Apart]),
    ];
    for (name, change, expected) in rows {
        assert_eq!(
            standings(&mut StandingRule::default(), &Scene::with(change), OwnCondition::default()),
            *expected,
            "{name}"
        );
    }
}

#[test]
fn standing_follows_the_own_condition() {
    let none = OwnCondition::default();
    let rows = [
        (OwnCondition { has_primary: true, ..none }, [Led; 2]),
        (OwnCondition { is_joining: true, ..none }, [Searching, CutOff]),
        (OwnCondition { is_removed: true, has_primary: true, ..none }, [CutOff; 2]),
    ];
    for (condition, expected) in rows {
        assert_eq!(standings(&mut StandingRule::default(), &Scene::with(|s| _ = s.cut_off()), condition), expected);
    }
}

/// Returns the routes of node 0 after each of these times.
fn routes<const N: usize>(
    rule: &mut StandingRule,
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
    let own = WriteRoute::Apart(voter(0));
    let rows: &[Row<[WriteRoute; 3]>] = &[
        ("its side has no writer", |s| s.away = vec![1, 2], [Wait, own, own]),
        ("a peer has a primary", |_| {}, [Wait, own, own]),
        ("the majority setting", |s| s.needs_majority = true, [Refuse; 3]),
    ];
    for (name, change, expected) in rows {
        let routes = routes(&mut StandingRule::default(), &Scene::with(change), SideState::NoWriter, [9_999, 1, 100]);
        assert_eq!(routes, *expected, "{name}");
    }
}

#[test]
fn node_with_a_full_disk_writes_by_itself_only_in_a_partition() {
    let full = OwnCondition { refuses_ops: true, ..OwnCondition::default() };
    let cut_off = Scene::with(|s| s.away = vec![1, 2]);
    assert_eq!(standings(&mut StandingRule::default(), &cut_off, full), [Searching, Apart]);

    let mut rule = StandingRule::default();
    assert_eq!(standings(&mut rule, &Scene::well(), full), [Searching, CutOff]);
    assert_eq!(standings(&mut rule, &Scene::well(), full), [CutOff; 2]);
    let with_capacity = routes(&mut rule, &Scene::well(), SideState::NoWriter, [9_999, 1]);
    assert_eq!(with_capacity, [Wait, WriteRoute::Apart(voter(0))]);
}

#[test]
fn node_waits_for_a_backlog_that_arrives_and_is_no_master_meanwhile() {
    let mut rule = StandingRule::default();
    let scene = Scene::with(|s| s.away = vec![1, 2]);
    assert_eq!((routes(&mut rule, &scene, SideState::Backlog, [4_999]), rule.is_far_behind()), ([Wait], false));
    assert_eq!((routes(&mut rule, &scene, SideState::Backlog, [1, 60_000]), rule.is_far_behind()), ([Wait; 2], true));
    assert_eq!(routes(&mut rule, &scene, SideState::NoWriter, [9_999, 1]), [Wait, WriteRoute::Apart(voter(0))]);
}

#[test]
fn writes_wait_for_the_primary_when_a_cut_heals_but_only_once() {
    let mut rule = StandingRule::default();
    let (writer, route) = (SideState::Writer(voter(1)), WriteRoute::Apart(voter(1)));
    assert_eq!(routes(&mut rule, &Scene::with(|s| s.away = vec![1, 2]), writer, [60_000]), [route]);
    assert_eq!(routes(&mut rule, &Scene::well(), writer, [9_999, 1, 100]), [Wait, route, route]);
}
