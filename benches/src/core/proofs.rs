//! Measures request signatures between peers: a push is signed and verified, and so is its answer. Compares this with
//! the same push without signatures.

use std::hint::black_box;
use std::sync::Arc;

use causeway_net::security::auth::{
    Keyring, RequestSigner, RequestVerifier, Secrets, SharedKeyring, VerifiedRequest, digest,
};
use causeway_protocol::format::{message, op};
use causeway_protocol::replica::{Op, Push};
use causeway_protocol::types::Entry;

use super::replicas::{FILLING_PUSHES, pushes};

const PATH: &str = "/replication/v1/push";

/// As large as an answer in a cluster of ten nodes.
const ANSWER: &[u8] = &[7; 300];

/// The encoded push of one op whose value has this size.
fn push_of(bytes: usize) -> Vec<u8> {
    let push = pushes(FILLING_PUSHES + 1).pop().expect("there is one");
    let entry = Entry::new("key".into(), Some("v".repeat(bytes).into()), Vec::new());
    let op = Op { entries: vec![entry], ..(*push.ops[0]).clone() };
    encode(&Push { ops: vec![Arc::new(op)], ..push })
}

fn encode(push: &Push) -> Vec<u8> {
    let ops: Vec<_> = push.ops.iter().map(|op| op::encode(op)).collect();
    message::encode_push(push, &ops)
}

/// Encodes and decodes a push, which is necessary in any case.
pub(super) fn without<const BYTES: usize>(_: usize) -> Box<dyn FnMut()> {
    let push = message::decode_push(&push_of(BYTES)).expect("it was encoded");
    Box::new(move || drop(black_box(message::decode_push(&encode(black_box(&push))).expect("it was encoded"))))
}

/// All that signatures add to a push and its answer, on both sides together.
pub(super) fn proven<const BYTES: usize>(_: usize) -> Box<dyn FnMut()> {
    let body = push_of(BYTES);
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
