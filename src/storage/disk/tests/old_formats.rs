//! Format 3 had logs without bases. Format 4 stored all values of a key in one record. For each, `fixtures` has a directory that
//! was closed, and one whose process was killed.

use causeway_protocol::causality::Hlc;
use causeway_protocol::format;
use causeway_protocol::types::{MinProtocol, Sibling};

use super::*;

const FORMAT_OF_0_8_0: u32 = 12;

#[test]
fn new_directory_has_the_format_of_the_previous_release() {
    let store = TestStore::default();
    assert_eq!(stored_format(&store.directory), FORMAT_OF_0_8_0);
}

/// No form needs more than the base format yet, so the test lowers the format of an open directory.
#[test]
fn format_rises_before_an_op_or_a_transferred_record_is_stored() {
    let mut store = TestStore::default();
    let directory = store.generations.directory.clone();
    let lower_format = || directory.update(|identity| identity.format = FORMAT_OF_0_8_0 - 1).unwrap();

    lower_format();
    store.write(OWN, &[("k", Some("v"))]);
    assert_eq!(stored_format(&store.directory), FORMAT_OF_0_8_0);

    lower_format();
    let peer = TransferredState { vector: store.checkpoint.vector.clone(), ancestry: store.ancestry.clone() };
    let mut builder = store.begin_state_transfer(peer, MergeBase::State).unwrap();
    builder.put(vec![("k".into(), store.siblings("k").unwrap())], None).unwrap();
    assert_eq!(stored_format(&store.directory), FORMAT_OF_0_8_0);
}

#[test]
fn a_directory_of_format_3_is_opened_and_upgraded() {
    for name in ["closed", "killed"] {
        let directory = fixture("format-3", name);
        assert_eq!(stored_format(&directory), 3);
        let log_id = identity::decode(&fs::read(path(&directory).join("identity")).unwrap()).unwrap().log;
        for _ in 0..2 {
            let (store, recovered) = directory.open();
            assert_eq!(store.held(), ["grün=Wert", "one=again", "two=zwei"]);
            assert_eq!(store.log_id(), LogId(log_id));
            assert_eq!((recovered.checkpoint.position, recovered.checkpoint.totals.keys), (4, 3));
            assert!(recovered.log_start_vector.is_empty() && store.log_sections().is_empty());
            assert_eq!(store.ops_after(0, ALL).unwrap().len(), 4);
            assert_eq!(stored_format(&directory), FORMAT_OF_0_8_0);
        }
    }
}

#[test]
fn an_upgraded_log_goes_on_and_is_trimmed() {
    let options = DiskOptions { segment_bytes: 1, write_buffer_bytes: 1, ..DiskOptions::default() };
    let mut store = TestStore::on(OnDisk(fixture("format-3", "killed").0, options));
    let old = store.recovered.checkpoint.clone();
    store.write(origin(5, 5), &[("new", Some("v"))]);
    let sections = store.log_sections();
    assert_eq!((sections.len(), sections[0].last, &sections[0].vector), (1, 4, &old.vector));
    wait_for_flush(&store);
    assert_eq!(store.trim(4).unwrap(), old.vector);
    store.reopen();
    assert_eq!((&store.recovered.log_start_vector, store.log_start()), (&old.vector, 4));
    assert_eq!((store.ops_after(0, ALL).unwrap().len(), store.held().len()), (1, 4));
}

#[test]
fn damaged_format_3_directory_is_not_upgraded() {
    let directory = fixture("format-3", "closed");
    flip_bit(&path(&directory).join("store/log/00000000000000000001.ops"), 100);
    let before = contents(&path(&directory));
    assert!(matches!(refusal(&directory), OpenError::Damaged { .. }));
    fs::remove_file(path(&directory).join("lock")).unwrap();
    assert_eq!(contents(&path(&directory)), before);
}

fn conflict(store: &DiskStorage) -> Vec<String> {
    let siblings = store.snapshot().unwrap().siblings("conflict").unwrap();
    values(&siblings).into_iter().map(str::to_owned).collect()
}

#[test]
fn directory_of_format_4_rises_when_it_opens() {
    for name in ["closed", "killed"] {
        let directory = fixture("format-4", name);
        assert_eq!(stored_format(&directory), 4);
        let mut expected = vec!["v".repeat(600), "small".to_owned(), "w".repeat(700)];
        let mut store = TestStore::on(directory);
        assert_eq!(stored_format(&store.directory), FORMAT_OF_0_8_0);
        assert_eq!((store.recovered.checkpoint.position, store.recovered.checkpoint.totals.siblings), (4, 4));
        assert_eq!(conflict(&store), expected);

        store.write_with(origin(5, 5), &[("conflict", Some("new"))], |_| false);
        expected.push("new".to_owned());
        assert_eq!(conflict(&store), expected);

        write_counter(&mut store);
        let peers = BTreeMap::from([("http://peer".to_owned(), 3)]);
        store.store_peer_versions(peers.clone()).unwrap();
        store.reopen();
        assert_eq!(conflict(&store), expected);
        assert_eq!(stored_format(&store.directory), FORMAT_OF_0_8_0);
        assert_eq!(store.versions(), StoredVersions { held: MinProtocol::V8, peers });
    }
}

/// The old record is in a table.
#[test]
fn format_4_record_is_replaced_by_the_next_write() {
    let mut store = TestStore::default();
    store.write(OWN, &[("other", Some("v"))]);
    let large = ["v".repeat(600), "w".repeat(700)];
    let old = large
        .iter()
        .zip(1..)
        .map(|(value, arrival)| Sibling::new(origin(1, 7).dot(arrival), Hlc(arrival), arrival, value.as_str().into()));
    keys(&store).engine().plant(b"conflict", format::siblings::encode(&Siblings::new(old.collect())));
    // The next commit makes the record visible.
    store.write(OWN, &[("other", Some("w"))]);
    assert_eq!(conflict(&store), large);
    store.write_with(OWN, &[("conflict", Some("new"))], |_| false);
    assert_eq!(conflict(&store), [&large[0], &large[1], "new"]);
}
