//! Expiry. All times are *cluster time*: the time on which the members' clocks agree.

use causeway_protocol::causality::WallMs;
use causeway_protocol::types::{Outline, Ttl};

use super::Call;
use crate::error::{CommandError, NOT_AN_INTEGER, Result, error, shown};
use crate::wire::numbers::integer;
use crate::wire::reply::Reply;

/// The unit and the origin of a command's time argument.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct TimeForm {
    unit_ms: i64,
    /// Whether the time counts from the Unix epoch instead of from now.
    is_absolute: bool,
}

pub(super) const SECONDS: TimeForm = TimeForm { unit_ms: 1_000, is_absolute: false };
pub(super) const MILLIS: TimeForm = TimeForm { unit_ms: 1, is_absolute: false };
pub(super) const UNIX_SECONDS: TimeForm = TimeForm { unit_ms: 1_000, is_absolute: true };
pub(super) const UNIX_MILLIS: TimeForm = TimeForm { unit_ms: 1, is_absolute: true };

impl TimeForm {
    pub(super) fn of_option(option: &str) -> Option<Self> {
        match option {
            "ex" => Some(SECONDS),
            "px" => Some(MILLIS),
            "exat" => Some(UNIX_SECONDS),
            "pxat" => Some(UNIX_MILLIS),
            _ => None,
        }
    }

    fn zero_ms(self, call: &Call) -> i64 {
        if self.is_absolute { 0 } else { call.keys.now().0.cast_signed() }
    }

    /// Converts an argument to Unix milliseconds.
    fn end(self, call: &Call, time: &[u8]) -> Result<i64> {
        let ms = integer(time).ok_or(NOT_AN_INTEGER)?.checked_mul(self.unit_ms);
        ms.and_then(|ms| ms.checked_add(self.zero_ms(call))).ok_or_else(|| invalid(call))
    }

    /// Like [`end`](Self::end), for an argument that must be above 0.
    pub(super) fn positive_end(self, call: &Call, time: &[u8]) -> Result<i64> {
        Some(self.end(call, time)?).filter(|end| *end > self.zero_ms(call)).ok_or_else(|| invalid(call))
    }
}

fn invalid(call: &Call) -> CommandError {
    format!("invalid expire time in '{}' command", call.spec.name).into()
}

/// Returns the time to live until `end_ms`; `None` if that time is not in the future.
pub(super) fn ttl_until(end_ms: i64, now: WallMs) -> Option<Ttl> {
    u64::try_from(end_ms).ok().filter(|end| *end > now.0).map(|end| Ttl::Millis(end - now.0))
}

pub(super) fn set_end(call: &mut Call, form: TimeForm) -> Result<Reply> {
    let key = call.key()?;
    let time = call.bytes()?;
    let [nx, xx, gt, lt] = conditions(call)?;
    let end = form.end(call, time)?;
    let now = call.keys.now();
    let Some(Outline { expiry, .. }) = call.keys.outline(&key)? else { return Ok(false.into()) };
    let is_excluded = match expiry.end(now).map(|old| old.0.cast_signed()) {
        None => xx || gt,
        Some(old) => nx || (gt && end <= old) || (lt && end >= old),
    };
    match ttl_until(end, now) {
        _ if is_excluded => return Ok(false.into()),
        Some(ttl) => call.keys.renew(&key, ttl)?,
        None => call.keys.delete_stored(&key)?,
    }
    Ok(true.into())
}

/// Returns which of `NX`, `XX`, `GT` and `LT` are given.
fn conditions(call: &mut Call) -> Result<[bool; 4]> {
    let mut given = [false; 4];
    for option in &mut call.args {
        let index = [b"nx", b"xx", b"gt", b"lt"].iter().position(|known| option.eq_ignore_ascii_case(*known));
        given[index.ok_or_else(|| format!("Unsupported option {}", shown(option)))?] = true;
    }
    match given {
        [true, xx, gt, lt] if xx || gt || lt => {
            Err(error("NX and XX, GT or LT options at the same time are not compatible"))
        }
        [_, _, true, true] => Err(error("GT and LT options at the same time are not compatible")),
        _ => Ok(given),
    }
}

pub(super) fn persist(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let expires = call.keys.outline(&key)?.is_some_and(|item| item.expiry.end(call.keys.now()).is_some());
    if expires {
        call.keys.renew(&key, Ttl::Unlimited)?;
    }
    Ok(expires.into())
}

pub(super) fn get_end(call: &mut Call, form: TimeForm) -> Result<Reply> {
    let key = call.key()?;
    Ok(Reply::Integer(match call.keys.outline(&key)?.map(|item| item.expiry.end(call.keys.now())) {
        None => -2,
        Some(None) => -1,
        Some(Some(end)) => (end.0.cast_signed() - form.zero_ms(call)).saturating_add(form.unit_ms / 2) / form.unit_ms,
    }))
}
