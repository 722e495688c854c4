//! Elements, written by a real replica: reads in both directions, tallies, and the index of removals.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::Bound;

use causeway_protocol::causality::WallMs;
use causeway_protocol::replica::{Append, Effect, Input, MonoMs, Now, Replica, ReplicaOptions, RequestId, Seed, Write};
use causeway_protocol::types::CollectionType::{List, Set, SortedSet};
use causeway_protocol::types::{
    ElementRecords, End, ExpiryChange, Keyspace, KeyspaceLimits, Removal, Score, Ttl, Unreadable,
};

use super::*;
use crate::disk::engine::CommitChanges;
use crate::disk::indexes::removal_key;

const NOW: Now = Now { mono: MonoMs(0), wall: WallMs(1_700_000_000_000) };
const LIMITS: KeyspaceLimits =
    KeyspaceLimits { key_bytes: 1 << 10, value_bytes: 1 << 10, op_keys: 10, op_bytes: 1 << 20 };

struct WritingStore {
    store: DiskStorage,
    replica: Replica,
    staged: Vec<Append>,
}

/// Counts the records that are read in ranges.
pub(super) struct CountingStore<'a>(pub(super) &'a DiskStorage, pub(super) Cell<usize>);

impl KeyStates for CountingStore<'_> {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        self.0.siblings(key)
    }

    fn block_counts(&self, key: &str, kind: CollectionType) -> Result<Option<Arc<BlockCounts>>, Unreadable> {
        self.0.block_counts(key, kind)
    }

    fn element(&self, key: &str, name: &Name) -> Result<Siblings, Unreadable> {
        self.0.element(key, name)
    }

    fn elements(&self, key: &str, range: &NameRange) -> ElementRecords<'_> {
        Box::new(self.0.elements(key, range).inspect(|_| self.1.update(|count| count + 1)))
    }
}

impl WritingStore {
    fn open(directory: &OnDisk, boot: u64) -> Self {
        let options = DiskOptions { write_buffer_bytes: 64 << 10, ..DiskOptions::default() };
        let (store, recovered) = DiskStorage::open_with(&path(directory), &identity(), options).unwrap();
        let options = ReplicaOptions::new("causeway", NodeId(0), Vec::new());
        Self { store, replica: Replica::new(options, Seed { boot, random: boot }, recovered), staged: Vec::new() }
    }

    /// Returns how many stored records the commands have read in ranges.
    fn stage(&mut self, commands: impl FnOnce(&mut Keyspace<'_>)) -> usize {
        let (stored, state) = (CountingStore(&self.store, Cell::new(0)), self.replica.staged_state(NOW));
        let records = state.over(&stored);
        let mut keys = Keyspace::new(&records, LIMITS, NOW.wall).for_op(state.op());
        commands(&mut keys);
        let write = Write::new(keys.into_changes().unwrap());
        for effect in self.replica.handle(NOW, Input::Write { request: RequestId(1), write }, &self.store) {
            if let Effect::Append(append) = effect {
                self.staged.push(append);
            }
        }
        stored.1.get()
    }

    fn transact(&mut self, commands: impl FnOnce(&mut Keyspace<'_>)) {
        self.stage(commands);
        let Some(through) = self.staged.last().map(|append| append.position) else { return };
        self.store.commit(&self.staged.drain(..).into(), &self.replica.checkpoint()).unwrap();
        drop(self.replica.handle(NOW, Input::Persisted { through }, &self.store));
    }
}

#[test]
fn pops_do_not_walk_over_the_pops_that_are_not_committed() {
    const OPS: u16 = 20;
    const POPS: u16 = 20;
    for (kind, end) in [(List, End::First), (List, End::Last), (SortedSet, End::First), (SortedSet, End::Last)] {
        let directory = OnDisk::new();
        let mut subject = WritingStore::open(&directory, 0);
        subject.transact(|keys| {
            for number in 0..=OPS * POPS {
                let score = Score::new(f64::from(number) * if end == End::First { 1.0 } else { -1.0 }).unwrap();
                match (kind, end) {
                    (List, End::First) => keys.push("q", End::Last, &number.to_be_bytes()).unwrap(),
                    (List, End::Last) => keys.push("q", End::First, &number.to_be_bytes()).unwrap(),
                    _ => assert!(keys.put_score("q", &number.to_be_bytes(), score).unwrap()),
                }
            }
        });
        let pop = |keys: &mut Keyspace<'_>, number: u16| {
            let popped = keys.pop("q", kind, end).unwrap().unwrap();
            assert_eq!(*if kind == List { popped.value } else { popped.name }, number.to_be_bytes());
        };
        let op = |op| subject.stage(|keys| (0..POPS).for_each(|index| pop(keys, op * POPS + index)));
        let read: usize = (0..OPS).map(op).sum();
        assert!(read <= 3 * usize::from(OPS * POPS), "{read} records for {kind:?} at {end:?}");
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
        let range = NameRange { is_reverse: random.bool(), ..NameRange::new(start, end) };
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
    subject.transact(|keys| keys.set("k", b"v", ExpiryChange::Set(Ttl::Millis(1))).unwrap());
    let due = subject.store.siblings("k").unwrap().summary().removal.unwrap();
    let early = Removal { at: WallMs(1), ..due };
    let records = vec![(removal_key(due, "k"), None), (removal_key(early, "k"), Some(b"k".to_vec()))];
    keys(&subject.store).engine().write(CommitChanges { records, ..CommitChanges::default() }).unwrap();
    for expected in [&[][..], &["k".into()]] {
        subject.transact(|keys| keys.set("other", b"v", ExpiryChange::UNLIMITED).unwrap());
        assert_eq!(subject.store.snapshot().unwrap().removals(due, 9).unwrap(), expected);
    }
}
