//! A flush or a compaction that finds the disk full is repeated, and leaves no file behind.

use super::full_compaction::put;
use super::*;

/// Lets the write of a coming list of tables fail as on a full disk, until the returned link is removed. 1 is the next list.
fn fill_disk_at_list(store: &DiskStorage, number: u64) -> PathBuf {
    let link = keys(store).engine().list_path(number);
    std::os::unix::fs::symlink("/dev/full", &link).unwrap();
    link
}

fn assert_full(outcome: Result<(), StorageError>) {
    let error = outcome.unwrap_err().to_string();
    assert!(error.contains("No space left on device"), "{error}");
}

fn until_only_listed_tables_exist(store: &DiskStorage) {
    until("the unfinished tables stay", || {
        store.trim(0).unwrap();
        !keys(store).engine().has_unlisted_tables()
    });
}

#[test]
fn flush_goes_on_when_the_disk_has_space_again() {
    let mut store = TestStore::default();
    store.write(OWN, &[("before", Some("v"))]);
    let link = fill_disk_at_list(&store, 1);
    assert_full(store.free_write_buffers());
    store.write(OWN, &[("during", Some("v"))]);

    fs::remove_file(link).unwrap();
    // A try that began before the link was removed may still fail.
    store.free_write_buffers().or_else(|_| store.free_write_buffers()).unwrap();
    until_only_listed_tables_exist(&store);
    store.reopen();
    assert_eq!(store.held(), ["before=v", "during=v"]);
}

#[test]
fn compaction_goes_on_when_the_disk_has_space_again() {
    let mut store = TestStore::default();
    store.write(OWN, &[("stays", Some("v"))]);
    put(&mut store, Some("v"));
    put(&mut store, None);
    // The flush writes the next list.
    let link = fill_disk_at_list(&store, 2);
    store.trim(0).unwrap();
    let compacted = || keys(&store).engine().compactor.wait_for_full_compaction();
    assert_full(compacted());

    fs::remove_file(link).unwrap();
    compacted().or_else(|_| compacted()).unwrap();
    until_only_listed_tables_exist(&store);
    store.write(OWN, &[("after", Some("v"))]);
    store.reopen();
    assert_eq!(store.held(), ["after=v", "stays=v"]);
}

#[test]
fn store_closes_while_a_flush_waits_for_space() {
    let mut store = TestStore::default();
    store.write(OWN, &[("k", Some("v"))]);
    fill_disk_at_list(&store, 1);
    assert_full(store.free_write_buffers());
    store.reopen();
    assert_eq!(store.held(), ["k=v"]);
}
