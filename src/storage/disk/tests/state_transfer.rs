//! A process that is killed at any step of a state transfer: the next start finds the old state or the new one,
//! complete.

use causeway_protocol::causality::Hlc;
use causeway_protocol::types::{Sibling, Value};
use tempfile::TempDir;

use super::*;
use crate::PeerState;

const OLD: [(&str, &str); 2] = [("k", "own"), ("mine", "1")];
/// The peer had all that this node has, and deleted one of the keys.
const NEW: [(&str, &str); 2] = [("k", "theirs"), ("yours", "2")];

/// A data directory, and copies of it taken at each step.
struct Images {
    directory: OnDisk,
    log: Log,
    taken: TempDir,
}

impl Images {
    fn new() -> Self {
        let directory = OnDisk::new();
        let (store, _) = directory.open();
        let mut log = Log::default();
        log.write(&store, origin(0, 7).dot(1), &OLD.map(|(key, value)| (key, Some(value))));
        let images = Self { directory, log, taken: tempfile::tempdir().unwrap() };
        images.take("begun before");
        let mut builder = store.begin_state_transfer(peer(), MergeBase::State).unwrap();
        images.take("begun");
        let keys = ["k", "yours"].map(|key| (key.into(), theirs(key)));
        builder.put(keys[..1].to_vec(), Some(&"k".into())).unwrap();
        builder.put(keys[1..].to_vec(), None).unwrap();
        builder.replay_log().unwrap();
        images.take("built");
        let old = store.snapshot().unwrap();
        store.install(builder).unwrap();
        images.take("installed");
        drop(old);
        drop(store);
        images.change("closed", |path| fs::remove_file(path.join(LEAPT)).unwrap());
        images.change("half begun", |path| {
            let bytes = fs::read(path.join(LEAPT)).unwrap();
            fs::remove_file(path.join(LEAPT)).unwrap();
            fs::write(path.join("store/log/ops.new"), &bytes[..bytes.len() / 2]).unwrap();
        });
        images
    }

    fn take(&self, name: &str) {
        copy(&path(&self.directory), &self.path(name));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.taken.path().join(name)
    }

    /// Makes a copy of the last image, and changes it.
    fn change(&self, name: &str, change: impl FnOnce(&Path)) {
        copy(&self.path("installed"), &self.path(name));
        change(&self.path(name));
    }
}

/// The log file that begins after the installed state.
const LEAPT: &str = "store/log/00000000006442450946.ops";

fn peer() -> PeerState {
    let vector = [origin(0, 7).dot(1), origin(1, 3).dot(2)].into_iter().collect();
    PeerState { vector, ancestry: Ancestry::new() }
}

fn theirs(key: &str) -> Siblings {
    let (counter, value) = if key == "k" { (1, "theirs") } else { (2, "2") };
    let dot = origin(1, 3).dot(counter);
    Siblings::new(vec![Sibling::new(dot, Hlc(counter), counter, Value::from(value))])
}

fn held(store: &DiskStorage) -> Vec<(String, String)> {
    let keys = store.snapshot().unwrap().keys("", None, 9).unwrap();
    keys.into_iter().map(|(key, siblings)| (key, values(&siblings).join(" "))).collect()
}

fn generations(path: &Path) -> Vec<String> {
    let names =
        fs::read_dir(path.join("store")).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.filter(|name| name.starts_with("keys")).collect();
    names.sort();
    names
}

/// Checks that a start finds these keys, and that the node can go on.
fn check(images: &Images, path: &Path, expected: &[(&str, &str)]) {
    let (store, recovered) = open(path).unwrap();
    let expected: Vec<_> = expected.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    assert_eq!(held(&store), expected);
    assert_eq!(generations(path).len(), 1);
    let mut log = Log { checkpoint: recovered.checkpoint, ancestry: images.log.ancestry.clone(), ..Log::default() };
    log.write(&store, origin(0, 7).dot(2), &[("k", Some("later"))]);
    drop(store);
    let (store, recovered) = open(path).unwrap();
    assert_eq!(recovered.checkpoint, log.checkpoint);
    assert_eq!(values(&store.siblings("k").unwrap()), ["later"]);
    // Another state transfer works.
    let mut builder = store.begin_state_transfer(peer(), MergeBase::State).unwrap();
    builder.put(["k", "yours"].map(|key| (key.into(), theirs(key))).to_vec(), None).unwrap();
    store.install(builder).unwrap();
    assert_eq!(held(&store).last().unwrap().1, "2");
}

#[test]
fn installation_is_atomic_across_crashes() {
    let images = Images::new();
    for name in ["begun before", "begun", "built", "closed", "half begun"] {
        check(&images, &images.path(name), &OLD);
    }
    check(&images, &images.path("installed"), &NEW);
}

/// A killed process may leave any files of the generation that the log does not name.
#[test]
fn leftover_generation_files_are_ignored() {
    let images = Images::new();
    for (name, keys, expected) in [("closed", "store/keys.1", &OLD[..]), ("installed", "store/keys", &NEW)] {
        let files = contents(&images.path(name).join(keys)).len();
        for gone in 0..=files {
            let path = images.path(&format!("{name} {gone}"));
            copy(&images.path(name), &path);
            contents(&path.join(keys)).into_iter().take(gone).for_each(|(file, _)| fs::remove_file(file).unwrap());
            check(&images, &path, expected);
        }
    }
}

#[test]
fn keys_that_were_installed_and_are_missing_are_noticed() {
    let images = Images::new();
    images.change("gone", |path| fs::remove_dir_all(path.join("store/keys.1")).unwrap());
    images.change("empty", |path| {
        fs::remove_dir_all(path.join("store/keys.1")).unwrap();
        fs::create_dir(path.join("store/keys.1")).unwrap();
    });
    images.change("old", |path| {
        fs::remove_dir_all(path.join("store/keys.1")).unwrap();
        fs::rename(path.join("store/keys"), path.join("store/keys.1")).unwrap();
    });
    for name in ["gone", "empty", "old"] {
        assert!(matches!(refusal(&images.path(name)), OpenError::Damaged { .. }), "{name}");
    }
}

#[test]
fn a_damaged_base_is_noticed() {
    let images = Images::new();
    for byte in [0, 20, 33, 45, 60] {
        images.change(&format!("byte {byte}"), |path| {
            let mut bytes = fs::read(path.join(LEAPT)).unwrap();
            bytes[byte] ^= 1;
            fs::write(path.join(LEAPT), bytes).unwrap();
        });
        assert!(matches!(refusal(&images.path(&format!("byte {byte}"))), OpenError::Damaged { .. }), "{byte}");
    }
}

#[test]
fn old_generation_is_deleted_after_its_last_reader() {
    let directory = OnDisk::new();
    let (store, _) = directory.open();
    Log::default().write(&store, origin(0, 7).dot(1), &OLD.map(|(key, value)| (key, Some(value))));
    let old = store.snapshot().unwrap();
    let given_up = store.begin_state_transfer(peer(), MergeBase::State).unwrap();
    assert_eq!(generations(&path(&directory)), ["keys", "keys.1"]);
    drop(given_up);
    let mut builder = store.begin_state_transfer(peer(), MergeBase::State).unwrap();
    builder.put(vec![], None).unwrap();
    store.install(builder).unwrap();
    store.generations.remover.wait();
    assert_eq!(generations(&path(&directory)), ["keys", "keys.2"]);
    assert_eq!(old.keys("", None, 9).unwrap().len(), 2);
    drop(old);
    store.generations.remover.wait();
    assert_eq!(generations(&path(&directory)), ["keys.2"]);
}
