//! The data that must stay when a node reaps expired values.

use causeway_protocol::causality::WallMs;
use causeway_protocol::replica::{Input, Replaces, RequestId, Write};
use causeway_protocol::types::CollectionType::{Hash, Set, SortedSet, Stream};
use causeway_protocol::types::{Change, Entry, ExpiryChange, Keyspace, Name, NewId, ReapHorizon, Score, StreamId, Ttl};

use super::node::{KEY, TestNode, exchange, pair};
use crate::builders::{at, options};

const SHORT: Ttl = Ttl::Millis(10);
/// A time at which the grace period of `SHORT` has ended, and resets are still kept.
const LATER: WallMs = WallMs(3_600_000);

/// Returns the entry that reaps the node's garbage, if it has any.
fn reaping(node: &TestNode) -> Option<Entry> {
    reaping_among(node, node.records.elements.keys().cloned().collect())
}

fn reaping_among(node: &TestNode, found: Vec<Name>) -> Option<Entry> {
    reaping_at(LATER, node, found)
}

/// Returns the entry that reaps garbage at the horizon `time`. It runs on a copy of the node without peers, because the horizon
/// of a node without peers is its own time.
fn reaping_at(time: WallMs, node: &TestNode, found: Vec<Name>) -> Option<Entry> {
    let mut copy = TestNode { now: at(time.0), ..TestNode::on(node.image(), options(2, 0), 0) };
    copy.feed(Input::Tick);
    let horizon = ReapHorizon { at: time, settled_position: u64::MAX, is_forced: false };
    assert_eq!(copy.replica.view().reap_horizon, Some(horizon));
    let write = Write::new(vec![(KEY.into(), Change::ReapExpired(found))]);
    copy.feed(Input::Write { request: RequestId(0), write });
    Some(copy.staged.first()?.op.entries[0].clone())
}

#[test]
fn reaping_of_a_collection_leaves_a_concurrent_string() {
    let [a, b] = &mut pair();
    let head = a.run(|keys| keys.put_element(KEY, Set, b"m", b"").and(keys.renew(KEY, SHORT))).dot;
    b.run(|keys| keys.set(KEY, b"v", ExpiryChange::UNLIMITED));
    exchange(a, b);
    assert_eq!(reaping(a).unwrap().replaces, [head]);
}

#[test]
fn expired_value_stays_while_it_hides_an_older_one() {
    let [a, b] = &mut pair();
    a.run(|keys| keys.put_element(KEY, Set, b"m", b""));
    b.run(|keys| keys.set(KEY, b"v", ExpiryChange::Set(SHORT)));
    exchange(a, b);
    assert_eq!(reaping(a), None);
}

#[test]
fn expired_string_stays_beneath_a_renewed_set_that_a_clearing_emptied() {
    let [a, b] = &mut pair();
    for member in [b"x", b"y", b"z"] {
        a.run(|keys| keys.put_element(KEY, Set, member, b""));
    }
    b.receive(a);
    a.run_with_clearing(|keys| keys.set(KEY, b"older", ExpiryChange::UNLIMITED));
    let newer = Change::Set("newer".into(), ExpiryChange::Set(SHORT));
    let replaces = Replaces::Seen(Default::default());
    let newer = a.write(Write { replaces, ..Write::new(vec![(KEY.into(), newer)]) }).dot;
    b.run(|keys| keys.renew(KEY, SHORT));
    exchange(a, b);
    assert!(!reaping(a).unwrap().replaces.contains(&newer));
}

#[test]
fn expired_string_goes_only_if_it_is_older_than_the_one_that_stays() {
    for (older, newer, goes) in [(SHORT, Ttl::Unlimited, true), (Ttl::Unlimited, SHORT, false)] {
        let [a, b] = &mut pair();
        a.run(|keys| keys.set(KEY, b"older", ExpiryChange::Set(older)));
        b.run(|keys| keys.set(KEY, b"newer", ExpiryChange::Set(newer)));
        exchange(a, b);
        assert_eq!(reaping(a).is_some(), goes);
    }
}

#[test]
fn reaping_of_a_string_carries_its_recent_reset_on() {
    let [a, b] = &mut pair();
    let shard = a.run(|keys| keys.add(KEY, None, 1)).dot;
    b.receive(a);
    b.run(|keys| keys.set(KEY, b"v", ExpiryChange::Set(SHORT)));
    let tombstone = reaping(b).unwrap().meta.unwrap();
    assert_eq!(Vec::from_iter(tombstone.resets.iter().map(|reset| reset.shard)), [shard]);
    assert_eq!(tombstone.written, LATER);
}

#[test]
fn reaping_of_a_hash_leaves_the_recent_tombstones_of_its_fields() {
    let [a, b] = &mut pair();
    a.run(|keys| keys.add_to_field(KEY, b"removed", 1).and(keys.add_to_field(KEY, b"expired", 1)));
    b.receive(a);
    b.run(|keys| keys.remove_element(KEY, Hash, b"removed").and(keys.renew(KEY, SHORT)));
    let names = reaping(b).unwrap().elements.into_iter().map(|element| element.name);
    assert_eq!(Vec::from_iter(names), [Name::new(Hash, b"expired")]);
}

#[test]
fn head_of_an_earlier_life_stays_while_the_search_finds_its_scores() {
    let [a, b] = &mut pair();
    let add =
        |keys: &mut Keyspace<'_>| keys.put_score(KEY, b"x", Score::ZERO).and(keys.put_score(KEY, b"y", Score::ZERO));
    let head = a.run(|keys| add(keys).and(keys.renew(KEY, SHORT))).dot;
    b.after(1_000);
    b.run(add);
    exchange(a, b);
    let first = reaping_among(a, vec![Name::new(SortedSet, b"x")]).unwrap();
    assert!(first.elements.len() == 1 && first.replaces.is_empty());
    assert_eq!(reaping_among(a, Vec::new()).unwrap().replaces, [head]);
}

#[test]
fn notes_of_a_stream_stay_for_an_entry_that_the_search_missed() {
    let [a, _] = &mut pair();
    let add = |keys: &mut Keyspace<'_>, ms| {
        keys.add_entry(KEY, NewId::Exact(StreamId { ms, sequence: 0 }), [&b"f"[..], b"v"].into_iter())
    };
    let takes_note = |entry: Option<Entry>| entry.unwrap().elements.iter().any(|element| element.name.is_note());
    a.run(|keys| add(keys, 1).and(add(keys, 2)).and(keys.renew(KEY, SHORT)));
    let found = Vec::from_iter(a.records.elements.keys().cloned());
    a.run(|keys| add(keys, 3).and(keys.remove_element(KEY, Stream, found[0].short().unwrap())));
    assert!(!takes_note(reaping_among(a, found)));
    assert!(takes_note(reaping(a)));
}

#[test]
fn reaping_is_marked_if_it_takes_only_tombstones() {
    const NEXT_MONTH: WallMs = WallMs(30 * 86_400_000);
    for (ttl, is_marked) in [(Ttl::Unlimited, true), (SHORT, false)] {
        let [a, b] = &mut pair();
        a.run(|keys| keys.add_to_field(KEY, b"removed", 1).and(keys.add_to_field(KEY, b"other", 1)));
        b.receive(a);
        b.run(|keys| keys.remove_element(KEY, Hash, b"removed").and(keys.renew(KEY, ttl)));
        let entry = reaping_at(NEXT_MONTH, b, b.records.elements.keys().cloned().collect()).unwrap();
        assert_eq!(entry.removes_only_tombstones(), is_marked);
    }
}
