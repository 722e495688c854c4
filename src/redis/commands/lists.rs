//! Lists.

use std::borrow::Cow;

use causeway_protocol::types::CollectionType::List;
use causeway_protocol::types::{Element, End, Span};

use super::Call;
use super::blocking::{self, take_first};
use super::ranked::{self, RangeDelete, Ranks, take_end};
use crate::error::{NO_SUCH_KEY, Result, SYNTAX, error, wrong_arity};
use crate::wire::element_list::{Columns, ELEMENT_BYTES, Grouping};
use crate::wire::reply::{OK, Reply};

const ZERO_RANK: &str = "RANK can't be zero: use 1 to start from the first match, 2 from the second ... \
                         or use negative to start from the end of the list";

fn length(call: &Call, key: &str) -> Result<Reply> {
    Ok(call.keys.len(key, List)?.cast_signed().into())
}

/// Returns the end of the list at which a search starts: the last element for a negative count, and else the first.
fn end_of_sign(count: i64) -> End {
    if count < 0 { End::Last } else { End::First }
}

pub(super) fn push(call: &mut Call, end: End, creates: bool) -> Result<Reply> {
    let key = call.key()?;
    if creates || call.keys.collection(&key, List)?.is_some() {
        call.keys.push_all(&key, end, call.args.clone())?;
    }
    length(call, &key)
}

pub(super) fn pop(call: &mut Call, end: End) -> Result<Reply> {
    let key = call.key()?;
    match if call.args.len() > 1 { Err(wrong_arity(call.spec.name)) } else { call.pop_count() }? {
        None => Ok(call.keys.pop(&key, List, end)?.map(|element| element.value).into()),
        Some(_) if call.keys.collection(&key, List)?.is_none() => Ok(Reply::NullArray),
        Some(count) => Ok(ranked::pop(call, &key, List, end, count)?.grouped(Grouping::Flat)),
    }
}

/// `LMOVE` and `BLMOVE`; with fixed ends, `RPOPLPUSH` and `BRPOPLPUSH`.
pub(super) fn move_one(call: &mut Call, ends: Option<[End; 2]>, waits: bool) -> Result<Reply> {
    let from = call.key()?;
    let to = call.key()?;
    let [taken_at, put_at] = match ends {
        Some(ends) => ends,
        None => [take_end(call, List)?, take_end(call, List)?],
    };
    let timeout = waits.then(|| blocking::timeout(call.bytes()?)).transpose()?;
    let reply = take_first(call, &[Cow::Borrowed(&*from)], List, timeout, |call, from| {
        // Rotating a list of one element changes nothing. Don't pop and push, because the pop would delete the key and its expiry.
        if call.keys.len(&to, List)? == 1 && from == to {
            return Ok(at(call, from, 0)?.map(|element| element.value).into());
        }
        let value = call.keys.pop(from, List, taken_at)?.map(|element| element.value);
        value.iter().try_for_each(|value| call.keys.push(&to, put_at, value))?;
        Ok(value.into())
    });
    Ok(reply?.unwrap_or(Reply::Null))
}

fn at(call: &Call, key: &str, index: i64) -> Result<Option<Element>> {
    Ok(call.keys.ranked(key, List, Ranks(index, index).within(call.keys.len(key, List)?))?.1.next().transpose()?)
}

pub(super) fn lindex(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    if call.keys.collection(&key, List)?.is_none() {
        return Ok(Reply::Null);
    }
    let index = call.integer()?;
    Ok(at(call, &key, index)?.map(|element| element.value).into())
}

pub(super) fn lset(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    call.keys.collection(&key, List)?.ok_or(NO_SUCH_KEY)?;
    let index = call.integer()?;
    let value = call.bytes()?;
    let element = at(call, &key, index)?.ok_or(error("index out of range"))?;
    call.keys.put_element(&key, List, &element.name, value)?;
    Ok(OK)
}

pub(super) fn lrange(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let ranks = Ranks::take(call)?;
    Ok(ranked::range(call, &key, List, ranks.within(call.keys.len(&key, List)?), Columns::Values)?
        .grouped(Grouping::Flat))
}

pub(super) fn linsert(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let side = match call.option().as_deref() {
        Some("before") => End::First,
        Some("after") => End::Last,
        _ => return Err(SYNTAX),
    };
    let wanted = call.bytes()?;
    let value = call.bytes()?;
    if call.keys.collection(&key, List)?.is_none() {
        return Ok(Reply::Integer(0));
    }
    let Some((_, pivot)) = call.keys.search(&key, End::First, wanted, u64::MAX).next().transpose()? else {
        return Ok(Reply::Integer(-1));
    };
    call.keys.insert(&key, &pivot, side, value)?;
    length(call, &key)
}

pub(super) fn lpos(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let wanted = call.bytes()?;
    let mut rank = 1;
    let mut count = None;
    let mut searched = 0;
    while let Some(option) = call.option() {
        match &option[..] {
            "rank" => {
                rank = Some(call.integer_between(-i64::MAX, i64::MAX)?).filter(|it| *it != 0).ok_or(error(ZERO_RANK))?
            }
            "count" => count = Some(call.at_least(0, "COUNT can't be negative")?),
            "maxlen" => searched = call.at_least(0, "MAXLEN can't be negative")?,
            _ => return Err(SYNTAX),
        }
    }
    let or_all = |count: u64| if count == 0 { usize::MAX } else { count as usize };
    let from = end_of_sign(rank);
    let length = call.keys.len(&key, List)?;
    let mut indexes = Vec::new();
    for (nth, found) in (1..).zip(call.keys.search(&key, from, wanted, or_all(searched) as u64)) {
        let (distance, _) = found?;
        call.supervisor.check_reply(indexes.len() * ELEMENT_BYTES)?;
        let index = if from == End::First { distance } else { length.saturating_sub(distance + 1) };
        indexes.extend((nth >= rank.unsigned_abs()).then_some(index.cast_signed()));
        if indexes.len() == count.map_or(1, or_all) {
            break;
        }
    }
    Ok(if count.is_some() { Reply::array(indexes) } else { indexes.pop().into() })
}

pub(super) fn lrem(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let count = call.integer()?;
    let value = call.bytes()?;
    let most = if count == 0 { u64::MAX } else { count.unsigned_abs() };
    let delete = RangeDelete { kind: List, from: end_of_sign(count), most, value: Some(value), cause: None };
    Ok(delete.of_span(call, &key, Span::all(List))?.cast_signed().into())
}

pub(super) fn ltrim(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let ranks = Ranks::take(call)?;
    if call.session.unfinished.is_none() {
        let kept = ranks.within(call.keys.len(&key, List)?);
        if call.keys.trim_in_bulk(&key, List, kept)? {
            return Ok(OK);
        }
    }
    let outside = |length| {
        let kept = ranks.within(length);
        [0..kept.start, kept.end..length]
    };
    RangeDelete::trim(List).of_ranks(call, &key, outside).map(|_| OK)
}
