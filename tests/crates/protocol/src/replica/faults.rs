//! One replica, and a peer that the test plays: what must not happen, whatever the peer says or does.

use causeway_protocol::causality::{Ancestry, NodeId, VersionVector};
use causeway_protocol::replica::*;
use causeway_protocol::types::Entry;

use super::single::{LINK, PEER, pushed, sent};
use super::world::World;
use crate::builders::{answer, op, options, origin, peer_state};
use crate::node::TestNode;

fn sends_ops(effects: &[Effect]) -> bool {
    effects.iter().any(|effect| matches!(effect, Effect::Send(send) if !send.probe))
}

/// Returns a node whose peer has answered that it has nothing.
fn with_empty_peer() -> TestNode {
    let mut single = TestNode::with_peer(Some(PEER));
    single.answered(peer_state(PEER, 7, 1, &[]));
    single
}

/// The peer takes no ops but answers digests. Each answer makes the next push look possible.
#[test]
fn peer_refusing_ops_is_retried_with_backoff() {
    let mut world = World::new(2, |_| ());
    world.settle();
    world.fail_commit(1);
    world.set(0, "k", "v");
    world.tick(600);
    let mut messages = 0;
    while messages < 100 && !world.messages.is_empty() {
        world.deliver(0);
        messages += 1;
    }
    assert!(messages < 20, "{messages} messages, and no time passed");
    let before = world.effects.len();
    for _ in 0..40 {
        world.tick(TICK_MS);
        (0..8).for_each(|_| drop(world.deliver(0)));
    }
    let pushes = world.effects[before..].iter().filter(|(_, effect)| sends_ops(std::slice::from_ref(effect))).count();
    assert!((2..=8).contains(&pushes), "{pushes} pushes in a second");
}

/// The shell found none of the ops that it should send.
#[test]
fn missing_log_ops_are_retried_with_backoff() {
    let mut single = with_empty_peer();
    single.write_value();
    let tries = (2..50).take_while(|number| sends_ops(&single.answered(peer_state(PEER, 7, *number, &[]))));
    assert!(tries.count() < 5);
}

/// Two processes with one node id: the one at the peer's address answers, the other only pushes.
#[test]
fn pushing_duplicate_does_not_hide_the_answering_peer() {
    let mut single = with_empty_peer();
    let copied = origin(PEER.0, 9);
    single.heard(peer_state(PEER, 8, 1, &[]), []);
    single.heard(peer_state(PEER, 8, 2, &[copied.dot(1)]), [op(copied.dot(1), &[])]);
    single.persist();
    let own = single.write_value();
    single.answered_with(&[own], answer(peer_state(PEER, 7, 2, &[own])));
    let lacks = single.lacks();
    assert_eq!(lacks, [OpRange { origin: copied, first: 1, last: 1 }], "what the one at the address lacks");
}

/// Peers hold an incarnation of this node that it doesn't know, because its disk is an older copy.
#[test]
fn push_does_not_erase_implied_peer_progress() {
    let mut single = TestNode::with_peer(Some(PEER));
    let own = single.write_value();
    let unknown = origin(0, 9).dot(1);
    single.answered_with(&[], PushAnswer { implied: vec![own], ..answer(peer_state(PEER, 7, 1, &[unknown])) });
    assert_eq!(single.lacks(), []);
    single.heard(peer_state(PEER, 7, 2, &[unknown]), []);
    assert_eq!(single.lacks(), [], "it had it, so it has it");
}

/// Only the address of the peer is configured, and another node has it now.
#[test]
fn lag_resets_when_an_address_changes_nodes() {
    let mut single = TestNode::with_peer(None);
    let other = origin(5, 9);
    single.heard(peer_state(NodeId(5), 3, 1, &[other.dot(1)]), [op(other.dot(1), &[])]);
    single.persist();
    single.answered(peer_state(PEER, 7, 1, &[]));
    single.after(600);
    let rejection = Some(Rejection::Misdirected { actual: NodeId(2) });
    single.feed(Input::SendFailed { link: LINK, rejection });
    let effects = single.answered(peer_state(NodeId(2), 8, 1, &[]));
    assert!(!sends_ops(&effects), "forwarded at the first statement");
}

/// The peer took an op but can't deliver it yet, so its peer state does not include the op.
#[test]
fn buffered_op_is_not_resent_at_once() {
    let mut single = with_empty_peer();
    let own = single.write_value();
    let effects = single.answered_with(&[own], answer(peer_state(PEER, 7, 2, &[])));
    assert!(!sends_ops(&effects), "sent again at once");
    let digest = single.after(500).feed(Input::Tick);
    assert!(digest.len() == 1 && !sends_ops(&digest), "{digest:?}");
    single.answered(peer_state(PEER, 7, 3, &[]));
    single.after(500).feed(Input::Tick);
    let effects = single.answered(peer_state(PEER, 7, 4, &[]));
    assert!(sends_ops(&effects), "after a second it may be lost there");
}

/// On the peer, the op waits for another node's op, perhaps for long.
#[test]
fn undeliverable_op_is_resent_once_a_second() {
    let mut single = with_empty_peer();
    let own = single.write_value();
    let mut number = 1;
    let mut pushes = 0;
    for _ in 0..100 {
        single.after(50).feed(Input::Tick);
        // If an answer causes another push, the peer answers that at once, too.
        for _ in 0..20 {
            number += 1;
            if !sends_ops(&single.answered_with(&[own], answer(peer_state(PEER, 7, number, &[])))) {
                break;
            }
            pushes += 1;
        }
    }
    assert!((4..=5).contains(&pushes), "{pushes} pushes in five seconds");
}

/// Two nodes forward a third node's ops to the same peer. One of them must stop.
#[test]
fn redundant_forward_pauses_forwarding_of_its_origin() {
    for (redundant, goes_on) in [(0, true), (1, false)] {
        let mut single = TestNode::with_peer(Some(PEER));
        let other = origin(5, 9);
        single.takes(op(other.dot(1), &[]));
        single.answered(peer_state(PEER, 7, 1, &[]));
        single.after(600).feed(Input::Tick);
        let forwards = single.answered(peer_state(PEER, 7, 2, &[]));
        assert!(sends_ops(&forwards), "the direct way is cut");
        single.takes(op(other.dot(2), &[]));
        let answer = PushAnswer { redundant, ..answer(peer_state(PEER, 7, 3, &[other.dot(1)])) };
        let effects = single.answered_with(&[other.dot(1)], answer);
        assert_eq!(sends_ops(&effects), goes_on, "{redundant} of the ops were there before");
    }
}

/// This node keeps sending its own ops, even if another node brought one of them first.
#[test]
fn redundant_own_op_does_not_reset_lag() {
    let mut single = with_empty_peer();
    let own = single.write_value();
    let redundant = |number| PushAnswer { redundant: 1, ..answer(peer_state(PEER, 7, number, &[])) };
    single.answered_with(&[own], redundant(2));
    single.after(600).feed(Input::Tick);
    single.answered_with(&[own], redundant(3));
    single.after(600).feed(Input::Tick);
    let effects = single.answered_with(&[], redundant(4));
    assert!(sends_ops(&effects), "it lags since more than a second");
}

/// The peer answers but takes no ops. Then it sends a push itself.
#[test]
fn incoming_push_does_not_end_backoff() {
    let mut single = with_empty_peer();
    single.write_value();
    let mut number = 2;
    let mut tries = 0;
    while sends_ops(&single.answered(peer_state(PEER, 7, number, &[]))) {
        (number, tries) = (number + 1, tries + 1);
        assert!(tries < 10, "no pause");
    }
    let effects = single.heard(peer_state(PEER, 7, number + 1, &[]), []);
    assert!(!sends_ops(&effects), "what it says did not end the pause");
}

/// A peer that lost the answer pushes an op again while the op waits in the delivery buffer.
#[test]
fn waiting_op_is_buffered_once() {
    let mut single = TestNode::with_peer(Some(PEER));
    let other = origin(PEER.0, 9);
    let second = op(other.dot(2), &[]);
    assert_eq!(single.replica.view().waiting_ops, 0);
    single.heard(peer_state(PEER, 7, 1, &[]), [second.clone()]);
    single.heard(peer_state(PEER, 7, 2, &[]), [second]);
    let view = single.replica.view();
    assert_eq!((view.waiting_ops, view.redundant_ops), (1, 1));
}

#[test]
fn ops_with_many_short_keys_are_buffered_and_released_by_their_memory() {
    const LIMIT: usize = 4 << 20;
    const KEYS: usize = 100;
    let mut single = TestNode::started(ReplicaOptions { max_waiting_bytes: LIMIT, ..options(0, 2) });
    let other = origin(PEER.0, 9);
    let deletes = Vec::from_iter((0..KEYS).map(|key| Entry::new(key.to_string().into(), None, Vec::new())));
    let ops = (2..1_000).map(|counter| Op { entries: deletes.clone(), ..op(other.dot(counter), &[]) });
    single.heard(peer_state(PEER, 7, 1, &[]), ops);
    let buffered = single.replica.view().waiting_ops;
    assert!((LIMIT / 2..=LIMIT).contains(&(buffered * KEYS * size_of::<Entry>())), "{buffered}");

    single.heard(peer_state(PEER, 7, 2, &[]), [op(other.dot(1), &[])]);
    assert!(single.replica.view().waiting_ops > buffered / 2);
    (0..4).for_each(|_| drop(single.feed(Input::Resume)));
    assert_eq!(single.replica.checkpoint().vector.get(other), 1 + buffered as u64);
}

#[test]
fn installed_state_releases_the_buffered_ops_in_slices() {
    let mut single = TestNode::started(options(0, 2));
    let other = origin(PEER.0, 9);
    let deletes = Vec::from_iter((0..100).map(|key| Entry::new(key.to_string().into(), None, Vec::new())));
    let ops = (2..1_000).map(|counter| Op { entries: deletes.clone(), ..op(other.dot(counter), &[]) });
    single.heard(peer_state(PEER, 7, 1, &[]), ops);

    let vector = VersionVector::from_iter([other.dot(1)]);
    let checkpoint = Checkpoint { vector: vector.clone(), ..single.replica.checkpoint() };
    single.feed(Input::Installed(Box::new(InstalledState {
        checkpoint,
        ancestry: Ancestry::new(),
        log_start_vector: vector,
    })));
    assert!(single.replica.view().waiting_ops > 500);
    (0..20).for_each(|_| drop(single.feed(Input::Resume)));
    assert_eq!(single.replica.checkpoint().vector.get(other), 999);
}

/// The buffer is full, and more ops are missing than an answer may name.
#[test]
fn an_answer_names_sixteen_missing_ops_at_most() {
    let mut single = TestNode::started(ReplicaOptions { max_waiting_ops: 0, ..options(0, 2) });
    let ops = (0..40).map(|life| op(origin(PEER.0, life).dot(2), &[]));
    let effects = single.heard(peer_state(PEER, 7, 1, &[]), ops);
    assert_eq!(pushed(&effects).unwrap().unwrap().missing.len(), 16);
}

/// The peer reports an incarnation as implied. This node does not know which op implies it.
#[test]
fn implied_incarnation_implies_its_parents_at_a_peer() {
    let mut single = TestNode::with_peer(Some(PEER));
    let lives = [1, 2, 3].map(|life| origin(5, life).dot(1));
    single.takes(op(lives[0], &[]));
    single.takes(op(lives[1], &[lives[0]]));
    single.answered(peer_state(PEER, 7, 1, &[]));
    assert_eq!(single.lacks().len(), 2);
    single.answered_with(&[], PushAnswer { implied: vec![lives[1]], ..answer(peer_state(PEER, 7, 2, &[lives[2]])) });
    assert_eq!(single.lacks(), []);
}

/// The first pushes of a restarted peer name an unknown incarnation. Only its answers tell what that implies.
#[test]
fn restarted_peer_gets_old_incarnations_only_if_missing() {
    let lives = [1, 2, 3].map(|life| origin(PEER.0, life).dot(1));
    for (implied, lacks) in [(vec![lives[1]], false), (vec![], true)] {
        let mut single = TestNode::with_peer(Some(PEER));
        single.answered(peer_state(PEER, 3, 0, &[]));
        single.takes(op(lives[0], &[]));
        single.heard(peer_state(PEER, 3, 2, &[lives[1]]), [op(lives[1], &[lives[0]])]);
        single.persist();
        single.heard(peer_state(PEER, 8, 1, &[lives[2]]), []);
        let effects = single.after(600).heard(peer_state(PEER, 8, 2, &[lives[2]]), []);
        let asks = sent(&effects).is_some_and(|send| send.ops.is_empty());
        assert!(asks, "what it has is asked for, and nothing is sent: {effects:?}");
        single
            .answered_with(&[], PushAnswer { implied: implied.clone(), ..answer(peer_state(PEER, 8, 3, &[lives[2]])) });
        let effects =
            single.after(600).answered_with(&[], PushAnswer { implied, ..answer(peer_state(PEER, 8, 4, &[lives[2]])) });
        assert_eq!(sends_ops(&effects), lacks, "{effects:?}");
    }
}

/// A late copy of a push repeats a known peer state. That does not show a lack of progress.
#[test]
fn repeated_peer_state_is_not_a_stall() {
    let mut single = TestNode::with_peer(Some(PEER));
    single.takes(op(origin(5, 9).dot(1), &[]));
    single.answered(peer_state(PEER, 7, 1, &[]));
    let again = single.after(600).heard(peer_state(PEER, 7, 1, &[]), []);
    assert!(!sends_ops(&again));
    single.answered(peer_state(PEER, 7, 1, &[]));
    let effects = single.answered(peer_state(PEER, 7, 2, &[]));
    assert!(sends_ops(&effects), "half a second, and nothing moved");
}

/// The restart emptied the peer's delivery buffer.
#[test]
fn restarted_peer_gets_its_buffered_ops_again() {
    let mut single = with_empty_peer();
    let own = single.write_value();
    single.answered_with(&[own], answer(peer_state(PEER, 7, 2, &[])));
    single.after(500).feed(Input::Tick);
    let effects = single.answered(peer_state(PEER, 8, 1, &[]));
    assert!(sends_ops(&effects));
    single.heard(peer_state(PEER, 7, 3, &[own]), []);
    assert_eq!(single.lacks().len(), 1, "a push from before the restart says nothing of now");
}

/// Nodes 0, 2, 3 and 4 could forward to node 1, except the one that is the op's origin. This is node 3.
#[test]
fn forwarding_delay_grows_with_node_rank() {
    let others = [1, 0, 2, 4].map(|node| Some(NodeId(node)));
    for (ms, forwards) in [(599, false), (600, true)] {
        let mut single = TestNode::started(ReplicaOptions::new("test", NodeId(3), others.to_vec()));
        single.takes(op(origin(4, 9).dot(1), &[]));
        single.answered(peer_state(NodeId(1), 7, 1, &[]));
        single.after(ms).feed(Input::Tick);
        let effects = single.answered(peer_state(NodeId(1), 7, 2, &[]));
        assert_eq!(sends_ops(&effects), forwards, "after {ms} ms");
    }
}
