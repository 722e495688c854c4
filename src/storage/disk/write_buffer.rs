//! The write buffer: records that are not in a table yet. They are appended to one block of memory and found through a
//! hash table; their keys are sorted only when a listing or the flush needs that. The engine's own buffer is a skip list,
//! whose inserts and lookups cost several times as much.
//!
//! One thread writes. It and the readers hold the lock only for one record, or for a few keys.

use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::iter;
use std::ops::{Bound, Range};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard};

use foldhash::quality::RandomState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use lsm_tree::{InternalValue, SeqNo, UserKey, UserValue, ValueType};

use super::record::Section;

/// The memory that a record takes besides its key and value.
const RECORD_BYTES: usize = size_of::<BufferedRecord>() + 2 * size_of::<HashSlot>();
/// How many keys a listing copies while it holds a lock.
const KEYS_PER_LOCK: usize = 64;

/// A record's value; `None` is a tombstone.
pub(super) type BufferedValue = Option<UserValue>;

#[derive(Default)]
pub(super) struct WriteBuffer {
    hasher: RandomState,
    content: RwLock<BufferContent>,
    /// One for each section. The node lists the index of removals every second, which must not sort the clients' keys.
    sorted: [Mutex<SortedKeys>; Section::ALL.len()],
}

#[derive(Default)]
struct BufferContent {
    /// The key and the value of each record.
    bytes: Vec<u8>,
    records: Vec<BufferedRecord>,
    /// The newest record of each key.
    newest: HashTable<HashSlot>,
    tombstones: u64,
}

struct BufferedRecord {
    start: usize,
    key_bytes: u16,
    value_bytes: u32,
    is_tombstone: bool,
    is_newest: bool,
    seqno: SeqNo,
    /// The key's record before this one.
    previous: Option<u32>,
}

struct HashSlot {
    /// Lets the table grow without reading the keys.
    hash: u32,
    record: u32,
}

#[derive(Default)]
struct SortedKeys {
    keys: BTreeSet<UserKey>,
    /// How many of the buffer's records were looked at.
    records: usize,
}

impl BufferedRecord {
    fn key<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.start..][..self.key_bytes.into()]
    }

    fn value<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.start + usize::from(self.key_bytes)..][..self.value_bytes as usize]
    }
}

/// The table uses both ends of a 64-bit hash.
fn widen(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

impl WriteBuffer {
    /// Returns a buffer that does not move in memory until it holds about `bytes`.
    pub(super) fn with_capacity(bytes: u64) -> Self {
        let content = BufferContent { bytes: Vec::with_capacity((bytes + bytes / 8) as usize), ..Default::default() };
        Self { content: content.into(), ..Self::default() }
    }

    /// Adds a record, or a tombstone for `None`. Sequence numbers must not decrease.
    pub(super) fn put(&self, key: &[u8], value: Option<&[u8]>, seqno: SeqNo) {
        let (hash, is_tombstone, value) =
            (self.hasher.hash_one(key) as u32, value.is_none(), value.unwrap_or_default());
        let key_bytes = key.len().try_into().expect("ops have no longer keys than the engine");
        let value_bytes = value.len().try_into().expect("a record is much smaller than 4 GiB");
        let mut content = self.content.write().unwrap_or_else(PoisonError::into_inner);
        let BufferContent { bytes, records, newest, tombstones } = &mut *content;
        let (start, record) = (bytes.len(), records.len() as u32);
        let is_match = |slot: &HashSlot| slot.hash == hash && records[slot.record as usize].key(bytes) == key;
        let previous = match newest.entry(widen(hash), is_match, |slot| widen(slot.hash)) {
            Entry::Occupied(mut slot) => {
                records[slot.get().record as usize].is_newest = false;
                Some(std::mem::replace(&mut slot.get_mut().record, record))
            }
            Entry::Vacant(slot) => {
                slot.insert(HashSlot { hash, record });
                None
            }
        };
        bytes.extend_from_slice(key);
        bytes.extend_from_slice(value);
        records.push(BufferedRecord { start, key_bytes, value_bytes, is_tombstone, is_newest: true, seqno, previous });
        *tombstones += u64::from(is_tombstone);
    }

    pub(super) fn has_key(&self, key: &[u8]) -> bool {
        self.read(key, SeqNo::MAX, |_| ()).is_some()
    }

    /// Returns the key's last record before the write `seqno`, if this buffer has one.
    pub(super) fn get(&self, key: &[u8], seqno: SeqNo) -> Option<BufferedValue> {
        self.read(key, seqno, |value| value.map(UserValue::from))
    }

    fn read<T>(&self, key: &[u8], seqno: SeqNo, read: impl FnOnce(Option<&[u8]>) -> T) -> Option<T> {
        let hash = self.hasher.hash_one(key) as u32;
        let BufferContent { bytes, records, newest, .. } = &*self.content();
        let at = |index: u32| &records[index as usize];
        let slot = newest.find(widen(hash), |slot| slot.hash == hash && at(slot.record).key(bytes) == key)?;
        let mut history = iter::successors(Some(at(slot.record)), |record| record.previous.map(at));
        let record = history.find(|record| record.seqno < seqno)?;
        Some(read((!record.is_tombstone).then(|| record.value(bytes))))
    }

    /// Returns the records of a range before the write `seqno`, in order or in reverse. The range must not be empty,
    /// and must lie in one section.
    pub(super) fn range(
        self: Arc<Self>,
        Range { start, end }: Range<UserKey>,
        seqno: SeqNo,
        is_reverse: bool,
    ) -> impl Iterator<Item = (UserKey, BufferedValue)> {
        let (buffer, section) = (self.clone(), Section::of(&start));
        self.sort_new_keys(section);
        let (mut from, mut end) = (Bound::Included(start), end);
        let batches = iter::from_fn(move || {
            let sorted = self.sorted[section as usize].lock().unwrap_or_else(PoisonError::into_inner);
            let keys = sorted.keys.range::<UserKey, _>((from.as_ref(), Bound::Excluded(&end))).cloned();
            let keys: Vec<_> =
                if is_reverse { keys.rev().take(KEYS_PER_LOCK).collect() } else { keys.take(KEYS_PER_LOCK).collect() };
            let last = keys.last()?.clone();
            if is_reverse {
                end = last
            } else {
                from = Bound::Excluded(last)
            }
            Some(keys)
        });
        batches.flatten().filter_map(move |key| buffer.get(&key, seqno).map(|value| (key, value)))
    }

    fn sort_new_keys(&self, section: Section) {
        let mut sorted = self.sorted[section as usize].lock().unwrap_or_else(PoisonError::into_inner);
        let (count, mut new) = (self.record_count(), Vec::new());
        for first in (sorted.records..count).step_by(KEYS_PER_LOCK) {
            let BufferContent { bytes, records, .. } = &*self.content();
            let records = records[first..count].iter().take(KEYS_PER_LOCK).filter(|record| record.previous.is_none());
            let keys = records.map(|record| record.key(bytes)).filter(|key| Section::of(key) == section);
            new.extend(keys.map(UserKey::from));
        }
        // Building a set anew is faster than many inserts.
        if new.len() > sorted.keys.len() {
            sorted.keys.append(&mut new.into_iter().collect());
        } else {
            sorted.keys.extend(new);
        }
        sorted.records = count;
    }

    /// Returns the newest record of each key, in order. Older read versions keep the buffer, so no table needs the others.
    pub(super) fn for_table(&self) -> impl Iterator<Item = InternalValue> {
        let content = self.content();
        let key = |index: usize| content.records[index].key(&content.bytes);
        let newest = (0..content.records.len()).filter(|index| content.records[*index].is_newest);
        let mut order: Vec<_> = newest.map(|index| (sort_prefix(key(index)), index)).collect();
        order.sort_unstable_by(|left, right| left.0.cmp(&right.0).then_with(|| key(left.1).cmp(key(right.1))));
        order.into_iter().map(move |(_, index)| {
            let (record, bytes) = (&content.records[index], &content.bytes);
            let kind = if record.is_tombstone { ValueType::Tombstone } else { ValueType::Value };
            InternalValue::from_components(record.key(bytes), record.value(bytes), record.seqno, kind)
        })
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        let content = self.content();
        (content.bytes.len() + content.records.len() * RECORD_BYTES) as u64
    }

    /// Whether a write came late enough to be in this buffer.
    pub(super) fn has_write(&self, seqno: SeqNo) -> bool {
        self.content().records.first().is_some_and(|first| first.seqno <= seqno)
    }

    pub(super) fn record_count(&self) -> usize {
        self.content().records.len()
    }

    pub(super) fn tombstone_count(&self) -> u64 {
        self.content().tombstones
    }

    fn content(&self) -> RwLockReadGuard<'_, BufferContent> {
        // The writer can panic only before it takes the lock.
        self.content.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the start of a key as a number. It decides most comparisons without a cache miss.
fn sort_prefix(key: &[u8]) -> u128 {
    let (mut prefix, length) = ([0; 16], key.len().min(16));
    prefix[..length].copy_from_slice(&key[..length]);
    u128::from_be_bytes(prefix)
}
