//! A multi-pass sort for more elements than fit into memory. Each *pass* reads all elements, and keeps the smallest of
//! those that no earlier pass has kept. One pass is enough if the elements up to the last wanted rank fit.

use std::cmp::Ordering;
use std::ops::Range;

use crate::error::Result;
use crate::limits::permit::BatchSupervisor;
use crate::wire::element_list::{Columns, ELEMENT_BYTES, ElementList};

/// While the elements fit into memory, a pass over the input collects at least this many before it sorts them and drops the surplus.
const MIN_COLLECTED: usize = 1_024;

/// A position in the sort order. A list may have many equal elements at that position.
struct SortBound {
    name: Vec<u8>,
    weight: Vec<u8>,
}

pub(super) struct BoundedSort {
    is_descending: bool,
    wanted: Range<usize>,
    max_bytes: usize,
    /// The elements that the current pass over the input has kept so far. The value of each is its sort key (*weight*).
    kept: ElementList,
    /// The rank, in the whole sorted result, of the first element that the current pass over the input keeps.
    rank: usize,
    /// The last element that the earlier passes over the input have kept. This pass continues from there.
    start: Option<SortBound>,
    /// A list may have duplicates of `start`, the element at which the previous pass over the input stopped. The current pass must
    /// skip as many of them as earlier passes have kept (`kept_at_start`), so it counts those that it has seen (`met_at_start`).
    kept_at_start: usize,
    met_at_start: usize,
    /// Set once the current pass over the input has had to drop elements: the last element that it has kept. From then on, the pass
    /// accepts only elements that sort before this one.
    end: Option<SortBound>,
    is_done: bool,
}

impl BoundedSort {
    /// Returns a sort that finds the elements with the `wanted` ranks. It uses about `max_bytes` of memory, plus one element.
    pub(super) fn new(is_descending: bool, wanted: Range<usize>, max_bytes: usize) -> Self {
        Self {
            is_descending,
            wanted,
            max_bytes,
            kept: ElementList::new(Columns::NamesAndValues),
            rank: 0,
            start: None,
            kept_at_start: 0,
            met_at_start: 0,
            end: None,
            is_done: false,
        }
    }

    /// Whether the sort has found all wanted elements. If not, the caller must run another pass: call [`offer`](Self::offer) for
    /// every element, and then [`end_pass`](Self::end_pass).
    pub(super) fn is_done(&self) -> bool {
        self.is_done
    }

    pub(super) fn offer(&mut self, supervisor: &BatchSupervisor, name: &[u8], weight: &[u8]) -> Result<()> {
        let compare = |bound: &SortBound| {
            let order = (weight, name).cmp(&(&bound.weight, &bound.name));
            if self.is_descending { order.reverse() } else { order }
        };
        let to_start = self.start.as_ref().map_or(Ordering::Greater, compare);
        let to_end = self.end.as_ref().map_or(Ordering::Less, compare);
        self.met_at_start += usize::from(to_start.is_eq());
        let was_kept = to_start.is_lt() || (to_start.is_eq() && self.met_at_start <= self.kept_at_start);
        if was_kept || to_end.is_ge() {
            return Ok(());
        }
        supervisor.check_memory(self.kept.size())?;
        self.kept.push_unchecked(name, weight);
        let needed = self.wanted.end - self.rank;
        if self.kept.size() > self.max_bytes || self.kept.len() / 2 > needed.max(MIN_COLLECTED) {
            self.drop_last_elements(needed);
        }
        Ok(())
    }

    /// Sorts the collected elements, and keeps only the first ones: at most `needed`, and only as many as fit half of `max_bytes`.
    /// Always keeps at least one.
    fn drop_last_elements(&mut self, needed: usize) {
        self.sort();
        let mut first = ElementList::new(Columns::NamesAndValues);
        for (name, weight) in self.kept.pairs() {
            let size = first.size() + ELEMENT_BYTES + name.len() + weight.len();
            if first.len() > 0 && (first.len() >= needed || size > self.max_bytes / 2) {
                break;
            }
            first.push_unchecked(name, weight);
        }
        self.end = last_of(&first);
        self.kept = first;
    }

    fn sort(&mut self) {
        self.kept.sort_by_value();
        if self.is_descending {
            self.kept.reverse();
        }
    }

    /// Ends one pass over the input. Calls `take`, in sorted order, for each element that the pass has kept and whose rank is
    /// wanted.
    pub(super) fn end_pass(&mut self, take: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        self.sort();
        let kept = std::mem::replace(&mut self.kept, ElementList::new(Columns::NamesAndValues));
        let skipped = self.wanted.start.saturating_sub(self.rank);
        kept.names().take(self.wanted.end - self.rank).skip(skipped).try_for_each(take)?;
        self.rank += kept.len();
        let has_dropped = self.end.take().is_some();
        self.is_done = !has_dropped || self.rank >= self.wanted.end;

        let last = kept.pairs().next_back();
        if self.start.as_ref().map(|start| (&start.name[..], &start.weight[..])) != last {
            self.start = last_of(&kept);
            self.kept_at_start = 0;
        }
        self.kept_at_start += kept.pairs().rev().take_while(|pair| Some(*pair) == last).count();
        self.met_at_start = 0;
        Ok(())
    }
}

fn last_of(list: &ElementList) -> Option<SortBound> {
    list.pairs().next_back().map(|(name, weight)| SortBound { name: name.into(), weight: weight.into() })
}
