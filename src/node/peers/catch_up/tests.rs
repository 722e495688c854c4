use causeway_protocol::causality::{Incarnation, Origin, WallMs};

use super::CatchUp::{Done, Partitioned, Stalled, UnderWay};
use super::*;

/// Node 0, whose links lead to the nodes 1 and 2. The tests of the replica show how a [`PeerContact`] follows from messages.
struct TrackedNode {
    tracker: CatchUpTracker,
    links: Vec<LinkView>,
    now: MonoMs,
}

impl TrackedNode {
    fn restarted() -> Self {
        Self::start(false)
    }

    fn start(is_new: bool) -> Self {
        let links = [1, 2].map(|peer| LinkView { node: Some(NodeId(peer)), ..LinkView::default() }).into();
        Self { tracker: CatchUpTracker::new(2, is_new), links, now: MonoMs(0) }
    }

    fn state(&mut self) -> CatchUp {
        self.tracker.record_links(self.now, &self.links);
        self.tracker.subscribe().borrow().state
    }

    /// Takes an answer that names ops which the node lacks.
    fn answer(&mut self, peer: usize) -> CatchUp {
        let link = &mut self.links[peer - 1];
        link.unreachable_since = None;
        link.vector = Some([Origin::new(NodeId(1), Incarnation(7)).dot(10)].into_iter().collect());
        link.contact.pushed.get_or_insert(self.now);
        link.contact.awaits_since.get_or_insert(self.now);
        link.contact = PeerContact { answered: Some(self.now), failed: None, ..link.contact };
        self.state()
    }

    fn answer_empty(&mut self, peer: usize) -> CatchUp {
        self.links[peer - 1].vector = Some(VersionVector::new());
        self.receive_all(peer)
    }

    fn lose(&mut self, peer: usize) -> CatchUp {
        self.links[peer - 1].unreachable_since = Some(WallMs(1));
        self.links[peer - 1].contact.failed = Some(self.now);
        self.state()
    }

    fn push(&mut self, peer: usize) -> CatchUp {
        self.links[peer - 1].contact.pushed = Some(self.now);
        self.state()
    }

    fn receive_all(&mut self, peer: usize) -> CatchUp {
        let contact = &mut self.links[peer - 1].contact;
        *contact = PeerContact { has_caught_up: true, horizon: Some(self.now), awaits_since: None, ..*contact };
        self.state()
    }

    fn pass(&mut self, ms: u64) -> CatchUp {
        self.now.0 += ms;
        self.state()
    }
}

#[test]
fn every_peer_must_answer_or_fail() {
    let mut node = TrackedNode::restarted();
    assert_eq!([node.answer_empty(1), node.pass(60_000), node.lose(2)], [UnderWay, UnderWay, Done]);
}

#[test]
fn late_first_answer_must_be_caught_up_with() {
    let mut node = TrackedNode::restarted();
    assert_eq!([node.answer_empty(1), node.lose(2), node.pass(3_600_000)], [UnderWay, Done, Done]);
    assert_eq!([node.answer(2), node.pass(IN_FLIGHT_MS - 1), node.pass(1)], [Done, Done, UnderWay]);
    assert_eq!(node.receive_all(2), Done);
}

#[test]
fn partition_after_the_catch_up_changes_nothing() {
    let mut node = TrackedNode::restarted();
    assert_eq!([node.answer_empty(1), node.lose(2), node.lose(1)], [UnderWay, Done, Done]);
    assert_eq!([node.pass(60_000), node.answer(1), node.pass(IN_FLIGHT_MS)], [Done; 3]);
}

#[test]
fn node_that_starts_partitioned_catches_up_later() {
    let mut node = TrackedNode::restarted();
    assert_eq!([node.lose(1), node.lose(2)], [UnderWay, Partitioned]);
    assert_eq!([node.answer(1), node.receive_all(1)], [UnderWay, Done]);
}

#[test]
fn peer_is_awaited_as_long_as_it_pushes() {
    let mut node = TrackedNode::restarted();
    assert_eq!([node.answer(1), node.lose(1), node.lose(2)], [UnderWay; 3]);
    assert_eq!([node.pass(SILENCE_MS - 1), node.push(1), node.pass(SILENCE_MS - 1)], [UnderWay; 3]);
    assert_eq!([node.pass(1), node.push(1)], [Partitioned, UnderWay]);
}

#[test]
fn peer_that_answers_but_does_not_push_is_awaited_again_when_it_does() {
    let mut node = TrackedNode::restarted();
    assert_eq!([node.answer(1), node.answer_empty(2), node.pass(1), node.answer(1)], [UnderWay; 4]);
    assert_eq!([node.pass(SILENCE_MS - 1), node.answer(1)], [Stalled(NodeId(1)); 2]);
    assert_eq!([node.push(1), node.receive_all(1)], [UnderWay, Done]);
}

#[test]
fn only_a_new_node_waits_for_a_stalling_peer_to_restart() {
    for (is_new, while_unreachable) in [(true, Stalled(NodeId(1))), (false, Partitioned)] {
        let mut node = TrackedNode::start(is_new);
        assert_eq!([node.lose(2), node.answer(1), node.pass(1), node.answer(1)], [UnderWay; 4]);
        assert_eq!([node.pass(SILENCE_MS - 1), node.answer(1)], [Stalled(NodeId(1)); 2]);
        assert_eq!(
            [node.lose(1), node.pass(SILENCE_MS - 1), node.pass(1)],
            [while_unreachable, while_unreachable, Partitioned]
        );
    }
}

#[test]
fn empty_peer_proves_nothing_to_a_new_node_until_all_have_answered() {
    let mut node = TrackedNode::start(true);
    assert_eq!([node.lose(2), node.answer_empty(1)], [UnderWay, Partitioned]);
    assert!(!node.tracker.take_joined());
    assert_eq!(node.answer_empty(2), Done);
    assert_eq!([node.tracker.take_joined(), node.tracker.take_joined()], [true, false]);
}

#[test]
fn one_peer_with_data_is_enough_for_a_new_node() {
    let mut node = TrackedNode::start(true);
    assert_eq!([node.lose(2), node.answer(1), node.receive_all(1)], [UnderWay, UnderWay, Done]);
    assert!(!node.tracker.subscribe().borrow().is_new);
}
