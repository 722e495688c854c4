//! The order of the fields of a hash across an upgrade.

use causeway_protocol::types::CollectionType::Hash;
use causeway_protocol::types::MinProtocol;

use super::node::{KEY, TestNode, pair};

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
