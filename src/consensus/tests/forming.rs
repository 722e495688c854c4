//! Forming a group, and what the operator is told if none forms.

use std::time::Duration;

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::reports::{GroupState, VoterReport};
use causeway_protocol::replica::LinkId;

use super::{Row, Scene};
use crate::options::GroupOptions;
use crate::reports::{HeardPeers, PeerNews};
use crate::rules::diagnosis;
use crate::rules::forming::FormingAction::{self, ApplyRestAndLeave, Found, Leave};
use crate::rules::forming::next_action;

fn new(scene: &mut Scene) -> &mut Scene {
    scene.isolate().wipe(&[0, 1, 2])
}

fn doomed(scene: &mut Scene) -> &mut Scene {
    scene.isolate().change(&[0, 1], |report| report.group.as_mut().unwrap().is_doomed = true).wipe(&[2])
}

#[test]
fn group_forms_only_with_all_listed_nodes() {
    let rows: &[Row<Option<FormingAction>>] = &[
        ("a group that lives", |s| _ = s.isolate(), None),
        ("the lowest new node", |s| _ = new(s), Some(Found)),
        ("another new node", |s| new(s).own = 1, None),
        ("a node is away", |s| new(s).unreachable = vec![2], None),
        ("a node lacks the setting", |s| new(s).outsiders = vec![2], None),
        ("the lists differ", |s| _ = new(s).list(&[2], &[0, 1, 2, 3]), None),
        ("a node still writes", |s| new(s).nodes[1].vector = None, None),
        ("no peers", |s| _ = new(s).list(&[0], &[0]), None),
        ("a peer's group lives", |s| _ = s.isolate().wipe(&[0, 1]), None),
        ("a peer has not left yet", |s| _ = doomed(s).wipe(&[0]), None),
        ("the shorter log", |s| doomed(s).position(0).last = None, Some(Leave)),
        ("the longer log", |s| doomed(s).position(1).last = None, None),
        ("the last member", |s| _ = doomed(s).wipe(&[1]), Some(ApplyRestAndLeave)),
        (
            "another group has a primary",
            |s| doomed(s).change(&[1], |it| it.group_state = GroupState::Led).position(1).id = 8,
            Some(Leave),
        ),
    ];
    for (name, change, expected) in rows {
        assert_eq!(Scene::with(change).judge(next_action), *expected, "{name}");
    }
}

#[test]
fn obstacle_names_its_setting() {
    let rows: &[Row<Option<&str>>] = &[
        ("all is well", |_| {}, None),
        ("a partition", |s| s.isolate().unreachable = vec![1, 2], None),
        ("two voters are forgotten", |s| _ = s.isolate().list(&[0], &[0, 3, 4]), Some("without the voters 1,2")),
        ("one of them is", |s| s.isolate().list(&[0], &[0, 3, 4]).removed = vec![1], Some("without the voters 2,")),
        ("the others are a majority", |s| _ = s.isolate().list(&[0], &[0, 1, 3]), None),
        ("a new node beside them", |s| _ = s.isolate().wipe(&[0, 1]), Some("the Raft group of node 2 has no quorum")),
        ("a new node that will be admitted", |s| s.wipe(&[0]).nodes[0].group_state = GroupState::Partitioned, None),
        ("the lists differ", |s| _ = new(s).list(&[2], &[0, 2]), Some("has 0,1,2 here, and 0,2 at node 2")),
        ("a node is away", |s| new(s).unreachable = vec![2], Some("until all nodes in CAUSEWAY_PEERS respond")),
        ("a node lacks the setting", |s| doomed(s).outsiders = vec![2], Some("CAUSEWAY_REDIS_ORDERED")),
    ];
    for (name, change, expected) in rows {
        let text = Scene::with(change)
            .judge_members(|members| diagnosis::obstacle(members.reports, &members.forgotten_voters()));
        assert_eq!(text.is_some(), expected.is_some(), "{name}: {text:?}");
        assert!(text.iter().zip(expected).all(|(text, words)| text.contains(words)), "{name}: {text:?}");
    }
}

#[test]
fn only_lasting_round_trips_above_the_limit_are_named() {
    let options = GroupOptions { peers: vec![(None, String::new())], ..GroupOptions::new(NodeId(0), 0) };
    let mut heard = HeardPeers::new(&options);
    for (answers, took_ms, warnings) in [(20, 350, 0), (9, 351, 0), (1, 351, 1), (1, 350, 0)] {
        for _ in 0..answers {
            heard.hear(LinkId(0), Some((PeerNews::Outsider(NodeId(1)), Duration::from_millis(took_ms))));
        }
        assert_eq!(diagnosis::warnings(&heard.reports(&options, VoterReport::default())).len(), warnings);
    }
}
