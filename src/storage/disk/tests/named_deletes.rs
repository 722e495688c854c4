//! The size up to which an op that deletes a collection lists each element, instead of using a bulk delete.

use std::ops::Range;

use super::node::{StoredNode, options};
use super::*;

fn new_node() -> StoredNode {
    StoredNode::open(OnDisk::with(DiskOptions::default()), options(0), 0)
}

/// Replaces a set with these members. Returns whether the op has a bulk delete.
fn replace(node: &mut StoredNode, members: Range<u16>) -> bool {
    node.transact(|keys| {
        keys.delete("k").unwrap();
        keys.fill("k", CollectionType::Set, members.map(|member| (member.to_be_bytes().into(), [].into()))).unwrap();
    });
    !node.unsent.pop().unwrap().entries[0].bulk_deletes.is_empty()
}

#[test]
fn delete_names_1024_elements_or_as_many_as_its_entry_writes() {
    let node = &mut new_node();
    for (stored, written, is_bulk) in [(1_024, 0, false), (1_025, 0, true), (1_100, 1_100, false), (1_100, 1_099, true)]
    {
        replace(node, 0..stored);
        assert_eq!(replace(node, stored..stored + written), is_bulk, "{written} in place of {stored}");
    }
}

#[test]
fn loop_of_fills_and_deletes_leaves_at_most_eight_masks() {
    let node = &mut new_node();
    for masks in 0..=8 {
        replace(node, 0..1_025);
        assert_eq!(replace(node, 0..0), masks < 8, "with {masks} masks");
    }
}
