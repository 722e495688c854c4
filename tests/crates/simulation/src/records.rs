//! The records of a volume: those of keys, and those of their elements. Like the real store, it has cursors and block counts, so that
//! the oracles judge the ways of reading that a node takes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use causeway_protocol::causality::{Dot, WallMs};
use causeway_protocol::format;
use causeway_protocol::format::siblings::EncodedRecord;
use causeway_protocol::replica::{AppliedDelete, KeyUpdate};
use causeway_protocol::types::{
    Address, BlockCounts, BlockCut, CollectionType, ElementRecord, ElementRecords, Key, KeyStates, Name, NameRange,
    RecordCursor, ResetNeed, Siblings, StringChunk, StringDigest, Unreadable,
};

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

    pub fn update(&mut self, KeyUpdate { key, siblings, bulk_deletes, elements, .. }: &KeyUpdate) {
        self.put(key, None, siblings);
        for delete in bulk_deletes {
            self.remove(key, delete);
        }
        for change in elements {
            self.put(key, Some(&change.name), &change.after);
        }
    }

    /// Does at once what a real store does later. Like that, it trusts the extents, and never finds a value in a gap.
    fn remove(&mut self, key: &Key, AppliedDelete { mask, extents, gaps }: &AppliedDelete) {
        let Some(elements) = self.elements.get_mut(key) else { return };
        elements.retain(|name, record| {
            if extents.iter().any(|extent| extent.contains(name)) {
                *record = mask.apply(name, record.clone());
            }
            let is_skipped = record.has_value() && gaps.iter().any(|gap| gap.names.contains(name));
            !record.is_empty() && !is_skipped
        });
    }

    /// Counts the elements of the lives from `since` on, in blocks of two records.
    fn count_blocks(&self, key: &str, kind: CollectionType, since: WallMs) -> Result<BlockCounts, Unreadable> {
        let mut counts = BlockCounts::new(kind, 2);
        counts.since = since;
        let mut cuts = Vec::new();
        let mut before = 0;
        for (index, record) in self.elements(key, &counts.range(0)).enumerate() {
            let (name, record) = record?;
            if index > 0 && index % 2 == 0 {
                cuts.push(BlockCut { before, fence: name.clone() });
            }
            before += u64::from(counts.record_walked(0, &name, &record));
        }
        counts.set(0, Some(before));
        counts.split(0, &cuts);
        Ok(counts)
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

    fn siblings_in_line(&self, key: &str) -> Result<Siblings, Unreadable> {
        self.siblings(key)
    }

    fn digest(&self, _: &str, _: Dot) -> Result<Option<StringDigest>, Unreadable> {
        Ok(None)
    }

    fn string_chunk(&self, key: &str, dot: Dot, _: Range<usize>) -> Result<StringChunk, Unreadable> {
        StringChunk::whole(self, key, dot)
    }

    fn element_with_value(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        self.element(key, name).map(|record| if record.has_value() { record } else { Siblings::default() })
    }

    fn cursor(&self, key: &str, range: &NameRange) -> Option<Box<dyn RecordCursor + '_>> {
        Some(Box::new(EncodingCursor { records: self.elements(key, range), current: None }))
    }

    fn read_ahead(&self, _: &str, _: &NameRange, _: usize) {}

    fn mask_count(&self, _: &str) -> usize {
        0
    }

    fn block_counts(&self, key: &str, kind: CollectionType) -> Result<Option<Arc<BlockCounts>>, Unreadable> {
        if !kind.is_ranked() {
            return Ok(None);
        }
        let of_all_lives = self.count_blocks(key, kind, WallMs(0))?;
        Ok(Some(Arc::new(match of_all_lives.needed_life(&self.siblings(key)?) {
            Some(since) => self.count_blocks(key, kind, since)?,
            None => of_all_lives,
        })))
    }

    fn elements_with(&self, need: ResetNeed, key: &str, kind: CollectionType) -> ElementRecords<'_> {
        let all = self.elements(key, &NameRange::of(kind));
        Box::new(all.filter(move |record| record.as_ref().is_ok_and(|(_, record)| need.applies_to(record))))
    }
}

/// Reads each record in place, from its encoding.
struct EncodingCursor<'a> {
    records: ElementRecords<'a>,
    current: Option<(Name, Vec<u8>)>,
}

impl RecordCursor for EncodingCursor<'_> {
    fn next(&mut self) -> Result<Option<ElementRecord<'_>>, Unreadable> {
        let Some((name, record)) = self.records.next().transpose()? else { return Ok(None) };
        let (name, bytes) = self.current.insert((name, format::siblings::encode(&record)));
        Ok(Some(match EncodedRecord::reopen(bytes).plain_at(name.as_bytes()) {
            Some(plain) => ElementRecord::Plain(name.as_bytes(), plain),
            None => ElementRecord::Whole(name.clone(), record),
        }))
    }

    fn count(&mut self) -> Result<u64, Unreadable> {
        Ok(self.records.by_ref().count() as u64)
    }
}
