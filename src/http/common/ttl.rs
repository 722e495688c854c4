//! Parses times to live.

use std::time::Duration;

use causeway_protocol::types::{MAX_TTL_MS, Ttl};

use super::problem::Problem;
use super::query;

pub(crate) const MAX_SECONDS: u64 = MAX_TTL_MS / 1_000;

/// Describes the valid values, for messages.
pub(crate) fn expected() -> String {
    format!("a number of seconds above 0 and at most {MAX_SECONDS} (ten years)")
}

/// Rounds up to milliseconds; `None` if `seconds` is out of range.
pub(crate) fn of_seconds(seconds: f64) -> Option<Ttl> {
    (seconds > 0.0 && seconds <= MAX_SECONDS as f64).then(|| {
        // Rounds to nanoseconds first. In floating point, 2.007 × 1000 is slightly more than 2007, and would round up to 2008.
        let millis = Duration::from_secs_f64(seconds).as_nanos().div_ceil(1_000_000);
        Ttl::Millis(millis.max(1) as u64)
    })
}

/// Parses the parameter `ttl`.
pub(crate) fn of_parameter(parameter: Option<&str>) -> Result<Ttl, Problem> {
    let Some(text) = parameter else { return Ok(Ttl::Unlimited) };
    let ttl = text.parse().ok().and_then(of_seconds);
    ttl.ok_or_else(|| query::bad_value("ttl", text, &expected()).with("limit", MAX_SECONDS))
}
