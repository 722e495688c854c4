//! Chunks of a state and their answers are read as written. Damaged ones are refused.

use causeway_protocol::format::op::{self, MAX_KEY_BYTES};
use causeway_protocol::format::state_transfer::{
    TransferChunk, decode_answer, decode_chunk, encode_answer, encode_chunk,
};
use causeway_protocol::format::{FormatError, siblings};
use causeway_protocol::types::Siblings;
use proptest::prelude::*;

use super::strategies::{any_chunk, any_state_answer};
use super::{examples, malformed, payload_of, sealed};

/// Encodes a chunk as its sender does, from stored keys.
pub(super) fn write_chunk(chunk: &TransferChunk) -> Vec<u8> {
    let stored = chunk.keys.iter().map(|(key, siblings)| (key.clone(), siblings::encode(siblings)));
    let keys: Vec<_> = stored.collect();
    let TransferChunk { push, transfer, after, head, is_last, .. } = chunk;
    encode_chunk(push, *transfer, after.as_ref(), head.as_ref(), &keys, *is_last)
}

proptest! {
    #![proptest_config(crate::cases::few())]

    #[test]
    fn a_chunk_is_read_as_written(chunk in any_chunk()) {
        prop_assert_eq!(decode_chunk(&write_chunk(&chunk)), Ok(chunk));
    }

    #[test]
    fn an_answer_to_a_chunk_is_read_as_written(answer in any_state_answer()) {
        prop_assert_eq!(decode_answer(&encode_answer(&answer)), Ok(answer));
    }

    #[test]
    fn a_cut_or_flipped_chunk_is_always_refused(chunk in any_chunk(), at: prop::sample::Index, bit in 0..8) {
        let bytes = write_chunk(&chunk);
        let at = at.index(bytes.len());
        prop_assert!(decode_chunk(&bytes[..at]).is_err());
        let mut flipped = bytes;
        flipped[at] ^= 1u8 << bit;
        prop_assert_eq!(decode_chunk(&flipped), Err(FormatError::Checksum { what: "chunk of a state" }));
    }
}

/// The problem that `decode_chunk` finds in the example chunk after `change`.
fn problem_of(change: impl FnOnce(&mut TransferChunk)) -> String {
    let mut chunk = examples::chunk();
    change(&mut chunk);
    malformed(decode_chunk(&write_chunk(&chunk)))
}

#[test]
fn malformed_chunk_is_refused() {
    let unordered = "its keys are not in order";
    let size = "a key is empty or too long";
    let head = "the first chunk must have a head, and no other may";
    assert_eq!(problem_of(|chunk| chunk.keys.reverse()), unordered);
    assert_eq!(problem_of(|chunk| chunk.keys[1] = chunk.keys[0].clone()), unordered);
    assert_eq!(problem_of(|chunk| chunk.keys[0].0 = "".into()), size);
    assert_eq!(problem_of(|chunk| chunk.keys[1].0 = "z".repeat(MAX_KEY_BYTES + 1).as_str().into()), size);
    assert_eq!(problem_of(|chunk| chunk.head = None), head);
    assert_eq!(problem_of(|chunk| chunk.after = Some("a".into())), head);
    let later = |chunk: &mut TransferChunk, after: &str| (chunk.head, chunk.after) = (None, Some(after.into()));
    assert_eq!(problem_of(|chunk| later(chunk, "grün")), unordered);
    assert_eq!(problem_of(|chunk| later(chunk, "h")), unordered);
    assert_eq!(problem_of(|chunk| later(chunk, "")), size);
    let nothing = |chunk: &mut TransferChunk| (chunk.keys, chunk.is_last) = (Vec::new(), false);
    assert_eq!(problem_of(nothing), "it has no keys, and is not the last");
    assert_eq!(problem_of(|chunk| chunk.keys[0].1 = Siblings::default()), "it has no siblings");
}

#[test]
fn a_state_without_keys_is_one_chunk() {
    let chunk = TransferChunk { keys: Vec::new(), ..examples::chunk() };
    assert_eq!(decode_chunk(&write_chunk(&chunk)), Ok(chunk));
}

#[test]
fn a_chunk_has_no_ops() {
    let whole = write_chunk(&examples::chunk());
    let payload = payload_of(&whole);
    // The last field of the push is the empty list of ops; the id of the transfer follows.
    let at = payload.windows(3).position(|bytes| bytes == [3, 0x80, 1]).unwrap() + 1;
    let op = op::encode(&examples::plain_op());
    let altered = sealed(&[&payload[..at], &[0x81, 0x58, op.len() as u8], &op, &payload[at + 1..]].concat());
    let refused = decode_chunk(&altered).unwrap_err();
    assert_eq!(refused.to_string(), "chunk of a state is malformed: it carries ops");
}
