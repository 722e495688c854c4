//! What the commands of lists and sorted sets share: ranks, pops, and the removal of ranges.

use std::ops::Range;
use std::sync::Arc;

use super::blocking::{self, take_first};
use super::elements::{self, ElementList};
use crate::redis::call::{Call, Unfinished};
use crate::redis::error::{Result, SYNTAX};
use crate::redis::reply::Reply;
use crate::types::key_name::name_of;
use crate::types::{Cause, CollectionType, Element, End, Limit, Span};

/// About what the removal of an element takes in an op, besides its name.
const REMOVAL_BYTES: usize = 64;
/// Reading a value to remove it costs about as much as this fraction of its size in the op.
const READ_BYTES_PER_BYTE: usize = 8;

/// The first and the last rank that a client asks for. Negative ones count from the last element.
#[derive(Clone, Copy)]
pub(super) struct Ranks(pub(super) i64, pub(super) i64);

impl Ranks {
    pub(super) fn take(call: &mut Call) -> Result<Self> {
        Ok(Self(call.integer()?, call.integer()?))
    }

    /// Returns those that a collection of this length has.
    pub(super) fn within(self, length: u64) -> Range<u64> {
        let from_first = |rank: i64| i128::from(rank) + if rank < 0 { i128::from(length) } else { 0 };
        let [start, end] = [from_first(self.0), from_first(self.1) + 1].map(|it| it.clamp(0, length.into()) as u64);
        start..end.max(start)
    }
}

/// Returns the elements with these ranks, the first one first.
pub(super) fn ranked(call: &Call, key: &str, kind: CollectionType, ranks: Range<u64>) -> Result<Vec<Element>> {
    let (from, elements) = call.keys.ranked(key, kind, ranks)?;
    let mut elements = ElementList::of(call, elements)?;
    if from == End::Last {
        elements.reverse();
    }
    Ok(elements)
}

/// Returns the span of the elements that have these ranks now.
pub(super) fn span_of(call: &Call, key: &str, kind: CollectionType, ranks: Range<u64>) -> Result<Option<Span>> {
    let Some(last) = ranks.clone().next_back() else { return Ok(None) };
    let at = |rank: u64| ranked(call, key, kind, rank..rank + 1).map(|mut found| found.pop());
    let first = at(ranks.start)?;
    let last = if last == ranks.start { first.clone() } else { at(last)? };
    Ok(first
        .zip(last)
        .map(|(first, last)| Span::all(kind).ending_with(End::First, &first).ending_with(End::Last, &last)))
}

/// Takes `LEFT` or `RIGHT` for a list, and `MIN` or `MAX` for a sorted set.
pub(super) fn take_end(call: &mut Call, kind: CollectionType) -> Result<End> {
    match (kind, call.option().as_deref()) {
        (CollectionType::List, Some("left")) | (CollectionType::SortedSet, Some("min")) => Ok(End::First),
        (CollectionType::List, Some("right")) | (CollectionType::SortedSet, Some("max")) => Ok(End::Last),
        _ => Err(SYNTAX),
    }
}

pub(super) fn pop(call: &mut Call, key: &str, kind: CollectionType, end: End, count: u64) -> Result<Vec<Element>> {
    let mut popped = ElementList::new(call);
    for _ in 0..count {
        let Some(element) = call.keys.pop(key, kind, end)? else { break };
        popped.push(element)?;
    }
    Ok(popped.elements)
}

/// `BLPOP`, `BRPOP`, `BZPOPMIN` and `BZPOPMAX`.
pub(super) fn pop_or_wait(call: &mut Call, kind: CollectionType, end: End) -> Result<Reply> {
    let keys = call.next_keys(call.args.len() as u64 - 1)?;
    let timeout = blocking::timeout(call.bytes()?)?;
    let reply = take_first(call, &keys, kind, Some(timeout), |call, key| {
        let parts = pop(call, key, kind, end, 1)?.into_iter().flat_map(elements::pair);
        let shown = parts.skip(usize::from(kind == CollectionType::List));
        Ok(Reply::array([name_of(key)[..].into()].into_iter().chain(shown)))
    });
    Ok(reply?.unwrap_or(Reply::NullArray))
}

/// `LMPOP` and `ZMPOP`; if they wait, `BLMPOP` and `BZMPOP`.
pub(super) fn pop_many(call: &mut Call, kind: CollectionType, waits: bool) -> Result<Reply> {
    let timeout = waits.then(|| call.bytes()).transpose()?;
    let count = call.at_least(1, "numkeys should be greater than 0")?;
    let (keys, end) = (call.next_keys(count)?, take_end(call, kind)?);
    let count = match call.option().as_deref() {
        None => 1,
        Some("count") => call.at_least(1, "count should be greater than 0")?,
        Some(_) => return Err(SYNTAX),
    };
    if call.args.len() > 0 {
        return Err(SYNTAX);
    }
    let reply = take_first(call, &keys, kind, timeout.map(blocking::timeout).transpose()?, |call, key| {
        let shown = |element: Element| match kind {
            CollectionType::List => element.value.into(),
            _ => Reply::array(elements::pair(element)),
        };
        let popped = Reply::array(pop(call, key, kind, end, count)?.into_iter().map(shown));
        Ok(Reply::array([name_of(key)[..].into(), popped]))
    });
    Ok(reply?.unwrap_or(Reply::NullArray))
}

/// Which elements of its spans a removal takes.
pub(super) struct Removal<'a> {
    pub(super) from: End,
    pub(super) most: u64,
    /// `None` takes every value.
    pub(super) value: Option<&'a [u8]>,
    pub(super) cause: Option<Cause>,
}

impl Removal<'_> {
    pub(super) const TRIM: Self = Self { from: End::First, most: u64::MAX, value: None, cause: Some(Cause::Trim) };

    /// Removes as many elements as suit one op, and returns how many the command has removed. If more remain, it notes that in
    /// the session, and is called again. `find` returns the spans in the first call, so later writes don't shift them.
    pub(super) fn run(&self, call: &mut Call, key: &str, find: impl FnOnce(&Call) -> Result<Vec<Span>>) -> Result<u64> {
        let (spans, earlier) = match call.session.unfinished.take() {
            Some(Unfinished::Removal(spans, removed)) => (spans, removed),
            _ => (find(call)?.into(), 0),
        };
        let Some(kind) = spans.first().map(Span::kind) else { return Ok(0) };
        let (names, is_complete) = self.next_names(call, key, &spans, self.most - earlier)?;
        for name in &names {
            call.keys.remove_element_for(self.cause, key, kind, name)?;
        }
        let removed = earlier + names.len() as u64;
        call.session.unfinished = (!is_complete).then_some(Unfinished::Removal(spans, removed));
        Ok(removed)
    }

    /// Returns the names for the next op, and whether they are the last.
    fn next_names(&self, call: &Call, key: &str, spans: &[Span], most: u64) -> Result<(Vec<Arc<[u8]>>, bool)> {
        let (mut names, mut bytes, mut read_bytes) = (Vec::new(), 0, 0);
        for span in spans {
            for element in call.keys.span(key, span, self.from)? {
                call.check_duration()?;
                let Element { name, value, .. } = element?;
                if self.value.is_some_and(|wanted| *wanted != *value) {
                    continue;
                }
                (bytes, read_bytes) = (bytes + REMOVAL_BYTES + name.len(), read_bytes + value.len());
                let is_full = bytes + read_bytes / READ_BYTES_PER_BYTE > call.keys.limits().op_bytes / 2;
                if is_full && !names.is_empty() && call.transaction.is_none() {
                    return Ok((names, false));
                }
                call.keys.check(Limit::OpBytes, bytes)?;
                names.push(name);
                if names.len() as u64 == most {
                    return Ok((names, true));
                }
            }
        }
        Ok((names, true))
    }
}
