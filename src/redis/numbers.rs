//! Numbers as Redis reads and prints them.

use super::error::{Result, error};
pub(super) use crate::types::whole_number as integer;

/// Redis prints sums with so many decimal places.
const PLACES: usize = 17;
const ONE: u128 = 10_u128.pow(PLACES as u32);

/// An operand of `INCRBYFLOAT`. Redis computes with 80 bits and rounds, so 0.1 + 0.2 is 0.3 there. `f64` would give
/// 0.30000000000000004, so numbers below 10²¹ are added as decimals.
#[derive(Clone, Copy)]
pub(super) struct Decimal {
    /// In units of the last decimal place.
    exact: Option<i128>,
    approximate: f64,
}

impl Decimal {
    pub(super) const ZERO: Self = Self { exact: Some(0), approximate: 0.0 };

    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let approximate = text.parse::<f64>().ok().filter(|number| !number.is_nan())?;
        let plain = if text.contains(['e', 'E']) { &approximate.to_string() } else { text };
        let (whole, fraction) = plain.split_once('.').unwrap_or((plain, ""));
        Some(Self { exact: format!("{whole}{fraction:0<PLACES$.PLACES$}").parse().ok(), approximate })
    }

    pub(super) fn is_finite(self) -> bool {
        self.approximate.is_finite()
    }

    /// Returns the sum as text, without an exponent or trailing zeros.
    pub(super) fn plus(self, other: Self) -> Result<String> {
        if let Some(sum) = self.exact.zip(other.exact).and_then(|(one, other)| one.checked_add(other)) {
            let (sign, units) = (if sum < 0 { "-" } else { "" }, sum.unsigned_abs());
            let text = format!("{sign}{}.{:0PLACES$}", units / ONE, units % ONE);
            return Ok(text.trim_end_matches('0').trim_end_matches('.').to_owned());
        }
        let sum = self.approximate + other.approximate;
        if sum.is_finite() { Ok(sum.to_string()) } else { Err(error("increment would produce NaN or Infinity")) }
    }
}
