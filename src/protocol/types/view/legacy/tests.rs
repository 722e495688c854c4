//! Old maps and old counter shards, alone and as siblings.

#![allow(clippy::unwrap_used)]

use proptest::collection::vec;
use proptest::prelude::*;

use crate::causality::{Dot, Hlc, Incarnation, NodeId, Origin, WallMs};
use crate::types::{Expiry, LegacyValue, Map, ShownValue, Sibling, Siblings, Ttl, Value};

/// The time to live that release 0.2.0 gave a map without fields.
const MARK_TTL_MS: u64 = 24 * 60 * 60 * 1_000;
const DAY: Ttl = Ttl::Millis(MARK_TTL_MS);
const MUCH_LATER: WallMs = WallMs(100 * MARK_TTL_MS);

/// Each write is a name, a value or a delete, and its millisecond.
fn map(writes: &[(&str, Option<&str>, u64)]) -> Map {
    let mut map = Map::default();
    for (name, value, ms) in writes {
        map.set(name.as_bytes(), value.map(str::as_bytes), Hlc::at(WallMs(*ms)));
    }
    map
}

fn any_map() -> impl Strategy<Value = Map> {
    let word = || proptest::sample::select(&["", "a", "bb"][..]);
    vec((word(), proptest::option::of(word()), 1_u64..4), 0..6).prop_map(|writes| map(&writes))
}

fn merged(one: &Map, other: &Map) -> Map {
    let mut merged = one.clone();
    merged.merge(other);
    merged
}

/// Returns a sibling that was written at time 0. A higher node's is newer.
fn sibling(node: u32, value: Value, ttl: Ttl) -> Sibling {
    let dot = Origin { node: NodeId(node), incarnation: Incarnation(1) }.dot(1);
    let hlc = Hlc(u64::from(node) + 1);
    Sibling { expiry: Expiry::new(hlc, WallMs(0), ttl), ..Sibling::new(dot, hlc, node.into(), value) }
}

fn map_sibling(node: u32, writes: &[(&str, Option<&str>, u64)], ttl: Ttl) -> Sibling {
    sibling(node, Value::Legacy(LegacyValue::Map(map(writes).into())), ttl)
}

fn shown(siblings: &Siblings, now: WallMs) -> Vec<Vec<u8>> {
    let bytes = |sibling: &Sibling<ShownValue>| match &sibling.value {
        ShownValue::Collection(hash) => {
            hash.to_msgpack("key", &std::collections::BTreeMap::new(), 100).unwrap().unwrap()
        }
        other => other.bytes().into_owned(),
    };
    siblings.show(now).iter().map(bytes).collect()
}

fn removable(siblings: &Siblings, horizon: WallMs) -> Vec<Dot> {
    super::old_keys::removable(siblings).unwrap().filter(|(_, at)| *at <= horizon).map(|(it, _)| it.dot).collect()
}

proptest! {
    #[test]
    fn merging_is_commutative_associative_and_idempotent(a in any_map(), b in any_map(), c in any_map()) {
        prop_assert_eq!(merged(&a, &b), merged(&b, &a));
        prop_assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
        prop_assert_eq!(merged(&merged(&a, &b), &b), merged(&a, &b));
        prop_assert_eq!(a.len(), a.stored().filter(|(_, field)| field.value.is_some()).count());
    }

    #[test]
    fn causal_write_wins_despite_a_slow_clock(old in any_map(), deletes: bool) {
        let mut new = old.clone();
        new.set(b"a", (!deletes).then_some(b""), Hlc(1));
        prop_assert_eq!(merged(&old, &new), new);
    }

    #[test]
    fn the_order_of_arrival_does_not_matter(maps in vec((any_map(), 1_u64..4), 1..4), now in 0_u64..4) {
        let [one, other] = [0, u64::MAX].map(|flip| {
            let arrived = |((map, ttl), node): (&(Map, u64), u32)| Sibling {
                arrival: u64::from(node) ^ flip,
                ..sibling(node, Value::Legacy(LegacyValue::Map(map.clone().into())), Ttl::Millis(*ttl))
            };
            let siblings = Siblings::new(maps.iter().zip(0..).map(arrived).collect());
            (siblings.summary(), siblings.show(WallMs(now)).newest().map(|it| Sibling { arrival: 0, ..it.clone() }))
        });
        prop_assert_eq!(one, other);
    }
}

#[test]
fn the_newer_stamp_wins_and_then_the_greater_bytes() {
    let ascending = [(Some("z"), 1), (None, 2), (Some("a"), 2), (Some("b"), 2)].map(|(it, ms)| map(&[("f", it, ms)]));
    for pair in ascending.windows(2) {
        assert_eq!(merged(&pair[0], &pair[1]), pair[1]);
    }
}

#[test]
fn a_map_of_only_marks_is_absent_and_is_removed() {
    let marks = map_sibling(1, &[("a", None, 2)], DAY);
    assert!(Siblings::new(vec![marks.clone()]).show(WallMs(3)).is_empty());
    let siblings = Siblings::new(vec![sibling(0, "text".into(), Ttl::Unlimited), marks.clone()]);
    assert_eq!(shown(&siblings, WallMs(3)), [b"text"]);
    assert_eq!(siblings.summary().reap_time.unwrap().at, WallMs(2 * MARK_TTL_MS));
    assert_eq!(removable(&siblings, MUCH_LATER), [marks.dot]);
}

#[test]
fn marks_last_as_long_as_sibling_maps() {
    let beside = |ttl| {
        let fields = map_sibling(0, &[("a", Some("1"), 1), ("b", Some("2"), 1)], ttl);
        Siblings::new(vec![fields, map_sibling(1, &[("a", None, 2)], DAY)])
    };
    let unlimited = beside(Ttl::Unlimited);
    assert_eq!(shown(&unlimited, MUCH_LATER), [b"\x81\xa1b\xa12"]);
    assert_eq!((unlimited.summary().reap_time, unlimited.show(WallMs(3)).newest().unwrap().expiry.end()), (None, None));
    assert_eq!(removable(&unlimited, MUCH_LATER), []);

    let limited = beside(Ttl::Millis(3 * MARK_TTL_MS));
    let due = limited.summary().reap_time.unwrap().at;
    assert_eq!(removable(&limited, WallMs(due.0 - 1)), []);
    assert_eq!(removable(&limited, due).len(), 2);
}

fn shard_sibling(node: u32, total: i128, ttl: Ttl) -> Sibling {
    sibling(node, Value::Legacy(LegacyValue::CounterShard(total.into())), ttl)
}

#[test]
fn expired_shard_is_left_out_of_the_sum() {
    let siblings = Siblings::new(vec![shard_sibling(0, 3, Ttl::Millis(10)), shard_sibling(1, 4, DAY)]);
    assert_eq!(shown(&siblings, WallMs(9)), [b"7"]);
    assert_eq!(shown(&siblings, WallMs(10)), [b"4"]);
}

#[test]
fn shard_without_an_expiry_ends_and_goes_with_the_other_shards() {
    let without_expiry = Sibling { expiry: Expiry::UNSET, ..shard_sibling(1, 4, DAY) };
    let siblings = Siblings::new(vec![shard_sibling(0, 3, Ttl::Millis(10)), without_expiry]);
    assert_eq!(shown(&siblings, WallMs(9)), [b"7"]);
    assert!(siblings.show(WallMs(10)).is_empty());
    assert_eq!(removable(&siblings, MUCH_LATER).len(), 2);
}

#[test]
fn all_maps_of_a_key_are_one_value() {
    let siblings = Siblings::new(vec![
        map_sibling(0, &[("a", Some("1"), 1)], DAY),
        sibling(1, "text".into(), DAY),
        sibling(2, Value::Legacy(LegacyValue::CounterShard(Box::new(3))), DAY),
        sibling(3, Value::Legacy(LegacyValue::CounterShard(Box::new(4))), DAY),
        map_sibling(4, &[("b", Some("2"), 1)], DAY),
    ]);
    assert_eq!((siblings.value_count(), siblings.summary().values), (3, 3));
    assert_eq!(shown(&siblings, WallMs(2)), [&b"text"[..], b"7", b"\x82\xa1a\xa11\xa1b\xa12"]);
}

#[test]
fn old_map_that_is_the_only_head_goes_after_its_elements() {
    let key = Siblings::from(map_sibling(0, &[("x", Some("v"), 1)], Ttl::Unlimited));
    for has_elements in [true, false] {
        assert_eq!(
            super::forms::is_garbage(&key, key.latest().unwrap(), WallMs::NEVER, has_elements),
            Some(!has_elements)
        );
    }
}
