//! Elements, written by a real replica: reads in both directions, element counts, and the reap index.

use std::collections::BTreeSet;
use std::ops::Bound;

use causeway_protocol::causality::WallMs;
use causeway_protocol::replica::ReplicaOptions;
use causeway_protocol::types::CollectionType::{List, Set, SortedSet};
use causeway_protocol::types::{End, ExpiryChange, Keyspace, ReapTime, Score, Ttl};

use super::node::StoredNode;
use super::*;
use crate::disk::engine::CommitChanges;
use crate::disk::indexes::reap_key;

fn single_node() -> StoredNode {
    let directory = OnDisk::with(DiskOptions { write_buffer_bytes: 64 << 10, ..DiskOptions::default() });
    StoredNode::open(directory, ReplicaOptions::new("causeway", NodeId(0), Vec::new()), 0)
}

#[test]
fn pops_do_not_walk_over_the_pops_that_are_not_committed() {
    const OPS: u16 = 20;
    const POPS: u16 = 20;
    for (kind, end) in [(List, End::First), (List, End::Last), (SortedSet, End::First), (SortedSet, End::Last)] {
        let mut subject = single_node();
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
    check_reads(120);
}

#[test]
#[ignore = "takes long"]
fn elements_are_read_in_both_directions_through_more_restarts() {
    check_reads(600);
}

fn check_reads(steps: u64) {
    let mut random = fastrand::Rng::with_seed(31);
    let keys = ["s".to_owned(), "s\0".to_owned(), "l".repeat(300), "l".repeat(301)];
    let mut subject = single_node();
    let mut model = [(); 4].map(|()| BTreeSet::new());
    for step in 1..=steps {
        let index = random.usize(..keys.len());
        let key = &keys[index];
        let members = &mut model[index];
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
            subject = subject.restarted(step);
        }
        let low = some_name(&mut random);
        let high = some_name(&mut random);
        let start = Bound::Excluded(Name::new(Set, &low));
        let end = Bound::Included(Name::new(Set, &high));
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
            assert_eq!(records.siblings(key).unwrap().element_counts.records(), members.len() as u64);
        }
    }
}

/// Release 0.2.0 listed some keys for earlier reaping than this one does.
#[test]
fn stale_record_in_the_reap_index_is_corrected() {
    let mut subject = single_node();
    subject.transact(|keys| keys.set("k", b"v", ExpiryChange::Set(Ttl::Millis(1))).unwrap());
    let due = subject.store.siblings("k").unwrap().summary().reap_time.unwrap();
    let early = ReapTime { at: WallMs(1), ..due };
    let records = vec![(reap_key(due, "k"), None), (reap_key(early, "k"), Some(b"k".to_vec()))];
    keys(&subject.store).engine().write(CommitChanges { records, ..CommitChanges::default() }).unwrap();
    for expected in [&[][..], &["k".into()]] {
        subject.transact(|keys| keys.set("other", b"v", ExpiryChange::UNLIMITED).unwrap());
        assert_eq!(subject.store.snapshot().unwrap().keys_to_reap(due, 9, &|_| true).unwrap(), expected);
    }
}
