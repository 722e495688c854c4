//! Sorted sets. Their unions, intersections and differences are in [`combinations`](super::combinations).

use std::ops::Bound;

use causeway_net::security::auth::Scope;
use causeway_protocol::types::CollectionType::SortedSet;
use causeway_protocol::types::{End, Score, Span};

use super::ranked::{self, RangeDelete, Ranks};
use super::{Call, elements};
use crate::error::{NOT_A_FLOAT, NOT_AN_INTEGER, Result, SYNTAX, error, wrong_arity};
use crate::wire::element_list::{Columns, ElementList, Grouping};
use crate::wire::numbers::{double, integer, lenient_double};
use crate::wire::reply::Reply;

#[derive(Default)]
pub(super) struct AddFlags {
    pub(super) only_new: bool,
    pub(super) only_existing: bool,
    only_greater: bool,
    only_less: bool,
    pub(super) counts_changed: bool,
    increments: bool,
}

impl AddFlags {
    fn take(call: &mut Call, increments: bool) -> Result<Self> {
        let mut flags = Self { increments, ..Self::default() };
        while let Some(word) = call.args.clone().next().filter(|word| word.first().is_some_and(u8::is_ascii_alphabetic))
        {
            *match &word.to_ascii_lowercase()[..] {
                b"nx" => &mut flags.only_new,
                b"xx" => &mut flags.only_existing,
                b"gt" => &mut flags.only_greater,
                b"lt" => &mut flags.only_less,
                b"ch" => &mut flags.counts_changed,
                b"incr" => &mut flags.increments,
                _ => break,
            } = true;
            call.args.next();
        }
        let conditions = [flags.only_new, flags.only_greater, flags.only_less];
        match call.args.len() {
            words if words == 0 || words % 2 == 1 => Err(SYNTAX),
            _ if flags.only_new && flags.only_existing => {
                Err(error("XX and NX options at the same time are not compatible"))
            }
            _ if conditions.into_iter().filter(|is_set| *is_set).count() > 1 => {
                Err(error("GT, LT, and/or NX options at the same time are not compatible"))
            }
            3.. if flags.increments => Err(error("INCR option supports a single increment-element pair")),
            _ => Ok(flags),
        }
    }

    /// Returns the member's new score; `None` if `NX`, `XX`, `GT` or `LT` forbids the write.
    fn new_score(&self, old: Option<Score>, number: f64) -> Result<Option<Score>> {
        if if old.is_some() { self.only_new } else { self.only_existing } {
            return Ok(None);
        }
        let sum = number + old.filter(|_| self.increments).map_or(0.0, Score::get);
        let new = Score::new(sum).ok_or(error("resulting score is not a number (NaN)"))?;
        let is_refused = old.is_some_and(|old| (self.only_greater && new <= old) || (self.only_less && new >= old));
        Ok((!is_refused).then_some(new))
    }

    fn needs_old_score(&self) -> bool {
        self.only_new || self.only_existing || self.only_greater || self.only_less || self.counts_changed
    }
}

/// `ZADD`, or `ZINCRBY` if `increments` is set.
pub(super) fn add(call: &mut Call, increments: bool) -> Result<Reply> {
    let key = call.key()?;
    let flags = AddFlags::take(call, increments)?;
    let numbers = call.pairs()?.map(|(number, _)| double(number).ok_or(NOT_A_FLOAT)).collect::<Result<Vec<_>>>()?;
    let members = call.pairs()?.map(|(_, member)| member);
    put(call, &key, &flags, numbers.into_iter().zip(members))
}

/// Writes scores and members as `ZADD` does, and returns its reply.
pub(super) fn put<'m>(
    call: &mut Call,
    key: &str,
    flags: &AddFlags,
    members: impl Iterator<Item = (f64, &'m [u8])>,
) -> Result<Reply> {
    if flags.increments {
        call.require(Scope::Read)?;
    }
    let mut counted = 0_usize;
    for (number, member) in members {
        let old = if flags.increments || flags.needs_old_score() { call.keys.score(key, member)? } else { None };
        let new = flags.new_score(old, number)?;
        if flags.increments {
            new.into_iter().try_for_each(|sum| call.keys.raise_score(key, member, sum))?;
            // For a new member, Redis replies with the increment itself, even if that is -0.
            return Ok(new.map(|sum| Reply::Double(if old.is_some() { sum.get() } else { number })).into());
        }
        if let Some(score) = new {
            counted += usize::from(call.keys.put_score(key, member, score)? || (flags.counts_changed && new != old));
        }
    }
    Ok(counted.into())
}

pub(super) fn zscore(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let member = call.bytes()?;
    Ok(call.keys.score(&key, member)?.into())
}

pub(super) fn zmscore(call: &mut Call) -> Result<Reply> {
    elements::look_up(call, SortedSet, |value| value.as_deref().and_then(Score::from_bytes).into())
}

pub(super) fn rank(call: &mut Call, from: End) -> Result<Reply> {
    let key = call.key()?;
    let member = call.bytes()?;
    let with_score = match (call.option().as_deref(), call.args.len()) {
        (_, 1..) => return Err(wrong_arity(call.spec.name)),
        (Some("withscore"), _) => true,
        (Some(_), _) => return Err(SYNTAX),
        (None, _) => false,
    };
    let Some(rank) = call.keys.rank(&key, SortedSet, member)? else {
        return Ok(if with_score { Reply::NullArray } else { Reply::Null });
    };
    let last = call.keys.len(&key, SortedSet)?.saturating_sub(1);
    let rank = Reply::from(if from == End::First { rank } else { last.saturating_sub(rank) }.cast_signed());
    Ok(if with_score { Reply::array([rank, call.keys.score(&key, member)?.into()]) } else { rank })
}

pub(super) fn pop(call: &mut Call, end: End) -> Result<Reply> {
    let key = call.key()?;
    let count = if call.args.len() > 1 { Err(SYNTAX) } else { call.pop_count() }?;
    call.keys.collection(&key, SortedSet)?;
    let popped = ranked::pop(call, &key, SortedSet, end, count.unwrap_or(1))?;
    Ok(if count.is_some() { popped.listed(call.session.resp) } else { popped.grouped(Grouping::Flat) })
}

/// Whether the bounds of a range are ranks, scores or names.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum RangeBy {
    Rank,
    Score,
    Name,
}

/// Parses the bounds of a range by score or by name.
fn span(by: RangeBy, min: &[u8], max: &[u8]) -> Result<Span> {
    if by == RangeBy::Score {
        let bound = |text: &[u8], widest: f64| {
            let number = text.strip_prefix(b"(").unwrap_or(text);
            let score = lenient_double(number).and_then(Score::new).ok_or(error("min or max is not a float"))?;
            Result::<_>::Ok(match number.len() < text.len() {
                true => Bound::Excluded(score),
                false if score.get() == widest => Bound::Unbounded,
                false => Bound::Included(score),
            })
        };
        return Ok(Span::of_scores(bound(min, f64::NEG_INFINITY)?, bound(max, f64::INFINITY)?));
    }
    let [start, end] = [min, max].map(|text| match text {
        b"-" | b"+" => Ok(Bound::Unbounded),
        [b'[', name @ ..] => Ok(Bound::Included(name)),
        [b'(', name @ ..] => Ok(Bound::Excluded(name)),
        _ => Err(error("min or max not valid string range item")),
    });
    let start = start?;
    let end = end?;
    Ok(Span::of_names(start, if min == b"+" || max == b"-" { Bound::Excluded(b"") } else { end }))
}

/// `ZCOUNT` and `ZLEXCOUNT`.
pub(super) fn count(call: &mut Call, by: RangeBy) -> Result<Reply> {
    let key = call.key()?;
    let span = span(by, call.bytes()?, call.bytes()?)?;
    Ok(call.keys.count(&key, &span)?.cast_signed().into())
}

/// `ZREMRANGEBYRANK`, `ZREMRANGEBYSCORE` and `ZREMRANGEBYLEX`.
pub(super) fn remove_range(call: &mut Call, by: RangeBy) -> Result<Reply> {
    let key = call.key()?;
    let removed = if by == RangeBy::Rank {
        let ranks = Ranks::take(call)?;
        RangeDelete::trim(SortedSet).of_ranks(call, &key, |length| [ranks.within(length)])
    } else {
        let span = span(by, call.bytes()?, call.bytes()?)?;
        if by == RangeBy::Score {
            // Read ahead at the low end: nearly always, the scores are timestamps, and the client removes the oldest members.
            call.keys.expect_trims(&key, SortedSet, End::First)?;
        }
        RangeDelete::trim(SortedSet).of_span(call, &key, span)
    };
    Ok(removed?.cast_signed().into())
}

/// Parses the key, the bounds and the options of a range command, and returns the members in that range. `fixed` has the options
/// that the command's name implies, such as `BYSCORE` and `REV` for `ZREVRANGEBYSCORE`.
fn take_range(call: &mut Call, fixed: Option<(RangeBy, End)>, stores: bool) -> Result<ElementList> {
    let key = call.key()?;
    let start = call.bytes()?;
    let stop = call.bytes()?;
    let (mut by, mut from) = fixed.unzip();
    let mut with_scores = false;
    let mut offset = 0;
    let mut limit = -1;
    while let Some(option) = call.option() {
        match &option[..] {
            "withscores" if !stores => with_scores = true,
            "limit" if call.args.len() >= 2 => (offset, limit) = (call.integer()?, call.integer()?),
            "rev" if from.is_none() => from = Some(End::Last),
            "byscore" if by.is_none() => by = Some(RangeBy::Score),
            "bylex" if by.is_none() => by = Some(RangeBy::Name),
            _ => return Err(SYNTAX),
        }
    }
    let by = by.unwrap_or(RangeBy::Rank);
    let from = from.unwrap_or(End::First);
    let columns = Columns::of(SortedSet, with_scores || stores);
    let members = match by {
        RangeBy::Rank if limit != -1 => {
            return Err(error("syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"));
        }
        RangeBy::Name if with_scores => {
            return Err(error("syntax error, WITHSCORES not supported in combination with BYLEX"));
        }
        RangeBy::Rank => {
            let (start, stop) = integer(start).zip(integer(stop)).ok_or(NOT_AN_INTEGER)?;
            by_rank(call, &key, Ranks(start, stop), from, columns)?
        }
        _ => {
            let span = if from == End::First { span(by, start, stop) } else { span(by, stop, start) }?;
            let members = call.keys.span_after(&key, &span, from, u64::try_from(offset).unwrap_or(0))?;
            let limit = if offset < 0 { 0 } else { usize::try_from(limit).unwrap_or(usize::MAX) };
            ElementList::of(call.supervisor, columns, members.at_most(limit))?
        }
    };
    Ok(members)
}

fn by_rank(call: &Call, key: &str, ranks: Ranks, from: End, columns: Columns) -> Result<ElementList> {
    let length = call.keys.len(key, SortedSet)?;
    let ranks = ranks.within(length);
    if from == End::First {
        return ranked::range(call, key, SortedSet, ranks, columns);
    }
    let mut members = ranked::range(call, key, SortedSet, length - ranks.end..length - ranks.start, columns)?;
    members.reverse();
    Ok(members)
}

/// `ZRANGE` and its older forms.
pub(super) fn range(call: &mut Call, fixed: Option<(RangeBy, End)>) -> Result<Reply> {
    Ok(take_range(call, fixed, false)?.listed(call.session.resp))
}

pub(super) fn zrangestore(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let members = take_range(call, None, true)?;
    elements::store(call, &key, SortedSet, &members)
}
