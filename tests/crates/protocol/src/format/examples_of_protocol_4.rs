//! The examples of what protocol 4 adds.

use causeway_protocol::causality::{Hlc, WallMs};
use causeway_protocol::format::role::{ClientAddress, RoleReport, SentinelDemand};
use causeway_protocol::format::state_transfer::TransferChunk;
use causeway_protocol::replica::{Op, Publication};
use causeway_protocol::types::CollectionType::{Hash, List, Set, SortedSet};
use causeway_protocol::types::{
    Address, Cause, CounterShard, DataType, ElementEntry, End, Entry, Expiry, LegacyValue, Message, Meta, Name,
    RecordClass, RecordGroup, Reset, Score, Sibling, Siblings, Ttl, Value,
};

use super::examples::{chunk, dot};

pub(super) fn times() -> Meta {
    Meta { since: WallMs(1_000), written: WallMs(2_000), ..Meta::default() }
}

fn full_meta() -> Meta {
    let resets = vec![Reset { shard: dot(1, 2, 3), run: 2, total: (-5).into(), at: WallMs(1_500) }];
    Meta { resets, name: Some(b"long"[..].into()), ignores_shards: true, over: Hlc(98), ..times() }
}

/// Every new kind of value but scores.
pub(super) fn op_with_elements() -> Op {
    let shard =
        CounterShard { base: Some((Hlc(97), 10.into())), continues: Some(dot(1, 2, 1)), ..CounterShard::empty(6) };
    let element = |name, value, meta: Option<Meta>| ElementEntry {
        name,
        value,
        replaces: vec![dot(1, 2, 3)],
        meta: meta.map(Into::into),
        cause: None,
    };
    let elements = vec![
        element(Name::new(Hash, b"f"), Some("v".into()), Some(times())),
        element(Name::new(Hash, b"gone"), None, None),
        element(Name::new(Set, &[b'm'; 257]), Some(Value::Member), Some(full_meta())),
        element(Name::from_bytes(b"\x05clearing").unwrap(), Some(Value::Legacy(LegacyValue::Clearing)), Some(times())),
    ];
    let entry = |key: &str, value| Entry { meta: Some(times().into()), ..Entry::new(key.into(), Some(value), vec![]) };
    let expiry = Expiry::new(Hlc(99), WallMs(2_000), Ttl::Millis(500));
    let entries = vec![
        Entry { elements, ..entry("h", Value::Head(Hash)) },
        entry("c", Value::CounterShard(shard.plus((-2).into()).into())),
        Entry { expiry, touches: vec![dot(4, 5, 6)], ..entry("r", Value::Renewal(DataType::Counter)) },
        Entry { expiry, ..entry("s", Value::Renewal(DataType::Collection(Set))) },
        entry("t", Value::Tombstone),
    ];
    Op::new(dot(4, 5, 7), Hlc(99), entries)
}

/// Scores, and every cause.
pub(super) fn op_with_ranked_types() -> Op {
    let element = |kind, name: &[u8], value, cause| ElementEntry {
        name: Name::new(kind, name),
        value,
        replaces: Vec::new(),
        meta: None,
        cause,
    };
    let score = |name, number| element(SortedSet, name, Score::new(number).map(Value::Score), None);
    let causes = [End::First, End::Last].into_iter().flat_map(|end| [Cause::Push(end), Cause::Pop(end)]);
    let list = (0..).zip(causes.chain([Cause::Trim])).map(|(at, cause)| element(List, &[at], None, Some(cause)));
    let entry = |key: &str, kind, elements| Entry {
        meta: Some(times().into()),
        elements,
        ..Entry::new(key.into(), Some(Value::Head(kind)), Vec::new())
    };
    let scores = vec![score(b"a", -1.5), score(b"b", f64::INFINITY)];
    Op::new(dot(4, 5, 7), Hlc(99), vec![entry("z", SortedSet, scores), entry("l", List, list.collect())])
}

/// Messages without entries.
pub(super) fn op_with_messages() -> Op {
    let messages = vec![
        Message { channel: b"news"[..].into(), payload: b"\xff!"[..].into(), is_sharded: false },
        Message { channel: [].into(), payload: [].into(), is_sharded: true },
    ];
    let publication = Some(Box::new(Publication { at: Some(WallMs(2_000)), messages }));
    Op { publication, ..Op::new(dot(4, 5, 7), Hlc(99), Vec::new()) }
}

fn record(value: Value) -> Siblings {
    Sibling { meta: Some(times().into()), ..Sibling::new(dot(1, 2, 3), Hlc(99), 1, value) }.into()
}

pub(super) fn head_with_tally() -> Siblings {
    let classes =
        [RecordClass::Live(WallMs(1_000)), RecordClass::Dead(WallMs(9_000)), RecordClass::Legacy(WallMs(500))];
    let mut head = record(Value::Head(Set));
    head.element_counts = classes.map(|class| RecordGroup { kind: Set, class, count: 2 }).to_vec().into();
    head
}

pub(super) fn chunk_with_elements() -> TransferChunk {
    let member = |name: &[u8]| Address { key: "s".into(), element: Some(Name::new(Set, name)) };
    let keys = vec![(member(b"b"), record(Value::Member)), ("t".into(), head_with_tally())];
    TransferChunk { after: Some(member(b"a")), head: None, keys, ..chunk() }
}

pub(super) fn role_report() -> RoleReport {
    let (address, demand) = (Some(ClientAddress { host: "node1".to_owned(), port: 6379 }), SentinelDemand::Primary);
    RoleReport {
        node: 1,
        address,
        is_serving: true,
        primary: Some(1),
        term: 7,
        followers: 2,
        demand,
        ..RoleReport::default()
    }
}
