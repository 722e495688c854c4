//! Formats: all values are read as written, released bytes never change, and other bytes are refused.

mod archive;
mod backup;
mod canonical;
mod context;
mod examples;
mod examples_of_protocol_4;
mod examples_of_protocol_5;
mod examples_of_protocol_6;
mod examples_of_release_6;
mod examples_of_release_7;
mod examples_of_release_8;
mod examples_of_release_9;
mod golden;
mod journal;
mod state_transfer;
mod strategies;
mod versions;

use std::fmt::Debug;
use std::sync::Arc;

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::{
    self, FormatError, MAX_COUNTER, ancestry, base, checkpoint, frame, identity, message, op, report, role, siblings,
};
use causeway_protocol::replica::{Op, Push};
use proptest::prelude::*;
use strategies::{any_answer, any_base, any_checkpoint, any_op, any_push, any_rejection, any_siblings};

use crate::builders::origin;

type Decode = fn(&[u8]) -> Result<(), FormatError>;

/// Every decoder of frames.
const DECODERS: [(&str, Decode); 17] = [
    ("op", |bytes| op::decode(bytes).map(drop)),
    ("siblings", |bytes| siblings::decode(bytes).map(drop)),
    ("checkpoint", |bytes| checkpoint::decode(bytes).map(drop)),
    ("base", |bytes| base::decode(bytes).map(drop)),
    ("ancestry", |bytes| ancestry::decode(origin(0, 2), bytes).map(drop)),
    ("identity", |bytes| identity::decode(bytes).map(drop)),
    ("push", |bytes| message::decode_push(bytes).map(drop)),
    ("answer", |bytes| message::decode_answer(bytes).map(drop)),
    ("rejection", |bytes| message::decode_rejection(bytes).map(drop)),
    ("report request", |bytes| report::decode_request(bytes).map(drop)),
    ("node report", |bytes| report::decode_report(bytes).map(drop)),
    ("role report", |bytes| role::decode(bytes).map(drop)),
    ("call to a member of the group", |bytes| format::group::calls::decode_request(bytes).map(drop)),
    ("response of a member of the group", |bytes| format::group::calls::decode_answer(bytes).map(drop)),
    ("chunk of a state", |bytes| format::state_transfer::decode_chunk(bytes).map(drop)),
    ("part of a backup", |bytes| format::backup::decode_frame(bytes).map(drop)),
    ("response to a chunk", |bytes| format::state_transfer::decode_answer(bytes).map(drop)),
];

/// Returns a frame of version 1.
fn sealed(payload: &[u8]) -> Vec<u8> {
    frame::seal(1, |bytes| bytes.extend_from_slice(payload))
}

fn payload_of(frame: &[u8]) -> &[u8] {
    &frame[1..frame.len() - 4]
}

/// Encodes a push as its sender does, from the bytes of its ops.
fn write_push(push: &Push) -> Vec<u8> {
    message::encode_push(push, &Vec::from_iter(push.ops.iter().map(|op| op::encode(op))))
}

/// Returns the problem of a record that must be malformed.
fn malformed<T: Debug>(decoded: Result<T, FormatError>) -> String {
    match decoded {
        Err(FormatError::Malformed { problem, .. }) => problem,
        other => panic!("{other:?}"),
    }
}

proptest! {
    #![proptest_config(crate::cases::few())]

    #[test]
    fn an_op_is_read_as_written(op in any_op()) {
        let bytes = op::encode(&op);
        prop_assert_eq!(op::dot(&bytes), Ok(op.dot));
        prop_assert_eq!(op::decode(&bytes), Ok(op));
    }

    #[test]
    fn outline_agrees_with_its_op(op in any_op()) {
        let bytes = op::encode(&op);
        let outline = op::outline(&bytes).unwrap();
        prop_assert_eq!((outline.dot, outline.hlc, outline.trace), (op.dot, op.hlc, op.trace));
        prop_assert!(outline.keys().eq(op.entries.iter().map(|entry| &*entry.key)));
        prop_assert_eq!(outline.message_count(), op.messages().len());
    }

    #[test]
    fn no_entry_is_longer_than_its_bound(op in any_op()) {
        for entry in &op.entries {
            prop_assert!(minicbor::to_vec(entry).unwrap().len() <= entry.max_encoded_bytes());
        }
    }

    #[test]
    fn siblings_are_read_as_written(siblings in any_siblings()) {
        prop_assert_eq!(siblings::decode(&siblings::encode(&siblings)), Ok(siblings));
    }

    #[test]
    fn a_checkpoint_is_read_as_written(checkpoint in any_checkpoint()) {
        prop_assert_eq!(checkpoint::decode(&checkpoint::encode(&checkpoint)), Ok(checkpoint));
    }

    #[test]
    fn a_base_is_read_as_written(base in any_base()) {
        prop_assert_eq!(base::decode(&base::encode(&base)), Ok(base));
    }

    #[test]
    fn no_op_with_an_idempotency_key_is_overlooked(mut op in any_op(), key in ".{1,64}") {
        let key: String = key.chars().scan(0, |bytes, c| { *bytes += c.len_utf8(); (*bytes <= 64).then_some(c) }).collect();
        op.idempotency_key = Some(key.into());
        prop_assert!(op::may_have_idempotency_key(&op::encode(&op)));
    }

    #[test]
    fn a_push_is_read_as_written(mut push in any_push(), ops in proptest::collection::vec(any_op(), 0..4)) {
        push.ops = ops.into_iter().map(Arc::new).collect();
        prop_assert_eq!(message::decode_push(&write_push(&push)), Ok(push));
    }

    #[test]
    fn an_answer_is_read_as_written(answer in any_answer()) {
        prop_assert_eq!(message::decode_answer(&message::encode_answer(&answer)), Ok(answer));
    }

    #[test]
    fn a_rejection_is_read_as_written(rejection in any_rejection()) {
        prop_assert_eq!(message::decode_rejection(&message::encode_rejection(&rejection)), Ok(rejection));
    }

    #[test]
    fn values_are_found_in_the_bytes_of_their_op(op in any_op()) {
        let bytes = op::encode(&op);
        for (entry, end) in op.entries.iter().zip(op::value_ends(&op)) {
            let value = entry.value.as_ref().filter(|value| value.string().is_some());
            prop_assert!(value.is_none_or(|value| bytes[..end].ends_with(&value.bytes())));
        }
    }

    #[test]
    fn an_identity_is_read_as_written(format: u32, cluster: String, node: u32, log: u64, is_new: bool) {
        let identity = identity::StoredIdentity { format, cluster, node: NodeId(node), log, is_new, ..examples::identity() };
        prop_assert_eq!(identity::decode(&identity::encode(&identity)), Ok(identity));
    }

    #[test]
    fn every_decoder_refuses_random_bytes(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        for (name, decode) in DECODERS {
            prop_assert!(decode(&bytes).is_err(), "{}", name);
        }
    }

    /// The checksum is valid, so that the bytes reach the decoders.
    #[test]
    fn random_payloads_never_panic(payload in proptest::collection::vec(any::<u8>(), 0..200)) {
        for (_, decode) in DECODERS {
            let _ = decode(&sealed(&payload));
        }
    }

    #[test]
    fn a_cut_or_flipped_record_is_always_refused(op in any_op(), at: prop::sample::Index, bit in 0..8) {
        let bytes = op::encode(&op);
        let at = at.index(bytes.len());
        prop_assert!(op::decode(&bytes[..at]).is_err());
        let mut flipped = bytes.clone();
        flipped[at] ^= 1u8 << bit;
        prop_assert_eq!(op::decode(&flipped), Err(FormatError::Checksum { what: "op" }));
        let longer = [bytes.as_slice(), &[0]].concat();
        prop_assert!(op::decode(&longer).is_err());
    }
}

#[test]
#[ignore = "takes long"]
fn properties_hold_in_more_cases() {
    crate::cases::run_again("format::", 256);
}

#[test]
fn newer_version_is_not_reported_as_damage() {
    for (name, decode) in DECODERS {
        let newer = frame::seal(99, |bytes| bytes.extend_from_slice(b"who knows"));
        assert!(matches!(decode(&newer), Err(FormatError::Version { found: 99, .. })), "{name}");
    }
    let error = op::decode(&frame::seal(9, |_| {})).unwrap_err();
    assert_eq!(error.to_string(), "op has version 9, the newest known here is 6");
}

#[test]
fn trailing_bytes_are_refused() {
    let longer = sealed(&[payload_of(&op::encode(&examples::op())), &[0]].concat());
    assert!(matches!(op::decode(&longer), Err(FormatError::Malformed { what: "op", .. })));
}

/// The problem that `decode` finds in the example op after `change`.
fn problem_of(change: impl FnOnce(&mut Op)) -> String {
    let mut op = examples::op();
    change(&mut op);
    match op::decode(&op::encode(&op)) {
        Err(FormatError::IllFormedOp { problem, .. }) => problem.to_owned(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn ill_formed_op_is_refused() {
    let own = examples::op().dot.origin;
    let other = |incarnation: u64| origin(own.node.0, incarnation);
    let too_high = MAX_COUNTER + 1;
    assert_eq!(problem_of(|op| op.dot.counter = 0), "a counter is out of range");
    assert_eq!(problem_of(|op| op.dot.counter = too_high), "a counter is out of range");
    assert_eq!(problem_of(|op| op.deps[0].counter = 0), "a counter is out of range");
    assert_eq!(problem_of(|op| op.entries[0].replaces[0].counter = too_high), "a counter is out of range");
    assert_eq!(problem_of(|op| op.dot.counter = 2), "only the first op of an incarnation has parents");
    assert_eq!(problem_of(|op| op.parents = vec![origin(9, 1).dot(1)]), "a parent belongs to another node");
    assert_eq!(problem_of(|op| op.parents = vec![own.dot(1)]), "it is its own parent");
    let twice = vec![other(1).dot(4), other(1).dot(5)];
    assert_eq!(problem_of(|op| op.parents = twice), "its parents are not in order");
    assert_eq!(problem_of(|op| op.deps.reverse()), "its dependencies are not in order");
    assert_eq!(problem_of(|op| op.deps = vec![own.dot(1)]), "it depends on its own origin");
    assert_eq!(problem_of(|op| op.entries.clear()), "it writes nothing");
    assert_eq!(problem_of(|op| op.entries[0].key = "".into()), "a key is empty");
    assert_eq!(problem_of(|op| op.entries[0].key = "k".repeat(op::MAX_KEY_BYTES + 1).into()), "a key is too long");
    assert_eq!(problem_of(|op| op.entries[1] = op.entries[0].clone()), "it writes a key twice");
    let dot = examples::op().dot;
    assert_eq!(problem_of(|op| op.entries[1].replaces = vec![dot]), "it replaces itself");
    let replaced = examples::op().entries[0].replaces[0];
    assert_eq!(problem_of(|op| op.entries[1].replaces = vec![replaced; 2]), "it replaces a sibling twice");
    let mut publication = examples_of_protocol_4::op_with_messages().publication;
    assert_eq!(problem_of(|op| op.publication = publication.clone()), "it has messages and an idempotency key");
    publication.as_mut().unwrap().messages.clear();
    assert_eq!(problem_of(|op| op.publication = publication), "its list of messages is empty");
}

#[test]
fn push_error_names_the_bad_op() {
    let bad = Arc::new(Op { entries: Vec::new(), ..examples::op() });
    let push = Push { ops: vec![examples::op().into(), bad.clone()], ..examples::push() };
    let error = message::decode_push(&write_push(&push)).unwrap_err();
    assert_eq!(error.to_string(), format!("op {} is not well formed: it writes nothing", bad.dot));
}

#[test]
fn idempotency_key_is_detected_without_decoding() {
    for mut op in [examples::op(), examples::plain_op()] {
        for length in 0..=64 {
            op.idempotency_key = Some("\u{6}".repeat(length).into());
            assert!(op::may_have_idempotency_key(&op::encode(&op)), "{length}");
        }
        op.idempotency_key = None;
        assert!(!op::may_have_idempotency_key(&op::encode(&op)));
    }
    for end in 0..70 {
        let _ = op::may_have_idempotency_key(&[6; 70][..end]);
    }
}

#[test]
fn the_largest_values_pass() {
    let mut op = examples::op();
    op.entries[0].value = Some("v".repeat(9 << 20).into());
    assert_eq!(op::decode(&op::encode(&op)), Ok(op));
}
