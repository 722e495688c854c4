//! Tests of the modules that need no node. `tests/system/redis` compares the commands with a real Redis.

#![allow(clippy::unwrap_used)]

mod framing;

use proptest::prelude::*;

use super::cursors::ScanCursors;
use super::numbers::{FloatOperand, integer};

fn sum(one: &str, other: &str) -> Option<String> {
    FloatOperand::parse(one.as_bytes())?.plus(FloatOperand::parse(other.as_bytes())?).ok()
}

proptest! {
    #[test]
    fn only_the_shortest_form_is_an_integer(text in "[-+ ]?([0-9]{0,20}|922337203685477580[6-9])[ x]?") {
        let shortest = text.parse::<i64>().ok().filter(|number| number.to_string() == text);
        prop_assert_eq!(integer(text.as_bytes()), shortest);
    }

    #[test]
    fn sums_of_cents_are_exact(one: i32, other: i32) {
        let text = |cents: f64| (cents / 100.0).to_string();
        let one = f64::from(one);
        let other = f64::from(other);
        prop_assert_eq!(sum(&text(one), &text(other)), Some(text(one + other)));
    }
}

#[test]
fn sums_have_no_exponent_and_are_finite() {
    assert_eq!(sum("1e3", "-.5").unwrap(), "999.5");
    assert_eq!(sum("-0", "0.0").unwrap(), "0");
    assert_eq!(sum("1e22", "1").unwrap(), "10000000000000000000000");
    for invalid in ["", " 1", "1 ", "nan", "inf", "1e308", "1,5"] {
        assert_eq!(sum("1e308", invalid), None, "{invalid}");
    }
}

#[test]
fn the_oldest_cursors_are_forgotten_and_never_name_another_key() {
    let cursors = ScanCursors::new();
    let key = |number: usize| format!("{number:01000}").into_bytes();
    let given: Vec<_> = (0..10_000).map(|number| cursors.remember(key(number).into())).collect();
    let forgotten = given.iter().take_while(|cursor| cursors.find(**cursor).is_none()).count();
    assert!((1_000..3_000).contains(&forgotten), "{forgotten}");
    for (number, cursor) in given.iter().enumerate().skip(forgotten) {
        assert!(*cursor < 1 << 53 && cursors.find(*cursor) == Some(key(number).into()));
    }
    assert!([0, given[9_999] + 1, u64::MAX].iter().all(|cursor| cursors.find(*cursor).is_none()));
}
