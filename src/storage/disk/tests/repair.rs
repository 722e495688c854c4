//! Damage that is found while a store is open: the store goes on, and can be repaired.

use causeway_protocol::causality::{Hlc, Incarnation, NodeId, Origin};
use causeway_protocol::types::{Address, Sibling};

use super::*;

const PEER: Origin = Origin { node: NodeId(1), incarnation: Incarnation(3) };

/// Written data does not stay in memory.
const UNCACHED: DiskOptions = DiskOptions { cache_bytes: 0, hot_bytes: 0, collection_bytes: 0, ..IN_CHUNKS };

const KEYS: [&str; 3] = ["first key", "second key", "third key"];

/// A store with the [`KEYS`], each in its own table.
fn store(options: DiskOptions) -> TestStore {
    let mut store = TestStore::new(options);
    for key in KEYS {
        store.write(OWN, &[(key, Some(key))]);
        // A snapshot reads from memory what is flushed after it, so the flush must end before the next commit.
        wait_for_flush(&store);
    }
    store
}

/// Flips a bit in every file that contains the text.
pub(super) fn flip_in_files(directory: &Path, text: &str) {
    let mut flipped = 0;
    for (file, bytes) in contents(directory) {
        let Some(at) = memchr::memmem::find(&bytes, text.as_bytes()) else { continue };
        flip_bit(&file, at);
        flipped += 1;
    }
    assert!(flipped > 0, "nothing has {text}");
}

/// A peer's state with this node's first ops, the keys that they wrote, and one key of the peer.
fn peer(keys_had: &[&str]) -> (TransferredState, Vec<(Address, Siblings)>) {
    let of = |key: &str, dot| Siblings::new(vec![Sibling::new(dot, Hlc(1), 1, key.into())]);
    let had = keys_had.iter().zip(1..).map(|(key, counter)| (Address::from(*key), of(key, OWN.dot(counter))));
    let mut had: Vec<_> = had.chain([(Address::from("theirs"), of("theirs", PEER.dot(1)))]).collect();
    had.sort_by(|(left, _), (right, _)| left.cmp(right));
    let vector = [OWN.dot(keys_had.len() as u64), PEER.dot(1)].into_iter().collect();
    (TransferredState { vector, ancestry: Ancestry::new() }, had)
}

/// What a store holds after [`KEYS`] and these keys were written.
fn expected(more: &[&str]) -> Vec<String> {
    sorted(KEYS.iter().chain(more)).iter().map(|key| format!("{key}={key}")).collect()
}

#[test]
fn damaged_keys_are_repaired_from_peer_and_log() {
    let mut store = store(UNCACHED);
    assert_eq!(store.damage(), Damage::default());
    flip_in_files(&path(&store.directory).join("store/keys"), "second key");
    assert!(matches!(store.snapshot().unwrap().siblings("second key"), Err(StorageError::Damaged { .. })));
    assert!(store.damage().keys && store.damage().found > 0);
    assert!(!store.damage().log);
    // Commits go on, although compaction finds the damage.
    for _ in 0..36 {
        store.write(OWN, &[("later", Some("later"))]);
        wait_for_flush(&store);
    }
    let (state, had) = peer(&["first key", "second key"]);
    let mut builder = store.begin_state_transfer(state, MergeBase::Log).unwrap();
    builder.put(had, None).unwrap();
    while builder.replay_log(|| ()).unwrap().count > 0 {}
    store.write(OWN, &[("last", Some("last"))]);
    let installed = store.install(builder).unwrap();
    assert!(installed.ancestry.includes(&installed.checkpoint.vector, &store.checkpoint.vector));
    let all = expected(&["later", "last", "theirs"]);
    assert_eq!(store.held(), all);
    assert_eq!((store.damage().keys, store.damage().log), (false, false));
    store.reopen();
    assert_eq!(store.held(), all);
}

#[test]
fn repair_is_refused_if_it_would_lose_ops() {
    let store = store(UNCACHED);
    store.trim(2).unwrap();
    let (state, _) = peer(&["first key"]);
    let refused = store.begin_state_transfer(state, MergeBase::Log).map(drop);
    assert!(matches!(&refused, Err(StorageError::Unfit(_))), "{refused:?}");
    // The transfer begins while the log still has the ops that it needs, and fails after they are given up.
    let (state, had) = peer(&["first key", "second key"]);
    let mut builder = store.begin_state_transfer(state, MergeBase::Log).unwrap();
    builder.put(had, None).unwrap();
    flip_in_files(&path(&store.directory).join("store/log"), "third key");
    assert!(matches!(builder.replay_log(|| ()), Err(StorageError::Damaged { .. })));
    for _ in 0..2 {
        store.drop_damaged_log().unwrap();
    }
    assert!(matches!(store.install(builder), Err(StorageError::Unfit(_))));
    assert_eq!(store.held(), expected(&[]));
    assert_eq!(store.commits.lock().checkpoint, store.checkpoint);
}

/// The damage is in a closed log file, or in the one that is appended to.
#[test]
#[ignore = "takes long"]
fn damaged_log_is_dropped_and_keys_remain() {
    for (segment_bytes, damaged, left) in [(1, "second key", 1), (1, "third key", 0), (1 << 20, "second key", 0)] {
        let mut store = store(DiskOptions { segment_bytes, ..UNCACHED });
        assert_eq!(store.drop_damaged_log().unwrap(), VersionVector::new(), "it is whole");
        let _pin = store.pin_log();
        flip_in_files(&path(&store.directory).join("store/log"), damaged);
        assert!(matches!(store.ops(&[range(OWN, 1, 3)], ALL), Err(StorageError::Damaged { .. })));
        assert!(store.damage().log && !store.damage().keys);
        if left == 0 {
            assert!(store.drop_damaged_log().unwrap().is_empty(), "peers may still get the newest ops");
        }
        let log_start_vector = store.drop_damaged_log().unwrap();
        assert_eq!(log_start_vector, [OWN.dot(3 - left)].into_iter().collect());
        assert!(!store.damage().log);
        assert_eq!(store.ops(&[range(OWN, 1, 3)], ALL).unwrap().len() as u64, left);
        store.write(OWN, &[("fourth key", Some("fourth key"))]);
        for _ in 0..2 {
            assert_eq!(store.ops(&[range(OWN, 1, 9)], ALL).unwrap().len() as u64, left + 1);
        }
        store.reopen();
        assert_eq!(
            (&store.recovered.checkpoint, &store.recovered.log_start_vector),
            (&store.checkpoint, &log_start_vector)
        );
        assert_eq!(store.held(), expected(&["fourth key"]));
    }
}

/// Checks that each key is as expected, or that reading it reports damage.
fn check_shown(store: &DiskStorage) {
    let snapshot = store.snapshot().unwrap();
    for key in KEYS {
        match snapshot.siblings(key) {
            Ok(siblings) => assert_eq!(values(&siblings), [key]),
            Err(error) => assert!(matches!(error, StorageError::Damaged { .. }), "{error}"),
        }
    }
    match snapshot.keys("", None, 99) {
        Ok(keys) => KEYS.iter().for_each(|key| assert!(keys.iter().any(|(found, _)| found == key))),
        Err(error) => assert!(matches!(error, StorageError::Damaged { .. }), "{error}"),
    }
    match store.ops(&[range(OWN, 1, 3)], ALL) {
        Ok(ops) => assert_eq!(ops.len(), 3),
        Err(error) => assert!(matches!(error, StorageError::Damaged { .. }), "{error}"),
    }
}

/// The last write may be lost: its damage looks like an interrupted commit.
#[test]
#[ignore = "takes long"]
fn any_bit_flip_is_detected_or_harmless() {
    let mut store = store(UNCACHED);
    store.write(OWN, &[("last", Some("last"))]);
    wait_for_flush(&store);
    let directory = store.closed();
    let mut opened = 0;
    let mut refused = 0;
    for (file, bytes) in contents(&path(&directory)) {
        let step = (bytes.len() / MAX_FLIPS_A_FILE).max(1);
        for at in (0..bytes.len()).step_by(step) {
            let scratch = copy(&path(&directory));
            let mut bytes = bytes.clone();
            bytes[at] ^= 1 << (at % 8);
            fs::write(path(&scratch).join(file.strip_prefix(path(&directory)).unwrap()), bytes).unwrap();
            match DiskStorage::open_with(&path(&scratch), &identity(), UNCACHED) {
                Ok((store, _)) => {
                    opened += 1;
                    check_shown(&store);
                }
                Err(_) => refused += 1,
            }
        }
    }
    assert!(opened > 0 && refused > 0, "{opened} {refused}");
}

const MAX_FLIPS_A_FILE: usize = 16;
