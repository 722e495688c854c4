//! A limited snapshot reads no more from files than it may.

use super::*;

fn flushed(value_bytes: usize) -> TestStore {
    let mut store = TestStore::default();
    store.write(OWN, &[("k", Some(&"v".repeat(value_bytes)))]);
    store.free_write_buffers().unwrap();
    store.reopen();
    store
}

#[test]
fn without_file_bytes_only_buffered_and_cached_keys_are_read() {
    let mut store = flushed(1);
    store.write(OWN, &[("buffered", Some("v"))]);
    let snapshot = store.snapshot().unwrap();
    let in_memory = snapshot.limited(0);
    assert_eq!(values(&in_memory.siblings("buffered").unwrap()), ["v"]);
    assert!(!in_memory.is_over_limit());
    assert!(matches!(in_memory.siblings("k"), Err(StorageError::ReadLimit)));
    assert!(matches!(in_memory.walk("", None).next(), Some(Err(StorageError::ReadLimit))));
    assert!(in_memory.is_over_limit() && !snapshot.is_over_limit());
    assert_eq!(store.damage(), Damage::default());

    assert_eq!(snapshot.walk("", None).count(), 2, "the failed walk has not noted its range as empty");
    snapshot.siblings("k").unwrap();
    assert_eq!(values(&snapshot.limited(0).siblings("k").unwrap()), ["v"]);
}

#[test]
fn value_beyond_the_limit_is_not_read() {
    const RECORD_BYTES: usize = 100;
    for bytes in [Value::LARGE_BYTES / 2, 2 * Value::LARGE_BYTES] {
        let store = flushed(bytes);
        let limited = |file_bytes| store.snapshot().unwrap().limited(file_bytes).siblings("k");
        assert!(matches!(limited(bytes), Err(StorageError::ReadLimit)), "{bytes}");
        assert_eq!(values(&limited(bytes + RECORD_BYTES).unwrap())[0].len(), bytes);
    }
}
