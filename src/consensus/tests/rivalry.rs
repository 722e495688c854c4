//! Two groups among the listed nodes.

use std::time::Duration;

use super::{GROUP, Row, Scene, voter};
use crate::reports::MAX_AGE;
use crate::rules::forming::{FormingAction, next_action};
use crate::rules::rivalry::RivalryRule;

const OLD: [usize; 2] = [1, 2];
const NEW: [usize; 3] = [0, 3, 4];

#[derive(Debug, PartialEq, Eq)]
enum Reaction {
    GoesOn,
    Yields,
    IsBlocked,
    Leaves,
}

use Reaction::{GoesOn, IsBlocked, Leaves, Yields};

/// Sets up two groups, as node `own` sees them. Node 0 has left the group of the voters 0 to 2, and formed a new group with 3 and
/// 4. The new group has the lower id. Both groups have a primary.
fn seen_by(own: u32, scene: &mut Scene) -> &mut Scene {
    scene.own = own;
    scene.list(&[0, 1, 2, 3, 4], &[0, 1, 2, 3, 4]).nodes[0].voter.identity = 1;
    let new_voters = NEW.map(|node| scene.nodes[node].voter);
    scene.change(&OLD, |report| report.voters = Some(vec![[0, 1, 2].map(voter).into()])).change(&NEW, |report| {
        report.voters = Some(vec![new_voters.into()]);
        report.group.as_mut().unwrap().id = GROUP - 1;
    })
}

/// Like `seen_by`, but node 0 is unreachable, so no report shows which group is the later one. Also suspends the nodes in
/// `suspended`.
fn undecided<'a>(own: u32, suspended: &[usize], scene: &'a mut Scene) -> &'a mut Scene {
    scene.unreachable = vec![0];
    seen_by(own, scene).change(suspended, |report| report.is_suspended = true)
}

fn with_new_voters(nodes: &[u32], scene: &mut Scene) {
    scene.change(&NEW, |report| report.voters = Some(vec![nodes.iter().copied().map(voter).collect()]));
}

/// Node 3 sees that node 4 was wiped, and has become a learner of the old group.
fn with_wiped_learner_of_old_voters(nodes: &[u32], scene: &mut Scene) {
    let position = undecided(3, &[], scene).nodes[1].group;
    scene.wipe(&[4]).nodes[4].group = position;
    scene.change(&[1, 2, 4], |report| report.voters = Some(vec![nodes.iter().copied().map(voter).collect()]));
}

fn react(rule: &mut RivalryRule, awake: Duration, scene: &Scene) -> Reaction {
    match scene.judge(|reports| rule.update(awake, reports)) {
        None => GoesOn,
        Some(rival) if rival.takes_this_node => Leaves,
        Some(rival) if rival.blocks_this_node => IsBlocked,
        Some(_) => Yields,
    }
}

#[test]
fn at_most_one_of_two_groups_goes_on() {
    let rows: &[Row<Reaction>] = &[
        ("one group", |_| {}, GoesOn),
        ("the superseded group", |s| _ = seen_by(1, s), Leaves),
        ("it has its old list", |s| _ = seen_by(1, s).list(&OLD, &[0, 1, 2]), Leaves),
        ("its successor", |s| _ = seen_by(3, s), GoesOn),
        ("the witness is the learner of a sole voter", |s| with_new_voters(&[3], seen_by(1, s)), Leaves),
        ("it is a learner beside two voters", |s| with_new_voters(&[3, 4], seen_by(1, s)), IsBlocked),
        ("the successor has no primary", |s| _ = seen_by(1, s).isolate(), Yields),
        ("the successor is doomed", |s| NEW.iter().for_each(|it| seen_by(1, s).position(*it).is_doomed = true), GoesOn),
        ("both are active", |s| _ = undecided(1, &[], s), IsBlocked),
        ("the rival has just started", |s| _ = undecided(3, &OLD, s), GoesOn),
        ("the rival holds an election", |s| _ = undecided(1, &OLD, s).isolate(), Yields),
        ("both start, the higher id", |s| _ = undecided(1, &[1, 2, 3, 4], s), GoesOn),
        ("both start, the lower id", |s| _ = undecided(3, &[1, 2, 3, 4], s), Yields),
        ("the rival has no majority", |s| undecided(3, &NEW, s).isolate().unreachable.push(2), GoesOn),
        ("a member without a vote", |s| undecided(1, &OLD, s).nodes[1].voter.identity = 1, Leaves),
        ("a wiped voter has joined the rival", |s| with_wiped_learner_of_old_voters(&[0, 1, 2], s), IsBlocked),
        ("it has joined a sole voter, which will promote it", |s| with_wiped_learner_of_old_voters(&[1], s), Leaves),
    ];
    for (name, change, expected) in rows {
        assert_eq!(react(&mut RivalryRule::default(), Duration::ZERO, &Scene::with(change)), *expected, "{name}");
    }
}

#[test]
fn member_does_not_leave_by_reports_that_may_be_older_than_its_voters() {
    let rule = &mut RivalryRule::default();
    assert_eq!(react(rule, MAX_AGE, &Scene::with(|s| _ = seen_by(1, s).wipe(&[1]))), GoesOn);
    let joined = Scene::with(|s| _ = seen_by(1, s));
    assert_eq!([(); 3].map(|()| react(rule, MAX_AGE / 2, &joined)), [Yields, Yields, Leaves]);
}

#[test]
fn doomed_groups_apply_their_rests_one_at_a_time() {
    let rows: &[Row<Option<FormingAction>>] = &[
        ("the superseded group", |s| _ = seen_by(1, s).wipe(&[2, 3, 4]), Some(FormingAction::Leave)),
        ("its successor", |s| seen_by(0, s).wipe(&[2, 3, 4]).position(0).id = GROUP + 1, None),
        ("the higher id", |s| _ = seen_by(1, s).wipe(&[0, 2, 4]), Some(FormingAction::ApplyRestAndLeave)),
        ("the lower id", |s| _ = seen_by(3, s).wipe(&[0, 2, 4]), None),
    ];
    for (name, change, expected) in rows {
        let mut scene = Scene::with(change);
        scene.isolate().nodes.iter_mut().flat_map(|report| &mut report.group).for_each(|at| at.is_doomed = true);
        assert_eq!(scene.judge(next_action), *expected, "{name}");
    }
}
