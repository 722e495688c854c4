//! Lists. The name of an element is its *position*, so a walk by name is a walk through the list.
//!
//! A position is a path of [`PathLevel`]s, as in Logoot (Weiss, Urso and Molli, 2009). Levels sort by a number, their *tick*. An
//! element from `RPUSH` or `LPUSH` gets a position with one level, whose tick follows cluster time: it rises for the tail of the
//! list, and falls for the front. So the pushes of different nodes line up by time, and a queue never returns to the positions that
//! it has popped. An insert takes a tick between those of its neighbours. If no tick is free, it adds a level to the path of the
//! earlier neighbour.

use std::ops::Range;

use super::draft::Edit;
use super::elements::NewElement;
use super::fill::MAX_DRAFTED_AT_ONCE;
use super::keyspace::Keyspace;
use super::limits::{KeyspaceError, Limit, Result};
use crate::types::record::CollectionType::{self, List};
use crate::types::record::{Cause, End, Name, NameRange, NoteKind};
use crate::types::view::Element;
use crate::types::write::ElementChange;

/// A *position*, the name by which a list element sorts, must be short enough to be stored in full. The store shortens a longer
/// name by a hash, which would lose the order of the list.
const MAX_POSITION_BYTES: usize = Name::SHORT_BYTES / PathLevel::BYTES * PathLevel::BYTES;

/// A pushed element sorts by its *tick*, a number that is derived from the cluster time of the push. This is the number of ticks in
/// one millisecond.
const TICKS_PER_MS: u64 = 1 << 16;
/// The [tick](TICKS_PER_MS) of an element that is pushed at cluster time 0. As time passes, pushes to the tail of a list get higher
/// ticks, and pushes to its front get lower ones.
const MIDDLE: u64 = 1 << 63;
/// The `index` of the first position that an op allocates. The op's later positions get higher indexes at the tail of a list, and
/// lower ones at its front.
const FIRST_INDEX: u32 = 1 << 31;
/// An inserted element normally gets the [tick](TICKS_PER_MS) (sort number) halfway between those of its neighbours. If only one
/// neighbour limits the tick at that `PathLevel`, the element gets a tick at this distance from that neighbour's.
const STRIDE: u64 = 1 << 32;

/// One component of a *position*, the path by which a list element sorts. Encoded levels sort by `tick`, then by `op_id`, then by
/// `index`.
#[derive(Clone, Copy, PartialEq, Eq)]
struct PathLevel {
    tick: u64,
    /// The [op](Keyspace::for_op) that wrote the element.
    op_id: u64,
    /// Orders the elements that one op pushes. They can then share a `tick`, so that the pushes of another node never sort between
    /// them.
    index: u32,
}

impl PathLevel {
    const BYTES: usize = 20;

    /// Returns the position for an element that is pushed at `end`. The position consists of `self` alone. If needed, its `tick` is
    /// changed so that it sorts beyond `outermost`, the element that is now at that end.
    fn beyond(self, outermost: Option<&Element>, end: End) -> Vec<u8> {
        let Some(other) = outermost.and_then(|element| Self::of(&element.name, 0)) else {
            return self.append_to(Vec::new());
        };
        // If another op has pushed the element that is now at this end, the new `tick` must lie beyond that element's. Elements of
        // one op may share a `tick`, because `index` orders them.
        let distance = u64::from(other.op_id != self.op_id);
        let tick = match end {
            End::First => self.tick.min(other.tick.saturating_sub(distance)),
            End::Last => self.tick.max(other.tick.saturating_add(distance)),
        };
        Self { tick, ..self }.append_to(Vec::new())
    }

    fn of(position: &[u8], level: usize) -> Option<Self> {
        let (tick, rest) = position.get(level * Self::BYTES..)?.split_first_chunk()?;
        let (op_id, rest) = rest.split_first_chunk()?;
        let index = u32::from_be_bytes(*rest.first_chunk()?);
        Some(Self { tick: u64::from_be_bytes(*tick), op_id: u64::from_be_bytes(*op_id), index })
    }

    fn append_to(self, mut path: Vec<u8>) -> Vec<u8> {
        path.extend(
            self.tick.to_be_bytes().into_iter().chain(self.op_id.to_be_bytes()).chain(self.index.to_be_bytes()),
        );
        path
    }
}

/// Returns a list position that sorts between `before` and `after`; `None` if it would be too long. A position is a sequence of
/// `PathLevel`s. The last one in the result has the `op_id` and the `index` of `last_level`, and a `tick` that this function
/// chooses.
fn between(before: &[u8], after: &[u8], last_level: PathLevel) -> Option<Vec<u8>> {
    let mut path = Vec::new();
    let mut is_bounded = true;
    for level in 0..MAX_POSITION_BYTES / PathLevel::BYTES {
        let low = PathLevel::of(before, level);
        let high = if is_bounded { PathLevel::of(after, level) } else { None };
        let tick = match (low, high) {
            (None, None) => Some(MIDDLE),
            (Some(low), None) => low.tick.checked_add(STRIDE),
            (None, Some(high)) => high.tick.checked_sub(STRIDE),
            (Some(low), Some(high)) => Some(low.tick.midpoint(high.tick)).filter(|tick| *tick > low.tick),
        };
        if let Some(tick) = tick {
            return Some(PathLevel { tick, ..last_level }.append_to(path));
        }
        path = low?.append_to(path);
        is_bounded = low == high;
    }
    None
}

impl Keyspace<'_> {
    pub fn push(&mut self, key: &str, end: End, value: &[u8]) -> Result<()> {
        let outermost = self.outermost(key, end)?;
        let position = self.next_level(end).beyond(outermost.as_ref(), end);
        self.put_at(key, &position, value, Some(Cause::Push(end)))
    }

    /// Has the effect of a [`push`](Self::push) of each value, but looks the key up only once for many of them.
    pub fn push_all<'v>(&mut self, key: &str, end: End, mut values: impl Iterator<Item = &'v [u8]>) -> Result<()> {
        while let Some(first) = values.next() {
            self.push(key, end, first)?;
            let further = Vec::from_iter(values.by_ref().take(MAX_DRAFTED_AT_ONCE));
            if !further.is_empty() {
                self.push_after_own(key, end, &further)?;
            }
        }
        Ok(())
    }

    /// Pushes values to an end at which this transaction has just pushed one.
    fn push_after_own(&mut self, key: &str, end: End, values: &[&[u8]]) -> Result<()> {
        values.iter().try_for_each(|value| self.check(Limit::ValueBytes, value.len()))?;
        self.add_work(values.len() as u64)?;
        let outermost = self.outermost(key, end)?;
        let item = self.collection(key, List)?;
        let mut draft = self.take_collection_draft(key, List, self.continued(key, item.as_ref()));
        for value in values {
            // Positions are unique, so no record is stored there.
            let position = self.next_level(end).beyond(outermost.as_ref(), end);
            let change = ElementChange::new(position[..].into(), (*value).into());
            draft.insert(Name::new(List, &position), ElementChange { cause: Some(Cause::Push(end)), ..change });
        }
        self.put_collection_draft(key, item, draft, values.len() as i64)
    }

    fn outermost(&self, key: &str, end: End) -> Result<Option<Element>> {
        match self.edit_of(key) {
            Edit::Elements(draft) if let Some(pushed) = draft.pushed_at(end) => Ok(Some(pushed)),
            _ => self.elements(key, List, &NameRange::of(List).read_from(end))?.next().transpose(),
        }
    }

    /// Inserts a value beside an element of the list, on the side towards `side`.
    pub fn insert(&mut self, key: &str, pivot: &Element, side: End, value: &[u8]) -> Result<()> {
        let outwards = NameRange::of(List).read_from(side).reversed().after(pivot.address.clone());
        let neighbour = self.elements(key, List, &outwards)?.next().transpose()?;
        let level = self.next_level(side);
        let position = match (neighbour, side) {
            (None, _) => Some(level.beyond(Some(pivot), side)),
            (Some(before), End::First) => between(&before.name, &pivot.name, level),
            (Some(after), End::Last) => between(&pivot.name, &after.name, level),
        };
        let position = position.ok_or(KeyspaceError::NoPosition)?;
        self.put_at(key, &position, value, None)
    }

    /// Deletes all elements except those with the ranks `kept`, without reading the deleted ones. Returns `false` and does nothing
    /// if the caller must delete them one by one: either they are few, or a *clearing* (release 0.3.0's delete of a large
    /// collection) hides some of them. For a stream, `kept` must include all *notes*, the elements that hold its metadata.
    ///
    /// The store may still have hidden elements from before the key last expired. At each end of the list, this also deletes the
    /// hidden elements that lie further out than a deleted element.
    pub fn trim_in_bulk(&mut self, key: &str, kind: CollectionType, kept: Range<u64>) -> Result<bool> {
        let item = self.collection(key, kind)?;
        let Some(stored) = self.continued(key, item.as_ref()) else { return Ok(false) };
        if stored.count.is_none() {
            return Ok(false);
        }
        let count = kept.end.saturating_sub(kept.start);
        let length = self.len(key, kind)?;
        let removed = length - count;
        if removed <= self.op.max_trimmed {
            return Ok(false);
        }
        let mut ends = self.ends_of(key, kind, kept.clone())?;
        debug_assert_eq!(ends.is_some(), count > 0, "the list has these ranks");
        if let Some((first, last)) = ends.as_mut().filter(|_| stored.has_earlier_life) {
            let before = self.stored_within(key, kind, End::First, kept.start.checked_sub(1))?;
            let after = self.stored_within(key, kind, End::Last, Some(kept.end).filter(|rank| *rank < length))?;
            *first = before.into_iter().fold(first.clone(), Name::min);
            *last = after.into_iter().fold(last.clone(), Name::max);
        }
        let mut draft = self.take_collection_draft(key, kind, Some(stored));
        match ends {
            Some((first, last)) if last.is_note() => {
                let (first_note, last_note) = NoteKind::addresses().into_inner();
                draft.trim(first.min(first_note)..=last_note, count);
            }
            Some((first, last)) => draft.trim(first..=last, count),
            None => draft.remove_written(|_| true),
        }
        self.put_collection_draft(key, item, draft, -removed.cast_signed())?;
        Ok(true)
    }

    /// Returns the stored names (addresses) of the first and the last element with these ranks.
    fn ends_of(&self, key: &str, kind: CollectionType, ranks: Range<u64>) -> Result<Option<(Name, Name)>> {
        if ranks.is_empty() {
            return Ok(None);
        }
        Ok(self.address_at(key, kind, ranks.start)?.zip(self.address_at(key, kind, ranks.end - 1)?))
    }

    fn address_at(&self, key: &str, kind: CollectionType, rank: u64) -> Result<Option<Name>> {
        Ok(self.ranked(key, kind, rank..rank + 1)?.1.next().transpose()?.map(|element| element.address))
    }

    /// Walks inwards from the end `from`, and returns the stored name (address) of the first record, even if readers don't see that
    /// record in the collection. If `removed` is set, the walk begins after the element with that rank.
    fn stored_within(&self, key: &str, kind: CollectionType, from: End, removed: Option<u64>) -> Result<Option<Name>> {
        let mut range = NameRange::of(kind).read_from(from);
        if let Some(rank) = removed
            && let Some(address) = self.address_at(key, kind, rank)?
        {
            range = range.after(address);
        }
        Ok(self.records.elements(key, &range).next().transpose()?.map(|(address, _)| address))
    }

    /// Returns a [`PathLevel`] for the position of a new element towards one end, at the current time. Its pair of `op_id` and
    /// `index` is unique across all lists. It must be, because `COPY` and `RENAME` can bring positions from different lists into
    /// one list.
    fn next_level(&mut self, end: End) -> PathLevel {
        let elapsed = self.now().0.saturating_mul(TICKS_PER_MS).min(MIDDLE / 2);
        let earlier = self.positions;
        self.positions += 1;
        match end {
            End::First => PathLevel { tick: MIDDLE - elapsed, op_id: self.op.id, index: FIRST_INDEX - earlier },
            End::Last => PathLevel { tick: MIDDLE + elapsed, op_id: self.op.id, index: FIRST_INDEX + earlier },
        }
    }

    fn put_at(&mut self, key: &str, position: &[u8], value: &[u8], cause: Option<Cause>) -> Result<()> {
        self.check(Limit::ValueBytes, value.len())?;
        let is_new = self.write_element(key, List, position, NewElement::written(Some(value), cause))?;
        debug_assert!(is_new, "positions are unique");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Inserts into a list of two neighbours, at the gaps that `choose` returns. Returns how many inserts found a position.
    fn inserts(most: u64, mut choose: impl FnMut(u64, usize) -> usize) -> u64 {
        let level = |tick, op_id| PathLevel { tick, op_id, index: FIRST_INDEX };
        let mut list = Vec::from([MIDDLE, MIDDLE + 1].map(|tick| level(tick, 0).append_to(Vec::new())));
        for op_id in 1..=most {
            let gap = choose(op_id, list.len() - 1);
            let Some(position) = between(&list[gap], &list[gap + 1], level(0, op_id)) else { return op_id - 1 };
            assert!(list[gap] < position && position < list[gap + 1] && position.len() <= MAX_POSITION_BYTES);
            list.insert(gap + 1, position);
        }
        most
    }

    #[test]
    fn inserts_beside_one_element_never_run_out() {
        assert_eq!(inserts(10_000, |_, _| 0), 10_000);
        assert_eq!(inserts(10_000, |_, gaps| gaps - 1), 10_000);
    }

    #[test]
    fn inserts_between_the_last_two_run_out_after_300() {
        assert!((300..1_000).contains(&inserts(1_000, |_, gaps| gaps / 2)));
    }

    proptest! {
        #[test]
        fn insert_lies_between_its_neighbours(gaps in prop::collection::vec(0..4_usize, 200)) {
            // Each insert is near the previous one, so the positions grow.
            let mut at = 0_usize;
            let near = |op_id: u64, count: usize| {
                at = (at + gaps[op_id as usize - 1]).saturating_sub(1).min(count - 1);
                at
            };
            prop_assert_eq!(inserts(200, near), 200);
        }
    }
}
