//! The overlay: the records that staged ops wrote. They take precedence over the store until these ops are durable.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::iter;

use indexmap::IndexMap;
use siphasher::sip::SipHasher13;

use crate::causality::{Dot, WallMs};
use crate::types::{
    ElementRecords, Key, KeyStates, Name, NameRange, Sibling, Siblings, StringDigest, Unreadable, join,
};

#[derive(Debug)]
pub(super) struct Overlay(IndexMap<Key, StagedKey, SeededHasher>);

/// Each record has the position of the last op that wrote it.
#[derive(Debug, Default)]
struct StagedKey {
    position: u64,
    siblings: Siblings,
    elements: BTreeMap<Name, (u64, Siblings)>,
    /// The ends of a list or a score index that were read: the whole range, and a name before which it has no record. So a
    /// pop does not walk over the staged pops before it, and a push does not read the store.
    ends: RefCell<Vec<(NameRange, Name)>>,
}

/// Hashes with bits that clients don't know, so that they can't choose colliding keys.
#[derive(Debug)]
struct SeededHasher(u64);

impl BuildHasher for SeededHasher {
    type Hasher = SipHasher13;

    fn build_hasher(&self) -> SipHasher13 {
        SipHasher13::new_with_keys(self.0, 0)
    }
}

impl Overlay {
    /// The capacity that stays after a large commit. Each commit takes time in proportion to it.
    const KEPT_CAPACITY: usize = 4_096;

    pub(super) fn new(seed: u64) -> Self {
        Self(IndexMap::with_hasher(SeededHasher(seed)))
    }

    pub(super) fn insert(&mut self, position: u64, key: Key, siblings: Siblings, elements: &[(Name, Siblings)]) {
        let staged = self.0.entry(key).or_default();
        (staged.position, staged.siblings) = (position, siblings);
        for (range, first) in staged.ends.get_mut() {
            for (name, _) in elements.iter().filter(|(name, record)| !record.is_empty() && range.contains(name)) {
                if range.is_before(name, first) {
                    *first = name.clone();
                }
            }
        }
        staged.elements.extend(elements.iter().map(|(name, record)| (name.clone(), (position, record.clone()))));
    }

    pub(super) fn drop_through(&mut self, through: u64) {
        self.0.retain(|_, staged| {
            if staged.position > through {
                staged.elements.retain(|_, (last, _)| *last > through);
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

/// The state that the next write will meet, as far as the store may not have it yet.
#[derive(Clone, Copy, Debug)]
pub struct StagedState<'a> {
    pub(super) overlay: &'a Overlay,
    /// The log position of the last staged op.
    pub position: u64,
    pub cluster_time: WallMs,
}

impl<'a> StagedState<'a> {
    /// Returns a number that only the next op has. Its dot would not do: an op that opens an incarnation has none yet.
    pub fn op_id(self) -> u64 {
        self.overlay.0.hasher().hash_one(self.position)
    }

    /// Returns all records. `stored` has them as of the last commit.
    pub fn over(self, stored: &'a dyn KeyStates) -> StagedRecords<'a> {
        self.overlay.over(stored)
    }

    /// Iterates over the keys that staged ops wrote or deleted.
    pub fn keys(self) -> impl Iterator<Item = &'a Key> {
        self.overlay.0.keys()
    }
}

/// The records as of the last staged op. They have the values that the store loads.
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
        // A sibling without its value was read from the store, and no op has replaced it since.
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

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        match self.overlay.0.get(key).and_then(|staged| staged.elements.get(name)) {
            Some((_, record)) => Ok(record.clone()),
            None => self.stored.element(key, name),
        }
    }

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_> {
        let Some((key, staged)) = self.overlay.0.get_key_value(key) else { return self.stored.elements(key, range) };
        if !range.is_from_an_end() {
            return self.joined(key, staged, range);
        }
        let known = staged.ends.borrow().iter().find(|(other, _)| other == range).map(|(_, first)| first.clone());
        let (records, rest) = (*self, known.iter().cloned().fold(range.clone(), NameRange::after));
        let first = known.map(|name| self.element(key, &name).map(|record| (name, record)));
        let first = first.filter(|first| !first.as_ref().is_ok_and(|(_, record)| record.is_empty()));
        let rest = iter::once_with(move || records.joined(key, staged, &rest)).flatten();
        let mut all = first.into_iter().chain(rest).peekable();
        if let Some(Ok((first, _))) = all.peek() {
            let mut ends = staged.ends.borrow_mut();
            ends.retain(|(other, _)| other != range);
            ends.push((range.clone(), first.clone()));
        }
        Box::new(all)
    }
}

impl<'a> StagedRecords<'a> {
    fn joined(self, key: &str, staged: &'a StagedKey, range: &NameRange) -> ElementRecords<'a> {
        let stored = self.stored.elements(key, range);
        let staged = range.select(&staged.elements).map(|(name, (_, record))| (name.clone(), record.clone()));
        Box::new(join(stored, staged, range.is_reverse).filter_map(|joined| match joined {
            Ok((name, stored, staged)) => staged.or(stored).filter(|it| !it.is_empty()).map(|it| Ok((name, it))),
            Err(error) => Some(Err(error)),
        }))
    }
}
