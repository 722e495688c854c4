//! The bits of a string. Bit 0 is the highest bit of the first byte. Each write stores the whole string.

use std::ops::RangeInclusive;

use super::strings::bytes_of;
use crate::redis::call::Call;
use crate::redis::error::{CommandError, NOT_AN_INTEGER, Result, SYNTAX, error};
use crate::redis::numbers::integer;
use crate::redis::reply::Reply;
use crate::types::{ExpiryChange, Item, Limit};

/// The bits of Redis' largest string. The node's own limit has another error.
const MAX_BITS: usize = 1 << 32;
const BAD_OFFSET: CommandError = error("bit offset is not an integer or out of range");

/// Parses the offset of a bit, in units of so many bits.
pub(super) fn offset(text: &[u8], unit: usize) -> Result<usize> {
    let count = integer(text).and_then(|count| usize::try_from(count).ok());
    count.and_then(|count| count.checked_mul(unit)).filter(|offset| *offset < MAX_BITS).ok_or(BAD_OFFSET)
}

/// The bits after the end are 0.
pub(super) fn bit(bytes: &[u8], offset: usize) -> bool {
    bytes.get(offset / 8).is_some_and(|byte| byte & (0x80 >> (offset % 8)) != 0)
}

pub(super) fn set_bit(bytes: &mut [u8], offset: usize, is_set: bool) {
    if bit(bytes, offset) != is_set {
        bytes[offset / 8] ^= 0x80 >> (offset % 8);
    }
}

/// Lets `change` work on a key's string, after that has grown to at least so many bits. Writes it unless it stays the same.
pub(super) fn edit<T>(call: &mut Call, key: &str, bits: usize, change: impl FnOnce(&mut [u8]) -> T) -> Result<T> {
    let old = call.keys.string(key)?;
    let before = bytes_of(old.as_ref());
    let length = before.len().max(bits.div_ceil(8));
    call.keys.check(Limit::ValueBytes, length)?;
    let mut bytes = before.to_vec();
    bytes.resize(length, 0);
    let result = change(&mut bytes);
    if bytes != *before {
        call.keys.update(key, old.as_ref(), &bytes)?;
    }
    Ok(result)
}

pub(super) fn getbit(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let offset = offset(call.bytes()?, 1)?;
    Ok(bit(&bytes_of(call.keys.string(&key)?.as_ref()), offset).into())
}

pub(super) fn setbit(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let offset = offset(call.bytes()?, 1)?;
    let is_set = match integer(call.bytes()?) {
        Some(value @ 0..=1) => value == 1,
        _ => return Err(error("bit is not an integer or out of range")),
    };
    edit(call, &key, offset + 1, |bytes| {
        let was_set = bit(bytes, offset);
        set_bit(bytes, offset, is_set);
        was_set.into()
    })
}

/// Takes `BYTE` or `BIT`, and returns its bits.
fn unit(call: &mut Call) -> Result<usize> {
    match call.option().as_deref() {
        None | Some("byte") => Ok(8),
        Some("bit") => Ok(1),
        Some(_) => Err(SYNTAX),
    }
}

/// Returns the offsets between two indexes, which count from the end if they are negative; `None` if there are none.
fn offsets(bytes: &[u8], start: i64, end: i64, unit: usize) -> Option<RangeInclusive<usize>> {
    let length = bytes.len() * 8 / unit;
    let [start, end] = [start, end].map(|at| if at < 0 { (at + length as i64).max(0) } else { at } as usize);
    let end = end.min(length.checked_sub(1)?);
    (start <= end).then(|| start * unit..=end * unit + unit - 1)
}

pub(super) fn bitcount(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let Some(Item { value, .. }) = call.keys.string(&key)? else { return Ok(Reply::Integer(0)) };
    let (start, end) = match call.args.len() {
        0 => (0, -1),
        2 | 3 => (call.integer()?, call.integer()?),
        _ => return Err(SYNTAX),
    };
    if start < 0 && end < start {
        return Ok(Reply::Integer(0));
    }
    let bytes = value.bytes();
    Ok(offsets(&bytes, start, end, unit(call)?).map_or(0, |offsets| count_ones(&bytes, offsets)).into())
}

fn count_ones(bytes: &[u8], offsets: RangeInclusive<usize>) -> usize {
    let (first, last) = offsets.into_inner();
    let (words, rest) = bytes[first / 8..=last / 8].as_chunks();
    let words = words.iter().map(|word| u64::from_ne_bytes(*word)).chain(rest.iter().map(|byte| u64::from(*byte)));
    let outside = (first / 8 * 8..first).chain(last + 1..(last + 1).next_multiple_of(8));
    words.map(|word| word.count_ones() as usize).sum::<usize>() - outside.filter(|offset| bit(bytes, *offset)).count()
}

pub(super) fn bitpos(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let wants_one = match call.integer()? {
        value @ 0..=1 => value == 1,
        _ => return Err(error("The bit argument must be 1 or 0.")),
    };
    let Some(Item { value, .. }) = call.keys.string(&key)? else { return Ok(Reply::Integer(-i64::from(wants_one))) };
    let start = match call.args.len() {
        0 => 0,
        1..=3 => call.integer()?,
        _ => return Err(SYNTAX),
    };
    let end = call.args.next();
    let unit = unit(call)?;
    let end = end.map(|end| integer(end).ok_or(NOT_AN_INTEGER)).transpose()?;
    let bytes = value.bytes();
    let Some(offsets) = offsets(&bytes, start, end.unwrap_or(-1), unit) else { return Ok(Reply::Integer(-1)) };
    // Without an end, the string counts as padded with zeros.
    let padding = (!wants_one && end.is_none()).then_some(bytes.len() * 8);
    Ok(find(&bytes, &offsets, wants_one).or(padding).map_or(Reply::Integer(-1), Reply::from))
}

fn find(bytes: &[u8], offsets: &RangeInclusive<usize>, wants_one: bool) -> Option<usize> {
    let useless = if wants_one { 0 } else { u8::MAX };
    let indexes = (offsets.start() / 8..=offsets.end() / 8).filter(|index| bytes[*index] != useless);
    let mut candidates = indexes.flat_map(|index| index * 8..index * 8 + 8);
    candidates.find(|offset| offsets.contains(offset) && bit(bytes, *offset) == wants_one)
}

pub(super) fn bitop(call: &mut Call) -> Result<Reply> {
    match call.option().as_deref() {
        Some("and") => combine(call, u8::MAX, |one, other| one & other),
        Some("or") => combine(call, 0, |one, other| one | other),
        Some("xor") => combine(call, 0, |one, other| one ^ other),
        Some("not") if call.args.len() == 2 => combine(call, 0, |_, only| !only),
        Some("not") => Err(error("BITOP NOT must be called with a single source key.")),
        _ => Err(SYNTAX),
    }
}

/// Each byte of the result begins as `neutral`. Shorter strings count as padded with zeros. Only one is in memory at a time.
fn combine(call: &mut Call, neutral: u8, operation: impl Fn(u8, u8) -> u8) -> Result<Reply> {
    let target = call.key()?;
    let mut result = Vec::new();
    for (index, key) in call.all_keys()?.iter().enumerate() {
        let source = call.keys.string(key)?;
        let source = bytes_of(source.as_ref());
        result.resize(result.len().max(source.len()), if index == 0 { neutral } else { 0 });
        call.keys.step(result.len())?;
        let (covered, padded) = result.split_at_mut(source.len());
        covered.iter_mut().zip(&*source).for_each(|(byte, other)| *byte = operation(*byte, *other));
        padded.iter_mut().for_each(|byte| *byte = operation(*byte, 0));
    }
    if result.is_empty() {
        call.keys.delete(&target)?;
    } else {
        call.keys.set(&target, &result, ExpiryChange::UNLIMITED)?;
    }
    Ok(result.len().into())
}
