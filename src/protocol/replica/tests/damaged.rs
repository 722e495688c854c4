//! A node whose stored keys are damaged gets the state of a healthy node.

use super::faults::{SingleReplica, statement};
use crate::causality::NodeId;
use crate::replica::{Effect, Input, LinkId, PushAnswer, RequestId, SendOrder, Statement, TICK_MS, Write};

const PEER: NodeId = NodeId(1);

/// Returns what the replica sends to its only peer.
fn sent(effects: &[Effect]) -> Option<&SendOrder> {
    effects.iter().find_map(|effect| match effect {
        Effect::Send(send) => Some(send),
        _ => None,
    })
}

fn wants(number: u64) -> Statement {
    Statement { wants_state: true, ..statement(PEER, 7, number, &[]) }
}

#[test]
fn peer_gets_state_while_requesting_it() {
    let mut single = SingleReplica::new(Some(PEER));
    let effects = single.answered(Vec::new(), wants(1), Vec::new());
    assert!(sent(&effects).is_some_and(|send| send.state && !send.probe), "{effects:?}");
    let answered = |number, accepted, wants_state| {
        let receiver = Statement { wants_state, ..wants(number) };
        let (implied, missing) = (Vec::new(), Vec::new());
        let answer = PushAnswer { receiver, implied, missing, redundant: 0, duplicate_ms: None };
        Input::ChunkAnswered { link: LinkId(0), answer, accepted }
    };
    let effects = single.feed(answered(2, true, true));
    assert!(sent(&effects).is_some_and(|send| send.state), "the next chunk: {effects:?}");
    // The peer is busy with another node's state. It still gets ops, and is offered a chunk again later.
    assert!(sent(&single.feed(answered(3, false, true))).is_none());
    let write = Write::new(vec![("k".into(), None.into())]);
    drop(single.feed(Input::Write { request: RequestId(0), write }));
    let effects = single.feed(Input::Persisted { through: 1 });
    let send = sent(&effects).expect("there is an op to send");
    assert!(!send.state && send.ops.len() == 1, "{send:?}");
    let had = send.ops[0].origin.dot(1);
    let has = |number| Statement { wants_state: true, ..statement(PEER, 7, number, &[had]) };
    assert!(sent(&single.answered(vec![had], has(4), Vec::new())).is_none(), "it is left in peace");
    single.after(1_000 + TICK_MS);
    let effects = single.feed(Input::Tick);
    assert!(sent(&effects).is_some_and(|send| send.state), "{effects:?}");
    let effects = single.feed(answered(6, true, false));
    assert!(sent(&effects).is_none_or(|send| !send.state), "{effects:?}");
}

#[test]
fn damaged_node_requests_state_and_sends_none() {
    let mut single = SingleReplica::new(Some(PEER));
    drop(single.feed(Input::WantsState(true)));
    let effects = single.answered(Vec::new(), wants(1), Vec::new());
    assert!(sent(&effects).is_none_or(|send| !send.state), "{effects:?}");
    single.after(600);
    let effects = single.feed(Input::Tick);
    assert!(sent(&effects).is_some_and(|send| send.push.sender.wants_state && !send.state), "{effects:?}");
    drop(single.feed(Input::WantsState(false)));
    let effects = single.answered(Vec::new(), wants(2), Vec::new());
    assert!(sent(&effects).is_some_and(|send| send.state && !send.push.sender.wants_state), "{effects:?}");
}

/// The peer answers digests, so it is not away. Without a pause, it would get chunks as fast as it refuses them.
#[test]
fn failed_state_transfer_is_retried_after_a_pause() {
    let mut single = SingleReplica::new(Some(PEER));
    let effects = single.answered(Vec::new(), wants(1), Vec::new());
    assert!(sent(&effects).is_some_and(|send| send.state), "{effects:?}");
    let effects = single.feed(Input::SendFailed { link: LinkId(0), rejection: None });
    assert!(sent(&effects).is_some_and(|send| send.probe), "{effects:?}");
    let effects = single.answered(Vec::new(), wants(2), Vec::new());
    assert!(sent(&effects).is_none_or(|send| !send.state), "{effects:?}");
    single.after(1_000 + TICK_MS);
    let effects = single.feed(Input::Tick);
    assert!(sent(&effects).is_some_and(|send| send.state), "{effects:?}");
}
