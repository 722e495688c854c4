//! Reading lists and sorted sets in order: by value, by rank, and from their ends.
//!
//! No record stores the rank of its element, because any peer may insert before it. [`ranks`](super::ranks) computes the rank from
//! local block counts.

use std::iter;
use std::ops::{Bound, Range};

use super::keyspace::Keyspace;
use super::limits::Result;
use super::ties::{MAX_TIE_BYTES, MAX_TIES, TieOrder};
use super::walk::Elements;
use crate::types::record::CollectionType::{self, SortedSet};
use crate::types::record::{End, Name, NameRange, Score};
use crate::types::view::Element;

/// Up to this number of elements, a walk is quicker than a search in the block counts.
const SHORT_WALK: u64 = 32;

/// Consecutive elements of a list or a sorted set. The bounds are *sort keys*: the score and then the name in a span by score,
/// and otherwise only the name.
#[derive(Clone, Debug)]
pub struct Span {
    kind: CollectionType,
    is_by_score: bool,
    start: Vec<u8>,
    /// The first sort key after the span.
    end: Option<Vec<u8>>,
}

fn successor(bytes: &[u8]) -> Vec<u8> {
    [bytes, &[0]].concat()
}

impl Span {
    pub fn all(kind: CollectionType) -> Self {
        Self { kind, is_by_score: kind == SortedSet, start: Vec::new(), end: None }
    }

    /// Returns the span of all elements whose sort keys are less than `position`.
    pub(super) fn before(kind: CollectionType, position: &[u8]) -> Self {
        Self { end: Some(position.into()), ..Self::all(kind) }
    }

    pub fn of_scores(min: Bound<Score>, max: Bound<Score>) -> Self {
        let start = match min {
            Bound::Included(min) => min.to_bytes().into(),
            Bound::Excluded(min) => min.after().into(),
            Bound::Unbounded => Vec::new(),
        };
        let end = match max {
            Bound::Included(max) => Some(max.after().into()),
            Bound::Excluded(max) => Some(max.to_bytes().into()),
            Bound::Unbounded => None,
        };
        Self { start, end, ..Self::all(SortedSet) }
    }

    /// Returns the members of a sorted set between two names, in the order of the names.
    pub fn of_names(min: Bound<&[u8]>, max: Bound<&[u8]>) -> Self {
        let start = match min {
            Bound::Included(min) => min.into(),
            Bound::Excluded(min) => successor(min),
            Bound::Unbounded => Vec::new(),
        };
        let end = match max {
            Bound::Included(max) => Some(successor(max)),
            Bound::Excluded(max) => Some(max.into()),
            Bound::Unbounded => None,
        };
        Self { kind: SortedSet, is_by_score: false, start, end }
    }

    fn is_all(&self) -> bool {
        self.start.is_empty() && self.end.is_none()
    }

    /// Returns the span with one end moved to `element`, which it includes.
    pub fn ending_with(self, end: End, element: &Element) -> Self {
        let key = self.sort_key(element);
        match end {
            End::First => Self { start: key, ..self },
            End::Last => Self { end: Some(successor(&key)), ..self },
        }
    }

    /// Returns a range that includes all addresses of the span, and whether it includes nothing else. If a bound is a name that is
    /// too long for an address, the range may also include elements outside the span.
    fn addresses(&self) -> (NameRange, bool) {
        let whole = if self.is_by_score { NameRange::in_order(self.kind) } else { NameRange::of(self.kind) };
        whole.between(&self.start, self.end.as_deref())
    }

    fn sort_key(&self, element: &Element) -> Vec<u8> {
        [if self.is_by_score { &element.value[..] } else { &[] }, &element.name].concat()
    }

    fn contains(&self, element: &Element) -> bool {
        let key = self.sort_key(element);
        self.start <= key && self.end.as_ref().is_none_or(|end| key < *end)
    }
}

/// Returns the address range of a member with a long name and of its [ties](super::ties): the members with the same score whose
/// long names have the same prefix.
fn ties_of(member: &Element) -> NameRange {
    let all = Span::all(SortedSet);
    let (mut range, _) = all.ending_with(End::First, member).ending_with(End::Last, member).addresses();
    // The range begins at the prefix that the long names share. Exclude a member whose whole name is that prefix: its name fits
    // into its address, so it is already in the right order.
    if let Bound::Included(beginning) = range.start {
        range.start = Bound::Excluded(beginning);
    }
    range
}

/// Skips `count` elements. Unlike [`Iterator::skip`], this returns the error of a skipped element.
fn skip(mut elements: Elements<'_>, count: u64) -> Result<Elements<'_>> {
    for element in elements.by_ref().take(count as usize) {
        element?;
    }
    Ok(elements)
}

impl Keyspace<'_> {
    /// Iterates over a range in the order that clients see. To do so, it sorts each run of [ties](super::ties): elements whose long
    /// names share a prefix. The store orders these by a hash, and not by name.
    ///
    /// The range may begin in the middle of such a run only if that run is too large to be sorted. `unsorted` must then be an
    /// element of the run.
    fn in_order(
        &self,
        key: &str,
        kind: CollectionType,
        range: &NameRange,
        unsorted: Option<Element>,
    ) -> Result<Elements<'_>> {
        let elements = self.elements(key, kind, range)?;
        let order = TieOrder { is_by_score: range.is_by_score(), is_reverse: range.is_reverse };
        Ok(if kind == SortedSet { elements.with_sorted_ties(order, unsorted) } else { elements })
    }

    /// Iterates over the elements of a span, from one end.
    pub fn span(&self, key: &str, span: &Span, from: End) -> Result<Elements<'_>> {
        let (range, is_exact) = span.addresses();
        let elements = self.in_order(key, span.kind, &range.read_from(from), None)?;
        if is_exact {
            return Ok(elements);
        }
        let span = span.clone();
        Ok(Elements::new(
            elements.filter(move |element| element.as_ref().map_or(true, |element| span.contains(element))),
        ))
    }

    /// Like [`span`](Self::span), without the first `offset` elements.
    pub fn span_after(&self, key: &str, span: &Span, from: End, offset: u64) -> Result<Elements<'_>> {
        if offset > SHORT_WALK
            && let Some(ranks) = self.ranks_of(key, span)?
        {
            let count = (ranks.end - ranks.start).saturating_sub(offset);
            if count == 0 {
                return Ok(Elements::new(iter::empty()));
            }
            let rank = if from == End::First { ranks.start + offset } else { ranks.end - 1 - offset };
            return Ok(self.walk_from_rank(key, span.kind, rank, from)?.at_most(count as usize));
        }
        skip(self.span(key, span, from)?, offset)
    }

    /// Returns the number of elements in a span.
    pub fn count(&self, key: &str, span: &Span) -> Result<u64> {
        if span.is_all() {
            return self.len(key, span.kind);
        }
        let mut count = 0;
        for element in self.span(key, span, End::First)? {
            element?;
            count += 1;
            if count == SHORT_WALK
                && let Some(ranks) = self.ranks_of(key, span)?
            {
                return Ok(ranks.end - ranks.start);
            }
        }
        Ok(count)
    }

    /// Returns the ranks of a span's elements. Returns `None` if a bound lies among [ties](super::ties) (members whose long names
    /// share a prefix) that are too many to be sorted, or if the span is by name and the members have different scores.
    fn ranks_of(&self, key: &str, span: &Span) -> Result<Option<Range<u64>>> {
        let Span { kind, is_by_score, start, end } = span;
        let mut score = Vec::new();
        if *kind == SortedSet && !is_by_score {
            let outermost =
                |from| self.elements(key, *kind, &NameRange::in_order(*kind).read_from(from))?.next().transpose();
            match outermost(End::First)?.zip(outermost(End::Last)?) {
                Some((first, last)) if first.value == last.value => score = first.value.to_vec(),
                _ => return Ok(None),
            }
        }
        let rank = |bound: &[u8]| self.count_before(key, *kind, [&score, bound].concat());
        let end = if let Some(end) = end { rank(end)? } else { Some(self.len(key, *kind)?) };
        Ok(rank(start)?.zip(end).map(|(start, end)| start..end.max(start)))
    }

    /// Returns the number of elements before `sort_key`. Returns `None` if `sort_key` lies within a run of [ties](super::ties)
    /// (members whose long names share a prefix) that is too large to be sorted.
    fn count_before(&self, key: &str, kind: CollectionType, sort_key: Vec<u8>) -> Result<Option<u64>> {
        let place = Span { start: sort_key.clone(), end: Some(sort_key), ..Span::all(kind) };
        let (neighbours, is_exact) = place.addresses();
        let rest = NameRange { start: neighbours.start.clone(), ..NameRange::in_order(kind) };
        let mut count = self.ranks_in(key, kind, &rest)?.start;
        if !is_exact {
            let mut bytes = 0;
            for (index, neighbour) in self.elements(key, kind, &neighbours)?.enumerate() {
                let neighbour = neighbour?;
                bytes += neighbour.name.len();
                if index == MAX_TIES || bytes > MAX_TIE_BYTES {
                    return Ok(None);
                }
                count += u64::from(place.sort_key(&neighbour) < place.start);
            }
        }
        Ok(Some(count))
    }

    /// Iterates from the element with this rank, moving away from the end `from`.
    fn walk_from_rank(&self, key: &str, kind: CollectionType, rank: u64, from: End) -> Result<Elements<'_>> {
        let Some(element) = self.element_at(key, kind, rank)? else { return Ok(Elements::new(iter::empty())) };
        let whole = NameRange::in_order(kind).read_from(from);
        let mut unsorted = None;
        if element.address.short().is_none() {
            let ties = ties_of(&element);
            let ranks = self.ranks_in(key, kind, &ties)?;
            if ranks.end - ranks.start <= MAX_TIES as u64 {
                let (range, offset) = match from {
                    End::First => (NameRange { start: ties.start, ..whole }, rank - ranks.start),
                    End::Last => (NameRange { end: ties.end, ..whole }, ranks.end - 1 - rank),
                };
                return skip(self.in_order(key, kind, &range, None)?, offset);
            }
            unsorted = Some(element.clone());
        }
        // Begin the walk over the rest lazily, because many callers need only the first element.
        let range = whole.after(element.ranked_address());
        let key = key.to_owned();
        let rest = iter::once_with(move || {
            self.in_order(&key, kind, &range, unsorted).unwrap_or_else(|error| Elements::new(iter::once(Err(error))))
        });
        Ok(Elements::new(iter::once(Ok(element)).chain(rest.flatten())))
    }

    /// Iterates over the elements with these ranks, from the end that is nearer to them. Returns that end, too.
    pub fn ranked(&self, key: &str, kind: CollectionType, ranks: Range<u64>) -> Result<(End, Elements<'_>)> {
        let after = self.len(key, kind)?.saturating_sub(ranks.end);
        let (from, skipped) = if ranks.start <= after { (End::First, ranks.start) } else { (End::Last, after) };
        if ranks.is_empty() {
            return Ok((from, Elements::new(iter::empty())));
        }
        let elements = self.span_after(key, &Span::all(kind), from, skipped)?;
        Ok((from, elements.at_most((ranks.end - ranks.start) as usize)))
    }

    pub fn rank(&self, key: &str, kind: CollectionType, name: &[u8]) -> Result<Option<u64>> {
        let Some(value) = self.element(key, kind, name)? else { return Ok(None) };
        let element = Element { address: Name::new(kind, name), name: name.into(), value, ordinal: 0 };
        if element.address.short().is_none() {
            let ties = ties_of(&element);
            let ranks = self.ranks_in(key, kind, &ties)?;
            if ranks.end - ranks.start <= MAX_TIES as u64 {
                for (rank, tie) in ranks.zip(self.in_order(key, kind, &ties, None)?) {
                    if *tie?.name == *name {
                        return Ok(Some(rank));
                    }
                }
            }
        }
        let rest = NameRange { start: Bound::Included(element.ranked_address()), ..NameRange::in_order(kind) };
        Ok(Some(self.ranks_in(key, kind, &rest)?.start))
    }

    /// Removes the element at one end, and returns it.
    pub fn pop(&mut self, key: &str, kind: CollectionType, end: End) -> Result<Option<Element>> {
        let outermost = self.span(key, &Span::all(kind), end)?.next().transpose()?;
        if let Some(element) = &outermost {
            self.remove_popped(key, end, element)?;
        }
        Ok(outermost)
    }
}
