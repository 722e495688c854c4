//! Deletes of whole collections.

use causeway_protocol::causality::{CausalContext, Dot, Incarnation, NodeId, Origin, SeenOps, VersionVector};
use causeway_protocol::replica::{Replaces, Write};
use causeway_protocol::types::CollectionType::Set;
use causeway_protocol::types::{BulkDelete, Change, Entry};

use super::node::{KEY, TestNode, exchange, pair};

fn add(node: &mut TestNode, member: &[u8]) -> Dot {
    node.run(|keys| keys.put_element(KEY, Set, member, b"")).dot
}

/// Node A deletes a set while B adds a member. `make_up` gets the last op of B that A has, and the one that A lacks.
fn assert_unseen_member_stays(make_up: impl Fn(Dot, Dot) -> CausalContext) {
    let [mut a, mut b] = pair();
    let [.., held] = [b"x", b"y", b"z"].map(|member| add(&mut b, member));
    a.receive(&b);
    let future = add(&mut b, b"unseen");
    let replaces = Replaces::Seen(make_up(held, future));
    let delete = a.write(Write { replaces, ..Write::new(vec![(KEY.into(), Change::Delete)]) });
    assert!(delete.entries[0].delete_of(Set).is_some());
    exchange(&mut a, &mut b);
    for node in [a, b] {
        let members = node.elements(Set);
        assert_eq!(Vec::from_iter(members.iter().map(|member| &*member.name)), [b"unseen"]);
    }
}

fn through(dot: Dot) -> VersionVector {
    VersionVector::from_iter([dot])
}

#[test]
fn bulk_delete_spares_future_ops_in_the_vector_of_a_context() {
    assert_unseen_member_stays(|_, future| CausalContext::of_state(through(future)));
    assert_unseen_member_stays(|held, future| CausalContext {
        wait: through(held),
        seen: SeenOps { vector: through(future), dots: Vec::new() },
    });
}

#[test]
fn bulk_delete_spares_future_ops_among_the_dots_of_a_context() {
    assert_unseen_member_stays(|held, future| CausalContext {
        wait: through(future),
        seen: SeenOps { vector: through(held), dots: vec![future] },
    });
}

#[test]
fn delete_names_the_elements_only_of_a_small_collection() {
    for (members, named, bulk_deletes) in [(2, 2, 0), (3, 0, 1)] {
        let [mut node, _] = pair();
        for member in 0..members {
            add(&mut node, &[member]);
        }
        let entry = &node.run(|keys| keys.delete(KEY)).entries[0];
        assert_eq!((entry.elements.len(), entry.bulk_deletes.len()), (named, bulk_deletes));
        assert!(entry.changes_elements());
        assert!(node.records.elements.is_empty());
    }
}

#[test]
fn bound_of_an_encoded_entry_counts_the_ops_that_its_delete_has_seen() {
    let dots = (0..100).map(|node| Origin::new(NodeId(node), Incarnation(1)).dot(1 << 40));
    let seen = SeenOps { vector: dots.collect(), dots: Vec::new() };
    let bulk_deletes = vec![BulkDelete { kind: Set, seen, spared: None, is_total: true }];
    let entry = Entry { bulk_deletes, ..Entry::new(KEY.into(), None, Vec::new()) };
    assert!(minicbor::to_vec(&entry).unwrap().len() <= entry.max_encoded_bytes());
}
