//! The records of a volume: those of keys, and those of their elements.

use std::collections::BTreeMap;

use causeway_protocol::format;
use causeway_protocol::replica::{AppliedRemoval, KeyUpdate};
use causeway_protocol::types::{Address, ElementRecords, Key, KeyStates, Name, NameRange, Siblings, Unreadable};

#[derive(Clone, Debug, Default)]
pub struct RecordStore {
    keys: BTreeMap<Key, Siblings>,
    elements: BTreeMap<Key, BTreeMap<Name, Siblings>>,
}

impl RecordStore {
    /// Writes a record as its format keeps it, or deletes it if it has no siblings.
    pub fn put(&mut self, key: &Key, element: Option<&Name>, siblings: &Siblings) {
        let stored = (!siblings.is_empty())
            .then(|| format::siblings::decode(&format::siblings::encode(siblings)).expect("as it was encoded"));
        match (element, stored) {
            (None, Some(stored)) => self.keys.insert(key.clone(), stored),
            (None, None) => self.keys.remove(key),
            (Some(name), Some(stored)) => self.elements.entry(key.clone()).or_default().insert(name.clone(), stored),
            (Some(name), None) => self.elements.get_mut(key).and_then(|elements| elements.remove(name)),
        };
    }

    pub fn update(&mut self, KeyUpdate { key, siblings, removals, elements, .. }: &KeyUpdate) {
        self.put(key, None, siblings);
        for removal in removals {
            self.remove(key, removal);
        }
        for change in elements {
            self.put(key, Some(&change.name), &change.after);
        }
    }

    /// Does at once what a real store does later. Like that, it trusts the extents, and never finds a value in a gap.
    fn remove(&mut self, key: &Key, AppliedRemoval { mask, extents, gaps }: &AppliedRemoval) {
        let Some(elements) = self.elements.get_mut(key) else { return };
        elements.retain(|name, record| {
            if extents.iter().any(|extent| extent.contains(name)) {
                *record = mask.apply(name, record.clone());
            }
            let is_skipped = record.has_value() && gaps.iter().any(|gap| gap.names.contains(name));
            !record.is_empty() && !is_skipped
        });
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.elements.values().all(BTreeMap::is_empty)
    }

    pub fn keys(&self) -> impl ExactSizeIterator<Item = (&Key, &Siblings)> {
        self.keys.iter()
    }

    /// Returns all records after an address, in order. The score index is local, so it is not among them.
    pub fn after(&self, after: Option<&Address>) -> Vec<(Address, Siblings)> {
        let keys = self.keys.iter().map(|(key, siblings)| (key.clone().into(), siblings.clone()));
        let elements = self.elements.iter().flat_map(|(key, elements)| {
            NameRange::all()
                .select(elements)
                .map(|(name, it)| (Address { key: key.clone(), element: Some(name.clone()) }, it.clone()))
        });
        let mut all: Vec<_> = keys.chain(elements).filter(|(address, _)| Some(address) > after).collect();
        all.sort_by(|(one, _), (other, _)| one.cmp(other));
        all
    }
}

impl KeyStates for RecordStore {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        Ok(self.keys.get(key).cloned().unwrap_or_default())
    }

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        Ok(self.elements.get(key).and_then(|elements| elements.get(name)).cloned().unwrap_or_default())
    }

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_> {
        let selected = self.elements.get(key).map(|elements| range.select(elements)).into_iter().flatten();
        let has_tombstones = range.has_tombstones;
        let selected = selected.filter(move |(_, record)| has_tombstones || record.has_value());
        Box::new(selected.map(|(name, siblings)| Ok((name.clone(), siblings.clone()))))
    }
}
