//! How many stored records commands read in a collection with the hidden elements of an earlier life.

use std::ops::Range;

use causeway_protocol::types::CollectionType::{Hash, Set, Stream};
use causeway_protocol::types::{NewId, StreamId, Ttl};

use super::costs::{flush, has_cheap_ranks};
use super::*;

const HIDDEN: u16 = 3_000;
const TTL: Ttl = Ttl::Millis(50);
/// More than a command reads ahead, and far less than a walk over the hidden elements.
const FEW_RECORDS: usize = 100;

/// Adds an element for each number. If the numbers ascend, each type of collection keeps the elements in that order.
fn add(keys: &mut Keyspace<'_>, kind: CollectionType, numbers: impl Iterator<Item = u16>) {
    for number in numbers {
        let name = number.to_be_bytes();
        match kind {
            Hash | Set => drop(keys.put_element(KEY, kind, &name, b"").unwrap()),
            SortedSet => drop(keys.put_score(KEY, &name, score(number)).unwrap()),
            List => keys.push(KEY, End::Last, &name).unwrap(),
            Stream => {
                let id = NewId::Exact(StreamId { ms: number.into(), sequence: 1 });
                keys.add_entry(KEY, id, [&name[..], b"v"].into_iter()).unwrap().unwrap();
            }
        }
    }
}

/// Returns the node whose elements have expired, and the node that has begun the key anew without them.
fn after_partition(expired: impl FnOnce(&mut Keyspace<'_>), anew: impl FnOnce(&mut Keyspace<'_>)) -> [StoredNode; 2] {
    let [mut partitioned, mut other] = [0, 1].map(ranking_node);
    partitioned.stage(expired);
    partitioned.stage(|keys| keys.renew(KEY, TTL).unwrap());
    other.now = Now { mono: MonoMs(1_000), wall: other.now.wall.plus(1_000) };
    other.stage(anew);
    partitioned.push_to(&mut other);
    [partitioned, other]
}

fn healed(kind: CollectionType, hidden: Range<u16>, shown: impl Iterator<Item = u16>) -> [StoredNode; 2] {
    let [mut partitioned, mut other] = after_partition(|keys| add(keys, kind, hidden), |keys| add(keys, kind, shown));
    other.push_to(&mut partitioned);
    partitioned.settle();
    [partitioned, other]
}

/// Returns the number of listed elements that a walk from this end finds.
fn walk(keys: &Keyspace<'_>, kind: CollectionType, from: End) -> usize {
    keys.elements(KEY, kind, &NameRange::listed(kind).read_from(from)).unwrap().map(Result::unwrap).count()
}

/// Renews the key at `partitioned`, by whose clock it has not expired, and pushes that to `other`, which then shows the hidden elements again.
fn renew_late(partitioned: &mut StoredNode, other: &mut StoredNode) {
    partitioned.stage(|keys| keys.renew(KEY, Ttl::Unlimited).unwrap());
    partitioned.push_to(other);
    other.settle();
}

#[test]
fn only_the_first_walk_reads_hidden_elements() {
    for kind in CollectionType::ALL {
        for mut node in healed(kind, 0..HIDDEN, (500..HIDDEN + 1_000).step_by(1_000)) {
            let first = node.stage(|keys| assert_eq!(walk(keys, kind, End::First), 4));
            assert!(first >= HIDDEN.into(), "{kind:?}: {first}");
            for from in [End::First, End::Last] {
                let read = node.stage(|keys| assert_eq!(walk(keys, kind, from), 4));
                assert!(read < FEW_RECORDS, "{kind:?} from {from:?}: {read}");
            }
        }
    }
}

#[test]
fn queue_reads_no_hidden_elements() {
    for kind in [List, SortedSet, Stream] {
        for mut node in healed(kind, 0..HIDDEN, HIDDEN..HIDDEN + 3) {
            for round in 0..100 {
                let read = node.stage(|keys| {
                    add(keys, kind, [HIDDEN + 3 + round].into_iter());
                    let oldest = keys.pop(KEY, kind, End::First).unwrap().unwrap();
                    let bytes = [&*oldest.name, &*oldest.value].concat();
                    assert!(bytes.windows(2).any(|it| *it == (HIDDEN + round).to_be_bytes()), "{kind:?}: {bytes:?}");
                });
                assert!(round == 0 || read < FEW_RECORDS, "{kind:?} in round {round}: {read}");
                // Commits only in every fifth round, so that most rounds run on top of staged writes.
                if round % 5 == 0 {
                    node.settle();
                }
            }
        }
    }
}

#[test]
fn members_that_are_added_among_hidden_ones_are_found() {
    let [mut node, _] = healed(SortedSet, 0..HIDDEN, [u16::MAX].into_iter());
    let mut read = 0;
    for number in (0..200).map(|round| round * 311 % HIDDEN) {
        node.transact(|keys| _ = keys.put_score(KEY, b"job", score(number)).unwrap());
        read += node.stage(|keys| assert_eq!(*keys.pop(KEY, SortedSet, End::First).unwrap().unwrap().name, *b"job"));
        node.settle();
    }
    assert!(read < 200 * FEW_RECORDS, "{read}");
}

#[test]
fn hidden_scores_of_shown_members_are_skipped() {
    let lower = |keys: &mut Keyspace<'_>| {
        (0..HIDDEN).for_each(|it| keys.raise_score(KEY, &it.to_be_bytes(), score(-10_000)).unwrap());
    };
    let write = |keys: &mut Keyspace<'_>| {
        (0..HIDDEN).for_each(|it| _ = keys.put_score(KEY, &it.to_be_bytes(), score(HIDDEN + it)).unwrap());
    };
    let [_, mut node] = after_partition(lower, write);
    node.settle();
    let mut pop =
        || node.stage(|keys| assert!(keys.pop(KEY, SortedSet, End::First).unwrap().unwrap().score() >= score(HIDDEN)));
    assert!(pop() > HIDDEN.into() && pop() < FEW_RECORDS);
    node.settle();
    has_cheap_ranks(&mut node, SortedSet);
    node.finish_gc_passes();
    assert!(has_cheap_ranks(&mut node, SortedSet));
}

#[test]
fn ranks_are_cheap_once_the_store_has_counted_the_life() {
    check_ranks_after_counting(List);
}

#[test]
#[ignore = "takes long"]
fn ranks_of_other_types_are_cheap_once_the_store_has_counted_the_life() {
    check_ranks_after_counting(SortedSet);
    check_ranks_after_counting(Stream);
}

fn check_ranks_after_counting(kind: CollectionType) {
    for mut node in healed(kind, 0..HIDDEN, HIDDEN - 500..2 * HIDDEN) {
        for boot in [2, 3] {
            node.finish_gc_passes();
            assert!(!has_cheap_ranks(&mut node, kind), "{kind:?}");
            node.finish_gc_passes();
            assert!(has_cheap_ranks(&mut node, kind), "{kind:?}");
            flush(&node);
            node = node.restarted(boot);
        }
    }
}

#[test]
fn late_renewal_shows_and_counts_what_was_skipped() {
    check_late_renewal(List);
}

#[test]
#[ignore = "takes long"]
fn late_renewal_of_other_types_shows_and_counts_what_was_skipped() {
    check_late_renewal(SortedSet);
    check_late_renewal(Stream);
}

fn check_late_renewal(kind: CollectionType) {
    let [mut partitioned, mut node] =
        after_partition(|keys| add(keys, kind, 0..HIDDEN), |keys| add(keys, kind, HIDDEN..2 * HIDDEN));
    for shown in [HIDDEN, 2 * HIDDEN] {
        node.settle();
        for _ in 0..2 {
            node.stage(|keys| assert_eq!(walk(keys, kind, End::First), usize::from(shown)));
            has_cheap_ranks(&mut node, kind);
            node.finish_gc_passes();
        }
        assert!(has_cheap_ranks(&mut node, kind), "{kind:?}");
        renew_late(&mut partitioned, &mut node);
    }
}

#[test]
fn block_that_begins_with_many_hidden_members_is_split() {
    let [mut node, _] = healed(SortedSet, 0..HIDDEN, 2 * HIDDEN..2 * HIDDEN + 100);
    has_cheap_ranks(&mut node, SortedSet);
    node.finish_gc_passes();
    for first in (HIDDEN..2 * HIDDEN).step_by(500).rev() {
        node.transact(|keys| add(keys, SortedSet, first..first + 500));
        node.finish_gc_passes();
        assert!(has_cheap_ranks(&mut node, SortedSet));
    }
}

#[test]
fn bulk_trim_takes_only_the_hidden_elements_beyond_a_removed_one() {
    // The hidden entries have the odd ids. The trim removes the shown ones up to 20, and keeps 30 and 40.
    let shown = (2..=20).step_by(2).chain([30, 40]);
    let [mut partitioned, mut node] =
        after_partition(|keys| add(keys, Stream, (1..50).step_by(2)), |keys| add(keys, Stream, shown));
    node.stage(|keys| assert_eq!(keys.trim_in_bulk(KEY, Stream, 10..keys.len(KEY, Stream).unwrap()), Ok(true)));
    node.stage(|keys| assert_eq!((keys.stream_length(KEY), walk(keys, Stream, End::First)), (Ok(2), 2)));
    renew_late(&mut partitioned, &mut node);
    node.stage(|keys| {
        assert_eq!((keys.stream_length(KEY), walk(keys, Stream, End::First)), (Ok(17), 17));
        assert_eq!(keys.outermost_id(KEY, End::First).unwrap().unwrap().ms, 21);
    });
}

#[test]
fn bulk_trim_of_a_list_spares_the_hidden_elements_at_the_end_that_it_keeps() {
    for (kept, left) in [(0..2, 32), (18..20, 2)] {
        let [mut partitioned, mut node] =
            after_partition(|keys| add(keys, List, 0..30), |keys| add(keys, List, 30..50));
        node.stage(|keys| assert_eq!(keys.trim_in_bulk(KEY, List, kept), Ok(true)));
        renew_late(&mut partitioned, &mut node);
        node.stage(|keys| assert_eq!((keys.len(KEY, List), walk(keys, List, End::First)), (Ok(left), left as usize)));
    }
}
