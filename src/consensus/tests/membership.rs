//! Changes of the members, and of the primary.

use causeway_protocol::format::group::{GroupEntryId, VoterId};
use openraft::ChangeMembers::{self, AddNodes, RemoveNodes, ReplaceAllVoters};

use super::{Row, Scene, TERM, ids, voter};
use crate::rules::transfer::TransferReason::{self, OtherList, ServesFewer, Stopping, Unfit, Unreached};
use crate::rules::transfer::successor;

const FOUR: [u32; 4] = [0, 1, 2, 3];

fn with_learner(scene: &mut Scene, node: usize) -> &mut Scene {
    scene.members.addresses.push((scene.nodes[node].voter, String::new()));
    scene
}

/// Nodes 0 and 1 don't list voter 3 any more.
fn shrinking_from_four(scene: &mut Scene) -> &mut Scene {
    scene.members.voters[0].push(voter(3));
    with_learner(scene, 3).list(&[2, 3], &FOUR)
}

#[test]
fn members_change_one_step_at_a_time() {
    let voters = |nodes: &[u32]| Some(ReplaceAllVoters(nodes.iter().copied().map(voter).collect()));
    let wiped = VoterId { identity: 1, ..voter(2) };
    let rows: &[Row<Option<ChangeMembers<VoterId, String>>>] = &[
        ("all is well", |_| {}, None),
        ("a voter is away", |s| s.unreachable = vec![2], None),
        ("a new node", |s| _ = s.list(&[0], &FOUR), Some(AddNodes([(voter(3), String::new())].into()))),
        ("a minority lists it", |s| _ = with_learner(s, 3).list(&[0, 3], &FOUR), None),
        ("a majority lists it", |s| _ = with_learner(s, 3).list(&[0, 1, 3], &FOUR), voters(&FOUR)),
        ("it has another list", |s| _ = with_learner(s, 3).list(&[0, 1], &FOUR), None),
        ("it lags", |s| with_learner(s, 3).list(&[0, 1, 3], &FOUR).nodes[3].is_current = false, None),
        ("nobody lists it", |s| _ = with_learner(s, 3), Some(RemoveNodes([voter(3)].into()))),
        ("a minority drops a voter", |s| s.list(&[0], &[0, 1]).removed = vec![2], None),
        ("a majority drops it", |s| _ = s.list(&[0, 1], &[0, 1]), voters(&[0, 1])),
        ("two of four drop a voter", |s| _ = shrinking_from_four(s), None),
        ("they name it as removed", |s| shrinking_from_four(s).removed = vec![3], voters(&[0, 1, 2])),
        ("a voter is wiped", |s| _ = s.wipe(&[2]), Some(AddNodes([(wiped, String::new())].into()))),
        (
            "it has caught up",
            |s| _ = with_learner(s.change(&[2], |it| it.voter.identity = 1), 2),
            Some(ReplaceAllVoters([voter(0), voter(1), wiped].into())),
        ),
        ("a change has begun", |s| s.members.voters.push(vec![voter(0)]), voters(&[0])),
    ];
    for (name, change, expected) in rows {
        assert_eq!(Scene::with(change).judge_members(|members| members.next_change()), *expected, "{name}");
    }
}

/// Nodes 0 and 1 are the only members, and these are the voters.
fn pair<'a>(scene: &'a mut Scene, voters: &[u32]) -> &'a mut Scene {
    scene.members.voters = vec![voters.iter().copied().map(voter).collect()];
    scene.members.addresses.truncate(2);
    scene.list(&[0, 1], &[0, 1])
}

/// Node 0 is the only voter, and all nodes list the learners 1 and 2.
fn growing_from_one(scene: &mut Scene) -> &mut Scene {
    scene.members.voters = vec![vec![voter(0)]];
    scene
}

#[test]
fn one_of_two_voters_is_a_learner_while_it_is_stopped() {
    let voters = |nodes: &[u32]| Some(ReplaceAllVoters(nodes.iter().copied().map(voter).collect()));
    let rows: &[Row<Option<ChangeMembers<VoterId, String>>>] = &[
        ("the other one stops", |s| _ = stopping(pair(s, &[0, 1]), &[1]), voters(&[0])),
        ("both stop", |s| _ = stopping(pair(s, &[0, 1]), &[0, 1]), None),
        ("the other one is away", |s| pair(s, &[0, 1]).unreachable = vec![1], None),
        ("with the majority setting", |s| stopping(pair(s, &[0, 1]), &[1]).needs_majority = true, None),
        ("one of three stops", |s| _ = stopping(s, &[1]), None),
        ("the learner is away", |s| pair(s, &[0]).unreachable = vec![1], None),
        ("it catches up", |s| _ = unfit(pair(s, &[0]), &[1]), None),
        ("it has caught up", |s| _ = pair(s, &[0]), voters(&[0, 1])),
        ("it lists a new node", |s| _ = pair(s, &[0]).list(&[1], &[0, 1, 2]), voters(&[0, 1])),
        (
            "both list an absent node",
            |s| pair(s, &[0]).list(&[0, 1], &[0, 1, 2]).unreachable = vec![2],
            voters(&[0, 1]),
        ),
        ("a new node still catches up", |s| _ = unfit(growing_from_one(s), &[2]), voters(&[0, 1])),
        ("both learners catch up", |s| _ = unfit(growing_from_one(s), &[1, 2]), None),
        ("both have caught up", |s| _ = growing_from_one(s), voters(&[0, 1, 2])),
        ("it has dropped the voter", |s| pair(s, &[0]).list(&[1], &[1, 2]).nodes[1].reached = ids(&[2]), None),
    ];
    for (name, change, expected) in rows {
        assert_eq!(Scene::with(change).judge_members(|members| members.next_change()), *expected, "{name}");
    }
}

#[test]
fn group_is_doomed_when_half_of_its_voters_are_dead() {
    let rows: &[Row<bool>] = &[
        ("two are away", |s| s.unreachable = vec![1, 2], false),
        ("one is wiped", |s| _ = s.wipe(&[1]), false),
        ("two are wiped", |s| _ = s.wipe(&[1, 2]), true),
        ("wiped and removed", |s| s.wipe(&[1]).removed = vec![2], true),
        ("wiped and without the setting", |s| s.wipe(&[1]).outsiders = vec![2], true),
        ("one of two new voters", |s| s.wipe(&[1]).members.voters.push(vec![voter(0), voter(1)]), true),
        ("a longer log says so", |s| s.position(1).is_doomed = true, true),
    ];
    for (name, change, expected) in rows {
        assert_eq!(Scene::with(change).judge_members(|members| members.is_doomed(None)), *expected, "{name}");
    }
}

#[test]
fn primary_needs_the_best_time_of_a_majority() {
    fn unconfirmed<'a>(scene: &'a mut Scene, nodes: &[usize]) -> &'a mut Scene {
        scene.change(nodes, |report| report.has_confirmed_time = false)
    }
    let rows: &[Row<bool>] = &[
        ("its time is confirmed", |s| s.unreachable = vec![1, 2], true),
        ("only a peer's is", |s| _ = unconfirmed(s, &[0, 1]), false),
        ("that peer is away", |s| unconfirmed(s, &[0, 1]).unreachable = vec![2], true),
        ("no majority has told", |s| unconfirmed(s, &[0]).unreachable = vec![1, 2], false),
    ];
    for (name, change, expected) in rows {
        assert_eq!(Scene::with(change).judge_members(|members| members.has_best_time()), *expected, "{name}");
    }
}

fn unfit<'a>(scene: &'a mut Scene, nodes: &[usize]) -> &'a mut Scene {
    scene.change(nodes, |report| report.is_fit = false)
}

fn stopping<'a>(scene: &'a mut Scene, nodes: &[usize]) -> &'a mut Scene {
    unfit(scene, nodes).change(nodes, |report| report.is_stopping = true)
}

#[test]
fn role_goes_to_the_best_voter_that_stays() {
    const EARLIER: Option<GroupEntryId> = Some(GroupEntryId { term: TERM - 1, index: 8 });
    let rows: &[Row<Option<(u32, TransferReason)>>] = &[
        ("all is well", |_| {}, None),
        ("it stops", |s| _ = stopping(s, &[0]), Some((1, Stopping))),
        ("only an unfit one stays", |s| _ = unfit(stopping(s, &[0, 1]), &[2]), Some((2, Stopping))),
        ("all stop", |s| _ = stopping(s, &[0, 1, 2]), None),
        ("it drains", |s| _ = unfit(s, &[0, 1]), Some((2, Unfit))),
        ("all drain", |s| _ = unfit(s, &[0, 1, 2]), None),
        ("the fit one lags", |s| unfit(s, &[0, 1]).nodes[2].is_current = false, None),
        ("it was fit before this term", |s| unfit(s, &[0, 1]).position(2).last = EARLIER, None),
        ("one does not reach it", |s| s.nodes[1].reached = ids(&[2]), Some((2, ServesFewer))),
        (
            "that one has a relay",
            |s| _ = s.change(&[1], |it| (it.reached, it.reached_by_relay) = (ids(&[2]), ids(&[0]))),
            None,
        ),
        ("two don't", |s| _ = s.change(&[1, 2], |it| it.reached = ids(&[1, 2])), Some((1, Unreached))),
        ("most have a new list", |s| _ = s.list(&[1, 2], &FOUR), Some((1, OtherList))),
        ("only it has added a node", |s| _ = s.list(&[0], &FOUR), None),
        ("only it has dropped a voter", |s| _ = s.list(&[0], &[0, 1]), Some((1, OtherList))),
        ("only a successor has", |s| _ = stopping(s, &[0]).list(&[1], &[0, 1]), Some((2, Stopping))),
    ];
    for (name, change, expected) in rows {
        let found = Scene::with(change).judge_members(|members| successor(members, TERM, None));
        assert_eq!(found, expected.map(|(node, reason)| (voter(node), reason)), "{name}");
    }
    let of_sick = Scene::with(|s| stopping(s, &[1]).unreachable = vec![2])
        .judge_members(|members| successor(members, TERM, Some("sick")));
    assert_eq!(of_sick, Some((voter(2), TransferReason::Sick("sick"))));
}

#[test]
fn only_a_bundle_of_this_term_counts_as_lost() {
    let rows: &[Row<bool>] = &[
        ("a voter has not asked since the restart", |s| s.nodes[1].reached = ids(&[2]), false),
        ("an earlier term", |s| s.nodes[1].unanswered_term = Some(TERM - 1), false),
        ("this term", |s| s.nodes[1].unanswered_term = Some(TERM), true),
    ];
    for (name, change, expected) in rows {
        assert_eq!(Scene::with(change).judge_members(|members| members.loses_bundles(TERM)), *expected, "{name}");
    }
}

#[test]
fn only_living_voters_make_a_majority_without_the_primary() {
    let rows: &[Row<bool>] = &[
        ("all is well", |_| {}, true),
        ("the others don't reach each other", |s| _ = s.change(&[1, 2], |it| it.reached = ids(&[0])), false),
        ("one is wiped", |s| _ = s.wipe(&[2]), false),
        ("one is removed", |s| s.removed = vec![2], false),
    ];
    for (name, change, expected) in rows {
        assert_eq!(Scene::with(change).judge_members(|members| members.has_other_majority()), *expected, "{name}");
    }
}
