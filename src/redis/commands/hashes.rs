//! Hashes.

use causeway_protocol::types::CollectionType::Hash;
use causeway_protocol::types::CompactBytes;

use super::Call;
use crate::error::{NOT_A_FLOAT, OVERFLOW, Result, error};
use crate::wire::element_list::ReplySize;
use crate::wire::numbers::{FloatOperand, integer};
use crate::wire::reply::Reply;

fn field(call: &mut Call) -> Result<Option<CompactBytes>> {
    let key = call.key()?;
    let name = call.bytes()?;
    Ok(call.keys.element(&key, Hash, name)?)
}

pub(super) fn hget(call: &mut Call) -> Result<Reply> {
    Ok(field(call)?.into())
}

pub(super) fn hstrlen(call: &mut Call) -> Result<Reply> {
    Ok(field(call)?.map_or(0, |value| value.len()).into())
}

pub(super) fn hset(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let fields = call.pairs()?;
    Ok(call.keys.put_elements(&key, Hash, fields)?.into())
}

pub(super) fn hsetnx(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let name = call.bytes()?;
    let value = call.bytes()?;
    let is_missing = call.keys.element(&key, Hash, name)?.is_none();
    Ok((is_missing && call.keys.put_element(&key, Hash, name, value)?).into())
}

pub(super) fn hgetdel(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    call.keys.collection(&key, Hash)?;
    if call.option().as_deref() != Some("fields") {
        return Err(error("Mandatory argument FIELDS is missing or not at the right position"));
    }
    if call.at_least(1, "Number of fields must be a positive integer")? != call.args.len() as u64 {
        return Err(error("The `numfields` parameter must match the number of arguments"));
    }
    let mut values = Vec::new();
    let mut size = ReplySize::default();
    for name in call.args.clone() {
        let value = call.keys.element(&key, Hash, name)?;
        size.add(call.supervisor, 1, value.as_ref().map_or(0, |value| value.len()))?;
        call.keys.remove_element(&key, Hash, name)?;
        values.push(value.into());
    }
    Ok(Reply::Array(values))
}

pub(super) fn hincrby(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let name = call.bytes()?;
    let amount = call.integer()?;
    let before = call.keys.element(&key, Hash, name)?.map_or(Some(0), |value| integer(&value));
    let sum = before.ok_or(error("hash value is not an integer"))?.checked_add(amount).ok_or(OVERFLOW)?;
    call.keys.add_to_field(&key, name, amount.into())?;
    Ok(sum.into())
}

pub(super) fn hincrbyfloat(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let name = call.bytes()?;
    let amount = FloatOperand::parse(call.bytes()?).ok_or(NOT_A_FLOAT)?;
    if !amount.is_finite() {
        return Err(error("value is NaN or Infinity"));
    }
    let before =
        call.keys.element(&key, Hash, name)?.map_or(Some(FloatOperand::ZERO), |value| FloatOperand::parse(&value));
    let sum = before.ok_or(error("hash value is not a float"))?.plus(amount)?;
    call.keys.raise_float_field(&key, name, sum.as_bytes())?;
    Ok(sum[..].into())
}
