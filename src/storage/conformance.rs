//! Tests of what the store promises. Each runs with the default sizes of files and buffers, and with the smallest.
#![allow(clippy::unwrap_used)]

mod indexes;
mod ops;
mod state_transfer;
mod trimming;

use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, thread};

use causeway_protocol::causality::{Ancestry, Dot, Hlc, Incarnation, NodeId, Origin, Parents, VersionVector};
use causeway_protocol::format;
use causeway_protocol::replica::{Append, Checkpoint, KeyStates, KeyUpdate, Op, OpRange, Recovered};
use causeway_protocol::types::{Entry, Key, LegacyValue, Number, Siblings, Value};
use tempfile::TempDir;

use super::{
    BatchLimit, DiskOptions, DiskStorage, KeyChunk, LogSection, LogSize, MergeBase, Storage, StoreIdentity, StoredOp,
    TransferredState,
};

pub(super) const OWN: Origin = Origin { node: NodeId(0), incarnation: Incarnation(7) };

/// A data directory that can be opened again and again, and is removed when this is dropped.
pub(super) struct OnDisk(pub(super) TempDir, pub(super) DiskOptions);

pub(super) fn identity() -> StoreIdentity {
    StoreIdentity { cluster: "causeway".to_owned(), node: NodeId(0) }
}

impl OnDisk {
    pub(super) fn new() -> Self {
        Self::with(DiskOptions::default())
    }

    pub(super) fn with(options: DiskOptions) -> Self {
        Self(tempfile::tempdir().unwrap(), options)
    }

    pub(super) fn open(&self) -> (DiskStorage, Recovered) {
        DiskStorage::open_with(&self.0.path().join("data"), &identity(), self.1).unwrap()
    }
}

/// Waits for a background thread of the store. Panics with `problem` if the condition does not hold within a minute.
pub(super) fn until(problem: &str, mut condition: impl FnMut() -> bool) {
    for _ in 0..30_000 {
        if condition() {
            return;
        }
        thread::sleep(Duration::from_millis(2));
    }
    panic!("{problem}");
}

fn file_per_commit() -> DiskOptions {
    DiskOptions { write_buffer_bytes: 1, segment_bytes: 1, tail_bytes: 300, ..DiskOptions::default() }
}

pub(super) fn origin(node: u32, incarnation: u64) -> Origin {
    Origin::new(NodeId(node), Incarnation(incarnation))
}

/// A store, with a model that makes its ops as a replica does.
pub(super) struct TestStore {
    /// `None` while it is closed.
    pub(super) disk: Option<Arc<DiskStorage>>,
    pub(super) directory: OnDisk,
    /// What the last opening found.
    pub(super) recovered: Recovered,
    /// As of the last op that was made.
    pub(super) checkpoint: Checkpoint,
    pub(super) ancestry: Ancestry,
    /// The siblings of all keys that were written.
    pub(super) states: BTreeMap<Key, Siblings>,
}

impl Default for TestStore {
    fn default() -> Self {
        Self::on(OnDisk::new())
    }
}

impl Deref for TestStore {
    type Target = DiskStorage;

    fn deref(&self) -> &DiskStorage {
        self.disk.as_ref().unwrap()
    }
}

impl TestStore {
    pub(super) fn new(options: DiskOptions) -> Self {
        Self::on(OnDisk::with(options))
    }

    /// Continues from what the directory holds.
    pub(super) fn on(directory: OnDisk) -> Self {
        let (store, recovered) = directory.open();
        let Recovered { checkpoint, ancestry, .. } = recovered.clone();
        Self { disk: Some(store.into()), directory, recovered, checkpoint, ancestry, states: BTreeMap::new() }
    }

    pub(super) fn closed(self) -> OnDisk {
        self.directory
    }

    /// Leaves the model as it is.
    pub(super) fn reopen(&mut self) {
        self.disk = None;
        let (store, recovered) = self.directory.open();
        self.disk = Some(store.into());
        self.recovered = recovered;
    }

    /// Makes the next op of an origin, which replaces all siblings of its keys.
    pub(super) fn append(&mut self, origin: Origin, entries: &[(&str, Option<&str>)]) -> Append {
        self.append_with(origin, vec![], entries, |_| true)
    }

    /// Makes an op that replaces the siblings for which `replaces` returns true.
    pub(super) fn append_with(
        &mut self,
        origin: Origin,
        parents: Parents,
        entries: &[(&str, Option<&str>)],
        replaces: impl Fn(Dot) -> bool,
    ) -> Append {
        let dot = origin.dot(self.checkpoint.vector.get(origin) + 1);
        self.checkpoint.position += 1;
        let position = self.checkpoint.position;
        self.checkpoint.hlc = Hlc(1000 + position);
        let hlc = self.checkpoint.hlc;
        let mut states = Vec::new();
        let entries = entries.iter().map(|(key, value)| {
            let mut siblings = self.states.get(*key).cloned().unwrap_or_else(|| self.siblings(key).unwrap());
            let replaces = siblings.iter().map(|sibling| sibling.dot).filter(|dot| replaces(*dot)).collect();
            let entry = Entry::new(Key::from(*key), value.map(Value::from), replaces);
            states.push(update(&mut siblings, dot, hlc, position, &entry));
            entry
        });
        let entries = entries.collect();
        self.states.extend(states.iter().map(|state| (state.key.clone(), state.siblings.clone())));
        self.ancestry.insert(origin, &parents);
        self.ancestry.advance(&mut self.checkpoint.vector, dot);
        let op = Op { parents, ..Op::new(dot, hlc, entries) };
        Append { position, op: Arc::new(op), states }
    }

    pub(super) fn commit_ops(&self, appends: &[Append]) {
        self.commit(&appends.to_vec().into(), &self.checkpoint).unwrap();
    }

    /// Appends and commits one op.
    pub(super) fn write(&mut self, origin: Origin, entries: &[(&str, Option<&str>)]) -> Append {
        self.write_with(origin, entries, |_| true)
    }

    pub(super) fn write_with(
        &mut self,
        origin: Origin,
        entries: &[(&str, Option<&str>)],
        replaces: impl Fn(Dot) -> bool,
    ) -> Append {
        let append = self.append_with(origin, vec![], entries, replaces);
        self.commit_ops(std::slice::from_ref(&append));
        append
    }
}

impl DiskStorage {
    pub(super) fn all_keys(&self) -> Vec<(String, Siblings)> {
        self.snapshot().unwrap().keys("", None, usize::MAX).unwrap()
    }

    /// Returns each key as `key=values`.
    pub(super) fn held(&self) -> Vec<String> {
        self.all_keys().iter().map(|(key, siblings)| format!("{key}={}", values(siblings).join(" "))).collect()
    }
}

pub(super) fn sorted<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    BinaryHeap::from_iter(items).into_sorted_vec()
}

pub(super) fn files_with_ending(directory: &Path, ending: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    sorted(entries.filter(|path| path.extension().is_some_and(|found| found == ending)))
}

pub(super) fn flip_bit(file: &Path, byte: usize) {
    let mut bytes = fs::read(file).unwrap();
    bytes[byte] ^= 1;
    fs::write(file, bytes).unwrap();
}

pub(super) fn values(siblings: &Siblings) -> Vec<&str> {
    siblings.iter().map(|sibling| sibling.value.text().unwrap()).collect()
}

/// Applies an entry of an op to the siblings of its key.
fn update(siblings: &mut Siblings, dot: Dot, hlc: Hlc, position: u64, entry: &Entry) -> KeyUpdate {
    let before = siblings.summary();
    siblings.apply_entry(dot, hlc, position, entry, &mut []);
    let sum =
        if let Some(Value::Legacy(LegacyValue::CounterShard(shard))) = &entry.value { Some(**shard) } else { None };
    KeyUpdate {
        key: entry.key.clone(),
        before,
        after: siblings.summary(),
        siblings: siblings.clone(),
        bulk_deletes: Vec::new(),
        elements: Vec::new(),
        sum: sum.map(Number::Whole),
        ending: None,
    }
}

pub(super) fn range(origin: Origin, first: u64, last: u64) -> OpRange {
    OpRange { origin, first, last }
}

pub(super) const ALL: BatchLimit = BatchLimit { ops: usize::MAX, bytes: usize::MAX };

fn a_commit_is_visible_as_a_whole(options: DiskOptions) {
    let mut store = TestStore::new(options);
    let first = store.append(OWN, &[("a", Some("1")), ("b", Some("2"))]);
    let second = store.append(OWN, &[("c", Some("3"))]);
    store.commit_ops(&[first.clone(), second.clone()]);
    let snapshot = store.snapshot().unwrap();
    assert_eq!(*snapshot.vector(), store.checkpoint.vector);
    for KeyUpdate { key, siblings: state, .. } in first.states.iter().chain(&second.states) {
        assert_eq!(snapshot.siblings(key).unwrap(), *state);
        assert_eq!(store.siblings(key).unwrap(), *state);
    }
    assert_eq!(store.ops(&[range(OWN, 1, 2)], ALL).unwrap(), [StoredOp::from(&first), StoredOp::from(&second)]);
    assert!(store.disk_bytes().unwrap() > 0);
}

fn a_snapshot_does_not_change(options: DiskOptions) {
    let mut store = TestStore::new(options);
    let empty = store.snapshot().unwrap();
    let mut snapshots = Vec::new();
    for counter in 1..=20 {
        let value = counter.to_string();
        store.write(OWN, &[("k", Some(&value)), (&format!("only{counter}"), Some("x"))]);
        snapshots.push((counter, store.snapshot().unwrap()));
    }
    assert!(empty.vector().is_empty() && empty.keys("", None, 10).unwrap().is_empty());
    for (counter, snapshot) in snapshots {
        assert_eq!(snapshot.vector().get(OWN), counter);
        assert_eq!(values(&snapshot.siblings("k").unwrap()), [counter.to_string()]);
        assert_eq!(snapshot.keys("only", None, 100).unwrap().len() as u64, counter);
    }
}

fn a_key_without_values_is_gone(options: DiskOptions) {
    let mut store = TestStore::new(options);
    store.write(OWN, &[("k", Some("1")), ("other", Some("1"))]);
    store.write(OWN, &[("k", None)]);
    assert!(store.siblings("k").unwrap().is_empty());
    assert_eq!(store.held(), ["other=1"]);
    store.reopen();
    assert_eq!(store.held(), ["other=1"]);
    store.write(OWN, &[("k", Some("again"))]);
    assert_eq!(values(&store.siblings("k").unwrap()), ["again"]);
}

fn last_state_of_a_key_wins(options: DiskOptions) {
    let mut store = TestStore::new(options);
    let first = store.append(OWN, &[("gone", Some("1")), ("kept", None)]);
    let second = store.append(OWN, &[("gone", None), ("kept", Some("2"))]);
    store.commit_ops(&[first, second]);
    store.reopen();
    assert!(store.siblings("gone").unwrap().is_empty());
    assert_eq!(values(&store.siblings("kept").unwrap()), ["2"]);
}

fn siblings_keep_their_order_of_arrival(options: DiskOptions) {
    let mut store = TestStore::new(options);
    for (node, value) in [(2, "first"), (0, "second"), (1, "third")] {
        store.write_with(origin(node, 7), &[("k", Some(value))], |_| false);
    }
    let before = store.siblings("k").unwrap();
    assert_eq!(values(&before), ["first", "second", "third"]);
    store.reopen();
    assert_eq!(store.siblings("k").unwrap(), before);
    assert_eq!(store.snapshot().unwrap().siblings("k").unwrap(), before);
}

/// Siblings of all sizes are added and removed in all ways, with restarts in between.
fn siblings_of_any_size_round_trip(options: DiskOptions) {
    let mut store = TestStore::new(options);
    for counter in 1..=120_u64 {
        let writer = origin((counter % 3) as u32, 7);
        let value =
            char::from(b'a' + (counter % 26) as u8).to_string().repeat([3, 600, 0, 5_000][counter as usize % 4]);
        let value = (counter % 7 != 0).then_some(&*value);
        let replaces = |held: Dot| (held.counter + counter) % 5 < counter / 20 % 6;
        store.write_with(writer, &[("a", value), ("b", Some("small"))], replaces);
        if counter % 17 == 0 {
            store.reopen();
        }
        let expected: Vec<_> = store.states.iter().filter(|(_, siblings)| !siblings.is_empty()).collect();
        let snapshot = store.snapshot().unwrap();
        let listed = snapshot.keys("", None, 9).unwrap();
        let chunk = snapshot.chunk(None, ALL).unwrap().keys;
        assert_eq!((listed.len(), chunk.len()), (expected.len(), expected.len()));
        for (((key, siblings), listed), (_, bytes)) in expected.into_iter().zip(&listed).zip(chunk) {
            assert_eq!((&**key, siblings), (&*listed.0, &listed.1), "after {counter}");
            assert_eq!(format::siblings::decode(&bytes).as_ref(), Ok(siblings));
            assert_eq!(snapshot.siblings(key).unwrap(), *siblings);
            for (known, sibling) in store.siblings(key).unwrap().iter().zip(siblings.iter()) {
                assert!(known == sibling || (!known.value.is_loaded() && known.dot == sibling.dot), "{known:?}");
            }
        }
    }
}

fn keys_are_listed_in_byte_order(options: DiskOptions) {
    let mut store = TestStore::new(options);
    let mut sorted = ["a", "a/1", "a/10", "a/2", "aé", "b", "z", "Ä", "é", "日本", "\u{10ffff}", "😀", "\u{0}"];
    for key in sorted {
        store.write(OWN, &[(key, Some(key))]);
    }
    sorted.sort();
    let snapshot = store.snapshot().unwrap();
    let list = |prefix: &str, after: Option<&str>, limit: usize| -> Vec<String> {
        let keys = snapshot.keys(prefix, after, limit).unwrap();
        assert!(keys.iter().all(|(key, siblings)| values(siblings) == [key.as_str()]));
        keys.into_iter().map(|(key, _)| key).collect()
    };
    assert_eq!(list("", None, 100), sorted);
    assert!(list("a", Some("b"), 100).is_empty() && list("a", Some("z"), 100).is_empty(), "none of them comes later");
    assert_eq!(list("b", Some("a"), 100), ["b"]);
    assert_eq!(list("a/", None, 100), ["a/1", "a/10", "a/2"]);
    assert_eq!(list("a/", Some("a/1"), 1), ["a/10"]);
    assert_eq!(list("a/", Some("a/2"), 10), [""; 0]);
    assert_eq!(list("b", Some("a"), 10), ["b"], "what comes before the prefix limits nothing");
    assert_eq!(list("b", Some("c"), 10), [""; 0]);
    assert_eq!(list("é", None, 10), ["é"]);
    assert_eq!(list("", None, 0), [""; 0]);
    let mut paged = Vec::new();
    while paged.len() < sorted.len() {
        let page = list("", paged.last().map(String::as_str), 2);
        assert!(!page.is_empty());
        paged.extend(page);
    }
    assert_eq!(paged, sorted);
    let long = "x".repeat(100_000);
    assert_eq!(list(&long, None, 10), [""; 0]);
    assert_eq!(list("", Some(&long), 10), sorted[sorted.iter().position(|key| *key == "z").unwrap()..]);
    assert!(snapshot.siblings(&long).unwrap().is_empty());
    assert!(snapshot.siblings("").unwrap().is_empty());
}

fn large_values_survive_reopening(options: DiskOptions) {
    let mut store = TestStore::new(options);
    let value = "0123456789abcdef".repeat(1 << 16);
    let names: Vec<String> = (0..9).map(|index| format!("large{index}")).collect();
    let entries: Vec<(&str, Option<&str>)> = names.iter().map(|name| (name.as_str(), Some(value.as_str()))).collect();
    let longest_key = "k".repeat(format::op::MAX_KEY_BYTES);
    let large = store.write(OWN, &entries);
    store.write(OWN, &[(&longest_key, Some("v"))]);
    store.reopen();
    for name in &names {
        assert_eq!(values(&store.snapshot().unwrap().siblings(name).unwrap()), [&value]);
    }
    assert_eq!(values(&store.siblings(&longest_key).unwrap()), ["v"]);
    let limit = BatchLimit { ops: 10, bytes: 1 << 20 };
    assert_eq!(store.ops(&[range(OWN, 1, 2)], limit).unwrap(), [StoredOp::from(&large)]);
}

fn commits_are_recovered(options: DiskOptions) {
    let mut store = TestStore::new(options);
    assert_eq!(store.recovered.checkpoint, Checkpoint::default());
    assert_eq!(store.recovered.ancestry, Ancestry::new());
    store.write(OWN, &[("k", Some("1"))]);
    store.write(origin(1, 5), &[("k", Some("2"))]);
    let second_life = store.append_with(origin(0, 9), vec![OWN.dot(1)], &[("k", Some("3"))], |_| true);
    store.checkpoint.totals.keys = 1;
    store.commit_ops(&[second_life]);
    for _ in 0..2 {
        store.reopen();
        let recovered = &store.recovered;
        assert_eq!(recovered.checkpoint, store.checkpoint);
        assert_eq!(recovered.ancestry, store.ancestry);
        assert!(recovered.ancestry.covers(&recovered.checkpoint.vector, OWN.dot(1)));
    }
    store.write(origin(0, 9), &[("k", Some("4"))]);
    assert_eq!(*store.snapshot().unwrap().vector(), store.checkpoint.vector);
}

fn failed_commit_makes_the_store_read_only(options: DiskOptions) {
    let mut store = TestStore::new(options);
    store.write(OWN, &[("k", Some("1"))]);
    let committed = store.checkpoint.clone();
    let skipped = store.append(OWN, &[("k", Some("2"))]);
    let out_of_order = store.append(OWN, &[("k", Some("3"))]);
    assert!(store.commit(&[out_of_order].into(), &store.checkpoint).is_err());
    store.checkpoint.position = skipped.position;
    assert!(store.commit(&[skipped].into(), &store.checkpoint).is_err(), "even if it would fit");
    assert_eq!(values(&store.siblings("k").unwrap()), ["1"]);
    assert_eq!(*store.snapshot().unwrap().vector(), committed.vector);
    assert_eq!(store.ops(&[range(OWN, 1, 9)], ALL).unwrap().len(), 1);
}

macro_rules! conformance {
    ($($property:ident),* $(,)?) => {
        mod in_chunks { $(#[test] #[ignore = "takes long"] fn $property() { super::$property(super::file_per_commit()); })* }
        mod on_disk { $(#[test] fn $property() { super::$property(Default::default()); })* }
    };
}

use self::{indexes::*, ops::*, state_transfer::*, trimming::*};

conformance!(
    trimmed_log_keeps_later_ops,
    held_log_is_not_trimmed,
    a_state_transfer_needs_all_keys_in_order,
    a_state_can_be_installed_by_an_empty_store,
    abandoned_state_transfer_leaves_nothing,
    installing_a_state_equals_delivering_its_ops,
    transferred_siblings_arrive_after_local_ones,
    old_snapshots_stay_readable_after_installation,
    chunks_add_up_to_the_snapshot,
    a_commit_is_visible_as_a_whole,
    a_snapshot_does_not_change,
    a_key_without_values_is_gone,
    last_state_of_a_key_wins,
    siblings_keep_their_order_of_arrival,
    siblings_of_any_size_round_trip,
    ops_come_in_order_of_position,
    log_id_is_stable_and_unique,
    log_is_readable_from_any_position,
    the_bytes_of_ops_are_known,
    recent_idempotency_keys_are_recovered,
    keys_are_listed_in_byte_order,
    conflicts_and_reap_times_are_listed,
    large_values_survive_reopening,
    commits_are_recovered,
    failed_commit_makes_the_store_read_only,
);

/// The first keys of a walk, with all their values.
impl dyn super::Snapshot {
    pub(crate) fn keys(&self, prefix: &str, after: Option<&str>, limit: usize) -> LoadedKeys {
        self.loaded(self.walk(prefix, after), limit)
    }

    pub(crate) fn conflicts(&self, prefix: &str, after: Option<&str>, limit: usize) -> LoadedKeys {
        self.loaded(self.walk_conflicts(prefix, after), limit)
    }

    fn loaded(&self, keys: super::StoredKeys<'_>, limit: usize) -> LoadedKeys {
        keys.take(limit).map(|found| found.and_then(|(key, it)| Ok((key.to_string(), self.load(&key, it)?)))).collect()
    }
}

type LoadedKeys = Result<Vec<(String, Siblings)>, super::StorageError>;
