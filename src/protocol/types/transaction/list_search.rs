//! Searching a list for a value. A search records the hashes of the values that it passes, in *segments* of consecutive elements.
//! Later searches of the transaction read only the segments that have the wanted hash, or to which the draft has written the value.
//! No write has to update a segment: each element in it was either visible when the segment was recorded, or is in the draft.
//!
//! Without segments, a script with some hundred `LREM` on a list of 20,000 elements exceeds the time limit of scripts.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::mem;
use std::ops::Bound;

use xxhash_rust::xxh3::xxh3_64;

use super::draft::Edit;
use super::keyspace::Keyspace;
use super::limits::Result;
use super::walk::Elements;
use crate::types::record::CollectionType::List;
use crate::types::record::{End, Key, Name, NameRange};
use crate::types::view::Element;

const SEGMENT_ELEMENTS: usize = 128;
/// The maximum number of *segments* (ranges of elements whose hashes a search has recorded) for all lists of a transaction: two
/// million elements, in about 10 MB. Each search reads the elements beyond the last segment again.
const MAX_SEGMENTS: usize = 16_384;

#[derive(Default)]
pub(super) struct SearchedLists {
    /// For each [`End`] and each list, the *segments* that searches from that end have recorded: consecutive ranges of elements,
    /// with the hashes of their values.
    lists: [RefCell<BTreeMap<Key, Vec<ListSegment>>>; 2],
    segments: Cell<usize>,
}

struct ListSegment {
    last: Name,
    hashes: Vec<u32>,
}

fn hash(value: &[u8]) -> u32 {
    xxh3_64(value) as u32
}

struct ListSearch<'a> {
    keys: &'a Keyspace<'a>,
    key: &'a str,
    from: End,
    wanted: &'a [u8],
    max_distance: u64,
    /// The ranges of this list (*segments*) whose values searches have hashed. The search gives them back to the keyspace when it is
    /// dropped.
    segments: Vec<ListSegment>,
    /// The index in `segments` of the range that the search is reading. `segments.len()` stands for the rest of the list.
    index: usize,
    walk: Option<Elements<'a>>,
    /// The hashes of the values that the search has read so far in its current range of the list.
    hashes: Vec<u32>,
    /// The number of elements between the list's end at which the search began, and the next element.
    distance: u64,
}

impl Keyspace<'_> {
    /// Iterates over the elements with the value `wanted`, each with its distance from the end `from`. Looks only at the first
    /// `searched` elements from that end.
    pub fn search<'a>(
        &'a self,
        key: &'a str,
        from: End,
        wanted: &'a [u8],
        searched: u64,
    ) -> impl Iterator<Item = Result<(u64, Element)>> + 'a {
        let mut search = ListSearch {
            keys: self,
            key,
            from,
            wanted,
            max_distance: searched,
            segments: self.searched.lists[from as usize].borrow_mut().remove(key).unwrap_or_default(),
            index: 0,
            walk: None,
            hashes: Vec::new(),
            distance: 0,
        };
        std::iter::from_fn(move || search.next_match().transpose())
    }
}

impl ListSearch<'_> {
    fn next_match(&mut self) -> Result<Option<(u64, Element)>> {
        while self.distance < self.max_distance {
            let Some(walk) = &mut self.walk else {
                self.skip_segments()?;
                self.walk = Some(self.keys.elements(self.key, List, &self.range())?);
                continue;
            };
            let Some(element) = walk.next().transpose()? else {
                let Some(segment) = self.segments.get_mut(self.index) else { break };
                // Refresh the hashes, so that later searches don't read this segment for values that were removed meanwhile.
                segment.hashes = mem::take(&mut self.hashes);
                self.index += 1;
                self.walk = None;
                continue;
            };
            self.record(&element);
            self.distance += 1;
            if *element.value == *self.wanted {
                return Ok(Some((self.distance - 1, element)));
            }
        }
        Ok(None)
    }

    fn record(&mut self, element: &Element) {
        let is_new = self.index == self.segments.len();
        let noted = &self.keys.searched.segments;
        if is_new && noted.get() >= MAX_SEGMENTS {
            return;
        }
        self.hashes.push(hash(&element.value));
        if is_new && self.hashes.len() == SEGMENT_ELEMENTS {
            self.segments.push(ListSegment { last: element.address.clone(), hashes: mem::take(&mut self.hashes) });
            self.index += 1;
            noted.set(noted.get() + 1);
        }
    }

    /// Skips the ranges of the list (*segments*) that lack the wanted value, according to their recorded hashes and the draft.
    fn skip_segments(&mut self) -> Result<()> {
        let wanted = hash(self.wanted);
        let first = self.index;
        let draft = if let Edit::Elements(draft) = self.keys.edit_of(self.key) { Some(draft) } else { None };
        while let Some(segment) = self.segments.get(self.index)
            && !segment.hashes.contains(&wanted)
            && !draft.is_some_and(|draft| draft.has_written(&self.range(), self.wanted))
        {
            self.index += 1;
        }
        if self.index > first {
            let rest = self.keys.ranks_in(self.key, List, &self.rest())?;
            self.distance = self.keys.len(self.key, List)? - (rest.end - rest.start);
        }
        Ok(())
    }

    /// Returns the part of the list after the ranges (`segments`) that this search has passed.
    fn rest(&self) -> NameRange {
        let whole = NameRange::of(List).read_from(self.from);
        match self.segments[..self.index].last() {
            Some(passed) => whole.after(passed.last.clone()),
            None => whole,
        }
    }

    /// Returns the bounds of the current item of `segments`; after the last item, those of the rest of the list.
    fn range(&self) -> NameRange {
        let last = self.segments.get(self.index).map(|segment| Bound::Included(segment.last.clone()));
        match (last, self.from) {
            (Some(end), End::First) => NameRange { end, ..self.rest() },
            (Some(start), End::Last) => NameRange { start, ..self.rest() },
            (None, _) => self.rest(),
        }
    }
}

impl Drop for ListSearch<'_> {
    fn drop(&mut self) {
        if !self.segments.is_empty() {
            let lists = &self.keys.searched.lists[self.from as usize];
            lists.borrow_mut().insert(self.key.into(), mem::take(&mut self.segments));
        }
    }
}
