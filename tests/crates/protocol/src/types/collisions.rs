//! Two nodes concurrently write two long names with the same address. No name may show what was written under the other.

use causeway_protocol::types::CollectionType::{self, Hash, SortedSet};
use causeway_protocol::types::{Name, Score, whole_number};

use self::NameCommand::{Increment, Put, Remove};
use super::node::{KEY, TestNode, exchange, pair};

/// XXH3 ignores the product of a word's halves if the low half equals a public constant. Two such words of one lane can
/// swap their high halves.
fn colliding_names() -> [Vec<u8>; 2] {
    let names = [(b'a', b'b'), (b'b', b'a')].map(|(one, other)| {
        let mut name = vec![b'n'; 512];
        name[256..261].copy_from_slice(&[0xcb, 0x79, 0xe6, 0x4e, one]);
        name[320..325].copy_from_slice(&[0x82, 0x5a, 0xd0, 0x7d, other]);
        name
    });
    assert_eq!(Name::new(Hash, &names[0]), Name::new(Hash, &names[1]));
    names
}

#[derive(Clone, Copy, Debug)]
enum NameCommand {
    Put(i64),
    Increment(i64),
    Remove,
}

fn number(kind: CollectionType, bytes: &[u8]) -> i64 {
    if kind == Hash { whole_number(bytes).unwrap() } else { Score::from_bytes(bytes).unwrap().get() as i64 }
}

fn look_up(node: &TestNode, kind: CollectionType, name: &[u8]) -> Option<i64> {
    Some(number(kind, &node.keys().element(KEY, kind, name).unwrap()?))
}

fn run(node: &mut TestNode, kind: CollectionType, name: &[u8], command: NameCommand) {
    let old = look_up(node, kind, name).unwrap_or(0);
    let score = |number| Score::new(number as f64).unwrap();
    node.run(|keys| match (command, kind) {
        (Put(value), Hash) => keys.put_element(KEY, Hash, name, value.to_string().as_bytes()).map(drop),
        (Put(value), _) => keys.put_score(KEY, name, score(value)).map(drop),
        (Increment(amount), Hash) => keys.add_to_field(KEY, name, amount.into()),
        (Increment(amount), _) => keys.raise_score(KEY, name, score(old + amount)),
        (Remove, _) => keys.remove_element(KEY, kind, name).map(drop),
    });
}

/// Exchanges all ops, and asserts that lookups and listings show these values for the two names.
#[track_caller]
fn assert_converges([a, b]: &mut [TestNode; 2], kind: CollectionType, expected: [Option<i64>; 2]) {
    exchange(a, b);
    for node in [a, b] {
        let listed = node.elements(kind);
        for (name, expected) in colliding_names().iter().zip(expected) {
            assert_eq!(look_up(node, kind, name), expected, "lookup in a {kind:?}");
            let element = listed.iter().find(|element| *element.name == **name);
            assert_eq!(element.map(|element| number(kind, &element.value)), expected, "listing of a {kind:?}");
        }
        assert_eq!(node.keys().len(KEY, kind), Ok(listed.len() as u64));
    }
}

/// Returns nodes that have concurrently given 1 to the first name and 100 to the second, in all ways.
fn conflicts() -> Vec<(CollectionType, [TestNode; 2])> {
    let [first, second] = colliding_names();
    let mut conflicts = Vec::new();
    for kind in [Hash, SortedSet] {
        for older in [Put(1), Increment(1)] {
            for newer in [Put(100), Increment(100)] {
                let [mut a, mut b] = pair();
                run(&mut a, kind, b"short", Put(0));
                b.receive(&a);
                run(&mut a, kind, &first, older);
                run(&mut b, kind, &second, newer);
                conflicts.push((kind, [a, b]));
            }
        }
    }
    conflicts
}

#[test]
fn newer_name_shows_only_its_own_value() {
    for (kind, mut nodes) in conflicts() {
        assert_converges(&mut nodes, kind, [None, Some(100)]);
    }
}

#[test]
fn increment_does_not_continue_the_shard_of_the_other_name() {
    let [_, second] = colliding_names();
    for (kind, mut nodes) in conflicts() {
        assert_converges(&mut nodes, kind, [None, Some(100)]);
        run(&mut nodes[0], kind, &second, Increment(200));
        run(&mut nodes[1], kind, &second, Increment(400));
        assert_converges(&mut nodes, kind, [None, Some(700)]);
    }
}

#[test]
fn name_that_becomes_the_newer_one_shows_only_its_own_value() {
    let [first, _] = colliding_names();
    for (kind, [mut a, mut b]) in conflicts() {
        b.receive(&a);
        a.now = b.now;
        a.after(1);
        run(&mut a, kind, &first, Increment(2));
        assert_converges(&mut [a, b], kind, [Some(3), None]);
    }
}

#[test]
fn delete_that_saw_one_name_leaves_the_other_whole() {
    let [_, second] = colliding_names();
    for (kind, [mut a, mut b]) in conflicts() {
        a.receive(&b);
        run(&mut b, kind, &second, Remove);
        assert_converges(&mut [a, b], kind, [Some(1), None]);
    }
}

#[test]
fn increment_replaces_the_hidden_value_of_the_other_name() {
    let [_, second] = colliding_names();
    for (kind, [a, mut b]) in conflicts() {
        b.receive(&a);
        run(&mut b, kind, &second, Increment(200));
        let hidden = a.log.last().unwrap().dot;
        assert_eq!(b.records.elements[&Name::new(kind, &second)].get(hidden), None);
    }
}
