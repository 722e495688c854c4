//! Who must hear of a change of which key.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use causeway_node::KeyChanges;
use causeway_protocol::causality::Dot;
use causeway_protocol::types::Key;
use causeway_protocol::types::key_name::name_of;
use indexmap::IndexMap;
use parking_lot::Mutex;

use super::tracker::Tracker;
use super::{KeyName, TrackingMode};

/// The memory of a key without its name, and that of each reader.
const KEY_BYTES: usize = 128;
const READER_BYTES: usize = 16;

pub(crate) struct TrackingTable {
    max_bytes: usize,
    has_trackers: AtomicBool,
    content: Mutex<TableContent>,
}

#[derive(Default)]
struct TableContent {
    /// By the id of their connection.
    trackers: HashMap<u64, Arc<Tracker>>,
    broadcasters: BTreeMap<u64, Arc<Tracker>>,
    /// The ids of the connections that have read a key since its last change, in order. Some may have ended.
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

    fn invalidate(&mut self, keys: &[Key], writer: Option<Dot>) {
        let mut by_tracker = BTreeMap::<u64, Vec<KeyName>>::new();
        for key in keys {
            let name: KeyName = name_of(key).into();
            if let Some(index) = self.readers.get_index_of(&name) {
                let readers = &mut self.readers[index];
                // A token may cover this name only in another database. Its client then stays a reader.
                let is_excluded = |id: &u64| self.trackers.get(id).is_some_and(|tracker| !tracker.may_read(key));
                for id in readers.extract_if(.., |id| !is_excluded(id)) {
                    self.bytes -= READER_BYTES;
                    if self.trackers.contains_key(&id) && !self.broadcasters.contains_key(&id) {
                        by_tracker.entry(id).or_default().push(name.clone());
                    }
                }
                if readers.is_empty() {
                    self.take_readers(index);
                }
            }
            let hears = |tracker: &&Arc<Tracker>| tracker.options.prefix_of(&name).is_some() && tracker.may_read(key);
            for tracker in self.broadcasters.values().filter(hears) {
                by_tracker.entry(tracker.id()).or_default().push(name.clone());
            }
        }
        for (id, names) in by_tracker {
            self.trackers[&id].invalidate(Some(names), writer);
        }
    }
}

impl TrackingTable {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self { max_bytes, has_trackers: false.into(), content: Mutex::default() }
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
    pub(super) fn insert(&self, tracker: &Arc<Tracker>) {
        let mut content = self.content.lock();
        if tracker.options.mode == TrackingMode::Broadcast {
            content.broadcasters.insert(tracker.id(), tracker.clone());
        }
        content.trackers.insert(tracker.id(), tracker.clone());
        self.has_trackers.store(true, SeqCst);
    }

    pub(super) fn remove(&self, id: u64) {
        let mut content = self.content.lock();
        content.trackers.remove(&id);
        content.broadcasters.remove(&id);
        if content.trackers.is_empty() {
            content.forget_readers();
            self.has_trackers.store(false, SeqCst);
        }
    }

    /// Notes that a connection is about to read a key. If the table is full, it invalidates random keys, as Redis does.
    pub(super) fn note_read(&self, id: u64, name: &[u8]) {
        let content = &mut *self.content.lock();
        let index = content.readers.get_index_of(name).unwrap_or_else(|| {
            content.bytes += KEY_BYTES + name.len();
            content.readers.insert_full(name.into(), Vec::new()).0
        });
        let readers = &mut content.readers[index];
        if let Err(place) = readers.binary_search(&id) {
            readers.insert(place, id);
            content.bytes += READER_BYTES;
        }
        while content.bytes > self.max_bytes
            && let Some((name, readers)) = content.take_readers(fastrand::usize(..content.readers.len()))
        {
            let readers = readers.iter().filter_map(|id| content.trackers.get(id));
            readers.for_each(|tracker| tracker.invalidate(Some(vec![name.clone()]), None));
        }
    }

    pub(crate) fn invalidate(&self, changes: KeyChanges<'_>) {
        let mut content = self.content.lock();
        match changes {
            KeyChanges::Written(dot, keys) => content.invalidate(keys, Some(dot)),
            KeyChanges::Expired(keys) => content.invalidate(keys, None),
            KeyChanges::All => {
                content.forget_readers();
                content.trackers.values().for_each(|tracker| tracker.invalidate(None, None));
            }
        }
    }
}
