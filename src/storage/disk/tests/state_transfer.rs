//! A process that is killed at any step of a state transfer: the next start finds the old state or the new one,
//! complete.

use std::cell::{Cell, RefCell};

use causeway_protocol::causality::Hlc;
use causeway_protocol::types::{Address, Sibling};

use super::*;

const OLD: [&str; 2] = ["k=own", "mine=1"];
/// The peer had all that this node has, and deleted one of the keys.
const NEW: [&str; 2] = ["k=theirs", "yours=2"];

fn old_store() -> TestStore {
    let mut store = TestStore::default();
    store.write(OWN, &[("k", Some("own")), ("mine", Some("1"))]);
    store
}

/// Copies of a data directory, taken at each step.
struct Images {
    before_installation: Vec<OnDisk>,
    installed: OnDisk,
}

impl Images {
    fn new() -> Self {
        let store = old_store();
        let image = || copy(&path(&store.directory));
        let mut before_installation = vec![image()];
        let mut builder = store.begin_state_transfer(peer(), MergeBase::State).unwrap();
        before_installation.push(image());
        builder.put(theirs()[..1].to_vec(), Some(&"k".into())).unwrap();
        builder.put(theirs()[1..].to_vec(), None).unwrap();
        builder.replay_log(|| ()).unwrap();
        before_installation.push(image());
        let _old = store.snapshot().unwrap();
        store.install(builder).unwrap();
        Self { before_installation, installed: image() }
    }

    /// Makes a copy of the last image, and changes it.
    fn changed(&self, change: impl FnOnce(&Path)) -> OnDisk {
        let image = copy(&path(&self.installed));
        change(&path(&image));
        image
    }
}

/// The log file that begins after the installed state.
const LEAPT: &str = "store/log/00000000006442450946.ops";

fn peer() -> TransferredState {
    let vector = [OWN.dot(1), origin(1, 3).dot(2)].into_iter().collect();
    TransferredState { vector, ancestry: Ancestry::new() }
}

fn theirs() -> Vec<(Address, Siblings)> {
    let record = |key: &str, value: &str, counter| {
        (key.into(), Sibling::new(origin(1, 3).dot(counter), Hlc(counter), counter, value.into()).into())
    };
    vec![record("k", "theirs", 1), record("yours", "2", 2)]
}

fn generations(store: &TestStore) -> Vec<String> {
    entry_names(&path(&store.directory).join("store")).into_iter().filter(|name| name.starts_with("keys")).collect()
}

/// Checks that a start finds these keys, and that the node can go on.
fn check(image: OnDisk, expected: [&str; 2]) {
    let mut store = TestStore::on(image);
    assert_eq!(store.held(), expected);
    assert_eq!(generations(&store).len(), 1);
    store.write(OWN, &[("k", Some("later"))]);
    store.reopen();
    assert_eq!(store.recovered.checkpoint, store.checkpoint);
    assert_eq!(values(&store.siblings("k").unwrap()), ["later"]);
    // Another state transfer works.
    let mut builder = store.begin_state_transfer(peer(), MergeBase::State).unwrap();
    builder.put(theirs(), None).unwrap();
    store.install(builder).unwrap();
    assert_eq!(store.held().last().unwrap(), "yours=2");
}

#[test]
fn installation_is_atomic_across_crashes() {
    let images = Images::new();
    let closed = images.changed(|path| fs::remove_file(path.join(LEAPT)).unwrap());
    let half_begun = images.changed(|path| {
        let bytes = fs::read(path.join(LEAPT)).unwrap();
        fs::remove_file(path.join(LEAPT)).unwrap();
        fs::write(path.join("store/log/ops.new"), &bytes[..bytes.len() / 2]).unwrap();
    });
    for image in images.before_installation.into_iter().chain([closed, half_begun]) {
        check(image, OLD);
    }
    check(images.installed, NEW);
}

/// A killed process may leave any files of the generation that the log does not name.
#[test]
fn leftover_generation_files_are_ignored() {
    let images = Images::new();
    let closed = images.changed(|path| fs::remove_file(path.join(LEAPT)).unwrap());
    for (whole, keys, expected) in [(closed, "store/keys.1", OLD), (images.installed, "store/keys", NEW)] {
        for gone in 0..=contents(&path(&whole).join(keys)).len() {
            let image = copy(&path(&whole));
            names(&path(&image).join(keys)).into_iter().take(gone).for_each(|file| fs::remove_file(file).unwrap());
            check(image, expected);
        }
    }
}

#[test]
fn missing_keys_or_a_damaged_base_are_noticed() {
    let images = Images::new();
    let without_keys = || images.changed(|path| fs::remove_dir_all(path.join("store/keys.1")).unwrap());
    let [gone, empty, old] = [(); 3].map(|()| without_keys());
    fs::create_dir(path(&empty).join("store/keys.1")).unwrap();
    fs::rename(path(&old).join("store/keys"), path(&old).join("store/keys.1")).unwrap();
    for (name, image) in [("gone", gone), ("empty", empty), ("old", old)] {
        assert!(matches!(refusal(&image), OpenError::Damaged { .. }), "{name}");
    }
    for byte in [0, 20, 33, 45, 60] {
        let image = images.changed(|path| flip_bit(&path.join(LEAPT), byte));
        assert!(matches!(refusal(&image), OpenError::Damaged { .. }), "byte {byte} of the base");
    }
}

#[test]
fn old_generation_is_deleted_after_its_last_reader() {
    let store = old_store();
    let old = store.snapshot().unwrap();
    let given_up = store.begin_state_transfer(peer(), MergeBase::State).unwrap();
    assert_eq!(generations(&store), ["keys", "keys.1"]);
    drop(given_up);
    let mut builder = store.begin_state_transfer(peer(), MergeBase::State).unwrap();
    builder.put(vec![], None).unwrap();
    store.install(builder).unwrap();
    store.generations.remover.wait();
    assert_eq!(generations(&store), ["keys", "keys.2"]);
    assert_eq!(old.keys("", None, 9).unwrap().len(), 2);
    drop(old);
    store.generations.remover.wait();
    assert_eq!(generations(&store), ["keys.2"]);
}

#[test]
fn replay_of_a_long_op_pauses_writes() {
    for (bytes, expected) in [((2 << 20) - 1_000, 0), (2 << 20, 1)] {
        let mut store = old_store();
        let mut builder = store.begin_state_transfer(peer(), MergeBase::State).unwrap();
        store.write(OWN, &[("long", Some(&"v".repeat(bytes)))]);
        builder.put(theirs(), None).unwrap();
        let pauses = Cell::new(0);
        assert_eq!(builder.replay_log(|| pauses.set(pauses.get() + 1)).unwrap().count, 1);
        assert_eq!(pauses.get(), expected);
    }
}

#[test]
fn writes_pause_only_while_they_outrun_the_replay() {
    /// Records the position up to which the log is free when the pause ends.
    struct Pause<'a>(&'a DiskStorage, &'a RefCell<Vec<u64>>);
    impl Drop for Pause<'_> {
        fn drop(&mut self) {
            self.1.borrow_mut().push(self.0.shared.pins.lowest(|| u64::MAX));
        }
    }

    let value = "v".repeat((1 << 20) - 1_000);
    // Each op has nearly 1 MiB, and is a batch. The old store has one op.
    for (before_last_chunk, later, ends) in [(70, 64, vec![]), (0, 70, vec![1 + 12])] {
        let mut store = old_store();
        let mut builder = store.begin_state_transfer(peer(), MergeBase::State).unwrap();
        (0..before_last_chunk).for_each(|_| _ = store.write(OWN, &[("k", Some(&value))]));
        builder.put(theirs(), None).unwrap();
        (0..later).for_each(|_| _ = store.write(OWN, &[("k", Some(&value))]));
        let ended = RefCell::default();
        assert_eq!(builder.replay_log(|| Pause(&store, &ended)).unwrap().count, before_last_chunk + later);
        assert_eq!(ended.into_inner(), ends);
    }
}

#[test]
fn replay_keeps_no_snapshot_of_the_old_state() {
    let mut store = old_store();
    let mut builder = store.begin_state_transfer(peer(), MergeBase::State).unwrap();
    store.write(OWN, &[("long", Some(&"v".repeat(2 << 20)))]);
    builder.put(theirs(), None).unwrap();
    let old = Arc::downgrade(&store.snapshot().unwrap());
    let readers = Cell::new(None);
    let replace_snapshot = || {
        store.flush_full_buffers().unwrap();
        readers.set(Some(old.strong_count()));
    };
    builder.replay_log(replace_snapshot).unwrap();
    assert_eq!(readers.get(), Some(0));
}
