//! The bits of a string. Bit 0 is the highest bit of the first byte. Each write stores the whole string.

use std::ops::RangeInclusive;

use causeway_protocol::types::{ExpiryChange, Limit, StringReader};

use super::Call;
use super::strings::bytes_of;
use crate::error::{CommandError, NOT_AN_INTEGER, Result, SYNTAX, error};
use crate::wire::numbers::integer;
use crate::wire::reply::Reply;

/// The number of bits in Redis' largest string. An offset that is within this range but exceeds the node's own size limit fails
/// with a different error.
const MAX_BITS: usize = 1 << 32;
const BAD_OFFSET: CommandError = error("bit offset is not an integer or out of range");

/// Parses an offset that is given in units of `unit` bits, and returns it in bits.
pub(super) fn offset(text: &[u8], unit: usize) -> Result<usize> {
    let count = integer(text).and_then(|count| usize::try_from(count).ok());
    count.and_then(|count| count.checked_mul(unit)).filter(|offset| *offset < MAX_BITS).ok_or(BAD_OFFSET)
}

/// Returns the bit at an offset. Bits beyond the end are 0.
pub(super) fn bit(bytes: &[u8], offset: usize) -> bool {
    bytes.get(offset / 8).is_some_and(|byte| byte & (0x80 >> (offset % 8)) != 0)
}

pub(super) fn set_bit(bytes: &mut [u8], offset: usize, is_set: bool) {
    if bit(bytes, offset) != is_set {
        bytes[offset / 8] ^= 0x80 >> (offset % 8);
    }
}

/// Pads a key's string to at least `bits` bits, and lets `change` modify it. Writes the string only if it has changed.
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
    let Some(mut string) = call.keys.string_reader(&key)? else { return Ok(false.into()) };
    Ok(bit(string.read(offset / 8..offset / 8 + 1)?, offset % 8).into())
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

fn index(word: Option<&[u8]>, default: i64) -> Result<i64> {
    word.map_or(Some(default), integer).ok_or(NOT_AN_INTEGER)
}

/// Returns the size in bits of the unit `BYTE` or `BIT`.
fn unit(word: Option<&[u8]>) -> Result<usize> {
    match word.map(<[u8]>::to_ascii_lowercase).as_deref() {
        None | Some(b"byte") => Ok(8),
        Some(b"bit") => Ok(1),
        Some(_) => Err(SYNTAX),
    }
}

/// Converts the inclusive range from `start` to `end`, given in units of `unit` bits, to bit offsets in the string. A negative
/// index counts from the end. Returns `None` if the range is empty.
fn offsets(string: &StringReader, start: i64, end: i64, unit: usize) -> Option<RangeInclusive<usize>> {
    let length = string.length() * 8 / unit;
    let [start, end] = [start, end].map(|at| if at < 0 { (at + length as i64).max(0) } else { at } as usize);
    let end = end.min(length.checked_sub(1)?);
    (start <= end).then(|| start * unit..=end * unit + unit - 1)
}

pub(super) fn bitcount(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let Some(mut string) = call.keys.string_reader(&key)? else { return Ok(Reply::Integer(0)) };
    let mut args = call.args.clone();
    let (start, end) = match args.len() {
        0 => (0, -1),
        2 | 3 => (index(args.next(), 0)?, index(args.next(), -1)?),
        _ => return Err(SYNTAX),
    };
    if start < 0 && end < start {
        return Ok(Reply::Integer(0));
    }
    let Some(offsets) = offsets(&string, start, end, unit(args.next())?) else { return Ok(Reply::Integer(0)) };
    let (first, last) = offsets.into_inner();
    let bytes = string.read(first / 8..last / 8 + 1)?;
    Ok(count_ones(bytes, first % 8, last - first / 8 * 8).into())
}

/// Counts the set bits, from the bit offset `first` in the first byte to the bit offset `last` in the last byte.
fn count_ones(bytes: &[u8], first: usize, last: usize) -> usize {
    let (words, rest) = bytes.as_chunks();
    let words = words.iter().map(|word| u64::from_ne_bytes(*word)).chain(rest.iter().map(|byte| u64::from(*byte)));
    let outside = (0..first).chain(last + 1..bytes.len() * 8);
    words.map(|word| word.count_ones() as usize).sum::<usize>() - outside.filter(|offset| bit(bytes, *offset)).count()
}

pub(super) fn bitpos(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let wants_one = match call.integer()? {
        value @ 0..=1 => value == 1,
        _ => return Err(error("The bit argument must be 1 or 0.")),
    };
    let Some(mut string) = call.keys.string_reader(&key)? else { return Ok(Reply::Integer(-i64::from(wants_one))) };
    let mut args = call.args.clone();
    if args.len() > 3 {
        return Err(SYNTAX);
    }
    let start = index(args.next(), 0)?;
    let end = args.next();
    let unit = unit(args.next())?;
    let Some(offsets) = offsets(&string, start, index(end, -1)?, unit) else { return Ok(Reply::Integer(-1)) };
    // If the client searches for a 0 and gives no end of the range, the string counts as padded with zeros, as in Redis.
    let padding = (!wants_one && end.is_none()).then_some(string.length() * 8);
    Ok(find(&mut string, &offsets, wants_one)?.or(padding).map_or(Reply::Integer(-1), Reply::from))
}

/// Reads the string piece by piece, because the bit often comes early.
fn find(string: &mut StringReader, offsets: &RangeInclusive<usize>, wants_one: bool) -> Result<Option<usize>> {
    const PIECE_BYTES: usize = 4 << 10;
    let useless = if wants_one { 0 } else { u8::MAX };
    let end = offsets.end() / 8 + 1;
    for start in (offsets.start() / 8..end).step_by(PIECE_BYTES) {
        let piece = string.read(start..end.min(start + PIECE_BYTES))?;
        let indexes = (0..piece.len()).filter(|index| piece[*index] != useless);
        let inside = indexes.flat_map(|index| index * 8..index * 8 + 8).filter(|at| bit(piece, *at) == wants_one);
        if let Some(found) = inside.map(|at| start * 8 + at).find(|offset| offsets.contains(offset)) {
            return Ok(Some(found));
        }
    }
    Ok(None)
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

/// Combines the source strings of `BITOP` byte by byte. Each byte of the result begins as `neutral`. Shorter strings count as padded
/// with zeros. Only one source string is in memory at a time.
fn combine(call: &mut Call, neutral: u8, operation: impl Fn(u8, u8) -> u8) -> Result<Reply> {
    let target = call.key()?;
    let mut result = Vec::new();
    for (index, key) in call.all_keys()?.iter().enumerate() {
        let source = call.keys.string(key)?;
        let source = bytes_of(source.as_ref());
        result.resize(result.len().max(source.len()), if index == 0 { neutral } else { 0 });
        call.keys.count_read(result.len())?;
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
