//! *Ties*: members of a sorted set that the store does not keep in the order of their names. For a long name, a record's address
//! (its sort key) holds only a prefix and a hash. So long names with the same prefix are stored in the order of their hashes.

use std::collections::VecDeque;
use std::iter::Peekable;

use super::limits::Result;
use crate::types::record::Name;
use crate::types::view::Element;

/// The store orders members whose long names share a prefix by a hash of the name. A scan sorts such *ties* by name in memory, up
/// to this number of them and `MAX_TIE_BYTES` bytes of names. Beyond either limit, they stay in the order of their hashes.
pub(super) const MAX_TIES: usize = 256;
pub(super) const MAX_TIE_BYTES: usize = 16 << 20;

#[derive(Clone, Copy)]
pub(super) struct TieOrder {
    pub(super) is_by_score: bool,
    pub(super) is_reverse: bool,
}

/// An iterator adapter that sorts *ties* by name: consecutive members whose long names share a prefix, and which the store orders
/// by a hash of the name.
pub(super) struct TieSorter<I: Iterator> {
    elements: Peekable<I>,
    order: TieOrder,
    ready: VecDeque<Element>,
    /// One element of the last series of [ties](self) that was too large to sort. The rest of that series passes through unsorted.
    unsorted: Option<Element>,
}

impl<I: Iterator> TieSorter<I> {
    pub(super) fn new(elements: I, order: TieOrder, unsorted: Option<Element>) -> Self {
        Self { elements: elements.peekable(), order, ready: VecDeque::new(), unsorted }
    }
}

impl<I: Iterator<Item = Result<Element>>> Iterator for TieSorter<I> {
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
                && (!self.order.is_by_score || other.value == first.value)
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
                |one, other| if self.order.is_reverse { other.name.cmp(&one.name) } else { one.name.cmp(&other.name) },
            );
        } else {
            self.unsorted = Some(first);
        }
        self.ready = ties.into();
        self.ready.pop_front().map(Ok)
    }
}
