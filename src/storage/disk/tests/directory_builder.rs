//! Restored directories are complete, or no node starts on them, whenever the restore is interrupted.

use causeway_protocol::causality::{Hlc, Origin};
use causeway_protocol::types::{Address, Sibling};

use super::*;
use crate::disk::directory::RESTORING;

fn state() -> TransferredState {
    let life = origin(0, 7);
    let before = origin(0, 3);
    let mut ancestry = Ancestry::new();
    ancestry.insert(life, &[before.dot(9)]);
    TransferredState { vector: [life.dot(2), origin(1, 5).dot(4)].into_iter().collect(), ancestry }
}

fn key(name: &str, written: &[(Origin, u64)]) -> (Address, Siblings) {
    let sibling = |(arrival, (origin, counter)): (usize, &(Origin, u64))| {
        let dot = origin.dot(*counter);
        Sibling::new(dot, Hlc(*counter), 100 + arrival as u64, format!("{name} of {dot}").into())
    };
    (name.into(), Siblings::new(written.iter().enumerate().map(sibling).collect()))
}

fn keys() -> Vec<(Address, Siblings)> {
    let own = origin(0, 7);
    let other = origin(1, 5);
    vec![key("a", &[(own, 1)]), key("conflict", &[(other, 4), (own, 2)]), key("ü", &[(other, 3)])]
}

fn try_begin(directory: &OnDisk) -> Result<DirectoryBuilder, OpenError> {
    DirectoryBuilder::begin(&path(directory), &identity(), state(), Default::default())
}

fn begin(directory: &OnDisk) -> DirectoryBuilder {
    let mut restoring = try_begin(directory).unwrap();
    restoring.put(keys()[..1].to_vec()).unwrap();
    restoring
}

fn restore(directory: &OnDisk) {
    let mut restoring = begin(directory);
    restoring.put(keys()[1..].to_vec()).unwrap();
    restoring.finish(None, []).unwrap();
}

/// Checks what a start finds, and that the node can go on.
fn check(directory: OnDisk) {
    let mut store = TestStore::on(directory);
    let recovered = &store.recovered;
    assert_eq!(entry_names(&path(&store.directory)), ["identity", "lock", "store"]);
    assert_eq!((&recovered.checkpoint.vector, &recovered.log_start_vector), (&state().vector, &state().vector));
    assert_eq!(recovered.checkpoint.totals.keys, 3);
    assert!(recovered.ancestry.covers(&state().vector, origin(0, 3).dot(9)));
    let put = keys().into_iter().map(|(address, put)| format!("{}={}", address.key, values(&put).join(" ")));
    assert_eq!(store.held(), put.collect::<Vec<_>>());
    assert_eq!(store.snapshot().unwrap().conflicts("", None, 9).unwrap().len(), 1);
    store.write(origin(0, 8), &[("a", Some("later"))]);
    store.reopen();
    assert_eq!(store.recovered.checkpoint, store.checkpoint);
    assert!(values(&store.siblings("a").unwrap()).contains(&"later"));
}

#[test]
fn empty_state_is_restored_into_an_empty_directory() {
    let directory = OnDisk::new();
    fs::create_dir_all(path(&directory).join("lost+found")).unwrap();
    try_begin(&directory).unwrap().finish(None, []).unwrap();
    let (store, recovered) = directory.open();
    assert_eq!((recovered.checkpoint.totals.keys, &recovered.checkpoint.vector), (0, &state().vector));
    assert!(store.all_keys().is_empty());
}

#[test]
fn abandoned_restore_leaves_no_data() {
    let directory = OnDisk::new();
    drop(begin(&directory));
    assert_eq!(entry_names(&path(&directory)), ["lock"]);
    assert_eq!(directory.open().1.checkpoint, Checkpoint::default());
}

/// Checks the directory that a killed restore leaves at each stage, and that of a restore that is not interrupted.
#[test]
fn interrupted_restore_blocks_start_and_can_be_repeated() {
    let directory = OnDisk::new();
    let restoring = begin(&directory);
    let begun = copy(&path(&directory));
    drop(restoring);
    restore(&directory);
    let done = copy(&path(&directory));
    check(directory);
    // Undoes the last steps, one by one.
    let undone = |later: &OnDisk, name: &str| {
        let earlier = copy(&path(later));
        fs::create_dir_all(path(&earlier).join(RESTORING)).unwrap();
        fs::rename(path(&earlier).join(name), path(&earlier).join(RESTORING).join(name)).unwrap();
        earlier
    };
    let without_identity = undone(&done, "identity");
    let made = undone(&without_identity, "store");
    let hardly_begun = OnDisk::new();
    fs::create_dir_all(path(&hardly_begun).join(RESTORING)).unwrap();
    for (step, image) in [hardly_begun, begun, made, without_identity].into_iter().enumerate() {
        let before = contents(&path(&image));
        let refusal = refusal(&image);
        assert!(matches!(refusal, OpenError::Restoring { .. }), "step {step}: {refusal}");
        assert_eq!(contents(&path(&image)), before, "step {step}");
        restore(&image);
        check(image);
    }
    fs::create_dir(path(&done).join(RESTORING)).unwrap();
    fs::write(path(&done).join(RESTORING).join("lock"), "").unwrap();
    check(done);
}

#[test]
fn non_empty_directory_is_refused_unchanged() {
    let refused = |directory: &OnDisk| {
        let before = contents(&path(directory));
        let refusal = try_begin(directory).map(drop).unwrap_err();
        assert_eq!(contents(&path(directory)), before);
        refusal
    };
    assert!(matches!(refused(&written()), OpenError::NotEmpty { .. }));
    let directory = OnDisk::new();
    for names in [&["letter.txt"][..], &["store/log"], &["letter.txt", "causeway-restoring/store", "store/log"]] {
        for name in names {
            fs::create_dir_all(path(&directory).join(name)).unwrap();
        }
        assert!(matches!(refused(&directory), OpenError::Foreign { .. }), "{names:?}");
        fs::remove_dir_all(path(&directory)).unwrap();
    }
}

#[test]
fn restore_excludes_other_restores_and_nodes() {
    let directory = OnDisk::new();
    let restoring = begin(&directory);
    assert!(matches!(refusal(&directory), OpenError::Restoring { .. }));
    let second = try_begin(&directory).map(drop).unwrap_err();
    assert!(matches!(second, OpenError::InUse { .. }), "{second}");
    drop(restoring);
    let (_store, _) = directory.open();
    assert!(try_begin(&directory).is_err());
}
