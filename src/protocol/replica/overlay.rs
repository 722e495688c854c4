//! The overlay: the records that staged ops wrote. They take precedence over the store until these ops are durable.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::iter;
use std::ops::Range;
use std::sync::Arc;

use indexmap::IndexMap;
use siphasher::sip::SipHasher13;

use super::effect::{AppliedDelete, KeyUpdate};
use crate::causality::{Dot, NodeId, WallMs};
use crate::types::{
    BlockCounts, CollectionType, DatabaseSet, ElementRecords, Key, KeyStates, Name, NameRange, OpSettings,
    RecordChange, RecordCursor, ResetNeed, Sibling, Siblings, StringChunk, StringDigest, Unreadable, join,
};

#[derive(Debug)]
pub(super) struct Overlay(IndexMap<Key, StagedKey, SeededHasher>);

/// The staged records of one key, each with the log position of the last op that wrote it.
#[derive(Debug, Default)]
struct StagedKey {
    position: u64,
    siblings: Siblings,
    elements: BTreeMap<Name, (u64, Siblings)>,
    /// Caches of the first or last records of a list or a score index: one for each end from which a command has read.
    windows: RefCell<Vec<EndWindow>>,
    /// The block counts of the stored and staged elements, if they were read since the last commit.
    counts: RefCell<Option<Arc<BlockCounts>>>,
    /// The staged bulk deletes, with their log positions. The other fields reflect them already, but the store may not.
    bulk_deletes: Vec<(u64, AppliedDelete)>,
}

impl StagedKey {
    fn select<'a>(&'a self, range: &NameRange) -> impl Iterator<Item = (Name, Siblings)> + use<'a> {
        range.select(&self.elements).map(|(name, (_, record))| (name.clone(), record.clone()))
    }

    /// Applies the staged bulk deletes to a stored record, and returns the siblings that survive.
    fn masked(&self, name: &Name, stored: Siblings) -> Siblings {
        self.bulk_deletes.iter().fold(stored, |record, (_, delete)| delete.mask.apply(name, record))
    }

    fn all_masked<'a>(&'a self, stored: ElementRecords<'a>) -> ElementRecords<'a> {
        Box::new(stored.map(|record| {
            let (name, stored) = record?;
            let left = self.masked(&name, stored);
            Ok((name, left))
        }))
    }

    /// Reads a range of the store. Skips the *gaps*, the ranges in which a staged bulk delete has left no value, so that no scan
    /// iterates over the deleted records.
    fn read<'a>(&'a self, stored: &'a dyn KeyStates, key: &str, range: &NameRange) -> ElementRecords<'a> {
        if self.bulk_deletes.is_empty() {
            return stored.elements(key, range);
        }
        let mut subranges = vec![range.clone()];
        for (_, delete) in self.bulk_deletes.iter().filter(|_| !range.has_tombstones) {
            subranges = subranges.into_iter().flat_map(|subrange| delete.outside_gaps(subrange)).collect();
        }
        if range.is_reverse {
            subranges.reverse();
        }
        let key = Key::from(key);
        self.all_masked(Box::new(subranges.into_iter().flat_map(move |subrange| stored.elements(&key, &subrange))))
    }
}

/// Caches the records at one end of a list or a score index, stored or staged. So a pop does not iterate over the records that
/// earlier staged pops have deleted, and few pushes and pops read the store.
#[derive(Debug)]
struct EndWindow {
    /// The range of the whole list or score index. It is read from the end that this window caches.
    range: NameRange,
    /// All records from the cached end up to `through`, except those that the range [hides](NameRange::hides), such as the elements
    /// from before the key last expired. Pops never remove hidden records, so if the window cached them, they would stay and use up
    /// its capacity.
    records: BTreeMap<Name, Siblings>,
    through: Name,
}

impl EndWindow {
    /// How many records a new `EndWindow` reads from its end of the collection. The number is small, because most of these caches
    /// serve only one command.
    const FIRST_RECORDS: usize = 2;
    const MAX_RECORDS: usize = 32;
    const MAX_BYTES: usize = 64 << 10;

    fn is_overfull(records: &BTreeMap<Name, Siblings>) -> bool {
        let bytes = || records.values().map(Siblings::size).sum::<usize>();
        records.len() > Self::MAX_RECORDS || (records.len() > 1 && bytes() > Self::MAX_BYTES)
    }

    fn write(&mut self, name: &Name, record: &Siblings) {
        if record.is_empty() || self.range.hides(name, record) {
            self.records.remove(name);
        } else if self.range.contains(name) && !self.range.is_before(&self.through, name) {
            self.records.insert(name.clone(), record.clone());
            while Self::is_overfull(&self.records) {
                let _ = if self.range.is_reverse { self.records.pop_first() } else { self.records.pop_last() };
                let last =
                    if self.range.is_reverse { self.records.first_key_value() } else { self.records.last_key_value() };
                self.through = last.map_or(name, |(last, _)| last).clone();
            }
        }
    }
}

/// Hashes with a seed that clients don't know, so that they can't choose colliding keys.
#[derive(Debug)]
struct SeededHasher(u64);

impl BuildHasher for SeededHasher {
    type Hasher = SipHasher13;

    fn build_hasher(&self) -> SipHasher13 {
        SipHasher13::new_with_keys(self.0, 0)
    }
}

impl Overlay {
    /// The capacity to which the map shrinks after a large commit. Each commit removes keys from the map, which takes time in
    /// proportion to its capacity, even if it is nearly empty.
    const KEPT_CAPACITY: usize = 4_096;
    const FEW_ELEMENTS: usize = 64;

    pub(super) fn new(seed: u64) -> Self {
        Self(IndexMap::with_hasher(SeededHasher(seed)))
    }

    pub(super) fn insert(&mut self, position: u64, update: &KeyUpdate) {
        let staged = self.0.entry(update.key.clone()).or_default();
        staged.position = position;
        staged.siblings = update.siblings.clone();
        for delete in &update.bulk_deletes {
            for (name, (_, record)) in &mut staged.elements {
                *record = delete.mask.apply(name, std::mem::take(record));
            }
            staged.windows.get_mut().clear();
            staged.counts.take();
            staged.bulk_deletes.push((position, delete.clone()));
        }
        for RecordChange { name, before, after } in &update.elements {
            if let Some(counts) = staged.counts.get_mut() {
                Arc::make_mut(counts).change(name, before, after);
            }
            for window in staged.windows.get_mut() {
                window.write(name, after);
            }
        }
        let record = |change: &RecordChange| (change.name.clone(), (position, change.after.clone()));
        if update.elements.len() > Self::FEW_ELEMENTS.max(staged.elements.len()) {
            // `from_iter` below sorts the records, which is faster if most are in order already. For a sorted set, the records of
            // the members are in order, but those of the score index are not. So put the members first, and the score index last.
            let members = update.elements.iter().filter(|change| !change.name.is_by_score());
            let index = update.elements.iter().filter(|change| change.name.is_by_score());
            let mut records = Vec::with_capacity(update.elements.len());
            records.extend(members.chain(index).map(record));
            // Build the B-tree in bulk: inserting sorted records one by one would leave its nodes half empty.
            staged.elements.append(&mut BTreeMap::from_iter(records));
        } else {
            staged.elements.extend(update.elements.iter().map(record));
        }
    }

    pub(super) fn drop_through(&mut self, through: u64) {
        self.0.retain(|_, staged| {
            if staged.position > through {
                staged.elements.retain(|_, (last, _)| *last > through);
                staged.bulk_deletes.retain(|(position, _)| *position > through);
                // Read the block counts from the store again after each commit, because only the store splits the blocks that grow.
                staged.counts.take();
            }
            staged.position > through
        });
        self.0.shrink_to(Self::KEPT_CAPACITY.max(4 * self.0.len()));
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn get(&self, key: &str) -> Option<&Siblings> {
        self.0.get(key).map(|staged| &staged.siblings)
    }

    pub(super) fn over<'a>(&'a self, stored: &'a dyn KeyStates) -> StagedRecords<'a> {
        StagedRecords { overlay: self, stored }
    }
}

/// The staged changes, which the store may not have yet, together with the time and the settings for the next write.
#[derive(Clone, Copy, Debug)]
pub struct StagedState<'a> {
    pub(super) overlay: &'a Overlay,
    pub(super) node: NodeId,
    pub(super) max_trimmed: u64,
    /// The log position of the last staged op.
    pub position: u64,
    pub cluster_time: WallMs,
    pub(super) sessions: DatabaseSet,
    pub(super) invalidated: DatabaseSet,
}

impl<'a> StagedState<'a> {
    /// Returns what a transaction must know of the next op, such as its unique id.
    pub fn op(self) -> OpSettings {
        OpSettings {
            id: self.overlay.0.hasher().hash_one(self.position),
            node: self.node,
            process: self.overlay.0.hasher().hash_one(()),
            sessions: self.sessions,
            max_trimmed: self.max_trimmed,
            invalidated: self.invalidated,
        }
    }

    /// Returns the records as of the last staged op. `stored` has the records as of the last commit.
    pub fn over(self, stored: &'a dyn KeyStates) -> StagedRecords<'a> {
        self.overlay.over(stored)
    }

    /// Iterates over the keys that staged ops wrote or deleted.
    pub fn keys(self) -> impl Iterator<Item = &'a Key> {
        self.overlay.0.keys()
    }
}

/// The records as of the last staged op. A long value may be missing if the underlying store does not load it.
#[derive(Clone, Copy)]
pub struct StagedRecords<'a> {
    overlay: &'a Overlay,
    stored: &'a dyn KeyStates,
}

impl KeyStates for StagedRecords<'_> {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        let Some(staged) = self.overlay.get(key) else { return self.stored.siblings(key) };
        if staged.is_loaded() {
            return Ok(staged.clone());
        }
        // Load the missing values from the store. A staged sibling lacks its value only if it was read from the store without that
        // value. No staged op has replaced such a sibling, so the store still has it.
        let stored = self.stored.siblings(key)?;
        let load = |it: &Sibling| it.with(stored.get(it.dot).unwrap_or(it).value.clone(), it.expiry);
        Ok(staged.with(staged.iter().map(load).collect()))
    }

    fn siblings_in_line(&self, key: &str) -> Result<Siblings, Unreadable> {
        self.overlay.get(key).map_or_else(|| self.stored.siblings_in_line(key), |staged| Ok(staged.clone()))
    }

    fn digest(&self, key: &str, dot: Dot) -> Result<Option<StringDigest>, Unreadable> {
        self.stored.digest(key, dot)
    }

    fn string_chunk(&self, key: &str, dot: Dot, range: Range<usize>) -> Result<StringChunk, Unreadable> {
        self.stored.string_chunk(key, dot, range)
    }

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        self.element_over(key, name, || self.stored.element(key, name))
    }

    fn element_with_value(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        self.element_over(key, name, || self.stored.element_with_value(key, name))
    }

    fn cursor(&self, key: &str, range: &NameRange) -> Option<Box<dyn RecordCursor + '_>> {
        let differs = |staged: &StagedKey| !staged.bulk_deletes.is_empty() || staged.select(range).next().is_some();
        if self.overlay.0.get(key).is_some_and(differs) { None } else { self.stored.cursor(key, range) }
    }

    fn read_ahead(&self, key: &str, range: &NameRange, records: usize) {
        if !self.overlay.0.contains_key(key) {
            self.stored.read_ahead(key, range, records);
        }
    }

    fn mask_count(&self, key: &str) -> usize {
        self.stored.mask_count(key) + self.overlay.0.get(key).map_or(0, |staged| staged.bulk_deletes.len())
    }

    fn block_counts(&self, key: &str, kind: CollectionType) -> Result<Option<Arc<BlockCounts>>, Unreadable> {
        let Some(staged) = self.overlay.0.get(key) else { return self.stored.block_counts(key, kind) };
        if let Some(known) = staged.counts.borrow().as_ref().filter(|counts| counts.kind() == kind) {
            return Ok(Some(known.clone()));
        }
        let Some(mut counts) = self.stored.block_counts(key, kind)?.map(Arc::unwrap_or_clone) else { return Ok(None) };
        for extent in staged.bulk_deletes.iter().flat_map(|(_, delete)| &delete.extents) {
            counts.forget(extent);
        }
        // The store's counts may include some of the staged ops already. So correct them by comparing each staged
        // record with the stored one.
        for (name, record) in staged.select(&NameRange::in_order(kind)) {
            counts.change(&name, &self.stored.element(key, &name)?, &record);
        }
        Ok(Some(staged.counts.borrow_mut().insert(counts.into()).clone()))
    }

    fn elements_with(&self, need: ResetNeed, key: &str, kind: CollectionType) -> ElementRecords<'_> {
        let stored = self.stored.elements_with(need, key, kind);
        let Some(staged) = self.overlay.0.get(key) else { return stored };
        let unchanged = staged
            .all_masked(stored)
            .filter(|record| !matches!(record, Ok((name, _)) if staged.elements.contains_key(name)));
        Box::new(staged.select(&NameRange::of(kind)).map(Ok).chain(unchanged))
    }

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_> {
        let Some((key, staged)) = self.overlay.0.get_key_value(key) else { return self.stored.elements(key, range) };
        if !range.is_from_an_end() {
            return self.joined(key, staged, range);
        }
        let index = match self.window(key, staged, range) {
            Ok(Some(index)) => index,
            nothing => return Box::new(nothing.err().map(Err).into_iter()),
        };
        let records = *self;
        let mut rest = range.clone();
        let near = iter::from_fn(move || {
            let window = &staged.windows.borrow()[index];
            let (name, record) = rest.select(&window.records).next()?;
            rest = rest.clone().after(name.clone());
            Some(Ok((name.clone(), record.clone())))
        });
        let far = iter::once_with(move || {
            let EndWindow { range, through, .. } = &staged.windows.borrow()[index];
            records.joined(key, staged, &range.clone().after(through.clone()))
        });
        Box::new(near.chain(far.flatten()))
    }
}

impl<'a> StagedRecords<'a> {
    fn element_over(
        self,
        key: &str,
        name: &Name,
        stored: impl FnOnce() -> Result<Siblings, Unreadable>,
    ) -> Result<Siblings, Unreadable> {
        let Some(staged) = self.overlay.0.get(key) else { return stored() };
        if let Some((_, record)) = staged.elements.get(name) {
            return Ok(record.clone());
        }
        match staged.windows.borrow().iter().find_map(|window| window.records.get(name)) {
            Some(record) => Ok(record.clone()),
            None => Ok(staged.masked(name, stored()?)),
        }
    }

    /// Returns the index of the `EndWindow` that caches this range. Creates that window, or refills it, if it has no records.
    /// Returns `None` if the range has no record.
    fn window(self, key: &str, staged: &'a StagedKey, range: &NameRange) -> Result<Option<usize>, Unreadable> {
        let mut windows = staged.windows.borrow_mut();
        let index = windows.iter().position(|window| window.range == *range);
        if index.is_some_and(|index| !windows[index].records.is_empty()) {
            return Ok(index);
        }
        let rest = index.map(|index| windows[index].through.clone()).into_iter().fold(range.clone(), NameRange::after);
        let mut records = BTreeMap::new();
        let count = if index.is_some() { EndWindow::MAX_RECORDS } else { EndWindow::FIRST_RECORDS };
        let mut through = None;
        let mut bytes = 0;
        let is_hidden = |record: &Result<_, _>| matches!(record, Ok((name, record)) if range.hides(name, record));
        for record in self.joined(key, staged, &rest).filter(|record| !is_hidden(record)).take(count) {
            let (name, record) = record?;
            bytes += record.size();
            records.insert(through.insert(name).clone(), record);
            if bytes > EndWindow::MAX_BYTES {
                break;
            }
        }
        let Some(through) = through else { return Ok(None) };
        let window = EndWindow { range: range.clone(), records, through };
        match index {
            Some(index) => windows[index] = window,
            None => windows.push(window),
        }
        Ok(index.or(Some(windows.len() - 1)))
    }

    fn joined(self, key: &str, staged: &'a StagedKey, range: &NameRange) -> ElementRecords<'a> {
        let stored = staged.read(self.stored, key, range);
        Box::new(join(stored, staged.select(range), range.is_reverse).filter_map(|joined| match joined {
            Ok((name, stored, staged)) => staged.or(stored).filter(|it| !it.is_empty()).map(|it| Ok((name, it))),
            Err(error) => Some(Err(error)),
        }))
    }
}
