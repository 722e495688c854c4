//! The keyspace notifications that follow from an op.

use causeway_protocol::types::CollectionType::{Hash, List, Set, SortedSet};
use causeway_protocol::types::{End, EventFlags, ExpiryChange, KeyTransition, Keyspace, KeyspaceError, Score, Ttl};

use super::node::{KEY, TestNode, pair};

/// Runs commands as one op, and returns the names of its events.
fn events<T>(
    node: &mut TestNode,
    commands: impl FnOnce(&mut Keyspace<'_>) -> Result<T, KeyspaceError>,
) -> Vec<&'static str> {
    let old = node.records.clone();
    let op = node.run(commands);
    let new = &node.records;
    let old_end = Some(old.of(KEY).last_end(KEY, &old).unwrap()).filter(|end| *end > node.now.wall);
    let after = new.of(KEY).shown_before(new.of(KEY).last_end(KEY, new).unwrap(), KEY, new).unwrap();
    let transition = KeyTransition {
        dot: op.dot,
        hlc: op.hlc,
        entry: &op.entries[0],
        old_end,
        after,
        is_ended: false,
        keeps_scores: false,
    };
    let events = transition.events(|end| old.of(KEY).shown_before(end, KEY, &old)).unwrap();
    events.iter().map(|event| event.name).collect()
}

#[test]
fn strings_and_counters_have_the_events_of_redis() {
    let [node, _] = &mut pair();
    assert_eq!(events(node, |keys| keys.add(KEY, None, 1)), ["new", "incrby"]);
    assert_eq!(events(node, |keys| keys.renew(KEY, Ttl::Millis(50))), ["expire"]);
    assert_eq!(events(node, |keys| keys.renew(KEY, Ttl::Unlimited)), ["persist"]);
    assert_eq!(events(node, |keys| keys.set(KEY, b"a", ExpiryChange::Set(Ttl::Millis(50)))), ["set", "expire"]);
    assert_eq!(events(node, |keys| keys.set(KEY, b"b", ExpiryChange::UNLIMITED)), ["set"]);
    assert_eq!(events(node, |keys| keys.delete(KEY)), ["del"]);
    assert_eq!(events(node, |keys| keys.raise_float(KEY, None, b"0.5")), ["new", "incrbyfloat"]);
}

#[test]
fn heartbeat_stays_a_touch_and_has_the_events_of_a_write() {
    let [node, _] = &mut pair();
    let heartbeat = |keys: &mut Keyspace<'_>| keys.set(KEY, b"up", ExpiryChange::Set(Ttl::Millis(50)));
    node.run(heartbeat);
    assert_eq!(events(node, heartbeat), ["set", "expire"]);
    assert!(node.log[1].entries[0].is_touch());
}

#[test]
fn hashes_have_the_events_of_redis() {
    let [node, _] = &mut pair();
    assert_eq!(events(node, |keys| keys.put_element(KEY, Hash, b"f", b"1")), ["new", "hset"]);
    assert_eq!(events(node, |keys| keys.put_element(KEY, Hash, b"f", b"2")), ["hset"]);
    assert_eq!(events(node, |keys| keys.add_to_field(KEY, b"g", 1)), ["hincrby"]);
    assert_eq!(events(node, |keys| keys.raise_float_field(KEY, b"g", b"1.5")), ["hincrbyfloat"]);
    assert_eq!(events(node, |keys| keys.remove_element(KEY, Hash, b"f")), ["hdel"]);
}

#[test]
fn member_that_is_added_again_has_no_event() {
    let [node, _] = &mut pair();
    assert_eq!(events(node, |keys| keys.put_element(KEY, Set, b"m", b"")), ["new", "sadd"]);
    assert!(events(node, |keys| keys.put_element(KEY, Set, b"m", b"")).is_empty());
}

#[test]
fn events_of_pushes_and_pops_name_their_end() {
    let [list, scores] = &mut pair();
    assert_eq!(events(list, |keys| keys.push(KEY, End::First, b"v")), ["new", "lpush"]);
    assert_eq!(events(list, |keys| (0..2).try_for_each(|_| keys.push(KEY, End::Last, b"v"))), ["rpush"]);
    assert_eq!(events(list, |keys| keys.pop(KEY, List, End::First)), ["lpop"]);
    assert_eq!(events(list, |keys| keys.pop(KEY, List, End::Last)), ["rpop"]);
    for member in [b"a", b"b", b"c"] {
        scores.run(|keys| keys.put_score(KEY, member, Score::ZERO));
    }
    assert_eq!(events(scores, |keys| keys.pop(KEY, SortedSet, End::First)), ["zpopmin"]);
    assert_eq!(events(scores, |keys| keys.pop(KEY, SortedSet, End::Last)), ["zpopmax"]);
}

#[test]
fn flag_that_is_named_twice_stays_on() {
    assert_eq!(EventFlags::parse(b"KKAg").unwrap().to_string(), "AK");
    assert_eq!(EventFlags::parse(b"K?"), None);
}
