//! Addresses, names of keys, numbers, and the sizes of records.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use crate::causality::{Hlc, Incarnation, NodeId, Origin, WallMs};
use crate::types::CollectionType::{Hash, SortedSet};
use crate::types::key_name::{name_of, stored_key, stored_prefix};
use crate::types::{
    CounterShard, Decimal, ElementEntry, ElementRecords, Entry, Expiry, Key, MAX_KEY_BYTES, Message, Meta, Name,
    NameRange, Number, Sibling, Siblings, StreamId, Ttl, Unreadable, Value,
};

/// A store without elements, for all unit tests of the crate.
impl super::PlainKeyStates for BTreeMap<Key, Siblings> {
    fn siblings(&self, key: &str) -> Result<Siblings, Unreadable> {
        Ok(self.get(key).cloned().unwrap_or_default())
    }

    fn element(&self, _: &str, _: &Name) -> Result<Siblings, Unreadable> {
        Ok(Siblings::default())
    }

    fn elements(&self, _: &str, _: &NameRange) -> ElementRecords<'_> {
        Box::new(std::iter::empty())
    }
}

fn sibling(value: Value) -> Sibling {
    Sibling::new(Origin::new(NodeId(0), Incarnation(1)).dot(1), Hlc(1), 1, value)
}

fn decimal(text: &str) -> Number {
    Number::Decimal(Decimal::parse(text).unwrap())
}

#[test]
fn longest_key_and_its_tag_have_a_length_of_16_bits() {
    assert_eq!(u16::try_from(MAX_KEY_BYTES + 1), Ok(u16::MAX));
}

#[test]
fn only_names_that_need_it_are_escaped() {
    let cases: [(usize, &[u8], &str); 6] = [
        (0, b"plain", "plain"),
        (3, b"plain", "db3/plain"),
        (0, b"a\x1az", "a\u{1a}z"),
        (0, b"a\xf1", "a\u{1a}F1"),
        (0, b"db3/a", "db3\u{1a}2Fa"),
        (0, b"", "\u{1a}empty"),
    ];
    for (database, name, key) in cases {
        assert_eq!(stored_key(database, name), key);
        assert_eq!(name_of(key), name);
        for length in 0..=name.len() {
            assert!(key.starts_with(&stored_prefix(database, &name[..length])), "{length} bytes of {key:?}");
        }
    }
}

#[test]
fn range_with_a_long_end_has_all_hashes_of_its_beginning() {
    let long = [b'n'; Name::SHORT_BYTES + 1];
    let beginning = Name::new(SortedSet, &long[..Name::SHORT_BYTES]);
    let greatest = Name::from_bytes(&[beginning.as_bytes(), &u128::MAX.to_be_bytes()].concat()).unwrap();
    let (range, is_exact) = NameRange::of(SortedSet).between(b"", Some(&long));
    assert!(range.contains(&greatest) && !is_exact);
}

#[test]
fn grace_period_is_the_time_to_live_within_a_minute_and_a_week() {
    const DAY_MS: u64 = 86_400_000;
    for (ttl_ms, grace_ms) in [(1, 60_000), (3 * DAY_MS, 3 * DAY_MS), (30 * DAY_MS, 7 * DAY_MS)] {
        assert_eq!(Expiry::new(Hlc(1), WallMs(0), Ttl::Millis(ttl_ms)).reapable_at(), WallMs(ttl_ms + grace_ms));
    }
}

#[test]
fn float_increment_makes_the_base_of_its_shard_decimal() {
    let shard = CounterShard { base: Some((Hlc(1), Number::Whole(7))), ..CounterShard::empty(1) };
    assert_eq!(shard.plus(decimal("0.5")).base, Some((Hlc(1), decimal("7"))));
}

/// Release 0.2.0 must compute the same fingerprint.
#[test]
fn fingerprint_of_protocol_3_has_only_dot_value_and_expiry() {
    let mut fields = 0;
    sibling(Value::from_bytes(b"\xff")).fingerprint(&mut |_| fields += 1);
    assert_eq!(fields, 3);
}

#[test]
fn summary_of_a_single_string_has_its_end() {
    let expiry = Expiry::new(Hlc(1), WallMs(10), Ttl::Millis(5));
    let key = Siblings::from(Sibling { expiry, ..sibling("v".into()) });
    assert_eq!(key.summary().shown_until, Some(WallMs(15)));
}

#[test]
fn strings_are_large_from_16_kib() {
    let bytes = [b'v'; 16_384];
    assert_eq!(Value::from_bytes(&bytes).large_bytes(), Some(&bytes[..]));
    assert_eq!(Value::from_bytes(&bytes[1..]).large_bytes(), None);
}

#[test]
fn replaced_element_keeps_neither_name_nor_value_in_memory() {
    let meta = Meta { name: Some([b'n'; 1_000].into()), ..Meta::default() }.shared();
    let record = Siblings::from(Sibling { meta, ..sibling(Value::from_bytes(&[b'v'; 1_000])) });
    assert_eq!(record.outlined(|_| true).size(), 0);
}

#[test]
fn size_of_an_entry_counts_each_byte_once() {
    let mut entry = Entry::new("key".into(), Some("value".into()), Vec::new());
    assert_eq!(entry.size(), 3 + 5);
    let name = Name::new(Hash, b"field");
    let element = ElementEntry { name, value: Some("1234".into()), replaces: Vec::new(), meta: None, cause: None };
    entry.elements.push(element);
    assert_eq!(entry.size(), 3 + 5 + size_of::<ElementEntry>() + 6 + 4);
}

#[test]
fn size_of_a_message_counts_each_byte_once() {
    let message = Message { channel: [0; 3].into(), payload: [0; 5].into(), is_sharded: false };
    assert_eq!(message.size(), size_of::<Message>() + 3 + 5);
}

#[test]
fn stream_ids_stay_in_the_range_of_their_node() {
    let next = |sequence, node| StreamId { ms: 5, sequence }.next_at(WallMs(4), NodeId(node)).unwrap().to_string();
    assert_eq!([next(0, 0), next(2_097_150, 0), next(2_097_151, 0)], ["5-1", "5-2097151", "6-0"]);
    assert_eq!([next(0, 1), next(2_097_152, 1), next(4_194_304, 1)], ["5-2097152", "5-2097153", "6-2097152"]);
    assert_eq!(next((1 << 53) - 2, u32::MAX), "5-9007199254740991");
}
