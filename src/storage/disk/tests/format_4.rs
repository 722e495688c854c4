//! Format 4 stored all values of a key in one record. `fixtures/format-4` has a directory that was closed, and one
//! whose process was killed.

use causeway_protocol::causality::{Hlc, Origin};
use causeway_protocol::format;
use causeway_protocol::types::{LegacyValue, Sibling, Value};

use super::*;

fn conflict(store: &DiskStorage) -> Vec<String> {
    let siblings = store.snapshot().unwrap().siblings("conflict").unwrap();
    values(&siblings).into_iter().map(str::to_owned).collect()
}

#[test]
fn a_directory_keeps_format_4_until_its_first_extended_op() {
    for name in ["closed", "killed"] {
        let directory = fixture("format-4", name);
        assert_eq!(stored_format(&directory), 4);
        let mut expected = vec!["v".repeat(600), "small".to_owned(), "w".repeat(700)];
        let (store, recovered) = directory.open();
        assert_eq!((recovered.checkpoint.position, recovered.checkpoint.totals.siblings), (4, 4));
        assert_eq!(conflict(&store), expected);

        let mut log = Log { checkpoint: recovered.checkpoint, ancestry: recovered.ancestry, ..Log::default() };
        let own: Origin = origin(5, 5);
        let append = log.append_with(&store, own.dot(1), vec![], &[("conflict", Some("new"))], |_| false);
        store.commit(&[append].into(), &log.checkpoint).unwrap();
        expected.push("new".to_owned());
        assert_eq!(conflict(&store), expected);
        assert_eq!((stored_format(&directory), store.versions()), (4, StoredVersions::default()));

        let mut append = log.append(&store, own.dot(2), &[("counter", Some("1"))]);
        Arc::make_mut(&mut append.op).entries[0].value = Some(Value::Legacy(LegacyValue::Part(1)));
        store.commit(&[append].into(), &log.checkpoint).unwrap();
        let peers = BTreeMap::from([("http://peer".to_owned(), 3)]);
        store.store_peer_versions(peers.clone()).unwrap();
        drop(store);
        let (store, _) = directory.open();
        assert_eq!(conflict(&store), expected);
        assert_eq!(stored_format(&directory), 6);
        assert_eq!(
            store.versions(),
            StoredVersions { held: causeway_protocol::types::MinProtocol::V3, began_empty: false, peers }
        );
    }
}

/// The old record is in a table.
#[test]
fn format_4_record_is_replaced_by_the_next_write() {
    let directory = OnDisk::new();
    let (store, _) = directory.open();
    let (mut log, own) = (Log::default(), origin(0, 7));
    log.write(&store, own.dot(1), &[("other", Some("v"))]);
    let large = ["v".repeat(600), "w".repeat(700)];
    let old = large
        .iter()
        .zip(1..)
        .map(|(value, arrival)| Sibling::new(origin(1, 7).dot(arrival), Hlc(arrival), arrival, value.as_str().into()));
    keys(&store).engine().plant(b"conflict", format::siblings::encode(&Siblings::new(old.collect())));
    // The next commit makes the record visible.
    log.write(&store, own.dot(2), &[("other", Some("w"))]);
    assert_eq!(conflict(&store), large);
    assert_eq!(stored_format(&directory), 4);
    let append = log.append_with(&store, own.dot(3), vec![], &[("conflict", Some("new"))], |_| false);
    store.commit(&[append].into(), &log.checkpoint).unwrap();
    assert_eq!(conflict(&store), [&large[0], &large[1], "new"]);
    assert_eq!(stored_format(&directory), 5);
}
