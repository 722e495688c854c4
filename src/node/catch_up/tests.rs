use causeway_protocol::causality::{Incarnation, Origin, VersionVector, WallMs};

use super::CatchUp::{CutOff, Done, Stalled, UnderWay};
use super::*;
use crate::tests::statement;

/// Node 0, whose links lead to the nodes 1 and 2. All ops are of one origin.
struct TrackedNode {
    tracker: CatchUpTracker,
    view: View,
    now: MonoMs,
}

fn vector(ops: u64) -> VersionVector {
    (ops > 0).then(|| Origin::new(NodeId(1), Incarnation(7)).dot(ops)).into_iter().collect()
}

impl TrackedNode {
    fn restarted() -> Self {
        Self::start(false)
    }

    fn start(is_new: bool) -> Self {
        let view = View { links: vec![LinkView::default(); 2], ..View::default() };
        Self { tracker: CatchUpTracker::new(NodeId(0), 2, is_new), view, now: MonoMs(0) }
    }

    fn state(&mut self) -> CatchUp {
        self.tracker.note_view(self.now, &self.view);
        self.tracker.subscribe().borrow().state
    }

    fn answer(&mut self, peer: u32, boot: u64, ops: u64) -> CatchUp {
        let link = peer as usize - 1;
        self.view.links[link].away_since = None;
        self.tracker.answered(self.now, link, &statement(NodeId(peer), boot, vector(ops)));
        self.state()
    }

    fn lose(&mut self, peer: usize) -> CatchUp {
        self.view.links[peer - 1].away_since = Some(WallMs(1));
        self.state()
    }

    /// Takes a push, after which the node has so many ops.
    fn push(&mut self, peer: u32, ops: u64) -> CatchUp {
        self.tracker.pushed(self.now, NodeId(peer));
        self.view.vector = vector(ops);
        self.state()
    }

    fn pass(&mut self, ms: u64) -> CatchUp {
        self.now.0 += ms;
        self.state()
    }
}

#[test]
fn later_answers_do_not_move_the_target() {
    let mut node = TrackedNode::restarted();
    assert_eq!([node.state(), node.answer(1, 1, 10), node.answer(2, 1, 12)], [UnderWay; 3]);
    assert_eq!([node.push(1, 10), node.answer(1, 1, 50), node.answer(2, 1, 50)], [UnderWay; 3]);
    assert_eq!(node.push(1, 12), Done);
}

#[test]
fn every_peer_must_answer_or_fail() {
    let mut node = TrackedNode::restarted();
    assert_eq!([node.answer(1, 1, 0), node.pass(60_000), node.lose(2)], [UnderWay, UnderWay, Done]);
    assert_eq!([node.answer(2, 1, 10), node.lose(1)], [Done; 2], "it is final");
}

#[test]
fn node_that_starts_cut_off_catches_up_later() {
    let mut node = TrackedNode::restarted();
    assert_eq!([node.lose(1), node.lose(2)], [UnderWay, CutOff]);
    assert_eq!([node.answer(1, 1, 10), node.push(1, 10)], [UnderWay, Done]);
}

#[test]
fn restarted_peer_gives_a_new_target() {
    let mut node = TrackedNode::restarted();
    assert_eq!([node.lose(2), node.answer(1, 1, 10), node.push(1, 5)], [UnderWay; 3]);
    assert_eq!(node.answer(1, 2, 5), Done);
}

#[test]
fn peer_is_awaited_as_long_as_it_pushes() {
    let mut node = TrackedNode::restarted();
    assert_eq!([node.answer(1, 1, 10), node.lose(1), node.lose(2)], [UnderWay; 3]);
    assert_eq!([node.pass(SILENCE_MS - 1), node.push(1, 1), node.pass(SILENCE_MS - 1)], [UnderWay; 3]);
    assert_eq!([node.pass(1), node.push(2, 1), node.push(1, 2)], [CutOff, CutOff, UnderWay]);
}

#[test]
fn peer_that_answers_but_does_not_push_is_awaited_again_when_it_does() {
    let mut node = TrackedNode::restarted();
    assert_eq!([node.answer(1, 1, 10), node.answer(2, 1, 0)], [UnderWay; 2]);
    assert_eq!([node.pass(SILENCE_MS), node.answer(1, 1, 10)], [Stalled(NodeId(1)); 2]);
    assert_eq!([node.push(1, 1), node.push(1, 10)], [UnderWay, Done]);
}

#[test]
fn only_a_new_node_waits_for_a_stalling_peer_to_restart() {
    for (is_new, while_away) in [(true, Stalled(NodeId(1))), (false, CutOff)] {
        let mut node = TrackedNode::start(is_new);
        assert_eq!([node.lose(2), node.answer(1, 1, 10)], [UnderWay; 2]);
        assert_eq!([node.pass(SILENCE_MS), node.answer(1, 1, 10)], [Stalled(NodeId(1)); 2]);
        assert_eq!([node.lose(1), node.pass(SILENCE_MS - 1), node.pass(1)], [while_away, while_away, CutOff]);
    }
}

#[test]
fn empty_peer_proves_nothing_to_a_new_node_until_all_have_answered() {
    for (ops, at_its_answer) in [(0, Done), (10, UnderWay)] {
        let mut node = TrackedNode::start(true);
        assert_eq!([node.lose(2), node.answer(1, 1, 0)], [UnderWay, CutOff]);
        assert!(!node.tracker.take_joined());
        assert_eq!([node.answer(2, 1, ops), node.push(2, ops)], [at_its_answer, Done]);
        assert_eq!([node.tracker.take_joined(), node.tracker.take_joined()], [true, false]);
    }
}

#[test]
fn one_peer_with_data_is_enough_for_a_new_node() {
    let mut node = TrackedNode::start(true);
    assert_eq!([node.lose(2), node.answer(1, 1, 10), node.push(1, 10)], [UnderWay, UnderWay, Done]);
}
