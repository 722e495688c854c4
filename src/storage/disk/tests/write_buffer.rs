//! Write buffers and tables together behave like one sorted map with snapshots.

use std::sync::Weak;

use super::engine::CommitChanges;
use super::record::Section;
use super::*;

fn put(engine: &Engine, key: &[u8], value: Option<Vec<u8>>) {
    engine.write(CommitChanges { records: vec![(key.to_vec(), value)], ..CommitChanges::default() }).unwrap();
}

/// Keys that are prefixes of each other, differ only in zeros at their end, or only after many bytes.
fn some_key(random: &mut fastrand::Rng) -> Vec<u8> {
    let elements = RecordKey::Element("", b"").tag();
    let conflicts = RecordKey::Conflict("").tag();
    let mut key = random.choice([&b"k"[..], b"a prefix of more than 16 bytes", elements, conflicts]).unwrap().to_vec();
    key.extend((0..random.usize(..6)).map(|_| random.u8(..3)));
    key
}

#[test]
fn read_versions_survive_flushes_and_compactions() {
    let directory = OnDisk::new();
    let keys = keys(&directory.open().0);
    let engine = keys.engine();
    let mut random = fastrand::Rng::with_seed(22);
    let mut model = BTreeMap::new();
    let mut versions = vec![(engine.now(), model.clone()); 4];
    for step in 0..8_000_u32 {
        let key = some_key(&mut random);
        let value = (random.u8(..4) > 0).then(|| step.to_be_bytes()[random.usize(..5)..].to_vec());
        put(engine, &key, value.clone());
        model.insert(key.clone(), value);
        let chosen = &mut versions[random.usize(..4)];
        match random.u16(..800) {
            0 => engine.seal_without_checkpoint(),
            1..10 => *chosen = (engine.now(), model.clone()),
            10..60 => {
                let end = match Section::of(&key) {
                    Section::Keys => RecordKey::Element("", b"").tag(),
                    Section::Elements => RecordKey::Conflict("").tag(),
                    Section::Others => RecordKey::Checkpoint.tag(),
                };
                let is_reverse = random.bool();
                let found = engine.reader.range(&chosen.0, &*key..end, is_reverse).map(Result::unwrap);
                let mut found: Vec<_> = found.map(|(key, value)| (key.to_vec(), value.to_vec())).collect();
                if is_reverse {
                    found.reverse();
                }
                let expected =
                    chosen.1.range(key..end.to_vec()).filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
                assert_eq!(found, expected.collect::<Vec<_>>(), "step {step}");
            }
            _ => {
                let found = engine.get(&chosen.0, &key).unwrap().map(|value| value.to_vec());
                assert_eq!(found, chosen.1.get(&key).cloned().flatten(), "step {step}");
            }
        }
    }
}

#[test]
fn index_of_a_table_stays_on_the_disk_and_ranges_cross_its_partitions() {
    const RECORDS: usize = 5_000;
    let directory = OnDisk::new();
    let keys = keys(&directory.open().0);
    let engine = keys.engine();
    let mut random = fastrand::Rng::with_seed(63);
    let key = |number: usize| format!("{number:05}{}", "k".repeat(100)).into_bytes();
    (0..RECORDS).for_each(|number| put(engine, &key(2 * number), Some(vec![0; 1_000])));
    engine.seal_without_checkpoint();
    engine.compactor.wait_for_flush().unwrap();
    assert!(engine.pinned_index_bytes() < 2 * RECORDS);
    for _ in 0..1_000 {
        let first = random.usize(..2 * RECORDS);
        let end = first + random.usize(..400);
        let is_reverse = random.bool();
        let found = engine.reader.range(&engine.now(), &*key(first)..&*key(end), is_reverse);
        let mut found = Vec::from_iter(found.map(|record| record.unwrap().0.to_vec()));
        if is_reverse {
            found.reverse();
        }
        assert!(found == Vec::from_iter((first..end.min(2 * RECORDS)).filter(|number| number % 2 == 0).map(key)));
    }
}

/// The thread that compacts holds all write buffers while it plans, so a buffer can outlive its flush for a moment.
fn until_freed<T>(buffer: &Weak<T>) {
    until("the write buffer stays", || buffer.strong_count() == 0);
}

/// A backup reads one snapshot for a long time.
#[test]
fn old_snapshot_pins_only_its_own_write_buffer() {
    let mut store = TestStore::default();
    store.write(OWN, &[("k", Some("v"))]);
    let keys = keys(&store);
    let _old = store.snapshot().unwrap();
    let buffers = [0, 1, 2, 3].map(|round| {
        let buffer = Arc::downgrade(&keys.engine().buffer());
        keys.engine().plant(b"k", vec![round]);
        buffer
    });
    buffers[1..].iter().for_each(until_freed);
    assert!(buffers[0].upgrade().is_some());
}

#[test]
fn snapshot_after_a_flush_pins_no_full_buffer_and_no_empty_one() {
    let mut store = TestStore::default();
    store.write(OWN, &[("k", Some("v"))]);
    let keys = keys(&store);
    let full = Arc::downgrade(&keys.engine().buffer());
    keys.engine().seal(&store.checkpoint);
    store.flush_full_buffers().unwrap();
    let snapshot = store.snapshot().unwrap();
    let empty = Arc::downgrade(&keys.engine().buffer());
    keys.engine().plant(b"later", Vec::new());
    until_freed(&full);
    until_freed(&empty);
    assert_eq!(snapshot.siblings("k").unwrap().len(), 1);
}

#[test]
fn flush_writes_the_checkpoint_to_a_separate_table() {
    let directory = OnDisk::new();
    let keys = keys(&directory.open().0);
    put(keys.engine(), b"a client's key", Some(Vec::new()));
    keys.engine().seal(&Checkpoint::default());
    keys.engine().compactor.wait_for_flush().unwrap();
    let has = |table: &[u8], key: &[u8]| table.windows(key.len()).any(|window| window == key);
    let tables = contents(&path(&directory).join("store/keys/tables"));
    let mut found: Vec<_> = tables
        .iter()
        .map(|(_, table)| [has(table, b"a client's key"), has(table, RecordKey::Checkpoint.tag())])
        .collect();
    found.sort();
    assert_eq!(found, [[false, true], [true, false]]);
}
