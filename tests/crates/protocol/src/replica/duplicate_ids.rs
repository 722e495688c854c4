//! Two live processes with one node id are told; a restarted process does not count as two.

use std::collections::BTreeSet;

use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::*;
use proptest::prelude::*;

use super::single::{LINK, PEER, pushed, sent};
use super::world::World;
use crate::builders::{answer, at, options, peer_state, push};
use crate::node::TestNode;

/// Returns the duplicate node ids that a node knows.
fn duplicate_ids(world: &World, node: usize) -> Vec<u32> {
    world.nodes[node].replica.view().duplicate_ids.keys().map(|node| node.0).collect()
}

/// Returns the duplicate-id effects since the last call: the reporting node, the id, and whether it is a duplicate.
fn said(world: &mut World) -> BTreeSet<(usize, u32, bool)> {
    let said = std::mem::take(&mut world.effects).into_iter().filter_map(|(by, effect)| match effect {
        Effect::DuplicateId { node, seen } => Some((by, node.0, seen)),
        _ => None,
    });
    let list: Vec<_> = said.collect();
    let set: BTreeSet<_> = list.iter().copied().collect();
    assert_eq!(list.len(), set.len(), "once a change");
    set
}

#[test]
fn duplicate_id_is_reported_everywhere_and_loses_no_writes() {
    let mut world = World::new(3, |_| ());
    world.set(0, "before", "0");
    world.settle();
    let duplicate = world.start_duplicate(0);
    world.set(0, "a", "of the node");
    world.set(duplicate, "a", "of the copy");
    world.set(duplicate, "b", "of the copy");
    world.pass(5_000);
    for node in 0..4 {
        assert_eq!(duplicate_ids(&world, node), [0], "as node {node} knows it");
    }
    assert_eq!(said(&mut world), (0..4).map(|by| (by, 0, true)).collect());
    assert!((0..3).all(|node| world.nodes[node].vector() == world.nodes[2].vector()), "{:?}", world.vectors());
    for node in 0..3 {
        assert_eq!(world.nodes[node].records.of("a").len(), 2, "two writes that did not know of each other");
        assert_eq!(world.nodes[node].records.of("b").latest().unwrap().value, "of the copy".into());
    }

    // While both processes live, the id still counts as a duplicate, but is not reported again.
    world.pass(2 * PROOF_MS);
    assert_eq!(said(&mut world), BTreeSet::new());
    for peer in 0..3 {
        world.cut.extend([(duplicate, peer), (peer, duplicate)]);
    }
    world.pass(PROOF_MS - 5_000);
    assert_eq!(duplicate_ids(&world, 0), [0], "the copy lived a moment ago");
    world.pass(6_000);
    assert_eq!(said(&mut world), (0..4).map(|by| (by, 0, false)).collect());
    assert!((0..3).all(|node| duplicate_ids(&world, node).is_empty()));
}

#[test]
fn one_witness_detects_a_duplicate_id() {
    let mut world = World::new(3, |_| ());
    let duplicate = world.start_duplicate(0);
    world.cut.extend([(0, 1), (1, 0), (1, 2), (2, 1), (duplicate, 1), (1, duplicate)]);
    world.pass(5_000);
    assert_eq!([0, 1, 2, duplicate].map(|node| duplicate_ids(&world, node)), [vec![0], vec![], vec![0], vec![0]]);
}

/// The address of a peer leads to a process with this node's id. This node learns it from the first answer, the other
/// process from the next push.
#[test]
fn own_id_at_a_peer_address_alerts_both_processes() {
    for peer in [Some(NodeId(1)), None] {
        let [mut here, mut there] = [1, 2].map(|boot| process(peer, boot));
        let answer = answer_of(there.after(8_000), digest(here.feed(Input::Tick)));
        assert!(there.replica.view().duplicate_ids.is_empty(), "the push may be of a process that has ended");
        // The first retry is immediate.
        let push = digest(here.after(10).answered_with(&[], answer));
        assert!(has_duplicate(&here), "{peer:?}");
        there.after(20).hear(push);
        assert!(has_duplicate(&there), "{peer:?}");
    }
}

#[test]
fn late_report_does_not_restart_an_ended_warning() {
    let report = |number, age_ms| PushAnswer { duplicate_ms: Some(age_ms), ..answer(peer_state(PEER, 7, number, &[])) };
    for (age_ms, restarts) in [(PROOF_MS - 10, false), (PROOF_MS / 2, false), (PROOF_MS / 2 - 1, true)] {
        let mut node = TestNode::with_peer(None);
        node.answered_with(&[], report(1, 0));
        assert!(has_duplicate(&node));
        node.after(PROOF_MS).feed(Input::Tick);
        assert!(node.replica.view().duplicate_ids.is_empty());

        node.after(5).answered_with(&[], report(2, age_ms));
        assert_eq!(has_duplicate(&node), restarts, "a proof of {age_ms} ms ago");
    }
}

#[test]
fn a_node_that_reaches_itself_is_no_duplicate() {
    let mut node = process(None, 1);
    let mut push = digest(node.feed(Input::Tick));
    for _ in 0..2 {
        node.now = at(1_000);
        let answer = answer_of(&mut node, push);
        node.after(10).answered_with(&[], answer);
        assert!(node.replica.view().duplicate_ids.is_empty());
        node.after(490).feed(Input::Tick);
        node.feed(Input::SendFailed { link: LINK, rejection: None });
        push = digest(node.after(1_000).feed(Input::Tick));
    }
}

/// Returns a process of node 0, which has sent nothing yet.
fn process(peer: Option<NodeId>, boot: u64) -> TestNode {
    TestNode::new(ReplicaOptions { peers: vec![peer], ..options(0, 2) }, boot)
}

fn has_duplicate(node: &TestNode) -> bool {
    node.replica.view().duplicate_ids.contains_key(&node.options.node)
}

fn digest(effects: Vec<Effect>) -> Push {
    sent(&effects).unwrap().push.clone()
}

fn answer_of(receiver: &mut TestNode, push: Push) -> PushAnswer {
    pushed(&receiver.hear(push)).unwrap().unwrap()
}

/// Successive processes of one node, and a peer that gets their pushes in any order.
struct Restarts {
    peer: TestNode,
    /// Pushes in the network, which may deliver them more than once.
    under_way: Vec<Push>,
    boot: u64,
    numbers: u64,
    /// The last peer state that the current process got from the peer.
    echo: Option<Echo>,
}

#[derive(Clone, Debug)]
enum Step {
    /// The current process sends a push.
    Push,
    /// A push arrives but stays in the network. If its process is still alive, the process may get the answer.
    Arrive {
        pick: usize,
        answered: bool,
    },
    /// The current process ends, and the next begins.
    Restart,
    /// The peer restarts and counts its peer states from 1 again.
    PeerRestart,
    Pass {
        ms: u64,
    },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => Just(Step::Push),
        8 => (0..30usize, any::<bool>()).prop_map(|(pick, answered)| Step::Arrive { pick, answered }),
        1 => Just(Step::Restart),
        1 => Just(Step::PeerRestart),
        2 => (1..2_000u64).prop_map(|ms| Step::Pass { ms }),
    ]
}

impl Restarts {
    fn new() -> Self {
        Self { peer: TestNode::new(options(1, 2), 1), under_way: Vec::new(), boot: 100, numbers: 0, echo: None }
    }

    fn take(&mut self, step: &Step) {
        match *step {
            Step::Push => {
                self.numbers += 1;
                let sender = peer_state(NodeId(0), self.boot, self.numbers, &[]);
                self.under_way.push(Push { to: Some(PEER), echo: self.echo, ..push(sender, Vec::new()) });
            }
            Step::Arrive { pick, answered } if !self.under_way.is_empty() => {
                let push = self.under_way[pick % self.under_way.len()].clone();
                let of_present = push.sender.boot == self.boot;
                let answer = answer_of(&mut self.peer, push);
                assert_eq!(answer.duplicate_ms, None);
                let echo = Echo { boot: answer.receiver.boot, number: answer.receiver.number };
                let is_newer = self.echo.is_none_or(|known| known.boot != echo.boot || known.number < echo.number);
                if of_present && answered && is_newer {
                    self.echo = Some(echo);
                }
            }
            Step::Arrive { .. } => {}
            Step::Restart => (self.boot, self.numbers, self.echo) = (self.boot + 1, 0, None),
            Step::PeerRestart => self.peer.restart(),
            Step::Pass { ms } => _ = self.peer.after(ms),
        }
        assert!(self.peer.replica.view().duplicate_ids.is_empty(), "no two processes ever lived at the same time");
    }
}

proptest! {
    #![proptest_config(crate::cases::few())]

    /// Pushes arrive late, twice and out of order, and the peer may hear the processes in either order.
    #[test]
    fn successive_processes_are_not_duplicates(steps in prop::collection::vec(step(), 1..80)) {
        let mut restarts = Restarts::new();
        steps.iter().for_each(|step| restarts.take(step));
    }
}

/// The first push of an ended process arrives long after the peer heard the next process. So the peer hears the later process
/// first.
#[test]
fn late_push_of_an_ended_process_is_no_duplicate() {
    let mut restarts = Restarts::new();
    restarts.take(&Step::Push);
    restarts.take(&Step::Restart);
    for _ in 0..5 {
        restarts.take(&Step::Push);
        let pick = restarts.under_way.len() - 1;
        restarts.take(&Step::Arrive { pick, answered: true });
        restarts.take(&Step::Arrive { pick: 0, answered: false });
    }
}

/// The duplicate id is soon detected again after one of the two processes restarts, or after a peer restarts.
#[test]
fn duplicate_id_is_detected_again_after_restart() {
    let mut world = World::new(3, |_| ());
    let duplicate = world.start_duplicate(0);
    world.pass(3_000);
    for again in [duplicate, 0, 1, 2] {
        world.restart(again);
        world.pass(3_000);
        assert!((0..4).all(|node| duplicate_ids(&world, node) == [0]), "after a restart of {again}");
    }
}
