//! Maintains the [`BlockCounts`] of large lists, sorted sets and streams: the number of elements in each block of a collection, by
//! which a read finds a rank. Each write updates the counts, and walks over the blocks whose counts have become too large or unknown.
//! A write leaves the rest of a long walk to the background task that runs GC passes.
//!
//! All counts are in memory, and take less than a byte for each element with a short name. Each snapshot has its own counts.
//! Changed counts are saved with each checkpoint, and a replay updates them like any other write.
//!
//! A collection that expires and is then written again begins a new *life*, and the elements of its earlier lives are hidden. The
//! counts include these hidden elements, until a reader requests counts for only the current life. Such counts are not saved, because
//! the stored format has no field for a life.
//!
//! A set or a hash needs counts only for picking random elements. So its counts are created when a reader requests
//! them, and are not saved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use causeway_protocol::causality::WallMs;
use causeway_protocol::format;
use causeway_protocol::replica::{AppliedDelete, RecordChange};
use causeway_protocol::types::{BlockCounts, BlockCut, CollectionType, NameRange, Siblings};
use parking_lot::Mutex;

use super::layout::{ElementPlace, ElementPrefix};
use super::read::ElementWalk;
use crate::StorageError;
use crate::disk::engine::read_versions::ReadVersion;
use crate::disk::engine::{Engine, EngineWrite};
use crate::disk::record::{self, RecordKey};

/// A collection gets counts when it would fill this many blocks. It loses the counts when it fits into one block.
const MIN_BLOCKS: u64 = 2;
/// Limits how many records a write may read to recount the blocks of one collection. The limit is this number times the capacity of a
/// block, plus twice the number of records that the write changes.
const WALKED_BLOCKS: u64 = 4;
/// A write that changes more records than this recounts no blocks itself, and leaves that to the background task. Recounting scans
/// the write buffer, which must then sort its keys. That takes memory while the large op is still in memory, too.
const MAX_WALKED_CHANGES: usize = 65_536;
/// A walk that recounts blocks has a budget of records. A long value costs one extra record for each `BYTES_PER_RECORD` bytes.
const BYTES_PER_RECORD: usize = 4 << 10;

pub(super) type CountsId = (ElementPrefix, CollectionType);

pub(crate) struct CountsMaintenance {
    min_capacity: u64,
    /// The counts that were changed or dropped since the last checkpoint.
    unsaved: Mutex<BTreeSet<CountsId>>,
    /// The block counts in which some blocks must still be recounted, because they are too large or their count is unknown.
    unfinished: Mutex<BTreeSet<CountsId>>,
    /// The collections for which readers have [requested](Self::request) block counts. Each maps to the time of the collection's
    /// first write since it last expired. The counts will exclude the elements from before that time.
    requested: Mutex<BTreeMap<CountsId, WallMs>>,
    /// Whether a reader has requested the counts of any set or hash. Until then, writes to sets and hashes skip the lookup of counts.
    counts_unranked: AtomicBool,
}

impl CountsMaintenance {
    pub(crate) fn new(min_capacity: u64) -> Self {
        Self {
            min_capacity,
            unsaved: Mutex::default(),
            unfinished: Mutex::default(),
            requested: Mutex::default(),
            counts_unranked: AtomicBool::new(false),
        }
    }

    pub(crate) fn unfinished(&self) -> usize {
        let requested = self.requested.lock().len();
        requested + self.unfinished.lock().len()
    }

    /// Asks the background task to compute the block counts of a collection. `since` is the time of the collection's first write
    /// since it last expired. The counts will leave out the elements from before that expiry, which are still stored but hidden.
    pub(crate) fn request(&self, key: &str, kind: CollectionType, since: WallMs) {
        self.counts_unranked.fetch_or(!kind.is_ranked(), Relaxed);
        self.requested.lock().insert((ElementPrefix::new(key), kind), since);
    }
}

/// What one write did to a collection.
#[derive(Default)]
struct OrderChanges<'a> {
    bulk_deletes: Vec<&'a AppliedDelete>,
    records: Vec<&'a RecordChange>,
    is_large: bool,
}

impl ReadVersion {
    pub(crate) fn block_counts(&self, key: &str, kind: CollectionType) -> Option<Arc<BlockCounts>> {
        self.elements.counts.get(&(ElementPrefix::new(key), kind)).cloned()
    }
}

impl Engine {
    /// Updates the block counts of the collections that a write has changed. Call after the write has put all its records.
    pub(crate) fn correct_counts(
        &self,
        states: &[(&str, &Siblings)],
        bulk_deletes: &[(&str, &AppliedDelete)],
        elements: &[(&str, &[RecordChange])],
    ) {
        let large = MIN_BLOCKS * self.counts.min_capacity;
        let mut changed = BTreeMap::<_, OrderChanges>::new();
        for (key, siblings) in states.iter().filter(|(_, siblings)| siblings.element_counts.records() >= large) {
            for kind in CollectionType::ALL.into_iter().filter(|kind| kind.is_ranked()) {
                let groups = siblings.element_counts.groups().iter();
                let live = groups.filter(|group| group.kind == kind && group.class.since().is_some());
                if live.map(|group| group.count).sum::<u64>() >= large {
                    changed.entry((*key, kind)).or_default().is_large = true;
                }
            }
        }
        for (key, delete) in bulk_deletes {
            changed.entry((*key, delete.mask.delete.kind)).or_default().bulk_deletes.push(delete);
        }
        let counts_unranked = self.counts.counts_unranked.load(Relaxed);
        for (key, changes) in elements {
            for change in *changes {
                if let Some(kind) =
                    BlockCounts::kind_of(&change.name).filter(|kind| counts_unranked || kind.is_ranked())
                {
                    changed.entry((*key, kind)).or_default().records.push(change);
                }
            }
        }
        let before = self.versions.elements();
        for ((key, kind), OrderChanges { bulk_deletes, records, is_large }) in changed {
            let id = (ElementPrefix::new(key), kind);
            // Whether a collection is large is normally read from the element counts in its key's record. But a state transfer writes
            // that record only after all elements. So a collection also counts as large if this write has many records, and all of
            // them are new.
            let is_filled = || records.len() as u64 >= large && records.iter().all(|change| change.before.is_empty());
            let mut counts = match before.counts.get(&id) {
                Some(counts) => BlockCounts::clone(counts),
                None if is_large || (kind.is_ranked() && is_filled()) => {
                    BlockCounts::new(kind, self.counts.min_capacity)
                }
                None => continue,
            };
            // Applies the bulk deletes before the changes of single elements. If a changed element lies in a deleted range, its
            // previous record (`before`) may already look deleted, although the block's count still includes the element.
            for extent in bulk_deletes.iter().flat_map(|delete| &delete.extents) {
                counts.forget(extent);
            }
            for RecordChange { name, before, after } in &records {
                counts.change(name, before, after);
            }
            if records.len() > MAX_WALKED_CHANGES {
                self.counts.unfinished.lock().insert(id.clone());
                self.store_counts(id, counts);
            } else {
                self.walk_and_store(id, counts, 2 * records.len() as u64);
            }
        }
    }

    /// Creates the block counts for the collection that has the engine key `stored`, unless they exist. Call between writes.
    pub(super) fn begin_counts_of(&self, stored: &[u8]) {
        if let Some(prefix) = ElementPrefix::of_stored(stored)
            && let Some(ElementPlace::Value(name)) = prefix.place(stored)
            && let Some(kind) = BlockCounts::kind_of(&name).filter(|kind| kind.is_ranked())
            && !self.versions.elements().counts.contains_key(&(prefix.clone(), kind))
        {
            self.walk_and_store((prefix, kind), BlockCounts::new(kind, self.counts.min_capacity), 0);
        }
    }

    /// Counts some blocks that readers have requested, or that writes have left uncounted. Returns `false` if there are no such
    /// blocks. Call between writes.
    pub(crate) fn continue_counts(&self) -> bool {
        let requested = self.counts.requested.lock().pop_first();
        if let Some((id, since)) = requested {
            if self.versions.elements().counts.get(&id).map_or(!id.1.is_ranked(), |counts| counts.since != since) {
                let mut counts = BlockCounts::new(id.1, self.counts.min_capacity);
                counts.since = since;
                self.walk_and_store(id, counts, 0);
            }
            return true;
        }
        let Some(id) = self.counts.unfinished.lock().pop_first() else { return false };
        if let Some(counts) = self.versions.elements().counts.get(&id) {
            self.walk_and_store(id, BlockCounts::clone(counts), 0);
        }
        true
    }

    fn walk_and_store(&self, id: CountsId, mut counts: BlockCounts, more_records: u64) {
        let mut budget = WALKED_BLOCKS * counts.capacity() + more_records;
        self.counts.unfinished.lock().remove(&id);
        while let Some(block) = counts.next_to_walk() {
            if budget == 0 {
                self.counts.unfinished.lock().insert(id.clone());
                break;
            }
            // After an error, the counts are still correct, and the engine has recorded any damage. The next write tries again.
            if self.walk_block(&id.0, &mut counts, block, &mut budget).is_err() {
                break;
            }
        }
        self.store_counts(id, counts);
    }

    fn store_counts(&self, id: CountsId, counts: BlockCounts) {
        // Drops the counts of a collection that fits into one block, because it needs none. But keeps counts that exclude hidden
        // elements (those from before the collection last expired), unless they are 0. Otherwise the next write would create new
        // counts, and walk over all the hidden elements again.
        let few = if counts.life().is_some() { 0 } else { counts.capacity() };
        self.versions.change_elements(|state| {
            if counts.total() <= few && counts.next_to_walk().is_none() {
                state.counts.remove_mut(&id);
            } else {
                state.counts.insert_mut(id.clone(), counts.into());
            }
        });
        if id.1.is_ranked() {
            self.counts.unsaved.lock().insert(id);
        }
    }

    /// Recounts a block by reading its records from the front. Whenever it has counted enough elements to fill half a block, it
    /// splits them off as a new block. Stops at the end of the block, or when the rest is known to fit into one block. Also stops
    /// when it has read `budget` records.
    fn walk_block(
        &self,
        prefix: &ElementPrefix,
        counts: &mut BlockCounts,
        block: usize,
        budget: &mut u64,
    ) -> Result<(), StorageError> {
        let walk = ElementWalk::new(self, &self.now(), prefix.clone());
        let must_decode = walk.is_masked() || !counts.has_only_elements(block);
        let capacity = counts.capacity();
        let range = NameRange { life: counts.life(), ..counts.range(block) };
        let mut records = walk.undecoded(self, &range);
        let mut cuts = Vec::new();
        let mut before = 0;
        let mut since_cut = 0;
        let is_at_end = loop {
            let Some((stored, bytes)) = records.next().transpose()? else { break true };
            if since_cut >= capacity / 2 || *budget == 0 {
                cuts.push(BlockCut { before, fence: walk.name(&stored)? });
                since_cut = 0;
                if *budget == 0 || counts.count(block).is_some_and(|count| count <= before + capacity) {
                    break false;
                }
            }
            *budget = budget.saturating_sub(1 + (bytes.len() / BYTES_PER_RECORD) as u64);
            let decoded = must_decode.then(|| walk.decode(&stored, &bytes)).transpose()?;
            if decoded.is_none_or(|(name, record)| counts.record_walked(block, &name, &record)) {
                before += 1;
                since_cut += 1;
            }
        };
        if is_at_end {
            debug_assert!(counts.count(block).is_none_or(|count| count == before));
            counts.set(block, Some(before));
        }
        counts.split(block, &cuts);
        // Merges the block with a neighbour if it is small, with one exception. A recount of the first block may reach its limit of
        // records without finding an element, because it reads only hidden ones (those from before the collection last expired).
        // The part that it has read stays a separate, empty block, so that the next recount continues after it.
        if is_at_end || block > 0 || before > 0 {
            counts.join_if_small(block);
        }
        Ok(())
    }

    /// Adds the changed counts to the write of the checkpoint at `position`.
    pub(crate) fn save_counts(&self, write: &EngineWrite, position: u64) {
        let all = &write.before.elements.counts;
        for id in std::mem::take(&mut *self.counts.unsaved.lock()) {
            let encoded = all.get(&id).map(|counts| match counts.life() {
                Some(_) => format::block_counts::encode(&BlockCounts::new(id.1, self.counts.min_capacity)),
                None => format::block_counts::encode(counts),
            });
            write.put(&RecordKey::Counts(id.1, id.0.as_bytes()).encode(), encoded.as_deref());
        }
        if !all.is_empty() {
            write.put(&RecordKey::CountsPosition.encode(), Some(&position.to_be_bytes()));
        }
    }

    /// Loads the counts from the tables. Damage must not prevent the node from starting: the engine records the damage, and readers
    /// walk over the elements instead of using counts.
    pub(crate) fn recover_counts(&self) -> Result<(), StorageError> {
        match self.track_damage(self.read_counts()) {
            Err(StorageError::Damaged { .. }) => Ok(()),
            other => other,
        }
    }

    fn read_counts(&self) -> Result<(), StorageError> {
        let version = self.now();
        let Some(position) = self.get(&version, &RecordKey::CountsPosition.encode())? else { return Ok(()) };
        // The saved counts are stale if they were saved at another position than the checkpoint's. That happens if release 0.3.0 has
        // written to the directory (in format 8), because that release does not update the counts.
        let are_stale = *position != self.checkpoint(&version)?.position.to_be_bytes();
        let all = record::counts_range();
        let damaged = |problem: String| StorageError::damaged("the counts of a collection", problem);
        for record in self.range(&version, all.clone()) {
            let (key, value) = record?;
            let prefix = key.get(all.start.len() + 1..).and_then(ElementPrefix::of_stored);
            let decoded = format::block_counts::decode(&value, self.counts.min_capacity);
            let mut counts = decoded.map_err(|error| damaged(error.to_string()))?;
            let id = (prefix.ok_or_else(|| damaged("their key is invalid".into()))?, counts.kind());
            if are_stale {
                counts = BlockCounts::new(counts.kind(), self.counts.min_capacity);
                self.counts.unsaved.lock().insert(id.clone());
            }
            if counts.next_to_walk().is_some() {
                self.counts.unfinished.lock().insert(id.clone());
            }
            self.versions.change_elements(|state| state.counts.insert_mut(id, counts.into()));
        }
        Ok(())
    }
}
