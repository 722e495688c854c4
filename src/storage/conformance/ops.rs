//! Reading ops from the log: by range, by position, and their sizes.

use std::sync::Arc;

use causeway_protocol::replica::KeyedOps;

use super::{ALL, BatchLimit, DiskOptions, DiskStorage, OWN, StoredOp, TestStore, origin, range};

pub(super) fn ops_come_in_order_of_position(options: DiskOptions) {
    let mut store = TestStore::new(options);
    let origins = [origin(0, 7), origin(1, 3), origin(1, 4)];
    let appended = [0, 1, 0, 0, 2, 1, 2, 2, 0, 1].map(|turn| store.append(origins[turn], &[("k", Some("v"))]));
    store.commit_ops(&appended);
    let all = origins.map(|origin| range(origin, 1, 9));
    let expected: Vec<StoredOp> = appended.iter().map(StoredOp::from).collect();
    assert_eq!(store.ops(&all, ALL).unwrap(), expected);

    let some = [range(origins[2], 2, 3), range(origins[0], 3, 3)];
    assert_eq!(store.ops(&some, ALL).unwrap(), [3, 6, 7].map(|index: usize| expected[index].clone()));
    assert_eq!(store.ops(&all, BatchLimit { ops: 4, ..ALL }).unwrap(), expected[..4]);
    let of_three = expected[..3].iter().map(|op| op.bytes.len()).sum();
    assert_eq!(store.ops(&all, BatchLimit { bytes: of_three, ..ALL }).unwrap(), expected[..3]);
    assert_eq!(store.ops(&all, BatchLimit { bytes: of_three - 1, ..ALL }).unwrap(), expected[..2]);
    assert_eq!(store.ops(&all, BatchLimit { ops: 0, bytes: 0 }).unwrap(), expected[..1], "at least one");
    assert!(store.ops(&[], ALL).unwrap().is_empty());
    assert!(store.ops(&[range(origin(9, 9), 1, u64::MAX), range(origins[0], 3, 2)], ALL).unwrap().is_empty());
}

pub(super) fn log_id_is_stable_and_unique(options: DiskOptions) {
    let mut store = TestStore::new(options);
    let id = store.log_id();
    store.reopen();
    store.write(OWN, &[("k", Some("v"))]);
    store.reopen();
    assert_eq!(store.log_id(), id);
    assert_ne!(TestStore::new(options).log_id(), id);
}

pub(super) fn log_is_readable_from_any_position(options: DiskOptions) {
    let mut store = TestStore::new(options);
    let origins = [origin(0, 7), origin(1, 3)];
    let mut all: Vec<StoredOp> = Vec::new();
    let check = |store: &DiskStorage, all: &[StoredOp]| {
        for position in 0..=all.len() {
            let rest = &all[position..];
            let after = |limit| store.ops_after(position as u64, limit).unwrap();
            assert_eq!(after(ALL), rest);
            assert_eq!(after(BatchLimit { ops: 2, ..ALL }), rest[..rest.len().min(2)]);
            assert_eq!(after(BatchLimit { ops: 0, bytes: 0 }), rest[..rest.len().min(1)], "at least one");
            let of_two = rest.iter().take(2).map(|op| op.bytes.len()).sum();
            assert_eq!(after(BatchLimit { bytes: of_two, ..ALL }), rest[..rest.len().min(2)]);
        }
        for position in [all.len() as u64 + 1, u64::MAX - 1, u64::MAX] {
            assert!(store.ops_after(position, ALL).unwrap().is_empty());
        }
    };
    check(&store, &all);
    for round in 0..6 {
        let appends = [0, 1, 1].map(|turn| store.append(origins[turn], &[("k", Some("a value of some length"))]));
        // Ops are not visible before the commit.
        assert_eq!(store.ops_after(0, ALL).unwrap(), all);
        store.commit_ops(&appends);
        all.extend(appends.iter().map(StoredOp::from));
        check(&store, &all);
        if round == 2 {
            store.reopen();
            check(&store, &all);
        }
    }
}

pub(super) fn the_bytes_of_ops_are_known(options: DiskOptions) {
    let other = origin(1, 7);
    let check = |store: &DiskStorage| {
        for (first, last) in [(1, 1), (1, 4), (2, 3), (3, 9), (4, 4), (5, 9), (3, 2), (0, 0), (0, 2), (0, u64::MAX)] {
            for ranges in [vec![range(OWN, first, last)], vec![range(OWN, first, last), range(other, 1, 9)]] {
                let lengths = store.ops(&ranges, ALL).unwrap().into_iter().map(|op| op.bytes.len() as u64);
                assert_eq!(store.op_bytes(&ranges).unwrap(), lengths.sum::<u64>(), "{ranges:?}");
            }
        }
    };
    let mut store = TestStore::new(options);
    store.write(OWN, &[("a", Some("1"))]);
    let together = [
        store.append(OWN, &[("b", Some("a longer value"))]),
        store.append(other, &[("c", Some("2"))]),
        store.append(OWN, &[("d", Some("a still longer value"))]),
    ];
    store.commit_ops(&together);
    check(&store);
    store.reopen();
    store.write(OWN, &[("e", Some("after a restart"))]);
    check(&store);
}

/// Only the last two commits have keys: a store with small files may look no further.
pub(super) fn recent_idempotency_keys_are_recovered(options: DiskOptions) {
    let mut store = TestStore::new(options);
    assert_eq!(store.recovered.keyed, KeyedOps::default());
    let mut expected = KeyedOps::default();
    for commit in [1, 3, 5] {
        let appends = [commit, commit + 1].map(|counter| {
            let mut append = store.append(OWN, &[("k", Some("v")), ("gone", None)]);
            if counter % 2 == 0 && commit > 1 {
                Arc::make_mut(&mut append.op).idempotency_key = Some(format!("key {counter}").into());
            }
            append
        });
        store.commit_ops(&appends);
        appends.iter().for_each(|append| expected.record(append.position, &append.op));
    }
    for _ in 0..2 {
        store.reopen();
        assert_eq!(store.recovered.keyed, expected);
    }
}
