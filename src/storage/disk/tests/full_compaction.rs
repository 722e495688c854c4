//! Full compactions: when many keys were deleted, their tombstones leave the store.

use super::*;

const KEYS: u64 = 2_000;

/// Writes or deletes many keys.
pub(super) fn put(store: &mut TestStore, value: Option<&str>) {
    let names: Vec<String> = (0..KEYS).map(|key| format!("queue/{key}")).collect();
    for names in names.chunks(100) {
        let entries: Vec<_> = names.iter().map(|name| (&**name, value)).collect();
        store.write(OWN, &entries);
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
    let mut store = TestStore::default();
    store.write(origin(1, 7), &[("stays", Some("v"))]);
    for _ in 0..3 {
        put(&mut store, Some("v"));
        trim(&store);
        put(&mut store, None);
        assert!(store.has_garbage());
        trim(&store);
        keys(&store).engine().compactor.wait_for_full_compaction().unwrap();
        trim(&store);
        assert!(!store.has_garbage());
    }
    assert_eq!(store.held(), ["stays=v"]);
}

#[test]
fn old_tombstones_are_dropped_after_restart() {
    let mut store = TestStore::default();
    put(&mut store, Some("v"));
    put(&mut store, None);
    store.reopen();
    trim(&store);
    keys(&store).engine().compactor.wait_for_full_compaction().unwrap();
    assert!(store.all_keys().is_empty());
}

#[test]
fn an_older_snapshot_still_reads_the_deleted_keys() {
    let mut store = TestStore::default();
    put(&mut store, Some("v"));
    let before = store.snapshot().unwrap();
    put(&mut store, None);
    trim(&store);
    wait_for_flush(&store);
    assert_eq!(before.keys("", None, usize::MAX).unwrap().len() as u64, KEYS);
}

#[test]
fn freeing_space_without_compactions_leaves_a_store_that_commits_and_opens() {
    const ROUNDS: u64 = 300;
    let mut store = TestStore::default();
    keys(&store).engine().compactor.stop_compaction();
    for counter in 1..=ROUNDS {
        store.write(OWN, &[(&counter.to_string(), Some("v"))]);
        store.close_log_section().unwrap();
    }
    store.reopen();
    assert_eq!(store.snapshot().unwrap().walk("", None).count() as u64, ROUNDS);
}

#[test]
fn maintenance_stops_at_half_of_the_depth_at_which_writers_wait() {
    let mut store = TestStore::default();
    let keys = keys(&store);
    let compactor = &keys.engine().compactor;
    let _no_compaction = compactor.hold_compaction();
    for counter in 0..40 {
        store.write(OWN, &[("k", Some(&counter.to_string()))]);
        store.close_log_section().unwrap();
        compactor.wait_for_flush().unwrap();
    }
    assert_eq!(compactor.level_0_depth(), 10);
}
