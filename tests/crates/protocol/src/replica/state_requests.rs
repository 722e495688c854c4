//! Nodes that want the state of a peer: their stored keys are damaged, or their disk has no free space for its ops.

use causeway_protocol::replica::{Effect, Input, PeerState, RequestId, TICK_MS, Write};

use super::single::{LINK, PEER, sent};
use crate::builders::{answer, peer_state};
use crate::node::TestNode;

fn wants(number: u64) -> PeerState {
    PeerState { wants_state: true, ..peer_state(PEER, 7, number, &[]) }
}

fn sends_chunk(effects: &[Effect]) -> bool {
    sent(effects).is_some_and(|send| send.state)
}

#[test]
fn peer_gets_state_while_requesting_it() {
    let mut single = TestNode::with_peer(Some(PEER));
    let effects = single.answered(wants(1));
    assert!(sent(&effects).is_some_and(|send| send.state && !send.probe), "{effects:?}");
    let answered = |number, accepted, wants_state| {
        let answer = answer(PeerState { wants_state, ..wants(number) });
        Input::ChunkAnswered { link: LINK, answer, accepted }
    };
    let effects = single.feed(answered(2, true, true));
    assert!(sends_chunk(&effects), "the next chunk: {effects:?}");
    // The peer is busy with another node's state. It still gets ops, and is offered a chunk again later.
    assert!(sent(&single.feed(answered(3, false, true))).is_none());
    let write = Write::new(vec![("k".into(), None.into())]);
    single.feed(Input::Write { request: RequestId(0), write });
    let effects = single.persist();
    let send = sent(&effects).expect("there is an op to send");
    assert!(!send.state && send.ops.len() == 1, "{send:?}");
    let had = send.ops[0].origin.dot(1);
    let has = |number| PeerState { wants_state: true, ..peer_state(PEER, 7, number, &[had]) };
    assert!(sent(&single.answered_with(&[had], answer(has(4)))).is_none(), "it is left in peace");
    let effects = single.after(1_000 + TICK_MS).feed(Input::Tick);
    assert!(sends_chunk(&effects), "{effects:?}");
    let effects = single.feed(answered(6, true, false));
    assert!(!sends_chunk(&effects), "{effects:?}");
}

#[test]
fn damaged_node_requests_state_and_sends_none() {
    let mut single = TestNode::with_peer(Some(PEER));
    single.feed(Input::WantsState(true));
    let effects = single.answered(wants(1));
    assert!(!sends_chunk(&effects), "{effects:?}");
    let effects = single.after(600).feed(Input::Tick);
    assert!(sent(&effects).is_some_and(|send| send.push.sender.wants_state && !send.state), "{effects:?}");
    single.feed(Input::WantsState(false));
    let effects = single.answered(wants(2));
    assert!(sent(&effects).is_some_and(|send| send.state && !send.push.sender.wants_state), "{effects:?}");
}

/// The peer answers digests, so it does not count as unreachable. Without a pause, it would get chunks as fast as it refuses them.
#[test]
fn failed_state_transfer_is_retried_after_a_pause() {
    let mut single = TestNode::with_peer(Some(PEER));
    let effects = single.answered(wants(1));
    assert!(sends_chunk(&effects), "{effects:?}");
    let effects = single.feed(Input::SendFailed { link: LINK, rejection: None });
    assert!(sent(&effects).is_some_and(|send| send.probe), "{effects:?}");
    let effects = single.answered(wants(2));
    assert!(!sends_chunk(&effects), "{effects:?}");
    let effects = single.after(1_000 + TICK_MS).feed(Input::Tick);
    assert!(sends_chunk(&effects), "{effects:?}");
}

#[test]
fn refused_ops_do_not_slow_down_a_state_transfer() {
    let mut single = TestNode::with_peer(Some(PEER));
    single.answered(peer_state(PEER, 7, 1, &[]));
    single.write_value();
    let has_nothing = |number, wants_state| PeerState { wants_state, ..peer_state(PEER, 7, number, &[]) };
    let mut effects = Vec::new();
    for number in 2..=5 {
        single.answered(has_nothing(number, number == 5));
        effects = single.after(1_000).feed(Input::Tick);
    }
    assert!(sends_chunk(&effects), "the first chunk: {effects:?}");
    let answer = answer(has_nothing(6, true));
    let effects = single.feed(Input::ChunkAnswered { link: LINK, answer, accepted: true });
    assert!(sends_chunk(&effects), "the next one follows at once: {effects:?}");
}
