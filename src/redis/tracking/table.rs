//! The table that tells which connections get an invalidation when a key changes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use causeway_node::KeyChanges;
use causeway_protocol::causality::Dot;
use causeway_protocol::types::Key;
use causeway_protocol::types::key_name::name_of;
use causeway_util::budget::{Budget, Reservation};
use causeway_util::prefixes::PrefixIndex;
use indexmap::IndexMap;
use parking_lot::Mutex;

use super::tracker::Tracker;
use crate::clients::tracking_options::{KeyName, TrackingMode};

/// The memory overhead of a tracked key, and of each of its readers.
const KEY_BYTES: usize = 128;
const READER_BYTES: usize = 16;
/// `PREFIX_BYTES` is the memory overhead of one prefix. A client's prefixes may use `PREFIX_ALLOWANCE_BYTES` without counting
/// against the budget.
const PREFIX_BYTES: usize = 192;
const PREFIX_ALLOWANCE_BYTES: usize = 1 << 10;

pub(crate) struct TrackingTable {
    max_bytes: usize,
    /// Prefixes may take half of the table's memory. Keys have the rest.
    prefix_memory: Arc<Budget>,
    has_trackers: AtomicBool,
    content: Mutex<TableContent>,
}

#[derive(Default)]
struct TableContent {
    /// By the id of their connection.
    trackers: HashMap<u64, Arc<Tracker>>,
    prefixes: PrefixIndex,
    /// The ids of the connections that have read a key since its last change, sorted. Some may have closed.
    readers: IndexMap<KeyName, Vec<u64>>,
    bytes: usize,
}

impl TableContent {
    fn take_readers(&mut self, index: usize) -> Option<(KeyName, Vec<u64>)> {
        let (name, readers) = self.readers.swap_remove_index(index)?;
        self.bytes -= KEY_BYTES + name.len() + READER_BYTES * readers.len();
        Some((name, readers))
    }

    fn forget_readers(&mut self) {
        (self.readers, self.bytes) = (IndexMap::new(), 0);
    }

    fn remove_tracker(&mut self, id: u64) {
        let Some(tracker) = self.trackers.remove(&id) else { return };
        tracker.options.prefixes.iter().for_each(|prefix| self.prefixes.remove(prefix, id));
    }

    fn add_reader(&mut self, id: u64, name: &[u8]) {
        let index = self.readers.get_index_of(name).unwrap_or_else(|| {
            self.bytes += KEY_BYTES + name.len();
            self.readers.insert_full(name.into(), Vec::new()).0
        });
        let readers = &mut self.readers[index];
        if let Err(place) = readers.binary_search(&id) {
            readers.insert(place, id);
            self.bytes += READER_BYTES;
        }
    }

    /// Removes those readers of the key `name` for which `is_removed` returns `true`, and returns their connection ids.
    /// `is_removed` gets a reader's id and its tracker, which is `None` if the connection has stopped tracking.
    fn remove_readers(&mut self, name: &[u8], is_removed: impl Fn(u64, Option<&Tracker>) -> bool) -> Vec<u64> {
        let Some((index, _, readers)) = self.readers.get_full_mut(name) else { return Vec::new() };
        let removed =
            Vec::from_iter(readers.extract_if(.., |id| is_removed(*id, self.trackers.get(id).map(|it| &**it))));
        self.bytes -= READER_BYTES * removed.len();
        if readers.is_empty() {
            self.take_readers(index);
        }
        removed
    }

    fn invalidate(&mut self, keys: &[Key], writer: Option<Dot>) {
        let mut by_tracker = BTreeMap::<u64, Vec<KeyName>>::new();
        for key in keys {
            let name = name_of(key);
            // The table has key names without their database. If a client's token can't read the changed key, the client may have
            // read the same name in another database. So that client stays in the table as a reader of the name.
            let mut recipients = self.remove_readers(&name, |_, tracker| tracker.is_none_or(|it| it.may_read(key)));
            recipients.retain(|id| self.trackers.get(id).is_some_and(|it| it.options.mode != TrackingMode::Broadcast));
            recipients.extend(self.prefixes.listeners(&name).filter(|id| self.trackers[id].may_read(key)));
            if !recipients.is_empty() {
                let name = KeyName::from(name);
                recipients.into_iter().for_each(|id| by_tracker.entry(id).or_default().push(name.clone()));
            }
        }
        for (id, names) in by_tracker {
            for name in self.trackers[&id].invalidate(names, writer) {
                self.add_reader(id, &name);
            }
        }
    }
}

impl TrackingTable {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self {
            max_bytes,
            prefix_memory: Budget::new(max_bytes / 2),
            has_trackers: false.into(),
            content: Mutex::default(),
        }
    }

    /// Reserves memory for a client's prefixes. Returns `None` if the budget is exhausted.
    pub(crate) fn reserve_for<'p>(&self, prefixes: impl Iterator<Item = &'p KeyName>) -> Option<Reservation> {
        let mut reservation = self.prefix_memory.new_reservation(PREFIX_ALLOWANCE_BYTES);
        reservation.resize(prefixes.map(|prefix| PREFIX_BYTES + prefix.len()).sum());
        reservation.fits().then_some(reservation)
    }

    pub(crate) fn has_trackers(&self) -> bool {
        self.has_trackers.load(SeqCst)
    }

    /// Returns the numbers of trackers and of keys.
    pub(crate) fn counts(&self) -> [usize; 2] {
        let content = self.content.lock();
        [content.trackers.len(), content.readers.len()]
    }

    /// Adds a tracker, or replaces that of the same connection.
    pub(crate) fn insert(&self, tracker: &Arc<Tracker>) {
        let mut content = self.content.lock();
        content.remove_tracker(tracker.id());
        tracker.options.prefixes.iter().for_each(|prefix| content.prefixes.insert(prefix, tracker.id()));
        content.trackers.insert(tracker.id(), tracker.clone());
        self.has_trackers.store(true, SeqCst);
    }

    pub(crate) fn remove(&self, id: u64) {
        let mut content = self.content.lock();
        content.remove_tracker(id);
        if content.trackers.is_empty() {
            content.forget_readers();
            self.has_trackers.store(false, SeqCst);
        }
    }

    /// Records that a connection is about to read a key. If the table is full, it invalidates random keys, as Redis
    /// does.
    pub(crate) fn record_read(&self, id: u64, name: &[u8]) {
        let content = &mut *self.content.lock();
        content.add_reader(id, name);
        while content.bytes > self.max_bytes.saturating_sub(self.prefix_memory.used())
            && !content.readers.is_empty()
            && let Some((name, readers)) = content.take_readers(fastrand::usize(..content.readers.len()))
        {
            let readers = readers.iter().filter_map(|id| content.trackers.get(id));
            readers.for_each(|tracker| _ = tracker.invalidate(vec![name.clone()], None));
        }
    }

    /// Reverses [`record_read`](Self::record_read).
    pub(crate) fn forget_read(&self, id: u64, name: &[u8]) {
        self.content.lock().remove_readers(name, |reader, _| reader == id);
    }

    pub(crate) fn invalidate(&self, changes: KeyChanges<'_>) {
        let mut content = self.content.lock();
        match changes {
            KeyChanges::Written(dot, keys) => content.invalidate(keys, Some(dot)),
            KeyChanges::Expired(keys) => content.invalidate(keys, None),
            KeyChanges::All => {
                content.forget_readers();
                content.trackers.values().for_each(|tracker| tracker.invalidate_all());
            }
        }
    }
}
