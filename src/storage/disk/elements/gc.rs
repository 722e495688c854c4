//! Garbage collection of elements. A bulk delete leaves the elements' records in place, and a *mask* hides them from readers. A *GC
//! pass* rewrites the records in some ranges as readers see them, and then drops the mask. That changes nothing for readers, so it
//! needs no op and no peer. A GC pass without a bulk delete [migrates](crate::disk::migration::elements) records.
//!
//! A GC pass runs in short *rounds*. Its progress is a record in the engine, which each round writes together with the elements. So a
//! pass survives any restart.

use std::collections::VecDeque;
use std::sync::Arc;

use causeway_protocol::format::bulk_delete::GcPass;
use causeway_protocol::types::{DeleteMask, End, Name, NameRange};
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

/// How many elements `find_gaps` reads from each end of a collection, to cache the ranges of deleted records (*gaps*) there. This
/// is more than a pop such as `LPOP` prefetches, so the first pop finds the gaps on its way already cached.
const GAP_SEARCH_ELEMENTS: usize = 64;

/// Writes to the engine, as keys with their values. A value of `None` deletes the record.
type Rewrites = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// The unfinished GC passes, with their ids. Their rounds run in round-robin order.
pub(crate) type GcPassQueue = Mutex<VecDeque<(u64, GcPass)>>;

/// One round of a GC pass. Rounds must not overlap.
pub(crate) struct GcPassRound {
    id: u64,
    gc_pass: GcPass,
    version: ReadVersion,
    /// The engine keys of the records that this round must rewrite. For an element's record, the second value has the necessary
    /// writes, computed from the snapshot `version`. For a record of the [reset index](super::layout) it is `None`, and `finish`
    /// computes the writes.
    found: Vec<(UserKey, Option<Rewrites>)>,
    /// The key at which the next round continues. `None` if the range is done.
    next: Option<Vec<u8>>,
}

impl Engine {
    /// Stores a new GC pass as a part of `write`, and queues it. Returns the id of the pass.
    pub(crate) fn add_gc_pass(&self, write: &EngineWrite, gc_pass: GcPass) -> u64 {
        let id = self.unique_number();
        write.put(&RecordKey::GcPass(id).encode(), Some(&gc_pass.encode()));
        self.gc_passes.lock().push_back((id, gc_pass));
        id
    }

    /// Loads the unfinished GC passes from the tables, and restores their masks.
    pub(crate) fn recover_gc_passes(&self) -> Result<(), StorageError> {
        let version = self.now();
        let mut state = ElementState::default();
        let ancestry = Arc::new(self.ancestry(&version)?);
        for record in self.range(&version, record::gc_passes_range()) {
            let (key, value) = record?;
            let id = record::read_gc_pass_key(&key)?;
            let gc_pass = GcPass::decode(&value).map_err(|error| StorageError::damaged("a sweep", error))?;
            match gc_pass.delete.clone() {
                Some(delete) => {
                    let mask = DeleteMask { delete, ancestry: ancestry.clone() };
                    state.add_mask(prefix_of(&gc_pass.ranges[0].start)?, id, mask.into());
                }
                None => state.is_migrating = true,
            }
            self.gc_passes.lock().push_back((id, gc_pass));
        }
        self.versions.change_elements(|recovered| *recovered = state);
        self.find_gaps()
    }

    /// Reads both ends of each collection with an unfinished bulk delete, so that the cache learns the *gaps* there. A gap is a range
    /// of deleted records that reads skip. A restart loses the cached gaps, so the first write after it would otherwise have to walk
    /// over all these records.
    fn find_gaps(&self) -> Result<(), StorageError> {
        let version = self.now();
        for (_, GcPass { delete, ranges }) in &*self.gc_passes.lock() {
            let Some(delete) = delete else { continue };
            for end in [End::First, End::Last] {
                let names = NameRange::in_order(delete.kind).read_from(end);
                // Ignores errors, because damage must not prevent the node from starting. The engine records the damage.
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

impl GcPassRound {
    /// Begins a round of the next GC pass in the queue. Returns `None` if there is no pass. No write to the engine may run during
    /// this call.
    pub(crate) fn begin(engine: &Engine) -> Option<Self> {
        let mut gc_passes = engine.gc_passes.lock();
        let (id, gc_pass) = gc_passes.front()?.clone();
        gc_passes.rotate_left(1);
        Some(Self { id, gc_pass, version: engine.now(), found: Vec::new(), next: None })
    }

    /// Reads the next records of the pass, and collects those that must be rewritten. Writes may run concurrently.
    pub(crate) fn search(&mut self, engine: &Engine) -> Result<(), StorageError> {
        let range = self.gc_pass.ranges.last().expect("a GC pass has a range");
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
                // A record with an empty value belongs to the reset index, which lists the elements for which a bulk delete must
                // leave resets. Whether such a record must be deleted depends on its element's record, which a concurrent write may
                // change. So `rewrites` is not kept for it, and `finish` computes the writes again.
                self.found.push((key, (!value.is_empty()).then_some(rewrites)));
            }
        }
        Ok(())
    }

    /// Rewrites the records that were found, and stores the progress. No other write to the engine may run during this call.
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
        // The GC pass that migrates elements from an older format (it has no `delete`) also creates the block counts of large
        // collections. It does so only for the collection in which this round has stopped. That is enough: if a collection has more
        // records than one round reads, some round must stop inside it.
        if let (None, Some(next)) = (&self.gc_pass.delete, &self.next) {
            engine.begin_counts_of(next);
        }
        self.store_progress(engine, &write)
    }

    fn store_progress(self, engine: &Engine, write: &EngineWrite) -> Result<(), StorageError> {
        let Self { id, mut gc_pass, next, .. } = self;
        let range = gc_pass.ranges.pop().expect("a GC pass has a range");
        gc_pass.ranges.extend(next.map(|next| next..range.end));
        let mut gc_passes = engine.gc_passes.lock();
        let place = gc_passes.iter().rposition(|(other, _)| *other == id).expect("only its last round ends a GC pass");
        if !gc_pass.ranges.is_empty() {
            write.put(&RecordKey::GcPass(id).encode(), Some(&gc_pass.encode()));
            gc_passes[place].1 = gc_pass;
            return Ok(());
        }
        let masked = gc_pass.delete.map(|_| prefix_of(&range.start)).transpose()?;
        write.put(&RecordKey::GcPass(id).encode(), None);
        gc_passes.remove(place);
        engine.versions.change_elements(|state| match masked {
            Some(prefix) => state.remove_mask(&prefix, id),
            None => state.is_migrating = false,
        });
        Ok(())
    }

    /// Returns the writes that bring one record of the engine up to date. They remove the values that bulk deletes have masked. If
    /// the record is stored in an older [layout](super::layout), they also move it to its place in the current one.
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
        if self.gc_pass.delete.is_none() && may_have_resets(name) {
            rewrites.extend(prefix.listings(name, &shown).into_iter().map(|key| (key, Some(Vec::new()))));
        }
        Ok(rewrites)
    }
}
