//! The forms of earlier releases, and the order of the fields of a hash across an upgrade.

use causeway_protocol::types::CollectionType::{Hash, Set};
use causeway_protocol::types::MinProtocol;

use super::node::{KEY, TestNode, exchange, pair};

/// Returns an upgraded node that has a hash of release 0.2.0.
fn node_with_old_map() -> TestNode {
    let [mut node, _] = pair();
    node.replica.set_writable(MinProtocol::V3);
    for field in [b"x", b"y", b"z"] {
        node.run(|keys| keys.put_element(KEY, Hash, field, b"v"));
    }
    node.replica.set_writable(MinProtocol::V5);
    node
}

#[test]
fn hashes_identify_an_old_map_by_its_msgpack() {
    let key = node_with_old_map().records.of(KEY);
    assert_eq!(*key.latest().unwrap().value.bytes(), *b"\x83\xa1x\xa1v\xa1y\xa1v\xa1z\xa1v");
}

#[test]
fn removal_of_a_few_old_fields_does_not_count_the_others() {
    let mut node = node_with_old_map();
    node.run(|keys| keys.remove_element(KEY, Hash, b"x"));
    node.run(|keys| keys.remove_element(KEY, Hash, b"y"));
    assert_eq!(node.records.walked.get(), 0);
}

#[test]
fn clearing_hides_the_earlier_members_of_a_set_that_lives_on() {
    let [a, b] = &mut pair();
    a.replica.set_writable(MinProtocol::V4);
    for member in [b"x", b"y", b"z"] {
        a.run(|keys| keys.put_element(KEY, Set, member, b""));
    }
    b.receive(a);
    a.run(|keys| keys.delete(KEY));
    b.run(|keys| keys.put_element(KEY, Set, b"later", b""));
    exchange(a, b);
    assert_eq!(Vec::from_iter(a.elements(Set).iter().map(|member| &*member.name)), [b"later"]);
}

/// Writes a field for each letter. Returns the protocol that the op needs.
fn write(node: &mut TestNode, names: &str) -> MinProtocol {
    node.run(|keys| names.bytes().try_for_each(|name| keys.put_element(KEY, Hash, &[name], b"v").map(drop)))
        .min_protocol()
}

fn names(node: &TestNode) -> String {
    node.keys().elements_in_redis_order(KEY, Hash).unwrap().map(|field| char::from(field.unwrap().name[0])).collect()
}

#[test]
fn fields_of_older_protocols_stay_first_and_by_name() {
    for older in [MinProtocol::V3, MinProtocol::V4] {
        let [node, _] = &mut pair();
        node.replica.set_writable(older);
        assert_eq!(write(node, "zxy"), older);
        assert_eq!(names(node), "xyz");
        node.replica.set_writable(MinProtocol::V5);
        assert_eq!(write(node, "cxb"), MinProtocol::V5);
        node.run(|keys| keys.remove_element(KEY, Hash, b"y"));
        write(node, "ya");
        assert_eq!(names(node), "xzcbya");
    }
}
