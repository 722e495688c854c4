//! How many stored records a read by rank or a search takes.

use std::ops::Bound::{Included, Unbounded};
use std::ops::Range;

use super::*;

const ELEMENTS: u16 = 3_000;

fn add(keys: &mut Keyspace<'_>, kind: CollectionType, numbers: Range<u16>) {
    for number in numbers {
        match kind {
            List => keys.push(KEY, End::Last, &number.to_be_bytes()).unwrap(),
            _ => keys.raise_score(KEY, &number.to_be_bytes(), score(number.reverse_bits())).unwrap(),
        }
    }
}

fn filled(id: u32, kind: CollectionType) -> StoredNode {
    let mut node = ranking_node(id);
    for first in (0..ELEMENTS).step_by(500) {
        node.transact(|keys| add(keys, kind, first..first + 500));
    }
    node
}

fn at(keys: &Keyspace<'_>, kind: CollectionType, rank: u64) -> Element {
    keys.ranked(KEY, kind, rank..rank + 1).unwrap().1.next().unwrap().unwrap()
}

pub(super) fn has_cheap_ranks(node: &mut StoredNode, kind: CollectionType) -> bool {
    let read = node.stage(|keys| {
        let middle = keys.len(KEY, kind).unwrap() / 2;
        assert_eq!(keys.rank(KEY, kind, &at(keys, kind, middle).name), Ok(Some(middle)));
    });
    read < 150
}

pub(super) fn flush(node: &StoredNode) {
    keys(&node.store).engine().seal(&node.replica.checkpoint());
    wait_for_flush(&node.store);
}

#[test]
fn ranks_are_cheap_after_a_restart_a_transfer_and_a_restore() {
    for kind in [List, SortedSet] {
        let mut node = filled(0, kind);
        flush(&node);
        node.stage(|keys| add(keys, kind, ELEMENTS..ELEMENTS + 20));
        assert!(has_cheap_ranks(&mut node, kind), "staged");
        node = node.restarted(2);
        assert!(has_cheap_ranks(&mut node, kind), "restarted");
        let mut peer = ranking_node(1);
        node.transfer_to(&mut peer);
        assert!(has_cheap_ranks(&mut peer, kind), "transferred");
        let directory = tiny_blocks();
        let (state, records) = node.state();
        let mut builder = DirectoryBuilder::begin(&path(&directory), &identity(), state, Default::default()).unwrap();
        builder.put(records).unwrap();
        builder.finish(None, []).unwrap();
        let restored = ranking_node_on(directory, 1, 3);
        let counts = restored.store.block_counts(KEY, kind).unwrap().unwrap();
        assert!(counts.blocks().all(|block| counts.count(block).unwrap() < 2 * BlockCounts::DEFAULT_CAPACITY));
    }
}

#[test]
fn ranks_are_cheap_in_a_collection_that_two_nodes_began_and_one_deleted() {
    check_ranks_after_a_delete(List);
}

#[test]
#[ignore = "takes long"]
fn ranks_are_cheap_in_a_sorted_set_that_two_nodes_began_and_one_deleted() {
    check_ranks_after_a_delete(SortedSet);
}

fn check_ranks_after_a_delete(kind: CollectionType) {
    let [mut node, mut other] = [0, 1].map(|id| filled(id, kind));
    for _ in 0..2 {
        other.push_to(&mut node);
        node.settle();
        node.finish_gc_passes();
        assert!(has_cheap_ranks(&mut node, kind));
        other.stage(|keys| _ = keys.delete(KEY).unwrap());
    }
}

#[test]
fn counts_that_an_older_release_left_stale_or_never_made_are_built() {
    for position in [Some(&[0; 8][..]), None] {
        let node = filled(0, SortedSet);
        flush(&node);
        if position.is_none() {
            node.rewrite_in_format_8();
        }
        keys(&node.store).engine().begin_write().put(&RecordKey::CountsPosition.encode(), position);
        keys(&node.store).engine().seal_without_checkpoint();
        wait_for_flush(&node.store);
        let mut node = node.restarted(2);
        assert!(!has_cheap_ranks(&mut node, SortedSet));
        node.finish_gc_passes();
        assert!(has_cheap_ranks(&mut node, SortedSet));
    }
}

#[test]
fn only_large_collections_have_counts_and_a_queue_leaves_no_fences() {
    let mut node = ranking_node(0);
    let mut blocks_after = |pushes, pops| {
        node.transact(|keys| {
            add(keys, List, 0..pushes);
            (0..pops).for_each(|_| drop(keys.pop(KEY, List, End::First).unwrap()));
        });
        node.store.block_counts(KEY, List).unwrap().map(|counts| counts.blocks().len())
    };
    assert_eq!((blocks_after(15, 0), blocks_after(1, 0)), (None, Some(4)));
    assert!((0..30).all(|_| blocks_after(7, 7).unwrap() <= 5));
    assert!(blocks_after(0, 7).is_some() && blocks_after(0, 1).is_none());
}

#[test]
fn counts_and_offsets_by_score_and_by_name_are_cheap() {
    let mut node = ranking_node(0);
    node.transact(|keys| (0..ELEMENTS).for_each(|it| _ = keys.put_score(KEY, &it.to_be_bytes(), score(1)).unwrap()));
    let by_name = Span::of_names(Included(&1_000_u16.to_be_bytes()), Unbounded);
    for (span, count) in [(Span::of_scores(Included(score(1)), Unbounded), 3_000), (by_name, 2_000)] {
        let read = node.stage(|keys| {
            assert_eq!(keys.count(KEY, &span), Ok(count));
            let found = keys.span_after(KEY, &span, End::Last, 1_499).unwrap().next().unwrap().unwrap();
            assert_eq!(*found.name, 1_500_u16.to_be_bytes());
        });
        assert!(read < 150, "{read}");
    }
}

#[test]
fn searches_of_a_transaction_read_the_list_once() {
    let read = filled(0, List).stage(|keys| {
        for number in (ELEMENTS - 50..ELEMENTS).rev() {
            let found = Vec::from_iter(keys.search(KEY, End::First, &number.to_be_bytes(), u64::MAX));
            let [Ok((distance, element))] = &found[..] else { panic!("{found:?}") };
            assert_eq!(*distance, u64::from(number));
            keys.remove_element(KEY, List, &element.name).unwrap();
        }
    });
    assert!(read < usize::from(ELEMENTS) + 50 * 200, "{read}");
}

#[test]
fn walks_of_a_transaction_do_not_pass_its_deletes_again() {
    check_walks_after_deletes(List);
}

#[test]
#[ignore = "takes long"]
fn walks_of_a_transaction_do_not_pass_its_removed_members_again() {
    check_walks_after_deletes(SortedSet);
}

fn check_walks_after_deletes(kind: CollectionType) {
    for rank in [0, 1, 1_000] {
        let read = filled(0, kind).stage(|keys| {
            for _ in 0..1_000 {
                assert!(keys.remove_element(KEY, kind, &at(keys, kind, rank).name).unwrap());
            }
        });
        assert!(read < 30 * 1_000, "{read} records for rank {rank} of {kind:?}");
    }
}

#[test]
fn only_the_first_push_of_a_transaction_reads_the_list() {
    assert_eq!(filled(0, List).stage(|keys| add(keys, List, 0..100)), 1);
}
