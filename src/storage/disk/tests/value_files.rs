//! Large values are written once, outlive the log, and give their disk space back.

use super::repair::flip_in_files;
use super::*;

const VALUE_BYTES: usize = 64 << 10;

/// A store without a cache of keys, whose log files hold four large values each.
struct LargeStore {
    store: TestStore,
}

fn large(name: impl std::fmt::Display) -> String {
    format!("<{name}>{}", "v".repeat(VALUE_BYTES))
}

impl LargeStore {
    fn on(directory: OnDisk) -> Self {
        let options = DiskOptions { hot_bytes: 0, segment_bytes: 4 * VALUE_BYTES as u64, ..DiskOptions::default() };
        Self { store: TestStore::on(OnDisk(directory.0, options)) }
    }

    fn with_keys(count: usize) -> Self {
        let mut subject = Self::on(OnDisk::new());
        (0..count).for_each(|key| subject.write(key, Some(&large(key))));
        subject
    }

    /// Continues on a copy in which hard links have become separate files. Like a crash, this loses the write buffer.
    fn copied(self) -> Self {
        Self::on(copy(&path(&self.store.closed())))
    }

    fn write(&mut self, key: usize, value: Option<&str>) {
        self.store.write(OWN, &[(&key.to_string(), value)]);
    }

    fn holds(&self, key: usize) -> bool {
        values(&self.store.snapshot().unwrap().siblings(&key.to_string()).unwrap()) == [large(key)]
    }

    fn trim(&self, times: usize) {
        for _ in 0..times {
            self.store.trim(u64::MAX).unwrap();
            wait_for_flush(&self.store);
            self.store.generations.remover.wait();
        }
    }

    fn has_sparse_files(&self) -> bool {
        !keys(&self.store).engine().sparse_files(self.store.log_start()).is_empty()
    }

    fn files(&self) -> Vec<PathBuf> {
        names(&path(&self.store.directory).join("store/keys/large"))
    }
}

#[test]
fn large_values_are_stored_once_and_outlive_the_log() {
    let subject = LargeStore::with_keys(41);
    for trims in [1, 5] {
        subject.trim(trims);
        assert!(subject.store.disk_bytes().unwrap() < 48 * VALUE_BYTES as u64);
    }
    assert_eq!((subject.store.log_start(), subject.has_sparse_files()), (40, false));
    let mut subject = subject.copied();
    subject.write(41, Some(&large(41)));
    subject.trim(5);
    assert!((0..42).all(|key| subject.holds(key)));
}

#[test]
fn a_mostly_unused_file_is_deleted_after_its_last_reader() {
    let mut subject = LargeStore::with_keys(9);
    let before = subject.store.snapshot().unwrap();
    [0, 1, 2, 4].into_iter().for_each(|key| subject.write(key, None));
    subject.trim(6);
    assert_eq!(before.keys("", None, 99).unwrap().len(), 9);
    assert_eq!((subject.files().len(), subject.store.has_garbage()), (3, true));
    drop(before);
    subject.trim(1);
    assert_eq!((subject.files().len(), subject.has_sparse_files()), (2, false));
    let subject = subject.copied();
    assert!([3, 5, 6, 7, 8].into_iter().all(|key| subject.holds(key)));
}

#[test]
fn damage_is_an_error_unless_the_node_was_partitioned() {
    let mut subject = LargeStore::with_keys(6);
    subject.store.set_partitioned(true);
    subject.write(6, Some(&large(6)));
    ["<4>", "<6>"].iter().for_each(|text| flip_in_files(&path(&subject.store.directory).join("store/log"), text));
    fs::remove_file(&subject.files()[0]).unwrap();
    assert!(subject.holds(5) && subject.holds(6) && !subject.store.damage().keys);
    for key in ["0", "4"] {
        assert!(matches!(subject.store.snapshot().unwrap().siblings(key), Err(StorageError::Damaged { .. })));
    }
    assert!(subject.store.damage().keys);
}

#[test]
fn newest_files_stay_readable_without_the_directory() {
    // These fill 65 files.
    let subject = LargeStore::with_keys(65 * 4);
    assert!(subject.files().len() == 65 && subject.holds(3));
    fs::remove_dir_all(path(&subject.store.directory)).unwrap();
    assert!((4..65 * 4).all(|key| subject.holds(key)));
    assert!(subject.store.snapshot().unwrap().siblings("3").is_err());
}

#[test]
fn values_go_to_tables_if_linking_fails() {
    let mut subject = LargeStore::with_keys(0);
    fs::create_dir_all(path(&subject.store.directory).join("store/keys/large/new")).unwrap();
    (0..9).for_each(|key| subject.write(key, Some(&large(key))));
    subject.trim(5);
    assert!(subject.files().is_empty() && (0..9).all(|key| subject.holds(key)));
}

#[test]
fn directory_of_an_old_release_gets_value_files() {
    let mut old = LargeStore::on(fixture("format-4", "closed"));
    old.store.write(origin(5, 5), &[("0", Some(&large(0)))]);
    assert_eq!(old.files().len(), 1);
    assert!(old.copied().holds(0));
}

/// Commits a few ops, each of which replaces some siblings of two keys.
fn commit_at_random(store: &mut TestStore, model: &mut BTreeMap<String, Siblings>, random: &mut fastrand::Rng) {
    let mut batch = CommitBatch::default();
    for _ in 0..random.usize(1..4) {
        let dot = OWN.dot(store.checkpoint.position + 1);
        let replaced = random.u64(..) | random.u64(..);
        let written = [random.u8(..3), random.u8(3..12)].map(|key| {
            let length = random.choice([0, 30, 600, Value::LARGE_BYTES, VALUE_BYTES]).unwrap();
            (key.to_string(), (length > 0).then(|| large(format!("{key} {dot}"))[..length].to_owned()))
        });
        let entries = written.each_ref().map(|(key, value)| (&**key, value.as_deref()));
        let replaces = |held: causeway_protocol::causality::Dot| replaced >> (held.counter % 64) & 1 == 1;
        let append = store.append_with(OWN, vec![], &entries, replaces);
        for entry in &append.op.entries {
            let siblings = model.entry(entry.key.to_string()).or_default();
            siblings.apply_entry(dot, append.op.hlc, append.position, entry, &mut []);
        }
        batch.push(append);
    }
    model.retain(|_, siblings| !siblings.is_empty());
    store.commit(&batch, &store.checkpoint).unwrap();
}

#[test]
#[ignore = "takes long"]
fn random_history_loses_no_value_and_leaks_no_file() {
    for seed in 0..3 {
        let mut subject = LargeStore::with_keys(0);
        let mut random = fastrand::Rng::with_seed(seed);
        let mut model = BTreeMap::new();
        let mut older = None;
        for step in 0..200 {
            match random.u8(..20) {
                0 => {
                    older = None;
                    subject = subject.copied();
                }
                1 => older = random.bool().then(|| (subject.store.snapshot().unwrap(), model.clone())),
                2 => subject.store.set_partitioned(random.u8(..3) == 0),
                // The next ops read their siblings from the store, without the values.
                3..5 => subject.store.states.clear(),
                5..10 => subject.trim(1),
                _ => commit_at_random(&mut subject.store, &mut model, &mut random),
            }
            for (snapshot, model) in older.iter().chain([&(subject.store.snapshot().unwrap(), model.clone())]) {
                assert!(snapshot.keys("", None, 99).unwrap().into_iter().eq(model.clone()), "seed {seed}, step {step}");
            }
        }
        drop(older);
        (0..12).for_each(|key| subject.write(key, None));
        subject.trim(6);
        assert!(subject.files().len() <= 1, "only the log's last file stays: {:?}", subject.files());
    }
}
