//! The write buffer (memtable): records that are not in a table yet. They are appended to one block of memory, and found through a
//! hash table. Their keys are sorted only when a range scan or the flush needs that. lsm-tree's own memtable is a skip list, whose
//! inserts and lookups cost several times as much.
//!
//! Only one thread writes. The writer and the readers hold the lock only for one record, or for a few keys.

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::iter;
use std::ops::{Bound, Range};
use std::sync::Arc;

use foldhash::quality::RandomState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use lsm_tree::{InternalValue, SeqNo, UserKey, UserValue, ValueType};
use parking_lot::{Mutex, RwLock};

use super::key_group::{GroupedKey, KeyGroup};

/// How much extra capacity a buffer reserves when a record no longer fits. With the default limits, no op writes that many bytes, so
/// the buffer grows at most once for an op.
const OVERFILL_BYTES: usize = 256 << 20;
/// The memory that a record takes besides its key and value.
const RECORD_BYTES: usize = size_of::<BufferedRecord>() + 2 * size_of::<HashSlot>();
/// How many keys a range scan copies while it holds a lock.
const KEYS_PER_LOCK: usize = 64;
/// A range scan copies keys out of the buffer in batches. The first batch has this size, because most scans are short. Each further
/// batch is twice as large, up to `KEYS_PER_LOCK`.
const FIRST_KEYS: usize = 4;

/// A record's value; `None` is a tombstone.
pub(crate) type BufferedValue = Option<UserValue>;

#[derive(Default)]
pub(crate) struct WriteBuffer {
    hasher: RandomState,
    content: RwLock<BufferContent>,
    sorted: [Mutex<SortedKeys>; KeyGroup::COUNT],
}

#[derive(Default)]
struct BufferContent {
    /// The key and the value of each record.
    bytes: Vec<u8>,
    records: Vec<BufferedRecord>,
    /// For each key, the index of its newest record.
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
    /// The index of the previous record with the same key.
    previous: Option<u32>,
}

struct HashSlot {
    /// The hash of the record's key, stored so that the hash table can grow without reading the keys.
    hash: u32,
    record: u32,
}

#[derive(Default)]
struct SortedKeys {
    /// Maps each key to the index of its oldest record in the buffer. For most keys that record is also the newest, and a range scan
    /// can then skip the lookup in the hash table.
    keys: BTreeMap<GroupedKey, u32>,
    /// How many of the buffer's records `sort_new_keys` has processed.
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

/// Repeats a 32-bit hash in both halves, because the hash table uses both the high and the low bits of a 64-bit hash.
fn widen(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

impl WriteBuffer {
    /// Returns a buffer that does not reallocate until it holds about `bytes`.
    pub(crate) fn with_capacity(bytes: u64) -> Self {
        let content = BufferContent { bytes: Vec::with_capacity((bytes + bytes / 8) as usize), ..Default::default() };
        Self { content: content.into(), ..Self::default() }
    }

    /// Adds a record, or a tombstone for `None`. Sequence numbers must not decrease.
    pub(crate) fn put(&self, key: &[u8], value: Option<&[u8]>, seqno: SeqNo) {
        let hash = self.hasher.hash_one(key) as u32;
        let is_tombstone = value.is_none();
        let value = value.unwrap_or_default();
        let key_bytes = key.len().try_into().expect("ops have no longer keys than the engine");
        let value_bytes = value.len().try_into().expect("a record is much smaller than 4 GiB");
        let mut content = self.content.write();
        let BufferContent { bytes, records, newest, tombstones } = &mut *content;
        let start = bytes.len();
        let record = records.len() as u32;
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
        if key.len() + value.len() > bytes.capacity() - bytes.len() {
            // The record does not fit, because a large op writes beyond the buffer's planned size. Grows the buffer in one big step:
            // with many small steps, the allocator would hold on to the old memory block of each. The unused capacity costs no
            // physical memory.
            bytes.reserve(OVERFILL_BYTES);
        }
        bytes.extend_from_slice(key);
        bytes.extend_from_slice(value);
        records.push(BufferedRecord { start, key_bytes, value_bytes, is_tombstone, is_newest: true, seqno, previous });
        *tombstones += u64::from(is_tombstone);
    }

    pub(crate) fn has_key(&self, key: &[u8]) -> bool {
        self.read(key, SeqNo::MAX, |_| ()).is_some()
    }

    /// Returns the value of the key's newest record with a sequence number below `seqno`, if this buffer has such a record.
    pub(crate) fn get(&self, key: &[u8], seqno: SeqNo) -> Option<BufferedValue> {
        self.read(key, seqno, |value| value.map(UserValue::from))
    }

    fn read<T>(&self, key: &[u8], seqno: SeqNo, read: impl FnOnce(Option<&[u8]>) -> T) -> Option<T> {
        let hash = self.hasher.hash_one(key) as u32;
        let BufferContent { bytes, records, newest, .. } = &*self.content.read();
        let at = |index: u32| &records[index as usize];
        let slot = newest.find(widen(hash), |slot| slot.hash == hash && at(slot.record).key(bytes) == key)?;
        let mut versions = iter::successors(Some(at(slot.record)), |record| record.previous.map(at));
        let record = versions.find(|record| record.seqno < seqno)?;
        Some(read((!record.is_tombstone).then(|| record.value(bytes))))
    }

    /// Returns the records of a range that have sequence numbers below `seqno`, in order or in reverse. The range must not be
    /// empty, and must lie in one [section](crate::disk::record::Section): clients' keys, elements, or all other records. Returns
    /// `None` if the buffer has no key in the range.
    pub(crate) fn range(
        self: Arc<Self>,
        Range { start, end }: Range<UserKey>,
        seqno: SeqNo,
        is_reverse: bool,
    ) -> Option<impl Iterator<Item = (UserKey, BufferedValue)>> {
        let group = KeyGroup::of_range(&start, &end);
        self.sort_new_keys(group);
        let mut from = Bound::Included(group.place(start.clone(), &self.hasher));
        let mut to = Bound::Excluded(group.place(end.clone(), &self.hasher));
        let mut count = FIRST_KEYS;
        let buffer = self.clone();
        let mut batches = iter::from_fn(move || {
            let sorted = self.sorted[group.index()].lock();
            let keys =
                sorted.keys.range((from.as_ref(), to.as_ref())).map(|(place, first)| (place.key.clone(), *first));
            let keys: Vec<_> = if is_reverse { keys.rev().take(count).collect() } else { keys.take(count).collect() };
            count = KEYS_PER_LOCK.min(2 * count);
            let passed = if is_reverse { &mut to } else { &mut from };
            *passed = Bound::Excluded(group.place(keys.last()?.0.clone(), &self.hasher));
            Some(keys)
        });
        let keys = batches.next()?.into_iter().chain(batches.flatten());
        // Elements are sorted by a hash of their collection's key. If two collections have the same hash, their keys mix, so drop
        // those that lie outside the requested range.
        let keys = keys.filter(move |(key, _)| matches!(group, KeyGroup::Section(_)) || (start <= *key && *key < end));
        Some(keys.filter_map(move |(key, first)| buffer.get_listed(&key, first, seqno).map(|value| (key, value))))
    }

    /// Like [`get`](Self::get), but `first` is the index of the key's oldest record. If that is its only record, this saves the
    /// lookup in the hash table.
    fn get_listed(&self, key: &[u8], first: u32, seqno: SeqNo) -> Option<BufferedValue> {
        let content = self.content.read();
        let record = &content.records[first as usize];
        if record.is_newest {
            return (record.seqno < seqno).then(|| (!record.is_tombstone).then(|| record.value(&content.bytes).into()));
        }
        drop(content);
        self.get(key, seqno)
    }

    fn sort_new_keys(&self, group: KeyGroup) {
        let mut sorted = self.sorted[group.index()].lock();
        let count = self.record_count();
        let mut new = Vec::new();
        for first in (sorted.records..count).step_by(KEYS_PER_LOCK) {
            let BufferContent { bytes, records, .. } = &*self.content.read();
            for (index, record) in (first as u32..).zip(&records[first..count]).take(KEYS_PER_LOCK) {
                if record.previous.is_none() && group.has(record.key(bytes)) {
                    new.push((group.place(record.key(bytes).into(), &self.hasher), index));
                }
            }
        }
        // Building a map anew is faster than many inserts.
        if new.len() > sorted.keys.len() {
            sorted.keys.append(&mut new.into_iter().collect());
        } else {
            sorted.keys.extend(new);
        }
        sorted.records = count;
    }

    /// Returns the newest record of each key, in key order, for a flush. The table needs no older records, because the readers of
    /// older snapshots keep reading from this buffer.
    pub(crate) fn for_table(&self) -> impl Iterator<Item = InternalValue> {
        let content = self.content.read();
        let key = |index: usize| content.records[index].key(&content.bytes);
        let newest = (0..content.records.len()).filter(|index| content.records[*index].is_newest);
        let mut order: Vec<_> = newest.map(|index| (0, index)).collect();
        sort_by_keys(&mut order, 0, &key);
        order.into_iter().map(move |(_, index)| {
            let record = &content.records[index];
            let bytes = &content.bytes;
            let kind = if record.is_tombstone { ValueType::Tombstone } else { ValueType::Value };
            InternalValue::from_components(record.key(bytes), record.value(bytes), record.seqno, kind)
        })
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        let content = self.content.read();
        (content.bytes.len() + content.records.len() * RECORD_BYTES) as u64
    }

    /// Whether the write with the sequence number `seqno` is at least as new as this buffer's first record. For the newest buffer,
    /// this means that the write went to this buffer, and is not flushed yet.
    pub(crate) fn has_write(&self, seqno: SeqNo) -> bool {
        self.content.read().records.first().is_some_and(|first| first.seqno <= seqno)
    }

    pub(crate) fn record_count(&self) -> usize {
        self.content.read().records.len()
    }

    pub(crate) fn tombstone_count(&self) -> u64 {
        self.content.read().tombstones
    }
}

/// Sorts the indexes of records by their keys, which must be equal up to `offset`. It copies the next 16 bytes of each key into
/// the number beside its index, sorts by these numbers, and recurses for equal ones. Comparing the keys themselves would miss the
/// processor's cache.
fn sort_by_keys<'a>(order: &mut [(u128, usize)], offset: usize, key: &impl Fn(usize) -> &'a [u8]) {
    const STEP: usize = size_of::<u128>();
    const MAX_OFFSET: usize = 4 * STEP;
    if offset == MAX_OFFSET {
        return order.sort_unstable_by_key(|(_, index)| key(*index));
    }
    for (number, index) in order.iter_mut() {
        let rest = key(*index).get(offset..).unwrap_or_default();
        let length = rest.len().min(STEP);
        let mut bytes = [0; STEP];
        bytes[..length].copy_from_slice(&rest[..length]);
        *number = u128::from_be_bytes(bytes);
    }
    order.sort_unstable_by_key(|(number, _)| *number);
    for equal in order.chunk_by_mut(|left, right| left.0 == right.0).filter(|equal| equal.len() > 1) {
        sort_by_keys(equal, offset + STEP, key);
    }
}
