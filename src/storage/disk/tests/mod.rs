//! Tests that only concern the store on disk.
#![allow(clippy::unwrap_used)]

mod bulk_deletes;
mod compression;
mod crash;
mod damage;
mod directory_builder;
mod elements;
mod full_compaction;
#[cfg(target_os = "linux")]
mod full_disk;
mod key_counts;
mod limited_reads;
mod named_deletes;
mod node;
mod old_formats;
mod out_of_line;
mod quick_reads;
mod ranks;
mod repair;
mod state_transfer;
mod trimming;
mod value_files;
mod write_buffer;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use causeway_protocol::causality::{Ancestry, NodeId};
use causeway_protocol::format::frame;
use causeway_protocol::format::identity::{self, StoredIdentity};
use causeway_protocol::types::{LegacyValue, Value};
use itertools::Itertools;

use super::record::RecordKey;
use super::*;
use crate::conformance::{ALL, OWN, OnDisk, TestStore, flip_bit, identity, origin, range, sorted, until, values};

/// Each write is flushed at once, and each commit has its own log file.
const IN_CHUNKS: DiskOptions = DiskOptions {
    compresses_tables: true,
    cache_bytes: 1 << 20,
    page_bytes: 1 << 20,
    hot_bytes: 1 << 20,
    collection_bytes: 1 << 20,
    block_elements: 4,
    write_buffer_bytes: 1,
    sealed_bytes: 128 << 20,
    tail_bytes: 0,
    segment_bytes: 1,
};

fn path(directory: &OnDisk) -> PathBuf {
    directory.0.path().join("data")
}

/// The error with which a directory is refused.
fn refusal(directory: &OnDisk) -> OpenError {
    DiskStorage::open_with(&path(directory), &identity(), directory.1).map(drop).unwrap_err()
}

/// A copy of a directory that an older version wrote.
fn fixture(format: &str, name: &str) -> OnDisk {
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("disk/tests/fixtures").join(format).join(name))
}

fn stored_format(directory: &OnDisk) -> u32 {
    identity::decode(&fs::read(path(directory).join("identity")).unwrap()).unwrap().format
}

fn identity_of_format(format: u32) -> StoredIdentity {
    StoredIdentity {
        format,
        cluster: "causeway".to_owned(),
        node: NodeId(0),
        log: 7,
        peer_versions: Default::default(),
        is_new: false,
        peer_caches: Default::default(),
        peer_sessions: Default::default(),
        peer_cache_bytes: Default::default(),
        removals: Default::default(),
        is_loading: false,
        cluster_id: None,
        is_restored: false,
        sessions: None,
        awaits_first_start: false,
    }
}

/// A closed store with one key.
fn written() -> OnDisk {
    let mut store = TestStore::default();
    store.write(OWN, &[("k", Some("v"))]);
    store.closed()
}

/// Copies a directory without its lock. Repeats the copy if files came or went meanwhile, because the store may be
/// open.
fn copy(from: &Path) -> OnDisk {
    for _ in 0..100 {
        let before = names(from);
        let to = OnDisk::new();
        if copy_once(from, &path(&to)).is_ok() && names(from) == before {
            return to;
        }
    }
    panic!("{} does not come to rest", from.display());
}

fn copy_once(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_once(&entry.path(), &to)?;
        } else if entry.file_name() != "lock" {
            fs::copy(entry.path(), to)?;
        }
    }
    Ok(())
}

/// The files in a directory, without those that disappear meanwhile.
fn names(path: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(path).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() { found.extend(names(&path)) } else { found.push(path) }
    }
    found.sort();
    found
}

fn keys(store: &DiskStorage) -> Arc<KeyStore> {
    store.commits.lock().keys.clone()
}

/// Everything in a directory, to check that nothing changed.
fn contents(path: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    assert!(path.is_dir(), "{}", path.display());
    names(path).into_iter().map(|file| (file.clone(), fs::read(file).unwrap())).collect()
}

/// The names of the files and directories directly in a directory, in order.
fn entry_names(path: &Path) -> Vec<String> {
    sorted(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()))
}

fn wait_for_flush(store: &DiskStorage) {
    keys(store).engine().compactor.wait_for_flush().unwrap();
}

/// Commits an op that needs protocol 3.
fn write_counter(store: &mut TestStore) {
    let mut append = store.append(origin(5, 5), &[("counter", Some("1"))]);
    Arc::make_mut(&mut append.op).entries[0].value = Some(Value::Legacy(LegacyValue::CounterShard(Box::new(1))));
    store.commit_ops(&[append]);
}

#[test]
fn a_second_open_is_refused_until_the_first_is_closed() {
    let directory = OnDisk::new();
    let (store, _) = directory.open();
    assert!(matches!(refusal(&directory), OpenError::InUse { .. }));
    let snapshot = store.snapshot().unwrap();
    drop(store);
    assert!(matches!(refusal(&directory), OpenError::InUse { .. }), "a snapshot still reads it");
    drop(snapshot);
    directory.open();
}

#[test]
fn the_directory_of_another_node_or_cluster_is_refused() {
    let directory = written();
    let before = contents(&path(&directory));
    for (cluster, node) in [("causeway", 1), ("other", 0)] {
        let expected = StoreIdentity { cluster: cluster.to_owned(), node: NodeId(node) };
        match DiskStorage::open(&path(&directory), &expected).map(drop) {
            Err(OpenError::OtherIdentity { found, expected: named, .. }) => {
                assert_eq!((found, named), (identity(), expected));
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(contents(&path(&directory)), before);
    directory.open();
}

#[test]
fn a_newer_format_is_refused() {
    let directory = written();
    let newer = identity_of_format(migration::NEWEST_FORMAT + 1);
    for bytes in [identity::encode(&newer), frame::seal(migration::NEWEST_FORMAT as u8 + 1, |bytes| bytes.push(0))] {
        fs::write(path(&directory).join("identity"), bytes).unwrap();
        let before = contents(&path(&directory));
        assert!(matches!(refusal(&directory), OpenError::NewerFormat { found: 14, newest: 13, .. }));
        assert_eq!(contents(&path(&directory)), before);
    }
}

#[test]
fn an_old_format_is_refused() {
    let directory = written();
    for format in 1..migration::OLDEST_FORMAT {
        let old = identity_of_format(format);
        fs::write(path(&directory).join("identity"), identity::encode(&old)).unwrap();
        let refusal = refusal(&directory);
        assert!(matches!(refusal, OpenError::OldFormat { found, oldest: 3, .. } if found == format), "{refusal}");
    }
}

#[test]
fn foreign_directory_is_refused_unchanged() {
    let directory = OnDisk::new();
    fs::create_dir(path(&directory)).unwrap();
    fs::write(path(&directory).join("letter.txt"), "dear").unwrap();
    assert!(matches!(refusal(&directory), OpenError::Foreign { .. }));
    assert_eq!(contents(&path(&directory)), [(path(&directory).join("letter.txt"), b"dear".to_vec())]);
}

#[test]
fn a_damaged_identity_is_refused() {
    let directory = written();
    flip_bit(&path(&directory).join("identity"), 3);
    assert!(matches!(refusal(&directory), OpenError::Damaged { .. }));
}

#[test]
fn file_at_the_directory_path_is_an_error() {
    let directory = OnDisk::new();
    fs::write(path(&directory), "a file").unwrap();
    assert!(matches!(refusal(&directory), OpenError::Io { .. }));
}

/// Opens each set of files that an interrupted first start may leave.
#[test]
fn interrupted_first_start_is_repeated() {
    let whole_identity = identity::encode(&identity_of_format(migration::NEWEST_FORMAT));
    let begun: [(&str, &[u8]); 6] = [
        ("lock", b""),
        ("identity.new", &whole_identity[..4]),
        ("identity.new", &whole_identity),
        ("identity", &whole_identity),
        ("store.new/log/00000000000000000001.ops", &[0; 100]),
        ("store.new/keys/half", b"a"),
    ];
    for steps in 0..=begun.len() {
        let directory = OnDisk::new();
        fs::create_dir(path(&directory)).unwrap();
        for (name, bytes) in &begun[..steps] {
            let file = path(&directory).join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, bytes).unwrap();
        }
        let mut store = TestStore::on(directory);
        assert_eq!(store.recovered.checkpoint, Checkpoint::default());
        store.write(OWN, &[("k", Some("v"))]);
        store.reopen();
        assert_eq!(values(&store.siblings("k").unwrap()), ["v"]);
        assert!(!path(&store.directory).join("store.new").exists());
    }
}

#[test]
fn missing_parents_of_the_directory_are_made() {
    let directory = OnDisk::new();
    DiskStorage::open(&path(&directory).join("deep/er"), &identity()).unwrap();
}

#[test]
fn reads_do_not_wait_for_commits() {
    let store = TestStore::on(written());
    let _committing = store.commits.lock();
    assert_eq!(values(&store.siblings("k").unwrap()), ["v"]);
    assert_eq!(store.all_keys().len(), 1);
    assert_eq!(store.ops(&[range(OWN, 1, 1)], ALL).unwrap().len(), 1);
    assert!(store.disk_bytes().unwrap() > 0);
}

/// Cached siblings are those of the reader's read version.
#[test]
fn readers_see_each_key_as_of_their_snapshot_during_commits() {
    const KEYS: u64 = 7;
    // The value of a key after `counter` ops, which write the keys in turn.
    let expected = |key: u64, counter: u64| {
        (0..KEYS).map(|back| counter.saturating_sub(back)).find(|counter| counter % KEYS == key).unwrap_or(0)
    };
    let mut store = TestStore::default();
    let disk = store.disk.clone().unwrap();
    let done = AtomicBool::new(false);
    let read = || {
        let mut reads = 0;
        while !done.load(Relaxed) || reads < 1_000 {
            let snapshot = disk.snapshot().unwrap();
            let counter = snapshot.vector().get(OWN);
            for key in 0..KEYS {
                let siblings = snapshot.siblings(&format!("key{key}")).unwrap();
                let found = siblings.latest().map_or(0, |latest| latest.value.text().unwrap().parse().unwrap());
                assert_eq!(found, expected(key, counter), "key{key} after {counter} ops");
                reads += 1;
            }
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(read);
        scope.spawn(read);
        for counter in 1..=500 {
            store.write(OWN, &[(&format!("key{}", counter % KEYS), Some(&counter.to_string()))]);
        }
        done.store(true, Relaxed);
    });
}

/// The store needs several flushes and compactions.
#[test]
fn store_holds_more_data_than_memory() {
    let small = DiskOptions { write_buffer_bytes: 1 << 20, tail_bytes: 1 << 20, segment_bytes: 8 << 20, ..IN_CHUNKS };
    let mut store = TestStore::new(small);
    let value = "0123456789abcdef".repeat(1 << 12);
    for counter in 1..=600 {
        let key = format!("key{}", counter % 100);
        store.write(OWN, &[(&key, Some(&format!("{counter}:{value}")))]);
    }
    let check = |store: &DiskStorage| {
        let keys = store.all_keys();
        assert_eq!(keys.len(), 100);
        for (key, siblings) in keys {
            let number: u64 = key[3..].parse().unwrap();
            let last = if number == 0 { 600 } else { 500 + number };
            assert!(values(&siblings)[0].starts_with(&format!("{last}:")), "{key}");
        }
        let mut next = 1;
        while next <= 600 {
            let ops = store.ops(&[range(OWN, next, 600)], BatchLimit { ops: 1000, bytes: 4 << 20 }).unwrap();
            assert!(ops.iter().map(|op| op.position).eq(next..next + ops.len() as u64));
            next += ops.len() as u64;
        }
    };
    check(&store);
    store.reopen();
    assert_eq!(store.recovered.checkpoint, store.checkpoint);
    check(&store);
}

/// A start reads the ancestry or replays it from the log, and checks the ends of the log against it.
#[test]
fn store_reopens_unchanged_after_many_restarts() {
    check_reopening(1_000);
}

#[test]
#[ignore = "takes long"]
fn store_reopens_unchanged_after_ten_thousand_restarts() {
    check_reopening(10_000);
}

/// Commits the first ops of `lives` incarnations of each of three nodes, a thousand at a time.
fn check_reopening(lives: u64) {
    let mut store = TestStore::default();
    // Scrambles the incarnation numbers, because real ones are random and don't show their order.
    let life = |node: u32, number: u64| origin(node, number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    for group in (1..=lives).collect::<Vec<_>>().chunks(334) {
        let mut appends = Vec::new();
        for (&number, node) in group.iter().cartesian_product(0..3) {
            let parents = Vec::from_iter((number > 1).then(|| life(node, number - 1).dot(1)));
            let key = format!("k{node}");
            appends.push(store.append_with(life(node, number), parents, &[(&key, Some("v"))], |_| true));
        }
        store.commit_ops(&appends);
    }
    for _ in 0..2 {
        store.reopen();
        let Recovered { checkpoint, ancestry, .. } = &store.recovered;
        assert_eq!(*checkpoint, store.checkpoint);
        assert_eq!(*ancestry, store.ancestry);
        assert_eq!(checkpoint.vector.len(), 3, "{}", checkpoint.vector);
        assert_eq!(ancestry.incarnations(&checkpoint.vector, NodeId(2)), lives as usize);
    }
}
