//! Garbage collection of elements. A bulk removal leaves their records in place, and a *mask* hides them from readers.
//! A *sweep* rewrites the records in some ranges as readers see them, and then drops the mask. That changes nothing for readers,
//! so it needs no op and no peer. A sweep without a removal [migrates](crate::disk::migration::elements) records.
//!
//! A sweep is a record of the engine, which each round changes together with the elements. So it survives any restart.

use std::collections::VecDeque;
use std::sync::Arc;

use causeway_protocol::format::removal::Sweep;
use causeway_protocol::types::{End, Name, NameRange, RemovalMask};
use parking_lot::Mutex;

use super::layout::{ElementPlace, ElementPrefix, may_have_resets};
use super::masks::ElementState;
use super::read;
use crate::StorageError;
use crate::disk::engine::read_versions::ReadVersion;
use crate::disk::engine::{Engine, EngineWrite, UserKey};
use crate::disk::record::{self, RecordKey};

/// The limits for the records that one round reads. Commits wait only while the round writes.
const ROUND_RECORDS: usize = 1_024;
const ROUND_BYTES: usize = 8 << 20;

/// How many elements `find_gaps` reads from each end of a collection. This is more than a pop reads ahead.
const GAP_SEARCH_ELEMENTS: usize = 64;

/// Records of the engine; `None` deletes one.
type Rewrites = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// The unfinished sweeps, with their ids. They take turns.
pub(crate) type SweepQueue = Mutex<VecDeque<(u64, Sweep)>>;

/// One round of a sweep. Rounds must not overlap.
pub(crate) struct SweepRound {
    id: u64,
    sweep: Sweep,
    version: ReadVersion,
    /// The records that must be rewritten. Those of elements have their rewrites as of `version`.
    found: Vec<(UserKey, Option<Rewrites>)>,
    /// Where the next round continues, unless the range is done.
    next: Option<Vec<u8>>,
}

impl Engine {
    /// Returns the id of the sweep.
    pub(crate) fn add_sweep(&self, write: &EngineWrite, sweep: Sweep) -> u64 {
        let id = self.unique_number();
        write.put(&RecordKey::Sweep(id).encode(), Some(&sweep.encode()));
        self.sweeps.lock().push_back((id, sweep));
        id
    }

    /// Reads the sweeps from the tables.
    pub(crate) fn recover_sweeps(&self) -> Result<(), StorageError> {
        let version = self.now();
        let mut state = ElementState::default();
        let ancestry = Arc::new(self.ancestry(&version)?);
        for record in self.range(&version, record::sweeps_range()) {
            let (key, value) = record?;
            let id = record::read_sweep_key(&key)?;
            let sweep = Sweep::decode(&value).map_err(|error| StorageError::damaged("a sweep", error))?;
            match sweep.removal.clone() {
                Some(removal) => {
                    let mask = RemovalMask { removal, ancestry: ancestry.clone() };
                    state.add_mask(prefix_of(&sweep.ranges[0].start)?, id, mask.into());
                }
                None => state.is_migrating = true,
            }
            self.sweeps.lock().push_back((id, sweep));
        }
        self.versions.change_elements(|recovered| *recovered = state);
        self.find_gaps()
    }

    /// Finds the *gaps* at both ends of each masked collection: the ranges of removed records that reads skip. Gaps are not stored,
    /// so the first write after a start would otherwise have to walk over these records.
    fn find_gaps(&self) -> Result<(), StorageError> {
        let version = self.now();
        for (_, Sweep { removal, ranges }) in &*self.sweeps.lock() {
            let Some(removal) = removal else { continue };
            for end in [End::First, End::Last] {
                let names = NameRange::in_order(removal.kind).read_from(end);
                // The engine notes a damaged record. That must not keep the node from starting.
                self.elements_at(&version, prefix_of(&ranges[0].start)?, &names)
                    .take(GAP_SEARCH_ELEMENTS)
                    .for_each(drop);
            }
        }
        Ok(())
    }
}

fn prefix_of(stored: &[u8]) -> Result<ElementPrefix, StorageError> {
    ElementPrefix::of_stored(stored).ok_or_else(|| StorageError::damaged("an element", "its key is invalid"))
}

impl SweepRound {
    /// Begins a round of the sweep whose turn it is, if there is any sweep. Call between writes.
    pub(crate) fn begin(engine: &Engine) -> Option<Self> {
        let mut sweeps = engine.sweeps.lock();
        let (id, sweep) = sweeps.front()?.clone();
        sweeps.rotate_left(1);
        Some(Self { id, sweep, version: engine.now(), found: Vec::new(), next: None })
    }

    /// Reads the next records. Writes may go on meanwhile.
    pub(crate) fn search(&mut self, engine: &Engine) -> Result<(), StorageError> {
        let range = self.sweep.ranges.last().expect("a sweep has a range");
        let mut bytes = 0;
        for (count, record) in engine.range(&self.version, &*range.start..&*range.end).enumerate() {
            let (key, value) = record?;
            if count == ROUND_RECORDS || bytes >= ROUND_BYTES {
                self.next = Some(key.to_vec());
                break;
            }
            bytes += value.len();
            let rewrites = self.rewrites(engine, &self.version, &key, &value)?;
            if !rewrites.is_empty() {
                // An empty record belongs to the reset index. It depends on its element's record, so `finish` checks it again.
                self.found.push((key, (!value.is_empty()).then_some(rewrites)));
            }
        }
        Ok(())
    }

    /// Rewrites the records that were found, and stores the progress. Call between writes.
    pub(crate) fn finish(mut self, engine: &Engine) -> Result<(), StorageError> {
        let now = engine.now();
        let buffer = &now.buffers[0];
        let has_all_writes = Arc::ptr_eq(buffer, &self.version.buffers[0]);
        let mut all = Rewrites::new();
        for (key, rewrites) in std::mem::take(&mut self.found) {
            if let Some(still_valid) = rewrites.filter(|_| has_all_writes && !buffer.has_key(&key)) {
                all.extend(still_valid);
            } else if let Some(value) = engine.get(&now, &key)? {
                all.extend(self.rewrites(engine, &now, &key, &value)?);
            }
        }
        let write = engine.begin_write();
        for (key, value) in all {
            write.put(&key, value.as_deref());
        }
        // Begins the block counts of large collections: some round of the migration ends inside each of them.
        if let (None, Some(next)) = (&self.sweep.removal, &self.next) {
            engine.begin_counts_of(next);
        }
        self.store_progress(engine, &write)
    }

    fn store_progress(self, engine: &Engine, write: &EngineWrite) -> Result<(), StorageError> {
        let Self { id, mut sweep, next, .. } = self;
        let range = sweep.ranges.pop().expect("a sweep has a range");
        sweep.ranges.extend(next.map(|next| next..range.end));
        let mut sweeps = engine.sweeps.lock();
        let place = sweeps.iter().rposition(|(other, _)| *other == id).expect("only its last round ends a sweep");
        if !sweep.ranges.is_empty() {
            write.put(&RecordKey::Sweep(id).encode(), Some(&sweep.encode()));
            sweeps[place].1 = sweep;
            return Ok(());
        }
        let masked = sweep.removal.map(|_| prefix_of(&range.start)).transpose()?;
        write.put(&RecordKey::Sweep(id).encode(), None);
        sweeps.remove(place);
        engine.versions.change_elements(|state| match masked {
            Some(prefix) => state.remove_mask(&prefix, id),
            None => state.is_migrating = false,
        });
        Ok(())
    }

    /// Returns the writes that apply the masks to a record of the engine, and move it to its place in the current layout.
    fn rewrites(
        &self,
        engine: &Engine,
        version: &ReadVersion,
        key: &[u8],
        value: &[u8],
    ) -> Result<Rewrites, StorageError> {
        let prefix = prefix_of(key)?;
        match prefix.place(key) {
            Some(ElementPlace::Value(name)) => self.rewrites_of_element(engine, version, &prefix, &name, value),
            Some(ElementPlace::ResetIndex(name)) => {
                let record = read::element(&engine.reader, version, &prefix, &name)?;
                let is_stale = !prefix.listings(&name, &record).contains(&key.to_vec());
                Ok(Vec::from_iter(is_stale.then(|| (key.to_vec(), None))))
            }
            Some(ElementPlace::Tombstone(_)) | None => Ok(Rewrites::new()),
        }
    }

    fn rewrites_of_element(
        &self,
        engine: &Engine,
        version: &ReadVersion,
        prefix: &ElementPrefix,
        name: &Name,
        value: &[u8],
    ) -> Result<Rewrites, StorageError> {
        let stored = read::decode(&engine.reader, prefix, value)?;
        let shown = version.elements.masks_of(prefix).apply(name, stored.clone());
        let mut rewrites = Rewrites::new();
        if shown.unpacked_len() < stored.unpacked_len() || !shown.has_value() {
            let put = |key: &[u8], value: Option<&[u8]>| rewrites.push((key.into(), value.map(Into::into)));
            prefix.change(name, &stored, &shown, put);
        }
        if self.sweep.removal.is_none() && may_have_resets(name) {
            rewrites.extend(prefix.listings(name, &shown).into_iter().map(|key| (key, Some(Vec::new()))));
        }
        Ok(rewrites)
    }
}
