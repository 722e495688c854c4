//! A node whose disk has no room for the ops of its peer.

use super::faults::{SingleReplica, statement};
use crate::causality::{Incarnation, NodeId, Origin, WallMs};
use crate::replica::{DiskShortage, Effect, Input, LinkId, PushAnswer, Statement};

const PEER: NodeId = NodeId(1);

/// Returns whether a node may remove anything while it lacks an op of its only peer.
fn may_remove(shortage: DiskShortage, peer_is_full: bool) -> bool {
    let mut single = SingleReplica::new(Some(PEER));
    let lacked = Origin::new(PEER, Incarnation(7)).dot(1);
    let clock = Some(WallMs(single.now_ms));
    let answer = Statement { wants_state: true, is_full: peer_is_full, clock, ..statement(PEER, 7, 1, &[lacked]) };
    drop(single.answered(Vec::new(), answer, Vec::new()));
    single.replica.set_disk_shortage(shortage);
    drop(single.feed(Input::Tick));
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
    let mut single = SingleReplica::new(Some(PEER));
    drop(single.answered(Vec::new(), statement(PEER, 7, 1, &[]), Vec::new()));
    single.write();
    let has_nothing = |number, wants_state| Statement { wants_state, ..statement(PEER, 7, number, &[]) };
    let mut effects = Vec::new();
    for number in 2..=5 {
        drop(single.answered(Vec::new(), has_nothing(number, number == 5), Vec::new()));
        effects = single.after(1_000).feed(Input::Tick);
    }
    let sends_chunk =
        |effects: &[Effect]| effects.iter().any(|effect| matches!(effect, Effect::Send(send) if send.state));
    assert!(sends_chunk(&effects), "the first chunk: {effects:?}");
    let (receiver, implied, missing) = (has_nothing(6, true), Vec::new(), Vec::new());
    let answer = PushAnswer { receiver, implied, missing, redundant: 0, duplicate_ms: None };
    let effects = single.feed(Input::ChunkAnswered { link: LinkId(0), answer, accepted: true });
    assert!(sends_chunk(&effects), "the next one follows at once: {effects:?}");
}
