//! Compressed tables: when a store writes them, and what that does to its format and its readers.

use super::full_compaction::put;
use super::*;

const PLAIN_FORMAT: u32 = 12;
const COMPRESSED_FORMAT: u32 = 13;

/// Does what a node does every second, until the engine has changed its compression.
fn set_protocol(store: &TestStore, version: u32) {
    store.set_common_protocol(version);
    until("the compression stays", || {
        store.trim(0).unwrap();
        keys(store).engine().compresses() == (version >= 9)
    });
}

/// Waits until the compactor has handled the last flush, and has deleted the tables that it has replaced.
fn settle(store: &TestStore) {
    set_protocol(store, 9);
    set_protocol(store, 8);
}

fn tables(store: &TestStore) -> Vec<PathBuf> {
    names(&path(&store.directory).join("store/keys/tables"))
}

/// Writes a value that compresses well, and returns whether its table is much smaller.
fn is_written_compressed(store: &mut TestStore, key: &str) -> bool {
    let before = tables(store);
    store.write(OWN, &[(key, Some(&"v".repeat(10_000)))]);
    store.free_write_buffers().unwrap();
    let new = tables(store).into_iter().filter(|table| !before.contains(table));
    new.map(|table| fs::metadata(table).unwrap().len()).sum::<u64>() < 10_000
}

#[test]
fn format_rises_with_the_first_table_after_all_members_speak_protocol_9() {
    let mut store = TestStore::default();
    for version in [8, 9, 8] {
        set_protocol(&store, version);
    }
    assert!(!is_written_compressed(&mut store, "a"), "a member has gone back");
    set_protocol(&store, 9);
    assert_eq!(stored_format(&store.directory), PLAIN_FORMAT);
    assert!(is_written_compressed(&mut store, "b"));
    assert_eq!(stored_format(&store.directory), COMPRESSED_FORMAT);

    store.directory.1.compresses_tables = false;
    store.reopen();
    assert!(is_written_compressed(&mut store, "c"), "a store never stops compressing");
    assert_eq!(store.held(), ["a", "b", "c"].map(|key| format!("{key}={}", "v".repeat(10_000))));
}

#[test]
fn store_without_compression_keeps_its_format() {
    let mut store = TestStore::new(DiskOptions { compresses_tables: false, ..DiskOptions::default() });
    store.set_common_protocol(9);
    // A state transfer opens a new engine, which would compress at once.
    assert!(!store.generations.create(1).unwrap().engine().compresses());
    assert!(!is_written_compressed(&mut store, "a"));
    assert_eq!(stored_format(&store.directory), PLAIN_FORMAT);
}

#[test]
fn snapshot_from_before_the_change_outlasts_a_compaction() {
    let mut store = TestStore::new(DiskOptions { cache_bytes: 0, hot_bytes: 0, ..DiskOptions::default() });
    put(&mut store, Some("old"));
    store.free_write_buffers().unwrap();
    settle(&store);
    let before = store.snapshot().unwrap();
    let expected = store.all_keys();
    set_protocol(&store, 9);

    let version = keys(&store).engine().compactor.tables_version();
    put(&mut store, None);
    store.trim(0).unwrap();
    until("no compaction follows the flush", || keys(&store).engine().compactor.tables_version() >= version + 2);
    assert!(store.all_keys().is_empty());
    assert_eq!(before.keys("", None, usize::MAX).unwrap(), expected);
}

#[test]
fn each_damaged_byte_of_a_compressed_block_is_detected() {
    let mut store = TestStore::new(DiskOptions { cache_bytes: 0, hot_bytes: 0, ..DiskOptions::default() });
    set_protocol(&store, 9);
    assert!(is_written_compressed(&mut store, "k"));
    let table = &tables(&store)[0];
    // The block's header, and most of its compressed bytes.
    for byte in 0..110 {
        flip_bit(table, byte);
        assert!(matches!(store.snapshot().unwrap().siblings("k"), Err(StorageError::Damaged { .. })), "byte {byte}");
        flip_bit(table, byte);
    }
    assert_eq!(values(&store.siblings("k").unwrap()), ["v".repeat(10_000)]);
}

/// lsm-tree would take a directory without the file `current` for a new one.
#[test]
fn tree_is_not_opened_again_without_its_list_of_tables() {
    let mut store = TestStore::new(DiskOptions { hot_bytes: 0, ..DiskOptions::default() });
    assert!(!is_written_compressed(&mut store, "k"));
    settle(&store);
    fs::remove_file(path(&store.directory).join("store/keys/current")).unwrap();
    store.set_common_protocol(9);
    for _ in 0..3 {
        store.trim(0).unwrap();
        keys(&store).engine().compactor.wait_for_round();
    }
    assert!(!keys(&store).engine().compresses());
    assert_eq!(store.held().len(), 1);
}
