//! The examples of what protocol 5 adds to metas, entries and role reports.

use causeway_protocol::causality::{Hlc, WallMs};
use causeway_protocol::format::role::{ClientAddress, OrderReport, OrderedSettings, RoleReport, Tenure};
use causeway_protocol::replica::Op;
use causeway_protocol::types::{DataType, Entry, HyperLogLog, KeyCause, Meta, Sibling, Siblings, Value};

use super::examples::dot;

pub(super) fn field_with_ordinal() -> Siblings {
    let meta = Meta { since: WallMs(1_000), written: WallMs(2_000), ordinal: 3, ..Meta::default() };
    Sibling { meta: Some(meta.into()), ..Sibling::new(dot(4, 5, 7), Hlc(99), 1, "v".into()) }.into()
}

pub(super) fn renewed_hyperloglog() -> Siblings {
    let meta = Meta { since: WallMs(1_000), written: WallMs(2_000), is_hyperloglog: true, ..Meta::default() };
    let sibling = |counter, value| Sibling {
        meta: Some(meta.clone().into()),
        ..Sibling::new(dot(4, 5, counter), Hlc(99), 1, value)
    };
    let string = Value::from_bytes(HyperLogLog::default().as_bytes());
    Siblings::new(vec![sibling(7, string), sibling(8, Value::Renewal(DataType::String))])
}

/// Each key is the name of its cause.
pub(super) fn op_with_causes() -> Op {
    let entry = |cause| Entry { cause: Some(cause), ..Entry::new(format!("{cause:?}").into(), None, Vec::new()) };
    Op::new(dot(4, 5, 7), Hlc(99), (0..=u8::MAX).filter_map(KeyCause::of_number).map(entry).collect())
}

pub(super) fn role_report_with_peers() -> RoleReport {
    RoleReport {
        reached: Some(vec![0, 2]),
        last_primary: Some(1),
        is_read_only: Some(false),
        sentinel: Some(ClientAddress { host: "node1".to_owned(), port: 26379 }),
        ..super::examples_of_protocol_4::role_report()
    }
}

pub(super) fn role_report_with_order() -> RoleReport {
    let order = OrderReport {
        settings: OrderedSettings { databases: 0b101, needs_majority: true },
        boot: 9,
        followed: Some(Tenure { node: 1, boot: 9, term: 7 }),
        had: [dot(4, 5, 7)].into_iter().collect(),
        is_lagging: false,
    };
    RoleReport { order: Some(order), ..role_report_with_peers() }
}
