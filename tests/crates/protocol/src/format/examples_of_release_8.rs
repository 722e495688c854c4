//! The examples of what release 0.8.0 adds: creation dots, and fields that release 0.7.0 skips.

use causeway_protocol::causality::{Dot, Hlc, Incarnation, NodeId, Origin};
use causeway_protocol::format::identity::StoredIdentity;
use causeway_protocol::format::report::{BackupProgress, BackupReport, NodeReport, SessionReport};
use causeway_protocol::replica::{DatabaseSet, Op, PushAnswer};
use causeway_protocol::types::{CreationDotChange, CreationDots, Entry, Siblings};

use super::examples;

fn dot(counter: u64) -> Dot {
    Origin::new(NodeId(1), Incarnation(7)).dot(counter)
}

/// A delete that a write follows, a write that continues a session, and a delete.
pub(super) fn op_with_births() -> Op {
    let creation_dots = || CreationDots::from_iter([dot(1), dot(2)]);
    let entry = |key: &str, value: Option<&str>, change: CreationDotChange| Entry {
        creation_dots: change.boxed(),
        ..Entry::new(key.into(), value.map(Into::into), vec![dot(3)])
    };
    let entries = vec![
        entry(
            "a",
            Some("new"),
            CreationDotChange { ended: creation_dots(), is_creation: true, ..CreationDotChange::default() },
        ),
        entry("b", Some("next"), CreationDotChange { named: creation_dots(), ..CreationDotChange::default() }),
        entry("c", None, CreationDotChange { ended: creation_dots(), ..CreationDotChange::default() }),
    ];
    Op::new(dot(4), Hlc(5), entries)
}

/// A session, and a stale write beside it.
pub(super) fn siblings_with_births() -> Siblings {
    let op = op_with_births();
    let mut record = Siblings::default();
    record.apply_entry(dot(4), op.hlc, 1, &op.entries[0], &mut []);
    record.apply_entry(dot(5), op.hlc, 2, &op.entries[1], &mut []);
    assert!(record.is_ended());
    record
}

pub(super) fn answer_with_sessions() -> PushAnswer {
    let mut answer = examples::answer();
    answer.receiver.sessions = DatabaseSet(0b1000);
    answer
}

pub(super) fn identity_after_a_restore() -> StoredIdentity {
    StoredIdentity { format: 4, awaits_first_start: true, ..examples::identity() }
}

pub(super) fn identity_with_sessions() -> StoredIdentity {
    StoredIdentity { format: 12, peer_sessions: [("http://a".to_owned(), 0b1000)].into(), ..examples::identity() }
}

pub(super) fn report_with_sessions() -> NodeReport {
    NodeReport { sessions: Some(SessionReport { configured: 0b11000, common: 0b1000 }), ..NodeReport::default() }
}

pub(super) fn report_with_backup() -> NodeReport {
    let progress = BackupProgress { horizon_ms: 1_000, age_ms: 2 };
    let backup = BackupReport { progress: Some(progress), max_age_ms: Some(3), uptime_ms: 4 };
    NodeReport { backup, ..NodeReport::default() }
}

/// A report with the fields that release 0.8.0 always sends.
pub(super) fn whole_report() -> NodeReport {
    NodeReport { log_ops: 7, backup: report_with_backup().backup, ..examples::report_with_members() }
}
