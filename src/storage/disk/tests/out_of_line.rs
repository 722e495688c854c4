//! Out-of-line values are written once, and removed when they are replaced.

use causeway_protocol::causality::Dot;
use causeway_protocol::format::op::MAX_KEY_BYTES;
use causeway_protocol::types::Key;

use super::*;

/// The keys of all records with an out-of-line value.
fn out_of_line(store: &DiskStorage) -> Vec<Vec<u8>> {
    let keys = keys(store);
    let records = keys.engine().range(&keys.engine().now(), &b"\xffvalue/"[..]..&b"\xffvalue0"[..]);
    records.map(|record| record.unwrap().0.to_vec()).collect()
}

#[test]
fn adding_a_sibling_does_not_rewrite_the_others() {
    let directory = OnDisk::new();
    let (store, _) = directory.open();
    let (mut log, value) = (Log::default(), "v".repeat(15 << 10));
    for counter in 1..=64 {
        let dot = origin(0, 7).dot(counter);
        let append = log.append_with(&store, dot, vec![], &[("k", Some(&value))], |_| false);
        store.commit(&[append].into(), &log.checkpoint).unwrap();
    }
    let (buffered, sum) = (keys(&store).engine().buffer().memory_bytes(), 64 * value.len() as u64);
    assert!((sum..sum + sum / 4).contains(&buffered), "{buffered} bytes for {sum}");
}

/// The second op is staged while the first is committed, so it knows the remaining sibling without its value.
#[test]
fn staged_sibling_keeps_its_inlined_value() {
    let directory = OnDisk::new();
    let (store, _) = directory.open();
    let (mut log, own, long) = (Log::default(), origin(0, 7), "v".repeat(600));
    for (counter, value) in (1..).zip([Some(&*long), Some("deleted"), None, Some("new")]) {
        if value.is_none() {
            log.states.clear();
        }
        let append = log.append_with(&store, own.dot(counter), vec![], &[("k", value)], |held| held == own.dot(2));
        store.commit(&[append].into(), &log.checkpoint).unwrap();
    }
    assert_eq!(values(&store.snapshot().unwrap().siblings("k").unwrap()), [&*long, "new"]);
}

#[test]
fn out_of_line_values_are_removed_when_they_are_replaced() {
    let directory = OnDisk::new();
    let (mut store, _) = directory.open();
    let (mut log, large) = (Log::default(), "v".repeat(600));
    let longest = "k".repeat(MAX_KEY_BYTES);
    let mut write = |store: &DiskStorage, dot: Dot, value: Option<&str>, replaces: &[Dot]| {
        let entries = [("k", value), (&*longest, value)];
        let append = log.append_with(store, dot, vec![], &entries, |held| replaces.contains(&held));
        store.commit(&[append].into(), &log.checkpoint).unwrap();
    };
    let dot = |counter| origin(0, 7).dot(counter);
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
        write(&store, dot(counter), value, replaces);
        assert_eq!(out_of_line(&store), records(expected), "after {counter}");
        drop(store);
        store = directory.open().0;
        assert_eq!(out_of_line(&store), records(expected), "after {counter} and a restart");
    }
    assert!(store.snapshot().unwrap().keys("", None, 9).unwrap().is_empty());
    assert_eq!(store.siblings(&Key::from("k")).unwrap().len(), 0);
}
