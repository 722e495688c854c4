//! The limits of transactions, and what their commands read.

use std::ops::Bound;

use causeway_protocol::types::CollectionType::{Hash, List, Set, SortedSet};
use causeway_protocol::types::{
    End, ExpiryChange, Keyspace, KeyspaceError, KeyspaceLimits, Limit, Number, Score, ShownValue, Span, Ttl, Value,
};

use super::node::{KEY, LIMITS, pair};

/// Asserts that a command needs an op of exactly so many bytes. The key has a hash with the field `name` and its `value`.
#[track_caller]
fn assert_needs<T>(bytes: usize, command: impl Fn(&mut Keyspace<'_>) -> Result<T, KeyspaceError>) {
    let [mut node, _] = pair();
    node.run(|keys| keys.put_element(KEY, Hash, b"name", b"value"));
    let keys = |op_bytes| Keyspace::new(&node.records, KeyspaceLimits { op_bytes, ..LIMITS }, node.now.wall);
    assert_eq!(command(&mut keys(bytes)).err(), None);
    assert_eq!(command(&mut keys(bytes - 1)).err(), Some(KeyspaceError::OverLimit(Limit::OpBytes, bytes - 1)));
}

#[test]
fn op_counts_keys_names_values_and_64_bytes_for_each_element() {
    assert_needs(KEY.len() + 5, |keys| keys.set(KEY, b"value", ExpiryChange::UNLIMITED));
    assert_needs(KEY.len() + 64 + 4 + 5, |keys| keys.put_element(KEY, Hash, b"name", b"other"));
    assert_needs(64 + 4 + 5, |keys| keys.elements_to_write(KEY, Hash));
}

#[test]
fn keyspace_is_full_at_its_limit_of_keys() {
    let [node, _] = pair();
    let mut keys = node.keys();
    for key in 0..LIMITS.op_keys {
        assert!(!keys.is_full());
        keys.delete_stored(&key.to_string()).unwrap();
    }
    assert!(keys.is_full());
    assert_eq!(keys.delete_stored(KEY), Err(KeyspaceError::OverLimit(Limit::OpKeys, LIMITS.op_keys)));
}

#[test]
fn keyspace_is_full_after_deleting_a_large_collection() {
    let [mut node, _] = pair();
    node.run(|keys| {
        (0..4_096_u16).try_for_each(|member| keys.put_element(KEY, Set, &member.to_be_bytes(), b"").map(drop))
    });
    let mut keys = node.keys();
    keys.delete(KEY).unwrap();
    assert!(keys.is_full());
}

#[test]
fn pops_of_one_op_do_not_walk_over_each_other() {
    const POPS: usize = 40;
    let [mut node, _] = pair();
    node.run(|keys| (0..POPS).try_for_each(|_| keys.push(KEY, End::Last, b"v")));
    let mut keys = node.keys();
    for _ in 0..POPS {
        keys.pop(KEY, List, End::First).unwrap();
    }
    assert!(node.records.walked.get() <= 2 * POPS);
}

#[test]
fn span_of_scores_has_only_its_included_bounds() {
    let [mut node, _] = pair();
    node.run(|keys| keys.put_score(KEY, b"m", Score::ZERO));
    let keys = node.keys();
    let count = |min, max| keys.span(KEY, &Span::of_scores(min, max), End::First).unwrap().count();
    assert_eq!(count(Bound::Included(Score::ZERO), Bound::Included(Score::ZERO)), 1);
    assert_eq!(count(Bound::Excluded(Score::ZERO), Bound::Unbounded), 0);
    assert_eq!(count(Bound::Unbounded, Bound::Excluded(Score::ZERO)), 0);
}

#[test]
fn length_after_concurrent_writes_reads_no_element() {
    let [a, b] = &mut pair();
    a.run(|keys| keys.put_element(KEY, Set, b"x", b""));
    b.run(|keys| keys.put_element(KEY, Set, b"y", b""));
    a.receive(b);
    assert_eq!(a.keys().len(KEY, Set), Ok(2));
    assert_eq!(a.records.walked.get(), 0);
}

#[test]
fn writing_the_shown_string_again_is_a_touch_only_without_a_conflict() {
    let [a, b] = &mut pair();
    let write = |keys: &mut Keyspace<'_>| keys.set(KEY, b"newer", ExpiryChange::Set(Ttl::Millis(50)));
    a.run(|keys| keys.set(KEY, b"older", ExpiryChange::UNLIMITED));
    b.run(write);
    b.receive(a);
    assert_eq!(b.run(write).entries[0].replaces.len(), 2);
    assert!(b.run(write).entries[0].is_touch());
}

#[test]
fn writing_a_large_string_again_is_a_touch() {
    let [mut node, _] = pair();
    for (byte, is_touch) in [(b'a', false), (b'a', true), (b'b', false)] {
        let op = node.run(|keys| keys.set(KEY, &[byte; Value::LARGE_BYTES], ExpiryChange::Set(Ttl::Millis(50))));
        assert_eq!(op.entries[0].is_touch(), is_touch);
    }
}

#[test]
fn limit_of_an_encoded_collection_counts_only_its_items() {
    let [mut node, _] = pair();
    node.run(|keys| (0..2).try_for_each(|_| keys.push(KEY, End::Last, b"")));
    let list = node.keys().get(KEY).unwrap().unwrap();
    let encode = |max_bytes| list.collection().unwrap().to_msgpack(KEY, &node.records, max_bytes).unwrap();
    assert_eq!(encode(2).unwrap(), b"\x92\xa0\xa0");
    assert_eq!(encode(1), None);
}

#[test]
fn whole_increment_makes_a_float_without_fraction_a_counter_again() {
    let [mut node, _] = pair();
    node.run(|keys| keys.raise_float(KEY, None, b"2"));
    node.run(|keys| keys.add(KEY, keys.get(KEY)?, 1));
    assert_eq!(node.keys().get(KEY).unwrap().unwrap().value, ShownValue::Counter(3));
    assert_eq!(node.records.of(KEY).sum(node.now.wall), Some(Number::Whole(3)));
}

#[test]
fn score_index_has_one_sibling_for_all_shards() {
    let [a, b] = &mut pair();
    let score = |number| Score::new(number).unwrap();
    a.run(|keys| keys.raise_score(KEY, b"m", score(1.0)));
    b.receive(a);
    b.run(|keys| keys.raise_score(KEY, b"m", score(3.0)));
    let sizes = b.records.elements.iter().map(|(name, record)| (name.is_by_score(), record.len()));
    assert_eq!(Vec::from_iter(sizes), [(false, 2), (true, 1)]);
    assert_eq!(b.elements(SortedSet)[0].score(), score(3.0));
}
