//! Siblings of a key: their order, and that their values are complete.

use causeway_protocol::causality::Dot;
use causeway_protocol::format;
use causeway_protocol::replica::KeyStates;

use super::{ALL, DiskOptions, Log, OnDisk, Storage, origin, values};

pub(super) fn siblings_keep_their_order_of_arrival(options: DiskOptions) {
    let subject = OnDisk::with(options);
    let (store, _) = subject.open();
    let mut log = Log::default();
    for (node, value) in [(2, "first"), (0, "second"), (1, "third")] {
        let append = log.append_with(&store, origin(node, 7).dot(1), vec![], &[("k", Some(value))], |_| false);
        store.commit(&[append].into(), &log.checkpoint).unwrap();
    }
    let before = store.siblings("k").unwrap();
    assert_eq!(values(&before), ["first", "second", "third"]);
    drop(store);
    let (store, _) = subject.open();
    assert_eq!(store.siblings("k").unwrap(), before);
    assert_eq!(store.snapshot().unwrap().siblings("k").unwrap(), before);
}

/// Siblings of all sizes are added and removed in all ways, with restarts in between.
pub(super) fn siblings_of_any_size_round_trip(options: DiskOptions) {
    let subject = OnDisk::with(options);
    let (mut store, _) = subject.open();
    let mut log = Log::default();
    for counter in 1..=120_u64 {
        let dot = origin((counter % 3) as u32, 7).dot(counter.div_ceil(3));
        let value =
            char::from(b'a' + (counter % 26) as u8).to_string().repeat([3, 600, 0, 5_000][counter as usize % 4]);
        let value = (counter % 7 != 0).then_some(&*value);
        let replaces = |held: Dot| (held.counter + counter) % 5 < counter / 20 % 6;
        let append = log.append_with(&store, dot, vec![], &[("a", value), ("b", Some("small"))], replaces);
        store.commit(&[append].into(), &log.checkpoint).unwrap();
        if counter % 17 == 0 {
            drop(store);
            store = subject.open().0;
        }
        let expected: Vec<_> = log.states.iter().filter(|(_, siblings)| !siblings.is_empty()).collect();
        let snapshot = store.snapshot().unwrap();
        let listed = snapshot.keys("", None, 9).unwrap();
        let chunk = snapshot.chunk(None, ALL).unwrap().keys;
        assert_eq!((listed.len(), chunk.len()), (expected.len(), expected.len()));
        for (((key, siblings), listed), (_, bytes)) in expected.into_iter().zip(&listed).zip(chunk) {
            assert_eq!((&**key, siblings), (&*listed.0, &listed.1), "after {counter}");
            assert_eq!(format::siblings::decode(&bytes).as_ref(), Ok(siblings));
            assert_eq!(snapshot.siblings(key).unwrap(), *siblings);
            for (known, sibling) in store.siblings(key).unwrap().iter().zip(siblings.iter()) {
                assert!(known == sibling || (!known.value.is_loaded() && known.dot == sibling.dot), "{known:?}");
            }
        }
    }
}
