//! The numbers that counters and fields add up.
//!
//! Float increments are fixed-point numbers, so their sum is exact and does not depend on their order. All arithmetic wraps: the
//! total of a counter shard may overflow while another origin subtracts as much, and the sum is still right.

use std::fmt;
use std::ops::{Add, Sub};

/// Redis prints the result of a float increment with this many decimal places.
const PLACES: usize = 17;
const ONE: i128 = 10_i128.pow(PLACES as u32);

/// A number with 17 decimal places, up to about ±1.7 × 10²¹.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decimal {
    /// In units of the last decimal place.
    pub units: i128,
}

impl Decimal {
    pub const ZERO: Self = Self { units: 0 };
    /// The largest magnitude of a [base](Self::parse_base), a stored number to which float increments are added. 10¹⁹ is above
    /// every `i64`. It is also small enough that the sum still fits into a `Decimal` if 80 nodes each concurrently add 2 × 10¹⁹,
    /// the distance from the lowest base to the highest.
    const MAX_BASE_UNITS: u128 = 10_u128.pow(19) * ONE.unsigned_abs();
    /// The longest string that can be a [base](Self::parse_base), a stored number to which float increments are added. A longer
    /// string never counts as a number, because a store sometimes returns it [without its bytes](super::Value::NotLoaded).
    const MAX_BASE_BYTES: usize = 64;

    /// Parses a float, and drops the places after the 17th.
    pub fn parse(text: &str) -> Option<Self> {
        let approximate: f64 = text.parse().ok()?;
        let plain = if text.contains(['e', 'E']) { &approximate.to_string() } else { text };
        let (whole, fraction) = plain.split_once('.').unwrap_or((plain, ""));
        Some(Self { units: format!("{whole}{fraction:0<PLACES$.PLACES$}").parse().ok()? })
    }

    /// Parses a string as a *base*: a number to which float increments are added. The meaning of stored records depends on the
    /// result, so it must stay the same in later releases.
    pub(crate) fn parse_base(bytes: &[u8]) -> Option<Self> {
        if bytes.len() > Self::MAX_BASE_BYTES {
            return None;
        }
        let base = Self::parse(std::str::from_utf8(bytes).ok()?)?;
        (base.units.unsigned_abs() <= Self::MAX_BASE_UNITS).then_some(base)
    }

    pub fn checked_add(self, other: Self) -> Option<Self> {
        Some(Self { units: self.units.checked_add(other.units)? })
    }

    pub(crate) fn has_fraction(self) -> bool {
        self.units % ONE != 0
    }
}

/// Prints no exponent and no trailing zeros.
impl fmt::Display for Decimal {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.units < 0 { "-" } else { "" };
        let text = format!("{sign}{}.{:0PLACES$}", (self.units / ONE).abs(), (self.units % ONE).abs());
        to.write_str(text.trim_end_matches('0').trim_end_matches('.'))
    }
}

/// The amount of an increment, the stored number to which it is added, or their sum. The result of a calculation is decimal if any
/// operand is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Number {
    Whole(i128),
    Decimal(Decimal),
}

impl Number {
    pub(crate) const ZERO: Self = Self::Whole(0);

    pub(crate) fn precision(self) -> Precision {
        match self {
            Self::Whole(_) => Precision::Whole,
            Self::Decimal(_) => Precision::Decimal,
        }
    }

    /// Converts a whole number to a decimal if `precision` is decimal. A decimal stays a decimal.
    pub(crate) fn widened(self, precision: Precision) -> Self {
        match precision {
            Precision::Whole => self,
            Precision::Decimal => Self::Decimal(self.to_decimal()),
        }
    }

    pub(crate) fn to_decimal(self) -> Decimal {
        match self {
            Self::Whole(whole) => Decimal { units: whole.wrapping_mul(ONE) },
            Self::Decimal(decimal) => decimal,
        }
    }

    /// Returns the number without its fraction.
    pub fn truncated(self) -> i128 {
        match self {
            Self::Whole(whole) => whole,
            Self::Decimal(decimal) => decimal.units / ONE,
        }
    }
}

impl From<i64> for Number {
    fn from(whole: i64) -> Self {
        Self::Whole(whole.into())
    }
}

impl Add for Number {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        match (self, other) {
            (Self::Whole(one), Self::Whole(other)) => Self::Whole(one.wrapping_add(other)),
            _ => Self::Decimal(Decimal { units: self.to_decimal().units.wrapping_add(other.to_decimal().units) }),
        }
    }
}

impl Sub for Number {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        match (self, other) {
            (Self::Whole(one), Self::Whole(other)) => Self::Whole(one.wrapping_sub(other)),
            _ => Self::Decimal(Decimal { units: self.to_decimal().units.wrapping_sub(other.to_decimal().units) }),
        }
    }
}

impl fmt::Display for Number {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Whole(whole) => whole.fmt(to),
            Self::Decimal(decimal) => decimal.fmt(to),
        }
    }
}

/// Whether a counter's shards are whole numbers or decimals. That decides which stored strings can be the counter's start value:
/// readers add decimal shards to strings such as `10.5`, `5.0` and `1e3`, but never add whole shards to these strings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Precision {
    Whole,
    Decimal,
}

impl Precision {
    pub(crate) fn parse_base(self, bytes: &[u8]) -> Option<Number> {
        match self {
            Self::Whole => whole_number(bytes).map(Number::from),
            Self::Decimal => Decimal::parse_base(bytes).map(Number::Decimal),
        }
    }
}

/// Parses a whole number in its shortest form, as Redis does: without spaces, a plus sign or leading zeros.
pub fn whole_number(bytes: &[u8]) -> Option<i64> {
    let (sign, digits) = match bytes {
        [b'0'] | [b'1'..=b'9', ..] => (1, bytes),
        [b'-', b'1'..=b'9', ..] => (-1, &bytes[1..]),
        _ => return None,
    };
    digits.iter().try_fold(0_i64, |number, digit| {
        number.checked_mul(10)?.checked_add(sign * i64::from(char::from(*digit).to_digit(10)?))
    })
}
