//! Format 3 had logs without bases. `fixtures/format-3` has a directory that was closed, and one whose process was
//! killed.

use super::*;

fn held(store: &DiskStorage) -> Vec<(String, Vec<String>)> {
    let keys = store.snapshot().unwrap().keys("", None, 99).unwrap();
    let owned = |siblings: &Siblings| values(siblings).into_iter().map(str::to_owned).collect();
    keys.into_iter().map(|(key, siblings)| (key, owned(&siblings))).collect()
}

#[test]
fn a_directory_of_format_3_is_opened_and_upgraded() {
    for name in ["closed", "killed"] {
        let directory = fixture("format-3", name);
        assert_eq!(stored_format(&directory), 3);
        let log_id = identity::decode(&fs::read(path(&directory).join("identity")).unwrap()).unwrap().log;
        let mut expected = [("grün", "Wert"), ("one", "again"), ("two", "zwei")]
            .map(|(key, value)| (key.to_owned(), vec![value.to_owned()]));
        expected.sort();
        for _ in 0..2 {
            let (store, recovered) = directory.open();
            assert_eq!((held(&store), store.log_id()), (expected.to_vec(), LogId(log_id)));
            assert_eq!((recovered.checkpoint.position, recovered.checkpoint.totals.keys), (4, 3));
            assert!(recovered.floor.is_empty() && store.log_sections().is_empty());
            assert_eq!(store.ops_after(0, ALL).unwrap().len(), 4);
            assert_eq!(stored_format(&directory), migration::BASE_FORMAT);
        }
    }
}

#[test]
fn an_upgraded_log_goes_on_and_is_trimmed() {
    let directory = fixture("format-3", "killed");
    let options = DiskOptions { segment_bytes: 1, write_buffer_bytes: 1, ..DiskOptions::default() };
    let open = || DiskStorage::open_with(&path(&directory), &identity(), options).unwrap();
    let (store, recovered) = open();
    let old = recovered.checkpoint.clone();
    let mut log = Log { checkpoint: recovered.checkpoint, ancestry: recovered.ancestry, ..Log::default() };
    log.write(&store, origin(5, 5).dot(1), &[("new", Some("v"))]);
    let sections = store.log_sections();
    assert_eq!((sections.len(), sections[0].last, &sections[0].vector), (1, 4, &old.vector));
    keys(&store).engine().compactor.wait_for_flush().unwrap();
    assert_eq!(store.trim(4).unwrap(), old.vector);
    drop(store);
    let (store, recovered) = open();
    assert_eq!((recovered.floor, store.log_start()), (old.vector, 4));
    assert_eq!((store.ops_after(0, ALL).unwrap().len(), held(&store).len()), (1, 4));
}

#[test]
fn damaged_format_3_directory_is_not_upgraded() {
    let directory = fixture("format-3", "closed");
    let log = path(&directory).join("store/log/00000000000000000001.ops");
    let mut bytes = fs::read(&log).unwrap();
    bytes[100] ^= 1;
    fs::write(&log, bytes).unwrap();
    let before = contents(&path(&directory));
    assert!(matches!(refusal(&path(&directory)), OpenError::Damaged { .. }));
    fs::remove_file(path(&directory).join("lock")).unwrap();
    assert_eq!(contents(&path(&directory)), before);
}
