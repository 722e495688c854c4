//! Snapshots: read-only access to all keys and elements as of one commit.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use causeway_protocol::causality::{Dot, VersionVector, WallMs};
use causeway_protocol::format;
use causeway_protocol::replica::Checkpoint;
use causeway_protocol::types::{
    Address, BlockCounts, CollectionType, ElementRecords, Key, KeyStates, Name, NameRange, ReapTime, RecordCursor,
    ResetNeed, Siblings, StringChunk, StringDigest, Unreadable,
};

use super::caches;
use super::caches::empty_ranges::Listing;
use super::caches::hot_keys::{HotCollection, HotKeyCache};
use super::caches::packed::PackedCollection;
use super::directory::generation::KeyStore;
use super::elements::cached::CachedWalk;
use super::engine::read_versions::ReadVersion;
use super::engine::{Engine, UserKey, UserValue};
use super::indexes::reap_key;
use super::record::{self, RecordKey, RecordRange};
use super::values::out_of_line;
use super::values::pages::PagedValue;
use crate::{BatchLimit, KeyChunk, KeyFilter, LimitedBatch, Snapshot, StorageError, StoredKeys};

/// The maximum number of records that one `preload` reads. More records might not fit into the in-memory caches.
const MAX_LOADED: usize = 1_024;

#[derive(Clone)]
pub(crate) struct DiskSnapshot {
    version: ReadVersion,
    position: u64,
    vector: VersionVector,
    last_synced: Option<Arc<VersionVector>>,
    /// The version number of the engine's set of tables when the snapshot was taken. That number changes only shortly after a flush
    /// or a compaction, so the snapshot may read newer tables than it indicates.
    tables_version: u64,
    keys: Arc<KeyStore>,
}

impl DiskSnapshot {
    /// Takes a snapshot of the LSM tree. `checkpoint` must be that of the last commit that the tree contains.
    pub(super) fn take(keys: Arc<KeyStore>, checkpoint: &Checkpoint, last_synced: Option<Arc<VersionVector>>) -> Self {
        let Checkpoint { position, vector, .. } = checkpoint;
        let tables_version = keys.engine().compactor.tables_version();
        let version = keys.engine().now().for_reads();
        Self { version, position: *position, vector: vector.clone(), last_synced, tables_version, keys }
    }

    /// All records after `after`: each key, then its elements.
    pub(super) fn records_after(
        &self,
        after: Option<&Address>,
    ) -> impl Iterator<Item = Result<(Address, Siblings), StorageError>> + use<> {
        let rest_of_key = after.map(|Address { key, element }| {
            self.addressed(key.clone(), &element.clone().map_or(NameRange::all(), |name| NameRange::all().after(name)))
        });
        let snapshot = self.clone();
        let keys = self.stored(record::prefix_range(RecordKey::Siblings, "", after.map(|after| &*after.key)));
        let later = keys.flat_map(move |record| {
            let own = record.and_then(|(key, value)| {
                let engine = snapshot.engine();
                let decode = |key| Ok((Address::from(key), engine.decode(&snapshot.version, key, &value)?));
                engine.track_damage(text(&key).and_then(decode))
            });
            let with_elements = own.as_ref().ok().filter(|(_, siblings)| !siblings.element_counts.is_empty());
            let elements = with_elements.map(|(address, _)| snapshot.addressed(address.key.clone(), &NameRange::all()));
            [own].into_iter().chain(elements.into_iter().flatten())
        });
        rest_of_key.into_iter().flatten().chain(later)
    }

    fn addressed(
        &self,
        key: Key,
        range: &NameRange,
    ) -> impl Iterator<Item = Result<(Address, Siblings), StorageError>> + use<> {
        let records = self.element_records(&key, range);
        records.map(move |record| record.map(|(name, it)| (Address { key: key.clone(), element: Some(name) }, it)))
    }

    /// The records of a key's elements, from the engine.
    pub(super) fn element_records(
        &self,
        key: &str,
        names: &NameRange,
    ) -> impl Iterator<Item = Result<(Name, Siblings), StorageError>> + use<> {
        self.holding(self.engine().elements(&self.version, key, names))
    }

    pub(super) fn element_records_with(
        &self,
        need: ResetNeed,
        key: &str,
        kind: CollectionType,
    ) -> ElementRecords<'static> {
        Box::new(self.holding(self.engine().elements_with(&self.version, need, key, kind)).map(|record| Ok(record?)))
    }

    /// Wraps an iterator so that it keeps the snapshot's files on the disk. Otherwise a state transfer could replace the keys, and
    /// delete these files while the iterator still reads them.
    fn holding<I: Iterator>(&self, records: I) -> impl Iterator<Item = I::Item> + use<I> {
        let keys = self.keys.clone();
        records.inspect(move |_| {
            let _held = &keys;
        })
    }

    /// Whether the tables have changed since this snapshot was taken. The replaced tables stay on the disk until the
    /// snapshot is dropped.
    pub(super) fn reads_old_tables(&self) -> bool {
        self.tables_version != self.engine().compactor.tables_version()
    }

    pub(super) fn engine(&self) -> &Engine {
        self.keys.engine()
    }

    pub(super) fn hot_keys(&self) -> &HotKeyCache {
        &self.keys.hot
    }

    /// Returns the siblings of a key, without loading the large values that are stored apart from its record. Does not cache them.
    pub(super) fn uncached_in_line(&self, key: &str) -> Result<Siblings, StorageError> {
        match self.keys.hot.get(key, self.position) {
            Some(siblings) => Ok(siblings),
            None => self.engine().siblings_in_line(&self.version, key),
        }
    }

    /// Returns the packed form of a small collection that `range` covers. Packs it if the cache of elements is full.
    fn packed(&self, key: &str, range: &NameRange) -> Option<PackedCollection> {
        match self.keys.hot.collection(key, self.position, range)? {
            HotCollection::Packed(packed) => Some(packed),
            HotCollection::Unread(_) if !self.engine().element_cache.is_full() => None,
            HotCollection::Unread(group) => {
                let mut walk = CachedWalk::new(self.engine(), &self.version, key, range)?;
                // Ignores an error, because the caller's own walk gets it again.
                let packed = PackedCollection::of(&mut walk, group).ok()?;
                self.keys.hot.keep_collection(key, self.position, packed.clone());
                packed
            }
        }
    }

    /// The records of a range.
    fn stored(
        &self,
        wanted: Option<RecordRange>,
    ) -> impl Iterator<Item = Result<(UserKey, UserValue), StorageError>> + use<> {
        wanted.map(|range| self.engine().range(&self.version, range)).into_iter().flatten()
    }

    /// The records of a range. Skips subranges that are known to hold only tombstones.
    fn listed(
        &self,
        wanted: Option<RecordRange>,
    ) -> impl Iterator<Item = Result<(UserKey, UserValue), StorageError>> + use<> {
        let listing = |wanted| {
            // The closure owns a clone of `version`, which pins this snapshot of the LSM tree. The engine could otherwise drop
            // records that the iterator still needs.
            let keys = self.keys.clone();
            let version = self.version.clone();
            let read = move |range: Range<&[u8]>| keys.engine().range(&version, range);
            Listing::new(self.keys.empty_ranges.clone(), wanted, false, self.position, read)
        };
        wanted.map(listing).into_iter().flatten()
    }
}

impl Snapshot for DiskSnapshot {
    fn vector(&self) -> &VersionVector {
        &self.vector
    }

    fn position(&self) -> u64 {
        self.position
    }

    fn last_synced(&self) -> Option<&VersionVector> {
        self.last_synced.as_deref()
    }

    fn limited(&self, file_bytes: usize) -> Arc<dyn Snapshot> {
        let mut limited = self.clone();
        limited.version.set_limit(file_bytes);
        Arc::new(limited)
    }

    fn is_over_limit(&self) -> bool {
        self.version.is_over_limit()
    }

    fn siblings(&self, key: &str) -> Result<Siblings, StorageError> {
        if let Some(siblings) = self.keys.hot.get(key, self.position) {
            return Ok(siblings);
        }
        let siblings = self.engine().siblings(&self.version, key)?;
        // A command for any other type looks its key up several times, so that key must be cached at once.
        let is_string = siblings.iter().all(|sibling| sibling.value.string().is_some());
        let is_optional = is_string && self.keys.hot.is_full_for(key, &siblings);
        if !is_optional || caches::is_admitted(&self.engine().directory.read_speed) {
            self.keys.hot.keep(key, self.position, &siblings);
        }
        Ok(siblings)
    }

    fn records(&self) -> &dyn KeyStates {
        self
    }

    fn walk_with<'a>(&'a self, prefix: &str, after: Option<&str>, filter: KeyFilter<'a>) -> StoredKeys<'a> {
        Box::new(self.listed(record::prefix_range(RecordKey::Siblings, prefix, after)).map(move |record| {
            let (key, record) = record?;
            let key = self.engine().track_damage(text(&key))?;
            if !filter(key) {
                return Ok((key.into(), Siblings::default()));
            }
            Ok((key.into(), self.engine().track_damage(out_of_line::decode(key, &record))?.siblings))
        }))
    }

    fn load(&self, key: &str, siblings: Siblings) -> Result<Siblings, StorageError> {
        if siblings.is_loaded() {
            return Ok(siblings);
        }
        // Does not cache the key, because a walk must not evict the keys that are read often.
        self.keys.hot.get(key, self.position).map_or_else(|| self.engine().siblings(&self.version, key), Ok)
    }

    fn chunk(&self, after: Option<&Address>, limit: BatchLimit) -> Result<KeyChunk, StorageError> {
        let mut batch = LimitedBatch::new(limit);
        for record in self.records_after(after) {
            let (address, siblings) = record?;
            let whole = Bytes::from(format::siblings::encode(&siblings.unpacked()));
            let name = address.element.as_ref().map_or(0, |name| name.as_bytes().len());
            if !batch.add(address.key.len() + name + whole.len(), (address, whole)) {
                return Ok(KeyChunk { keys: batch.items, is_last: false });
            }
        }
        Ok(KeyChunk { keys: batch.items, is_last: true })
    }

    fn keys_to_reap(
        &self,
        through: ReapTime,
        limit: usize,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<Key>, StorageError> {
        let mut records = self.listed(Some(record::reap_range(through))).fuse();
        let mut keys = Vec::new();
        while keys.len() < limit {
            let mut listed = Vec::new();
            while keys.len() + listed.len() < limit
                && let Some((record, key)) = records.next().transpose()?
            {
                let key = self.engine().track_damage(text(&key).map(Key::from))?;
                listed.extend(is_wanted(&key).then_some((record, key)));
            }
            if listed.is_empty() {
                break;
            }
            let due = |(_, key): &(_, Key)| self.uncached_in_line(key).map(|siblings| siblings.summary().reap_time);
            let dues = self.engine().directory.read_speed.read_all(&listed, due);
            for ((record, key), due) in listed.into_iter().zip(dues) {
                match due? {
                    Some(due) if reap_key(due, &key) == *record => keys.push(key),
                    _ => self.keys.stale_reap_keys.record(&record, key),
                }
            }
        }
        Ok(keys)
    }

    fn walk_conflicts(&self, prefix: &str, after: Option<&str>) -> StoredKeys<'_> {
        Box::new(self.stored(record::prefix_range(RecordKey::Conflict, prefix, after)).map(|record| {
            let (key, _) = record?;
            let key = self.engine().track_damage(text(&key[RecordKey::Conflict("").tag().len()..]))?;
            Ok((key.into(), self.uncached_in_line(key)?))
        }))
    }
}

impl KeyStates for DiskSnapshot {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        Ok(Snapshot::siblings(self, key)?)
    }

    fn siblings_in_line(&self, key: &str) -> Result<Siblings, Unreadable> {
        if let Some(siblings) = self.keys.hot.get(key, self.position) {
            return Ok(siblings);
        }
        let siblings = self.engine().siblings_in_line(&self.version, key)?;
        if siblings.is_loaded() {
            self.keys.hot.keep(key, self.position, &siblings);
        }
        Ok(siblings)
    }

    fn digest(&self, key: &str, dot: Dot) -> Result<Option<StringDigest>, Unreadable> {
        Ok(self.engine().key_record(&self.version, key)?.digest(dot))
    }

    fn string_chunk(&self, key: &str, dot: Dot, range: Range<usize>) -> Result<StringChunk, Unreadable> {
        let pointer = self.engine().key_record(&self.version, key)?.pointer(dot);
        if pointer.is_some() {
            self.version.count_read(range.len().max(1))?;
        }
        let value = PagedValue { key: key.into(), dot, pointer };
        if let Some(chunk) = self.keys.pages.read(&self.engine().files, &value, range) {
            return Ok(chunk);
        }
        let whole = StringChunk::whole(self, key, dot)?;
        self.keys.pages.keep(&value, &whole.bytes);
        Ok(whole)
    }

    fn mask_count(&self, key: &str) -> usize {
        self.version.elements.mask_count(key)
    }

    fn block_counts(&self, key: &str, kind: CollectionType) -> Result<Option<Arc<BlockCounts>>, Unreadable> {
        let Some(counts) = self.version.block_counts(key, kind) else {
            if !kind.is_ranked() {
                self.engine().counts.request(key, kind, WallMs(0));
            }
            return Ok(None);
        };
        if let Some(since) = counts.needed_life(&self.uncached_in_line(key)?) {
            self.engine().counts.request(key, kind, since);
        }
        Ok(Some(counts))
    }

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        Ok(self.engine().element(&self.version, key, name, true)?)
    }

    fn element_with_value(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        Ok(self.engine().element(&self.version, key, name, false)?)
    }

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_> {
        match CachedWalk::new(self.engine(), &self.version, key, range) {
            Some(walk) => walk.whole_records(),
            None => Box::new(self.element_records(key, range).map(|record| Ok(record?))),
        }
    }

    fn cursor(&self, key: &str, range: &NameRange) -> Option<Box<dyn RecordCursor + '_>> {
        match self.packed(key, range) {
            Some(packed) => Some(packed.into_cursor()),
            None => Some(Box::new(CachedWalk::new(self.engine(), &self.version, key, range)?)),
        }
    }

    fn read_ahead(&self, key: &str, range: &NameRange, records: usize) {
        if let Some(walk) = CachedWalk::new(self.engine(), &self.version, key, range) {
            walk.read_ahead(records);
        }
    }

    fn preload(&self, records: &mut dyn Iterator<Item = Address>) {
        let speed = &self.engine().directory.read_speed;
        if !speed.is_slow() {
            return;
        }
        let read = |Address { key, element }: &Address| match element {
            Some(name) => KeyStates::element(self, key, name),
            None => KeyStates::siblings_in_line(self, key),
        };
        let may_miss = |it: &Address| it.element.is_some() || self.keys.hot.get(&it.key, self.position).is_none();
        let records = Vec::from_iter(records.take(MAX_LOADED).filter(may_miss));
        // Reads each record twice, because the caches soon evict an entry that was read only once. Ignores errors, because the
        // caller's own read gets them again.
        speed.read_all(&records, |record| drop(read(record).and(read(record))));
    }

    fn elements_with(&self, need: ResetNeed, key: &str, kind: CollectionType) -> ElementRecords<'_> {
        self.element_records_with(need, key, kind)
    }
}

fn text(key: &[u8]) -> Result<&str, StorageError> {
    std::str::from_utf8(key).map_err(|error| StorageError::damaged("the name of a key", error))
}
