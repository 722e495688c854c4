//! Cached siblings are those of the reader's read version, even while commits go on.

use std::sync::atomic::{AtomicBool, Ordering};

use super::*;

const KEYS: u64 = 7;

/// The value of a key after `counter` ops, which write the keys in turn.
fn expected(key: u64, counter: u64) -> u64 {
    (0..KEYS).map(|back| counter.saturating_sub(back)).find(|counter| counter % KEYS == key).unwrap_or(0)
}

#[test]
fn readers_see_each_key_as_of_their_snapshot_during_commits() {
    let mut store = TestStore::default();
    let disk = store.disk.clone().unwrap();
    let done = AtomicBool::new(false);
    let read = || {
        let mut reads = 0;
        while !done.load(Ordering::Relaxed) || reads < 1_000 {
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
        done.store(true, Ordering::Relaxed);
    });
}
