//! What becomes of a node's writes.

use std::time::Duration;

use causeway_protocol::format::group::reports::Standing::{self, Alone, Apart, CutOff, Led, Searching, Unordered};

use super::{Row, Scene};
use crate::rules::standing::{OwnCondition, StandingRule};

/// Returns the standings after 4,999 ms and after 5,000 ms.
fn standings(rule: &mut StandingRule, scene: &Scene, condition: OwnCondition) -> [Standing; 2] {
    [4_999, 1].map(|ms| scene.judge(|reports| rule.update(Duration::from_millis(ms), condition, reports)))
}

#[test]
fn standing_without_a_primary_follows_the_peers() {
    let rows: &[Row<[Standing; 2]>] = &[
        ("no peer answers", |s| s.away = vec![1, 2], [Searching, Apart]),
        ("the majority setting", |s| s.cut_off().needs_majority = true, [Searching, CutOff]),
        ("a peer has a primary", |_| {}, [Searching, CutOff]),
        ("no peers", |s| _ = s.wipe(&[0]).list(&[0], &[0]), [Alone; 2]),
        ("no peers, but a group", |s| _ = s.list(&[0], &[0]), [Searching, Apart]),
        ("a peer lacks the setting", |s| s.cut_off().wipe(&[0, 1]).outsiders = vec![2], [Unordered; 2]),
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

#[test]
fn writes_wait_again_when_a_cut_heals() {
    let mut rule = StandingRule::default();
    standings(&mut rule, &Scene::with(|s| s.away = vec![1, 2]), OwnCondition::default());
    assert_eq!(standings(&mut rule, &Scene::well(), OwnCondition::default()), [Searching; 2]);
}

#[test]
fn cut_that_heals_at_the_last_moment_leaves_time_for_the_call_of_the_primary() {
    for (needs_majority, expected) in [(false, [Searching, CutOff]), (true, [CutOff; 2])] {
        let mut rule = StandingRule::default();
        let mut standing_after = |ms, away: &[_]| {
            let scene = Scene::with(|s| {
                s.needs_majority = needs_majority;
                s.away = away.to_vec();
            });
            scene.judge(|reports| rule.update(Duration::from_millis(ms), OwnCondition::default(), reports))
        };
        assert_eq!(standing_after(4_999, &[1, 2]), Searching);
        assert_eq!([standing_after(999, &[]), standing_after(1, &[])], expected);
    }
}
