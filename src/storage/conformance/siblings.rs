//! Siblings of a key: their order, and that their values are complete.

use causeway_protocol::causality::Dot;
use causeway_protocol::format;
use causeway_protocol::replica::KeyStates;

use super::{ALL, DiskOptions, Storage, TestStore, origin, values};

pub(super) fn siblings_keep_their_order_of_arrival(options: DiskOptions) {
    let mut store = TestStore::new(options);
    for (node, value) in [(2, "first"), (0, "second"), (1, "third")] {
        store.write_with(origin(node, 7), &[("k", Some(value))], |_| false);
    }
    let before = store.siblings("k").unwrap();
    assert_eq!(values(&before), ["first", "second", "third"]);
    store.reopen();
    assert_eq!(store.siblings("k").unwrap(), before);
    assert_eq!(store.snapshot().unwrap().siblings("k").unwrap(), before);
}

/// Siblings of all sizes are added and removed in all ways, with restarts in between.
pub(super) fn siblings_of_any_size_round_trip(options: DiskOptions) {
    let mut store = TestStore::new(options);
    for counter in 1..=120_u64 {
        let writer = origin((counter % 3) as u32, 7);
        let value =
            char::from(b'a' + (counter % 26) as u8).to_string().repeat([3, 600, 0, 5_000][counter as usize % 4]);
        let value = (counter % 7 != 0).then_some(&*value);
        let replaces = |held: Dot| (held.counter + counter) % 5 < counter / 20 % 6;
        store.write_with(writer, &[("a", value), ("b", Some("small"))], replaces);
        if counter % 17 == 0 {
            store.reopen();
        }
        let expected: Vec<_> = store.states.iter().filter(|(_, siblings)| !siblings.is_empty()).collect();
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
