//! An op has one encoding: the bytes that `encode` writes for it. `decode` refuses all others, and finds them without a
//! second copy of the bytes.

use std::fs;
use std::path::Path;

use causeway_protocol::format::op::{self, NOT_EXACT};
use causeway_protocol::format::{FormatError, frame};
use causeway_protocol::replica::Op;
use proptest::prelude::*;

use super::strategies::any_op;
use super::{examples, sealed};

const UINT: u8 = 0;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const SIMPLE: u8 = 7;
/// Instead of a length: the items end at the next break.
const INDEFINITE: u8 = 31;
const BREAK: u8 = 0xff;
const NULL: u8 = 0xf6;

/// Checks that `decode` agrees with this definition.
fn check(bytes: &[u8]) {
    match (op::decode(bytes), op::read_loosely(bytes)) {
        (Ok(op), Ok(read)) => {
            assert_eq!(op, read);
            assert_eq!(op::encode(&read), bytes, "a second encoding was taken");
        }
        (Err(FormatError::IllFormedOp { dot, problem }), Ok(read)) => {
            assert_eq!(dot, read.dot);
            assert!(problem != NOT_EXACT || op::encode(&read) != bytes, "the one encoding was refused");
        }
        (refused, unreadable) => assert_eq!(refused, unreadable),
    }
}

/// Seals a payload with the version of `op`.
fn sealed_like(op: &Op, payload: &[u8]) -> Vec<u8> {
    frame::seal(op::encode(op)[0], |bytes| bytes.extend_from_slice(payload))
}

fn payload_of(op: &Op) -> Vec<u8> {
    super::payload_of(&op::encode(op)).to_vec()
}

/// Writes CBOR again with the same meaning, or nearly, in randomly picked forms.
struct Rewriter<'a> {
    from: &'a [u8],
    picks: std::iter::Cycle<std::slice::Iter<'a, u8>>,
    to: Vec<u8>,
}

impl Rewriter<'_> {
    /// Returns true for about one call in `odds`.
    fn picks_one_in(&mut self, odds: u8) -> bool {
        self.picks.next().unwrap().is_multiple_of(odds)
    }

    fn take<const N: usize>(&mut self) -> [u8; N] {
        let (bytes, rest) = self.from.split_first_chunk().unwrap();
        self.from = rest;
        *bytes
    }

    /// The kind of the next item, and its number or length.
    fn read_head(&mut self) -> (u8, u64) {
        let [first] = self.take();
        let number = match first & 31 {
            24 => u8::from_be_bytes(self.take()).into(),
            25 => u16::from_be_bytes(self.take()).into(),
            26 => u32::from_be_bytes(self.take()).into(),
            27 => u64::from_be_bytes(self.take()),
            small => small.into(),
        };
        (first >> 5, number)
    }

    /// Sometimes uses a longer form than necessary.
    fn write_head(&mut self, kind: u8, number: u64) {
        let shortest = [24, 1 << 8, 1 << 16, 1 << 32].iter().filter(|limit| number >= **limit).count();
        let width = if self.picks_one_in(8) { 4.min(shortest + 1) } else { shortest };
        let first = if width == 0 { number as u8 } else { 23 + width as u8 };
        self.to.push(kind << 5 | first);
        let bytes = number.to_be_bytes();
        self.to.extend_from_slice(&bytes[8 - [0, 1, 2, 4, 8][width]..]);
    }

    fn item(&mut self) {
        let (kind, number) = self.read_head();
        match kind {
            ARRAY | MAP => {
                let items = number * if kind == MAP { 2 } else { 1 };
                let has_end = self.picks_one_in(16);
                match has_end {
                    true => self.to.push(kind << 5 | INDEFINITE),
                    false => self.write_head(kind, number),
                }
                (0..items).for_each(|_| self.item());
                self.to.extend(has_end.then_some(BREAK));
            }
            UINT => self.write_head(UINT, number),
            SIMPLE => self.to.push(SIMPLE << 5 | number as u8),
            text_or_bytes => {
                self.write_head(text_or_bytes, number);
                let (content, rest) = self.from.split_at(number as usize);
                self.to.extend_from_slice(content);
                self.from = rest;
            }
        }
    }
}

/// The fields of a payload, each with its number.
fn fields_of(payload: &[u8]) -> Vec<Vec<u8>> {
    let mut reader = Rewriter { from: payload, picks: [1].iter().cycle(), to: Vec::new() };
    let (kind, count) = reader.read_head();
    assert_eq!(kind, MAP);
    let mut field = || {
        reader.item();
        reader.item();
        std::mem::take(&mut reader.to)
    };
    (0..count).map(|_| field()).collect()
}

fn with_fields(fields: &[Vec<u8>]) -> Vec<u8> {
    [&[MAP << 5 | fields.len() as u8], fields.concat().as_slice()].concat()
}

proptest! {
    #![proptest_config(crate::cases::few())]

    #[test]
    fn non_canonical_op_is_refused(op in any_op(), picks in proptest::collection::vec(any::<u8>(), 1..200)) {
        let payload = payload_of(&op);
        let mut rewriter = Rewriter { from: &payload, picks: picks.iter().cycle(), to: Vec::new() };
        rewriter.item();
        check(&sealed_like(&op, &rewriter.to));
        prop_assert_eq!(op::decode(&sealed_like(&op, &rewriter.to)).is_ok(), rewriter.to == payload);
    }

    #[test]
    fn op_with_mixed_fields_is_canonical_or_refused(
        op in any_op(), other in any_op(), from: prop::sample::Index, to: prop::sample::Index, instead: bool,
    ) {
        let payload = payload_of(&op);
        let mut fields = fields_of(&payload);
        let others = fields_of(&payload_of(&other));
        let moved = others[from.index(others.len())].clone();
        let at = to.index(fields.len());
        match instead {
            true => fields[at] = moved,
            false => fields.insert(at, moved),
        }
        check(&sealed_like(&op, &with_fields(&fields)));
    }

    #[test]
    fn altered_op_is_refused_with_the_right_error(op in any_op(), at: prop::sample::Index, byte: u8) {
        let mut payload = payload_of(&op);
        let at = at.index(payload.len());
        payload[at] = byte;
        check(&sealed_like(&op, &payload));
        check(&sealed(&payload));
    }
}

#[test]
fn fuzz_corpus_ops_are_refused_with_the_right_error() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../fuzz/corpus/op");
    let mut refused = 0;
    for file in fs::read_dir(corpus).unwrap() {
        let bytes = sealed(&fs::read(file.unwrap().path()).unwrap());
        check(&bytes);
        refused += usize::from(matches!(op::decode(&bytes), Err(FormatError::IllFormedOp { problem: NOT_EXACT, .. })));
    }
    assert!(refused > 0, "no input of the corpus is an op that is written otherwise");
}

#[test]
fn non_canonical_cbor_is_refused() {
    let payload = payload_of(&examples::plain_op());
    let fields = fields_of(&payload);
    assert_eq!(with_fields(&fields), payload);
    let with = |at: usize, field: &[u8]| {
        let mut fields = fields.clone();
        fields.insert(at, field.to_vec());
        with_fields(&fields)
    };
    let swapped = with_fields(&[fields[1].clone(), fields[0].clone(), fields[2].clone()]);
    let long_number = [&payload[..1], &[24, 0], &payload[2..]].concat();
    let long_length = [&[MAP << 5 | 24, 3], &payload[1..]].concat();
    let with_end = [&[MAP << 5 | INDEFINITE], &payload[1..], &[BREAK]].concat();
    let otherwise = [
        ("fields in another order", swapped),
        ("a field twice", with(1, &fields[0])),
        ("a field that is not known", with(3, &[23, 0])),
        ("an absent mark of an ordered op", with(3, &[9, 0xf4])),
        ("an empty list", with(1, &[1, ARRAY << 5])),
        ("an absent trace", with(3, &[5, NULL])),
        ("an absent idempotency key", with(3, &[6, NULL])),
        ("a number that is too long", long_number),
        ("a length that is too long", long_length),
        ("an end instead of a length", with_end),
    ];
    for (how, payload) in otherwise {
        let expected = FormatError::IllFormedOp { dot: examples::plain_op().dot, problem: NOT_EXACT };
        assert_eq!(op::decode(&sealed(&payload)), Err(expected), "{how}");
        check(&sealed(&payload));
    }
    let in_chunks = [&[6, TEXT << 5 | INDEFINITE, TEXT << 5 | 1, b'k', BREAK][..]].concat();
    assert!(matches!(op::decode(&sealed(&with(3, &in_chunks))), Err(FormatError::Malformed { .. })));
}
