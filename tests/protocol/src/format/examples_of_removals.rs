//! The examples of bulk removals.

use causeway_protocol::causality::{Hlc, MAX_SEEN_DOTS, SeenOps};
use causeway_protocol::format::removal::Sweep;
use causeway_protocol::format::{FormatError, op};
use causeway_protocol::replica::Op;
use causeway_protocol::types::CollectionType::{Hash, List};
use causeway_protocol::types::{BulkRemoval, Entry, Name};

use super::examples::dot;

fn delete() -> BulkRemoval {
    let seen = SeenOps { vector: [dot(1, 2, 3), dot(4, 5, 6)].into_iter().collect(), dots: vec![dot(1, 2, 9)] };
    BulkRemoval { kind: Hash, seen, spared: None, is_total: true }
}

fn trim() -> BulkRemoval {
    BulkRemoval { kind: List, spared: Some(Name::new(List, b"a")..=Name::new(List, b"z")), is_total: false, ..delete() }
}

fn op_with(removals: Vec<BulkRemoval>) -> Op {
    Op::new(dot(4, 5, 7), Hlc(99), vec![Entry { removals, ..Entry::new("k".into(), None, vec![dot(4, 5, 6)]) }])
}

pub(super) fn op_with_bulk_removals() -> Op {
    op_with(vec![delete(), trim()])
}

pub(super) fn sweep() -> Sweep {
    Sweep { removal: Some(trim()), ranges: vec![b"a".to_vec()..b"b".to_vec(), b"c".to_vec()..b"d".to_vec()] }
}

#[test]
fn ill_formed_removals_are_refused() {
    let with_dots = |dots| BulkRemoval { seen: SeenOps { dots, ..delete().seen }, ..delete() };
    let cases = [
        vec![delete(), delete()],
        vec![with_dots(vec![dot(4, 5, 7)])],
        vec![with_dots(vec![dot(1, 2, 9); MAX_SEEN_DOTS + 1])],
        vec![BulkRemoval { kind: Hash, ..trim() }],
        vec![BulkRemoval { is_total: true, ..trim() }],
        vec![BulkRemoval { spared: Some(Name::new(List, b"z")..=Name::new(List, b"a")), ..trim() }],
    ];
    for removals in cases {
        let decoded = op::decode(&op::encode(&op_with(removals)));
        assert!(matches!(decoded, Err(FormatError::IllFormedOp { .. })), "{decoded:?}");
    }
}
