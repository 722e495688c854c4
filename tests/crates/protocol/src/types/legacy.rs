//! The forms of earlier releases, and the order of the fields of a hash across an upgrade.

use std::sync::Arc;

use causeway_protocol::causality::{Hlc, NodeId};
use causeway_protocol::replica::{Input, Op, RequestId, Write};
use causeway_protocol::types::CollectionType::{Hash, Set};
use causeway_protocol::types::{
    Change, ElementEntry, Entry, ExpiryChange, Keyspace, KeyspaceError, LegacyValue, Map, Meta, Value,
};

use super::node::{KEY, TestNode, exchange, pair};
use crate::builders::{peer_state, push};

/// Returns a counter of release 0.2.0.
pub(super) fn old_shard(total: i128) -> Value {
    LegacyValue::CounterShard(total.into()).into()
}

/// Returns a hash of release 0.2.0.
pub(super) fn old_map(fields: &[(&[u8], &[u8])]) -> Value {
    let mut map = Map::default();
    for (name, value) in fields {
        map.set(name, Some(value), Hlc(1));
    }
    LegacyValue::Map(map.into()).into()
}

impl TestNode {
    /// Writes a value as it is.
    pub(super) fn store(&mut self, value: Value) {
        self.write(Write::new(vec![(KEY.into(), Change::Set(value, ExpiryChange::UNLIMITED))]));
    }

    /// Runs commands as an earlier release did: `rewrite` gives the entry an old form. The node then starts again with that op.
    fn run_in_old_form<T>(
        &mut self,
        commands: impl FnOnce(&mut Keyspace<'_>) -> Result<T, KeyspaceError>,
        rewrite: impl FnOnce(&mut Entry),
    ) {
        let before = self.image();
        let mut op = Op::clone(&self.run(commands));
        rewrite(&mut op.entries[0]);
        self.replace_disk(before);
        self.restart();
        self.process(Input::Push {
            request: RequestId(0),
            push: push(peer_state(NodeId(1), 1, 1, &[]), vec![op.into()]),
        });
    }

    /// Runs commands that delete a large collection, as release 0.3.0 did.
    pub(super) fn run_with_clearing<T>(
        &mut self,
        commands: impl FnOnce(&mut Keyspace<'_>) -> Result<T, KeyspaceError>,
    ) {
        let now = self.now.wall;
        self.run_in_old_form(commands, |entry| {
            let kind = entry.bulk_deletes.pop().expect("the collection is large").kind;
            let name = LegacyValue::clearing_address(kind, now, Hlc::at(now));
            let meta = Some(Arc::new(Meta { written: now, ..Meta::default() }));
            let value = Some(LegacyValue::Clearing.into());
            entry.elements.push(ElementEntry { name, value, replaces: Vec::new(), meta: meta.clone(), cause: None });
            if entry.value.is_none() {
                entry.value = Some(Value::Tombstone);
                entry.meta = meta;
            }
        });
    }
}

fn node_with_old_map() -> TestNode {
    let [mut node, _] = pair();
    node.store(old_map(&[(b"x", b"v"), (b"y", b"v"), (b"z", b"v")]));
    node
}

/// Returns a node whose hash has the fields `x`, `y` and `z` as release 0.3.0 wrote them: without ordinals.
fn node_with_unnumbered_fields() -> TestNode {
    let [mut node, _] = pair();
    node.run_in_old_form(
        |keys| put_fields(keys, "zxy"),
        |entry| {
            let metas = entry.elements.iter_mut().map(|field| &mut field.meta).chain([&mut entry.meta]);
            metas.flatten().for_each(|meta| Arc::make_mut(meta).ordinal = 0);
        },
    );
    node
}

#[test]
fn hashes_identify_an_old_map_by_its_msgpack() {
    let key = node_with_old_map().records.of(KEY);
    assert_eq!(*key.latest().unwrap().value.bytes(), *b"\x83\xa1x\xa1v\xa1y\xa1v\xa1z\xa1v");
}

#[test]
fn delete_of_a_few_old_fields_does_not_count_the_others() {
    let mut node = node_with_old_map();
    node.run(|keys| keys.remove_element(KEY, Hash, b"x"));
    node.run(|keys| keys.remove_element(KEY, Hash, b"y"));
    assert_eq!(node.records.walked.get(), 0);
}

#[test]
fn clearing_hides_the_earlier_members_of_a_set_that_lives_on() {
    let [a, b] = &mut pair();
    for member in [b"x", b"y", b"z"] {
        a.run(|keys| keys.put_element(KEY, Set, member, b""));
    }
    b.receive(a);
    a.run_with_clearing(|keys| keys.delete(KEY));
    b.run(|keys| keys.put_element(KEY, Set, b"later", b""));
    exchange(a, b);
    assert_eq!(Vec::from_iter(a.elements(Set).iter().map(|member| &*member.name)), [b"later"]);
}

/// Writes a field for each letter.
fn put_fields(keys: &mut Keyspace<'_>, names: &str) -> Result<(), KeyspaceError> {
    names.bytes().try_for_each(|name| keys.put_element(KEY, Hash, &[name], b"v").map(drop))
}

fn names(node: &TestNode) -> String {
    node.keys().elements_in_redis_order(KEY, Hash).unwrap().map(|field| char::from(field.unwrap().name[0])).collect()
}

#[test]
fn fields_of_earlier_releases_stay_first_and_by_name() {
    for mut node in [node_with_old_map(), node_with_unnumbered_fields()] {
        assert_eq!(names(&node), "xyz");
        node.run(|keys| put_fields(keys, "cxb"));
        node.run(|keys| keys.remove_element(KEY, Hash, b"y"));
        node.run(|keys| put_fields(keys, "ya"));
        assert_eq!(names(&node), "xzcbya");
    }
}
