//! The draft of a collection: an overlay of its changed elements on the stored ones.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use super::changed_runs::ChangedRuns;
use crate::types::record::{BlockCounts, Cause, CollectionType, End, KeyStates, Name, NameRange, join};
use crate::types::view::{Element, Walk};
use crate::types::write::{ElementChange, ElementChanges, ListTrim};

/// The approximate number of bytes that an element takes in an op, besides its name and value.
pub(super) const ELEMENT_BYTES: usize = 64;

pub(super) struct CollectionDraft {
    pub(super) changes: ElementChanges,
    /// For a list, a stream or a sorted set, the written elements in the [order that clients see](Element::ranked_address). The map
    /// is built when a command first needs it.
    ranked: OnceCell<BTreeMap<Name, Element>>,
    /// For each [`End`], the last element that was popped there. The draft has changed all stored elements between the end and
    /// that element, so walks skip them.
    popped: [Option<Name>; 2],
    runs: ChangedRuns,
    /// The block counts of the collection with this draft's changes applied. They are computed when a command first needs them.
    pub(super) counts: Cell<Option<Arc<BlockCounts>>>,
}

fn element(address: &Name, change: &ElementChange) -> Option<Element> {
    Some(Element {
        value: change.value.clone()?,
        address: address.clone(),
        name: change.name.clone(),
        ordinal: change.ordinal,
    })
}

fn bytes(change: &ElementChange) -> usize {
    ELEMENT_BYTES + change.name.len() + change.value.as_deref().unwrap_or_default().len()
}

fn count_change(counts: &mut BlockCounts, before: Option<Element>, after: Option<Element>) {
    if let Some(after) = after {
        counts.add(&after.ranked_address());
    }
    if let Some(before) = before {
        counts.remove(&before.ranked_address());
    }
}

impl CollectionDraft {
    pub(super) fn new(kind: CollectionType) -> Self {
        let changes = ElementChanges { kind, continued: None, elements: BTreeMap::new(), trim: None, bytes: 0 };
        Self {
            changes,
            ranked: OnceCell::new(),
            popped: [None, None],
            runs: ChangedRuns::default(),
            counts: Cell::default(),
        }
    }

    /// Returns the draft of a collection that begins with these changes.
    pub(super) fn with(kind: CollectionType, elements: BTreeMap<Name, Box<ElementChange>>) -> Self {
        let mut draft = Self::new(kind);
        draft.changes.bytes = elements.values().map(|change| bytes(change)).sum();
        draft.changes.elements = elements;
        draft
    }

    fn ranked(&self) -> &BTreeMap<Name, Element> {
        self.ranked.get_or_init(|| {
            let mut ranked = BTreeMap::new();
            let written = self.changes.elements.iter().filter_map(|(address, change)| element(address, change));
            ranked.extend(written.map(|element| (element.ranked_address(), element)));
            ranked
        })
    }

    /// Iterates over the records in a range as the transaction sees them.
    pub(super) fn walk<'a>(&'a self, key: &str, records: &'a dyn KeyStates, range: &NameRange) -> Walk<'a> {
        if range.is_ranked() {
            let key = key.to_owned();
            let read = move |subrange| self.walk_stored(&key, records, subrange);
            let stored =
                self.runs.walk(range.clone(), read, |element| !self.changes.elements.contains_key(&element.address));
            let written = range.select(self.ranked()).map(|(address, element)| (address.clone(), element));
            return Box::new(join(stored, written, range.is_reverse).map(|joined| {
                let (address, stored, written) = joined?;
                Ok((address, written.cloned().or(stored.flatten())))
            }));
        }
        let stored = self.walk_stored(key, records, range.clone());
        let changed = range.select(&self.changes.elements).map(|(address, change)| (address.clone(), change));
        Box::new(join(stored, changed, range.is_reverse).map(|joined| {
            let (address, stored, change) = joined?;
            let shown = if let Some(change) = change { element(&address, change) } else { stored.flatten() };
            Ok((address, shown))
        }))
    }

    fn walk_stored<'a>(&self, key: &str, records: &'a dyn KeyStates, mut range: NameRange) -> Walk<'a> {
        let Some(collection) = &self.changes.continued else { return Box::new(std::iter::empty()) };
        if let Some(popped) = &self.popped[usize::from(range.is_reverse)]
            && range.contains(popped)
        {
            range = range.after(popped.clone());
        }
        if let Some(ListTrim { spared, .. }) = &self.changes.trim {
            range = range.clipped(Bound::Included(spared.start().clone()), Bound::Included(spared.end().clone()));
        }
        collection.walk(key, records, &range)
    }

    pub(super) fn insert(&mut self, address: Name, change: ElementChange) {
        debug_assert_eq!(address.kind(), self.changes.kind);
        if let Some(mut counts) = self.counts.take() {
            let before = match self.changes.elements.get(&address) {
                Some(earlier) => element(&address, earlier),
                None => self.stored_element(&address, &change),
            };
            count_change(Arc::make_mut(&mut counts), before, element(&address, &change));
            self.counts.set(Some(counts));
        }
        if let Some(ranked) = self.ranked.get_mut() {
            if let Some(replaced) = self.changes.elements.get(&address).and_then(|earlier| element(&address, earlier)) {
                ranked.remove(&replaced.ranked_address());
            }
            if let Some(written) = element(&address, &change) {
                ranked.insert(written.ranked_address(), written);
            }
        }
        self.changes.bytes += bytes(&change);
        if let Some(earlier) = self.changes.elements.insert(address, change.into()) {
            self.changes.bytes -= bytes(&earlier);
        }
    }

    /// Returns the stored element that `change` replaces, if readers see it. The result lacks its `ordinal` (a field's place in the
    /// order of insertion): callers need only [`Element::ranked_address`].
    fn stored_element(&self, address: &Name, change: &ElementChange) -> Option<Element> {
        let collection = self.changes.continued.as_ref().filter(|_| !self.has_trimmed(address))?;
        let name = change.stored.long_name().map_or_else(|| change.name.clone(), |name| name.clone().into());
        Some(Element { value: collection.value(&name, &change.stored)?, address: address.clone(), name, ordinal: 0 })
    }

    /// Applies all changes of the draft to the block counts of the stored elements.
    pub(super) fn correct(&self, counts: &mut BlockCounts) {
        if let Some(ListTrim { spared, .. }) = &self.changes.trim {
            counts.forget(&NameRange::new(Bound::Unbounded, Bound::Excluded(spared.start().clone())));
            counts.forget(&NameRange::new(Bound::Excluded(spared.end().clone()), Bound::Unbounded));
        }
        for (address, change) in &self.changes.elements {
            count_change(counts, self.stored_element(address, change), element(address, change));
        }
    }

    /// Returns the element at an end of a list, if the transaction has pushed it there. No stored element lies beyond it.
    pub(super) fn pushed_at(&self, end: End) -> Option<Element> {
        let (address, change) = match end {
            End::First => self.changes.elements.first_key_value(),
            End::Last => self.changes.elements.last_key_value(),
        }?;
        element(address, change).filter(|_| change.cause == Some(Cause::Push(end)))
    }

    /// Whether this transaction has written a list element that lies in `range` and equals `value`.
    pub(super) fn has_written(&self, range: &NameRange, value: &[u8]) -> bool {
        range.select(self.ranked()).any(|(_, element)| *element.value == *value)
    }

    /// Trims a list to the range of addresses `kept`, which holds `count` elements.
    pub(super) fn trim(&mut self, kept: RangeInclusive<Name>, count: u64) {
        self.remove_written(|address| !kept.contains(address));
        let (mut first, mut last) = kept.into_inner();
        if let Some(earlier) = &self.changes.trim {
            first = first.max(earlier.spared.start().clone());
            last = last.min(earlier.spared.end().clone());
        }
        let spared = first..=last;
        let changed = self
            .changes
            .elements
            .iter()
            .filter(|(address, change)| spared.contains(address) && change.stored.has_value());
        let unchanged = count - self.ranked().len() as u64;
        let count = unchanged + changed.count() as u64;
        self.changes.trim = Some(ListTrim { spared, count });
    }

    /// Removes those list elements that this transaction has written and whose addresses `is_removed` selects.
    pub(super) fn remove_written(&mut self, is_removed: impl Fn(&Name) -> bool) {
        // The block counts become invalid, because the caller removes stored elements, too.
        self.counts.take();
        let removed: Vec<_> = self.ranked().keys().filter(|address| is_removed(address)).cloned().collect();
        for address in removed {
            let earlier = self.changes.elements[&address].clone();
            self.insert(address, ElementChange { value: None, cause: Some(Cause::Trim), ..*earlier });
        }
    }

    /// Whether a trim has removed the stored element at this address.
    pub(super) fn has_trimmed(&self, address: &Name) -> bool {
        self.changes.trim.as_ref().is_some_and(|trim| !trim.spared.contains(address))
    }

    /// Records that `element` was popped from this end, so that later walks start after it.
    pub(super) fn record_pop(&mut self, end: End, element: &Element) {
        // The store orders long names by their hashes, which is not the order in which they are popped. So the address of such an
        // element can't tell later walks where to start.
        if element.address.short().is_none() {
            return;
        }
        let address = element.ranked_address();
        let popped = &mut self.popped[end as usize];
        // Keep the popped address that is furthest from the end. This element can be nearer to the end than one that was popped
        // earlier, if the transaction has pushed it in between.
        let is_further = match (&*popped, end) {
            (None, _) => true,
            (Some(earlier), End::First) => *earlier < address,
            (Some(earlier), End::Last) => *earlier > address,
        };
        if is_further {
            *popped = Some(address);
        }
    }
}
