//! Measures siblings and version vectors.

use std::hint::black_box;

use causeway_protocol::causality::{Ancestry, Dot, Hlc, Incarnation, NodeId, Origin, VersionVector};
use causeway_protocol::replica::StateMerge;
use causeway_protocol::types::{Entry, Sibling, Siblings};

fn origin(node: u32) -> Origin {
    Origin::new(NodeId(node), Incarnation(0x9e37_79b9_7f4a_7c15 ^ u64::from(node)))
}

fn dot(number: usize) -> Dot {
    origin((number % 3) as u32).dot(number as u64 + 1)
}

/// This many siblings, with values of 32 bytes.
pub(super) fn siblings(first: usize, count: usize) -> Siblings {
    let sibling = |number| Sibling::new(dot(number), Hlc(number as u64), number as u64, "v".repeat(32).into());
    Siblings::new((first..first + count).map(sibling).collect())
}

/// A vector with an entry for each node.
pub(super) fn vector(nodes: u32) -> VersionVector {
    (0..nodes).map(|node| origin(node).dot(1_000_000)).collect()
}

/// An op replaces all siblings of a key. (Includes a copy of the siblings, which staging makes, too.)
pub(super) fn apply<const COUNT: usize>(_: usize) -> Box<dyn FnMut()> {
    let held = siblings(0, COUNT);
    let replaces = held.iter().map(|sibling| sibling.dot).collect();
    let entry = Entry::new("key".into(), Some("v".repeat(32).into()), replaces);
    Box::new(move || {
        let mut siblings = black_box(&held).clone();
        siblings.apply_entry(dot(COUNT), Hlc(1), 1, black_box(&entry), &mut []);
        black_box(siblings);
    })
}

/// Merges two states of a key that have half of their siblings in common.
pub(super) fn merge<const COUNT: usize>(_: usize) -> Box<dyn FnMut()> {
    let (ours, theirs) = (siblings(0, COUNT), siblings(COUNT / 2, COUNT));
    let vector_of = |siblings: &Siblings| {
        let mut vector = VersionVector::new();
        siblings.iter().for_each(|sibling| vector.raise(sibling.dot));
        vector
    };
    let (our_vector, their_vector) = (vector_of(&ours), vector_of(&theirs));
    let merging = StateMerge::new(&our_vector, 1, &their_vector, &Ancestry::new());
    Box::new(move || {
        black_box(merging.merge(black_box(&ours), black_box(&theirs)));
    })
}
