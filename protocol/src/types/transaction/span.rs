//! Reading lists and sorted sets in order: by value, by rank, and from their ends.
//!
//! No node knows the rank of an element, because any peer may insert before it. So a read by rank walks from the nearer end.

use std::collections::VecDeque;
use std::iter::Peekable;
use std::ops::{Bound, Range};

use super::elements::Elements;
use super::keyspace::Keyspace;
use super::limits::{KeyspaceError, Result};
use crate::types::record::CollectionType::{self, SortedSet};
use crate::types::record::{End, Name, NameRange, Score};
use crate::types::view::Element;

/// Long names that share their beginning have the order of their hashes in the store. So many of them, of so many bytes, are
/// sorted in memory. More stay in that order.
const MAX_TIES: usize = 256;
const MAX_TIE_BYTES: usize = 16 << 20;

/// Consecutive elements of a list or a sorted set. The bounds are *sort keys*: the name, after the score if that counts.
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

    pub fn kind(&self) -> CollectionType {
        self.kind
    }

    pub fn is_all(&self) -> bool {
        self.start.is_empty() && self.end.is_none()
    }

    /// Returns the span with this element as its outermost at one end.
    pub fn ending_with(self, end: End, element: &Element) -> Self {
        let key = self.sort_key(element);
        match end {
            End::First => Self { start: key, ..self },
            End::Last => Self { end: Some(successor(&key)), ..self },
        }
    }

    fn sort_key(&self, element: &Element) -> Vec<u8> {
        [if self.is_by_score { &element.value[..] } else { &[] }, &element.name].concat()
    }

    fn contains(&self, element: &Element) -> bool {
        let key = self.sort_key(element);
        self.start <= key && self.end.as_ref().is_none_or(|end| key < *end)
    }
}

/// Puts long names that share their beginning into the order of their bytes.
struct TieSorter<'a> {
    elements: Peekable<Elements<'a>>,
    is_by_score: bool,
    is_reverse: bool,
    ready: VecDeque<Element>,
    /// An element of the ties that are too many to be sorted.
    unsorted: Option<Element>,
}

impl Iterator for TieSorter<'_> {
    type Item = Result<Element>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(ready) = self.ready.pop_front() {
            return Some(Ok(ready));
        }
        let first = match self.elements.next()? {
            Ok(long) if long.address.short().is_none() => long,
            other => return Some(other),
        };
        let is_tied = |other: &Element| {
            other.address.short().is_none()
                && other.name[..Name::SHORT_BYTES] == first.name[..Name::SHORT_BYTES]
                && (!self.is_by_score || other.value == first.value)
        };
        if self.unsorted.as_ref().is_some_and(is_tied) {
            return Some(Ok(first));
        }
        let mut ties = vec![first.clone()];
        let mut bytes = first.name.len();
        let are_few = |ties: &[Element], bytes| ties.len() <= MAX_TIES && bytes <= MAX_TIE_BYTES;
        while are_few(&ties, bytes)
            && let Some(Ok(tie)) = self.elements.next_if(|next| next.as_ref().is_ok_and(is_tied))
        {
            bytes += tie.name.len();
            ties.push(tie);
        }
        if are_few(&ties, bytes) {
            ties.sort_by(
                |one, other| if self.is_reverse { other.name.cmp(&one.name) } else { one.name.cmp(&other.name) },
            );
        } else {
            self.unsorted = Some(first);
        }
        self.ready = ties.into();
        self.ready.pop_front().map(Ok)
    }
}

impl Keyspace<'_> {
    /// Iterates over the elements of a span, from one end.
    pub fn span(&self, key: &str, span: &Span, from: End) -> Result<Elements<'_>> {
        let Span { kind, is_by_score, .. } = *span;
        let whole = if is_by_score { NameRange::in_order(kind) } else { NameRange::of(kind) };
        let (range, is_exact) = whole.read_from(from).between(&span.start, span.end.as_deref());
        let step = |element| {
            self.steps.set(self.steps.get().checked_sub(1).ok_or(KeyspaceError::LongWalk)?);
            element
        };
        let mut elements: Elements<'_> = Box::new(self.elements(key, kind, &range)?.map(step));
        if kind == SortedSet {
            elements = Box::new(TieSorter {
                elements: elements.peekable(),
                is_by_score,
                is_reverse: range.is_reverse,
                ready: VecDeque::new(),
                unsorted: None,
            });
        }
        if is_exact {
            return Ok(elements);
        }
        let span = span.clone();
        Ok(Box::new(elements.filter(move |element| element.as_ref().map_or(true, |element| span.contains(element)))))
    }

    /// Iterates over the elements with these ranks, from the end that is nearer to them. Returns that end, too.
    pub fn ranked(&self, key: &str, kind: CollectionType, ranks: Range<u64>) -> Result<(End, Elements<'_>)> {
        let after = self.len(key, kind)?.saturating_sub(ranks.end);
        let (from, skipped) = if ranks.start <= after { (End::First, ranks.start) } else { (End::Last, after) };
        if ranks.is_empty() {
            return Ok((from, Box::new(std::iter::empty())));
        }
        let mut elements = self.span(key, &Span::all(kind), from)?;
        for element in elements.by_ref().take(skipped as usize) {
            element?;
        }
        Ok((from, Box::new(elements.take((ranks.end - ranks.start) as usize))))
    }

    /// Returns the rank of an element, by walking from both ends in turn.
    pub fn rank(&self, key: &str, kind: CollectionType, name: &[u8]) -> Result<Option<u64>> {
        if self.element(key, kind, name)?.is_none() {
            return Ok(None);
        }
        let all = Span::all(kind);
        for (distance, (early, late)) in
            (0..).zip(self.span(key, &all, End::First)?.zip(self.span(key, &all, End::Last)?))
        {
            if *early?.name == *name {
                return Ok(Some(distance));
            }
            if *late?.name == *name {
                return Ok(Some(self.len(key, kind)?.saturating_sub(distance + 1)));
            }
        }
        Ok(None)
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
