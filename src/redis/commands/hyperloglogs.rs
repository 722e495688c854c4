//! HyperLogLogs. Each write stores the whole string.

use std::borrow::Cow;

use causeway_protocol::types::{HyperLogLog, HyperLogLogError, Item, Registers};

use super::Call;
use crate::error::{CommandError, Result, coded};
use crate::wire::reply::{OK, Reply};

impl From<HyperLogLogError> for CommandError {
    fn from(error: HyperLogLogError) -> Self {
        match error {
            HyperLogLogError::OtherString => coded("WRONGTYPE", "Key is not a valid HyperLogLog string value."),
            HyperLogLogError::Damaged => coded("INVALIDOBJ", "Corrupted HLL object detected"),
        }
    }
}

fn parse(item: Option<&Item>) -> Result<HyperLogLog> {
    Ok(item.map(|item| HyperLogLog::parse(&item.value.bytes())).transpose()?.unwrap_or_default())
}

fn union(call: &Call, keys: &[Cow<'_, str>]) -> Result<Registers> {
    let mut registers = Registers::default();
    for key in keys {
        if let Some(item) = call.keys.string(key)? {
            registers.merge(&item.value.bytes())?;
        }
    }
    Ok(registers)
}

pub(super) fn pfadd(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let old = call.keys.string(&key)?;
    let mut value = parse(old.as_ref())?;
    let mut has_changed = old.is_none();
    for element in call.args.clone() {
        call.keys.count_read(element.len())?;
        has_changed |= value.add(element)?;
    }
    // Where a delete can be concurrent, write even if no register has changed, so that the added elements survive that delete.
    if has_changed || (call.args.len() > 0 && !call.supervisor.ordered.has(call.session.database)) {
        call.keys.update_hyperloglog(&key, old.as_ref(), &value, has_changed)?;
    }
    Ok(has_changed.into())
}

pub(super) fn pfcount(call: &mut Call) -> Result<Reply> {
    let count = match &call.all_keys()?[..] {
        [key] => parse(call.keys.string(key)?.as_ref())?.count()?,
        keys => union(call, keys)?.count(),
    };
    Ok(count.into())
}

pub(super) fn pfmerge(call: &mut Call) -> Result<Reply> {
    let keys = call.all_keys()?;
    let merged = union(call, &keys)?.encode();
    let old = call.keys.string(&keys[0])?;
    call.keys.update_hyperloglog(&keys[0], old.as_ref(), &merged, true)?;
    Ok(OK)
}
