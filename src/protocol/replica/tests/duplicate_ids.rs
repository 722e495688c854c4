//! Two live processes with one node id are told; a restarted process does not count as two.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::super::*;
use super::world::World;
use crate::causality::{VersionVector, WallMs};
use crate::types::Key;
use crate::types::Siblings;

/// Lets the whole world run for this time.
fn pass(world: &mut World, ms: u64) {
    let until = world.now_ms + ms;
    while world.now_ms < until {
        for id in 0..world.nodes.len() {
            world.persist(id);
        }
        if world.messages.is_empty() {
            world.tick(TICK_MS);
        } else {
            world.deliver(0);
        }
    }
}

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

fn write(world: &mut World, node: usize, key: &str, value: &str) {
    world.write(node, &[(key, Some(value))], Replaces::Held);
    world.persist(node);
}

fn vector(world: &World, node: usize) -> VersionVector {
    world.nodes[node].replica.view().vector
}

#[test]
fn duplicate_id_is_reported_everywhere_and_loses_no_writes() {
    let mut world = World::new(3, |_| ());
    write(&mut world, 0, "before", "0");
    world.settle();
    let duplicate = world.start_duplicate(0);
    write(&mut world, 0, "a", "of the node");
    write(&mut world, duplicate, "a", "of the copy");
    write(&mut world, duplicate, "b", "of the copy");
    pass(&mut world, 5_000);
    for node in 0..4 {
        assert_eq!(duplicate_ids(&world, node), [0], "as node {node} knows it");
    }
    assert_eq!(said(&mut world), (0..4).map(|by| (by, 0, true)).collect());
    assert!((0..3).all(|node| vector(&world, node) == vector(&world, 2)), "{:?}", world.vectors());
    for node in 0..3 {
        assert_eq!(world.nodes[node].keys["a"].len(), 2, "two writes that did not know of each other");
        assert_eq!(world.nodes[node].keys["b"].latest().unwrap().value, "of the copy".into());
    }

    // While both processes live, the claim holds and is not reported again.
    pass(&mut world, 2 * PROOF_MS);
    assert_eq!(said(&mut world), BTreeSet::new());
    for peer in 0..3 {
        world.cut.extend([(duplicate, peer), (peer, duplicate)]);
    }
    pass(&mut world, PROOF_MS - 5_000);
    assert_eq!(duplicate_ids(&world, 0), [0], "the copy lived a moment ago");
    pass(&mut world, 6_000);
    assert_eq!(said(&mut world), (0..4).map(|by| (by, 0, false)).collect());
    assert!((0..3).all(|node| duplicate_ids(&world, node).is_empty()));
}

#[test]
fn one_witness_detects_a_duplicate_id() {
    let mut world = World::new(3, |_| ());
    let duplicate = world.start_duplicate(0);
    world.cut.extend([(0, 1), (1, 0), (1, 2), (2, 1), (duplicate, 1), (1, duplicate)]);
    pass(&mut world, 5_000);
    assert_eq!([0, 1, 2, duplicate].map(|node| duplicate_ids(&world, node)), [vec![0], vec![], vec![0], vec![0]]);
}

/// The address of a peer leads to a process with this node's id. This node learns it from the first answer, the other
/// process from the next push.
#[test]
fn own_id_at_a_peer_address_alerts_both_processes() {
    for peer in [Some(NodeId(1)), None] {
        let process = |boot| {
            let options = ReplicaOptions::new("test", NodeId(0), vec![peer]);
            Replica::new(options, seed(boot), Recovered::default())
        };
        let (mut here, mut there) = (process(1), process(2));
        let push = send(here.handle(at(1_000), Input::Tick, &no_keys()));
        let answer = answer(there.handle(at(9_000), Input::Push { request: RequestId(0), push }, &no_keys()));
        assert!(there.view().duplicate_ids.is_empty(), "the push may be of a process that has ended");
        let answered = Input::Answered { link: LinkId(0), carried: Vec::new(), answer };
        // The first retry is immediate.
        let push = send(here.handle(at(1_010), answered, &no_keys()));
        assert!(here.view().duplicate_ids.contains_key(&NodeId(0)), "{peer:?}");
        drop(there.handle(at(9_020), Input::Push { request: RequestId(1), push }, &no_keys()));
        assert!(there.view().duplicate_ids.contains_key(&NodeId(0)), "{peer:?}");
    }
}

#[test]
fn late_report_does_not_restart_an_ended_warning() {
    for (age_ms, restarts) in [(PROOF_MS - 10, false), (PROOF_MS / 2, false), (PROOF_MS / 2 - 1, true)] {
        let options = ReplicaOptions::new("test", NodeId(0), vec![None]);
        let mut replica = Replica::new(options, seed(1), Recovered::default());
        replica.duplicate_id_reported(at(1_000), 0, &mut Vec::new());
        assert!(replica.view().duplicate_ids.contains_key(&NodeId(0)));
        drop(replica.handle(at(1_000 + PROOF_MS), Input::Tick, &no_keys()));
        assert!(replica.view().duplicate_ids.is_empty());

        replica.duplicate_id_reported(at(1_005 + PROOF_MS), age_ms, &mut Vec::new());
        assert_eq!(replica.view().duplicate_ids.contains_key(&NodeId(0)), restarts, "a proof of {age_ms} ms ago");
    }
}

#[test]
fn a_node_that_reaches_itself_is_no_duplicate() {
    let options = ReplicaOptions::new("test", NodeId(0), vec![None]);
    let mut replica = Replica::new(options, seed(1), Recovered::default());
    let mut push = send(replica.handle(at(1_000), Input::Tick, &no_keys()));
    for _ in 0..2 {
        let answer = answer(replica.handle(at(1_000), Input::Push { request: RequestId(0), push }, &no_keys()));
        let answered = Input::Answered { link: LinkId(0), carried: Vec::new(), answer };
        drop(replica.handle(at(1_010), answered, &no_keys()));
        assert!(replica.view().duplicate_ids.is_empty());
        drop(replica.handle(at(1_500), Input::Tick, &no_keys()));
        drop(replica.handle(at(1_500), Input::SendFailed { link: LinkId(0), rejection: None }, &no_keys()));
        push = send(replica.handle(at(2_500), Input::Tick, &no_keys()));
    }
}

fn no_keys() -> BTreeMap<Key, Siblings> {
    BTreeMap::new()
}

fn sent(effects: Vec<Effect>) -> Option<Push> {
    effects.into_iter().find_map(|effect| match effect {
        Effect::Send(send) => Some(send.push),
        _ => None,
    })
}

fn send(effects: Vec<Effect>) -> Push {
    sent(effects).unwrap()
}

fn answer(effects: Vec<Effect>) -> PushAnswer {
    let answer = effects.into_iter().find_map(|effect| match effect {
        Effect::Pushed { outcome, .. } => outcome.ok(),
        _ => None,
    });
    answer.unwrap()
}

fn seed(boot: u64) -> Seed {
    Seed { boot, random: boot }
}

fn at(ms: u64) -> Now {
    Now { mono: MonoMs(ms), wall: WallMs(ms) }
}

fn statement(node: NodeId, boot: u64, number: u64) -> Statement {
    Statement {
        node,
        boot,
        number,
        vector: VersionVector::new(),
        protocol: Protocol::OWN,
        wants_state: false,
        is_full: false,
        clock: None,
    }
}

/// Successive processes of one node, and a peer that gets their pushes in any order.
struct Restarts {
    peer: Replica,
    /// Pushes in the network, which may deliver them more than once.
    under_way: Vec<Push>,
    boot: u64,
    numbers: u64,
    /// The peer's last statement that the current process got.
    echo: Option<Echo>,
    now_ms: u64,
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
    /// The peer restarts and counts its statements from 1 again.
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
        Self { peer: Self::peer(1), under_way: Vec::new(), boot: 100, numbers: 0, echo: None, now_ms: 1_000 }
    }

    fn peer(boot: u64) -> Replica {
        let options = ReplicaOptions::new("test", NodeId(1), vec![Some(NodeId(0))]);
        Replica::new(options, seed(boot), Recovered::default())
    }

    fn take(&mut self, step: &Step) {
        match *step {
            Step::Push => {
                self.numbers += 1;
                let sender = statement(NodeId(0), self.boot, self.numbers);
                let (cluster, to) = ("test".into(), Some(NodeId(1)));
                self.under_way.push(Push { cluster, to, sender, ops: Vec::new(), echo: self.echo });
            }
            Step::Arrive { pick, answered } if !self.under_way.is_empty() => {
                let push = self.under_way[pick % self.under_way.len()].clone();
                let of_present = push.sender.boot == self.boot;
                let answer = self.arrive(push);
                assert_eq!(answer.duplicate_ms, None);
                let echo = Echo { boot: answer.receiver.boot, number: answer.receiver.number };
                let is_newer = self.echo.is_none_or(|known| known.boot != echo.boot || known.number < echo.number);
                if of_present && answered && is_newer {
                    self.echo = Some(echo);
                }
            }
            Step::Arrive { .. } => {}
            Step::Restart => (self.boot, self.numbers, self.echo) = (self.boot + 1, 0, None),
            Step::PeerRestart => self.peer = Self::peer(self.peer.boot + 1),
            Step::Pass { ms } => self.now_ms += ms,
        }
        assert!(self.peer.view().duplicate_ids.is_empty(), "no two processes ever lived at the same time");
    }

    fn arrive(&mut self, push: Push) -> PushAnswer {
        answer(self.peer.handle(at(self.now_ms), Input::Push { request: RequestId(0), push }, &no_keys()))
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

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

/// Neither a restart of one of the two processes nor one of a peer ends the claim for long.
#[test]
fn duplicate_id_is_detected_again_after_restart() {
    let mut world = World::new(3, |_| ());
    let duplicate = world.start_duplicate(0);
    pass(&mut world, 3_000);
    for again in [duplicate, 0, 1, 2] {
        world.restart(again);
        pass(&mut world, 3_000);
        assert!((0..4).all(|node| duplicate_ids(&world, node) == [0]), "after a restart of {again}");
    }
}
