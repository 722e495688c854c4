//! Numbers as Redis reads and prints them.

use causeway_protocol::types::Decimal;
pub(crate) use causeway_protocol::types::whole_number as integer;

use crate::error::{Result, error};

/// Formats a number with the fewest digits that identify it. Uses an exponent where Redis does.
pub(crate) fn double_text(number: f64) -> String {
    const LARGEST_INTEGER: f64 = (i64::MAX / 2) as f64;
    if number.fract() == 0.0 && (1.0..=LARGEST_INTEGER).contains(&number.abs()) {
        return itoa::Buffer::new().format(number as i64).into();
    }
    let scientific = format!("{number:e}");
    let Some((mantissa, Ok(exponent))) = scientific.split_once('e').map(|(left, right)| (left, right.parse::<i32>()))
    else {
        return scientific.to_lowercase();
    };
    // The number of digits after the decimal point. It is negative for an integer with trailing zeros: -2 for 1200.
    let decimals = mantissa.bytes().filter(u8::is_ascii_digit).count() as i32 - 1 - exponent;
    let is_plain = (-7..7).contains(&decimals) || (decimals > 0 && exponent.abs() < 4);
    if is_plain { number.to_string() } else { format!("{mantissa}e{exponent:+}") }
}

pub(crate) fn coordinate_text(degrees: f64) -> String {
    format!("{degrees:.17}").trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Parses a number as C's `strtod` does, except in hexadecimal. Rejects NaN.
pub(crate) fn lenient_double(bytes: &[u8]) -> Option<f64> {
    let text = std::str::from_utf8(bytes).ok()?;
    if text.is_empty() { Some(0.0) } else { text.trim_ascii_start().parse().ok().filter(|it: &f64| !it.is_nan()) }
}

/// Like [`lenient_double`], but refuses spaces, and digits that round to infinity or to 0.
pub(crate) fn double(bytes: &[u8]) -> Option<f64> {
    let number = lenient_double(bytes).filter(|_| bytes.first().is_some_and(|first| !first.is_ascii_whitespace()))?;
    let has_digits = || bytes.iter().take_while(|it| !b"eE".contains(it)).any(|it| (b'1'..=b'9').contains(it));
    Some(number).filter(|number| (number.is_finite() && *number != 0.0) || !has_digits())
}

/// An operand of `INCRBYFLOAT`. Redis computes with 80 bits and rounds, so 0.1 + 0.2 is 0.3 there. `f64` would give
/// 0.30000000000000004, so numbers below 10²¹ are added as decimals.
#[derive(Clone, Copy)]
pub(crate) struct FloatOperand {
    exact: Option<Decimal>,
    approximate: f64,
}

impl FloatOperand {
    pub(crate) const ZERO: Self = Self { exact: Some(Decimal::ZERO), approximate: 0.0 };

    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let approximate = text.parse::<f64>().ok().filter(|number| !number.is_nan())?;
        Some(Self { exact: Decimal::parse(text), approximate })
    }

    pub(crate) fn is_finite(self) -> bool {
        self.approximate.is_finite()
    }

    /// Returns the sum as text, without an exponent or trailing zeros.
    pub(crate) fn plus(self, other: Self) -> Result<String> {
        if let Some(sum) = self.exact.zip(other.exact).and_then(|(one, other)| one.checked_add(other)) {
            return Ok(sum.to_string());
        }
        let sum = self.approximate + other.approximate;
        if sum.is_finite() { Ok(sum.to_string()) } else { Err(error("increment would produce NaN or Infinity")) }
    }
}
