//! Counters, and strings that are numbers.

use causeway_net::security::auth::Scope;
use causeway_protocol::types::ShownValue;

use crate::call::Call;
use crate::error::{NOT_A_FLOAT, NOT_AN_INTEGER, OVERFLOW, Result, error};
use crate::numbers::{FloatOperand, integer};
use crate::reply::Reply;

pub(super) fn incrby(call: &mut Call) -> Result<Reply> {
    add(call, |call| call.integer())
}

pub(super) fn decrby(call: &mut Call) -> Result<Reply> {
    add(call, |call| call.integer()?.checked_neg().ok_or(error("decrement would overflow")))
}

pub(super) fn add(call: &mut Call, take_amount: fn(&mut Call) -> Result<i64>) -> Result<Reply> {
    let (key, amount) = (&call.key()?, take_amount(call)?);
    let old = call.keys.string(key)?;
    let before = match old.as_ref().map(|old| &old.value) {
        None => Some(0),
        Some(ShownValue::Counter(sum)) => i64::try_from(*sum).ok(),
        Some(plain) => {
            call.require(Scope::Read)?;
            integer(&plain.bytes())
        }
    };
    let sum = before.ok_or(NOT_AN_INTEGER)?.checked_add(amount).ok_or(OVERFLOW)?;
    call.keys.add(key, old, amount.into())?;
    Ok(sum.into())
}

pub(super) fn incrbyfloat(call: &mut Call) -> Result<Reply> {
    let (key, amount) = (call.key()?, call.bytes()?);
    let old = call.keys.string(&key)?;
    let before = old.as_ref().map_or(Some(FloatOperand::ZERO), |old| FloatOperand::parse(&old.value.bytes()));
    let sum = before.ok_or(NOT_A_FLOAT)?.plus(FloatOperand::parse(amount).ok_or(NOT_A_FLOAT)?)?;
    call.keys.raise_float(&key, old.as_ref(), sum.as_bytes())?;
    Ok(sum[..].into())
}
