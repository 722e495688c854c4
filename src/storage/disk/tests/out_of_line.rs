//! Out-of-line values are written once, and removed when they are replaced.

use causeway_protocol::format::op::MAX_KEY_BYTES;

use super::*;

/// The keys of all records with an out-of-line value.
fn out_of_line(store: &DiskStorage) -> Vec<Vec<u8>> {
    let keys = keys(store);
    let records = keys.engine().range(&keys.engine().now(), &b"\xffvalue/"[..]..&b"\xffvalue0"[..]);
    records.map(|record| record.unwrap().0.to_vec()).collect()
}

#[test]
fn adding_a_sibling_does_not_rewrite_the_others() {
    let mut store = TestStore::default();
    let value = "v".repeat(15 << 10);
    for _ in 0..64 {
        store.write_with(OWN, &[("k", Some(&value))], |_| false);
    }
    let buffered = keys(&store).engine().buffer().memory_bytes();
    let sum = 64 * value.len() as u64;
    assert!((sum..sum + sum / 4).contains(&buffered), "{buffered} bytes for {sum}");
}

/// The second op is staged while the first is committed, so it knows the remaining sibling without its value.
#[test]
fn staged_sibling_keeps_its_inlined_value() {
    let mut store = TestStore::default();
    let long = "v".repeat(600);
    for value in [Some(&*long), Some("deleted"), None, Some("new")] {
        if value.is_none() {
            store.states.clear();
        }
        store.write_with(OWN, &[("k", value)], |held| held == OWN.dot(2));
    }
    assert_eq!(values(&store.snapshot().unwrap().siblings("k").unwrap()), [&*long, "new"]);
}

#[test]
fn out_of_line_values_are_removed_when_they_are_replaced() {
    let mut store = TestStore::default();
    let large = "v".repeat(600);
    let longest = "k".repeat(MAX_KEY_BYTES);
    let dot = |counter| OWN.dot(counter);
    let records = |dots: &[u64]| {
        dots.iter().map(|counter| RecordKey::Value(dot(*counter), "k").encode().to_vec()).collect::<Vec<_>>()
    };
    for (counter, value, replaces, expected) in [
        (1, Some(&*large), &[][..], &[][..]),
        (2, Some("small"), &[], &[1]),
        (3, Some(&large), &[], &[1, 3]),
        (4, Some(&large), &[dot(1)], &[3, 4]),
        (5, None, &[dot(2), dot(3)], &[]),
        (6, Some(&large), &[], &[4, 6]),
        (7, Some(&large), &[dot(4), dot(6)], &[]),
        (8, Some(&large), &[], &[7, 8]),
        (9, None, &[dot(7), dot(8)], &[]),
    ] {
        store.write_with(OWN, &[("k", value), (&*longest, value)], |held| replaces.contains(&held));
        assert_eq!(out_of_line(&store), records(expected), "after {counter}");
        store.reopen();
        assert_eq!(out_of_line(&store), records(expected), "after {counter} and a restart");
    }
    assert!(store.all_keys().is_empty());
    assert_eq!(store.siblings("k").unwrap().len(), 0);
}
