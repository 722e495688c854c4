//! Which nodes may push: members and unknown ids of the same cluster, but no ids that are named as removed.

use std::collections::{BTreeMap, BTreeSet};

use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::replica::*;

use super::single::{PEER, pushed};
use crate::builders::{at, op, options, origin, peer_state};
use crate::node::TestNode;

/// Returns node 0, with one configured peer. It names node 9 as removed.
fn node(peer: Option<NodeId>) -> TestNode {
    TestNode::new(ReplicaOptions { peers: vec![peer], removed: BTreeSet::from([NodeId(9)]), ..options(0, 2) }, 1)
}

/// Pushes as `sender` at a time, with an op of `writer` or none.
fn push(node: &mut TestNode, ms: u64, sender: u32, writer: Option<u32>) -> Vec<Effect> {
    node.now = at(ms);
    node.heard(peer_state(NodeId(sender), 7, ms, &[]), writer.map(|writer| op(origin(writer, 1).dot(1), &[])))
}

fn rejection(effects: &[Effect]) -> Option<Rejection> {
    pushed(effects)?.err()
}

fn unknown(effects: &[Effect]) -> Vec<NodeId> {
    let unknown = effects.iter().filter_map(|effect| match effect {
        Effect::UnknownMember { node } => Some(*node),
        _ => None,
    });
    unknown.collect()
}

fn appends(effects: &[Effect]) -> usize {
    effects.iter().filter(|effect| matches!(effect, Effect::Append(_))).count()
}

#[test]
fn removed_node_is_refused_but_forwarded_ops_are_accepted() {
    let mut node = node(Some(PEER));
    for origin in [None, Some(9)] {
        let effects = push(&mut node, 1, 9, origin);
        assert_eq!(rejection(&effects), Some(Rejection::Removed { by: NodeId(0), is_agreed: false }));
        assert_eq!((appends(&effects), unknown(&effects)), (0, vec![]));
    }
    let effects = push(&mut node, 2, 1, Some(9));
    assert_eq!((rejection(&effects), appends(&effects)), (None, 1));
}

#[test]
fn unknown_node_is_accepted_and_reported_once() {
    let mut node = node(Some(PEER));
    let effects = push(&mut node, 1, 3, Some(3));
    assert_eq!((rejection(&effects), appends(&effects), unknown(&effects)), (None, 1, vec![NodeId(3)]));
    assert_eq!(unknown(&push(&mut node, 5, 3, None)), []);
    assert_eq!(unknown(&push(&mut node, 6, 1, None)), [], "it is in the list");
    assert_eq!(node.replica.view().unknown_members, BTreeMap::from([(NodeId(3), WallMs(5))]));
    for id in 100..200 {
        push(&mut node, 7, id, None);
    }
    assert_eq!(node.replica.view().unknown_members.len(), 16, "bounded");
}

#[test]
fn unidentified_address_defers_unknown_node_reports() {
    let mut node = node(None);
    assert_eq!(unknown(&push(&mut node, 1, 1, None)), []);
    node.after(1).answered(peer_state(PEER, 7, 9, &[]));
    assert_eq!(unknown(&push(&mut node, 3, 2, None)), [NodeId(2)], "that address is node 1's");
}

#[test]
fn removal_is_agreed_by_a_majority_of_at_least_two() {
    for (members, naming, is_agreed) in
        [(1, 1, false), (2, 1, false), (2, 2, true), (3, 2, true), (4, 2, false), (5, 3, true)]
    {
        let removed = BTreeSet::from([NodeId(9)]);
        let mut node = TestNode::new(ReplicaOptions { removed: removed.clone(), ..options(0, members) }, 1);
        // A node that is not in the list does not count.
        for peer in (1..naming).chain([8]) {
            node.heard(PeerState { removed: removed.clone(), ..peer_state(NodeId(peer), 7, 1, &[]) }, None);
        }
        let expected = Rejection::Removed { by: NodeId(0), is_agreed };
        assert_eq!(rejection(&push(&mut node, 1, 9, None)), Some(expected), "{naming} of {members}");
    }
}

#[test]
fn stored_removal_lasts_as_long_as_its_setting() {
    let agreed_removals = AgreedRemovals { others: [NodeId(8), NodeId(9)].into(), ..AgreedRemovals::default() };
    let node =
        TestNode::new(ReplicaOptions { removed: [NodeId(7), NodeId(9)].into(), agreed_removals, ..options(0, 3) }, 1);
    assert_eq!(node.replica.view().agreed_removals.others, [NodeId(9)].into());
}
