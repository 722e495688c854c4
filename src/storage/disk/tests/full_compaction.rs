//! Full compactions: when many keys were deleted, their tombstones leave the store.

use super::*;

const KEYS: u64 = 2_000;

/// Writes or deletes many keys.
fn put(store: &DiskStorage, log: &mut Log, value: Option<&str>) {
    let own = origin(0, 7);
    let names: Vec<String> = (0..KEYS).map(|key| format!("queue/{key}")).collect();
    for names in names.chunks(100) {
        let entries: Vec<_> = names.iter().map(|name| (&**name, value)).collect();
        log.write(store, own.dot(log.checkpoint.vector.get(own) + 1), &entries);
    }
}

/// Does what a node does every second.
fn trim(store: &DiskStorage) {
    if store.has_garbage() {
        store.trim(0).unwrap();
    }
}

#[test]
fn many_tombstones_are_dropped() {
    let directory = OnDisk::new();
    let (store, _) = directory.open();
    let mut log = Log::default();
    log.write(&store, origin(1, 7).dot(1), &[("stays", Some("v"))]);
    for _ in 0..3 {
        put(&store, &mut log, Some("v"));
        trim(&store);
        put(&store, &mut log, None);
        assert!(store.has_garbage());
        trim(&store);
        keys(&store).engine().compactor.wait_for_full_compaction().unwrap();
        trim(&store);
        assert!(!store.has_garbage());
    }
    let kept = store.snapshot().unwrap().keys("", None, 9).unwrap();
    assert_eq!(kept.iter().map(|(key, _)| &**key).collect::<Vec<_>>(), ["stays"]);
}

#[test]
fn old_tombstones_are_dropped_after_restart() {
    let directory = OnDisk::new();
    let (store, _) = directory.open();
    let mut log = Log::default();
    put(&store, &mut log, Some("v"));
    put(&store, &mut log, None);
    drop(store);
    let (store, _) = directory.open();
    trim(&store);
    keys(&store).engine().compactor.wait_for_full_compaction().unwrap();
    assert!(store.snapshot().unwrap().keys("", None, 9).unwrap().is_empty());
}

#[test]
fn an_older_snapshot_still_reads_the_deleted_keys() {
    let directory = OnDisk::new();
    let (store, _) = directory.open();
    let mut log = Log::default();
    put(&store, &mut log, Some("v"));
    let before = store.snapshot().unwrap();
    put(&store, &mut log, None);
    trim(&store);
    keys(&store).engine().compactor.wait_for_flush().unwrap();
    assert_eq!(before.keys("", None, usize::MAX).unwrap().len() as u64, KEYS);
}

#[test]
fn freeing_space_without_compactions_leaves_a_store_that_commits_and_opens() {
    const ROUNDS: u64 = 300;
    let directory = OnDisk::new();
    let (store, _) = directory.open();
    let mut log = Log::default();
    keys(&store).engine().compactor.stop_compaction();
    for counter in 1..=ROUNDS {
        log.write(&store, origin(0, 7).dot(counter), &[(&counter.to_string(), Some("v"))]);
        store.close_log_section().unwrap();
    }
    drop(store);
    assert_eq!(directory.open().0.snapshot().unwrap().walk("", None).count() as u64, ROUNDS);
}
