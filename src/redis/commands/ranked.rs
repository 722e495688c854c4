//! Code shared by the commands of lists and sorted sets: ranks, pops, and range deletes.

use std::ops::Range;
use std::sync::Arc;

use causeway_protocol::types::key_name::name_of;
use causeway_protocol::types::{
    Cause, CollectionType, CompactBytes, Element, Elements, End, KeyspaceError, Limit, READ_BYTES_PER_BYTE, Span,
};
use itertools::Itertools;

use super::Call;
use super::blocking::{self, take_first};
use crate::clients::session::UnfinishedCommand;
use crate::error::{Result, SYNTAX};
use crate::wire::element_list::{Columns, ElementList, Grouping};
use crate::wire::reply::Reply;

/// The approximate bytes that deleting an element adds to an op, in addition to the element's name.
const DELETE_BYTES: usize = 64;
/// The most resets in one op of a range delete. Deleting a member writes one reset for each origin that has incremented its
/// score, and the resets must fit into a push together with the names.
const MAX_RESETS: usize = 300_000;

/// The first and the last rank that a client asks for. Negative ones count from the last element.
#[derive(Clone, Copy)]
pub(super) struct Ranks(pub(super) i64, pub(super) i64);

impl Ranks {
    pub(super) fn take(call: &mut Call) -> Result<Self> {
        Ok(Self(call.integer()?, call.integer()?))
    }

    /// Returns the requested ranks that exist in a collection of this length, counted from the first element.
    pub(super) fn within(self, length: u64) -> Range<u64> {
        let from_first = |rank: i64| i128::from(rank) + if rank < 0 { i128::from(length) } else { 0 };
        let [start, end] = [from_first(self.0), from_first(self.1) + 1].map(|it| it.clamp(0, length.into()) as u64);
        start..end.max(start)
    }
}

/// Returns the elements with these ranks, in ascending order of rank.
pub(super) fn range(
    call: &Call,
    key: &str,
    kind: CollectionType,
    ranks: Range<u64>,
    columns: Columns,
) -> Result<ElementList> {
    call.keys.expect_work(ranks.end - ranks.start)?;
    let (from, elements) = call.keys.ranked(key, kind, ranks)?;
    let mut elements = ElementList::of(call.supervisor, columns, elements)?;
    if from == End::Last {
        elements.reverse();
    }
    Ok(elements)
}

/// Returns the [`Span`] from the first to the last element that has one of these ranks now. Unlike ranks, its bounds stay valid
/// after other writes.
fn span_of(call: &Call, key: &str, kind: CollectionType, ranks: Range<u64>) -> Result<Option<Span>> {
    let Some(last) = ranks.clone().next_back() else { return Ok(None) };
    let at = |rank: u64| call.keys.ranked(key, kind, rank..rank + 1)?.1.next().transpose();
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

pub(super) fn pop(call: &mut Call, key: &str, kind: CollectionType, end: End, count: u64) -> Result<ElementList> {
    let mut popped = ElementList::new(Columns::of(kind, true));
    for _ in 0..count {
        let Some(element) = call.keys.pop(key, kind, end)? else { break };
        popped.push(call.supervisor, &element.name, &element.value)?;
    }
    Ok(popped)
}

/// `BLPOP`, `BRPOP`, `BZPOPMIN` and `BZPOPMAX`.
pub(super) fn pop_or_wait(call: &mut Call, kind: CollectionType, end: End) -> Result<Reply> {
    let keys = call.next_keys(call.args.len() as u64 - 1)?;
    let timeout = blocking::timeout(call.bytes()?)?;
    let reply = take_first(call, &keys, kind, Some(timeout), |call, key| {
        let popped = pop(call, key, kind, end, 1)?;
        let shown = popped.rows().flatten().map(Reply::from);
        Ok(Reply::array([name_of(key)[..].into()].into_iter().chain(shown)))
    });
    Ok(reply?.unwrap_or(Reply::NullArray))
}

/// `LMPOP` and `ZMPOP`; if they wait, `BLMPOP` and `BZMPOP`.
pub(super) fn pop_many(call: &mut Call, kind: CollectionType, waits: bool) -> Result<Reply> {
    let timeout = waits.then(|| call.bytes()).transpose()?;
    let count = call.at_least(1, "numkeys should be greater than 0")?;
    let keys = call.next_keys(count)?;
    let end = take_end(call, kind)?;
    let count = match call.option().as_deref() {
        None => 1,
        Some("count") => call.at_least(1, "count should be greater than 0")?,
        Some(_) => return Err(SYNTAX),
    };
    if call.args.len() > 0 {
        return Err(SYNTAX);
    }
    let reply = take_first(call, &keys, kind, timeout.map(blocking::timeout).transpose()?, |call, key| {
        let grouping = if kind == CollectionType::List { Grouping::Flat } else { Grouping::Nested };
        let popped = pop(call, key, kind, end, count)?.grouped(grouping);
        Ok(Reply::array([name_of(key)[..].into(), popped]))
    });
    Ok(reply?.unwrap_or(Reply::NullArray))
}

/// Describes which elements a command removes. One call removes as many elements as fit one op. If more remain, the call saves its
/// progress in the connection's state, and the command runs again. The methods return how many elements the command has removed so
/// far.
pub(super) struct RangeDelete<'a> {
    pub(super) kind: CollectionType,
    pub(super) from: End,
    pub(super) most: u64,
    /// If set, the command removes only the list elements with this value, as `LREM` does.
    pub(super) value: Option<&'a [u8]>,
    pub(super) cause: Option<Cause>,
}

/// The names of the elements that one op of a range delete deletes.
struct RangeDeleteBatch {
    names: Vec<CompactBytes>,
    is_last: bool,
}

impl RangeDelete<'_> {
    pub(super) fn trim(kind: CollectionType) -> Self {
        Self { kind, from: End::First, most: u64::MAX, value: None, cause: Some(Cause::Trim) }
    }

    pub(super) fn of_span(&self, call: &mut Call, key: &str, span: Span) -> Result<u64> {
        let (spans, earlier) = take_progress(call).unwrap_or_else(|| ([span].into(), 0));
        self.of_spans(call, key, spans, earlier)
    }

    /// Deletes the rank ranges that `ranks` computes from the collection's length. If the delete needs several ops, the first op
    /// converts each rank range to a [`Span`], whose bounds are elements, because writes between the ops would shift the ranks.
    pub(super) fn of_ranks<const N: usize>(
        &self,
        call: &mut Call,
        key: &str,
        ranks: impl FnOnce(u64) -> [Range<u64>; N],
    ) -> Result<u64> {
        if let Some((spans, earlier)) = take_progress(call) {
            return self.of_spans(call, key, spans, earlier);
        }
        let length = call.keys.len(key, self.kind)?;
        let ranks = ranks(length);
        if ranks.contains(&(0..1)) {
            call.keys.expect_trims(key, self.kind, End::First)?;
        } else if length > 0 && ranks.contains(&(length - 1..length)) {
            call.keys.expect_trims(key, self.kind, End::Last)?;
        }
        let walks = ranks.iter().map(|ranks| call.keys.ranked(key, self.kind, ranks.clone()).map(|(_, walk)| walk));
        let batch = self.next_batch(call, key, walks, self.most)?;
        let spans = ranks.into_iter().filter(|_| !batch.is_last).map(|ranks| span_of(call, key, self.kind, ranks));
        let spans = spans.filter_map(Result::transpose).collect::<Result<_>>()?;
        self.remove(call, key, batch, spans, 0)
    }

    fn of_spans(&self, call: &mut Call, key: &str, spans: Arc<[Span]>, earlier: u64) -> Result<u64> {
        let walks = spans.iter().map(|span| match self.value {
            None => call.keys.span(key, span, self.from),
            Some(value) => {
                Ok(Elements::new(call.keys.search(key, self.from, value, u64::MAX).map_ok(|(_, found)| found)))
            }
        });
        let batch = self.next_batch(call, key, walks, self.most - earlier)?;
        self.remove(call, key, batch, spans, earlier)
    }

    fn remove(
        &self,
        call: &mut Call,
        key: &str,
        batch: RangeDeleteBatch,
        spans: Arc<[Span]>,
        earlier: u64,
    ) -> Result<u64> {
        for name in &batch.names {
            call.keys.remove_element_for(self.cause, key, self.kind, name)?;
        }
        let removed = earlier + batch.names.len() as u64;
        call.session.unfinished = (!batch.is_last).then_some(UnfinishedCommand::Delete(spans, removed));
        Ok(removed)
    }

    fn next_batch(
        &self,
        call: &Call,
        key: &str,
        walks: impl Iterator<Item = Result<impl Iterator<Item = Result<Element, KeyspaceError>>, KeyspaceError>>,
        most: u64,
    ) -> Result<RangeDeleteBatch> {
        let mut names = Vec::new();
        let mut bytes = 0;
        let mut read_bytes = 0;
        let mut all_resets = 0;
        for element in walks.flatten_ok() {
            let Element { address, name, value, .. } = element??;
            (bytes, read_bytes) = (bytes + DELETE_BYTES + name.len(), read_bytes + value.len());
            if call.transaction.is_none() {
                all_resets += call.keys.resets_of_delete(key, &address)?;
                let is_full = bytes + read_bytes / READ_BYTES_PER_BYTE > call.server.options.limits.split_bytes()
                    || all_resets > MAX_RESETS;
                if is_full && !names.is_empty() {
                    return Ok(RangeDeleteBatch { names, is_last: false });
                }
            }
            call.keys.check(Limit::OpBytes, bytes)?;
            names.push(name);
            if names.len() as u64 == most {
                break;
            }
        }
        Ok(RangeDeleteBatch { names, is_last: true })
    }
}

fn take_progress(call: &mut Call) -> Option<(Arc<[Span]>, u64)> {
    let UnfinishedCommand::Delete(spans, removed) = call.session.unfinished.take()? else { return None };
    Some((spans, removed))
}
