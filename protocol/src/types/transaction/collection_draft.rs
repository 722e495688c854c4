//! The draft of a collection: its changed elements, which lie over the stored ones.

use std::collections::BTreeMap;

use crate::types::record::{CollectionType, End, KeyStates, Name, NameRange, join};
use crate::types::view::{Element, Walk};
use crate::types::write::{ElementChange, ElementChanges};

/// About what an element takes in an op, besides its name and value.
pub(super) const ELEMENT_BYTES: usize = 64;

pub(super) struct CollectionDraft {
    pub(super) changes: ElementChanges,
    /// For an ordered type, the written elements by their [ordered addresses](Element::ordered_address).
    ordered: BTreeMap<Name, Element>,
    /// For each [`End`], the last element that was popped from it. No stored element before it is left unchanged, so many
    /// pops don't walk over the earlier ones.
    popped: [Option<Name>; 2],
}

fn element(address: &Name, change: &ElementChange) -> Option<Element> {
    Some(Element { value: change.value.clone()?, address: address.clone(), name: change.name.clone() })
}

fn bytes(change: &ElementChange) -> usize {
    ELEMENT_BYTES + change.name.len() + change.value.as_deref().unwrap_or_default().len()
}

impl CollectionDraft {
    pub(super) fn new(kind: CollectionType, max_value_bytes: usize) -> Self {
        let changes = ElementChanges { kind, continued: None, elements: BTreeMap::new(), bytes: 0, max_value_bytes };
        Self { changes, ordered: BTreeMap::new(), popped: [None, None] }
    }

    /// Iterates over the records in a range as the transaction sees them.
    pub(super) fn walk<'a>(&'a self, key: &str, records: &'a dyn KeyStates, range: &NameRange) -> Walk<'a> {
        let stored = self.walk_stored(key, records, range.clone());
        if range.is_ordered() {
            let written = range.select(&self.ordered).map(|(address, element)| (address.clone(), element));
            return Box::new(join(stored, written, range.is_reverse).map(|joined| {
                let (address, stored, written) = joined?;
                let unchanged =
                    stored.flatten().filter(|element| !self.changes.elements.contains_key(&element.address));
                Ok((address, written.cloned().or(unchanged)))
            }));
        }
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
        collection.walk(key, records, &range)
    }

    pub(super) fn insert(&mut self, address: Name, change: ElementChange) {
        debug_assert_eq!(address.kind(), self.changes.kind);
        let is_ordered = self.changes.kind.is_ordered();
        if let Some(earlier) = self.changes.elements.get(&address) {
            self.changes.bytes -= bytes(earlier);
            if is_ordered && let Some(replaced) = element(&address, earlier) {
                self.ordered.remove(&replaced.ordered_address());
            }
        }
        self.changes.bytes += bytes(&change);
        if is_ordered && let Some(written) = element(&address, &change) {
            self.ordered.insert(written.ordered_address(), written);
        }
        self.changes.elements.insert(address, change);
    }

    /// Notes that an element at this end was removed.
    pub(super) fn note_pop(&mut self, end: End, element: &Element) {
        // The store has long names in another order.
        if element.address.short().is_none() {
            return;
        }
        let address = element.ordered_address();
        let popped = &mut self.popped[end as usize];
        // The element may be one that this transaction has put before those that it had popped.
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
