//! The bytes of the keys and values in the caches.
//!
//! A scan of a snapshot counts the bytes, and each later commit adds the bytes by which it has grown or shrunk the caches. A commit
//! can't read all elements of a large bulk delete, so it estimates their size. The size is then *in doubt*, and the node soon scans
//! again.
//!
//! Readers see a commit's keys before the size is updated. One lock covers the commit and that update, so that a caller can get a
//! snapshot together with the matching size.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU16, Ordering::Relaxed};

use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::replica::{Append, DatabaseSet, KeyUpdate};
use causeway_protocol::types::key_name::{DATABASES, database_of};
use causeway_protocol::types::{KeyStates, Name, NameRange, Siblings, Unreadable};
use causeway_storage::{Snapshot, Storage, StorageError};
use parking_lot::Mutex;

use super::endings::Endings;

/// The most elements that are read to estimate the size of a collection.
const SAMPLED_ELEMENTS: usize = 256;

#[derive(Default)]
pub(crate) struct CacheSize {
    /// The databases whose keys count toward the size, one bit each.
    databases: AtomicU16,
    bytes: AtomicI64,
    is_in_doubt: AtomicBool,
    endings: Mutex<Endings>,
    /// While [`Self::count`] scans a snapshot: how much the commits after that snapshot have changed the size of the caches. `None`
    /// at other times. Each commit holds this lock.
    growth_since_count: Mutex<Option<SizeChange>>,
}

#[derive(Default)]
struct SizeChange {
    bytes: i64,
    endings: Endings,
}

impl SizeChange {
    fn add(&mut self, other: &Self) {
        self.bytes += other.bytes;
        self.endings.add(&other.endings);
    }
}

/// How many bytes one commit has freed and added in the caches.
#[derive(Clone, Copy, Default)]
pub(crate) struct Turnover {
    /// The total decrease in size of the keys that have shrunk, whichever node wrote them.
    pub(crate) freed: i64,
    /// The total increase in size of the keys that have grown, counting only keys that this node's own ops wrote.
    pub(crate) added_here: i64,
}

impl CacheSize {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed).try_into().unwrap_or(0)
    }

    /// Estimates the total size of the expired keys. Call this regularly: [`Endings`] groups the keys by their time of expiry, and
    /// this call merges the expired groups, which keeps their number small.
    pub(crate) fn expired_bytes(&self, now: WallMs) -> u64 {
        self.endings.lock().expired_bytes(now, self.bytes())
    }

    pub(crate) fn databases(&self) -> DatabaseSet {
        DatabaseSet(self.databases.load(Relaxed))
    }

    pub(crate) fn doubt(&self) {
        self.is_in_doubt.store(true, Relaxed);
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.is_in_doubt.load(Relaxed)
    }

    /// Returns a snapshot, and the size that the caches have in it. Waits for a commit that is in progress.
    pub(crate) fn with_snapshot(&self, storage: &dyn Storage) -> Result<(Arc<dyn Snapshot>, u64), StorageError> {
        let _between_commits = self.growth_since_count.lock();
        Ok((storage.snapshot()?, self.bytes()))
    }

    /// Computes the total size of all keys in these databases. That may take long; calls must not overlap.
    pub(crate) fn count(&self, databases: DatabaseSet, storage: &dyn Storage) -> Result<(), Unreadable> {
        let snapshot = {
            let mut growth_since_count = self.growth_since_count.lock();
            if self.databases.swap(databases.0, Relaxed) != databases.0 {
                self.bytes.store(0, Relaxed);
            }
            self.is_in_doubt.store(false, Relaxed);
            *growth_since_count = Some(SizeChange::default());
            storage.snapshot()?
        };
        let mut size = SizeChange::default();
        for database in databases.numbers() {
            for found in snapshot.walk(DATABASES[database], None) {
                let (key, siblings) = found?;
                if database_of(&key) == database {
                    size.bytes += whole_bytes(&key, &siblings, snapshot.records(), usize::MAX)?;
                    size.endings.count(&siblings, own_bytes(&key, &siblings, snapshot.records())?, 1);
                }
            }
        }
        let mut growth_since_count = self.growth_since_count.lock();
        size.add(&growth_since_count.take().unwrap_or_default());
        *self.endings.lock() = size.endings;
        self.bytes.store(size.bytes, Relaxed);
        Ok(())
    }

    /// Calls `commit`, which must store these ops (`appends`), and adds the resulting change to the size.
    pub(crate) fn follow_commit(
        &self,
        own: NodeId,
        appends: &[Append],
        storage: &dyn Storage,
        commit: impl FnOnce() -> Result<(), StorageError>,
    ) -> Result<Turnover, StorageError> {
        let mut growth_since_count = self.growth_since_count.lock();
        // Reads the old records first, because the commit replaces them in the store's caches.
        let mut growth = SizeChange::default();
        let written = self.written_keys(own, appends, storage.disk().snapshot()?.records(), &mut growth);
        commit()?;
        let after = storage.disk().snapshot()?;
        // If a record is damaged and can't be read, the size stays unchanged. The store itself reports the damage.
        let Ok(turnover) = written.and_then(|keys| add_new_states(keys, after.records(), &mut growth)) else {
            return Ok(Turnover::default());
        };
        if let Some(since_count) = &mut *growth_since_count {
            since_count.add(&growth);
        }
        self.endings.lock().add(&growth.endings);
        self.bytes.fetch_add(growth.bytes, Relaxed);
        Ok(turnover)
    }

    /// Returns the keys of cache databases that these ops write. Also subtracts each key's old size from `growth.endings`, which
    /// groups the sizes of keys by their time of expiry.
    fn written_keys<'a>(
        &self,
        own: NodeId,
        appends: &'a [Append],
        before: &dyn KeyStates,
        growth: &mut SizeChange,
    ) -> Result<Vec<WrittenKey<'a>>, Unreadable> {
        let databases = self.databases();
        let mut by_key = HashMap::<&str, (Vec<&KeyUpdate>, bool)>::new();
        for append in appends {
            for update in append.states.iter().filter(|update| databases.has_key(&update.key)) {
                let (updates, is_written_here) = by_key.entry(&update.key).or_default();
                updates.push(update);
                *is_written_here |= append.op.dot.origin.node == own;
            }
        }
        let mut written = Vec::with_capacity(by_key.len());
        for (key, (updates, is_written_here)) in by_key {
            let old = if updates[0].before.values == 0 { Siblings::default() } else { before.siblings_in_line(key)? };
            let last = updates[updates.len() - 1];
            let old_bytes = own_bytes(key, &old, before)?;
            growth.endings.count(&old, old_bytes, -1);
            let is_estimated = updates.iter().any(|update| !update.bulk_deletes.is_empty());
            let known_growth = if is_estimated {
                if old.element_counts.records().max(last.siblings.element_counts.records()) > SAMPLED_ELEMENTS as u64 {
                    self.doubt();
                }
                -estimated_bytes(key, &old, before)?
            } else {
                growth_of_elements(key, &updates, before)? - old_bytes
            };
            written.push(WrittenKey { last, is_written_here, is_estimated, known_growth });
        }
        Ok(written)
    }
}

/// A key of a cache that a commit is about to write, with what is known of its size before the commit.
struct WrittenKey<'a> {
    last: &'a KeyUpdate,
    is_written_here: bool,
    /// Whether the commit has a bulk delete of the key's elements, so that the size before and the size after the commit must be
    /// estimated.
    is_estimated: bool,
    /// The key's change in size, as far as it is known before the commit: the growth of its elements, minus the old size of the key
    /// without elements. If `is_estimated` is set, it is just the estimated old size with all elements, negated. [`add_new_states`]
    /// adds the key's new size after the commit.
    known_growth: i64,
}

fn add_new_states(
    keys: Vec<WrittenKey>,
    after: &dyn KeyStates,
    growth: &mut SizeChange,
) -> Result<Turnover, Unreadable> {
    let mut turnover = Turnover::default();
    for WrittenKey { last: KeyUpdate { key, siblings, .. }, is_written_here, is_estimated, known_growth } in keys {
        let new_bytes = own_bytes(key, siblings, after)?;
        growth.endings.count(siblings, new_bytes, 1);
        let bytes = known_growth + if is_estimated { estimated_bytes(key, siblings, after)? } else { new_bytes };
        growth.bytes += bytes;
        if bytes < 0 {
            turnover.freed -= bytes;
        } else if is_written_here {
            turnover.added_here += bytes;
        }
    }
    Ok(turnover)
}

fn growth_of_elements(key: &str, updates: &[&KeyUpdate], before: &dyn KeyStates) -> Result<i64, Unreadable> {
    let mut growth = 0;
    let mut written = HashMap::new();
    for change in updates.iter().flat_map(|update| &update.elements).filter(|change| !change.name.is_by_score()) {
        let new = element_bytes(&change.name, &change.after);
        // `change.before` omits long values, so the old element is read from the store.
        let old = match written.insert(&change.name, new) {
            Some(old) => old,
            None if change.before.is_empty() => 0,
            None => element_bytes(&change.name, &before.element(key, &change.name)?),
        };
        growth += new - old;
    }
    Ok(growth)
}

/// Estimates the size of a key, including its elements. Reads at most [`SAMPLED_ELEMENTS`] elements.
pub(crate) fn estimated_bytes(key: &str, siblings: &Siblings, records: &dyn KeyStates) -> Result<i64, Unreadable> {
    whole_bytes(key, siblings, records, SAMPLED_ELEMENTS)
}

/// Returns the size of a key, including its elements. Reads only the first `most` elements, and assumes that the others have the
/// same average size.
fn whole_bytes(key: &str, siblings: &Siblings, records: &dyn KeyStates, most: usize) -> Result<i64, Unreadable> {
    let own = own_bytes(key, siblings, records)?;
    let all = siblings.element_counts.records();
    if all == 0 {
        return Ok(own);
    }
    let mut bytes = 0;
    for element in records.elements(key, &NameRange::all()).take(most) {
        let (name, record) = element?;
        bytes += element_bytes(&name, &record);
    }
    Ok(own + if all > most as u64 { bytes / most as i64 * all as i64 } else { bytes })
}

/// Returns the size of a key's name and values, without the elements of collections.
fn own_bytes(key: &str, siblings: &Siblings, records: &dyn KeyStates) -> Result<i64, Unreadable> {
    if siblings.value_count() == 0 {
        return Ok(0);
    }
    let mut bytes = key.len();
    for sibling in siblings.iter() {
        bytes += match sibling.value.is_loaded() {
            true => sibling.value.size(),
            false => records.digest(key, sibling.dot)?.map_or(0, |digest| digest.length as usize),
        };
    }
    Ok(bytes as i64)
}

fn element_bytes(name: &Name, record: &Siblings) -> i64 {
    let long_name = record.iter().find_map(|sibling| Some(sibling.meta.as_ref()?.name.as_ref()?.len()));
    let values: usize = record.iter().map(|sibling| sibling.value.size()).sum();
    if record.has_value() { (long_name.unwrap_or(name.as_bytes().len()) + values) as i64 } else { 0 }
}
