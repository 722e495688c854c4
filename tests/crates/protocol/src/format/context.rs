//! Encoded contexts are short, a context has exactly one text, and other text is refused.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use causeway_protocol::causality::{CausalContext, VersionVector};
use causeway_protocol::format::context::{ContextError, MAX_CONTEXT_CHARS, decode, encode};
use causeway_protocol::format::{FormatError, frame};
use proptest::prelude::*;

use super::examples;
use super::strategies::any_context;
use crate::builders::origin;

proptest! {
    #![proptest_config(crate::cases::few())]

    #[test]
    fn a_context_is_read_as_written(context in any_context()) {
        let text = encode(&context);
        prop_assert!(text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_'));
        prop_assert_eq!(decode(&text), Ok(context));
    }

    #[test]
    fn truncated_or_altered_context_is_refused(context in any_context(), at: prop::sample::Index, other in "[A-Za-z0-9_-]") {
        let text = encode(&context);
        let at = at.index(text.len());
        prop_assert!(decode(&text[..at]).is_err());
        let altered = format!("{}{}{}", &text[..at], other, &text[at + 1..]);
        prop_assert!(altered == text || decode(&altered).is_err());
        prop_assert!(decode(&[text.as_str(), &other].concat()).is_err());
    }

    #[test]
    fn random_text_is_refused(text: String) {
        prop_assert!(decode(&text).is_err());
    }

    /// The checksum is valid: the text is refused, or it is the one text of its context.
    #[test]
    fn random_payload_is_canonical_or_refused(
        shape in 0u8..3, payload in proptest::collection::vec(prop_oneof![0u8..3, any::<u8>()], 0..40),
    ) {
        let text = sealed(&[&[shape], payload.as_slice()].concat());
        if let Ok(context) = decode(&text) {
            prop_assert_eq!(encode(&context), text);
        }
    }
}

fn sealed(payload: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(super::sealed(payload))
}

fn read_context(origins: u32) -> String {
    let dot = |index: u32| origin(10_000 - index, u64::MAX - u64::from(index)).dot(1_000_000_000);
    encode(&CausalContext::of_state((0..origins).map(dot).collect::<VersionVector>()))
}

#[test]
fn encoded_contexts_are_short() {
    assert!(read_context(1).len() <= 40, "{}", read_context(1).len());
    assert!(read_context(10).len() <= 250, "{}", read_context(10).len());
}

#[test]
fn oversized_context_is_refused_before_decoding() {
    let chars = MAX_CONTEXT_CHARS + 1;
    assert_eq!(decode(&"A".repeat(chars)), Err(ContextError::TooLong { chars }));
}

#[test]
fn context_of_a_newer_version_is_reported() {
    let newer = URL_SAFE_NO_PAD.encode(frame::seal(2, |_| {}));
    assert_eq!(decode(&newer), Err(FormatError::Version { what: "context", found: 2, oldest: 1, newest: 1 }.into()));
}

/// The problem that `decode` finds in a payload with a valid checksum.
fn problem_of(payload: &[u8]) -> String {
    match decode(&sealed(payload)) {
        Err(ContextError::Format(FormatError::Malformed { problem, .. })) => problem,
        other => panic!("{other:?}"),
    }
}

#[test]
fn context_has_one_encoding() {
    let dot = |node: u8, counter: u8| [&[node][..], &[0; 8], &[counter]].concat();
    let payload = |pieces: &[&[u8]]| problem_of(&pieces.concat());
    assert_eq!(payload(&[&[0, 2], &dot(1, 1), &dot(0, 1)]), "a version vector is not in order");
    assert_eq!(payload(&[&[0, 2], &dot(1, 1), &dot(1, 2)]), "a version vector is not in order");
    assert_eq!(payload(&[&[0, 1], &dot(1, 0)]), "a counter is out of range");
    assert_eq!(payload(&[&[0, 1], &dot(1, 1), &[0]]), "it has trailing bytes");
    assert_eq!(payload(&[&[0, 0x80, 0]]), "a number is not in its shortest form");
    assert_eq!(payload(&[&[0], &[0xff; 10]]), "a number is too large");
    assert_eq!(payload(&[&[0], &[0xff, 0xff, 0x7f]]), "it names more dots than a context may");
    assert_eq!(payload(&[&[0, 1, 1]]), "it ends too early");
    assert_eq!(payload(&[&[1, 0, 0, 0]]), "it has the same version vector twice");
    assert_eq!(payload(&[&[1, 0, 0, 2], &dot(1, 1), &dot(1, 1)]), "it names a dot twice");
    assert_eq!(payload(&[&[1, 0, 0, 9]]), "it names more dots than a context may");
    assert_eq!(payload(&[&[7, 0]]), "its shape is not known");
    assert_eq!(payload(&[&[0, 1, 0xff, 0xff, 0xff, 0xff, 0x7f], &dot(0, 1)]), "a node id is too large");
}

#[test]
fn encoding_drops_oldest_dots_over_the_limit() {
    let mut context = examples::context_with_dots();
    context.seen.dots = (1..=10).map(|counter| origin(5, 5).dot(counter)).collect();
    let read = decode(&encode(&context)).unwrap();
    assert_eq!(read.seen.dots, context.seen.dots[2..]);
}
