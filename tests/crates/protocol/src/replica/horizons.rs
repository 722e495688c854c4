//! When a node may be behind, and how long it waits for a member before it reaps.

use causeway_protocol::causality::{Dot, NodeId, WallMs};
use causeway_protocol::replica::{
    DiskShortage, Echo, Effect, Input, LinkId, PeerFlow, PeerState, Push, ReplicaOptions, SILENCE_MS,
};

use super::single::pushed;
use crate::builders::{answer, op, options, origin, peer_state, push};
use crate::node::TestNode;

const WAIT_MS: u64 = 20_000;
const WEEK_MS: u64 = 7 * 86_400_000;

/// What node 2 does. Node 1 always answers, and has the same ops as node 0.
#[derive(Clone, Copy, PartialEq)]
enum ThirdNode {
    Healthy,
    Silent,
    /// It answers, and names an op that does not arrive.
    Stalled,
    /// It answers, but its disk has no free space for ops.
    Full,
}

/// Node 0 of three.
struct WaitingNode {
    node: TestNode,
    peer_state_count: u64,
    disk: DiskShortage,
}

fn lacked() -> Dot {
    origin(2, 7).dot(1)
}

impl WaitingNode {
    fn start() -> Self {
        Self {
            node: TestNode::started(ReplicaOptions { expiry_wait_ms: WAIT_MS, ..options(0, 3) }),
            peer_state_count: 0,
            disk: DiskShortage::Nothing,
        }
    }

    fn peer_state(&mut self, peer: u32, ops: &[Dot]) -> PeerState {
        self.peer_state_count += 1;
        PeerState { clock: Some(self.node.now.wall), ..peer_state(NodeId(peer), 7, self.peer_state_count, ops) }
    }

    /// Lets both peers react to the digests under way, and to the next ones, which are sent at once.
    fn exchange(&mut self, third: ThirdNode) {
        for _ in 0..2 {
            for peer in [1, 2] {
                let link = LinkId(peer as usize - 1);
                self.node.feed(Input::Ask { link });
                let ops = match (peer, third) {
                    (1, _) => Vec::from_iter(self.node.replica.view().vector.entries()),
                    (_, ThirdNode::Stalled) => vec![lacked()],
                    _ => Vec::new(),
                };
                let input = if peer == 2 && third == ThirdNode::Silent {
                    Input::SendFailed { link, rejection: None }
                } else {
                    let is_full = peer == 2 && third == ThirdNode::Full;
                    let answer = answer(PeerState { is_full, ..self.peer_state(peer, &ops) });
                    Input::Answered { link, carried: Vec::new(), answer }
                };
                if self.is_awaited(link) {
                    self.node.feed(input);
                }
            }
        }
        self.node.replica.set_disk_shortage(self.disk);
    }

    /// A link pauses after failures, so it has a digest under way only if its peer answers, or time has passed.
    fn is_awaited(&self, link: LinkId) -> bool {
        self.node.replica.view().links[link.0].contact.failed != Some(self.node.now.mono)
    }

    fn run(&mut self, ms: u64, third: ThirdNode) {
        self.exchange(third);
        for _ in 0..ms / 1_000 {
            self.node.after(1_000);
            self.exchange(third);
        }
    }

    fn restart(&mut self) {
        self.node.restart();
        self.node.feed(Input::Tick);
    }

    fn removes_up_to(&self) -> Option<WallMs> {
        self.node.replica.view().reap_horizon.map(|horizon| horizon.at)
    }

    fn flow(&self) -> PeerFlow {
        self.node.replica.view().links[1].contact.flow(self.node.now.mono)
    }

    fn hear_third(&mut self, echo: Option<Echo>, ops: &[Dot]) -> Vec<Effect> {
        let sender = self.peer_state(2, ops);
        self.node.hear(Push { echo, ..push(sender, Vec::new()) })
    }
}

#[test]
fn healthy_members_delay_no_reaping() {
    let mut waiting = WaitingNode::start();
    waiting.run(0, ThirdNode::Healthy);
    assert_eq!(waiting.removes_up_to(), Some(waiting.node.now.wall));
    assert_eq!(waiting.node.replica.view().present(waiting.node.now.mono), waiting.node.now.wall);
}

#[test]
fn reaping_waits_for_a_member_however_long_that_takes() {
    for third in [ThirdNode::Silent, ThirdNode::Stalled] {
        let mut waiting = WaitingNode::start();
        waiting.run(0, ThirdNode::Healthy);
        let last_heard = waiting.node.now.wall;
        waiting.node.after(WEEK_MS);
        waiting.run(10 * WAIT_MS, third);
        assert_eq!(waiting.removes_up_to(), Some(last_heard));
    }
}

#[test]
fn low_disk_ends_the_wait_but_an_outage_does_not_count() {
    for restarts in [false, true] {
        let mut waiting = WaitingNode { disk: DiskShortage::Low, ..WaitingNode::start() };
        waiting.run(2 * WAIT_MS, ThirdNode::Silent);
        let returned = waiting.node.after(WEEK_MS).now.wall;
        if restarts {
            waiting.restart();
        }
        waiting.run(WAIT_MS - 1_000, ThirdNode::Silent);
        assert_eq!(waiting.removes_up_to(), None);
        waiting.run(1_000, ThirdNode::Silent);
        assert_eq!(waiting.removes_up_to(), Some(returned));
        waiting.node.replica.set_disk_shortage(DiskShortage::Nothing);
        assert_eq!(waiting.removes_up_to(), None);
    }
}

#[test]
fn reaping_waits_until_each_member_that_has_capacity_has_the_own_writes() {
    let mut waiting = WaitingNode::start();
    waiting.run(0, ThirdNode::Healthy);
    let written = waiting.node.now.wall;
    waiting.node.write_value();
    waiting.run(5_000, ThirdNode::Healthy);
    assert_eq!(waiting.removes_up_to(), Some(written));
    waiting.run(5_000, ThirdNode::Full);
    assert!(waiting.removes_up_to() > Some(written.plus(5_000)));
}

#[test]
fn suspension_of_the_hosts_does_not_move_the_horizon() {
    let mut waiting = WaitingNode::start();
    waiting.run(2 * WAIT_MS, ThirdNode::Healthy);
    waiting.hear_third(None, &[]);
    let suspended = waiting.node.after(1_000).now.wall;
    waiting.node.now.wall = suspended.plus(WEEK_MS);
    waiting.run(0, ThirdNode::Stalled);
    let view = waiting.node.replica.view();
    assert_eq!(view.time.at(waiting.node.now.mono), waiting.node.now.wall);
    assert!(waiting.removes_up_to() < Some(suspended) && view.present(waiting.node.now.mono) < suspended);
}

#[test]
fn view_from_before_a_freeze_proves_nothing_after_it() {
    let mut waiting = WaitingNode::start();
    waiting.run(0, ThirdNode::Healthy);
    let view = waiting.node.replica.view();
    let frozen = waiting.node.now.wall;
    assert!(!view.may_be_behind(waiting.node.after(2_499).now.mono));
    assert!(view.may_be_behind(waiting.node.after(1).now.mono));
    assert_eq!(view.present(waiting.node.after(WEEK_MS).now.mono), frozen);
}

#[test]
fn node_is_behind_only_while_a_peer_may_send() {
    let mut waiting = WaitingNode::start();
    assert_eq!(waiting.flow(), PeerFlow::Unknown);
    waiting.run(0, ThirdNode::Silent);
    assert_eq!(waiting.flow(), PeerFlow::Unreachable);
    waiting.node.after(1_000);
    waiting.run(SILENCE_MS - 1_000, ThirdNode::Stalled);
    assert_eq!(waiting.flow(), PeerFlow::Sending);
    waiting.run(1_000, ThirdNode::Stalled);
    assert_eq!(waiting.flow(), PeerFlow::Stalled);
    waiting.node.feed(Input::SlowPush);
    assert_eq!(waiting.flow(), PeerFlow::Sending);
    waiting.node.takes(op(lacked(), &[]));
    assert!(waiting.node.replica.view().links[1].contact.has_caught_up, "before the next answer");
}

#[test]
fn push_advances_the_horizon_only_to_the_answer_that_it_echoes() {
    let mut waiting = WaitingNode::start();
    waiting.run(0, ThirdNode::Silent);
    let PeerState { boot, number, .. } = pushed(&waiting.hear_third(None, &[])).unwrap().unwrap().receiver;
    let answered = waiting.node.now.wall;
    waiting.node.after(1_000);
    waiting.run(0, ThirdNode::Silent);
    waiting.hear_third(Some(Echo { boot, number: number - 1 }), &[]);
    assert_eq!(waiting.node.replica.view().horizon.unwrap().all, WallMs(0));
    waiting.hear_third(Some(Echo { boot, number }), &[]);
    assert_eq!(waiting.node.replica.view().horizon.unwrap().all, answered);
    assert_eq!(waiting.removes_up_to(), None, "the member may not get this node's removals");
}

#[test]
fn node_stays_behind_for_the_stated_wait_if_its_first_backlog_breaks_off() {
    for third in [ThirdNode::Silent, ThirdNode::Stalled] {
        let mut waiting = WaitingNode::start();
        waiting.run(0, ThirdNode::Stalled);
        let behind = [WAIT_MS - 1_000, 1_000].map(|ms| {
            waiting.run(ms, third);
            waiting.node.replica.view().may_be_behind(waiting.node.now.mono)
        });
        assert_eq!(behind, [true, false]);
    }
}
