//! Records that are damaged or don't match cause an error, never "not found" or a wrong value.

use causeway_protocol::format;

use super::*;
use crate::conformance::files_with_ending;

/// A store with a few commits, all of them flushed.
fn store() -> TestStore {
    let mut store = TestStore::new(IN_CHUNKS);
    for _ in 0..3 {
        store.write(OWN, &[("k", Some("v")), ("other", Some("v"))]);
    }
    wait_for_flush(&store);
    store
}

/// Writes a record directly to the engine, which gives it valid checksums.
fn put(store: &DiskStorage, key: &[u8], value: Vec<u8>) {
    keys(store).engine().plant(key, value);
    // Readers see it, as after a commit.
    let snapshot = DiskSnapshot::take(keys(store), &Checkpoint::default(), None);
    store.shared.published.store(Arc::new(snapshot));
}

fn flip(mut bytes: Vec<u8>) -> Vec<u8> {
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    bytes
}

fn flip_record(store: &DiskStorage, key: &[u8]) {
    let bytes = keys(store).engine().get(&keys(store).engine().now(), key).unwrap().unwrap();
    put(store, key, flip(bytes.to_vec()));
}

/// The log files, one for each commit.
fn files(directory: &OnDisk) -> Vec<PathBuf> {
    files_with_ending(&path(directory).join("store/log"), "ops")
}

/// The damage for which a directory is refused.
fn problem_of(directory: &OnDisk) -> String {
    match refusal(directory) {
        OpenError::Damaged { problem, .. } => problem,
        other => panic!("{other:?}"),
    }
}

/// The problem that opening a store reports after `change` was applied to its log files.
fn problem_after(change: impl FnOnce(&[PathBuf])) -> String {
    let directory = store().closed();
    change(&files(&directory));
    problem_of(&directory)
}

#[test]
fn corrupt_key_is_an_error_not_a_miss() {
    let store = store();
    flip_record(&store, b"k");
    let error = store.shared.published.load().uncached_in_line("k").unwrap_err();
    assert_eq!(error.to_string(), "a key is damaged: key record does not match its checksum");
    let snapshot = store.snapshot().unwrap();
    assert!(matches!(snapshot.siblings("k"), Err(StorageError::Damaged { .. })));
    assert!(matches!(snapshot.keys("", None, 10), Err(StorageError::Damaged { .. })));
    assert_eq!(values(&snapshot.siblings("other").unwrap()), ["v"], "others can still be read");
}

#[test]
fn corrupt_op_is_an_error() {
    let store = store();
    let file = &files(&store.directory)[1];
    fs::write(file, flip(fs::read(file).unwrap())).unwrap();
    assert!(matches!(store.ops(&[range(OWN, 1, 3)], ALL), Err(StorageError::Damaged { .. })));
    assert!(matches!(store.op_bytes(&[range(OWN, 1, 1)]), Ok(bytes) if bytes > 0));
    assert_eq!(store.ops(&[range(OWN, 3, 3)], ALL).unwrap().len(), 1);
}

#[test]
fn a_damaged_checkpoint_stops_opening() {
    let store = store();
    flip_record(&store, RecordKey::Checkpoint.tag());
    assert!(matches!(refusal(&store.closed()), OpenError::Damaged { .. }));
}

#[test]
fn a_missing_checkpoint_is_not_an_empty_store() {
    let store = TestStore::default();
    keys(&store).engine().plant(b"k", b"a table without a checkpoint".to_vec());
    assert_eq!(problem_of(&store.closed()), "the store is damaged: it has no checkpoint");
}

#[test]
fn a_log_ahead_of_its_checkpoint_is_noticed() {
    let store = store();
    let stranger = origin(5, 5);
    let vector = [stranger.dot(1)].into_iter().collect();
    let checkpoint = Checkpoint { vector, ..store.checkpoint.clone() };
    keys(&store).engine().plant(RecordKey::Checkpoint.tag(), format::checkpoint::encode(&checkpoint));
    let problem = problem_of(&store.closed());
    assert_eq!(problem, format!("op {} is damaged: it is in the log, but not in the checkpoint", OWN.dot(3)));
}

#[test]
fn a_damaged_ancestry_is_refused() {
    let store = store();
    put(&store, &record::ancestry(OWN, &[]).0, b"no frame".to_vec());
    let problem = problem_of(&store.closed());
    assert_eq!(problem, format!("the ancestry of {OWN} is damaged: ancestry record does not match its checksum"));
}

#[test]
fn a_log_that_went_back_is_noticed() {
    let problem = problem_after(|files| files[1..].iter().for_each(|file| fs::remove_file(file).unwrap()));
    assert_eq!(problem, "the store is damaged: its op log has positions 1 to 1, its keys are as of position 3");
}

#[test]
fn a_log_that_begins_too_late_is_noticed() {
    let directory = store().closed();
    fs::remove_file(&files(&directory)[0]).unwrap();
    // The keys have a later position, so nothing is missing: the log looks trimmed.
    drop(directory.open());
    fs::remove_dir_all(path(&directory).join("store/keys")).unwrap();
    let problem = problem_of(&directory);
    assert_eq!(problem, "the store is damaged: its op log has positions 2 to 3, its keys are as of position 0");
}

#[test]
fn missing_or_empty_log_file_is_detected() {
    let problem = problem_after(|files| fs::remove_file(&files[1]).unwrap());
    assert!(problem.contains("position 2 is missing: the next file is /") && problem.ends_with("03.ops"), "{problem}");
    let problem = problem_after(|files| fs::write(&files[1], "").unwrap());
    assert!(problem.contains("00000000000000000002.ops is not a valid segment"), "{problem}");
    let problem = problem_after(|files| files.iter().for_each(|file| fs::remove_file(file).unwrap()));
    assert!(problem.ends_with("/store/log has no files"), "{problem}");
}

/// An older copy of the keys loses nothing: the log has the later ops.
#[test]
fn stale_keys_are_recovered_from_the_log() {
    let mut store = store();
    store.disk = None;
    let directory_of_keys = path(&store.directory).join("store/keys");
    let older = contents(&directory_of_keys);
    store.reopen();
    store.write(OWN, &[("k", Some("newer")), ("other", None)]);
    wait_for_flush(&store);
    store.disk = None;
    fs::remove_dir_all(&directory_of_keys).unwrap();
    for (file, bytes) in older {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, bytes).unwrap();
    }
    store.reopen();
    assert_eq!(store.recovered.checkpoint, store.checkpoint);
    assert_eq!(values(&store.siblings("k").unwrap()), ["newer"]);
    assert!(store.siblings("other").unwrap().is_empty());
}
