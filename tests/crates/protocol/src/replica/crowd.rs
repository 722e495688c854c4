//! One replica with many peers, which the test plays: how often the replica asks each for its peer state.

use causeway_protocol::causality::{Dot, NodeId};
use causeway_protocol::replica::*;

use crate::builders::{answer, op, options, origin, peer_state};
use crate::node::TestNode;

/// A node of a large cluster. Its peers answer at once.
struct Crowd {
    single: TestNode,
    peers: Vec<Peer>,
}

#[derive(Clone)]
struct Peer {
    answers: bool,
    holds: Vec<Dot>,
    peer_state_count: u64,
    asked: u64,
    /// How many pushes were meant to carry ops.
    offered: u64,
}

impl Crowd {
    fn of(peers: usize) -> Self {
        let single = TestNode::started(options(0, peers as u32 + 1));
        let peer = Peer { answers: true, holds: Vec::new(), peer_state_count: 0, asked: 0, offered: 0 };
        let mut crowd = Self { single, peers: vec![peer; peers] };
        (0..peers).for_each(|link| drop(crowd.answer(LinkId(link))));
        crowd
    }

    fn answer(&mut self, link: LinkId) -> Vec<Effect> {
        let peer = &mut self.peers[link.0];
        peer.asked += 1;
        peer.peer_state_count += 1;
        let answer = answer(peer_state(NodeId(link.0 as u32 + 1), 7, peer.peer_state_count, &peer.holds));
        self.single.feed(match peer.answers {
            true => Input::Answered { link, carried: Vec::new(), answer },
            false => Input::SendFailed { link, rejection: None },
        })
    }

    /// Lets time pass, then feeds a tick. Returns whether the replica sent anything.
    fn tick(&mut self, ms: u64) -> bool {
        let mut effects = self.single.after(ms).feed(Input::Tick);
        let sends = !effects.is_empty();
        while let Some(effect) = effects.pop() {
            if let Effect::Send(SendOrder { link, probe, .. }) = effect {
                self.peers[link.0].offered += u64::from(!probe);
                effects.extend(self.answer(link));
            }
        }
        sends
    }

    /// Returns how often each peer is asked in this time.
    fn asked_in(&mut self, ms: u64) -> Vec<u64> {
        self.peers.iter_mut().for_each(|peer| peer.asked = 0);
        for _ in 0..ms / TICK_MS {
            self.tick(TICK_MS);
        }
        self.peers.iter().map(|peer| peer.asked).collect()
    }
}

fn of_another_node(counter: u64) -> Dot {
    origin(40, 9).dot(counter)
}

#[test]
fn idle_traffic_does_not_grow_with_peers() {
    for (peers, each) in [(2, 20), (8, 20), (16, 10), (40, 4)] {
        assert_eq!(Crowd::of(peers).asked_in(10_000), vec![each; peers]);
    }
}

#[test]
fn stalled_peer_is_detected_quickly_among_many() {
    let mut crowd = Crowd::of(40);
    crowd.single.takes(op(of_another_node(1), &[]));
    crowd.peers[1..].iter_mut().for_each(|peer| peer.holds.push(of_another_node(1)));
    // The first peer state shows that ops are missing. Half a second later, the next shows that none arrived.
    crowd.asked_in(2_500 + 500);
    assert!(crowd.peers[0].offered > 0);
    assert!(crowd.peers[1..].iter().all(|peer| peer.offered == 0));
}

/// Under load, a peer state always lacks the ops that are still on their way.
#[test]
fn progressing_peer_gets_no_extra_digests() {
    let mut crowd = Crowd::of(40);
    let mut asked = 0;
    for counter in 1..=100 {
        crowd.single.takes(op(of_another_node(counter), &[]));
        let holds: Vec<Dot> = (1..counter).last().map(of_another_node).into_iter().collect();
        crowd.peers.iter_mut().for_each(|peer| peer.holds.clone_from(&holds));
        asked += crowd.asked_in(100).iter().sum::<u64>();
    }
    assert_eq!(asked, 4 * 40, "in ten seconds");
}

#[test]
fn silent_peers_use_no_digest_budget() {
    let mut crowd = Crowd::of(40);
    crowd.peers[1..].iter_mut().for_each(|peer| peer.answers = false);
    crowd.asked_in(5_000);
    assert_eq!(crowd.asked_in(10_000)[0], 20);
    crowd.peers.iter_mut().for_each(|peer| peer.answers = true);
    crowd.asked_in(5_000);
    assert_eq!(crowd.asked_in(10_000), [4; 40]);
}

#[test]
fn time_alone_changes_nothing_before_the_replica_is_due() {
    let mut crowd = Crowd::of(3);
    for _ in 0..20_000 / TICK_MS {
        crowd.peers[2].answers = crowd.single.now.mono.0 % 3_000 < 2_000;
        let due = crowd.single.replica.due().unwrap();
        assert_eq!(crowd.tick(TICK_MS), due.0 <= crowd.single.now.mono.0, "at {} ms", crowd.single.now.mono.0);
    }
}
