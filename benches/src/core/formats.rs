//! Encoding and decoding, and request signatures between peers.

use std::hint::black_box;
use std::sync::Arc;

use causeway_net::security::auth::{
    Keyring, RequestSigner, RequestVerifier, Secrets, SharedKeyring, VerifiedRequest, digest,
};
use causeway_protocol::causality::CausalContext;
use causeway_protocol::format::{context, message, op, siblings};
use causeway_protocol::replica::{Op, Push};
use causeway_protocol::types::Entry;

use super::replicas::{FILLING_PUSHES, pushes};
use super::states;

const PATH: &str = "/replication/v1/push";

/// As large as an answer in a cluster of ten nodes.
const ANSWER: &[u8] = &[7; 300];

/// A push of ops that each replace one value, as most ops do.
fn a_push() -> Push {
    pushes(FILLING_PUSHES + 1).pop().expect("there is one")
}

fn an_op() -> Arc<Op> {
    a_push().ops.pop().expect("a push has ops")
}

/// A push of one op whose value has this size.
fn push_of(bytes: usize) -> Push {
    let push = a_push();
    let entry = Entry::new("key".into(), Some("v".repeat(bytes).into()), Vec::new());
    let op = Op { entries: vec![entry], ..(*push.ops[0]).clone() };
    Push { ops: vec![Arc::new(op)], ..push }
}

fn encode_ops(push: &Push) -> Vec<Vec<u8>> {
    push.ops.iter().map(|op| op::encode(op)).collect()
}

fn encode(push: &Push) -> Vec<u8> {
    message::encode_push(push, &encode_ops(push))
}

pub(super) fn encode_op(_: usize) -> Box<dyn FnMut()> {
    let op = an_op();
    Box::new(move || drop(black_box(op::encode(black_box(&op)))))
}

pub(super) fn decode_op(_: usize) -> Box<dyn FnMut()> {
    let bytes = op::encode(&an_op());
    Box::new(move || drop(black_box(op::decode(black_box(&bytes)).expect("it was encoded"))))
}

pub(super) fn encode_push(_: usize) -> Box<dyn FnMut()> {
    let push = a_push();
    let ops = encode_ops(&push);
    Box::new(move || drop(black_box(message::encode_push(black_box(&push), black_box(&ops)))))
}

pub(super) fn decode_push(_: usize) -> Box<dyn FnMut()> {
    let bytes = encode(&a_push());
    Box::new(move || drop(black_box(message::decode_push(black_box(&bytes)).expect("it was encoded"))))
}

pub(super) fn encode_context<const NODES: u32>(_: usize) -> Box<dyn FnMut()> {
    let context = CausalContext::of_state(states::vector(NODES));
    Box::new(move || drop(black_box(context::encode(black_box(&context)))))
}

pub(super) fn decode_context<const NODES: u32>(_: usize) -> Box<dyn FnMut()> {
    let text = context::encode(&CausalContext::of_state(states::vector(NODES)));
    Box::new(move || drop(black_box(context::decode(black_box(&text)).expect("it was encoded"))))
}

pub(super) fn encode_siblings<const COUNT: usize>(_: usize) -> Box<dyn FnMut()> {
    let record = states::siblings(0, COUNT);
    Box::new(move || drop(black_box(siblings::encode(black_box(&record)))))
}

pub(super) fn decode_siblings<const COUNT: usize>(_: usize) -> Box<dyn FnMut()> {
    let bytes = siblings::encode(&states::siblings(0, COUNT));
    Box::new(move || drop(black_box(siblings::decode(black_box(&bytes)).expect("it was encoded"))))
}

/// Encodes and decodes a push, which is necessary in any case.
pub(super) fn unsigned<const BYTES: usize>(_: usize) -> Box<dyn FnMut()> {
    let push = push_of(BYTES);
    Box::new(move || drop(black_box(message::decode_push(&encode(black_box(&push))).expect("it was encoded"))))
}

/// All that signatures add to a push and its answer, on both sides together.
pub(super) fn signed<const BYTES: usize>(_: usize) -> Box<dyn FnMut()> {
    let body = encode(&push_of(BYTES));
    let secrets = Secrets::parse("a secret that is long enough for anybody").expect("it is");
    let keys = SharedKeyring::new(Keyring::new(&secrets, "causeway"));
    let (gate, caller) = (RequestVerifier::new(keys.clone(), 7), RequestSigner::new(1, 7));
    let challenge = "0000000000000007.0".parse().expect("it is the first of the gate");
    Box::new(move || {
        let digest = digest(black_box(&body));
        let call = caller.sign(&keys.current(), "POST", PATH, Some(challenge), digest).expect("there is a secret");
        let Ok(VerifiedRequest::Signed(proven)) = gate.admit("POST", PATH, Some(call.header())) else {
            unreachable!("it is signed")
        };
        let mut check = proven.body_check();
        check.update(&body);
        assert!(check.is_whole());
        let answer = proven.sign_answer(200, message::CONTENT_TYPE.as_bytes(), ANSWER);
        assert!(call.check(Some(&answer), 200, message::CONTENT_TYPE.as_bytes(), ANSWER).is_ok());
    })
}
