//! Tests of parsing and of numbers. `tests/system/redis` compares the commands with a real Redis.

#![allow(clippy::unwrap_used)]

mod framing;

use proptest::prelude::*;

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
