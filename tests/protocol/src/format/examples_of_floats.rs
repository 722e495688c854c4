//! The examples of decimal parts and their resets.

use causeway_protocol::causality::{Hlc, WallMs};
use causeway_protocol::replica::Op;
use causeway_protocol::types::{Decimal, Entry, Meta, Number, Part, Reset, Sibling, Siblings, Value};

use super::examples::dot;

fn decimal(text: &str) -> Number {
    Number::Decimal(Decimal::parse(text).unwrap())
}

fn times() -> Meta {
    Meta { since: WallMs(1_000), written: WallMs(2_000), ..Meta::default() }
}

fn float_part() -> Part {
    Part { base: Some((Hlc(97), decimal("10.5"))), continues: Some(dot(1, 2, 1)), ..Part::empty(6) }
        .plus(decimal("-0.25"))
}

pub(super) fn op_with_float_part() -> Op {
    let entry = Entry::new("c".into(), Some(Value::Part(float_part().into())), Vec::new());
    Op::new(dot(4, 5, 7), Hlc(99), vec![Entry { meta: Some(times().into()), ..entry }])
}

pub(super) fn tombstone_with_decimal_reset() -> Siblings {
    let resets = vec![Reset { part: dot(1, 2, 3), run: 2, total: decimal("0.5"), at: WallMs(1_500) }];
    let meta = Some(Meta { resets, ..times() }.into());
    Sibling { meta, ..Sibling::new(dot(4, 5, 7), Hlc(99), 1, Value::Tombstone) }.into()
}

#[test]
fn decimal_parts_match_golden_fingerprint_texts() {
    let text = |part: Part| Value::Part(part.into()).bytes().into_owned();
    assert_eq!(text(float_part()), b"float 6 -0.25 97 10.5 1.0000000000000002.1");
    assert_eq!(text(float_part().plus(1.into())), b"decimal 6 0.75 97 10.5 1.0000000000000002.1");
}
