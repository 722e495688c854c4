//! The examples of what protocol 5 adds: to metas, entries and role reports, and decimal counter shards and bulk deletes.

use causeway_protocol::causality::{Hlc, MAX_SEEN_DOTS, SeenOps, WallMs};
use causeway_protocol::format::bulk_delete::GcPass;
use causeway_protocol::format::role::{ClientAddress, RoleReport};
use causeway_protocol::format::{FormatError, op};
use causeway_protocol::replica::Op;
use causeway_protocol::types::CollectionType::{Hash, List};
use causeway_protocol::types::{
    BulkDelete, CounterShard, DataType, Decimal, Entry, HyperLogLog, KeyCause, Meta, Name, Number, Reset, Sibling,
    Siblings, Value,
};

use super::examples::dot;
use super::examples_of_protocol_4::{role_report, times};

fn sibling(counter: u64, value: Value, meta: Meta) -> Sibling {
    Sibling { meta: Some(meta.into()), ..Sibling::new(dot(4, 5, counter), Hlc(99), 1, value) }
}

pub(super) fn field_with_ordinal() -> Siblings {
    sibling(7, "v".into(), Meta { ordinal: 3, ..times() }).into()
}

pub(super) fn renewed_hyperloglog() -> Siblings {
    let meta = Meta { is_hyperloglog: true, ..times() };
    let string = Value::from_bytes(HyperLogLog::default().as_bytes());
    Siblings::new(vec![sibling(7, string, meta.clone()), sibling(8, Value::Renewal(DataType::String), meta)])
}

/// Each key is the name that its cause had when the fixture was stored.
pub(super) fn op_with_causes() -> Op {
    let key = |cause| format!("{cause:?}").replace("LastElement", "LastRemoval");
    let entry = |cause| Entry { cause: Some(cause), ..Entry::new(key(cause).into(), None, Vec::new()) };
    Op::new(
        dot(4, 5, 7),
        Hlc(99),
        (0..=KeyCause::XGroupSetId as u8).filter_map(KeyCause::of_number).map(entry).collect(),
    )
}

pub(super) fn role_report_with_peers() -> RoleReport {
    RoleReport {
        reached: vec![0, 2],
        last_primary: Some(1),
        sentinel: Some(ClientAddress { host: "node1".to_owned(), port: 26379 }),
        ..role_report()
    }
}

fn decimal(text: &str) -> Number {
    Number::Decimal(Decimal::parse(text).unwrap())
}

fn float_shard() -> CounterShard {
    CounterShard { base: Some((Hlc(97), decimal("10.5"))), continues: Some(dot(1, 2, 1)), ..CounterShard::empty(6) }
        .plus(decimal("-0.25"))
}

pub(super) fn op_with_float_part() -> Op {
    let entry = Entry::new("c".into(), Some(Value::CounterShard(float_shard().into())), Vec::new());
    Op::new(dot(4, 5, 7), Hlc(99), vec![Entry { meta: Some(times().into()), ..entry }])
}

pub(super) fn tombstone_with_decimal_reset() -> Siblings {
    let resets = vec![Reset { shard: dot(1, 2, 3), run: 2, total: decimal("0.5"), at: WallMs(1_500) }];
    sibling(7, Value::Tombstone, Meta { resets, ..times() }).into()
}

#[test]
fn decimal_shards_match_golden_fingerprint_texts() {
    let text = |shard: CounterShard| Value::CounterShard(shard.into()).bytes().into_owned();
    assert_eq!(text(float_shard()), b"float 6 -0.25 97 10.5 1.0000000000000002.1");
    assert_eq!(text(float_shard().plus(1.into())), b"decimal 6 0.75 97 10.5 1.0000000000000002.1");
}

fn delete() -> BulkDelete {
    let seen = SeenOps { vector: [dot(1, 2, 3), dot(4, 5, 6)].into_iter().collect(), dots: vec![dot(1, 2, 9)] };
    BulkDelete { kind: Hash, seen, spared: None, is_total: true }
}

fn trim() -> BulkDelete {
    BulkDelete { kind: List, spared: Some(Name::new(List, b"a")..=Name::new(List, b"z")), is_total: false, ..delete() }
}

fn op_with(bulk_deletes: Vec<BulkDelete>) -> Op {
    Op::new(dot(4, 5, 7), Hlc(99), vec![Entry { bulk_deletes, ..Entry::new("k".into(), None, vec![dot(4, 5, 6)]) }])
}

pub(super) fn op_with_bulk_removals() -> Op {
    op_with(vec![delete(), trim()])
}

pub(super) fn sweep() -> GcPass {
    GcPass { delete: Some(trim()), ranges: vec![b"a".to_vec()..b"b".to_vec(), b"c".to_vec()..b"d".to_vec()] }
}

#[test]
fn ill_formed_deletes_are_refused() {
    let with_dots = |dots| BulkDelete { seen: SeenOps { dots, ..delete().seen }, ..delete() };
    let cases = [
        vec![delete(), delete()],
        vec![with_dots(vec![dot(4, 5, 7)])],
        vec![with_dots(vec![dot(1, 2, 9); MAX_SEEN_DOTS + 1])],
        vec![BulkDelete { kind: Hash, ..trim() }],
        vec![BulkDelete { is_total: true, ..trim() }],
        vec![BulkDelete { spared: Some(Name::new(List, b"z")..=Name::new(List, b"a")), ..trim() }],
    ];
    for bulk_deletes in cases {
        let decoded = op::decode(&op::encode(&op_with(bulk_deletes)));
        assert!(matches!(decoded, Err(FormatError::IllFormedOp { .. })), "{decoded:?}");
    }
}
