//! Replay: ops of the log are applied again to keys that do not have them yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use causeway_protocol::replica::{ApplyError, KeyUpdate, Op};
use causeway_protocol::types::{Address, ElementRecords, Entry, Key, KeyStates, Name, NameRange, Siblings, Unreadable};

use crate::StorageError;
use crate::disk::engine::read_versions::ReadVersion;
use crate::disk::engine::{CommitChanges, Engine};
use crate::disk::record;

/// The replay writes its changes to the engine once it has collected this many ops and elements, or this many bytes of values.
const MAX_PER_WRITE: usize = 1_024;
const MAX_BYTES_PER_WRITE: usize = 8 << 20;
/// The maximum number of records in one read-ahead. `MAX_BYTES_PER_WRITE` limits their total size.
const MAX_RECORDS_AHEAD: usize = 65_536;

/// The changes of replayed ops that are not written to the engine yet.
pub(super) struct ReplayedChanges<'a> {
    engine: &'a Engine,
    /// The snapshot of the LSM tree that the replay reads from. It includes the changes that the replay has written so far.
    version: ReadVersion,
    updates: Vec<KeyUpdate>,
    /// The records of the changed keys, with `updates` applied.
    states: BTreeMap<Key, Siblings>,
    elements: BTreeMap<Key, BTreeMap<Name, Siblings>>,
    records: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// Records that were [read ahead](Self::read_ahead), and that no op has changed since.
    ahead: BTreeMap<Address, Siblings>,
    /// Whether the last op had bulk deletes or very many elements. Later ops can't read the changed elements of such an op from this
    /// struct. So these changes must be written to the LSM tree before the next op is replayed.
    is_unreadable: bool,
    /// The number of ops and elements since the last call of [`write`](Self::write). `bytes` is the total size of their values.
    count: usize,
    bytes: usize,
}

impl<'a> ReplayedChanges<'a> {
    pub(super) fn new(engine: &'a Engine) -> Self {
        let (updates, states, elements, records, ahead) = Default::default();
        Self {
            engine,
            version: engine.now(),
            updates,
            states,
            elements,
            records,
            ahead,
            is_unreadable: false,
            count: 0,
            bytes: 0,
        }
    }

    /// If disk reads are slow, prefetches the records that these ops name, on several threads. Ignores errors, because
    /// the replay gets them again.
    pub(super) fn read_ahead<'o>(&mut self, ops: impl Iterator<Item = &'o Op>) {
        let Self { engine, version, .. } = self;
        let speed = &engine.directory.read_speed;
        if !speed.is_slow() {
            return;
        }
        let addresses = ops.flat_map(|op| &op.entries).flat_map(Entry::addresses);
        let addresses = Vec::from_iter(BTreeSet::from_iter(addresses.take(MAX_RECORDS_AHEAD)));
        let bytes = AtomicUsize::new(0);
        let read = |Address { key, element }: &Address| {
            let record = match element {
                _ if bytes.load(Relaxed) >= MAX_BYTES_PER_WRITE => return None,
                Some(name) => engine.element(version, key, name, true).ok()?,
                None => engine.siblings_in_line(version, key).ok()?,
            };
            bytes.fetch_add(record.size(), Relaxed);
            Some(record)
        };
        let records = speed.read_all(&addresses, read);
        self.ahead =
            addresses.into_iter().zip(records).filter_map(|(address, record)| Some((address, record?))).collect();
    }

    fn record_ahead(&self, key: &str, name: Option<&Name>) -> Option<Siblings> {
        let address = (!self.ahead.is_empty()).then(|| Address { key: key.into(), element: name.cloned() })?;
        self.ahead.get(&address).cloned()
    }

    /// Whether so many changes have been collected that the caller should write them.
    pub(super) fn is_large(&self) -> bool {
        self.count >= MAX_PER_WRITE || self.bytes >= MAX_BYTES_PER_WRITE
    }

    /// Replays an op by calling `apply` for each of its entries. This only collects the op's changes; a later call writes them to the
    /// engine. So the caller can free a large op before that write.
    pub(super) fn op(
        &mut self,
        op: &Op,
        mut apply: impl FnMut(&Entry, &dyn KeyStates) -> Result<KeyUpdate, ApplyError>,
    ) -> Result<(), StorageError> {
        // A bulk delete looks for its elements only in the engine, so the changes collected so far must be written before this op.
        // Its mask takes effect only in the engine, so this op's changes must be written before the next op, too.
        let has_bulk_deletes = op.entries.iter().any(|entry| !entry.bulk_deletes.is_empty());
        if has_bulk_deletes || self.is_unreadable {
            self.write_to_engine()?;
        }
        let has_many_elements = op.entries.iter().map(|entry| entry.elements.len()).sum::<usize>() >= MAX_PER_WRITE;
        self.is_unreadable = has_bulk_deletes || has_many_elements;
        for entry in &op.entries {
            match apply(entry, self) {
                Ok(update) => self.add(update),
                Err(error) if self.engine.is_damaged() => return Err(StorageError::damaged("the store", error)),
                Err(error) => return Err(StorageError::Engine(error.to_string())),
            }
        }
        if has_bulk_deletes {
            self.ahead.retain(|address, _| address.element.is_none());
        }
        if !op.parents.is_empty() {
            self.records.push(record::ancestry(op.dot.origin, &op.parents));
        }
        self.count += 1;
        Ok(())
    }

    fn add(&mut self, update: KeyUpdate) {
        if !self.ahead.is_empty() {
            for element in update.elements.iter().map(|change| Some(change.name.clone())).chain([None]) {
                self.ahead.remove(&Address { key: update.key.clone(), element });
            }
        }
        for change in &update.elements {
            self.count += 1;
            self.bytes += change.after.size();
            if !self.is_unreadable {
                self.elements.entry(update.key.clone()).or_default().insert(change.name.clone(), change.after.clone());
            }
        }
        self.bytes += update.siblings.size();
        self.states.insert(update.key.clone(), update.siblings.clone());
        self.updates.push(update);
    }

    /// Writes the collected changes to the engine. First waits until the engine has capacity for a write.
    pub(super) fn write(&mut self) -> Result<(), StorageError> {
        self.engine.wait_for_capacity()?;
        self.count = 0;
        self.bytes = 0;
        self.write_to_engine()
    }

    fn write_to_engine(&mut self) -> Result<(), StorageError> {
        let states = self.states.iter().map(|(key, siblings)| (&**key, siblings)).collect();
        let mut changes =
            CommitChanges { states, records: std::mem::take(&mut self.records), ..CommitChanges::default() };
        for update in &self.updates {
            changes.record(update);
        }
        self.engine.write(changes)?;
        let ahead = std::mem::take(&mut self.ahead);
        *self = Self { count: self.count, bytes: self.bytes, ahead, ..Self::new(self.engine) };
        Ok(())
    }
}

impl causeway_protocol::types::PlainKeyStates for ReplayedChanges<'_> {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        match self.states.get(key).cloned().or_else(|| self.record_ahead(key, None)) {
            Some(siblings) => Ok(siblings),
            None => Ok(self.engine.siblings_in_line(&self.version, key)?),
        }
    }

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        let changed = self.elements.get(key).and_then(|elements| elements.get(name));
        match changed.cloned().or_else(|| self.record_ahead(key, Some(name))) {
            Some(record) => Ok(record),
            None => Ok(self.engine.element(&self.version, key, name, true)?),
        }
    }

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_> {
        debug_assert!(!self.elements.contains_key(key), "the engine has all changes of a key before a walk");
        Box::new(self.engine.elements(&self.version, key, range).map(|record| Ok(record?)))
    }
}
