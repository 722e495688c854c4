//! A node whose disk has no room for the ops of its peer.

use causeway_protocol::replica::{DiskShortage, Effect, Input, Statement};

use super::single::{LINK, PEER, sent};
use crate::builders::{answer, origin, statement};
use crate::node::TestNode;

/// Returns whether a node may remove anything while it lacks an op of its only peer.
fn may_remove(shortage: DiskShortage, peer_is_full: bool) -> bool {
    let mut single = TestNode::with_peer(Some(PEER));
    let lacked = origin(PEER.0, 7).dot(1);
    let clock = Some(single.now.wall);
    let answer = Statement { wants_state: true, is_full: peer_is_full, clock, ..statement(PEER, 7, 1, &[lacked]) };
    single.answered(answer);
    single.replica.set_disk_shortage(shortage);
    single.feed(Input::Tick);
    single.replica.view().horizon.is_some()
}

#[test]
fn only_a_deadlock_allows_removals_without_the_ops_of_a_peer() {
    assert!(may_remove(DiskShortage::PeerOps, true));
    assert!(!may_remove(DiskShortage::PeerOps, false), "a peer with damaged keys still renews values");
    assert!(!may_remove(DiskShortage::ClientWrites, true), "this node can get the ops");
}

#[test]
fn refused_ops_do_not_slow_down_a_state_transfer() {
    let mut single = TestNode::with_peer(Some(PEER));
    single.answered(statement(PEER, 7, 1, &[]));
    single.write_value();
    let has_nothing = |number, wants_state| Statement { wants_state, ..statement(PEER, 7, number, &[]) };
    let mut effects = Vec::new();
    for number in 2..=5 {
        single.answered(has_nothing(number, number == 5));
        effects = single.after(1_000).feed(Input::Tick);
    }
    let sends_chunk = |effects: &[Effect]| sent(effects).is_some_and(|send| send.state);
    assert!(sends_chunk(&effects), "the first chunk: {effects:?}");
    let answer = answer(has_nothing(6, true));
    let effects = single.feed(Input::ChunkAnswered { link: LINK, answer, accepted: true });
    assert!(sends_chunk(&effects), "the next one follows at once: {effects:?}");
}
