//! Records that are damaged or don't match cause an error, never "not found" or a wrong value.

use causeway_protocol::causality::Origin;

use super::*;

const OWN: Origin = Origin { node: NodeId(0), incarnation: causeway_protocol::causality::Incarnation(7) };

fn open_in_chunks(directory: &OnDisk) -> Result<(DiskStorage, Recovered), OpenError> {
    DiskStorage::open_with(&path(directory), &identity(), IN_CHUNKS)
}

/// An open store with a few commits, all of them flushed.
fn store() -> (OnDisk, DiskStorage, Log) {
    let directory = OnDisk::new();
    let (store, _) = open_in_chunks(&directory).unwrap();
    let mut log = Log::default();
    for counter in 1..=3 {
        log.write(&store, OWN.dot(counter), &[("k", Some("v")), ("other", Some("v"))]);
    }
    keys(&store).engine().compactor.wait_for_flush().unwrap();
    (directory, store, log)
}

/// Writes a record directly to the engine, which gives it valid checksums.
fn put(store: &DiskStorage, key: &[u8], value: Vec<u8>) {
    keys(store).engine().plant(key, value);
    // Readers see it, as after a commit.
    let snapshot = DiskSnapshot::take(keys(store), &Checkpoint::default());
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
    let mut files: Vec<PathBuf> = fs::read_dir(path(directory).join("store/log"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|ending| ending == "ops"))
        .collect();
    files.sort();
    files
}

fn flip_file(path: &Path) {
    fs::write(path, flip(fs::read(path).unwrap())).unwrap();
}

/// The problem that opening a store reports after `change` was applied to its files.
fn problem_after(change: impl FnOnce(&OnDisk)) -> String {
    let (directory, store, _) = store();
    drop(store);
    change(&directory);
    match open_in_chunks(&directory) {
        Err(OpenError::Damaged { problem, .. }) => problem,
        Err(other) => panic!("{other:?}"),
        Ok(_) => panic!("it was opened"),
    }
}

#[test]
fn corrupt_key_is_an_error_not_a_miss() {
    let (_directory, store, _) = store();
    flip_record(&store, b"k");
    let error = store.shared.published.load().uncached_in_line("k").unwrap_err();
    assert_eq!(error.to_string(), "key 'k' is damaged: key record does not match its checksum");
    let snapshot = store.snapshot().unwrap();
    assert!(matches!(snapshot.siblings("k"), Err(StorageError::Damaged { .. })));
    assert!(matches!(snapshot.keys("", None, 10), Err(StorageError::Damaged { .. })));
    assert_eq!(values(&snapshot.siblings("other").unwrap()), ["v"], "others can still be read");
}

#[test]
fn corrupt_op_is_an_error() {
    let (directory, store, _) = store();
    flip_file(&files(&directory)[1]);
    assert!(matches!(store.ops(&[range(OWN, 1, 3)], ALL), Err(StorageError::Damaged { .. })));
    assert!(matches!(store.op_bytes(&[range(OWN, 1, 1)]), Ok(bytes) if bytes > 0));
    assert_eq!(store.ops(&[range(OWN, 3, 3)], ALL).unwrap().len(), 1);
}

#[test]
fn a_damaged_checkpoint_stops_opening() {
    let (directory, store, _) = store();
    flip_record(&store, RecordKey::Checkpoint.tag());
    drop(store);
    assert!(matches!(open_in_chunks(&directory).map(drop), Err(OpenError::Damaged { .. })));
}

#[test]
fn a_missing_checkpoint_is_not_an_empty_store() {
    let directory = OnDisk::new();
    let (store, _) = open_in_chunks(&directory).unwrap();
    keys(&store).engine().plant(b"k", b"a table without a checkpoint".to_vec());
    drop(store);
    let OpenError::Damaged { problem, .. } = refusal(&path(&directory)) else { panic!("refused for another reason") };
    assert_eq!(problem, "the store is damaged: it has no checkpoint");
}

#[test]
fn a_log_ahead_of_its_checkpoint_is_noticed() {
    let (directory, store, log) = store();
    let stranger = origin(5, 5);
    let vector = [stranger.dot(1)].into_iter().collect();
    let checkpoint = Checkpoint { vector, ..log.checkpoint.clone() };
    keys(&store)
        .engine()
        .plant(RecordKey::Checkpoint.tag(), causeway_protocol::format::checkpoint::encode(&checkpoint));
    drop(store);
    let OpenError::Damaged { problem, .. } = refusal(&path(&directory)) else { panic!("refused for another reason") };
    assert_eq!(problem, format!("op {} is damaged: it is in the log, but not in the checkpoint", OWN.dot(3)));
}

#[test]
fn a_damaged_ancestry_is_refused() {
    let (directory, store, _) = store();
    put(&store, &record::ancestry(OWN, &[]).0, b"no frame".to_vec());
    drop(store);
    match open_in_chunks(&directory).map(drop) {
        Err(OpenError::Damaged { problem, .. }) => {
            assert_eq!(
                problem,
                format!("the ancestry of {OWN} is damaged: ancestry record does not match its checksum")
            );
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_log_that_went_back_is_noticed() {
    let problem = problem_after(|directory| {
        for file in &files(directory)[1..] {
            fs::remove_file(file).unwrap();
        }
    });
    assert_eq!(problem, "the store is damaged: its op log has positions 1 to 1, its keys are as of position 3");
}

#[test]
fn a_log_that_begins_too_late_is_noticed() {
    let (directory, store, _) = store();
    drop(store);
    fs::remove_file(&files(&directory)[0]).unwrap();
    // The keys have a later position, so nothing is missing: the log looks trimmed.
    drop(open_in_chunks(&directory).unwrap());
    fs::remove_dir_all(path(&directory).join("store/keys")).unwrap();
    let OpenError::Damaged { problem, .. } = refusal(&path(&directory)) else { panic!("refused for another reason") };
    assert_eq!(problem, "the store is damaged: its op log has positions 2 to 3, its keys are as of position 0");
}

#[test]
fn missing_or_empty_log_file_is_detected() {
    let problem = problem_after(|directory| fs::remove_file(&files(directory)[1]).unwrap());
    assert!(problem.contains("position 2 is missing: the next file is /") && problem.ends_with("03.ops"), "{problem}");
    let problem = problem_after(|directory| fs::write(&files(directory)[1], "").unwrap());
    assert!(problem.contains("00000000000000000002.ops is not a valid segment"), "{problem}");
    let problem = problem_after(|directory| files(directory).iter().for_each(|file| fs::remove_file(file).unwrap()));
    assert!(problem.ends_with("/store/log has no files"), "{problem}");
}

/// An older copy of the keys loses nothing: the log has the later ops.
#[test]
fn stale_keys_are_recovered_from_the_log() {
    let (directory, store, mut log) = store();
    drop(store);
    let directory_of_keys = path(&directory).join("store/keys");
    let older = contents(&directory_of_keys);
    let (store, _) = open_in_chunks(&directory).unwrap();
    log.write(&store, OWN.dot(4), &[("k", Some("newer")), ("other", None)]);
    keys(&store).engine().compactor.wait_for_flush().unwrap();
    drop(store);
    fs::remove_dir_all(&directory_of_keys).unwrap();
    for (file, bytes) in older {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, bytes).unwrap();
    }
    let (store, recovered) = open_in_chunks(&directory).unwrap();
    assert_eq!(recovered.checkpoint, log.checkpoint);
    assert_eq!(values(&store.siblings("k").unwrap()), ["newer"]);
    assert!(store.siblings("other").unwrap().is_empty());
}
