//! The choice of the writer between nodes 0 and 1, while node 2 is unreachable.

use std::time::Duration;

use causeway_protocol::causality::{Dot, Incarnation, NodeId, Origin};
use causeway_protocol::format::group::reports::GroupState;
use causeway_protocol::replica::View;

use super::{Scene, voter};
use crate::rules::side::SideState::{self, Backlog, NoWriter};
use crate::rules::side::{OwnActivity, SideRule};

struct Side {
    scene: Scene,
    rules: [SideRule; 2],
    /// For each node, how many ops of each node it has.
    ops: [[u64; 2]; 2],
    is_idle: bool,
}

/// What happens, and the states of both nodes a second later.
type Step = (&'static str, fn(&mut Side), [SideState; 2]);

impl Side {
    fn new() -> Self {
        let scene = Scene::with(|s| {
            s.change(&[0, 1], |report| report.group_state = GroupState::WithoutQuorum).unreachable = vec![2]
        });
        Self { scene, rules: Default::default(), ops: [[1; 2]; 2], is_idle: true }
    }

    fn view(&self, node: usize) -> View {
        let origin = |node| Origin { node: NodeId(node), incarnation: Incarnation(1) };
        let dots = (0..).zip(self.ops[node]).map(|(node, counter)| Dot { origin: origin(node), counter });
        View { vector: dots.collect(), ..View::default() }
    }

    /// Both nodes decide by the reports of the last tick.
    fn tick(&mut self) -> [SideState; 2] {
        let states = [0, 1].map(|node| {
            let view = self.view(node);
            self.scene.own = node as u32;
            let activity = OwnActivity { is_idle: self.is_idle, is_receiving_state: false };
            self.scene.judge(|reports| self.rules[node].update(Duration::from_millis(100), &view, activity, reports))
        });
        for node in [0, 1] {
            self.scene.nodes[node].side.clone_from(&self.rules[node].report);
        }
        states
    }

    fn play(steps: &[Step]) -> Self {
        let mut side = Self::new();
        for (name, change, expected) in steps {
            change(&mut side);
            let states = [(); 10].map(|()| side.tick());
            assert!(side.scene.unreachable.contains(&0) || !states.contains(&[at(0), at(1)]), "{name}: {states:?}");
            assert_eq!(states[9], *expected, "{name}");
        }
        side
    }
}

fn at(node: u32) -> SideState {
    SideState::Writer(voter(node))
}

#[test]
fn writer_has_caught_up_and_keeps_its_role() {
    Side::play(&[
        ("node 0 is behind", |s| s.ops[1] = [1, 9], [NoWriter, at(1)]),
        ("other ops arrive", |s| s.ops = [[2, 1], [2, 9]], [NoWriter, at(1)]),
        ("a part of the backlog arrives", |s| s.ops[0] = [2, 7], [Backlog, at(1)]),
        ("nothing more arrives", |_| {}, [Backlog, at(1)]),
        ("for two seconds", |_| {}, [NoWriter, at(1)]),
        ("another part arrives", |s| s.ops[0] = [2, 8], [Backlog, at(1)]),
        ("it has what node 1 had", |s| s.ops = [[5, 9], [1, 20]], [at(1); 2]),
        ("it has all", |s| s.ops = [[5, 20]; 2], [at(1); 2]),
    ]);
}

#[test]
fn role_is_handed_over_with_the_last_write() {
    Side::play(&[
        ("both have all", |_| {}, [at(0); 2]),
        ("a write runs", |s| s.is_idle = false, [at(0); 2]),
        ("the writer drains", |s| s.scene.nodes[0].is_fit = false, [NoWriter; 2]),
        ("the write ends", |s| (s.ops[0], s.is_idle) = ([2, 1], true), [NoWriter; 2]),
        ("it arrives", |s| s.ops[1] = [2, 1], [at(1); 2]),
        ("both drain", |s| s.scene.nodes[1].is_fit = false, [at(1); 2]),
    ]);
}

#[test]
fn of_two_writers_the_first_to_catch_up_goes_on() {
    Side::play(&[
        ("they are cut", |s| s.scene.unreachable = vec![0, 1, 2], [at(0), at(1)]),
        ("both write", |s| s.ops = [[2, 1], [1, 9]], [at(0), at(1)]),
        ("they meet", |s| s.scene.unreachable = vec![2], [NoWriter; 2]),
        ("the few ops arrive", |s| s.ops[1] = [2, 9], [NoWriter, at(1)]),
    ]);
}

#[test]
fn writer_needs_the_time_and_the_ops_of_each_peer() {
    Side::play(&[("node 0 lacks the time", |s| s.scene.nodes[0].has_confirmed_time = false, [at(1); 2])]);
    Side::play(&[
        ("node 1 searches", |s| s.scene.nodes[1].group_state = GroupState::Searching, [NoWriter; 2]),
        ("it gets ops", |s| s.ops[1] = [1, 9], [NoWriter; 2]),
        ("it has the majority setting", |s| s.scene.nodes[1].group_state = GroupState::Partitioned, [NoWriter; 2]),
        ("its ops arrive", |s| s.ops[0] = [1, 9], [at(0), NoWriter]),
    ]);
}

#[test]
fn new_primary_awaits_the_last_write_for_two_seconds() {
    let mut side = Side::play(&[
        ("node 0 writes", |_| {}, [at(0); 2]),
        ("again", |s| s.ops[0] = [2, 1], [at(0); 2]),
        ("node 1 is elected", |s| _ = s.scene.change(&[0, 1], |it| it.group_state = GroupState::Led), [NoWriter; 2]),
    ]);
    let awaits =
        |side: &Side, ops_of| side.scene.judge(|reports| side.rules[1].awaits_last_writes(&side.view(ops_of), reports));
    assert!(awaits(&side, 1) && !awaits(&side, 0));
    let later = [(); 10].map(|()| {
        side.tick();
        awaits(&side, 1)
    });
    assert_eq!(later[8..], [true, false]);
}
