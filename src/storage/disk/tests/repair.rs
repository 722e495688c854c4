//! Damage that is found while a store is open: the store goes on, and can be repaired.

use causeway_protocol::causality::{Hlc, Incarnation, NodeId, Origin};
use causeway_protocol::types::{Address, Sibling};

use super::*;
use crate::PeerState;

const OWN: Origin = Origin { node: NodeId(0), incarnation: Incarnation(7) };
const PEER: Origin = Origin { node: NodeId(1), incarnation: Incarnation(3) };

/// Written data does not stay in memory.
const UNCACHED: DiskOptions = DiskOptions { cache_bytes: 0, hot_bytes: 0, collection_bytes: 0, ..IN_CHUNKS };

fn open_in_chunks(directory: &OnDisk, options: DiskOptions) -> (DiskStorage, Recovered) {
    DiskStorage::open_with(&path(directory), &identity(), options).unwrap()
}

/// A store with these keys, each in its own table, and its log.
fn store(directory: &OnDisk, options: DiskOptions, keys_written: &[&str]) -> (DiskStorage, Log) {
    let (store, _) = open_in_chunks(directory, options);
    let mut log = Log::default();
    for (key, counter) in keys_written.iter().zip(1..) {
        log.write(&store, OWN.dot(counter), &[(key, Some(key))]);
        // A snapshot reads from memory what is flushed after it, so the flush must end before the next commit.
        keys(&store).engine().compactor.wait_for_flush().unwrap();
    }
    (store, log)
}

/// Flips a bit in every file that contains the text.
pub(super) fn flip_in_files(directory: &Path, text: &str) {
    let mut flipped = 0;
    for (file, mut bytes) in contents(directory) {
        let Some(at) = bytes.windows(text.len()).position(|window| window == text.as_bytes()) else { continue };
        bytes[at] ^= 1;
        fs::write(file, bytes).unwrap();
        flipped += 1;
    }
    assert!(flipped > 0, "nothing has {text}");
}

/// A peer's state with this node's first ops, the keys that they wrote, and one key of the peer.
fn peer(keys_had: &[&str]) -> (PeerState, Vec<(Address, Siblings)>) {
    let of = |key: &str, dot| Siblings::new(vec![Sibling::new(dot, Hlc(1), 1, key.into())]);
    let had = keys_had.iter().zip(1..).map(|(key, counter)| (Address::from(*key), of(key, OWN.dot(counter))));
    let mut had: Vec<_> = had.chain([(Address::from("theirs"), of("theirs", PEER.dot(1)))]).collect();
    had.sort_by(|(left, _), (right, _)| left.cmp(right));
    let vector = [OWN.dot(keys_had.len() as u64), PEER.dot(1)].into_iter().collect();
    (PeerState { vector, ancestry: Ancestry::new() }, had)
}

fn held(store: &DiskStorage) -> Vec<(String, String)> {
    let keys = store.snapshot().unwrap().keys("", None, 99).unwrap();
    keys.into_iter().map(|(key, siblings)| (key, values(&siblings).join(" "))).collect()
}

fn expected(keys: &[&str]) -> Vec<(String, String)> {
    let mut keys: Vec<_> = keys.iter().map(|key| ((*key).to_owned(), (*key).to_owned())).collect();
    keys.sort();
    keys
}

#[test]
fn damaged_keys_are_repaired_from_peer_and_log() {
    let directory = OnDisk::new();
    let (store, mut log) = store(&directory, UNCACHED, &["first key", "second key", "third key"]);
    assert_eq!(store.damage(), Damage::default());
    flip_in_files(&path(&directory).join("store/keys"), "second key");
    assert!(matches!(store.snapshot().unwrap().siblings("second key"), Err(StorageError::Damaged { .. })));
    assert!(store.damage().keys && store.damage().found > 0);
    assert!(!store.damage().log);
    // Commits go on, although compaction finds the damage.
    for counter in 4..40 {
        log.write(&store, OWN.dot(counter), &[("later", Some("later"))]);
        keys(&store).engine().compactor.wait_for_flush().unwrap();
    }
    let (state, had) = peer(&["first key", "second key"]);
    let mut builder = store.begin_state_transfer(state, MergeBase::Log).unwrap();
    builder.put(had, None).unwrap();
    while builder.replay_log().unwrap() > 0 {}
    log.write(&store, OWN.dot(40), &[("last", Some("last"))]);
    let installed = store.install(builder).unwrap();
    assert!(installed.ancestry.includes(&installed.checkpoint.vector, &log.checkpoint.vector));
    let all = expected(&["first key", "second key", "third key", "later", "last", "theirs"]);
    assert_eq!(held(&store), all);
    assert_eq!((store.damage().keys, store.damage().log), (false, false));
    drop(store);
    assert_eq!(held(&open_in_chunks(&directory, UNCACHED).0), all);
}

#[test]
fn repair_is_refused_if_it_would_lose_ops() {
    let directory = OnDisk::new();
    let (store, log) = store(&directory, UNCACHED, &["first key", "second key", "third key"]);
    store.trim(2).unwrap();
    let (state, _) = peer(&["first key"]);
    let refused = store.begin_state_transfer(state, MergeBase::Log).map(drop);
    assert!(matches!(&refused, Err(StorageError::Unfit(_))), "{refused:?}");
    // The transfer begins while the log still has the ops that it needs, and fails after they are given up.
    let (state, had) = peer(&["first key", "second key"]);
    let mut builder = store.begin_state_transfer(state, MergeBase::Log).unwrap();
    builder.put(had, None).unwrap();
    flip_in_files(&path(&directory).join("store/log"), "third key");
    assert!(matches!(builder.replay_log(), Err(StorageError::Damaged { .. })));
    for _ in 0..2 {
        store.drop_damaged_log().unwrap();
    }
    assert!(matches!(store.install(builder), Err(StorageError::Unfit(_))));
    assert_eq!(held(&store), expected(&["first key", "second key", "third key"]));
    assert_eq!(store.commits.lock().checkpoint, log.checkpoint);
}

/// The damage is in a closed log file, or in the one that is appended to.
#[test]
#[ignore = "takes long"]
fn damaged_log_is_dropped_and_keys_remain() {
    for (segment_bytes, damaged, left) in [(1, "second key", 1), (1, "third key", 0), (1 << 20, "second key", 0)] {
        let directory = OnDisk::new();
        let options = DiskOptions { segment_bytes, ..UNCACHED };
        let (store, mut log) = store(&directory, options, &["first key", "second key", "third key"]);
        assert_eq!(store.drop_damaged_log().unwrap(), VersionVector::new(), "it is whole");
        let _hold = store.hold_log();
        flip_in_files(&path(&directory).join("store/log"), damaged);
        assert!(matches!(store.ops(&[range(OWN, 1, 3)], ALL), Err(StorageError::Damaged { .. })));
        assert!(store.damage().log && !store.damage().keys);
        if left == 0 {
            assert!(store.drop_damaged_log().unwrap().is_empty(), "peers may still get the newest ops");
        }
        let floor = store.drop_damaged_log().unwrap();
        assert_eq!(floor, [OWN.dot(3 - left)].into_iter().collect());
        assert!(!store.damage().log);
        assert_eq!(store.ops(&[range(OWN, 1, 3)], ALL).unwrap().len() as u64, left);
        log.write(&store, OWN.dot(4), &[("fourth key", Some("fourth key"))]);
        for _ in 0..2 {
            assert_eq!(store.ops(&[range(OWN, 1, 9)], ALL).unwrap().len() as u64, left + 1);
        }
        drop(store);
        let (store, recovered) = open_in_chunks(&directory, options);
        assert_eq!((recovered.checkpoint, recovered.floor), (log.checkpoint, floor));
        assert_eq!(held(&store), expected(&["first key", "second key", "third key", "fourth key"]));
    }
}

/// Checks that each key is as expected, or that reading it reports damage.
fn check_shown(store: &DiskStorage, expected: &[&str]) {
    let snapshot = store.snapshot().unwrap();
    for key in expected {
        match snapshot.siblings(key) {
            Ok(siblings) => assert_eq!(values(&siblings), [*key]),
            Err(error) => assert!(matches!(error, StorageError::Damaged { .. }), "{error}"),
        }
    }
    match snapshot.keys("", None, 99) {
        Ok(keys) => expected.iter().for_each(|key| assert!(keys.iter().any(|(found, _)| found == key))),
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
    let directory = OnDisk::new();
    let (store, mut log) = store(&directory, UNCACHED, &["first key", "second key", "third key"]);
    log.write(&store, OWN.dot(4), &[("last", Some("last"))]);
    keys(&store).engine().compactor.wait_for_flush().unwrap();
    drop(store);
    let scratch = directory.0.path().join("scratch");
    let (mut opened, mut refused) = (0, 0);
    for (file, bytes) in contents(&path(&directory)) {
        let step = (bytes.len() / MAX_FLIPS_A_FILE).max(1);
        for at in (0..bytes.len()).step_by(step) {
            copy(&path(&directory), &scratch);
            let mut bytes = bytes.clone();
            bytes[at] ^= 1 << (at % 8);
            fs::write(scratch.join(file.strip_prefix(path(&directory)).unwrap()), bytes).unwrap();
            match DiskStorage::open_with(&scratch, &identity(), UNCACHED) {
                Ok((store, _)) => {
                    opened += 1;
                    check_shown(&store, &["first key", "second key", "third key"]);
                }
                Err(_) => refused += 1,
            }
            fs::remove_dir_all(&scratch).unwrap();
        }
    }
    assert!(opened > 0 && refused > 0, "{opened} {refused}");
}

const MAX_FLIPS_A_FILE: usize = 16;
