//! The send window: one replica, and a peer that answers after a delay.

use std::collections::{BTreeSet, VecDeque};

use causeway_protocol::causality::WallMs;
use causeway_protocol::replica::*;

use super::single::{LINK, PEER, value_write};
use crate::builders::{answer, peer_state};
use crate::node::TestNode;

struct DelayedLink {
    single: TestNode,
    /// The orders without an outcome, and when each was given.
    open: VecDeque<(u64, SendOrder)>,
    /// When each op became durable.
    durable_ms: Vec<u64>,
    longest_wait_ms: u64,
    most_open: usize,
    sent_ops: u64,
    /// The ops that have reached the peer, and up to which it has delivered them.
    arrived: BTreeSet<u64>,
    delivered: u64,
    peer_state_count: u64,
}

impl DelayedLink {
    /// The peer answers the first digest after `round_trip_ms`.
    fn new(round_trip_ms: u64) -> Self {
        let mut single = TestNode::with_peer(Some(PEER));
        single.after(round_trip_ms).feed(Input::RoundTrip { link: LINK, took_ms: round_trip_ms });
        single.answered(peer_state(PEER, 7, 1, &[]));
        let (open, durable_ms, arrived) = Default::default();
        Self {
            single,
            open,
            durable_ms,
            longest_wait_ms: 0,
            most_open: 0,
            sent_ops: 0,
            arrived,
            delivered: 0,
            peer_state_count: 1,
        }
    }

    fn feed(&mut self, input: Input) {
        let effects = self.single.feed(input);
        self.send(effects);
    }

    fn send(&mut self, effects: Vec<Effect>) {
        let now_ms = self.single.now.mono.0;
        for effect in effects {
            let Effect::Send(order) = effect else { continue };
            if !order.probe {
                let waited_ms = now_ms - self.durable_ms[order.ops[0].first as usize - 1];
                self.longest_wait_ms = self.longest_wait_ms.max(waited_ms);
                self.sent_ops += order.ops[0].count();
            }
            self.open.push_back((now_ms, order));
            self.most_open = self.most_open.max(self.open.len());
        }
    }

    /// Makes so many ops durable in one commit, 2 ms later.
    fn commit_later(&mut self, ops: usize) {
        self.single.after(2);
        self.commit(ops);
    }

    fn commit(&mut self, ops: usize) {
        for _ in 0..ops {
            self.feed(Input::Write { request: RequestId(0), write: value_write() });
            self.durable_ms.push(self.single.now.mono.0);
        }
        let effects = self.single.persist();
        self.send(effects);
    }

    /// Answers the oldest order, whose push had capacity for `batch_ops`.
    fn answer(&mut self, batch_ops: u64) {
        let (_, order) = self.open.pop_front().unwrap();
        let mut carried = Vec::new();
        if !order.probe {
            let OpRange { origin, first, last } = order.ops[0];
            let last = last.min(first + batch_ops - 1);
            self.arrived.extend(first..=last);
            carried.push(origin.dot(last));
        }
        while self.arrived.contains(&(self.delivered + 1)) {
            self.delivered += 1;
        }
        self.peer_state_count += 1;
        let last = self.delivered.checked_sub(1).map(|index| self.single.log[index as usize].dot);
        let clock = Some(self.single.now.wall);
        let answer = answer(PeerState { clock, ..peer_state(PEER, 7, self.peer_state_count, last.as_slice()) });
        self.feed(Input::Answered { link: LINK, carried, answer });
    }

    fn fail(&mut self) {
        self.open.pop_front().unwrap();
        self.feed(Input::SendFailed { link: LINK, rejection: None });
    }

    /// Lets `ms` pass, with a write at each time for which `writes` holds. Ticks come only when they are due.
    fn run(&mut self, ms: u64, round_trip_ms: u64, commit_ms: u64, writes: fn(u64) -> bool) {
        for _ in 0..ms {
            let now_ms = self.single.after(1).now.mono.0;
            if self.open.iter().any(|(sent_ms, order)| order.probe && sent_ms + round_trip_ms == now_ms) {
                self.feed(Input::RoundTrip { link: LINK, took_ms: round_trip_ms });
            }
            let takes_ms = |order: &SendOrder| round_trip_ms + if order.probe { 0 } else { commit_ms };
            while self.open.front().is_some_and(|(sent_ms, order)| sent_ms + takes_ms(order) <= now_ms) {
                self.answer(4_096);
            }
            if writes(now_ms) {
                self.commit(1);
            }
            if self.single.replica.due().is_some_and(|due| due.0 <= now_ms) {
                self.feed(Input::Tick);
            }
        }
    }

    /// Returns the first and the last op of each open order.
    fn ordered(&self) -> Vec<(u64, u64)> {
        self.open.iter().flat_map(|(_, order)| &order.ops).map(|range| (range.first, range.last)).collect()
    }
}

#[test]
fn ops_leave_within_the_spacing_and_only_once() {
    let loads: [fn(u64) -> bool; 3] = [|_| true, |ms| ms % 13 == 0, |ms| ms % 47 < 4];
    for (round_trip_ms, spacing_ms) in [(40, 2), (160, 7)] {
        for writes in loads {
            let mut link = DelayedLink::new(round_trip_ms);
            link.run(6_000, round_trip_ms, 5, writes);
            link.run(200, round_trip_ms, 5, |_| false);
            assert!(link.longest_wait_ms <= spacing_ms, "{} ms of {round_trip_ms}", link.longest_wait_ms);
            assert_eq!([link.sent_ops, link.delivered], [link.durable_ms.len() as u64; 2]);
        }
    }
}

#[test]
fn slow_disk_or_busy_peer_leaves_a_link_short() {
    for (round_trip_ms, commit_ms) in [(1, 50), (30, 5)] {
        let mut link = DelayedLink::new(1);
        link.run(10_000, round_trip_ms, commit_ms, |_| true);
        assert_eq!(link.most_open, 1);
    }
}

#[test]
fn slow_first_answer_is_corrected_under_load() {
    let mut link = DelayedLink::new(40);
    link.run(1_500, 1, 50, |_| true);
    link.most_open = 0;
    link.run(6_000, 1, 50, |_| true);
    assert_eq!(link.most_open, 1);
}

#[test]
fn digests_find_that_a_link_has_become_long() {
    let mut link = DelayedLink::new(1);
    link.run(5_000, 40, 0, |_| false);
    link.run(100, 40, 0, |_| true);
    assert!(link.longest_wait_ms <= 2);
}

#[test]
fn full_window_fails_as_one_push() {
    let mut link = DelayedLink::new(40);
    (0..100).for_each(|_| link.commit_later(1));
    assert_eq!(link.open.len(), MAX_IN_FLIGHT);
    (0..MAX_IN_FLIGHT).for_each(|_| link.fail());
    assert_eq!(link.single.replica.view().links[0].unreachable_since, None);
    assert!(link.open.len() == 1 && link.open[0].1.probe);
    link.single.after(40);
    link.feed(Input::RoundTrip { link: LINK, took_ms: 40 });
    link.answer(0);
    link.commit_later(1);
    assert_eq!(link.ordered(), [(1, 100)]);
}

#[test]
fn gap_after_a_full_batch_is_filled_at_once() {
    let mut link = DelayedLink::new(40);
    link.commit_later(5);
    link.commit_later(1);
    assert_eq!(link.ordered(), [(1, 5), (6, 6)]);
    link.single.after(40);
    link.answer(3);
    link.answer(3);
    link.commit_later(1);
    assert_eq!(link.ordered(), [(4, 6)]);
    link.single.after(40);
    link.answer(3);
    link.commit_later(1);
    assert_eq!(link.ordered(), [(7, 7), (8, 8)]);
}

#[test]
fn op_that_the_peer_dropped_comes_again_under_load() {
    let mut link = DelayedLink::new(40);
    link.run(100, 40, 0, |_| true);
    link.open[0].1.ops[0].first += 1;
    link.run(900, 40, 0, |_| true);
    assert!(link.delivered < 100);
    link.run(400, 40, 0, |_| true);
    assert!(link.delivered > 1_300, "{}", link.delivered);
}

#[test]
fn horizon_is_the_send_time_of_the_answered_push() {
    let mut link = DelayedLink::new(40);
    (0..3).for_each(|_| link.commit_later(1));
    link.single.after(40);
    for _ in 0..3 {
        let sent = WallMs(link.open[0].0);
        link.answer(1);
        assert_eq!(link.single.replica.view().horizon.unwrap().majority, sent);
    }
}

/// The second push has overtaken the first, so its answer has the older peer state.
#[test]
fn op_stays_stable_until_a_later_process_lacks_it() {
    let mut link = DelayedLink::new(40);
    (0..3).for_each(|_| link.commit_later(1));
    let second = link.single.log[1].dot;
    let mut is_stable_after = |answer| {
        link.single.answered(answer);
        link.single.replica.view().stable_ops.unwrap().has(second)
    };
    assert!(is_stable_after(peer_state(PEER, 7, 3, &[second])));
    assert!(is_stable_after(peer_state(PEER, 7, 2, &[])));
    assert!(!is_stable_after(peer_state(PEER, 8, 1, &[])));
}

#[test]
fn questions_share_a_digest_and_respect_pauses() {
    let mut link = DelayedLink::new(1);
    (0..5).for_each(|_| link.feed(Input::Ask { link: LINK }));
    link.answer(0);
    link.answer(0);
    assert!(link.open.is_empty());
    link.feed(Input::Ask { link: LINK });
    link.fail();
    link.fail();
    link.feed(Input::Ask { link: LINK });
    assert!(link.open.is_empty());
}

/// Returns a short link whose last order had so many ops, of which its push carried `carried`. One more op is durable.
fn after_a_push(ops: usize, carried: u64) -> DelayedLink {
    let mut link = DelayedLink::new(1);
    link.commit(ops);
    link.commit(1);
    link.answer(carried);
    link
}

#[test]
fn only_a_busy_link_waits_for_the_beat() {
    assert_eq!(after_a_push(15, 15).ordered(), [(16, 16)]);
    let mut link = after_a_push(16, 16);
    link.commit_later(1);
    assert_eq!(link.ordered(), []);
    link.run(BEAT_MS - link.single.now.mono.0 % BEAT_MS, 1, 0, |_| false);
    assert_eq!(link.ordered(), [(17, 18)]);
    link.answer(2);
    link.commit(1);
    assert_eq!(link.ordered(), [(19, 19)]);
}

#[test]
fn backlog_waits_for_no_beat() {
    assert_eq!(after_a_push(28, 16).ordered(), [(17, 29)]);
}

#[test]
fn waiting_client_suspends_the_beats_for_a_while() {
    let mut link = after_a_push(16, 16);
    link.feed(Input::Hurry);
    assert_eq!(link.ordered(), [(17, 17)]);
    for (pause_ms, orders) in [(0, 1), (2 * BEAT_MS - 1, 1), (1, 0)] {
        link.single.after(pause_ms);
        link.answer(16);
        link.commit(16);
        assert_eq!(link.open.len(), orders);
    }
}

#[test]
fn waiting_client_soon_learns_that_a_buffered_op_was_delivered() {
    for is_awaited in [false, true] {
        let mut link = DelayedLink::new(1);
        link.commit(1);
        let dot = link.open.pop_front().unwrap().1.ops[0].origin.dot(1);
        if is_awaited {
            link.feed(Input::Hurry);
        }
        link.peer_state_count += 1;
        link.single.answered_with(&[dot], answer(peer_state(PEER, 7, link.peer_state_count, &[])));
        link.arrived.insert(1);
        link.run(2 * TICK_MS, 1, 0, |_| false);
        assert_eq!(link.single.lacks().is_empty(), is_awaited);
    }
}

#[test]
fn keys_of_shared_ops_make_a_link_busy() {
    for (ops, keys, is_busy) in [(2, 7, false), (2, 8, true), (1, 100, false)] {
        let mut link = DelayedLink::new(1);
        for _ in 0..ops {
            let (mut write, change) = (value_write(), value_write().entries.remove(0).1);
            write.entries = (0..keys).map(|key| (key.to_string().into(), change.clone())).collect();
            link.feed(Input::Write { request: RequestId(0), write });
            link.durable_ms.push(link.single.now.mono.0);
        }
        link.commit(0);
        link.commit(1);
        link.answer(ops);
        assert_eq!(link.ordered().is_empty(), is_busy, "{ops} ops of {keys} keys");
    }
}
