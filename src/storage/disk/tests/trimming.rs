//! Trims that were interrupted, and readers during a trim.

use std::sync::atomic::{AtomicBool, Ordering};

use super::*;

#[test]
fn interrupted_trim_leaves_a_valid_log() {
    let mut store = TestStore::new(IN_CHUNKS);
    let mut vectors = vec![VersionVector::new()];
    for _ in 0..5 {
        store.write(OWN, &[("k", Some("v"))]);
        vectors.push(store.checkpoint.vector.clone());
    }
    wait_for_flush(&store);
    let files = (1..5).flat_map(|position| ["index", "ops"].map(|ending| format!("store/log/{position:020}.{ending}")));
    for (gone, file) in files.enumerate() {
        store.disk = None;
        fs::remove_file(path(&store.directory).join(file)).unwrap();
        store.reopen();
        let start = (gone as u64).div_ceil(2);
        assert_eq!((&store.recovered.log_start_vector, store.log_start()), (&vectors[start as usize], start));
        assert_eq!(store.recovered.checkpoint, store.checkpoint);
        assert_eq!(store.ops(&[range(OWN, 1, 9)], ALL).unwrap().len() as u64, 5 - start);
    }
}

/// The tables lack some commits, so a restart needs the log for them.
#[test]
fn unflushed_commits_are_not_trimmed() {
    let mut store = TestStore::new(DiskOptions { segment_bytes: 1, ..DiskOptions::default() });
    for counter in 1..=5 {
        store.write(OWN, &[(&format!("k{counter}"), Some("v"))]);
    }
    assert!(store.trim(4).unwrap().is_empty());
    assert_eq!(store.ops_after(0, ALL).unwrap().len(), 5);
    // The first trim has started a flush.
    wait_for_flush(&store);
    assert_eq!(store.trim(4).unwrap().get(OWN), 4);
    assert_eq!(store.ops_after(0, ALL).unwrap().len(), 1);
    store.reopen();
    assert_eq!(store.all_keys().len(), 5);
}

#[test]
#[ignore = "takes long"]
fn log_is_readable_during_trimming() {
    let mut store = TestStore::new(IN_CHUNKS);
    let disk = store.disk.clone().unwrap();
    let done = AtomicBool::new(false);
    let read = || {
        let mut start = 0;
        while !done.load(Ordering::Relaxed) {
            let ranges = [range(OWN, 1, u64::MAX), range(origin(1, 7), 1, u64::MAX)];
            let ops = disk.ops(&ranges, ALL).unwrap();
            assert!(ops.is_sorted_by(|left, right| left.position + 1 == right.position));
            disk.op_bytes(&ranges).unwrap();
            let ops = disk.ops_after(0, ALL).unwrap();
            assert!(ops.is_sorted_by(|left, right| left.position + 1 == right.position));
            start = ops.first().map_or(start, |first| {
                assert!(first.position >= start, "what was gone is back");
                first.position
            });
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(read);
        scope.spawn(read);
        for counter in 1..=150_u64 {
            store.write(OWN, &[("k", Some("v"))]);
            store.write(origin(1, 7), &[("other", Some("v"))]);
            store.trim((2 * counter).saturating_sub(counter % 8)).unwrap();
        }
        done.store(true, Ordering::Relaxed);
    });
}
