//! Elements, written by a real replica: reads in both directions, tallies, and the index of removals.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::*;
use crate::causality::WallMs;
use crate::replica::{Effect, Input, MonoMs, Now, Replica, ReplicaOptions, RequestId, Seed, Write};
use crate::storage::disk::engine::CommitChanges;
use crate::storage::disk::indexes::removal_key;
use crate::types::CollectionType::Set;
use crate::types::{Keyspace, KeyspaceLimits, Life, Removal, Ttl};

const NOW: Now = Now { mono: MonoMs(0), wall: WallMs(1_700_000_000_000) };
const LIMITS: KeyspaceLimits =
    KeyspaceLimits { key_bytes: 1 << 10, value_bytes: 1 << 10, op_keys: 10, op_bytes: 1 << 20 };

struct WritingStore {
    store: DiskStorage,
    replica: Replica,
}

impl WritingStore {
    fn open(directory: &OnDisk, boot: u64) -> Self {
        let options = DiskOptions { write_buffer_bytes: 64 << 10, ..DiskOptions::default() };
        let (store, recovered) = DiskStorage::open_with(&path(directory), &identity(), options).unwrap();
        let options = ReplicaOptions::new("causeway", NodeId(0), Vec::new());
        Self { store, replica: Replica::new(options, Seed { boot, random: boot }, recovered) }
    }

    fn transact(&mut self, commands: impl FnOnce(&mut Keyspace<'_>)) {
        let snapshot = self.store.snapshot().unwrap();
        let mut keys = Keyspace::new(snapshot.records(), LIMITS, NOW.wall);
        commands(&mut keys);
        let write = Write::new(keys.into_changes().unwrap());
        for effect in self.replica.handle(NOW, Input::Write { request: RequestId(1), write }, &self.store) {
            if let Effect::Append(append) = effect {
                let through = append.position;
                self.store.commit(&[append].into(), &self.replica.checkpoint()).unwrap();
                drop(self.replica.handle(NOW, Input::Persisted { through }, &self.store));
            }
        }
    }
}

#[test]
fn elements_are_read_in_both_directions_through_restarts() {
    let (directory, mut random) = (OnDisk::new(), fastrand::Rng::with_seed(31));
    let keys = ["s".to_owned(), "s\0".to_owned(), "l".repeat(300), "l".repeat(301)];
    let (mut subject, mut model) = (WritingStore::open(&directory, 0), [(); 4].map(|()| BTreeSet::new()));
    for step in 1..=600 {
        let index = random.usize(..keys.len());
        let (key, members) = (&keys[index], &mut model[index]);
        // The first two sets are small enough for the cache.
        let some_name = |random: &mut fastrand::Rng| [random.u8(..if index < 2 { 40 } else { u8::MAX })];
        subject.transact(|keys| {
            for (name, adds) in (0..8).map(|_| (some_name(&mut random), random.u8(..3) > 0)) {
                match adds {
                    true => assert_eq!(keys.put_element(key, Set, &name, b""), Ok(members.insert(name))),
                    false => assert_eq!(keys.remove_element(key, Set, &name), Ok(members.remove(&name))),
                }
            }
        });
        if step % 100 == 0 {
            drop(subject);
            subject = WritingStore::open(&directory, step);
        }
        let (low, high) = (some_name(&mut random), some_name(&mut random));
        let (start, end) = (Bound::Excluded(Name::new(Set, &low)), Bound::Included(Name::new(Set, &high)));
        let range = NameRange { start, end, is_reverse: random.bool() };
        let mut expected: Vec<_> =
            members.iter().filter(|it| low < **it && **it <= high).map(|it| Name::new(Set, it)).collect();
        if range.is_reverse {
            expected.reverse();
        }
        let snapshot = subject.store.snapshot().unwrap();
        for records in [snapshot.records(), &subject.store] {
            let found: Vec<_> = records.elements(key, &range).map(|record| record.unwrap().0).collect();
            assert_eq!(found, expected, "step {step}");
            assert_eq!(records.siblings(key).unwrap().tally.records(), members.len() as u64);
        }
    }
    assert_eq!(stored_format(&directory), 8);
}

/// Release 0.2.0 listed some keys for an earlier removal than this one does.
#[test]
fn stale_record_in_the_index_of_removals_is_corrected() {
    let directory = OnDisk::new();
    let mut subject = WritingStore::open(&directory, 0);
    subject.transact(|keys| keys.set("k", b"v", Life::For(Ttl::Millis(1))).unwrap());
    let due = subject.store.siblings("k").unwrap().summary().removal.unwrap();
    let early = Removal { at: WallMs(1), ..due };
    let records = vec![(removal_key(due, "k"), None), (removal_key(early, "k"), Some(b"k".to_vec()))];
    keys(&subject.store).engine().write(CommitChanges { records, ..CommitChanges::default() }).unwrap();
    for expected in [&[][..], &["k".into()]] {
        subject.transact(|keys| keys.set("other", b"v", Life::UNLIMITED).unwrap());
        assert_eq!(subject.store.snapshot().unwrap().removals(due, 9).unwrap(), expected);
    }
}
